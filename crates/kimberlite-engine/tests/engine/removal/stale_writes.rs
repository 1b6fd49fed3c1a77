//! Writes that were prepared before an erasure do not bring its events back.

use kimberlite_wire::ErrorCode::{EventIdConflict, OffsetMismatch};
use kimberlite_wire::*;

use super::requests::{reapply, reopened};
use super::site::*;
use crate::support::*;

pub fn message(subject: &str) -> NewEvent {
    event(subject, &format!("<{subject}>")).event_id(format!("id-of-{subject}"))
}

/// Divides the events evenly among the streams. Without a condition, the write is idempotent.
pub fn write(
    site: &Client,
    streams: &[u64],
    events: &[NewEvent],
    condition: Option<SubjectCondition>,
) -> Result<Vec<u64>, ErrorCode> {
    try_write(site, streams, events, condition).map_err(|error| error.code)
}

fn try_write(
    site: &Client,
    streams: &[u64],
    events: &[NewEvent],
    condition: Option<SubjectCondition>,
) -> Result<Vec<u64>, Error> {
    let batch = EventBatch::from_events(events).unwrap();
    let count = batch.count() / streams.len() as u32;
    let append = |&stream_id| StreamAppend { stream_id, expected_offset: ANY, count };
    let request = AppendIfRequest {
        appends: streams.iter().map(append).collect(),
        is_transaction: streams.len() > 1,
        idempotent: condition.is_none(),
        conditions: Vec::from_iter(condition),
        count: batch.count(),
        payload_crc: batch.crc(),
        ..Default::default()
    };
    let response = block_on(site.start(Request::AppendIf(request), batch.payload().clone()));
    let Response::AppendIf(done) = response?.body else { panic!() };
    Ok(done.first_offsets)
}

/// Any use of an erased id is a conflict, because a retry cannot be told from a correction.
#[test]
fn idempotent_retries_write_nothing() {
    let site = Site::new(1);
    let (s, t) = (site.stream("s"), site.packed_stream("t"));
    let send = |site: &Site| {
        [
            write(site, &[s], &[message("a")], None),
            write(site, &[t], &["a", "b", "c"].map(message), None),
            write(site, &[s, t], &["c", "d"].map(message), None),
        ]
    };
    let check = |site: &Site| {
        assert_eq!(send(site).map(Result::unwrap_err), [EventIdConflict; 3]);
        let altered = [message("a"), event("b", "other").event_id("id-of-b"), message("c")];
        for events in [&altered[..], &["new", "a"].map(message), &["c", "b", "a"].map(message)] {
            assert_eq!(write(site, &[t], events, None), Err(EventIdConflict));
        }
        assert_eq!([site.texts("s"), site.texts("t")], ["--", "-<b>-<d>"]);
    };
    let before = site.on(site.disk.duplicate());
    assert_eq!(send(&site).map(Result::unwrap), [vec![0], vec![0], vec![1, 3]]);
    let after = site.on(site.disk.duplicate());
    for subject in ["a", "c"] {
        site.erase(of_subject(subject)).unwrap();
    }
    check(&site);
    let grants = kimberlite_engine::Grants::parse(&["append:s"]).unwrap();
    let ingest =
        Client { caller: site.caller.restricted_to(Some(grants)).into(), ..root(&site.engine) };
    let correction = event("z", "corrected").event_id("id-of-a");
    let error = try_write(&ingest, &[s], &[correction], None).unwrap_err();
    assert_eq!((error.reason(), error.value), (ErrorReason::ErasedEventId, 0));
    reapply(&site, &before, true);
    assert_eq!(write(&before, &[s], &[message("a")], None), Err(EventIdConflict));
    assert_eq!(write(&before, &[t], &[message("b")], None), Ok(vec![0]));
    reapply(&site, &after, true);
    for site in reopened(&site).into_iter().chain([after]) {
        check(&site);
        assert!(!site.stores("id-of-a") && site.stores("id-of-b"));
    }
}

/// The erasure of a request's last event does not make its first events a request of their own.
#[test]
fn a_shorter_request_is_no_repeat_after_an_erasure() {
    let site = Site::new(1);
    let stream_id = site.stream("s");
    let send = |events: &[NewEvent], following_id: &str| {
        let batch = EventBatch::from_events(events).unwrap();
        let request = AppendIfRequest {
            appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: batch.count() }],
            idempotent: true,
            count: batch.count(),
            payload_crc: batch.crc(),
            ..Default::default()
        };
        let request = Tagged::from(Request::AppendIf(request));
        let request = request.with(tag::FOLLOWING_ID, following_id.as_bytes().to_vec());
        block_on(site.start(request, batch.payload().clone())).map(drop).map_err(|it| it.code)
    };
    send(&["a", "b"].map(message), "id-of-c").unwrap();
    site.erase(of_subject("b")).unwrap();
    assert_eq!(send(&[message("a")], "id-of-b"), Err(EventIdConflict));
    assert_eq!(send(&[message("a")], "id-of-another"), Ok(()));
    assert_eq!(site.texts("s"), "<a>-");
}

/// A whole window of erased ids is remembered, and each only while it is in the window.
#[test] // slow
fn erased_ids_leave_the_window() {
    let (site, window) = (Site::new(1), limit::IDEMPOTENCY_WINDOW_EVENTS);
    let stream = site.stream("s");
    let events = Vec::from_iter((0..window).map(|id| NewEvent::new("").event_id(id.to_string())));
    events.chunks(10_000).for_each(|events| site.write(stream, events));
    site.erase(at_offsets(stream, &[])).unwrap();
    for site in reopened(&site) {
        assert_eq!(write(&site, &[stream], &events[..1], None), Err(ErrorCode::EventIdConflict));
        site.visit(stream, "b");
        assert_eq!(write(&site, &[stream], &events[1..2], None), Err(ErrorCode::EventIdConflict));
        assert_eq!(write(&site, &[stream], &events[..1], None), Ok(vec![window + 1]));
    }
}

/// Erasing the event that made a condition fail does not make it hold again.
#[test]
fn outdated_conditions_still_fail() {
    for (is_by_offset, is_cold) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut site = Site::new(1);
        let stream = site.stream("s");
        let send = |site: &Site, subject: &str, since: u64| {
            write(site, &[stream], &[message(subject)], Some(SubjectCondition::new(subject, since)))
        };
        for (subject, since) in [("b", 0), ("a", 1), ("a", 2)] {
            send(&site, subject, since).unwrap();
        }
        site.erase(if is_by_offset { at_offsets(stream, &[2]) } else { of_subject("a") }).unwrap();
        if is_cold {
            [site, _] = reopened(&site);
        }
        for since in [1, 2] {
            assert_eq!(send(&site, "a", since), Err(OffsetMismatch));
        }
        assert_eq!((send(&site, "a", 3), send(&site, "new", 0)), (Ok(vec![3]), Ok(vec![4])));
        assert_eq!(send(&site, "b", 1).is_ok(), !is_by_offset);
    }
}

/// Only a read position distinguishes a read before an erasure from one after it.
#[test]
fn read_position_detects_erasures() {
    let site = Site::new(1);
    let (erased, other) = (site.stream("s"), site.stream("t"));
    let send = |site: &Site, stream_id: u64, position: u64| {
        let batch = EventBatch::from_events(&[message("b")][..]).unwrap();
        let request = AppendIfRequest {
            appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: 1 }],
            count: 1,
            payload_crc: batch.crc(),
            ..Default::default()
        };
        let request = Tagged::from(Request::AppendIf(request)).with(tag::READ_POSITION, position);
        block_on(site.start(request, batch.payload().clone())).map(drop).map_err(|error| error.code)
    };
    site.visit(erased, "a");
    let before = site.engine.position();
    site.erase(of_subject("a")).unwrap();
    let after = site.engine.position();
    let check = |site: &Site| {
        assert_eq!(send(site, erased, before), Err(ErrorCode::Removed));
        assert_eq!([send(site, erased, after), send(site, other, before)], [Ok(()); 2]);
    };
    check(&site);
    reopened(&site).iter().for_each(check);
}
