//! Measures a backup and a restore beside the speed of the disk.
//!
//! `cargo bench -p kimberlite-backup --bench restore_bench -- FOLDER MEGABYTES` needs
//! twice that much space in FOLDER. Events have 100 bytes and are appended in batches of 1,000.
//! The disk's speed is that of writing as many bytes in pieces of 4 MiB, with a sync every 64 MiB.
//! With `encrypted` as a third argument, the backup and the restored database are encrypted.

use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use kimberlite::{Client, Config, DataClass};
use kimberlite_backup::{
    BackupOptions, Encryption, RestorePoint, Source, Store, StoreOptions, back_up, restore,
};
use kimberlite_crypto::KeyRing;

type Outcome<T> = Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let arguments: Vec<String> =
        std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let (folder, megabytes, encryption) = match &arguments[..] {
        [folder, megabytes] => (folder, megabytes, Encryption::Unspecified),
        [folder, megabytes, mode] if mode == "encrypted" => {
            (folder, megabytes, Encryption::Keys(KeyRing::parse(&KeyRing::generate_key()?)?))
        }
        _ => return Err("give FOLDER MEGABYTES [encrypted]".into()),
    };
    let place = tempfile::tempdir_in(folder)?;
    let path = |name| place.path().join(name);
    fill(&path("database"), megabytes.parse()?).await?;
    let store = Store::open(&path("backup").to_string_lossy(), &StoreOptions::default())?;
    let store = store.with_encryption(encryption);

    let started = Instant::now();
    let mut source = Source::folder(&path("database")).await?;
    let backup = back_up(&mut source, &store, BackupOptions::default(), &mut |_, _| {}).await?;
    let backup_seconds = started.elapsed().as_secs_f64();
    drop(source);
    fs::remove_dir_all(path("database"))?;

    let started = Instant::now();
    let restored = restore(&store, &path("restored"), RestorePoint::Latest, &mut |_, _| {}).await?;
    let restore_seconds = started.elapsed().as_secs_f64();
    fs::remove_dir_all(path("restored"))?;
    let disk_seconds = write_plainly(&path("plain"), restored.bytes)?;

    let megabytes = restored.bytes as f64 / 1e6;
    println!("{megabytes:.0} MB, stored as {:.0} MB", backup.written_bytes as f64 / 1e6);
    for (what, seconds) in
        [("disk", disk_seconds), ("backup", backup_seconds), ("restore", restore_seconds)]
    {
        let (rate, share) = (megabytes / seconds, disk_seconds / seconds);
        println!("{what:8}{seconds:8.1} s{rate:8.0} MB/s{share:6.2} of the disk's speed");
    }
    Ok(())
}

async fn fill(folder: &Path, megabytes: u64) -> Outcome<()> {
    let client = Client::connect(Config::new([format!("embedded:{}", folder.display())])).await?;
    let stream = client.create_stream("events", DataClass::NonPhi).await?;
    // Random digits keep the events from compressing to almost nothing.
    let mut state: u64 = 1;
    let mut event = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let (patient, room) = (state.swap_bytes(), (state >> 40) % 1000);
        format!("{:100}", format!(r#"{{"id":"{state:x}","patient":{patient},"room":{room}}}"#))
    };
    for _ in 0..megabytes * 10 {
        let batch: Vec<String> = (0..1000).map(&mut event).collect();
        client.append(stream, &batch).await?;
    }
    Ok(client.close().await?)
}

fn write_plainly(path: &Path, bytes: u64) -> Outcome<f64> {
    let piece = vec![0x5a; 4 << 20];
    let (mut file, started) = (File::create(path)?, Instant::now());
    for number in 1..=bytes.div_ceil(piece.len() as u64) {
        file.write_all(&piece)?;
        if number % 16 == 0 {
            file.sync_data()?;
        }
    }
    file.sync_data()?;
    let seconds = started.elapsed().as_secs_f64();
    fs::remove_file(path)?;
    Ok(seconds)
}
