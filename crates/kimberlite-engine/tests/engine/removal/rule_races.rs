//! Holds and policies that are set while a removal searches. Only those that cover its events
//! reject its batch.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use super::site::*;
use crate::gated_disk::{GatedDisk, after_each_read};
use crate::support::*;

/// A removal that restarts whenever a rule changes uses up this many changes.
const CHANGES: u64 = 400;

/// Removals search on the calling thread, whose reads the test can follow.
pub fn site() -> Site {
    let disk = FaultyDisk::new(1);
    let clock = Arc::new(ManualClock(AtomicU64::new(START_NS)));
    let storage = Storage::Disk(Arc::new(GatedDisk::over(disk.clone())));
    let officer = officer(open(EngineOptions { storage, clock: clock.clone(), ..small() }));
    Site { disk, clock, officer }
}

/// Has `<a><b>` in `visits`, which is two hours old and due to expire, and `<c>` in `other`.
fn with_visits() -> (Site, u64, u64) {
    let site = site();
    let [visits, other] = ["visits", "other"].map(|name| site.stream(name));
    site.visit(visits, "a");
    site.visit(visits, "b");
    site.visit(other, "c");
    site.policy(expiring("visits", 1));
    site.pass_hours(2);
    (site, visits, other)
}

fn place_hold(client: &Client, name: &str, stream_id: u64, subject: &str) {
    let hold = PlaceHoldRequest { name: name.into(), stream_id, subject: subject.into() };
    client.call(Request::PlaceHold(hold)).unwrap();
}

fn keep_for(client: &Client, prefix: &str, keep_for_ms: u64) {
    client.policy(SetPolicyRequest { prefix: prefix.into(), keep_for_ms, ..Default::default() });
}

/// Removes `<a>` from the stream with this id, and returns whether it did.
type Removal = fn(&Site, u64) -> bool;

const REMOVALS: [(&str, Removal); 4] = [
    ("by subject", |site, _| site.erase(of_subject("a")).unwrap().erased == 1),
    ("by offset", |site, visits| site.erase(at_offsets(visits, &[0])).unwrap().erased == 1),
    ("by stream", |site, visits| site.erase(at_offsets(visits, &[])).unwrap().erased == 2),
    ("by expiry", |site, _| site.expire().unwrap().expired == 2),
];

/// Every read of the removal is followed by a rule that covers none of its events.
#[test]
fn other_rules_restart_nothing() {
    for (name, remove) in REMOVALS {
        let (site, visits, other) = with_visits();
        let changes = Rc::new(Cell::new(0));
        let (lawyer, counter) = (site.officer.clone(), changes.clone());
        let change_rules = move |_: &[u8]| {
            let number = counter.get() + 1;
            if number > CHANGES {
                return;
            }
            counter.set(number);
            place_hold(&lawyer, &format!("subject-{number}"), 0, &format!("other/{number}"));
            place_hold(&lawyer, &format!("spelling-{number}"), visits, "A");
            place_hold(&lawyer, &format!("elsewhere-{number}"), other, "a");
            place_hold(&lawyer, &format!("stream-{number}"), other, "");
            lawyer.hold(visits, "");
            lawyer.release();
            keep_for(&lawyer, "other", HOUR_MS + number);
            if name != "by expiry" {
                // The events are older than this period.
                keep_for(&lawyer, "visit", number);
            }
        };
        assert!(after_each_read(change_rules, || remove(&site, visits)), "{name}");
        assert!((1..CHANGES / 4).contains(&changes.get()), "{name}: {}", changes.get());
    }
}

/// After whichever read a rule is set, it keeps `<a>` if that was still readable.
#[test] // slow
fn a_covering_rule_always_keeps_its_events() {
    let rules: [fn(&Client, u64); 5] = [
        |lawyer, _| lawyer.hold(0, "a"),
        |lawyer, visits| lawyer.hold(visits, "a"),
        |lawyer, visits| lawyer.hold(visits, ""),
        |lawyer, _| lawyer.hold(0, ""),
        |lawyer, _| keep_for(lawyer, "", 3 * HOUR_MS),
    ];
    for (name, remove) in REMOVALS {
        for (number, rule) in rules.into_iter().enumerate() {
            let kept = (0..).take_while(|read| keeps_after_read(*read, rule, remove)).count();
            assert!(kept > 0, "rule {number} never raced the removal {name}");
        }
    }
}

/// Sets a rule after one read of a removal. Returns whether that was in time to keep `<a>`.
fn keeps_after_read(read: usize, rule: fn(&Client, u64), remove: Removal) -> bool {
    let (site, visits, _) = with_visits();
    let was_readable = Rc::new(Cell::new(false));
    let (lawyer, result) = (site.officer.clone(), was_readable.clone());
    let mut reads = 0..;
    let set_rule = move |_: &[u8]| {
        if reads.next() == Some(read) {
            rule(&lawyer, visits);
            result.set(lawyer.texts("visits").contains("<a>"));
        }
    };
    after_each_read(set_rule, || remove(&site, visits));
    assert_eq!(site.texts("visits").contains("<a>"), was_readable.get(), "after read {read}");
    was_readable.get()
}

/// A hold that one batch has passed still rejects a later batch of the same search.
#[test]
fn a_hold_outlasts_the_batches_that_it_does_not_cover() {
    let site = site();
    let large = site.packed_stream("large");
    (0..5).for_each(|_| site.visit(large, &["first b"; 1_100].join(" ")));
    site.visit(site.stream("last"), "second");
    let lawyer = site.officer.clone();
    let place = move |bytes: &[u8]| {
        if contains(bytes, b"<first>") {
            lawyer.hold(0, "second");
        }
    };
    let request = Request::Erase(EraseRequest { reference: "r".into(), ..Default::default() });
    let request = Tagged::from(request).with(tag::SUBJECTS, vec!["first".into(), "second".into()]);
    let Response::Erase(done) = after_each_read(place, || site.call(request)).unwrap().body else {
        panic!("another response");
    };
    assert_eq!((done.erased, done.kept, &*site.texts("last")), (5_500, 1, "<second>"));
    assert!(site.count("SELECT count(*) FROM _audit WHERE event = 'events_erased'") > 1);
}

/// An expiry whose policy is extended meanwhile expires nothing.
#[test]
fn a_longer_expiry_period_rejects_the_batch() {
    let (site, ..) = with_visits();
    let lawyer = site.officer.clone();
    let extend = move |_: &[u8]| _ = lawyer.policy(expiring("visits", 3));
    assert_eq!(after_each_read(extend, || site.expire()).unwrap().expired, 0);
    assert_eq!(site.texts("visits"), "<a><b>");
}
