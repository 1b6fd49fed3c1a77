//! Server-sent events, erasure and recreated streams.

use std::time::Duration;

use kimberlite_client::{
    DeleteStreamOptions, EraseSubjectOptions, PlaceHoldOptions, SetPolicyOptions,
};
use kimberlite_testbed::wait_until;
use serde_json::json;

use super::client::Http;
use super::{EVENTS, NONE, column, native, start};

fn append(http: &mut Http, stream: &str, subject: &str, data: &[u32]) {
    let events =
        Vec::from_iter(data.iter().map(|data| json!({ "subject": subject, "data": data })));
    let body = json!({ "events": events, "create_stream": "PHI" });
    http.post(&format!("streams/{stream}/events"), body).ok();
}

/// Resuming after any message delivers exactly the rest, in one stream and across streams.
#[test]
fn every_id_resumes_exactly() {
    let (_server, mut http) = start("");
    append(&mut http, "visits", "p", &[1, 2]);
    append(&mut http, "labs", "p", &[3]);
    append(&mut http, "visits", "q", &[4]);
    append(&mut http, "visits", "p", &[5]);
    for (query, expected) in [
        ("stream=visits", &[1, 2, 4, 5][..]),
        ("stream=visits&from_offset=1&subjects=p", &[2, 5]),
        ("until_now=true", &[1, 2, 3, 4, 5]),
        ("until_now=true&subjects=p&stream_prefix=vis&data_classes=PHI", &[1, 2, 5]),
    ] {
        let (mut first, mut id) = http.subscribe(query, &[]);
        for (index, data) in expected.iter().enumerate() {
            let (mut resumed, _) = http.subscribe(query, &[("Last-Event-ID", &id)]);
            for later in &expected[index..] {
                assert_eq!(resumed.message().json()["data"], *later, "{query} after {id}");
            }
            let message = first.message();
            assert_eq!(message.json()["data"], *data);
            id = message.id;
        }
        if query.contains("until_now") {
            first.assert_ended();
        }
    }
    let after_a_stream = format!("1-1-{}-0", u64::MAX);
    assert_eq!(
        http.subscribe("", &[("Last-Event-ID", &after_a_stream)]).0.message().json()["data"],
        1
    );
    let (_, id) = http.subscribe("stream=visits", &[]);
    http.call("GET", "subscribe", &[("Last-Event-ID", &id)], b"").invalid("Last-Event-ID");
    http.get("subscribe?from_offset=1").invalid("from_offset cannot be used");
    http.get("subscribe?stream=missing").problem(404, "STREAM_NOT_FOUND");
}

/// A subscriber that starts now and reconnects before its first event misses nothing. Line ends in
/// data cannot forge a message. A shutdown aborts the subscription instead of waiting for it.
#[test]
fn new_events_arrive() {
    let (server, mut http) = start("");
    append(&mut http, "visits", "p", &[1]);
    let queries = ["stream=visits&from_now=true", "from_now=true"];
    let ids = queries.map(|query| http.subscribe(query, &[]).1);
    let mut live = Http::new(server.local_addr(), &http.token);
    let body = br#"{"stream":"visits","from_now":true}"#;
    live.send("POST", "subscribe", &[("Content-Type", "application/json")], body);
    assert!(live.head().status == 200 && live.message().event == "start");
    http.post(EVENTS, "{\"events\":[{\"data\":[\n\n 2]},{\"data\":[\r3]}]}").ok();
    assert!(live.message().data.ends_with("\"data\":[\n\n 2]}"));
    assert_eq!(live.message().json()["data_base64"], "Ww0zXQ==");
    for (query, id) in queries.iter().zip(&ids) {
        let (mut resumed, _) = http.subscribe(query, &[("Last-Event-ID", id)]);
        assert_eq!(resumed.message().json()["data"], json!([2]));
    }
    server.shutdown(Duration::from_secs(3_600)).unwrap();
    live.assert_aborted("CLUSTER_UNAVAILABLE");
}

/// An erased event is gone from every route, and subscribers get a notice even after reconnecting.
#[test]
fn erasure_reaches_every_route() {
    let (server, mut http) = start("");
    append(&mut http, "visits", "patient/7", &[4_711]);
    append(&mut http, "visits", "patient/8", &[2]);
    let position = http.get(EVENTS).ok()["position"].take();
    let queries = ["stream=visits&removal_notices=true", "removal_notices=true"];
    let mut live = queries.map(|query| http.subscribe(query, &[]).0);
    let ids = live.each_mut().map(|live| [live.message(), live.message()][1].id.clone());
    native(&server)
        .erase_subject("case-1", "patient/7", &EraseSubjectOptions::default(), &NONE)
        .unwrap();
    append(&mut http, "visits", "patient/8", &[3]);
    for ((live, query), id) in live.iter_mut().zip(queries).zip(&ids) {
        let notice = live.message();
        assert!(notice.event == "removal" && notice.json()["data"]["ranges"] == json!([[0, 1]]));
        let (mut resumed, _) = http.subscribe(query, &[("Last-Event-ID", id)]);
        assert_eq!(resumed.message().data, notice.data);
        let (mut later, _) = http.subscribe(query, &[("Last-Event-ID", &notice.id)]);
        let next = std::iter::repeat_with(|| later.message()).find(|m| m.event.is_empty());
        assert_eq!(next.unwrap().json()["data"], 3);
    }
    let events = http.get(EVENTS).ok()["events"].take();
    assert_eq!(column(&events, "data"), json!([null, 2, 3]));
    assert!(events[0]["type"] == "kimberlite.erased" && events[0]["subject"].is_null());
    assert_eq!(http.subscribe("", &[]).0.message().json(), events[0]);
    let sql = "SELECT count(*) FROM visits WHERE text = '4711'";
    let query = json!({ "sql": sql, "as_of_position": position });
    assert_eq!(http.post("query", query).ok()["rows"], json!([[0]]));
    http.post(EVENTS, json!({ "data": 1, "read_position": position })).problem(410, "REMOVED");
}

/// Neither an open nor a resumed subscription continues in a stream that has replaced its own.
#[test]
fn a_recreated_stream_is_never_skipped() {
    let (server, mut http) = start("");
    append(&mut http, "visits", "p", &[1]);
    let (mut live, start_id) = http.subscribe("stream=visits&from_now=true", &[]);
    let event_id = http.subscribe("stream=visits", &[]).0.message().id;
    let client = native(&server);
    let stream = client.stream_by_name("visits", &NONE).unwrap().stream_id.into();
    client.erase_subject("case", "p", &EraseSubjectOptions::default(), &NONE).unwrap();
    client.delete_stream(stream, &DeleteStreamOptions::default(), &NONE).unwrap();
    append(&mut http, "visits", "p", &[2, 3]);
    live.assert_aborted("STREAM_NOT_FOUND");
    for id in [start_id, event_id] {
        let resumed = http.call("GET", "subscribe?stream=visits", &[("Last-Event-ID", &id)], b"");
        resumed.problem(409, "OFFSET_OUT_OF_RANGE");
    }
}

/// Before any event, an id already has the commit time that a restore would lose.
#[test]
fn the_first_id_detects_another_history() {
    let (_server, mut http) = start("");
    for query in ["stream=visits&from_now=true", "stream=visits&from_offset=1", "from_now=true"] {
        append(&mut http, "visits", "p", &[1]);
        let (_live, id) = http.subscribe(query, &[]);
        let (place, time) = id.rsplit_once('-').unwrap();
        let lost = format!("{place}-{}", time.parse::<u64>().unwrap() - 1);
        assert_eq!(http.subscribe(query, &[("Last-Event-ID", &id)]).1, id);
        let resumed =
            http.call("GET", &format!("subscribe?{query}"), &[("Last-Event-ID", &lost)], b"");
        resumed.problem(409, "OFFSET_OUT_OF_RANGE");
    }
}

/// The id of a quiet subscription moves past the events that do not match, and resumes there.
#[test] // slow
fn an_id_passes_unmatched_events() {
    let (_server, mut http) = start("");
    append(&mut http, "visits", "p", &[1]);
    let queries = ["stream=visits&subjects=p", "subjects=p"];
    let mut feeds = queries.map(|query| http.subscribe(query, &[]).0);
    let first_ids = feeds.each_mut().map(|feed| feed.message().id);
    append(&mut http, "visits", "q", &[2, 3]);
    let later = feeds.each_mut().map(Http::message);
    append(&mut http, "visits", "p", &[4]);
    for ((query, first_id), later) in queries.into_iter().zip(first_ids).zip(later) {
        assert!(later.data.is_empty() && later.id != first_id, "{later:?}");
        let (mut resumed, _) = http.subscribe(query, &[("Last-Event-ID", &later.id)]);
        assert_eq!(resumed.message().json()["data"], 4);
    }
}

/// A read that fails at an expired range does not direct its caller past the events before it.
#[test] // slow
fn an_expired_range_does_not_hide_earlier_events() {
    let (server, mut http) = start("");
    for (subject, data) in [("held", 1), ("other", 2), ("held", 3)] {
        append(&mut http, "visits", subject, &[data]);
    }
    let client = native(&server);
    client.place_hold("case", &PlaceHoldOptions::default().subject("held"), &NONE).unwrap();
    let policy = SetPolicyOptions::default().prefix("visits").expire_after(Duration::from_secs(1));
    client.set_policy(&policy, &NONE).unwrap();
    wait_until("the expiry", || client.expire(&Default::default(), &NONE).unwrap().expired > 0);
    assert_eq!(http.get(EVENTS).problem(410, "REMOVED")["value"], "0");
    let from_range = http.get(&format!("{EVENTS}?from_offset=1"));
    assert_eq!(from_range.problem(410, "REMOVED")["value"], "2");
    let retained = http.get(&format!("{EVENTS}?skip_expired=true")).ok()["events"].take();
    assert_eq!(column(&retained, "data"), json!([1, 3]));
}
