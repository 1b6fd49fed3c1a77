//! JSON functions treat events as text and return what SQLite returns for that text.

use std::sync::Arc;

use kimberlite_wire::{DataClass, ErrorCode, Value};
use proptest::prelude::*;
use rusqlite::types;

use crate::sql_support::{FakeSnapshot, FakeTable, query, rows, value};
use crate::support::rounds;

fn snapshot(events: &[&[u8]]) -> Arc<FakeSnapshot> {
    let events = events.iter().map(|event| event.to_vec()).collect();
    FakeSnapshot::of(vec![FakeTable::new("j", DataClass::NonPhi, &[(5_000_000_000, events)])])
}

fn text(text: &str) -> Value {
    Value::String(text.to_string())
}

/// Short events, some of which SQLite would take for its binary JSON, stay texts: directly, through
/// subqueries and common table expressions, in JSON tables, in groups, and sorted.
#[test]
fn short_events_are_never_binary_json() {
    let events: [&[u8]; 8] = [
        b"98.6",
        b"3123",
        b"[1,22]",
        br#"{"a":12}"#,
        b"true\n\n\n\n",
        b"\n",
        b"Ghost",
        b"false \n",
    ];
    let snapshot = snapshot(&events);
    let wanted = [
        Value::Float64(98.6),
        Value::Int64(3123),
        text("[1,22]"),
        text(r#"{"a":12}"#),
        Value::Int64(1),
        Value::Null,
        Value::Null,
        Value::Int64(0),
    ];
    for sql in [
        "SELECT data ->> '$' FROM j",
        "SELECT json_extract(data, '$') FROM j",
        "SELECT jsonb_extract(data, '$') FROM j",
        "SELECT d ->> '$' FROM (SELECT data AS d, id FROM j ORDER BY id LIMIT 99)",
        "WITH c AS MATERIALIZED (SELECT id, data AS d FROM j) SELECT d ->> '$' FROM c",
        "SELECT jsonb(data) ->> '$' FROM j",
        "SELECT json(data) ->> '$' FROM j",
        "SELECT max(data) ->> '$' FROM j GROUP BY id",
        "SELECT (SELECT b.data FROM j b WHERE b.id = a.id) ->> '$' FROM j a",
        "SELECT first_value(data) OVER (ORDER BY id DESC) ->> '$' FROM j ORDER BY id",
    ] {
        let found: Vec<Value> =
            rows(&snapshot, sql).into_iter().map(|mut row| row.remove(0)).collect();
        if sql.contains("OVER") {
            assert_eq!(found[7], wanted[7], "{sql}");
        } else {
            assert_eq!(found, wanted, "{sql}");
        }
    }
    let types = "SELECT group_concat(coalesce(json_type(data), '-'), ' ') FROM j";
    assert_eq!(value(&snapshot, types), text("real integer array object true - - false"));
    let valid = "SELECT group_concat(json_valid(data), '') FROM j";
    assert_eq!(value(&snapshot, valid), text("11111001"));
    let lengths =
        "SELECT json_array_length(data), json_error_position(data) FROM j WHERE id IN (2, 6)";
    let rows_of_lengths = [[Value::Int64(2), Value::Int64(0)], [Value::Null, Value::Int64(1)]];
    assert_eq!(rows(&snapshot, lengths), rows_of_lengths);
    for (sql, wanted) in [
        ("SELECT json_group_array(data) FROM j WHERE id < 4", r#"[98.6,3123,[1,22],{"a":12}]"#),
        ("SELECT jsonb_group_array(data ORDER BY id DESC) FROM j WHERE id < 2", "[3123,98.6]"),
        ("SELECT json_group_object(id, data) FROM j WHERE id < 2", r#"{"0":98.6,"1":3123}"#),
        ("SELECT json_array(data, 'x', json('[]')) FROM j WHERE id = 1", r#"[3123,"x",[]]"#),
        ("SELECT json_object('a', data) FROM j WHERE id = 0", r#"{"a":98.6}"#),
        ("SELECT json_set('{}', '$.x', data) FROM j WHERE id = 2", r#"{"x":[1,22]}"#),
        ("SELECT json_set(data, '$.b', 5) FROM j WHERE id = 3", r#"{"a":12,"b":5}"#),
        ("SELECT json_patch(data, '{\"b\":1}') FROM j WHERE id = 3", r#"{"a":12,"b":1}"#),
        ("SELECT json_quote(data) FROM j WHERE id = 0", "98.6"),
        ("SELECT group_concat(value) FROM j, json_each(data) WHERE j.id IN (1, 2)", "3123,1,22"),
        ("SELECT group_concat(value) FROM j, json_each(j.data, '$.a')", "12"),
        ("SELECT group_concat(fullkey) FROM j, json_tree(data) WHERE j.id = 3", "$,$.a"),
        ("SELECT group_concat(jsonb_each.value) FROM j, jsonb_each(data) WHERE j.id = 2", "1,22"),
    ] {
        assert_eq!(value(&snapshot, sql), text(wanted), "{sql}");
    }
}

/// An event that is not valid JSON breaks no query of the others and can be found.
#[test]
fn malformed_events_give_null() {
    let snapshot = snapshot(&[
        br#"{"patient": 7}"#,
        b"hello",
        br#"{"patient": 9, "#,
        b"",
        br#"{"patient": 7}"#,
    ]);
    for (sql, wanted) in [
        ("SELECT count(*) FROM j WHERE data ->> '$.patient' = 7", 2),
        ("SELECT count(*) FROM j WHERE text ->> '$.patient' = 7", 2),
        (
            "SELECT count(*) FROM j WHERE json_extract(data, '$.patient') = 7 AND json_valid(data)",
            2,
        ),
        ("SELECT sum(data ->> '$.patient') FROM j", 14),
        ("SELECT count(*) FROM j WHERE NOT json_valid(data)", 3),
        ("SELECT count(*) FROM j WHERE json_type(data, '$.patient') IS NULL", 3),
        ("SELECT count(*) FROM j WHERE json(data) IS NULL", 3),
        ("SELECT count(*) FROM j, json_each(data)", 2),
        ("SELECT count(*) FROM j, json_each(text)", 2),
        ("SELECT count(*) FROM (SELECT text ->> '$.patient' AS p, count(*) FROM j GROUP BY p)", 2),
    ] {
        assert_eq!(value(&snapshot, sql), Value::Int64(wanted), "{sql}");
    }
    // A malformed constant is an error of the statement.
    let error = query(&snapshot, "SELECT json_extract('{', '$.a')", &[]).unwrap_err();
    assert_eq!((error.code, error.detail.as_str()), (ErrorCode::QueryExecution, "malformed JSON"));
}

/// If an event makes a statement fail, the error names that event.
#[test]
fn errors_name_the_event() {
    let snapshot =
        snapshot(&[br#"{"n": 1}"#, br#"{"n": -9223372036854775808}"#, br#"{"n": 3}"#, b"hello"]);
    for sql in
        ["SELECT abs(data ->> '$.n') FROM j", "SELECT abs(data ->> '$.n') FROM j ORDER BY id DESC"]
    {
        let error = query(&snapshot, sql, &[]).unwrap_err();
        assert_eq!(error.code, ErrorCode::QueryExecution);
        assert!(error.detail.contains("offset 1 of the stream \"j\""), "{error}");
    }
    let error = query(&snapshot, "SELECT json_array(data) FROM j", &[]).unwrap_err();
    assert!(error.detail.contains("offset 3 of the stream \"j\""), "{error}");
    let error = query(&snapshot, "SELECT json_group_array(data) FROM j", &[]).unwrap_err();
    assert!(error.detail.contains("offset 3 of the stream \"j\""), "{error}");
}

fn key() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec![
        "a",
        "b",
        "a",
        "é",
        "a.b",
        "a b",
        "",
        "\\u0061",
        "\\u00e9",
        "a\\\"b",
        "0",
        "x\\n",
        "\\ud83d\\ude00",
    ])
}

fn scalar() -> impl Strategy<Value = String> {
    let plain = vec![
        "null",
        "true",
        "false",
        "0",
        "-0",
        "7",
        "-12",
        "1.5",
        "-0.0",
        "1e3",
        "1E-2",
        "123456.789",
        "9223372036854775807",
        "-9223372036854775808",
        "9223372036854775808",
        "123456789012345678901",
        "1e400",
        "-1e400",
        "\"\"",
        "\"x\"",
        "\"plain text that is longer\"",
        "\"a\\\"b\\\\c\\/\"",
        "\"\\u00e9\\n\\t\\b\\f\\r\"",
        "\"\\ud83d\\ude00\"",
        "\"\\ud83d\"",
        "\"\\u0000x\"",
        "\"it's\"",
        "\"é😀\"",
        "[]",
        "{}",
    ];
    prop::sample::select(plain).prop_map(str::to_string)
}

/// Documents with repeated and nested keys and arbitrary whitespace.
fn document() -> impl Strategy<Value = String> {
    let space = || prop::sample::select(vec!["", "", "", " ", "\n", "\t ", "\r\n"]);
    scalar().prop_recursive(5, 40, 6, move |inner| {
        let member = (key(), space(), space(), inner.clone())
            .prop_map(|(key, a, b, value)| format!("{a}\"{key}\"{b}:{a}{value}{b}"));
        let element = (space(), inner).prop_map(|(space, value)| format!("{space}{value}{space}"));
        prop_oneof![
            3 => prop::collection::vec(member, 0..6).prop_map(|all| format!("{{{}}}", all.join(","))),
            2 => prop::collection::vec(element, 0..5).prop_map(|all| format!("[{}]", all.join(","))),
        ]
    })
}

/// The same, sometimes with a byte added, removed or changed: JSON5 or malformed JSON.
fn event() -> impl Strategy<Value = Vec<u8>> {
    let byte = prop::sample::select(b"\"'\\,:{}[]0a. \n\xff\xc3\x01/+-".to_vec());
    let change = prop_oneof![6 => Just(0), 1 => Just(1), 1 => Just(2), 1 => Just(3)];
    (document(), change, any::<prop::sample::Index>(), byte).prop_map(|(text, change, at, byte)| {
        let mut event = text.into_bytes();
        let at = at.index(event.len());
        match change {
            1 => drop(event.remove(at)),
            2 => event.insert(at, byte),
            3 => event[at] = byte,
            _ => {}
        }
        event
    })
}

fn path() -> impl Strategy<Value = Value> {
    let step = prop::sample::select(vec![
        ".a",
        ".a",
        ".b",
        ".é",
        ".\"a.b\"",
        ".\"a b\"",
        ".a b",
        "[0]",
        "[1]",
        "[2]",
        "[#-1]",
        "[#-2]",
        "[#]",
        "[99999999999]",
        ".0",
        ".\"a\\\"b\"",
        ".\"\"",
    ]);
    let steps = prop::collection::vec(step, 0..4).prop_map(|steps| format!("${}", steps.concat()));
    let odd = prop::sample::select(vec![
        "a", "b", "é", "a.b", "a b", "0", "[0]", "[1]", "[#-1]", "[", "", "$.", "$x", "$.a[",
        "$[-1]", "$[a]", "x\"y", "a\\u0062", "[1].a", "$.a.", "$.\"a", "$[#-]",
    ]);
    prop_oneof![
        8 => steps.prop_map(Value::String),
        2 => odd.prop_map(|path| Value::String(path.to_string())),
        1 => (-3i64..4).prop_map(Value::Int64),
        1 => Just(Value::Null),
    ]
}

/// SQLite's result for the event's text: a value and its type, NULL for malformed JSON, or an
/// error.
fn sqlite(call: &str, event: &[u8], path: &Value) -> Option<Vec<types::Value>> {
    let db = rusqlite::Connection::open_in_memory().unwrap();
    let path = match path {
        Value::Int64(path) => types::Value::Integer(*path),
        Value::String(path) => types::Value::Text(path.clone()),
        _ => types::Value::Null,
    };
    let mut call = call.to_string();
    for value in ["data ->> ?2", "json_extract(data, ?2)"] {
        // SQLite rounds integers beyond 64 bits, which keep their digits here.
        let exact = format!(
            "CASE WHEN typeof({value}) = 'real' AND data -> ?2 NOT GLOB '*[.eE]*' \
             THEN (data -> ?2) || '' ELSE {value} END"
        );
        call = call.replace(value, &exact);
    }
    let sql = format!("SELECT typeof(v), CAST(v AS BLOB) FROM (SELECT {call} AS v, ?2)")
        .replace("data", "CAST(?1 AS TEXT)");
    let row = db.query_row(&sql, (event, path), |row| Ok(vec![row.get(0)?, row.get(1)?]));
    match row {
        Ok(row) => Some(row),
        Err(error) if error.to_string().starts_with("malformed JSON") => {
            Some(match call.starts_with("json_array(") {
                true => vec![
                    types::Value::Text("text".to_string()),
                    types::Value::Blob(b"[null,null]".to_vec()),
                ],
                false => vec![types::Value::Text("null".to_string()), types::Value::Null],
            })
        }
        Err(_) => None,
    }
}

const CALLS: [&str; 9] = [
    "data ->> ?2",
    "data -> ?2",
    "json_extract(data, ?2)",
    "json_type(data, ?2)",
    "json_type(data)",
    "json_valid(data)",
    "json_array_length(data, ?2)",
    "json_array(data -> ?2, json_extract(data, ?2))",
    "json_extract(data, ?2, '$.a')",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(rounds(200, 4_000)))]

    /// Any document and path give the same value, type and kind of error as SQLite's own functions.
    #[test] // slow
    fn events_answer_as_their_texts_do_to_sqlite(event in event(), path in path()) {
        let snapshot = snapshot(&[&event]);
        for call in CALLS {
            let sql = format!(
                "SELECT typeof(v), CAST(v AS BLOB) FROM (SELECT {} AS v, ?1 FROM j LIMIT 9)",
                call.replace("?2", "?1")
            );
            let ours = query(&snapshot, &sql, std::slice::from_ref(&path)).ok().map(|mut rows| {
                rows.remove(0).into_iter().map(|value| match value {
                    Value::String(text) => types::Value::Text(text),
                    Value::Bytes(bytes) => types::Value::Blob(bytes),
                    _ => types::Value::Null,
                }).collect::<Vec<_>>()
            });
            let theirs = sqlite(call, &event, &path);
            let event = String::from_utf8_lossy(&event);
            prop_assert_eq!(ours, theirs, "{} of {} with {:?}", call, event, path);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(rounds(100, 1_000)))]

    /// The same for constant paths, which are read as columns, before and after the events are
    /// known to be valid JSON.
    #[test] // slow
    fn constant_paths_answer_as_sqlite_does(
        events in prop::collection::vec(event(), 1..6),
        paths in prop::collection::vec(path(), 1..4),
    ) {
        let bytes: Vec<&[u8]> = events.iter().map(Vec::as_slice).collect();
        let snapshot = snapshot(&bytes);
        for path in paths.iter().filter_map(|path| match path {
            Value::String(path) => Some(path),
            _ => None,
        }) {
            let quoted = path.replace('\'', "''");
            let sql = format!("SELECT data ->> '{quoted}', typeof(data ->> '{quoted}') FROM j");
            let theirs: Option<Vec<_>> = events
                .iter()
                .map(|event| sqlite("data ->> ?2", event, &Value::String(path.clone())))
                .collect();
            for _ in 0..2 {
                let ours = query(&snapshot, &sql, &[]).ok().map(|rows| {
                    rows.into_iter().map(|row| row[1].clone()).collect::<Vec<_>>()
                });
                let wanted = theirs.as_ref().map(|rows| {
                    rows.iter().map(|row| match &row[0] {
                        types::Value::Text(kind) => Value::String(kind.clone()),
                        other => panic!("{other:?} is not a type"),
                    }).collect::<Vec<_>>()
                });
                prop_assert_eq!(ours, wanted, "{} of {:?}", sql, events);
            }
            // The values, one event at a time.
            for (id, event) in events.iter().enumerate() {
                let sql = format!(
                    "SELECT CAST(data ->> '{quoted}' AS BLOB) FROM j WHERE id = {id}"
                );
                let Some(theirs) = sqlite("data ->> ?2", event, &Value::String(path.clone()))
                else { continue };
                let ours = query(&snapshot, &sql, &[]).unwrap().remove(0).remove(0);
                let wanted = match &theirs[1] {
                    types::Value::Blob(bytes) => Value::Bytes(bytes.clone()),
                    _ => Value::Null,
                };
                prop_assert_eq!(ours, wanted, "{} of {:?}", sql, event);
            }
        }
    }
}

/// A document ends where the event ends, not at a NUL byte in it.
#[test]
fn documents_do_not_end_at_nul() {
    let snapshot = snapshot(&[b"{\"a\":3}\0rest", b"{\"a\":3}"]);
    for (sql, wanted) in [
        ("SELECT data ->> '$.a' FROM j", [Value::Null, Value::Int64(3)]),
        ("SELECT json_extract(data, '$.a') FROM j", [Value::Null, Value::Int64(3)]),
        ("SELECT json_valid(data) FROM j", [Value::Int64(0), Value::Int64(1)]),
        ("SELECT json_type(data, '$.a') FROM j", [Value::Null, text("integer")]),
        (
            "SELECT (SELECT count(*) FROM json_each(data)) FROM j",
            [Value::Int64(0), Value::Int64(1)],
        ),
    ] {
        let found: Vec<Value> = rows(&snapshot, sql).into_iter().flatten().collect();
        assert_eq!(found, wanted, "{sql}");
    }
}

/// Numbers beyond 64 bits keep their digits, so that no two ids become one: in results, groups,
/// lists and comparisons, which go by size. Sums and averages convert them.
#[test]
fn long_integers_stay_apart() {
    let (a, b) = ("12345678901234567890", "12345678901234567999");
    let event = |id: &str| format!(r#"{{"id": {id}, "ids": [{id}, {{"id": {id}}}]}}"#).into_bytes();
    let events = ["7", a, b, a, "9223372036854775807"].map(event);
    let snapshot = snapshot(&events.each_ref().map(Vec::as_slice));
    for (sql, wanted) in [
        ("SELECT data ->> 'id' AS n, count(*) FROM j GROUP BY n", "7|1|MAX|1|$a|2|$b|1"),
        (
            "SELECT data ->> 'id' AS n, count(*), max(id) FROM j GROUP BY n",
            "7|1|0|MAX|1|4|$a|2|3|$b|1|2",
        ),
        ("SELECT json_extract(data, '$.id') FROM j WHERE id IN (0, 1)", "7|$a"),
        (
            "SELECT value, count(*) FROM j, json_each(data) WHERE key = 'id' GROUP BY value",
            "7|1|MAX|1|$a|2|$b|1",
        ),
        ("SELECT value FROM j, json_each(data, '$.ids') WHERE j.id = 1", "$a|{\"id\":$a}"),
        ("SELECT atom FROM j, json_tree(data, '$.ids') WHERE j.id = 2 AND atom > 0", "$b|$b"),
        ("SELECT data -> '$.ids' FROM j WHERE id = 1", "[$a,{\"id\":$a}]"),
        ("SELECT count(DISTINCT data ->> 'id') FROM j", "4"),
        (
            "SELECT sum(data ->> 'id') > 3.7e19, avg(data ->> 'id') > 9e18 FROM j WHERE id < 4",
            "1|1",
        ),
        ("SELECT id FROM j WHERE data ->> 'id' = $a", "1|3"),
        ("SELECT id FROM j WHERE $a = (data ->> 'id')", "1|3"),
        ("SELECT id FROM j WHERE data ->> 'id' = '$a'", "1|3"),
        ("SELECT id FROM j WHERE data ->> 'id' IS $a", "1|3"),
        ("SELECT id FROM j WHERE data ->> 'id' <> $a", "0|2|4"),
        ("SELECT id FROM j WHERE data ->> 'id' IN (7, $b)", "0|2"),
        ("SELECT id FROM j WHERE data ->> 'id' IN (7, '$b')", "0|2"),
        (
            "SELECT id FROM j WHERE data ->> 'id' IN (SELECT value FROM json_each('[7, $a]'))",
            "0|1|3",
        ),
        ("SELECT id FROM j WHERE data ->> 'id' IN (SELECT value FROM json_each('[\"$b\"]'))", "2"),
        ("SELECT id FROM j WHERE data ->> 'id' > $a", "2"),
        ("SELECT id FROM j WHERE data ->> 'id' > 8", "1|2|3|4"),
        ("SELECT id FROM j WHERE data ->> 'id' > '9300000000000000000'", "1|2|3"),
        ("SELECT id FROM j WHERE data ->> 'id' BETWEEN 8 AND $a", "1|3|4"),
        ("SELECT n FROM (SELECT data ->> 'id' AS n FROM j) WHERE n = $b", "$b"),
        (
            "SELECT y.id FROM j x JOIN j y ON x.data ->> 'id' = y.data ->> 'id' WHERE x.id = 1",
            "1|3",
        ),
    ] {
        let named = |text: &str| text.replace("$a", a).replace("$b", b);
        let sql = named(sql);
        let found: Vec<String> = rows(&snapshot, &sql)
            .iter()
            .flatten()
            .map(|value| match value {
                Value::Int64(value) => value.to_string(),
                Value::String(value) => value.clone(),
                other => panic!("{sql}: {other:?}"),
            })
            .collect();
        assert_eq!(found.join("|"), named(&wanted.replace("MAX", "9223372036854775807")), "{sql}");
    }
    let sql = "SELECT group_concat(id) FROM j WHERE data ->> 'id' = ?";
    assert_eq!(query(&snapshot, sql, &[text(a)]), Ok(vec![vec![text("1,3")]]));
    let sql = "SELECT group_concat(value) FROM j, json_each(data, ?) WHERE j.id = ? AND key = ?";
    let params = [text("$.ids"), Value::Int64(2), Value::Int64(0)];
    assert_eq!(query(&snapshot, sql, &params), Ok(vec![vec![text(b)]]));
}
