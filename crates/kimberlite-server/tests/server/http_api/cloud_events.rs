//! Trace context, and batches with redelivered CloudEvents.

use kimberlite_client::{DeleteStreamOptions, EraseSubjectOptions};
use kimberlite_server::Server;
use kimberlite_wire::Role;
use serde_json::{Value, json};

use super::client::{Headers, Http, Reply};
use super::{ADMIN, EVENTS, NONE, column, native, settings, start, token};

const IDEMPOTENT: &str = "streams/visits/events?create_stream=PHI&idempotent=true";
const IDS: &str = "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331";

/// Sends a batch of CloudEvents, whose subjects are their ids.
pub(super) fn send(http: &mut Http, ids: &[impl AsRef<str>]) -> Reply {
    let event = |id| {
        json!({
            "specversion": "1.0", "id": id, "source": "/lab", "type": "t", "subject": id,
        })
    };
    let batch = Value::from_iter(ids.iter().map(|id| event(id.as_ref()))).to_string();
    let headers = [("Content-Type", "application/cloudevents-batch+json")];
    http.call("POST", IDEMPOTENT, &headers, batch.as_bytes())
}

fn conflict(http: &mut Http, ids: &[impl AsRef<str>]) -> Value {
    send(http, ids).problem(409, "EVENT_ID_CONFLICT")
}

fn newest_metadata(http: &mut Http) -> Value {
    http.get(&format!("{EVENTS}?backwards=true&max_events=1")).ok()["events"][0]["metadata"].take()
}

/// A mixed batch stores nothing and names every redelivered event, also after a restart, when the
/// ids come from the log. Sent singly, each event is then stored once.
#[test]
fn a_mixed_batch_names_its_redeliveries() {
    let folder = tempfile::tempdir().unwrap();
    let mut settings = settings("");
    (settings.memory, settings.data_dir) = (false, folder.path().join("data"));
    let server = Server::start(settings.clone()).unwrap();
    send(&mut Http::new(server.local_addr(), ADMIN), &["ü", "b"]).ok();
    drop(server);
    let server = Server::start(settings).unwrap();
    let mut http = Http::new(server.local_addr(), ADMIN);
    send(&mut http, &["c"]).ok();
    let batch = ["new", "c", "ü", "newer", "b"];
    let problem = conflict(&mut http, &batch);
    let expected = [1, 2, 4].map(|index| json!({ "index": index, "event_id": batch[index] }));
    assert_eq!(problem["conflicts"], json!(expected));
    let detail = problem["detail"].as_str().unwrap();
    assert!(detail.contains(": 1, 2, 4 ") && detail.contains("singly"), "{detail}");
    assert!(problem["outcome_unknown"] == false && problem["value"] == "2", "{problem}");
    assert_eq!(http.get(EVENTS).ok()["resume_offset"], "3");
    let repeats = batch.map(|id| send(&mut http, &[id]).ok()["repeated"].take());
    assert_eq!(repeats, [false, true, true, false, true]);
    assert_eq!(send(&mut http, &["ü", "b"]).ok()["repeated"], true);
}

/// The ids of erased events are listed too, even if their stream was deleted.
#[test]
fn erased_ids_are_named() {
    let (server, mut http) = start("");
    let client = native(&server);
    let erase = |id| {
        client
            .erase_subject(&format!("case-{id}"), id, &EraseSubjectOptions::default(), &NONE)
            .unwrap()
    };
    send(&mut http, &["a", "b", "c"]).ok();
    erase("b");
    let problem = conflict(&mut http, &["a", "new", "b", "c"]);
    assert_eq!(column(&problem["conflicts"], "index"), json!([0, 2, 3]));
    assert_eq!(problem["reason"], conflict(&mut http, &["b"])["reason"].as_str().unwrap());
    erase("a");
    erase("c");
    let stream = client.stream_by_name("visits", &NONE).unwrap().stream_id.into();
    client.delete_stream(stream, &DeleteStreamOptions::default(), &NONE).unwrap();
    send(&mut http, &["d"]).ok();
    let problem = conflict(&mut http, &["new", "c", "d", "a"]);
    assert_eq!(column(&problem["conflicts"], "index"), json!([1, 2, 3]));
}

/// A writer without a read grant learns which ids are in use, but neither where nor with what
/// content. Each match is audited.
#[test]
fn conflicts_respect_grants() {
    let (_server, mut http) = start(&token("device", Role::Writer, "grants = ['append:visits']"));
    send(&mut http, &["a", "b", "c", "d", "e"]).ok();
    http.token = "device-secret".into();
    let problem = conflict(&mut http, &["b", "new", "d"]);
    let expected = json!([{ "index": 0, "event_id": "b" }, { "index": 2, "event_id": "d" }]);
    assert!(problem["conflicts"] == expected && problem["value"] == "0", "{problem}");
    assert!(!problem.to_string().contains("offset"), "{problem}");
    let wrong_guess = http.post(IDEMPOTENT, r#"{"event_id":"b","data":1}"#);
    assert_eq!(send(&mut http, &["b"]).body, wrong_guess.body);
    http.token = ADMIN.into();
    let sql = "SELECT DISTINCT subject FROM _access WHERE principal = 'device' ORDER BY 1";
    assert_eq!(http.post("query", json!({ "sql": sql })).ok()["rows"], json!([["b"], ["d"]]));
}

/// The list is bounded, and the events of a key have no ids of their own.
#[test]
fn conflicts_are_bounded() {
    let (_server, mut http) = start("");
    let ids = Vec::from_iter((0..1_003).map(|number| number.to_string()));
    send(&mut http, &ids[1..]).ok();
    let problem = conflict(&mut http, &ids);
    assert_eq!(column(&problem["conflicts"], "index"), Value::from_iter(1..=1_000));
    assert!(problem["detail"].as_str().unwrap().contains("19, 20 and more"));
    let key = [("Idempotency-Key", "k")];
    http.post_with(EVENTS, &key, r#"{"data":1}"#).ok();
    let longer = http.post_with(EVENTS, &key, r#"{"events":[{"data":1},{"data":2}]}"#);
    assert_eq!(longer.problem(409, "EVENT_ID_CONFLICT")["conflicts"], json!([{ "index": 0 }]));
    assert!(!longer.body.contains("singly"));
}

/// An invalid `traceparent` is ignored, and a later version is stored as version 00.
#[test]
fn the_traceparent_header_follows_the_specification() {
    let (_server, mut http) = start("");
    let mut stored = |headers: Headers<'_>| {
        http.post_with(EVENTS, headers, r#"{"data":1,"create_stream":"PHI"}"#).ok();
        newest_metadata(&mut http)["traceparent"].take()
    };
    let valid = format!("00-{IDS}-01");
    for given in [&valid, &format!("01-{IDS}-01"), &format!("cc-{IDS}-f1-more-fields")] {
        assert_eq!(stored(&[("traceparent", given), ("tracestate", "=,é")]), valid);
    }
    for invalid in [
        String::new(),
        "é".into(),
        valid.to_uppercase(),
        format!("ff-{IDS}-01"),
        format!("00-{IDS}-01-more"),
        format!("cc-{IDS}-01.more"),
        format!("00-{IDS}-+1"),
        format!("00-{IDS}"),
        format!("00-{}-b7ad6b7169203331-01", "0".repeat(32)),
        valid.replace("b7ad6b7169203331", &"0".repeat(16)),
    ] {
        assert_eq!(stored(&[("traceparent", &invalid)]), Value::Null, "{invalid}");
    }
    assert_eq!(stored(&[("traceparent", &valid), ("traceparent", &valid)]), Value::Null);
}

/// A CloudEvent's trace context is stored as it was sent, or dropped if it cannot be stored.
#[test]
fn trace_context_never_fails_a_cloud_event() {
    let (_server, mut http) = start("");
    let (path, valid) = ("streams/visits/events?create_stream=PHI", format!("00-{IDS}-01"));
    let required =
        [("ce-specversion", "1.0"), ("ce-id", "1"), ("ce-source", "/"), ("ce-type", "t")];
    let (parent, state) = ("ce-traceparent", "ce-tracestate");
    let cases: [(Headers<'_>, Value); 5] = [
        (&[(parent, "junk"), ("traceparent", "junk")], json!(["junk", null])),
        (&[(parent, "a"), (parent, "b")], json!(["a,b", null])),
        (&[(parent, "%FF"), (state, "a=1")], json!([null, null])),
        (&[(parent, &valid), (state, "%FF")], json!([valid, null])),
        (&[(parent, &valid), (state, "a=1"), (state, "b=2")], json!([valid, "a=1,b=2"])),
    ];
    let context = |metadata: Value| json!([metadata["traceparent"], metadata["tracestate"]]);
    for (headers, expected) in cases {
        http.call("POST", path, &[&required, headers].concat(), b"").ok();
        assert_eq!(context(newest_metadata(&mut http)), expected);
    }
    let long = "x".repeat(20_000);
    for (given, expected) in [
        (json!([7, {}]), json!([7, {}])),
        (json!([valid, long]), json!([valid, null])),
        (json!([long, "a=1"]), json!([null, null])),
    ] {
        let event = json!({
            "specversion": "1.0", "id": "1", "source": "/", "type": "t",
            "traceparent": given[0], "tracestate": given[1],
        });
        let headers = [("Content-Type", "application/cloudevents+json")];
        http.call("POST", path, &headers, event.to_string().as_bytes()).ok();
        assert_eq!(context(newest_metadata(&mut http)), expected);
    }
}
