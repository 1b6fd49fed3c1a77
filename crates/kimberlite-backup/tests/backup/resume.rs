//! Interrupted restores resume, unless their partial result is not what is wanted.

use std::path::PathBuf;

use kimberlite::ErrorCode;
use kimberlite_backup::RestorePoint::{Latest, Position};

use crate::common::*;

fn backed_up() -> Place {
    let place = Place::new();
    Database::open(&place.path("db")).append(80, 5000);
    place.back_up("db").unwrap();
    place
}

/// Makes a restore fail at an unreadable object, and returns the segments that it has written.
fn interrupt(place: &Place) -> Vec<PathBuf> {
    let object = &place.objects("large")[6];
    std::fs::rename(object, place.path("aside")).unwrap();
    std::fs::create_dir(object).unwrap();
    assert_refused(place.restore("new", Latest), ErrorCode::Storage, "not a file");
    std::fs::remove_dir(object).unwrap();
    std::fs::rename(place.path("aside"), object).unwrap();
    let is_segment = |file: &PathBuf| file.to_string_lossy().contains("segment-");
    files(&place.path("new.restoring")).into_iter().filter(is_segment).collect()
}

/// Whatever a crash does to the newest segments, the intact prefix is not downloaded again.
#[test] // slow
fn a_restore_resumes_after_its_intact_prefix() {
    let place = backed_up();
    let first_object = &place.objects("large")[0];
    let faults: [fn(&mut Vec<u8>); 5] = [
        |_| {},
        Vec::clear,
        |bytes| bytes.truncate(bytes.len() - 9),
        |bytes| bytes[2000] ^= 1,
        |bytes| {
            bytes.truncate(2000);
            bytes.resize(200_000, 7);
        },
    ];
    for (fault, from_end) in faults.into_iter().flat_map(|fault| [(fault, 1), (fault, 2)]) {
        let segments = interrupt(&place);
        change(&segments[segments.len() - from_end], fault);
        change(first_object, |bytes| bytes[0] ^= 1);
        let report = place.restore("new", Latest).unwrap();
        change(first_object, |bytes| bytes[0] ^= 1);
        assert_eq!(report, place.verify().unwrap());
        assert!(kept_entries(&place.path("new"), None) == entries(&place.path("db")));
        assert_eq!(verified(&place.path("new")).0, 80);
        assert!(!place.path("new.restoring").exists());
        std::fs::remove_dir_all(place.path("new")).unwrap();
    }
}

/// A partial result is discarded if it is past the target, from another backup, or the original.
#[test]
fn unrelated_partial_results_are_discarded() {
    let (place, other) = (backed_up(), backed_up());
    let all = entries(&place.path("db"));
    interrupt(&place);
    place.restore("new", Position(20)).unwrap();
    assert!(kept_entries(&place.path("new"), None) == all[..20]);

    interrupt(&other);
    std::fs::rename(other.path("new.restoring"), place.path("restored.restoring")).unwrap();
    assert!(place.restored(Latest).unwrap() == all);

    place.copy("db", "copy.restoring/database");
    place.restore("copy", Latest).unwrap();
    assert_refused(place.back_up("copy"), ErrorCode::OffsetMismatch, "after a restore");
}
