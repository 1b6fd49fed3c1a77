//! The requests of earlier releases, whose records are converted when they are first needed.

use kimberlite_engine::{Engine, EngineOptions};

use super::stored::{fixture, open_directory};
use crate::support::*;

const ROWS: &str = "SELECT group_concat(concat_ws(' ', reference, request_stage, requested_ns, \
                    erased, kept, blocker, name, stream, events, unnotified), '; ') FROM _erasures";

/// A checkpoint of an earlier release gives the same records as its log, also read-only. They stay
/// the same after a checkpoint of this release.
#[test]
fn old_checkpoints_and_logs_give_the_same_records() {
    let mut compared = 0;
    for version in crate::released::versions() {
        let erasures = version.join("erasures");
        if erasures.exists() {
            compare(&erasures);
            compared += 1;
        }
    }
    assert!(compared > 0);
    compare(&fixture("erasure-notes").join("database"));
    compare(&fixture("erasure-filings").join("database"));
}

fn compare(stored: &std::path::Path) {
    let [from_checkpoint, from_log] = [false, true].map(|only_segments| {
        let directory = tempfile::tempdir().unwrap();
        unpack(stored, directory.path());
        let options = EngineOptions { read_only: true, ..EngineOptions::folder(directory.path()) };
        let reader = root(&Engine::open(options).unwrap());
        let read_only = records(&reader);
        reader.engine.close();
        // Wine cannot replace a file that is still open.
        drop(reader);
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(records(&admin), read_only, "{stored:?}");
        admin.compact();
        let rows = admin.text(ROWS);
        admin.engine.close();
        assert_eq!(open_directory(directory.path(), false).text(ROWS), rows, "{stored:?}");
        rows
    });
    assert!(!from_log.is_empty());
    assert_eq!(from_checkpoint, from_log, "{stored:?}");
}

/// The columns that depend on neither the clock nor compaction.
fn records(client: &Client) -> String {
    client.text(
        "SELECT group_concat(DISTINCT concat_ws(' ', reference, requested_ns, erased, kept)) \
         FROM _erasures",
    )
}
