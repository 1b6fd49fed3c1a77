//! Folders written by released versions open completely: every event with its timestamp, every hash
//! chain, every stored outcome and the audit trail.

#[path = "support/released.rs"]
pub mod fixture;

use std::fs;
use std::path::{Path, PathBuf};

use kimberlite_engine::{Engine, EngineOptions, KeyRing};
use kimberlite_wire::*;

use self::fixture::{describe, describe_contents, open_released};
use crate::support::*;

/// The folder of each version that has the output of the example `keep_release`.
pub fn versions() -> Vec<PathBuf> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/data");
    let all = fs::read_dir(data).unwrap().map(|version| version.unwrap().path());
    let found = Vec::from_iter(all.filter(|version| version.join("closed").exists()));
    assert!(!found.is_empty());
    found
}

/// Opens each folder with the checkpoints and footers of its version and with the segments
/// alone, after a clean close and after a crash. A read-only start and a second start, from the
/// files of the first, show the same.
#[test]
fn released_folders_open_completely() {
    for version in versions() {
        for state in ["closed", "running"] {
            let expected = fs::read_to_string(version.join(format!("{state}.txt"))).unwrap();
            for only_segments in [false, true] {
                let folder = tempfile::tempdir().unwrap();
                unpack(&version.join(state), folder.path());
                if only_segments {
                    for file in fs::read_dir(folder.path()).unwrap() {
                        let file = file.unwrap();
                        if !file.file_name().to_string_lossy().starts_with("segment") {
                            fs::remove_file(file.path()).unwrap();
                        }
                    }
                }
                let options = EngineOptions::folder(folder.path());
                let read_only = Engine::open(EngineOptions { read_only: true, ..options }).unwrap();
                let (contents, _) = expected.rsplit_once("the append").unwrap();
                assert_eq!(describe_contents(&read_only), contents, "{version:?} {state}");
                read_only.close();
                open_released(folder.path()).close();
                let engine = open_released(folder.path());
                let found = describe(&engine);
                for (found, expected) in found.lines().zip(expected.lines()) {
                    assert_eq!(found, expected, "{version:?} {state}");
                }
                assert_eq!(found.len(), expected.len());
                // A state of this version left out the trail of a tenant that was deleted.
                let auditor = client(&engine, "auditor", 3, Role::Auditor);
                let acts: Vec<_> =
                    auditor.audited().into_iter().map(|r| r["event"].to_string()).collect();
                let expected = ["tenant_created", "access_started", "tenant_deleted"];
                assert_eq!(acts, expected.map(|event| format!("{event:?}")));
                assert_eq!(code(auditor.list(0, 0)), ErrorCode::TenantNotFound);
            }
        }
    }
}

/// Rebuilding the footers after an upgrade would read the whole log.
#[test]
fn released_footers_are_used_as_they_are() {
    for version in versions() {
        let folder = tempfile::tempdir().unwrap();
        unpack(&version.join("closed"), folder.path());
        let footers =
            || [1, 2, 3].map(|n| fs::read(folder.path().join(format!("footer-0-{n:020}"))));
        let released = footers().map(Result::unwrap);
        describe(&open_released(folder.path()));
        assert_eq!(footers().map(Result::unwrap), released, "{version:?}");
    }
}

/// Every released directory converts while it is open, and then needs only the key.
#[test]
fn released_directories_accept_encryption() {
    for version in versions() {
        for state in ["closed", "running"] {
            let directory = tempfile::tempdir().unwrap();
            unpack(&version.join(state), directory.path());
            let open = |extra_line: &str| {
                let keys = KeyRing::parse(&format!("{:064}\n{extra_line}", 1)).unwrap();
                let options = EngineOptions::folder(directory.path()).with_keys(Some(&keys));
                Engine::open(options.unwrap()).unwrap()
            };
            let engine = open("plaintext");
            let is_complete = || engine.encrypted_disk().unwrap().pending().plaintext_bytes == 0;
            kimberlite_testbed::wait_until("the conversion", is_complete);
            engine.close();
            let expected = fs::read_to_string(version.join(format!("{state}.txt"))).unwrap();
            assert_eq!(describe(&open("")), expected, "{version:?} {state}");
        }
    }
}
