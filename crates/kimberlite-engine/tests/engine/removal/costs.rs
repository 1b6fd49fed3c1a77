//! What removals cost an old or large database, counted in files and reads.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use super::rule_races;
use super::site::*;
use crate::gated_disk::{GatedDisk, work_of};
use crate::state::names;
use crate::support::*;

/// Expiring old events leaves the active segment open, also across restarts and power failures.
#[test]
fn daily_expiry_completes_no_segments() {
    let mut site = Site::new(1);
    let stream = site.stream("s");
    for day in 0..8 {
        site.write(stream, &[event("p", &format!("<day {day}>{:40000}", ""))]);
        site.pass_hours(24);
    }
    site.policy(expiring("s", 8 * 24));
    let segments = names(&site.disk, "segment-");
    for day in 0..6 {
        assert!(site.stores(&format!("<day {day}>")));
        assert_eq!(site.expire().unwrap().expired, 1);
        site.compact();
        assert!(!site.stores(&format!("<day {day}>")));
        if day % 2 == 1 {
            site = site.on(site.disk.power_cycle(kimberlite_log::UnsyncedWrites::Lose));
        }
        assert_eq!(site.count("SELECT min(id) FROM s"), day + 1);
        assert!(site.verify(stream).unwrap().valid);
        site.pass_hours(24);
    }
    assert_eq!(names(&site.disk, "segment-"), segments);
}

/// Kept events are scattered over compacted segments, which are read in chunks of 64 KiB. A later
/// expiry reads each chunk a few times, not once for each of these events.
#[test] // slow
fn kept_events_share_the_reads_of_their_chunks() {
    const EVENTS: usize = 9_000;
    const OUTLINE_BYTES: usize = 128;
    let site = rule_races::site();
    let stream = site.stream("s");
    let others = Vec::from_iter((1..30).map(|number| format!("p{number}"))).join(" ");
    (0..EVENTS / 30).for_each(|_| site.visit(stream, &format!("held {others}")));
    site.hold(0, "held");
    site.policy(expiring("s", 1));
    site.pass_hours(2);
    assert_eq!(site.expire().unwrap().kept, EVENTS as u64 / 30);
    site.compact();

    site.visit(stream, &others);
    site.pass_hours(2);
    let later = work_of(|| assert_eq!(site.expire().unwrap().expired, 29));
    assert!(later.read_bytes < 4 * EVENTS * OUTLINE_BYTES, "{later:?}");
}

/// A subscription with notices reads no ledger records if none of its streams has had a removal.
#[test]
fn notices_skip_unrelated_deletions() {
    let disk = Arc::new(GatedDisk::over(FaultyDisk::new(1)));
    let officer = officer(open(EngineOptions { storage: Storage::Disk(disk.clone()), ..small() }));
    officer.visit(officer.stream("orders"), "a");
    for n in 0..200 {
        let stream = officer.stream(&format!("cart-{n}"));
        officer.visit(stream, "b");
        let reference = format!("request-{n}");
        officer.erase(EraseRequest { reference, ..at_offsets(stream, &[0]) }).unwrap();
        officer.delete_stream(stream).unwrap();
    }
    let bytes = |prefix: &str| {
        let filter = EventFilter::default().stream_prefix(prefix);
        let request = with_notices(FollowRequest { filter, ..Default::default() });
        let mut sleeper = crate::follow_wakeups::Sleeper::open(&officer, request);
        work_of(|| sleeper.visit_runs(|_| ()).unwrap()).read_bytes + disk.take_query_bytes()
    };
    let (unrelated, related) = (bytes("orders"), bytes("cart-"));
    assert!(20 * unrelated < related, "{unrelated} and {related} bytes");
}

/// The status and the row of one request come from its record, however many requests there are.
#[test] // slow
fn the_status_of_a_request_reads_no_other_request() {
    let disk = Arc::new(GatedDisk::over(FaultyDisk::new(1)));
    let officer = officer(open(EngineOptions { storage: Storage::Disk(disk.clone()), ..small() }));
    let stream = officer.stream("visits");
    let bytes_after = |numbers: std::ops::Range<u32>| {
        for n in numbers {
            officer.visit(stream, &format!("patient/{n}"));
            let reference = format!("request-{n}");
            officer
                .erase(EraseRequest { reference, ..of_subject(&format!("patient/{n}")) })
                .unwrap();
        }
        officer.compact();
        disk.take_query_bytes();
        let work = work_of(|| {
            let request = RemovalStatusRequest { reference: "request-7".into(), compact: false };
            assert_eq!(call!(officer, RemovalStatus, request).unwrap().erased, 1);
            let sql = "SELECT state FROM _erasures WHERE reference = 'request-7'";
            assert_eq!(officer.text(sql), "complete");
        });
        work.read_bytes + disk.take_query_bytes()
    };
    let (few, many) = (bytes_after(0..10), bytes_after(10..100));
    assert!(many <= 2 * few, "{few} and {many} bytes");
}

/// A stream with fewer events than there are holds is read instead of searched for each subject.
#[test]
fn many_holds_keep_the_same_events_in_short_and_long_streams() {
    let site = Site::new(1);
    for (name, events) in [("s-short", 3), ("s-long", 60)] {
        let stream = site.stream(name);
        (1..events).for_each(|_| site.visit(stream, "free"));
        site.visit(stream, "held/17");
        site.visit(stream, "free");
    }
    (0..30).for_each(|n| {
        let hold = PlaceHoldRequest {
            name: format!("case-{n}"),
            stream_id: 0,
            subject: format!("held/{n}"),
        };
        site.call(Request::PlaceHold(hold)).unwrap();
    });
    site.policy(expiring("s-", 1));
    site.pass_hours(2);
    let done = site.expire().unwrap();
    assert_eq!((done.expired, done.kept), (3 + 60, 2));
}
