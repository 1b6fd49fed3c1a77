//! Backups and restores after an expiry around held events.

use kimberlite::ErrorCode;
use kimberlite_backup::RestorePoint::{Latest, Position};
use kimberlite_backup::{Store, StoreOptions};
use kimberlite_wire::{PlaceHoldRequest, Request};

use crate::common::*;
use crate::removal::{restore_new, subjects};

const SUBJECTS: [&str; 5] = ["ann", "held", "bob", "held", "cy"];

/// Backs the events up, and then expires and compacts all that are not held. Returns the position
/// before the expiry.
fn expire_after_a_backup(place: &Place, database: &Database) -> u64 {
    let hold = PlaceHoldRequest { name: "case".into(), stream_id: 0, subject: "held".into() };
    database.remove(Request::PlaceHold(hold));
    let position = database.visit(&SUBJECTS);
    place.back_up("db").unwrap();
    database.expire(3);
    database.compact();
    position
}

/// A restore to an earlier position undoes the expiry. A later one has none of its bytes.
#[test] // slow
fn a_restore_undoes_expired_ranges() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let before = expire_after_a_backup(&place, &database);
    place.back_up("db").unwrap();
    place.verify().unwrap();

    let outcome = restore_new(&place, &place.store(), Position(before), None).unwrap();
    assert!(outcome.reapplied.is_empty());
    assert_eq!(subjects(&place.path("new")), SUBJECTS);

    restore_new(&place, &place.store(), Latest, None).unwrap();
    assert_eq!(subjects(&place.path("new")), ["held", "held"]);
    assert!(!contains(&place.path("new"), "secret-bob"));
}

/// An erasure cannot search the ranges, so a restore repeats their expiry with it.
#[test] // slow
fn an_erasure_keeps_ranges_expired() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let before = expire_after_a_backup(&place, &database);
    database.erase("bob");
    place.back_up("db").unwrap();

    restore_new(&place, &place.store(), Position(before), None).unwrap();
    assert_eq!(subjects(&place.path("new")), ["held", "held"]);
    assert!(!contains(&place.path("new"), "secret-bob"));
}

/// A backup that began after the expiry lacks the events, and a restore says so.
#[test] // slow
fn a_later_backup_cannot_undo_the_ranges() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let before = expire_after_a_backup(&place, &database);
    let late = Store::open(place.path("late").to_str().unwrap(), &StoreOptions::default()).unwrap();
    place.back_up_to(&late).unwrap();
    assert!(!contains(&place.path("late"), "secret-bob"));

    let refused = restore_new(&place, &late, Position(before), None);
    assert_refused(refused, ErrorCode::Removed, "expired after the target");
    restore_new(&place, &late, Latest, None).unwrap();
    assert_eq!(subjects(&place.path("new")), ["held", "held"]);
}
