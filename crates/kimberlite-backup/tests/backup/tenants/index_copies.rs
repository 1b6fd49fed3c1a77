//! A moved or restored database builds its own index, whose copies of events follow erasures.

use std::path::Path;

use kimberlite_backup::RestorePoint::Position;
use kimberlite_testbed::{wait_until, with_decompressed};

use super::*;

fn index_has(folder: &Path, text: &str) -> bool {
    let is_index = |file: &Path| file.file_name().unwrap().to_string_lossy().starts_with("index-");
    files(folder).iter().filter(|file| is_index(file)).any(|file| {
        let bytes = with_decompressed(&std::fs::read(file).unwrap_or_default());
        String::from_utf8_lossy(&bytes).contains(text)
    })
}

/// The source has copies of an event whose erasure it has not compacted. No new database gets that
/// event or another tenant's, and each deletes its own copies of an event that it erases later.
#[test] // slow
fn no_erased_event_stays_in_a_new_index() {
    let site = Site::new();
    let client = site.client(MOVING);
    visit(&site.client(1), "stranger").unwrap();
    let visits = ["first", "early", "late", "last", "kept"].map(|it| visit(&client, it).unwrap());
    erase(&client, "first").unwrap();
    // This completes the segment.
    site.old().engine().compact_now().unwrap();
    wait_until("the source has copies", || index_has(&site.place.path("db"), "secret-early"));
    erase(&client, "early").unwrap();
    site.place.back_up("db").unwrap();
    site.restore("whole", Position(visits[4]), None).unwrap();
    site.restore("filtered", Position(visits[4]), Some(MOVING)).unwrap();
    assert_eq!(site.move_to("new", MoveStage::Activated), Ok(MoveStage::Activated));

    for name in ["whole", "filtered", "new"] {
        let (server, folder) = (site.serve(name), site.place.path(name));
        let client = connect(&server, MOVING, "operator").unwrap();
        for subject in ["late", "last"] {
            erase(&client, subject).unwrap();
            server.engine().compact_now().unwrap();
            wait_until("the index has copies", || index_has(&folder, "secret-kept"));
            assert!(!contains(&folder, &format!("secret-{subject}")), "{name}");
            assert_eq!(index_has(&folder, "secret-last"), subject == "late", "{name}");
        }
        assert!(!contains(&folder, "secret-early"), "{name}");
        assert_eq!(contains(&folder, "secret-stranger"), name == "whole");
    }
}
