//! The check of appends, on every path.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_wire::*;

use super::*;
use crate::commands::{append_only, part};
use crate::conditional::once;
use crate::gated_disk::{GatedDisk, work_of};

/// Each append is checked in order, against the first owners and against the log.
#[test]
fn a_value_belongs_to_the_newest_event() {
    for is_restarted in [false, true] {
        let (site, users) = with_users();
        let site = if is_restarted { restart(site) } else { site };
        for (words, expected) in [
            ("ann=a", true),
            ("bob=a", false),
            ("bob=A ann=a ann", true),
            ("cy=a", false),
            ("cy=c dan=c", false),
            ("bob=a ann=b", false),
            ("ann= bob=a ann=A", true),
            ("bob=b cy=a cy=c dan=a", true),
        ] {
            assert_eq!(claim(&site, users, words), expected, "{words}");
        }
        assert_taken(site, users, "a A b c d", "a A b c");
    }
}

/// The error has the event's index, but nothing about the owner or the value.
#[test]
fn rejections_name_only_the_event() {
    let (site, users) = with_users();
    write_each(&site, users, "x x x x x x x ann=secret");
    let reject = |events: Vec<NewEvent>| {
        let events = EventBatch::from_events(events).unwrap();
        site.append_with(users, ANY, &events, NO_KEY).unwrap_err()
    };
    let error = reject(user_events("bob bob=secret"));
    assert_eq!((error.code, error.value), (ErrorCode::InvalidArgument, 1));
    assert!(["ann", "secret", "7"].iter().all(|word| !error.detail.contains(word)), "{error}");
    for invalid in [
        NewEvent::new(r#"{"email": "b"}"#),
        event("bob", r#"{"email": ["b"]}"#),
        event("bob", r#"{"email": "secret", "score": NaN}"#),
    ] {
        let error = reject(vec![event("bob", "{}"), invalid]);
        assert_eq!((error.reason(), error.value), (ErrorReason::RuleViolated, 1));
    }
    site.append(users, &[b"text", b"", br#"{"email": null}"#]).unwrap();
}

/// Of the appends that are in flight together, the first gets each value.
#[test]
fn pipelined_appends_see_each_other() {
    let (site, users) = with_users();
    let site = restart(site);
    let words = |n: u64| [format!("a{n}=v{n}"), format!("b{n}=v{n}"), format!("a{n}= c{n}=v{n}")];
    let start = |words: String| site.start_append(users, ANY, &batch(&words), NO_KEY);
    let started = Vec::from_iter((0..100).flat_map(words).map(start));
    let results = Vec::from_iter(started.into_iter().map(|it| is_accepted(block_on(it))));
    assert_eq!(results, [true, false, true].repeat(100));
}

/// A repeat gets its first result, although its value has another owner by then.
#[test]
fn repeats_are_not_conflicts() {
    let (site, users) = with_users();
    let numbered = key(site.open_producer().unwrap(), 1, 1);
    let by_key = || site.append_with(users, ANY, &batch("ann=a"), numbered);
    let by_id = once(users, &[user_events("bob=b").remove(0).event_id("1")]);
    let first = (by_key().unwrap(), by_id.run(&site).unwrap());
    assert!(claim(&site, users, "ann= bob= cy=a dan=b"));
    assert_eq!((by_key().unwrap(), by_id.run(&site).unwrap()), first);
}

/// Transactions, idempotent appends and both kinds of a command's parts store nothing.
#[test]
fn every_kind_of_write_is_checked() {
    let site = Site::new(1);
    let [users, other] = ["s", "other"].map(|name| site.stream(name));
    make_unique(&site, "s").unwrap();
    write_each(&site, users, "ann=a");
    let site = restart(site);
    let events = batch("cy bob=a");
    let count = events.count();
    let payload_crc = events.crc();
    let to = |stream_id| StreamAppend { stream_id, expected_offset: ANY, count: 1 };
    let appends = vec![to(other), to(users)];
    let mut requests = vec![Request::Transact(TransactRequest {
        appends,
        count,
        payload_crc,
        ..Default::default()
    })];
    for second in [part("bob"), append_only("bob")] {
        let parts = crate::commands::command([part("cy"), second]).loaded(&site).unwrap().parts;
        let parts = parts.into_iter().map(|part| CommandPart { count: 1, ..part }).collect();
        let request = CommitCommandRequest { parts, count, payload_crc, ..Default::default() };
        requests.push(Request::CommitCommand(request));
    }
    for request in requests {
        assert!(!is_accepted(block_on(site.start(request, events.payload().clone()))));
    }
    assert!(!is_accepted(once(users, &[user_events("bob=a").remove(0).event_id("1")]).run(&site)));
    assert_eq!(site.count("SELECT count(*) FROM _events"), 1);
}

/// A writer who learns that a value exists in a PHI stream appears in its owner's access report.
#[test]
fn conflicts_in_phi_streams_are_audited() {
    let site = Site::new(1);
    let users = site.create_stream("users", DataClass::Phi).unwrap().stream_id;
    make_unique(&site, "users").unwrap();
    write_each(&site, users, "bob=b ann=a");
    let named = |name| client(&site.engine, name, 1, Role::Writer);
    assert!(!claim(&named("prober"), users, "cy=a"));
    assert!(!claim(&named("confused"), users, "cy=c dan=c"));
    let sql = "SELECT group_concat(principal || subject) FROM _access \
               WHERE subject IN ('ann', 'bob') AND operation = 'append_if'";
    assert_eq!(site.text(sql), "proberann");
}

/// Values are found in complete segments, also while their index is being built again.
#[test] // slow
fn old_values_are_found() {
    let (site, users) = with_users();
    for round in 0..12 {
        let words = Vec::from_iter((0..300).map(|n| format!("u{round}-{n}=v{round}-{n}")));
        assert!(claim(&site, users, &words.join(" ")));
    }
    write_each(&site, users, "u0-1=moved");
    site.wait_for_indexes();
    let site = restart(site);
    let mut words = Vec::from_iter((0..3_000).map(|n| format!("new{n}=w{n}")));
    words.push("late=v0-7".into());
    let error = site.append_with(users, ANY, &batch(&words.join(" ")), NO_KEY).unwrap_err();
    assert_eq!((error.reason(), error.value), (ErrorReason::ValueTaken, 3_000));
    assert_taken(site, users, "v0-0 v0-1 v5-9 v11-299 moved w1", "v0-0 v5-9 v11-299 moved");
}

/// An append to another stream does the same I/O and logs the same entries as without the index.
#[test]
fn other_streams_cost_the_same() {
    let costs = [false, true].map(|has_index| {
        let disk = kimberlite_log::FaultyDisk::new(1);
        let storage = Storage::Disk(Arc::new(GatedDisk::over(disk)));
        let engine = open(EngineOptions { storage, ..small() });
        let admin = root(&engine);
        let [users, other] = ["users", "other"].map(|name| admin.stream(name));
        if has_index {
            make_unique(&admin, "users").unwrap();
        }
        write_each(&admin, users, "ann=a");
        let position = engine.position();
        let work = work_of(|| (0..50).for_each(|n| write_each(&admin, other, &format!("u{n}=a"))));
        (work.reads, engine.position() - position)
    });
    assert_eq!(costs, [(0, 50); 2]);
}
