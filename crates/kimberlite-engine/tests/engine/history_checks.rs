//! The evidence with which subscriptions resume.

use kimberlite_wire::*;

use crate::follow_small_blocks::runs_in;
use crate::removal::site::*;
use crate::support::*;

/// Every run and progress marker states a time that `check_history` accepts for the place after it,
/// also after erasure, expiry, compaction and a restart. Any other time or a later place fails.
#[test]
fn evidence_outlives_removals() {
    let site = Site::new(1);
    let s = site.stream("s");
    for subject in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        site.write(s, &[event(subject, &"x".repeat(40_000))]);
        site.pass_hours(1);
    }
    let mut evidence = Vec::new();
    for stream_id in [0, s] {
        let follow = Request::Follow(FollowRequest { stream_id, ..Default::default() });
        let (mut payload, mut events) = (site.call(follow).unwrap().payload.unwrap(), 0);
        while events < 8 {
            let chunk = next_chunk(&mut *payload, 1 << 20).unwrap().unwrap();
            for run in runs_in(&chunk) {
                let position = if stream_id == 0 { run.place.position } else { 0 };
                let offset = run.place.offset + u64::from(run.events.count());
                evidence.push((Place { position, offset, ..run.place }, run.timestamp_ns));
                events += run.events.count();
            }
        }
    }
    let check_all = |site: &Site| {
        let check = |place, timestamp_ns| {
            let request = CheckHistoryRequest { place, timestamp_ns, last_timestamp_ns: 0 };
            site.call(Request::CheckHistory(request)).map(drop)
        };
        let find = |place, last_timestamp_ns| {
            let request = CheckHistoryRequest { place, timestamp_ns: 0, last_timestamp_ns };
            site.call(Request::CheckHistory(request)).map(|response| match response.body {
                Response::CheckHistory(body) => body.after_last,
                other => panic!("{other:?}"),
            })
        };
        for (place, time) in evidence.iter().copied() {
            assert!(time >= START_NS && check(place, time).is_ok(), "{place:?}");
            assert_eq!(code(check(place, time + 1)), ErrorCode::OffsetOutOfRange);
            let after = find(place, time).unwrap();
            assert!(after == place || place.position > 0 && after > place, "{place:?}: {after:?}");
            for absent in [1, time + 60_000_000_000, u64::MAX] {
                assert_eq!(code(find(place, absent)), ErrorCode::OffsetOutOfRange);
            }
            let later =
                Place { position: place.position.saturating_mul(ANY), offset: ANY, ..place };
            assert_eq!(code(check(later, time)), ErrorCode::OffsetOutOfRange);
        }
    };
    check_all(&site);
    site.erase(of_subject("h")).unwrap();
    site.policy(expiring("s", 4));
    assert!(site.expire().unwrap().expired > 0);
    site.compact();
    check_all(&site);
    site.engine.close();
    check_all(&site.on(site.disk.clone()));
}

/// Two histories with the same writes differ in their times, although the clock is behind the log.
/// Each is compared with two others, because a random step repeats once in a million times.
#[test]
fn histories_differ_while_the_clock_is_behind() {
    for behind_s in [1, 3_600] {
        let first = Site::new(1);
        let s = first.stream("s");
        first.engine.close();
        let open = |disk| Site::open(disk, START_NS - behind_s * 1_000_000_000, None);
        let original = open(first.disk.restart());
        original.visit(s, "shared");
        let copies = [(); 2].map(|()| open(original.disk.duplicate()));
        let shared_ns = original.count("SELECT timestamp_ns FROM s") as u64;
        let sites = [&original, &copies[0], &copies[1]];
        let seen = sites.map(|site| [(); 3].map(|()| site.append(s, &[b"x"]).unwrap()));
        for done in &seen[0] {
            assert!(done.timestamp_ns > shared_ns);
        }
        for (own, done) in (0..3).flat_map(|own| seen[own].iter().map(move |done| (own, done))) {
            for position in [0, done.position] {
                let place = Place { position, stream_id: s, offset: done.first_offset + 1 };
                let check = CheckHistoryRequest {
                    place,
                    timestamp_ns: done.timestamp_ns,
                    last_timestamp_ns: 0,
                };
                let accepts =
                    sites.map(|site| site.call(Request::CheckHistory(check.clone())).is_ok());
                assert!(accepts[own] && accepts.contains(&false), "{behind_s} s, {place:?}");
            }
        }
    }
}

/// A new subscription accepts the places of events and the bounds that programs construct, even
/// after expiry, and rejects a place that only another history can have.
#[test]
fn a_saved_place_must_match_the_log() {
    let site = Site::new(1);
    let (s, other) = (site.stream("s"), site.stream("other"));
    let [_, at, last] = [s, s, other].map(|id| site.append(id, &[b"a", b"b"]).unwrap().position);
    let check_all = || {
        let follow = |(position, stream_id, offset)| {
            let from = Place { position, stream_id, offset };
            let request = FollowRequest { from, ..Default::default() };
            site.call(skipping_expired(request)).map(drop).map_err(|error| error.code)
        };
        let next = site.engine.position() + 1;
        let bounds = [(at, other, 0), (at, s, ANY), (at, ANY, ANY), (0, s, 3), (next, 0, 0)];
        for place in [(at, s, 2), (at, s, 3), (at, s, 4)].into_iter().chain(bounds) {
            assert_eq!(follow(place), Ok(()), "{place:?}");
        }
        for place in
            [(at, s, 1), (at, s, 5), (last, s, 4), (at, 99, 1), (next, s, 4), (next + 1, 0, 0)]
        {
            assert_eq!(follow(place), Err(ErrorCode::OffsetOutOfRange), "{place:?}");
        }
    };
    check_all();
    site.policy(expiring("s", 1));
    site.pass_hours(2);
    assert_eq!(site.expire().unwrap().expired, 4);
    site.compact();
    check_all();
}

/// A commit that is resent to a regrown copy changes nothing, although the copy knows its owner.
#[test]
fn a_commit_from_another_history_is_rejected() {
    let original = Site::new(1);
    let s = original.stream("s");
    let claim = |site: &Site| {
        let request = ClaimReaderRequest { name: "r".into(), owner: 7, ..Default::default() };
        match site.call(Request::ClaimReader(request)).unwrap().body {
            Response::ClaimReader(claimed) => claimed.place,
            other => panic!("{other:?}"),
        }
    };
    claim(&original);
    let copy = Site::open(original.disk.duplicate(), START_NS + 1_000_000_000, None);
    let [seen, _] = [&original, &copy].map(|site| site.append(s, &[b"x"]).unwrap());
    let place = Place { position: seen.position, stream_id: s, offset: 1 };
    let commit = CommitReaderRequest { name: "r".into(), owner: 7, place, release: false };
    let commit = Tagged::from(Request::CommitReader(commit))
        .with(tag::SEEN_POSITION, seen.position)
        .with(tag::SEEN_TIMESTAMP_NS, seen.timestamp_ns);
    assert_eq!(code(copy.call(commit.clone()).map(drop)), ErrorCode::OffsetOutOfRange);
    assert!(matches!(original.call(commit).unwrap().body, Response::CommitReader(_)));
    assert_eq!([claim(&original), claim(&copy)], [place, Place::default()]);
}
