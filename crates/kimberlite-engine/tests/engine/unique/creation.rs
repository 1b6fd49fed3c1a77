//! Making an index unique.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use super::*;
use crate::gated_disk::GatedDisk;

/// Only current values count as duplicates, and the error's query lists their subjects.
#[test]
fn duplicates_are_reported_with_a_query() {
    let site = Site::new(1);
    let users = site.stream("users");
    write_each(&site, users, "ann=a bob=a cy=c dan=c dan= eve=e bob fay=");
    site.append(users, &[b"text"]).unwrap();
    let error = make_unique(&site, "users").unwrap_err();
    assert_eq!(error.reason(), ErrorReason::DuplicateValues);
    let sql = &error.detail[error.detail.find("SELECT").unwrap()..];
    let row = ["a", "ann,bob"].map(|text| Value::String(text.into()));
    assert_eq!(site.query(sql).unwrap(), [row]);
    assert_eq!(site.count("SELECT count(*) FROM _indexes"), 0);

    write_each(&site, users, "bob=b");
    assert_eq!([0; 2].map(|_| make_unique(&site, "users")), [Ok(true), Ok(false)]);
    // The newest events with `a` and `c` are those of subjects that have given them up.
    let site = restart(site);
    assert!(claim(&site, users, "cy=c"));
    assert_taken(site, users, "a b c d e", "a b c e");
}

#[test]
fn invalid_declarations_and_events_are_rejected() {
    let site = Site::new(1);
    let users = site.stream("users");
    assert_eq!(code(make_unique(&site, "user*")), ErrorCode::InvalidArgument);
    assert_eq!(code(make_unique(&site, "missing")), ErrorCode::StreamNotFound);
    assert_eq!(code(make_unique(&writer(&site.engine), "users")), ErrorCode::PermissionDenied);
    site.write(users, &[event("ann", r#"{"email": {}}"#), NewEvent::new(r#"{"email": "a"}"#)]);
    let detail = || make_unique(&site, "users").unwrap_err().detail;
    assert!(detail().contains("offset 1 has the field but no subject"));
    site.erase(at_offsets(users, &[1])).unwrap();
    assert!(detail().contains("offset 0 has an array or object"));
    write_each(&site, users, "ann=a");
    assert_eq!(make_unique(&site, "users"), Ok(true));
}

/// A plain index becomes unique, stays so when it is created again, and ends with its constraint.
#[test]
fn an_index_becomes_unique() {
    let site = Site::new(1);
    let users = site.stream("users");
    let listed = || site.text("SELECT group_concat(path || is_unique) FROM _indexes");
    site.set_index("users", "email", false).unwrap();
    assert_eq!(listed(), "$.email0");
    assert_eq!(make_unique(&site, "users"), Ok(true));
    assert_eq!(site.set_index("users", "email", false), Ok(false));
    assert_eq!((listed(), claim(&site, users, "ann=a bob=a")), ("$.email1".into(), false));
    site.set_index("users", "email", true).unwrap();
    assert!(claim(&site, users, "ann=a bob=a"));
    let audited = site.audited();
    let changes = audited.iter().filter(|record| record["path"] == "$.email");
    assert!(changes.map(|record| record["unique"] == true).eq([false, true, true]));
}

/// The offsets that the creation's error lists as doubtful.
fn doubtful_offsets(site: &Site) -> String {
    let error = make_unique(site, "users").unwrap_err();
    error.detail.split_once("at these offsets: ").expect("a list").1.to_string()
}

/// A new index does not guess whether an erased event has replaced a value, and the error's remedy
/// works. The erasure may have happened under an earlier index.
#[test]
fn a_new_index_revives_no_value_after_an_erasure() {
    for had_index in [false, true] {
        let site = Site::new(1);
        let users = site.stream("users");
        if had_index {
            make_unique(&site, "users").unwrap();
        }
        write_each(&site, users, "ann=a ann=b bob=c bob bob=d cy=e cy=f dan=g dan= dan=h eve=i");
        site.erase(at_offsets(users, &[1, 4, 9])).unwrap();
        site.set_index("users", "email", true).unwrap();
        let site = restart(site);
        assert_eq!(doubtful_offsets(&site), "0, 2");
        write_each(&site, users, "ann= bob=c");
        assert_eq!(make_unique(&site, "users"), Ok(true));
        assert_taken(site, users, "a b c d e f g h i", "c f i");
    }
}

/// The same holds for an event that has expired after one that shares its block with a hold.
#[test]
fn a_new_index_revives_no_value_after_an_expiry() {
    let site = Site::new(1);
    let users = site.packed_stream("users");
    assert!(claim(&site, users, "ann=a held=h"));
    write_each(&site, users, "ann=b");
    site.hold(0, "held");
    site.pass_hours(2);
    site.policy(expiring("users", 1));
    assert_eq!(site.expire().unwrap().expired, 1);
    assert_eq!(doubtful_offsets(&site), "0");
}

/// An erasure of a subject takes its oldest events, so the value that a period keeps is current.
#[test]
fn an_erasure_of_subjects_raises_no_doubt() {
    let site = Site::new(1);
    let [users, notes] = ["users", "notes"].map(|name| site.stream(name));
    write_each(&site, users, "ann=a");
    site.pass_hours(2);
    write_each(&site, users, "ann=b bob=c");
    site.erase(of_subject("bob")).unwrap();
    site.visit(notes, "w x y z");
    site.erase(at_offsets(notes, &[3])).unwrap();
    site.policy(SetPolicyRequest { keep_for_ms: HOUR_MS, ..Default::default() });
    assert_eq!(site.erase(of_subject("ann")).unwrap().kept, 1);
    assert_eq!(make_unique(&site, "users"), Ok(true));
    assert_taken(site, users, "a b c", "b");
}

/// Duplicates that end while the stream is being read do not fail the creation.
#[test]
fn appends_during_the_read_resolve_duplicates() {
    let disk = Arc::new(GatedDisk::over(FaultyDisk::new(1)));
    let admin = officer(open(EngineOptions { storage: Storage::Disk(disk.clone()), ..small() }));
    let users = admin.stream("users");
    write_each(&admin, users, "ann=a bob=a");
    std::thread::scope(|scope| {
        let stall = disk.stall_queries();
        let creation = scope.spawn(|| make_unique(&admin, "users"));
        wait_until("the creation reads the stream", || disk.blocked_reads() > 0);
        write_each(&admin, users, "bob=b cy=a cy=c");
        drop(stall);
        assert_eq!(creation.join().unwrap(), Ok(true));
    });
    assert_eq!(taken(&admin, users, "a b c d"), "a b c");
}

/// While writers keep adding and removing a duplicate, the index is created only without one, and
/// no append fails for another reason.
#[test] // slow
fn concurrent_appends_leave_no_duplicate() {
    for round in 0..rounds(20, 500) {
        let site = Site::new(round.into());
        let users = site.stream("users");
        write_each(&site, users, "ann=a");
        let is_created = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for name in ["bob", "cy"] {
                let (site, is_created) = (&site, &is_created);
                scope.spawn(move || {
                    // Every attempt may meet a duplicate, so the writers must end.
                    for _ in (0..10).take_while(|_| !is_created.load(Ordering::SeqCst)) {
                        if claim(site, users, &format!("{name}=a")) {
                            // The index cannot exist while this duplicate does.
                            assert_eq!(site.count("SELECT count(*) FROM _indexes"), 0);
                        }
                        (0..8).for_each(|n| write_each(site, users, &format!("{name}={name}{n}")));
                    }
                });
            }
            wait_until("the index is created", || match make_unique(&site, "users") {
                Err(error) if error.reason() == ErrorReason::DuplicateValues => false,
                result => result.unwrap(),
            });
            is_created.store(true, Ordering::SeqCst);
        });
        write_each(&site, users, "bob=bob7 cy=cy7");
        assert_eq!(taken(&site, users, "a bob0 bob7 cy7"), "a bob7 cy7");
    }
}
