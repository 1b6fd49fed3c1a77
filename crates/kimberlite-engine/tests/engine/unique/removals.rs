//! Unique values under erasure and expiry.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use kimberlite_wire::*;

use super::*;
use crate::gated_disk::after_each_read;
use crate::removal::rule_races;
use crate::removal::stored::{open_directory, save};

/// A hold keeps a value. The erasure after it frees the value, and leaves it in no file.
#[test]
fn an_erasure_frees_a_value() {
    let (site, users) = with_users();
    write_each(&site, users, "ann=first-secret ann=second-secret bob=b");
    site.hold(0, "ann");
    assert_eq!(site.erase(of_subject("ann")).unwrap().kept, 2);
    assert_eq!(taken(&site, users, "first-secret second-secret"), "second-secret");
    site.release();
    site.erase(of_subject("ann")).unwrap();
    site.compact();
    assert!(!site.stores("-secret"));
    assert_taken(site, users, "first-secret second-secret b", "b");
}

/// Erasing the event that has replaced a value does not bring it back, and erasing any other event
/// frees nothing.
#[test]
fn an_erasure_revives_nothing() {
    for is_compacted in [false, true] {
        let (site, users) = with_users();
        write_each(&site, users, "ann=a ann=b ann=c bob=d bob= cy=e cy dan=f dan=g");
        for offsets in [&[2, 4, 6, 7][..], &[1]] {
            site.erase(at_offsets(users, offsets)).unwrap();
        }
        if is_compacted {
            site.compact();
        }
        assert_taken(site, users, "a b c d e f g", "e g");
    }
}

/// Writes the old events, and two hours later the young ones. Returns how many expire.
fn expire(site: &Site, users: u64, old: &str, young: &str) -> u64 {
    write_each(site, users, old);
    site.pass_hours(2);
    write_each(site, users, young);
    site.policy(expiring("users", 1));
    let dry_run = call!(site, Expire, ExpireRequest { dry_run: true, deleted_tenant: 0 }).unwrap();
    let done = site.expire().unwrap();
    assert_eq!((dry_run.expired, dry_run.kept), (done.expired, done.kept));
    done.expired
}

/// A replaced value expires, and so does a whole subject, but not the owner that has a later event.
#[test]
fn expiry_keeps_owners() {
    let (site, users) = with_users();
    assert_eq!(expire(&site, users, "gone=g gone ann=a ann=b", "ann"), 3);
    assert_eq!(taken(&site, users, "a b g"), "b");
    site.pass_hours(2);
    assert_eq!(site.expire().unwrap().expired, 2);
    assert_taken(site, users, "a b g", "");
}

/// A subject that has an event in a kept block does not expire as a whole.
#[test]
fn kept_blocks_keep_other_owners() {
    let site = Site::new(1);
    let users = site.packed_stream("users");
    make_unique(&site, "users").unwrap();
    write_each(&site, users, "gone=g bob=b");
    assert!(claim(&site, users, "ann=a bob"));
    site.pass_hours(2);
    write_each(&site, users, "ann");
    site.policy(expiring("users", 1));
    assert_eq!(site.expire().unwrap().expired, 1);
    assert_taken(site, users, "a b g", "a b");
}

/// Whenever a subject returns during an expiry, it either keeps its value or was gone before.
#[test]
fn a_subject_that_returns_keeps_its_value() {
    for read in 0.. {
        let site = rule_races::site();
        let users = site.stream("users");
        make_unique(&site, "users").unwrap();
        write_each(&site, users, "ann=a");
        site.pass_hours(2);
        write_each(&site, users, "bob");
        site.policy(expiring("users", 1));
        let reads = Rc::new(Cell::new(0));
        let (ann, counter) = (site.officer.clone(), reads.clone());
        let come_back = move |_: &[u8]| {
            if counter.replace(counter.get() + 1) == read {
                write_each(&ann, users, "ann");
            }
        };
        let expired = after_each_read(come_back, || site.expire().unwrap().expired);
        if reads.get() <= read {
            assert!(read > 0 && expired == 1);
            break;
        }
        assert_eq!((expired, taken(&site, users, "a")), (0, "a".into()), "read {read}");
    }
}

/// The index of a deleted stream applies to its successor, without the old offsets.
#[test]
fn a_recreated_stream_starts_empty() {
    let (site, users) = with_users();
    write_each(&site, users, "ann=a ann=b");
    site.erase(at_offsets(users, &[1])).unwrap();
    site.policy(expiring("users", 1));
    site.pass_hours(2);
    site.expire().unwrap();
    assert_eq!(site.delete_stream(users), Ok(true));
    let users = site.stream("users");
    write_each(&site, users, "bob=a cy=c cy=d");
    site.erase(at_offsets(users, &[2])).unwrap();
    assert_taken(site, users, "a b c d", "a");
}

/// The index and a released value are read from a stored checkpoint and log. With
/// KIMBERLITE_WRITE_FIXTURE set, a missing fixture is created.
#[test]
fn the_format_does_not_change() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/unique-index");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let site = Site::new(1);
        let users = site.stream("users");
        write_each(&site, users, "bob=b cy=b cy=c");
        make_unique(&site, "users").unwrap();
        write_each(&site, users, "ann=a ann=d");
        site.erase(at_offsets(users, &[4])).unwrap();
        site.compact();
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(admin.engine.rejected_checkpoints(), 0);
        let users = admin.count("SELECT id FROM _streams WHERE name = 'users'") as u64;
        assert_eq!(taken(&admin, users, "a b c d"), "b c");
    }
}
