//! Measures how long a tenant's writes pause while it moves between two servers.
//!
//! `cargo bench -p kimberlite-backup --bench move_bench -- FOLDER MEGABYTES...` moves a tenant of
//! each size, and needs twice the largest in FOLDER. Events have 1,000 bytes, half of them random.
//! A writer appends one every 10 ms throughout. The pause is its longest wait between two
//! acknowledgements, and includes the start of the new server.

use std::error::Error;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kimberlite::blocking::Client;
use kimberlite::{Config, DataClass, ErrorCode};
use kimberlite_backup::{MoveOptions, MoveProgress, MoveStage, move_tenant};
use kimberlite_crypto::KeySource;
use kimberlite_proof::Signer;
use kimberlite_server::{Server, ServerConfig};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

const TENANT: u64 = 7;
const TOKEN: &str = "secret";

fn main() -> Outcome<()> {
    let mut arguments = std::env::args().skip(1).filter(|word| word != "--bench");
    let folder = arguments.next().ok_or("give FOLDER MEGABYTES...")?;
    println!("| tenant | copy before the freeze | freeze to activation | pause of writes |");
    println!("| --- | --- | --- | --- |");
    for megabytes in arguments {
        let [copy, frozen, pause] =
            measure(tempfile::tempdir_in(&folder)?.path(), megabytes.parse()?)?;
        println!("| {megabytes} MB | {copy:.1} s | {frozen:.2} s | {pause:.2} s |");
    }
    Ok(())
}

fn measure(place: &Path, megabytes: u64) -> Outcome<[f64; 3]> {
    for (name, seed) in [("old", 1), ("new", 2)] {
        std::fs::write(
            place.join(name).with_extension("key"),
            Signer::key_file(name, &[seed; 32])?,
        )?;
    }
    let old = serve(&place.join("old"))?;
    let (operator, client) = (connect(&old, 1)?.to_async(), connect(&old, TENANT)?);
    let stream = client.create_stream("visits", DataClass::Phi)?;
    for _ in 0..megabytes {
        client.append(stream, (0..1_000).map(|_| event()))?;
    }
    let mut options = MoveOptions::new(TENANT, "new", KeySource::File(place.join("new.key")));
    options.stop_after = MoveStage::Activated;
    let (new, has_failed) = (OnceLock::new(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| longest_pause(client, &new, &has_failed));
        let (started, mut frozen_at) = (Instant::now(), Duration::ZERO);
        let mut progress = |event| {
            if event == MoveProgress::Reached(MoveStage::Copied) {
                frozen_at = started.elapsed();
            }
        };
        let mut run = || -> Outcome<Duration> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(move_tenant(
                &operator,
                &place.join("new"),
                &options,
                &mut progress,
            ))?;
            let activated_at = started.elapsed();
            new.set(serve(&place.join("new"))?).map_err(|_| "a second server")?;
            Ok(activated_at)
        };
        let activated_at = run().inspect_err(|_| has_failed.store(true, Ordering::SeqCst))?;
        let pause = writer.join().map_err(|_| "the writer panicked")??;
        Ok([frozen_at, activated_at - frozen_at, pause].map(|time| time.as_secs_f64()))
    })
}

/// Appends until the new server has acknowledged an event.
fn longest_pause(
    old: Client,
    new: &OnceLock<Server>,
    has_failed: &AtomicBool,
) -> Outcome<Duration> {
    let stream = old.create_stream("visits", DataClass::Phi)?;
    let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
    while !has_failed.load(Ordering::SeqCst) {
        if let Some(new) = new.get() {
            connect(new, TENANT)?.append(stream, [event()])?;
            break;
        }
        match old.append(stream, [event()]) {
            Ok(_) => (longest, last) = (longest.max(last.elapsed()), Instant::now()),
            Err(error) if error.code == ErrorCode::TenantMoved => {}
            Err(error) => return Err(error.into()),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(longest.max(last.elapsed()))
}

fn event() -> Vec<u8> {
    let mut event = vec![b' '; 1_000];
    fastrand::fill(&mut event[..500]);
    event
}

fn serve(directory: &Path) -> Outcome<Server> {
    let (data_dir, tenants) = (directory.to_owned(), vec![1, TENANT]);
    let mut settings = ServerConfig::development(TOKEN).with_data_dir(data_dir);
    settings.tenants = tenants;
    settings.removal.enabled = true;
    for token in &mut settings.tokens {
        token.allow_removal = true;
    }
    settings.signing.key_file = directory.with_extension("key");
    Ok(Server::start(settings)?)
}

fn connect(server: &Server, tenant_id: u64) -> Outcome<Client> {
    let config = Config::new([server.local_addr().to_string()]).tenant(tenant_id).token(TOKEN);
    Ok(Client::connect(config)?)
}
