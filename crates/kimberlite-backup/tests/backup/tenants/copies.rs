//! Erasure requests wait for the copies that a move makes, on both sides.

use kimberlite_wire::{MoveAction, MoveTenantRequest};

use super::evidence::send;
use super::*;

#[track_caller]
fn assert_waits(result: Result<(), Error>, copy: &str) {
    assert_refused(result.clone(), ErrorCode::Retained, "blocker copy");
    assert_refused(result, ErrorCode::Retained, copy);
}

/// An abandoned copy keeps only its own tenant's later requests open.
#[test]
fn the_source_waits_for_a_copy() {
    let mut site = Site::new();
    let (client, other) = (site.client(MOVING), site.client(1));
    ["early", "late"].into_iter().for_each(|subject| _ = visit(&client, subject).unwrap());
    erase(&client, "early").unwrap();
    site.move_to("new", MoveStage::Copied).unwrap();
    erase(&client, "late").unwrap();
    visit(&other, "stranger").and_then(|_| erase(&other, "stranger")).unwrap();
    site.restart();
    attest(site.old(), "early").unwrap();
    assert_waits(attest(site.old(), "late"), "new#");
    let states = "SELECT state FROM _erasures";
    assert_eq!(site.client(1).query_as(states, ()), Ok(vec![("complete".to_string(),)]));

    // A segment with erased events is written again from its start, so a new copy replaces this.
    let replaced = copies(site.old());
    site.move_to("new", MoveStage::Copied).unwrap();
    assert!(copies(site.old()).len() == 1 && copies(site.old()) != replaced);
    assert!(!contains(&site.place.path("new.restoring"), "secret-late"));
    attest(site.old(), "late").unwrap();
}

/// A copy that was forgotten by mistake counts again when it is resumed.
#[test]
fn a_copy_is_forgotten() {
    let site = Site::new();
    visit(&site.client(MOVING), "late").unwrap();
    site.move_to("new", MoveStage::Copied).unwrap();
    erase(&site.client(MOVING), "late").unwrap();
    let name = copies(site.old()).remove(0);
    assert_eq!(forget_a_copy(site.old(), "unknown").unwrap().copies, [&*name]);
    let path = name.split_once('#').unwrap().0;
    for given in [path, &name] {
        let forgotten = forget_a_copy(site.old(), given);
        assert_refused(forgotten, ErrorCode::OffsetMismatch, "new.restoring\" still has");
    }
    let [staging, aside] = ["new.restoring", "aside"].map(|name| site.place.path(name));
    std::fs::rename(&staging, &aside).unwrap();
    assert!(forget_a_copy(site.old(), path).unwrap().copies.is_empty());
    std::fs::rename(&aside, &staging).unwrap();
    site.move_to("new", MoveStage::Verified).unwrap();
    site.cancel().unwrap();
    assert_waits(attest(site.old(), "late"), "new#");

    let name = copies(site.old()).remove(0);
    assert_refused(forget_a_copy(site.old(), &name), ErrorCode::OffsetMismatch, "new\" still has");
    std::fs::remove_dir_all(site.place.path("new")).unwrap();
    forget_a_copy(site.old(), &name).unwrap();
    attest(site.old(), "late").unwrap();
    let sql = "SELECT 1 FROM _audit WHERE event = 'move_copy_forgotten'";
    assert_eq!(site.client(MOVING).query(sql, ()).unwrap().row_count(), 2);
}

/// The successor waits for the source's compaction, and for a copy that began after the freeze.
#[test]
fn the_successor_waits_for_the_other_copies() {
    let site = Site::new();
    visit(&site.client(MOVING), "ann").unwrap();
    site.move_to("new", MoveStage::Verified).unwrap();
    site.move_to("rival", MoveStage::Verified).unwrap();
    site.move_to("new", MoveStage::Activated).unwrap();

    let server = site.serve_at_address("new");
    let client = connect(&server, MOVING, "operator").unwrap();
    visit(&client, "bob").unwrap();
    ["ann", "bob"].into_iter().for_each(|subject| erase(&client, subject).unwrap());
    let names = copies(&server);
    assert!(names.len() == 2 && names[0].contains("rival#"), "{names:?}");
    assert_waits(attest(&server, "ann"), "rival#");
    std::fs::remove_dir_all(site.place.path("rival")).unwrap();
    forget_a_copy(&server, &names[0]).unwrap();
    for is_finished in [false, true] {
        assert_waits(attest(&server, "ann"), "old-database#");
        assert_eq!(site.finish(), Ok(is_finished));
    }
    attest(&server, "ann").unwrap();
    assert!(copies(site.old()).is_empty());
}

/// A copy is recognized by its id, even without its keys, and not by its path.
#[test]
fn another_copy_at_the_same_path_is_no_obstacle() {
    let site = Site::new();
    visit(&site.client(MOVING), "ann").unwrap();
    let copy_until = |stage| {
        let (client, mut options) = (site.client(1).to_async(), site.options(stage));
        options.encryption = Encryption::Keys(keys("1"));
        block_on(move_tenant(&client, &site.place.path("new"), &options, &mut |_| {})).unwrap();
    };
    for stage in [MoveStage::Copied, MoveStage::Verified] {
        copy_until(MoveStage::Copied);
        let first = copies(site.old()).remove(0);
        std::fs::remove_dir_all(site.place.path("new.restoring")).unwrap();
        copy_until(stage);
        let second = forget_a_copy(site.old(), &first).unwrap().copies.remove(0);
        assert_ne!(first, second);
        assert_refused(forget_a_copy(site.old(), &second), ErrorCode::OffsetMismatch, "still has");
    }
}

/// The command of an earlier release names no copy, but the source counts one.
#[test]
fn an_unnamed_copy_is_counted() {
    let site = Site::new();
    visit(&site.client(MOVING), "ann").unwrap();
    let (addresses, successor_key) = (site.address.clone(), public_key("new"));
    let (tenant_id, action) = (MOVING, MoveAction::Check.number());
    let blank = MoveTenantRequest::default();
    send(site.old(), MoveTenantRequest { tenant_id, action, addresses, successor_key, ..blank })
        .unwrap();
    erase(&site.client(MOVING), "ann").unwrap();
    assert_waits(attest(site.old(), "ann"), "unnamed");
}
