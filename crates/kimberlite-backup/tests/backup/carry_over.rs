//! Holds and policies from after a restore's target.

use kimberlite::{DataClass, ErrorCode};
use kimberlite_backup::RestorePoint::Position;
use kimberlite_backup::{RestoreOutcome, restore_with};
use kimberlite_wire::{
    CreateStreamRequest, PlaceHoldRequest, ReleaseHoldRequest, Request, Response, SetPolicyRequest,
};

use crate::common::*;

const DAY_MS: u64 = 86_400_000;

impl Database {
    pub fn hold(&self, name: &str, stream_id: u64, subject: &str) {
        let (name, subject) = (name.into(), subject.into());
        self.remove(Request::PlaceHold(PlaceHoldRequest { name, stream_id, subject }));
    }

    pub fn release(&self, name: &str) {
        self.remove(Request::ReleaseHold(ReleaseHoldRequest { name: name.into() }));
    }
}

/// Restores into `new`, and also returns the subjects of its holds.
fn restore_at(place: &Place, position: u64) -> (RestoreOutcome, Vec<String>) {
    let (store, new, options) = (place.store(), place.path("new"), Default::default());
    let _ = std::fs::remove_dir_all(&new);
    let outcome =
        block_on(restore_with(&store, &new, Position(position), &options, &mut |_, _| {}));
    let (outcome, client) = (outcome.unwrap(), embedded(&new));
    let rows: Vec<(String,)> =
        client.query_as("SELECT subject FROM _holds ORDER BY 1", ()).unwrap();
    client.close().unwrap();
    (outcome, rows.into_iter().map(|(subject,)| subject).collect())
}

/// Each later rule is either in force or listed with its obstacle, and no earlier hold is released.
#[test]
fn later_rules_are_carried_over_or_listed() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    database.hold("reused", 0, "ann");
    let target = database.visit(&["ann", "bob", "eve"]);
    let create = CreateStreamRequest { name: "late".into(), data_class: DataClass::Phi.number() };
    let Response::CreateStream(late) = database.call(Request::CreateStream(create), &[]) else {
        panic!()
    };
    database.erase("eve").release("reused");
    database.hold("reused", database.1, "bob");
    database.hold("closed", 0, "cy");
    database.release("closed");
    database.hold("orphan", late.stream_id, "dan");
    for (prefix, days, locked) in [("vis", 5, true), ("vis", 9, true), ("other", 3, false)] {
        let (prefix, keep_for_ms) = (prefix.into(), days * DAY_MS);
        let expire_after_ms = u64::from(locked) * 10 * DAY_MS;
        database.remove(Request::SetPolicy(SetPolicyRequest {
            prefix,
            keep_for_ms,
            locked,
            expire_after_ms,
            ..Default::default()
        }));
    }
    place.back_up("db").unwrap();

    let (outcome, held) = restore_at(&place, target);
    assert_eq!(held, ["ann", "bob"]);
    assert_eq!((outcome.reapplied.len(), outcome.later_rules.len()), (1, 6));
    for (rule, (description, obstacle)) in outcome.later_rules.iter().zip([
        ("hold \"reused@", "none"),
        ("hold \"closed\" on all streams", "released"),
        ("on stream \"late\", subject \"dan\"", "stream did not exist"),
        ("locked policy on prefix \"vis\", keep_for 9d", "none"),
        ("expire_after 10d", "expiry settings"),
        ("keep_for 3d", "not locked"),
    ]) {
        let found = rule.obstacle.as_deref().unwrap_or("none");
        assert!(rule.description.contains(description) && found.contains(obstacle), "{rule:?}");
    }
    assert!(contains(&place.path("new"), "rule_dropped"));
    let sql = "SELECT keep_for_ms, coalesce(expire_after_ms, 0) FROM _policies WHERE locked";
    let locks: Vec<(u64, u64)> = embedded(&place.path("new")).query_as(sql, ()).unwrap();
    assert_eq!(locks, [(9 * DAY_MS, 0)]);
}

/// Damage after the target is read from another generation, or else reported and skipped.
#[test]
fn unreadable_entries_are_reported() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let target = database.append(1, 60_000).0.position();
    database.hold("first", 0, "ann");
    let end = database.append(1, 60_000).0.position();
    database.hold("second", 0, "bob");
    place.back_up("db").unwrap();
    place.back_up_to(&renewing(place.store())).unwrap();
    change(&place.generation(2, "large")[1], |bytes| bytes[50] ^= 1);
    assert_refused(place.verify(), ErrorCode::Corruption, "damaged");
    let (outcome, held) = restore_at(&place, target);
    assert!(outcome.unreadable.is_empty() && held == ["ann", "bob"]);
    place.delete_old_generations();
    let (outcome, held) = restore_at(&place, target);
    let lost = target + 1..=end;
    assert!(outcome.unreadable == [lost] && held == ["bob"], "{outcome:?}");
}
