//! Writes the folders of this version for the tests of later versions (`tests/engine/released.rs`).
//!
//! `cargo run -p kimberlite-engine --example keep_release -- FOLDER`, then run `gzip -9n` on each
//! file except the texts, and move the folder to `test-fixtures/data/VERSION`.
//!
//! `running` is a copy of the open database, as a crash leaves it; `closed` is the same database
//! after a clean close. The text beside each describes its content.
#![allow(clippy::unwrap_used, missing_docs)]

#[path = "../tests/engine/support/released.rs"]
mod released;
#[path = "../tests/engine/support/mod.rs"]
mod support;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::{Clock, Engine, EngineOptions};
use kimberlite_wire::{DataClass, Role};
use released::{REPEATED, SEGMENT_BYTES, describe, open_released};
use support::{ANY, client, events, key, root};

/// A clock that advances by a second and some nanoseconds with each call, so that every run writes
/// the same timestamps.
#[derive(Debug)]
struct Ticking(AtomicU64);

impl Clock for Ticking {
    fn wall_ns(&self) -> u64 {
        self.0.fetch_add(1_000_000_007, Ordering::Relaxed)
    }

    fn monotonic_ns(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

fn fill(engine: &Engine) {
    [1, 2].into_iter().for_each(|tenant| engine.ensure_tenant(tenant).unwrap());
    let root = root(engine);
    let writer = client(engine, "writer", 1, Role::Writer);
    let visits = writer.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    let trades = writer.stream("Trades");
    let notes = writer.create_stream("größe", DataClass::Deidentified).unwrap().stream_id;
    let other = client(engine, "other", 2, Role::Writer);
    let menus = other.create_stream("visits", DataClass::Phi).unwrap().stream_id;

    // A deleted tenant, whose audit trail must survive.
    root.create_tenant(3).unwrap();
    let gone = client(engine, "ward", 3, Role::Writer);
    let ward = gone.create_stream("ward", DataClass::Phi).unwrap().stream_id;
    gone.append(ward, &[b"{\"patient\": 7}"]).unwrap();
    gone.read_all(ward, 0).unwrap();
    root.delete_tenant(3).unwrap();

    let producer = writer.open_producer().unwrap();
    assert_eq!(producer, 1);
    writer.append_with(visits, 0, &events(["{\"bed\": 3}"]), key(1, 1, 1)).unwrap();
    writer.append_with(visits, 1, &events(REPEATED.0), key(1, REPEATED.1, 1)).unwrap();
    for round in 0..24 {
        let large = format!("{{\"round\": {round}, \"is\": \"{}\"}}", "well ".repeat(1_500));
        writer.append(trades, &[large.as_bytes(), b"", &[round as u8; 3]]).unwrap();
        other.append(menus, &[format!("menu {round}").as_bytes()]).unwrap();
        if round % 5 == 0 {
            writer.append(notes, &[&[0, 255, 10]]).unwrap();
            client(engine, "reader", 1, Role::Reader).read_all(visits, 0).unwrap();
        }
    }
    let sql = "SELECT COUNT(*) FROM visits";
    client(engine, "reader", 2, Role::Reader).query(sql).unwrap();
    writer.append_with(visits, ANY, &events(["{\"bed\": 6}"]), key(1, 3, 1)).unwrap();
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        // The reserve holds only free space and is created again.
        if entry.file_name() != "reserve" {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// Describes a copy of the folder, because reading adds audit records.
fn note(folder: &Path) {
    let look = folder.with_extension("look");
    copy(folder, &look);
    let engine = open_released(&look);
    fs::write(folder.with_extension("txt"), describe(&engine)).unwrap();
    engine.close();
    fs::remove_dir_all(look).unwrap();
}

fn main() {
    let folder = std::env::args().nth(1).expect("give a folder to write to");
    let folder = Path::new(&folder);
    let database = folder.join("database");
    let options = EngineOptions {
        segment_bytes: SEGMENT_BYTES,
        clock: Arc::new(Ticking(AtomicU64::new(1_750_000_000_123_456_789))),
        ..EngineOptions::folder(&database)
    };
    let engine = Engine::open(options).unwrap();
    fill(&engine);
    // A background thread writes the footers and checkpoints of complete segments.
    std::thread::sleep(std::time::Duration::from_secs(1));
    copy(&database, &folder.join("running"));
    engine.close();
    drop(engine);
    copy(&database, &folder.join("closed"));
    fs::remove_dir_all(database).unwrap();
    note(&folder.join("running"));
    note(&folder.join("closed"));
}
