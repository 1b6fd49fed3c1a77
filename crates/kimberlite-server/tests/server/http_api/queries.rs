//! SQL, and large responses.

use serde_json::{Value, json};

use super::{EVENTS, start};

/// Every SQL value survives in both directions, even for a client whose numbers are doubles.
#[test]
fn values_keep_their_types() {
    let (_server, mut http) = start("");
    for (value, kind) in [
        (json!(null), "null"),
        (json!(-9_007_199_254_740_991_i64), "integer"),
        (json!({ "int64": "9007199254740992" }), "integer"),
        (json!({ "int64": "-9223372036854775808" }), "integer"),
        (json!(1.0), "real"),
        (json!(1e300), "real"),
        (json!({ "float64": "Infinity" }), "real"),
        (json!({ "float64": "-Infinity" }), "real"),
        (json!("1\u{0}é\""), "text"),
        (json!({ "base64": "/wA=" }), "blob"),
    ] {
        let query = json!({ "sql": "SELECT :v, typeof(:v)", "params": { "v": value } });
        assert_eq!(http.post("query", query).ok()["rows"], json!([[value, kind]]));
    }
    let query =
        json!({ "sql": "SELECT ?, ?, CAST(x'ff' AS TEXT)", "params": [true, { "float64": "2" }] });
    assert_eq!(http.post("query", query).ok()["rows"], json!([[1, 2.0, { "base64": "/w==" }]]));
    let reals = r#"{"sql":"SELECT ?, ?, ?","params":[250.10, 0.10000000000000001, -0e5]}"#;
    assert_eq!(http.post("query", reals).ok()["rows"], json!([[250.1, 0.1, -0.0]]));
    for param in [
        "9007199254740992",
        "9007199254740993.0",
        "0.12345678901234567890",
        "1e-999",
        "1e999",
        "[1]",
        "{}",
        r#"{"float64":"NaN"}"#,
        r#"{"int64":"1","base64":""}"#,
    ] {
        http.post("query", format!(r#"{{"sql":"SELECT ?","params":[{param}]}}"#)).invalid("params");
    }
    http.post("query", r#"{"sql":"SELECT :a","params":{"a":1,"b":2}}"#).invalid("\"b\"");
    assert_eq!(
        http.post("query", r#"{"sql":"SELECT * FROM x"}"#).problem(400, "QUERY_SYNTAX")["reason"],
        "UnknownTable"
    );
}

/// A query sees the state at a time or position that an append returned, and declares its types.
#[test]
fn queries_look_back() {
    let (_server, mut http) = start("");
    let first = http.post(EVENTS, r#"{"data":1,"create_stream":"PHI"}"#).ok();
    http.post(EVENTS, r#"{"data":2}"#).ok();
    let sql = "SELECT id, text FROM visits";
    let now = http.post("query", json!({ "sql": sql })).ok();
    assert_eq!(
        now["columns"],
        json!([{ "name": "id", "type": "INTEGER" }, { "name": "text", "type": "TEXT" }])
    );
    assert_eq!(now["rows"], json!([[0, "1"], [1, "2"]]));
    for (name, value) in
        [("as_of_time", &first["timestamp"]), ("as_of_position", &first["position"])]
    {
        assert_eq!(
            http.post("query", json!({ "sql": sql, name: value })).ok()["rows"],
            json!([[0, "1"]])
        );
    }
    let both = json!({ "sql": sql, "as_of_time": first["timestamp"], "as_of_position": 1 });
    http.post("query", both).invalid("as_of_position cannot be used");
}

/// Rows of 1 KB. The last one fails if the parameter is its number.
pub fn many_rows(count: u64, failing: u64) -> Value {
    let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < :count) \
               SELECT hex(zeroblob(500)), json(iif(i = :failing, '{', '1')) FROM n";
    json!({ "sql": sql, "params": { "count": count, "failing": failing } })
}

/// A large result is streamed. If it fails midway, neither HTTP nor JSON shows it as complete.
#[test]
fn a_failure_midway_is_unmistakable() {
    let (_server, mut http) = start("");
    let whole = http.post("query", many_rows(2_000, 0));
    assert_eq!(whole.headers["transfer-encoding"], "chunked");
    assert_eq!(whole.ok()["rows"].as_array().unwrap().len(), 2_000);
    http.post("query", many_rows(3, 3)).problem(422, "QUERY_EXECUTION");
    let failed = http.post("query", many_rows(2_000, 2_000));
    assert!(failed.status == 200 && !failed.is_complete && failed.body.len() > 64 << 10);
    assert!(serde_json::from_str::<Value>(&failed.body).is_err());
    let problem: Value = serde_json::from_str(failed.body.lines().last().unwrap()).unwrap();
    assert_eq!(problem["code"], "QUERY_EXECUTION");
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT max(i) FROM n";
    let late =
        http.post("query", json!({ "sql": endless, "timeout_ms": 20 })).problem(504, "TIMEOUT");
    assert_eq!(late["outcome_unknown"], false);
}

/// A number finds a subject only as it was written, and is still a number everywhere else.
#[test]
fn a_real_keeps_its_digits_versus_a_subject() {
    let (_server, mut http) = start("");
    for subject in ["250.1", "250.10"] {
        let event = json!({ "subject": subject, "data": { "n": 250.1 }, "create_stream": "PHI" });
        http.post(EVENTS, event).ok();
    }
    for (test, number, expected) in [
        ("subject = :n", "250.10", json!([[1]])),
        ("subject = :n", "250.1", json!([[0]])),
        ("data ->> 'n' = :n", "250.10", json!([[0], [1]])),
        ("data ->> 'n' >= :n", "250.10", json!([[0], [1]])),
    ] {
        let query =
            format!(r#"{{"sql":"SELECT id FROM visits WHERE {test}","params":{{"n":{number}}}}}"#);
        assert_eq!(http.post("query", query).ok()["rows"], expected, "{test} {number}");
    }
}
