//! Removals after a restore's target, with lost objects, open requests and wrong clocks.

use std::fs;
use std::sync::Arc;

use kimberlite::ErrorCode::{Corruption, OffsetOutOfRange, Removed};
use kimberlite_backup::RestorePoint::{Latest, Position, Time};
use kimberlite_backup::{RestoreOptions, restore_with};
use kimberlite_engine::{Clock, EngineOptions, SystemClock};
use kimberlite_wire::{Request, SetPolicyRequest};

use crate::common::*;
use crate::ledger::{KEY, signing};
use crate::removal::{restore_accepting, restore_new, subjects};

/// An erasure whose copy and entry are both unreadable stops the restore, also in the backup of a
/// release that wrote no marker.
#[test]
fn unreadable_entries_may_hide_an_erasure() {
    for case in ["damaged", "unmarked", "rotated"] {
        let place = Place::new();
        let database = Database::open(&place.path("db"));
        let target = database.visit(&["ann", "bob"]);
        let (old, new, generation) = match case {
            "rotated" => (place.keyed("1"), place.keyed("21"), 1),
            _ => (place.store(), place.store(), 0),
        };
        if generation == 0 {
            place.start_format_1();
        }
        place.back_up_to(&old).unwrap();
        database.erase("ann");
        place.back_up_to(&new).unwrap();
        fs::remove_dir_all(place.objects("erasures")[0].parent().unwrap()).unwrap();
        if case != "rotated" {
            change(&place.objects("small").pop().unwrap(), |bytes| bytes.truncate(100));
        }
        if case == "unmarked" {
            fs::remove_file(&place.objects("has-removals")[0]).unwrap();
        }
        let old = old.with_generation(generation);
        let restore = |skip| restore_new(&place, &old, Position(target), skip);
        assert_refused(restore(None), Corruption, &format!("--skip-erasures-after {target}"));
        assert!(restore(Some(target)).unwrap().skipped_unreadable, "{case}");
    }
}

/// A directory whose erasure follows damage cannot be redacted, so none of it is copied.
#[test]
fn a_damaged_source_copies_no_erased_event() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.visit(&["annabel"]);
    database.visit(&["damaged"]);
    database.erase("annabel");
    change(&place.path("db").join(kimberlite_log::segment_file(1)), |bytes| {
        let at = bytes.windows(7).position(|text| text == b"damaged").unwrap();
        bytes[at] ^= 1;
    });
    assert_refused(place.back_up("db"), Corruption, ".last-removal");
    assert!(!place.path("backup").exists() || !contains(&place.path("backup"), "annabel"));
}

/// A copied record reveals that the newest entries are missing. No target is restored without them,
/// until the caller names the position after which they are lost.
#[test]
fn a_proven_loss_must_be_accepted() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let earlier = database.visit(&["ann", "bob"]);
    let intact = database.visit(&["cy"]);
    let time = place.back_up("db").unwrap().timestamp_ns;
    database.hold("case", 0, "bob");
    let end = database.erase("ann").0.last_removal();
    place.back_up("db").unwrap();
    fs::remove_file(place.objects("small").pop().unwrap()).unwrap();

    let restore = |point| restore_new(&place, &place.store(), point, None);
    let lost = intact + 1..=end;
    let missing = format!("the entries {} to {end} are missing", intact + 1);
    assert_refused(place.verify(), Corruption, &missing);
    for point in [Latest, Time(time), Position(earlier)] {
        assert_refused(restore(point), Corruption, &missing);
        assert_refused(restore_accepting(&place, point, earlier), Corruption, &missing);
    }
    let advice = format!("with --at-position {intact}");
    assert_refused(restore_accepting(&place, Latest, intact), Corruption, &advice);
    assert_eq!(restore(Position(intact)).unwrap().unreadable, [lost]);
    assert_eq!(subjects(&place.path("new")), ["-", "bob", "cy"]);
    let advice = format!("with --at-position {earlier} --expect-position {intact}");
    assert_refused(restore(Position(earlier)), Corruption, &advice);
    restore_accepting(&place, Position(earlier), intact).unwrap();
    assert_eq!(subjects(&place.path("new")), ["-", "bob"]);

    // The marker alone still shows that an erasure followed.
    fs::remove_file(place.objects("erasures").pop().unwrap()).unwrap();
    assert_refused(place.verify(), Corruption, "is incomplete");
    assert_refused(restore(Latest), Corruption, "cannot rule out later erasures");
}

/// A time after the last entry is rejected, unless it is in that entry's millisecond.
#[test]
fn a_backup_must_reach_the_time() {
    let place = Place::new();
    Database::open(&place.path("db")).visit(&["ann"]);
    let end = place.back_up("db").unwrap();
    let next_ms = (end.timestamp_ns / 1_000_000 + 1) * 1_000_000;
    let advice = format!("--at-position {}", end.position);
    assert_refused(place.restored(Time(next_ms)), OffsetOutOfRange, &advice);
    assert_eq!(place.restored(Time(next_ms - 1)).unwrap().len() as u64, end.position);
}

/// An expiry that completed a request is reapplied unless it is skipped. The next one is undone.
#[test]
fn kept_events_stay_expired() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let before = database.visit(&["ann"]);
    database.hold("case", 0, "ann");
    database.hold("other", 0, "bob");
    let after = database.erase("ann").visit(&["bob"]);
    place.back_up("db").unwrap();
    for hold in ["case", "other"] {
        database.release(hold);
        database.expire(1);
    }
    place.back_up("db").unwrap();
    for (target, skip, expected) in
        [(before, None, &[][..]), (after, None, &["bob"]), (after, Some(after), &["ann", "bob"])]
    {
        restore_new(&place, &place.store(), Position(target), skip).unwrap();
        assert_eq!(subjects(&place.path("new")), expected);
    }
}

/// A restore fails instead of repeating the expiry of a held event, and both remedies work.
#[test] // slow
fn a_restore_loses_no_held_event() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.hold("case", 0, "ann");
    let target = database.visit(&["ann"]);
    place.back_up("db").unwrap();
    database.release("case");
    let expiry = database.expire(1);
    database.erase("bob");
    place.back_up("db").unwrap();

    let restore = |position, skip| restore_new(&place, &place.store(), Position(position), skip);
    let advice = format!("at least {expiry}, or --skip-erasures-after {}", expiry - 1);
    assert_refused(restore(target, None), Removed, &advice);
    restore(target, Some(expiry - 1)).unwrap();
    assert_eq!(subjects(&place.path("new")), ["ann"]);
    restore(expiry, None).unwrap();
    assert!(subjects(&place.path("new")).is_empty());
}

const DAY_NS: u64 = 86_400_000_000_000;

/// Shows this many days since the Unix epoch.
#[derive(Debug)]
struct FixedDay(u64);

impl Clock for FixedDay {
    fn wall_ns(&self) -> u64 {
        self.0 * DAY_NS
    }

    fn monotonic_ns(&self) -> u64 {
        SystemClock.monotonic_ns()
    }
}

/// A restore adopts only a plausible clock, and never dates an erasure inside its locked period.
#[test]
fn a_wrong_clock_is_not_recorded() {
    let (place, start) = (Place::new(), 18_000);
    let on_day = |day| {
        let clock = Arc::new(FixedDay(day));
        Database::with_options(EngineOptions { clock, ..EngineOptions::folder(place.path("db")) })
    };
    let database = on_day(start);
    let lock = SetPolicyRequest { keep_for_ms: 86_400_000, locked: true, ..Default::default() };
    database.remove(Request::SetPolicy(lock));
    let (target, erased) = (Position(database.visit(&["ann", "bob"])), start + 4);
    database.0.close();
    place.back_up("db").unwrap();
    on_day(erased).erase("ann");
    place.back_up("db").unwrap();
    for (day, expected) in
        [(1, erased), (start + 1, erased), (start + 30, start + 30), (start + 3650, erased)]
    {
        let (new, mut options) = (place.path(&day.to_string()), RestoreOptions::default());
        options.clock = Some(Arc::new(FixedDay(day)));
        let outcome =
            block_on(restore_with(&place.store(), &new, target, &options, &mut |_, _| {})).unwrap();
        assert_eq!(
            (outcome.reapplied.len(), outcome.backdated_to_ns.is_some()),
            (1, day > expected)
        );
        assert_eq!(entries(&new).pop().unwrap().draft.timestamp_ns / DAY_NS, expected);
        let client = signing(&new);
        let signed = client.signed_checkpoint(&Default::default()).unwrap();
        client.verify_history(&signed, KEY).unwrap();
    }
}
