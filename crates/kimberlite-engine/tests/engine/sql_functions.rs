//! Our replacements of SQL functions return what SQLite's functions return, and fast.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_engine::sql::QueryLimits;
use kimberlite_wire::{DataClass, ErrorCode, Value};
use proptest::prelude::*;
use rusqlite::types;

use crate::sql_support::{
    FakeSnapshot, FakeTable, cancel_while_running, query, query_within, value, work_time,
};
use crate::support::rounds;

const CALLS: [&str; 9] = [
    "instr(?1, ?2)",
    "replace(?1, ?2, ?3)",
    "trim(?1)",
    "ltrim(?1)",
    "rtrim(?1)",
    "trim(?1, ?2)",
    "ltrim(?1, ?2)",
    "rtrim(?1, ?2)",
    // A function does not change its arguments.
    "typeof(?1) || (instr(x.a, x.b) + 0) || typeof(x.a) || typeof(x.b)",
];

fn snapshot() -> Arc<FakeSnapshot> {
    FakeSnapshot::of(vec![FakeTable::numbered("orders", DataClass::NonPhi, 1)])
}

/// A few characters of one to four bytes, incomplete ones, and NUL, so that values often match in
/// whole or in part.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop_oneof![
        6 => Just("a".as_bytes()),
        3 => Just("b".as_bytes()),
        3 => Just(" ".as_bytes()),
        2 => Just("é".as_bytes()),
        1 => Just("è".as_bytes()),
        2 => Just("€".as_bytes()),
        2 => Just("😀".as_bytes()),
        1 => Just(b"\0".as_slice()),
        1 => Just(b"\xc3".as_slice()),
        2 => Just(b"\xa9".as_slice()),
        1 => Just(b"\x82\xac".as_slice()),
        1 => Just(b"\xff".as_slice()),
    ];
    prop::collection::vec(piece, 0..9).prop_map(|pieces| pieces.concat())
}

fn operand() -> impl Strategy<Value = Value> {
    prop_oneof![
        4 => bytes().prop_map(Value::Bytes),
        4 => bytes().prop_map(|bytes| Value::String(String::from_utf8_lossy(&bytes).into())),
        1 => Just(Value::Null),
        1 => (-12i64..112).prop_map(Value::Int64),
        1 => (-9i64..9).prop_map(|quarters| Value::Float64(quarters as f64 / 4.0)),
    ]
}

/// Selects the type and the bytes of a call's result, for the operands as they are or as texts.
fn statement(call: &str, as_text: bool) -> String {
    let of = |place: &str| match as_text {
        true => format!("CAST({place} AS TEXT)"),
        false => place.to_string(),
    };
    let call = ["?1", "?2", "?3"]
        .iter()
        .fold(call.to_string(), |call, place| call.replace(place, &of(place)));
    let (a, b) = (of("?1"), of("?2"));
    format!(
        "SELECT typeof(r), hex(r), ?3 IS NULL FROM (SELECT {call} AS r FROM (SELECT {a} AS a, {b} AS b) x)"
    )
}

fn has_stray_bytes(operand: &Value) -> bool {
    let Value::Bytes(bytes) = operand else { return false };
    bytes.windows(4).any(|four| four.iter().all(|byte| byte & 0xc0 == 0x80))
}

fn sqlite(sql: &str, operands: &[Value]) -> Vec<Value> {
    try_sqlite(sql, operands).unwrap()
}

/// The row or the error of SQLite itself.
fn try_sqlite(sql: &str, operands: &[Value]) -> Result<Vec<Value>, String> {
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    let operands = operands.iter().map(|operand| match operand {
        Value::Null => types::Value::Null,
        Value::Int64(value) => types::Value::Integer(*value),
        Value::Bool(value) => types::Value::Integer(i64::from(*value)),
        Value::Float64(value) => types::Value::Real(*value),
        Value::String(value) => types::Value::Text(value.clone()),
        Value::Bytes(value) => types::Value::Blob(value.clone()),
    });
    let mut statement = plain.prepare(sql).unwrap();
    let used = statement.parameter_count();
    let operands: Vec<types::Value> = operands.take(used).collect();
    let row = statement.query_row(rusqlite::params_from_iter(operands), |row| {
        (0..3)
            .map(|column| {
                Ok(match row.get::<_, types::Value>(column)? {
                    types::Value::Null => Value::Null,
                    types::Value::Integer(value) => Value::Int64(value),
                    types::Value::Text(value) => Value::String(value),
                    other => panic!("{other:?}"),
                })
            })
            .collect()
    });
    row.map_err(|error| error.to_string())
}

const COMPARISONS: [&str; 5] = [
    "unhex(?1, ?2)",
    "?1 LIKE ?2",
    "?1 GLOB ?2",
    "?1 LIKE ?2 ESCAPE ?3",
    // A comparison does not change its operands.
    "typeof(x.a) || (x.a LIKE x.b) || (x.a GLOB x.b) || typeof(x.a) || typeof(x.b)",
];

/// Parts of patterns and of matching values: letters in both cases, every character with a special
/// meaning, the same character in several encodings, incomplete characters, surrogates, and NUL.
fn piece() -> impl Strategy<Value = Vec<u8>> {
    let often = prop::sample::select(vec!["a", "A", "b", "%", "_", "*", "?"]);
    let sets = ["[", "]", "^", "-", "[ab]", "[^a]", "[]a]", "[^]b]", "[a-c]", "[a-", "[é-€]"];
    let rare =
        ["c", "4B", "\\", "é", "©", "€", "😀", "Z", "@", "`", "\u{fffd}", "\u{7f}", "\u{80}"];
    let broken: [&[u8]; 12] = [
        b"\0",
        b"\xc3",
        b"\xa9",
        b"\xe9",
        b"\x82\xac",
        b"\xff",
        b"\xc1\xa1",
        b"\xed\xa0\x80",
        b"\xf8\x88\x80\x80\x80",
        b"\xfd\xbf\xbf\xbf\xbf\xbf\xbf\xbf",
        b"\xfe\x83\xa9",
        b"\xef\xbf\xbe",
    ];
    let bytes = |text: &str| text.as_bytes().to_vec();
    prop_oneof![
        12 => often.prop_map(bytes),
        3 => prop::sample::select(sets.to_vec()).prop_map(bytes),
        3 => prop::sample::select(rare.to_vec()).prop_map(bytes),
        2 => prop::sample::select(broken.to_vec()).prop_map(<[u8]>::to_vec),
    ]
}

fn compared(most: usize) -> impl Strategy<Value = Value> {
    let pieces = || prop::collection::vec(piece(), 0..most).prop_map(|pieces| pieces.concat());
    prop_oneof![
        6 => pieces().prop_map(Value::Bytes),
        6 => pieces().prop_map(|bytes| Value::String(String::from_utf8_lossy(&bytes).into())),
        1 => operand(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(rounds(300, 6_000)))]

    /// Any values, patterns and escapes give the same result or the same error.
    #[test] // slow
    fn comparisons_match_sqlite(a in compared(12), b in compared(8), c in compared(2)) {
        let (snapshot, operands) = (snapshot(), [a, b, c]);
        for call in COMPARISONS {
            for as_text in [false, true] {
                let sql = statement(call, as_text);
                let ours = query(&snapshot, &sql, &operands).map(|mut rows| rows.remove(0));
                let ours = ours.map_err(|error| error.detail);
                prop_assert_eq!(ours, try_sqlite(&sql, &operands), "{} of {:?}", sql, operands);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(rounds(100, 2_000)))]

    /// Texts, blobs, numbers and NULL, empty or with NUL bytes or invalid UTF-8.
    #[test] // slow
    fn functions_match_sqlite(a in operand(), b in operand(), c in operand()) {
        let (snapshot, operands) = (snapshot(), [a, b, c]);
        for call in CALLS {
            for as_text in [false, true] {
                let sql = statement(call, as_text);
                let ours = match query(&snapshot, &sql, &operands) {
                    // Refused is only what valid UTF-8 never has: four continuation bytes in a row.
                    Err(error) if error.detail.contains("not UTF-8") => {
                        prop_assert!(has_stray_bytes(&operands[1]), "{} of {:?}", sql, operands);
                        continue;
                    }
                    ours => ours.unwrap(),
                };
                prop_assert_eq!(&ours[0], &sqlite(&sql, &operands), "{} of {:?}", sql, operands);
            }
        }
    }
}

/// Values that take SQLite's own functions minutes, in one step that no deadline interrupts.
#[test] // slow
fn large_values_are_fast() {
    let snapshot = snapshot();
    let many = |text: &str| Value::String(text.repeat((4 << 20) / text.len()));
    let nearly = Value::String(format!("{}b", "a".repeat(2 << 20)));
    let characters = Value::String(format!("{}a", "b".repeat(4_000)));
    for (sql, operands, wanted) in [
        ("SELECT instr(?1, ?2)", vec![many("a"), nearly.clone()], 0),
        ("SELECT instr(CAST(?1 AS BLOB), CAST(?2 AS BLOB))", vec![many("a"), nearly.clone()], 0),
        ("SELECT length(replace(?1, ?2, 'x'))", vec![many("a"), nearly], 4 << 20),
        ("SELECT length(replace(?1, 'ab', 'abc'))", vec![many("ab")], 6 << 20),
        ("SELECT length(trim(?1, ?2))", vec![many("a"), characters.clone()], 0),
        ("SELECT length(rtrim(?1, ?2))", vec![many("a"), characters.clone()], 0),
        ("SELECT length(ltrim(?1, ?2))", vec![many("a"), characters], 0),
    ] {
        let rows =
            query(&snapshot, sql, &operands).unwrap_or_else(|error| panic!("{sql}: {error}"));
        assert_eq!(rows[0], [Value::Int64(wanted)], "{sql}");
    }
}

/// A function takes up to 127 arguments; one more is an error of the statement.
#[test]
fn arguments_are_bounded() {
    let of = |count: usize| format!("SELECT max({})", vec!["1"; count].join(","));
    assert_eq!(value(&snapshot(), &of(127)), Value::Int64(1));
    let error = query(&snapshot(), &of(128), &[]).unwrap_err();
    assert_eq!(error.code, ErrorCode::QuerySyntax, "{error}");
    assert!(error.detail.contains("too many arguments"), "{error}");
}

/// Too long a result and too long a set of characters are refused.
#[test]
fn results_and_character_sets_are_bounded() {
    let snapshot = snapshot();
    let refused = |sql: &str, operand: Value| query(&snapshot, sql, &[operand]).unwrap_err();
    let long = Value::String("a".repeat(9 << 20));
    let error = refused("SELECT replace(?1, 'a', 'aa')", long);
    assert_eq!(error.code, ErrorCode::LimitExceeded, "{error}");
    let error = refused("SELECT trim('a', ?1)", Value::String("a".repeat(4_097)));
    assert_eq!(error.code, ErrorCode::QueryExecution, "{error}");
    assert!(error.detail.contains("4097 bytes"), "{error}");
    let error = refused("SELECT unhex('4b', ?1)", Value::String("-".repeat(4_097)));
    assert_eq!(error.code, ErrorCode::QueryExecution, "{error}");
    assert!(error.detail.contains("4097 bytes"), "{error}");
    let stray = Value::Bytes(b"\xc3\xa9\xa9\xa9\xa9".to_vec());
    let error = refused("SELECT trim('a', CAST(?1 AS TEXT))", stray);
    assert_eq!(error.code, ErrorCode::QueryExecution, "{error}");
    assert!(error.detail.contains("not UTF-8"), "{error}");
}

/// The length of patterns is limited. A wildcard may be the escape character, and a pattern that
/// ends with the escape matches nothing.
#[test]
fn patterns_have_bounds() {
    let snapshot = snapshot();
    for (bytes, works) in [(1_000, true), (1_001, false)] {
        for call in ["LIKE", "GLOB"] {
            let pattern = Value::String("a".repeat(bytes));
            match query(&snapshot, &format!("SELECT ?1 {call} ?1"), &[pattern]) {
                Ok(rows) => assert!(works && rows[0] == [Value::Int64(1)], "{bytes} {call}"),
                Err(error) => {
                    assert!(!works && error.code == ErrorCode::QueryExecution, "{error}");
                    assert_eq!(error.detail, "LIKE or GLOB pattern too complex");
                }
            }
        }
    }
    for (comparison, wanted) in [
        ("'100%' LIKE '%%%' ESCAPE '%'", 0),
        ("'%' LIKE '%%' ESCAPE '%'", 1),
        ("'_a' LIKE '__%' ESCAPE '_'", 1),
        ("'ba' LIKE '__%' ESCAPE '_'", 0),
        ("'a' LIKE 'a\\' ESCAPE '\\'", 0),
        ("'É' LIKE 'é'", 0),
        ("'É' GLOB '[^é]'", 1),
    ] {
        let rows = query(&snapshot, &format!("SELECT {comparison}"), &[]).unwrap();
        assert_eq!(rows[0], [Value::Int64(wanted)], "{comparison}");
    }
}

/// Comparisons that take SQLite's own functions minutes.
fn slow_comparisons() -> Vec<(&'static str, Vec<Value>)> {
    let many = |text: &str| Value::String(text.repeat((15 << 20) / text.len()));
    let nearly = Value::String(format!("%{}b", "a".repeat(990)));
    let set = Value::String(format!("*{}b", "[a-z]".repeat(190)));
    let accents = Value::String(format!("%{}b", "é".repeat(490)));
    vec![
        ("SELECT ?1 LIKE ?2", vec![many("a"), nearly.clone()]),
        ("SELECT ?1 LIKE ?2 ESCAPE '!'", vec![many("a"), nearly]),
        ("SELECT ?1 LIKE ?2", vec![many("é"), accents]),
        ("SELECT ?1 GLOB ?2", vec![many("a"), set]),
    ]
}

/// A single long comparison ends at the query's deadline, and its thread can run the next
/// statement.
#[test] // slow
fn comparisons_end_at_the_deadline() {
    let snapshot = snapshot();
    let limits = QueryLimits { timeout_ms: 300, ..QueryLimits::default() };
    for (sql, operands) in slow_comparisons() {
        let start = work_time();
        let error = query_within(&snapshot, sql, &operands, &limits).expect_err(sql);
        assert_eq!(error.code, ErrorCode::Timeout, "{sql}: {error}");
        let worked = work_time() - start;
        assert!(worked < Duration::from_millis(1_300), "{sql}: {worked:?}");
        assert_eq!(value(&snapshot, "SELECT 'Kimberlite' LIKE '%ber%'"), Value::Int64(1));
    }
}

/// A single long comparison ends when the caller cancels it.
#[test] // slow
fn comparisons_are_cancelled() {
    for (sql, operands) in slow_comparisons() {
        let outcome = cancel_while_running(&snapshot(), sql, &operands);
        assert_eq!(outcome.expect_err(sql).code, ErrorCode::Cancelled, "{sql}");
    }
}

const PATCHES: [&str; 4] = [
    "json_patch(?1, ?2)",
    // The enclosing function treats the result as JSON, also after sorting.
    "json_array(json_patch(?1, ?2), ?3 IS NULL)",
    "json(jsonb_patch(?1, ?2))",
    "(SELECT json_array(p) FROM (SELECT json_patch(?1, ?2) AS p UNION ALL SELECT '1' ORDER BY 1) LIMIT 1)",
];

/// Nested objects with the same few keys in every notation, other values, and sometimes malformed
/// JSON.
fn document() -> impl Strategy<Value = String> {
    let leaf =
        prop::sample::select(vec!["null", "1", "\"x\"", "[1,{\"a\":2}]", "0x1F", "'y'", "+"]);
    let leaf = prop_oneof![20 => leaf.prop_map(str::to_string), 1 => Just(String::new())];
    let key = prop::sample::select(vec!["\"a\"", "\"b\"", "c", "'a'", "\"\\u0061\"", "\"é:\""]);
    leaf.prop_recursive(4, 24, 5, move |inner| {
        prop::collection::vec((key.clone(), inner), 0..5).prop_map(|entries| {
            let entries: Vec<String> =
                entries.iter().map(|(key, value)| format!("{key}:{value}")).collect();
            format!("{{{}}}", entries.join(", "))
        })
    })
}

fn patched() -> impl Strategy<Value = Value> {
    prop_oneof![
        6 => document().prop_map(Value::String),
        3 => document().prop_map(|text| Value::Bytes(text.into_bytes())),
        1 => operand().prop_filter("texts of UTF-8", |operand| match operand {
            Value::Bytes(bytes) => std::str::from_utf8(bytes).is_ok(),
            _ => true,
        }),
    ]
}

/// SQLite's result for the operands as texts. Of an error only whether ours may show its message:
/// any other message could contain a value.
fn expected_patch(sql: &str, operands: &[Value]) -> Result<Vec<Value>, bool> {
    let texts: Vec<Value> = operands
        .iter()
        .map(|operand| match operand {
            Value::Bytes(bytes) => Value::String(String::from_utf8_lossy(bytes).into()),
            other => other.clone(),
        })
        .collect();
    try_sqlite(sql, &texts).map_err(|error| error.starts_with("malformed JSON"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(rounds(100, 2_000)))]

    /// Documents as text, bytes and SQLite's binary JSON, and malformed ones.
    #[test]
    fn patches_match_sqlite(a in patched(), b in patched(), binary in any::<bool>()) {
        let (snapshot, operands) = (snapshot(), [a, b, Value::Null]);
        for call in PATCHES {
            let call = match binary {
                true => call.replace("?1", "jsonb(?1)").replace("?2", "jsonb(?2)"),
                false => call.to_string(),
            };
            let sql = statement(&call, false);
            let ours = query(&snapshot, &sql, &operands).map(|mut rows| rows.remove(0));
            let ours = ours.map_err(|error| error.detail == "malformed JSON");
            prop_assert_eq!(ours, expected_patch(&sql, &operands), "{} of {:?}", sql, operands);
        }
    }
}

/// A patch of many keys for a large document is refused before SQLite's own function starts, in
/// either form of JSON. A large patch of a small document and a small patch of a large one work.
#[test] // slow
fn patches_are_bounded() {
    let snapshot = snapshot();
    let keys = |count: usize, letter: &str| {
        let keys: Vec<String> = (0..count).map(|key| format!("\"{letter}{key}\":1")).collect();
        format!("{{{}}}", keys.join(","))
    };
    for (sql, target, patch, works) in [
        ("json_patch(?1, ?2)", 30_000, 30_000, false),
        ("jsonb_patch(?1, ?2)", 30_000, 30_000, false),
        ("json_patch(?1, jsonb(?2))", 30_000, 30_000, false),
        ("json_patch(jsonb(?1), jsonb(?2))", 300_000, 300, false),
        ("json_patch(?1, ?2)", 30_000, 300, true),
        ("json_patch(?1, ?2)", 30, 3_000, true),
        ("json_patch(jsonb(?1), ?2)", 300_000, 10, true),
    ] {
        let operands = [keys(target, "a"), keys(patch, "b")].map(Value::String);
        let sql = format!("SELECT length({sql}) > 9");
        match query(&snapshot, &sql, &operands) {
            Ok(rows) => assert!(works && rows[0] == [Value::Int64(1)], "{sql} {target} {patch}"),
            Err(error) => {
                assert!(!works, "{sql} {target} {patch}: {error}");
                assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 1 << 28));
                assert!(error.detail.contains("JSON patch"), "{error}");
            }
        }
    }
}
