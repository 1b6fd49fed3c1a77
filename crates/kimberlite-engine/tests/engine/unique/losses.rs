//! Unique values around events that are missing from the middle of a stream.

use kimberlite_wire::*;

use super::*;
use crate::gated_disk::after_each_read;
use crate::removal::damage::{flip, request, restarted, settled, site_with_filler};
use crate::removal::requests::reapply;
use crate::removal::rule_races;

/// Writes events before and after the index is created, and gives up the block that has the value
/// `lost-value`. Its segment is complete, so the log's index knows the block's subjects.
fn given_up(before: &str, after: &str) -> (Site, u64) {
    let site = site_with_filler();
    let stream_id = site.stream("users");
    write_each(&site, stream_id, before);
    make_unique(&site, "users").unwrap();
    write_each(&site, stream_id, after);
    site.erase(request("first", "old")).unwrap();
    settled(&site);
    let site = restarted(&site);
    flip(&site, "lost-value", 1);
    let mut words = before.split(' ').chain(after.split(' '));
    let offset = words.position(|word| word.ends_with("lost-value")).unwrap() as u64;
    let request = GiveUpBlockRequest { stream_id, offset, dry_run: false };
    assert_eq!(call!(site, GiveUpBlock, request).unwrap().events, 1);
    (site, stream_id)
}

/// A value that another subject has taken does not return, even when that subject is gone.
#[test]
fn a_lost_block_revives_no_value_that_was_taken() {
    let (site, users) = given_up("old", "ann=a ann=lost-value bob=a cy=c");
    assert!(!claim(&site, users, "ann=a"));
    site.erase(of_subject("bob")).unwrap();
    assert_taken(site, users, "a c", "c");
}

/// Of two subjects that had a value before the index, the one without a lost event keeps it.
#[test]
fn a_lost_block_leaves_an_earlier_owner_its_value() {
    let (site, users) = given_up("old bob=a ann=a ann=lost-value", "cy=c");
    assert!(!claim(&site, users, "ann=a"));
    assert!(claim(&site, users, "bob=a"));
}

/// The lost event may have lacked the field, so a value that nobody else has taken stays reserved.
#[test]
fn a_lost_block_frees_no_value_in_doubt() {
    let (site, users) = given_up("old", "ann=a ann=lost-value");
    assert_taken(site, users, "a lost-value", "a");
}

/// A restore drops the newest value, and repeats the expiry of the previous one. The oldest, which
/// shares its block with a held subject, does not return.
#[test]
fn a_repeated_expiry_revives_nothing() {
    let site = Site::new(1);
    let users = site.packed_stream("users");
    make_unique(&site, "users").unwrap();
    assert!(claim(&site, users, "ann=a held"));
    write_each(&site, users, "ann=b");
    site.hold(0, "held");
    let backup = site.disk.duplicate();
    site.pass_hours(2);
    write_each(&site, users, "ann=c");
    site.policy(expiring("users", 1));
    assert_eq!(site.expire().unwrap().expired, 1);
    site.erase(at_offsets(users, &[3])).unwrap();

    let restored = site.on(backup);
    reapply(&site, &restored, true);
    assert_eq!(restored.count("SELECT count(*) FROM users"), 2);
    assert_taken(restored, users, "a b c", "");
}

/// Lookups and the creation of an index pass expired ranges, before and after compaction.
#[test]
fn owners_are_found_between_expired_ranges() {
    for is_compacted in [false, true] {
        let (site, users) = with_users();
        site.hold(0, "held");
        write_each(&site, users, "held=h u1=v u1=w ann=z u2=v ann=a u3=x");
        site.pass_hours(2);
        write_each(&site, users, "ann");
        site.policy(expiring("users", 1));
        assert_eq!(site.expire().unwrap().expired, 5);
        if is_compacted {
            site.compact();
        }
        assert_eq!(taken(&site, users, "a h v w x z"), "a h");
        site.set_index("users", "email", true).unwrap();
        assert_eq!(make_unique(&site, "users"), Ok(true));
        assert_taken(site, users, "a h v w x z", "a h");
    }
}

/// An erasure during a lookup makes a former user of the value look like its owner. The real owner,
/// whose event is older, still rejects the append.
#[test]
fn an_erasure_during_a_lookup_hides_no_owner() {
    let site = rule_races::site();
    let users = site.stream("users");
    write_each(&site, users, "bob=a ann=a ann=b old");
    make_unique(&site, "users").unwrap();
    // A removal drops the owners that the creation has found.
    site.erase(of_subject("old")).unwrap();
    let mut officer = Some(site.officer.clone());
    let erase_once = move |_: &[u8]| {
        let Some(officer) = officer.take() else { return };
        // The lookup's thread may not wait for the disk.
        let erasure = std::thread::spawn(move || officer.erase(at_offsets(users, &[2])));
        erasure.join().unwrap().unwrap();
    };
    assert!(!after_each_read(erase_once, || claim(&site, users, "cy=a")));
    assert_eq!(taken(&site, users, "a b"), "a");
}
