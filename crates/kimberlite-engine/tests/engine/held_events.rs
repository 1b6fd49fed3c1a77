//! The check and the count of the events that a hold protects.

use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use crate::damage::{flip, on};
use crate::support::*;

fn append(client: &Client, stream_id: u64, subject: &str, data: &[u8]) {
    let batch = EventBatch::from_events([NewEvent::new(data.to_vec()).subject(subject)]).unwrap();
    client.append_with(stream_id, ANY, &batch, NO_KEY).unwrap();
}

/// The request of a client of the last release, which asks for no check.
fn counted(stream_id: u64, subject: &str) -> Tagged<Request> {
    let hold = PlaceHoldRequest { name: "case".into(), stream_id, subject: subject.into() };
    Tagged::from(Request::PlaceHold(hold)).with(tag::COUNT_HELD, true)
}

/// Places a hold with the check, and returns its count.
fn place(client: &Client, stream_id: u64, subject: &str) -> Result<Option<u64>, Error> {
    let response = client.call(counted(stream_id, subject).with(tag::NEEDS_EVENTS, true))?;
    Ok(response.tags.get(tag::HELD_EVENTS))
}

/// A rejection logs nothing and omits the subject. The count includes all of its events.
#[test]
fn a_subject_without_events_is_rejected() {
    let engine = memory();
    let root = root(&engine);
    let [visits, labs, empty] = ["visits", "labs", "empty"].map(|name| root.stream(name));
    for stream_id in [visits, visits, labs] {
        append(&root, stream_id, "patient/7", b"x");
    }
    let position = engine.position();
    for (stream_id, subject) in [(0, "Patient/7"), (empty, "patient/7")] {
        let error = place(&root, stream_id, subject).unwrap_err();
        assert_eq!((error.reason(), error.value), (ErrorReason::SubjectWithoutEvents, 0));
        assert!(!error.detail.contains(subject), "{error}");
    }
    assert_eq!(engine.position(), position);
    assert_eq!(place(&root, 0, "patient/7"), Ok(Some(3)));
}

/// A client that asks for no check gets its hold, and a repeat with the check succeeds.
#[test]
fn only_a_new_hold_that_asks_is_checked() {
    let root = root(&memory());
    assert_eq!(root.call(counted(0, "patient/7")).unwrap().tags.get(tag::HELD_EVENTS), Some(0));
    assert_eq!(place(&root, 0, "patient/7"), Ok(Some(0)));
    let conflict = place(&root, 0, "patient/8").unwrap_err();
    assert!(conflict.detail.contains("use another name"), "{conflict}");
}

/// The response is the same whether or not events that the caller may not see have the subject.
#[test]
fn the_check_discloses_nothing_to_others() {
    let engine = memory();
    let root = root(&engine);
    let visits = root.stream("visits");
    append(&root, visits, "patient/7", b"x");
    let stranger = client(&engine, "other", 2, Role::Admin);
    for subject in ["patient/7", "patient/8"] {
        assert_eq!(code(place(&writer(&engine), 0, subject)), ErrorCode::PermissionDenied);
        assert_eq!(code(place(&stranger, visits, subject)), ErrorCode::StreamNotFound);
        let error = place(&stranger, 0, subject).unwrap_err();
        assert_eq!(error.reason(), ErrorReason::SubjectWithoutEvents);
    }
}

/// A damaged block may have the subject's events, so the hold is placed without a count.
#[test]
fn a_failed_check_places_the_hold() {
    let disk = FaultyDisk::new(4);
    let root = root(&open(on(&disk)));
    append(&root, root.stream("visits"), "patient/7", &[3; 600]);
    flip(&disk, &[3; 600]);
    assert_eq!(place(&root, 0, "patient/7"), Ok(None));
    assert_eq!(root.count("SELECT count(*) FROM _holds"), 1);
}
