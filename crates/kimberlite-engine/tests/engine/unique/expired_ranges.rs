//! Expiry passes the events that own values.

use kimberlite_wire::*;

use super::*;
use crate::removal::expired_ranges::{large_site, range_records};
use crate::removal::summaries::expire;

/// The most ranges in one ledger record.
const RECORD_RANGES: usize = 4_096;

/// An owner at the start of a stream delays nobody else, and goes once its value is replaced.
#[test]
fn other_subjects_expire_after_an_owner() {
    let (site, users) = with_users();
    write_each(&site, users, "ann=a gone=g ann bob=b gone");
    site.policy(expiring("users", 1));
    site.pass_hours(2);
    write_each(&site, users, "ann bob");
    let owners = |unique_value| KeptEvents { unique_value, ..KeptEvents::default() };
    assert_eq!(expire(&site, false), (3, owners(2)));
    assert_eq!(site.text("SELECT group_concat(id) FROM users"), "0,3,5,6");

    site.compact();
    let site = restart(site);
    assert_eq!(taken(&site, users, "a b g"), "a b");
    write_each(&site, users, "ann=g");
    assert_eq!(expire(&site, false), (1, owners(1)));
    assert_eq!(site.count("SELECT first_offset FROM _streams WHERE name = 'users'"), 3);
    assert_taken(site, users, "a b g", "b g");
}

/// An expiry with more ranges than fit a record takes several steps. None of them frees the value
/// of a subject that still has events, even one whose events are in two steps.
#[test] // slow
fn owners_stay_through_an_expiry_of_many_ranges() {
    const SEPARATORS: u64 = 4_200;
    let site = large_site();
    let users = site.stream("users");
    make_unique(&site, "users").unwrap();
    write_each(&site, users, "early=a gone=g gone moved=m spread=s");
    for _ in 0..SEPARATORS / 100 {
        assert!(claim(&site, users, &["held other"; 100].join(" ")));
    }
    write_each(&site, users, "spread late=b");
    site.hold(0, "held");
    site.policy(expiring("users", 1));
    site.pass_hours(2);
    write_each(&site, users, "early late moved=n");

    let (expired, kept) = expire(&site, false);
    assert_eq!(kept.hold, SEPARATORS);
    let records = range_records(&site);
    assert!(records.len() > 1 && records.iter().all(|it| it.ranges.len() <= RECORD_RANGES));
    assert_eq!(site.count("SELECT count(*) FROM users WHERE subject IN ('other', 'gone')"), 0);
    assert_eq!(taken(&site, users, "a b g m n"), "a b n");
    // The first step cannot rely on the second, so it may leave this owner to the next expiry.
    let has_events = site.count("SELECT count(*) FROM users WHERE subject = 'spread'") > 0;
    assert_eq!(taken(&site, users, "s") == "s", has_events);

    let (rest, kept) = expire(&site, false);
    assert_eq!(expired + rest, SEPARATORS + 5);
    assert_eq!(kept, KeptEvents { hold: SEPARATORS, unique_value: 2, ..KeptEvents::default() });
    assert_eq!(taken(&site, users, "a b g m n s"), "a b n");
}
