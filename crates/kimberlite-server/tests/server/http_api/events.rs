//! Streams, appends and reads.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite_client::{ReadOptions, from_cloud_event};
use serde_json::{Value, json};

use super::{EVENTS, NONE, column, native, start};

const CREATING: &str = "streams/visits/events?create_stream=PHI";

/// A value that another subject has is a conflict.
#[test]
fn a_taken_value_is_a_conflict() {
    let (server, mut http) = start("");
    let event = |subject: &str| json!({ "subject": subject, "data": { "email": "a" } });
    http.post(CREATING, event("ann")).ok();
    let unique = kimberlite_client::CreateIndexOptions::default().unique(true);
    native(&server).create_index_with("visits", "email", &unique, &NONE).unwrap();
    let problem = http.post(EVENTS, event("bob")).problem(409, "INVALID_ARGUMENT");
    assert_eq!(problem["reason"], "ValueTaken");
}

/// Streams are created once and listed across pages, all on one connection.
#[test]
fn streams_are_created_and_listed() {
    let (_server, mut http) = start("");
    let stream = json!({ "name": "ward/7 ü", "data_class": "NonPHI" });
    let (first, again) = (http.post("streams", &stream), http.post("streams", &stream));
    assert_eq!((first.status, again.status), (201, 200));
    assert_eq!(again.ok(), json!({ "stream_id": first.ok()["stream_id"], "created": false }));
    http.post("streams", json!({ "name": "ward/7 ü", "data_class": "PHI" }))
        .problem(409, "STREAM_EXISTS");
    let other_case = json!({ "name": "WARD/7 ü", "data_class": "NonPHI", "exact_name": true });
    http.post("streams", other_case).problem(409, "STREAM_EXISTS");
    for name in ["ward/7%20%C3%BC", "ward%2F7%20%C3%BC"] {
        http.post(&format!("streams/{name}/events"), r#"{"data":1}"#).ok();
    }
    let wrong_class = "streams/ward/7%20%C3%BC/events?create_stream=PHI";
    http.post(wrong_class, r#"{"data":1}"#).problem(409, "STREAM_EXISTS");
    for number in 0..500 {
        http.post("streams", json!({ "name": format!("s{number}"), "data_class": "PHI" })).ok();
    }
    let listed = http.get("streams").ok()["streams"].take();
    assert_eq!(listed.as_array().unwrap().len(), 501);
    assert!(listed[0]["name"] == "ward/7 ü" && listed[0]["next_offset"] == "2", "{}", listed[0]);
    assert!(listed[0]["data_class"] == "NonPHI" && listed[500]["name"] == "s499");
    assert_eq!(http.get("/v1/tenants/2/streams").ok(), json!({ "streams": [] }));
    assert_eq!(http.connections, 1);
}

/// JSON is stored and returned byte for byte, and other data in Base64.
#[test]
fn data_survives_exactly() {
    let (server, mut http) = start("");
    let data =
        "{\"z\": 123456789012345678901234567890.10,\r\n \"a\":\"\\ud83d\\ude00é\",\"b\":1e99}";
    let attributes = concat!(
        r#""type":"t","subject":"p/7","event_id":"e","#,
        r#""time":"1969-07-20T21:17:40.000000001+01:00","metadata":{"b":1, "a":2}"#
    );
    let others =
        r#"{"data":null},{"data_base64":"/wA="},{"data_base64":""},{"data_base64":"MSwy"}"#;
    let appended = http
        .post(CREATING, format!(r#"{{"events":[{{{attributes},"data":{data}}},{others}]}}"#))
        .ok();
    assert!(appended["first_offset"] == "0" && appended["count"] == "5", "{appended}");
    let page = native(&server).read_named("visits", &ReadOptions::default(), &NONE).unwrap();
    assert_eq!(Vec::from_iter(page.iter()), [data.as_bytes(), b"null", b"\xff\0", b"", b"1,2"]);
    let read = http.get(EVENTS);
    assert_eq!(read.headers["cache-control"], "no-store");
    let attributes = attributes.replace("21:17:40.000000001+01:00", "20:17:40.000000001Z");
    assert!(read.body.contains(&format!("{attributes},\"data\":{data}}}")), "{}", read.body);
    let rest = http.get(&format!("{EVENTS}?from_offset=1")).ok()["events"].take();
    assert_eq!(column(&rest, "data_base64"), json!([null, "/wA=", "", "MSwy"]));
    let expected = json!({
        "stream": "visits", "offset": "1", "position": appended["position"],
        "timestamp": appended["timestamp"], "written_by": "development", "data": null,
    });
    assert_eq!(rest[0], expected);
}

/// JSON that a parser could reject is returned in Base64, so that the page stays readable.
#[test]
fn no_event_makes_a_page_unreadable() {
    let (_server, mut http) = start("");
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let values = [r#""\ud83d""#, "1e999", &deep].map(|value| format!(r#"{{"a":{value}}}"#));
    for json in &values {
        http.post(CREATING, format!(r#"{{"data":{json},"metadata":{json}}}"#)).ok();
    }
    let events = http.get(EVENTS).ok()["events"].take();
    let (mut subscription, _) = http.subscribe("", &[]);
    for (index, json) in values.iter().enumerate() {
        assert_eq!(events[index]["data_base64"], STANDARD.encode(json));
        assert_eq!(events[index]["metadata_base64"], STANDARD.encode(json));
        assert_eq!(subscription.message().json(), events[index]);
    }
    let sql = "SELECT text, metadata, data ->> 'a' FROM visits";
    let rows = http.post("query", json!({ "sql": sql })).ok()["rows"].take();
    assert_eq!(rows[0], json!([values[0], values[0], { "base64": "7aC9" }]));
}

/// No client needs to guess the charset of a problem, or can split a message inside a string.
#[test]
fn text_survives_careless_decoding() {
    let (_server, mut http) = start("");
    let missing = http.post("read", r#"{"stream":"Müller😀"}"#);
    let problem = missing.problem(404, "STREAM_NOT_FOUND");
    assert!(missing.body.is_ascii() && problem["detail"].as_str().unwrap().contains("Müller😀"));
    let text = "ü\u{85}\u{2028}\u{2029}";
    http.post(CREATING, json!({ "metadata": { "a": text }, "data": text })).ok();
    let message = http.subscribe("", &[]).0.message();
    assert_eq!(message.data.matches(r"ü\u0085\u2028\u2029").count(), 2, "{message:?}");
}

/// Each condition rejects an append with a certain outcome, and a key makes a repeat harmless.
#[test]
fn conditions_and_keys_apply() {
    let (_server, mut http) = start("");
    let event = json!({ "subject": "p", "data": 1 });
    assert_eq!(
        http.post(EVENTS, &event).problem(404, "STREAM_NOT_FOUND")["outcome_unknown"],
        false
    );
    let first = http.post_with(CREATING, &[("Idempotency-Key", "k")], &event).ok();
    let again = http.post_with(CREATING, &[("Idempotency-Key", "\"k\"")], &event).ok();
    assert!(first["repeated"] == false && again["repeated"] == true, "{first} {again}");
    assert_eq!(first["timestamp"], again["timestamp"]);
    http.post_with(EVENTS, &[("Idempotency-Key", "k")], r#"{"data":2}"#)
        .problem(409, "EVENT_ID_CONFLICT");
    let stale =
        http.post(EVENTS, r#"{"data":2,"expected_offset":0}"#).problem(409, "OFFSET_MISMATCH");
    assert!(
        stale["value"] == "1" && stale["outcome_unknown"] == false && stale["retryable"] == false
    );
    let read = http.post("read", json!({ "stream": "visits", "subjects": ["p"] })).ok();
    let conditions = json!([{ "subject": "p", "since_offset": read["resume_offset"] }]);
    let mut command = json!({ "subject": "p", "data": 2, "conditions": conditions });
    command["read_position"] = read["position"].clone();
    http.post(EVENTS, r#"{"subject":"q","data":0}"#).ok();
    assert_eq!(http.post(EVENTS, &command).ok()["first_offset"], "2");
    http.post(EVENTS, &command).problem(409, "OFFSET_MISMATCH");
    let header = conditions.to_string();
    http.post_with(EVENTS, &[("Kimberlite-Conditions", &header)], &event)
        .problem(409, "OFFSET_MISMATCH");
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    http.post_with(&format!("{EVENTS}?expected_offset=3"), &[("traceparent", trace)], &event).ok();
    let last = http.get(&format!("{EVENTS}?from_offset=3")).ok();
    assert_eq!(last["events"][0]["metadata"]["traceparent"], trace);
}

/// A read spans pages in both directions, and stops at its limit.
#[test]
fn reads_are_filtered_and_paged() {
    let (_server, mut http) = start("");
    for number in 0..12 {
        let (kind, subject) = (format!("t{}", number % 2), format!("p {}", number % 3));
        http.post(
            CREATING,
            json!({ "type": kind, "subject": subject, "data": "x".repeat(60_000) }),
        )
        .ok();
    }
    for (query, offsets, resume_offset) in [
        ("", Vec::from_iter(0..12), "12"),
        ("from_offset=1&max_events=9", Vec::from_iter(1..10), "10"),
        ("backwards=true", Vec::from_iter((0..12).rev()), "0"),
        ("backwards=true&before_offset=11&max_events=7", Vec::from_iter((4..11).rev()), "4"),
        ("types=t0&subjects=p+0&subjects=p%201", vec![0, 4, 6, 10], "12"),
        ("subjects=nobody&stale=true&min_position=1", vec![], "12"),
        ("from_offset=12", vec![], "12"),
    ] {
        let read = http.get(&format!("{EVENTS}?{query}")).ok();
        let offsets = Value::from_iter(offsets.iter().map(i32::to_string));
        assert_eq!(column(&read["events"], "offset"), offsets, "{query}");
        assert_eq!(read["resume_offset"], resume_offset, "{query}");
    }
    http.get(&format!("{EVENTS}?from_offset=13")).problem(409, "OFFSET_OUT_OF_RANGE");
    let other_history = format!("{EVENTS}?from_offset=1&last_timestamp=2001-01-01T00:00:00Z");
    http.get(&other_history).problem(409, "OFFSET_OUT_OF_RANGE");
}

/// All three modes of CloudEvents store what an import would.
#[test]
fn cloud_events_are_mapped_like_imports() {
    let (server, mut http) = start("");
    let event = r#"{"specversion":"1.0","id":"1","source":"/ward","type":"t","subject":"p ü",
        "time":"2026-03-01T12:00:00Z","datacontenttype":"application/json",
        "team":"a\"b","data":{"b":1.0, "a":2}}"#;
    let exported = event.replacen('{', r#"{"kimberlitewrittenby":"forged","#, 1);
    let typed = |media_type| [("Content-Type", media_type)];
    http.call(
        "POST",
        CREATING,
        &typed("application/cloudevents+json; charset=utf-8"),
        event.as_bytes(),
    )
    .ok();
    let batch = format!("[{event},{exported}]");
    http.call("POST", EVENTS, &typed("application/cloudevents-batch+json"), batch.as_bytes()).ok();
    let binary = [
        ("ce-specversion", "1.0"),
        ("ce-id", "1"),
        ("CE-Source", "/ward"),
        ("ce-type", "t"),
        ("ce-subject", "p%20%C3%BC"),
        ("ce-time", "2026-03-01T12:00:00Z"),
        ("ce-team", r#""a\"b""#),
        ("Content-Type", "application/json"),
    ];
    http.call("POST", EVENTS, &binary, br#"{"b":1.0, "a":2}"#).ok();
    let expected = from_cloud_event(event).unwrap();
    let page = native(&server).read_named("visits", &ReadOptions::default(), &NONE).unwrap();
    assert_eq!(page.count(), 4);
    for (event, attributes) in page.events_with_attributes() {
        assert_eq!(event.data, expected.data);
        assert!(attributes == kimberlite_wire::AsEvent::event_attributes(&expected), "{event:?}");
    }
    let idempotent = "streams/other/events?create_stream=PHI&idempotent=true";
    let repeats = [0, 1]
        .map(|_| http.call("POST", idempotent, &binary[..7], b"\xff").ok()["repeated"].take());
    assert_eq!(repeats, [false, true]);
    http.call("POST", EVENTS, &binary[1..], b"").invalid("specversion");
    http.call("POST", EVENTS, &[&binary[..], &[("ce-id", "2")]].concat(), b"").invalid("twice");
    http.call("POST", EVENTS, &[&binary[..], &[("ce-data", "2")]].concat(), b"").invalid("ce-data");
    let half_valid = format!("[{event},{{}}]");
    http.call("POST", EVENTS, &typed("application/cloudevents-batch+json"), half_valid.as_bytes())
        .invalid("CloudEvent 1");
    http.call("POST", EVENTS, &typed("application/cloudevents+xml"), b"")
        .problem(415, "INVALID_ARGUMENT");
    assert_eq!(http.get(EVENTS).ok()["resume_offset"], "4");
}

/// Whatever the API does not understand is rejected without an effect, and no error quotes a value.
#[test]
fn nothing_is_ignored() {
    let (_server, mut http) = start("");
    for (body, words) in [
        (r#"{"data":1,"expected_ofset":0}"#, "unknown field \"expected_ofset\""),
        (r#"{"events":[{"data":1,"subjet":"SECRET"}]}"#, "unknown field"),
        (r#"{"events":[{"data":1}],"subject":"SECRET"}"#, "subject cannot be used"),
        (r#"{"events":[{"data":1,"data_base64":""}]}"#, "data_base64 cannot be used"),
        (r#"{"data":1,"data":2}"#, "given twice"),
        (r#"{"data":1,"create_stream":"PHI"}"#, "given twice"),
        (r#"{"data":1,"expected_offset":null}"#, "expected_offset must be"),
        (r#"{"data":1,"expected_offset":9007199254740993}"#, "in a string"),
        (r#"{"data":1,"expected_offset":"18446744073709551615"}"#, "expected_offset is"),
        (r#"{"data":1,"expected_offset":-1}"#, "expected_offset must be"),
        (r#"{"data":1,"idempotent":"SECRET"}"#, "true or false"),
        (r#"{"data":1,"time":"SECRET"}"#, "RFC 3339"),
        (r#"{"data":1,"metadata":"SECRET"}"#, "JSON object"),
        (r#"{"data":1,"subject":"SECRET\ud800"}"#, "valid Unicode"),
        (r#"{"data":1,"conditions":[{"subject":"SECRET"}]}"#, "needs the field since_offset"),
        (r#"{"data":1,"timeout_ms":0}"#, "timeout_ms"),
        (r#"{"data_base64":"SECRET!"}"#, "Base64"),
        (r#"{"data":SECRET}"#, "line 1, column 9"),
        (r#"{"data":1} SECRET"#, "not valid JSON"),
        (r#"{"subject":"SECRET"}"#, "needs data"),
        (r#"{"events":[]}"#, ""),
        (r#"["SECRET"]"#, "JSON object"),
    ] {
        let reply = http.post(CREATING, body);
        reply.invalid(words);
        assert!(!reply.body.contains("SECRET"), "{reply:?}");
    }
    for header in ["Kimberlite-Actor", "If-Match", "Kimberlite-Purpose"] {
        http.post_with(CREATING, &[(header, "x")], r#"{"data":1}"#).invalid("");
    }
    http.get("streams?access_token=SECRET").invalid("unknown URL parameter");
    http.get(&format!("{EVENTS}?from_offset=1&from_offset=2")).invalid("twice");
    http.get(&format!("{EVENTS}?subjects=%FF")).problem(400, "INVALID_UTF8");
    http.post("read", r#"{"stream":"visits","subjects":[]}"#).invalid("subjects is empty");
    http.post("subscribe", r#"{"stream_prefix":""}"#).invalid("stream_prefix is empty");
    http.post("subscribe", r#"{"data_classes":[]}"#).invalid("data_classes is empty");
    http.post("read?max_events=1", r#"{"stream":"visits"}"#).invalid("URL parameter");
    http.call("GET", EVENTS, &[], b"{}").invalid("no body");
    http.get("/v1/tenants/x/streams").invalid("tenant");
    http.call("POST", CREATING, &[], b"{}").problem(415, "INVALID_ARGUMENT");
    http.post_with(CREATING, &[("Content-Encoding", "gzip")], "{}")
        .problem(415, "INVALID_ARGUMENT");
    http.get("stream").problem(404, "INVALID_ARGUMENT");
    assert_eq!(http.call("DELETE", "streams", &[], b"").headers["allow"], "GET, POST");
    assert_eq!(http.get("streams").ok(), json!({ "streams": [] }));
}
