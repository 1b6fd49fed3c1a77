//! Removals during reads, and their effect on retries, conditions and old clients.

use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::*;

use super::site::*;
use crate::state::on;
use crate::support::*;

/// A half-sent block ends in a retryable error, not in mixed bytes or a report of damage.
#[test]
fn erasure_during_a_transfer() {
    let site = Site::new(1);
    let stream = site.stream("s");
    site.write(stream, &[event("a", &"x".repeat(5_000))]);
    let mut subscription = site.subscribe(stream, 0).unwrap();
    next_chunk(&mut *subscription, 1_000).unwrap().unwrap();
    site.erase(of_subject("a")).unwrap();
    site.compact();
    assert!(next_chunk(&mut *subscription, 1_000).unwrap().unwrap_err().is_retryable());
    assert_eq!(site.engine.damage().met(), 0);
}

/// Readers get REMOVED, at the start of a response and within it.
#[test]
fn expiry_overtakes_readers() {
    let site = Site::new(1);
    let stream = site.stream("s");
    site.visit(stream, "a b");
    let follower = site.call(Request::Follow(FollowRequest::default())).unwrap();
    let payloads = [site.subscribe(stream, 0).unwrap(), follower.payload.unwrap()];
    site.policy(expiring("", 1));
    site.pass_hours(1);
    site.expire().unwrap();
    let results = payloads.map(|payload| drain(payload, 1_000)).into_iter();
    for error in results.chain([site.raw_read(stream, 0, 1_000)]).map(Result::unwrap_err) {
        assert_eq!((error.code, error.value), (ErrorCode::Removed, 2));
        assert!(error.detail.contains("stream \"s\" has expired"), "{error}");
    }
    let backup = ReadLogRequest { from_index: 1, ..Default::default() };
    assert_eq!(code(site.call(Request::ReadLog(backup))), ErrorCode::VersionMismatch);
}

fn append_if(
    site: &Site,
    stream_id: u64,
    id: &str,
    conditions: Vec<SubjectCondition>,
) -> Result<u64, ErrorCode> {
    let batch = EventBatch::from_events([event(id, id).event_id(id)]).unwrap();
    let request = AppendIfRequest {
        appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: 1 }],
        conditions,
        idempotent: true,
        count: 1,
        payload_crc: batch.crc(),
        ..Default::default()
    };
    let response = block_on(site.start(Request::AppendIf(request), batch.payload().clone()));
    let Response::AppendIf(done) = response.map_err(|error| error.code)?.body else { panic!() };
    Ok(done.first_offsets[0])
}

/// With warm and cold caches, only the ids of expired events are forgotten.
#[test]
fn retries_and_conditions() {
    for is_cold in [false, true] {
        let mut site = Site::new(1);
        let (stream, producer) = (site.stream("s"), site.open_producer().unwrap());
        let keyed =
            |site: &Site| site.append_with(stream, ANY, &events(["x"]), key(producer, 1, 0));
        let (original, unseen) =
            (keyed(&site), |subject: &str, since: u64| vec![SubjectCondition::new(subject, since)]);
        for id in ["expired", "erased", "kept"] {
            site.pass_hours(1);
            append_if(&site, stream, id, unseen(id, 0)).unwrap();
        }
        site.policy(expiring("", 2));
        site.expire().unwrap();
        site.erase(of_subject("erased")).unwrap();
        if is_cold {
            site.compact();
            site = site.on(crate::state::segments_only(&site.disk));
        }
        assert_eq!(keyed(&site), original);
        assert_eq!(append_if(&site, stream, "kept", vec![]), Ok(3));
        assert_eq!(
            append_if(&site, stream, "new", unseen("kept", 2)),
            Err(ErrorCode::OffsetMismatch)
        );
        assert_eq!(append_if(&site, stream, "new", unseen("expired", 0)), Err(ErrorCode::Removed));
        assert_eq!(
            append_if(&site, stream, "erased", unseen("erased", 2)),
            Err(ErrorCode::EventIdConflict)
        );
        assert_eq!(append_if(&site, stream, "expired", vec![]), Ok(4));
    }
}

/// A read-only process serves no event that was removed after it opened, by any path. Appends,
/// even those that imitate a removal, and the removal of other events leave its snapshot usable.
#[test]
fn read_only_processes_serve_no_removed_events() {
    for (expires, fills) in [(false, 0), (false, 4), (true, 0), (true, 4)] {
        let site = Site::new(1);
        let (stream, other) = (site.stream("s"), site.stream("other"));
        site.write(stream, &Vec::from_iter((0..20).map(|_| event("a", &"<a>".repeat(300)))));
        site.visit(other, "b");
        let open =
            || root(&Engine::open(EngineOptions { read_only: true, ..on(&site.disk) }).unwrap());
        let (copy, idle) = (open(), open());
        let mut waiting = idle.subscribe(stream, 0).unwrap();
        let reads = || {
            let backwards = ReadBackwardsRequest {
                stream_id: stream,
                before_offset: ANY,
                max_events: 1,
                ..Default::default()
            };
            let log = ReadLogRequest { from_index: 1, ..Default::default() };
            [
                copy.query("SELECT data FROM s WHERE id = 3").map(drop),
                copy.query("SELECT data FROM _events").map(drop),
                copy.raw_read(stream, 0, 1_000).map(drop),
                copy.runs(Request::ReadBackwards(backwards)).map(drop),
                copy.call(Tagged::from(Request::ReadLog(log)).with(tag::PROTECTS_COPY, true))
                    .map(drop),
            ]
        };
        for _ in 0..fills {
            site.write(other, &[NewEvent::new([7; 40_000]).event_type("removal")]);
        }
        reads().into_iter().for_each(Result::unwrap);
        if expires {
            site.policy(expiring("s", 1));
            site.pass_hours(2);
            site.expire().unwrap();
        } else {
            site.erase(of_subject("a")).unwrap();
        }
        for _ in 0..2 {
            for error in reads().map(Result::unwrap_err) {
                assert!(
                    error.code == ErrorCode::Storage
                        && error.detail.contains("events were removed after"),
                    "{error}"
                );
            }
            assert_eq!(copy.texts("other"), "<b>");
            site.compact();
        }
        assert_eq!(code(next_chunk(&mut *waiting, 1_000).unwrap()), ErrorCode::Storage);
        assert!(copy.verify(stream).map_or_else(|e| e.detail.contains("reopen"), |it| it.valid));
        assert_eq!(copy.engine.damage().met(), 0);
        assert!(!open().texts("s").contains("<a>"));
    }
}

/// A tombstone has no writer in SQL or in a run, although its block keeps one for the survivors.
#[test]
fn tombstones_have_no_writer() {
    let site = Site::new(1);
    let stream_id = site.packed_stream("s");
    let doctor = client(&site.engine, "dr-fern", 1, Role::Writer);
    doctor.visit(stream_id, "a b");
    doctor.append(stream_id, &[b"without", b"attributes"]).unwrap();
    site.erase(at_offsets(stream_id, &[0, 3])).unwrap();
    for _ in 0..2 {
        for table in ["s", "_events"] {
            let sql = format!("SELECT group_concat(coalesce(written_by, '-')) FROM {table}");
            assert_eq!(site.text(&sql), "-,dr-fern,dr-fern,-");
        }
        let filter =
            EventFilter { types: vec![attributes::ERASED_TYPE.into()], ..Default::default() };
        let read = ReadFilteredRequest { stream_id, filter, max_events: 9, ..Default::default() };
        let runs =
            drain(site.call(Request::ReadFiltered(read)).unwrap().payload.unwrap(), 999).unwrap();
        assert!(contains(&runs, b"erased") && !contains(&runs, b"dr-fern"));
        site.compact();
    }
}

/// Readers that race removals and compactions never report damage, and never see a subject whose
/// erasure returned before they began.
#[test]
fn concurrent_readers() {
    let site = Site::new(1);
    let (stream, erased) = (site.packed_stream("s"), AtomicU64::new(0));
    site.policy(expiring("", 3));
    let remove = || {
        for round in 0..u64::from(rounds(12, 500)) {
            let subjects = (round..round + 5).map(|number| format!("<{number}>"));
            site.write(stream, &Vec::from_iter(subjects.map(|s| event(&s, &format!("{s:4000}")))));
            site.pass_hours(1);
            site.erase(of_subject(&format!("<{round}>"))).unwrap();
            erased.store(round + 1, Ordering::SeqCst);
            site.expire().unwrap();
            site.compact();
        }
    };
    std::thread::scope(|scope| {
        let remover = scope.spawn(remove);
        while !remover.is_finished() {
            let next = erased.load(Ordering::SeqCst);
            let (gone, first) = (
                format!("<{}>", next.wrapping_sub(1)),
                site.count("SELECT first_offset FROM _streams"),
            );
            let sql = format!("SELECT text FROM s WHERE subject IN ('{gone}', '<{next}>')");
            for result in [
                site.raw_read(stream, first as u64, 500).map(|b| format!("{:?}", block_events(&b))),
                site.query(&sql).map(|rows| format!("{rows:?}")),
                site.verify(stream).inspect(|v| assert!(v.valid)).map(|_| String::new()),
                site.sign().map(|_| String::new()),
            ] {
                match result {
                    Ok(seen) => assert!(!seen.contains(&gone)),
                    Err(e) => assert!(e.is_retryable() || e.code == ErrorCode::Removed, "{e}"),
                }
            }
        }
    });
    assert_eq!(site.engine.damage().met(), 0);
}
