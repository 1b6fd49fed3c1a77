//! Comparisons with timestamps, `data` and JSON values find what their text suggests, or fail with
//! the reason.

use std::sync::Arc;

use kimberlite_wire::{DataClass, ErrorCode, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query, rows, value};

fn text(text: &str) -> Value {
    Value::String(text.to_string())
}

/// 2026-01-31T10:00:00Z in nanoseconds.
const NOON: u64 = 1_769_853_600_000_000_000;
const DAY: u64 = 86_400_000_000_000;

/// One event a day from the 30th on, the second half a second after 10:00, and an audit stream.
fn days() -> Arc<FakeSnapshot> {
    let blocks: Vec<(u64, Vec<Vec<u8>>)> = [NOON - DAY, NOON + 500_000_000, NOON + DAY]
        .iter()
        .enumerate()
        .map(|(at, time)| {
            let due = ["2026-01-31", "2026-01-31", "soon"][at];
            (*time, vec![format!(r#"{{"due":"{due}","n":{at}}}"#).into_bytes()])
        })
        .collect();
    let table = |name| FakeTable::new(name, DataClass::NonPhi, &blocks);
    let mut snapshot = FakeSnapshot { tables: vec![Arc::new(table("t"))], audit: None };
    snapshot.audit = Some(Arc::new(table("_audit")));
    Arc::new(snapshot)
}

/// Timestamps compare with the usual forms of dates, as literals and parameters, in any part of a
/// statement.
#[test]
fn times_compare_with_dates() {
    let snapshot = days();
    for (condition, ids) in [
        ("timestamp > '2026-01-31'", "1,2"),
        ("timestamp > '20260131'", "1,2"),
        ("timestamp >= '2026-01-31T10:00:00Z'", "1,2"),
        ("timestamp > '2026-01-31 10:00'", "2"),
        ("timestamp >= '2026-01-31 10:00:00.400'", "1,2"),
        ("timestamp >= '2026-01-31 11:00:00.600+01:00'", "2"),
        ("timestamp < '2026-01-31T10:00:00.600Z'", "0,1"),
        ("timestamp = '2026-01-31T10:00:00Z'", "1"),
        ("timestamp <> '2026-01-31T10:00:00Z'", "0,2"),
        ("timestamp IN ('2026-01-31T10:00:00Z', '2026-02-01T10:00:00')", "1,2"),
        ("timestamp BETWEEN '2026-01-30' AND '2026-02-01'", "0,1"),
        ("timestamp NOT BETWEEN '2026-01-30' AND '2026-02-01'", "2"),
        ("'2026-01-31' < timestamp", "1,2"),
        ("t.timestamp > '2026-01-31'", "1,2"),
        ("\"timestamp\" > '2026-01-31'", "1,2"),
        ("(timestamp > '2026-01-31')", "1,2"),
        ("NOT (timestamp > '2026-01-31')", "0"),
        ("timestamp > '2026-02-01' OR id = 0", "0,2"),
        ("CASE WHEN timestamp > '2026-01-31' THEN 1 ELSE 0 END", "1,2"),
        ("timestamp + 3600 > '2026-01-31 10:30'", "1,2"),
        ("timestamp_ns > '2026-01-31T10:00:00Z'", "1,2"),
        ("timestamp_ns <= '2026-01-31T10:00:00.5Z'", "0,1"),
        ("timestamp > date('2026-02-01', '-1 day')", "1,2"),
        ("timestamp < nullif(data ->> '$.due', 'soon')", "0"),
        ("timestamp > '1769853599'", "1,2"),
        ("timestamp LIKE '17698%'", "1"),
        ("timestamp > 1769853600", "2"),
        ("date(timestamp) = '2026-01-31'", "1"),
        ("date(timestamp) IN ('2026-01-31', '2026-01-30')", "0,1"),
        ("date(timestamp_ns) = '2026-01-31'", "1"),
        ("datetime(timestamp) LIKE '2026-01%'", "0,1"),
        ("date(timestamp, 'unixepoch') = '2026-01-31'", "1"),
        ("strftime('%Y-%m', timestamp) = '2026-02'", "2"),
        ("strftime('%Y', timestamp) = 2026", "0,1,2"),
        ("unixepoch(timestamp) = timestamp", "0,1,2"),
        ("timestamp < datetime('now')", "0,1,2"),
        ("julianday('2026-02-01') - julianday(timestamp) > 1", "0"),
        ("datetime(timestamp) >= '2026-01-31T10:00:00Z'", "1,2"),
        ("datetime(timestamp) < '2026-01-31T11:00:00.5+01:00'", "0"),
        ("datetime(timestamp) BETWEEN '2026-01-31T00:00' AND '2026-01-31T23:00'", "1"),
        ("date(timestamp) >= '2026-01-31T00:00:00+00:00'", "1,2"),
        ("datetime(timestamp) > '2026-01-31'", "1,2"),
        ("(timestamp, id) > ('2026-01-31', 1)", "1,2"),
        ("substr(data, 1, 2) = '{\"'", "0,1,2"),
    ] {
        for table in ["t", "_audit"] {
            let condition = if table == "t" {
                condition.to_string()
            } else {
                condition.replace("t.", "_audit.")
            };
            let sql = format!("SELECT group_concat(id) FROM {table} WHERE {condition}");
            assert_eq!(value(&snapshot, &sql), text(ids), "{sql}");
            let sql = format!("SELECT group_concat(id) FROM {table} WHERE +({condition})");
            assert_eq!(value(&snapshot, &sql), text(ids), "{sql}");
        }
    }
    for sql in [
        "SELECT group_concat(id) FROM t WHERE timestamp > ?",
        "SELECT group_concat(id) FROM (SELECT id, timestamp AS at FROM t LIMIT 9) WHERE at > ?1",
        "WITH v AS MATERIALIZED (SELECT id, timestamp FROM t) SELECT group_concat(id) FROM v \
         WHERE timestamp > ?1",
        "SELECT group_concat(id) FILTER (WHERE timestamp > ?) FROM t",
        "SELECT group_concat(id) FROM (SELECT id, max(timestamp) AS last FROM t GROUP BY id \
         HAVING last > ?)",
    ] {
        for date in ["2026-01-31", "2026-01-31T09:00:00.123456+00:00"] {
            let found = query(&snapshot, sql, &[text(date)]);
            assert_eq!(found, Ok(vec![vec![text("1,2")]]), "{sql} {date}");
        }
    }
    // Result columns compare like conditions.
    for (sql, wanted) in [
        ("SELECT timestamp >= '2026-01-31T10:00:00.600Z' FROM t", [0, 0, 1]),
        ("SELECT id, timestamp < '2026-01-31T10:00:00.600Z' AS early FROM t", [1, 1, 0]),
        ("SELECT id, timestamp < '2026-01-31T10:00:00.600Z' early FROM t", [1, 1, 0]),
        ("SELECT data > 'z' late, id, data ->> '$.n' = '1' \"one\" FROM t", [0, 1, 0]),
        (
            "SELECT id, CASE WHEN timestamp < '2026-01-31T10:00:00.600Z' THEN 1 ELSE 0 END FROM t",
            [1, 1, 0],
        ),
    ] {
        let found: Vec<Value> =
            rows(&snapshot, sql).into_iter().filter_map(|mut row| row.pop()).collect();
        assert_eq!(found, wanted.map(Value::Int64), "{sql}");
    }
    let streams = "SELECT count(*) FROM _streams WHERE created < '1999-01-01' \
        AND last_timestamp > '2026-01-31'";
    assert_eq!(value(&snapshot, streams), Value::Int64(1));
}

/// A comparison with a malformed time, or with one that no timestamp can equal, fails and shows the
/// right form, never the parameter's value.
#[test]
fn malformed_times_are_refused() {
    let snapshot = days();
    for condition in [
        "timestamp > 'yesterday'",
        "timestamp > '31.01.2026'",
        "timestamp > '2026-02-30'",
        "timestamp = '2026-01-31'",
        "timestamp IN ('2026-01-31')",
        "timestamp LIKE '2026-01%'",
        "timestamp BETWEEN '2026-01-01' AND 'today'",
        "timestamp > x'00'",
        "timestamp > '2026'",
        "timestamp BETWEEN '202601' AND '202602'",
        "timestamp LIKE '2026%'",
        "timestamp = date('2026-01-31')",
        "timestamp = CURRENT_DATE",
    ] {
        let sql = format!("SELECT count(*) FROM t WHERE {condition}");
        let error = query(&snapshot, &sql, &[]).expect_err(&sql);
        assert_eq!(error.code, ErrorCode::QuerySyntax, "{sql}: {error}");
        assert!(error.detail.contains("2026-01"), "{sql}: {error}");
    }
    let sql = "SELECT count(*) FROM t WHERE id > ? AND timestamp > ?";
    let error = query(&snapshot, sql, &[Value::Int64(0), text("secret")]).unwrap_err();
    assert_eq!((error.code, error.value), (ErrorCode::InvalidArgument, 2), "{error}");
    assert!(!error.detail.contains("secret"), "{error}");
    // A statement may give the name another meaning.
    for sql in [
        "WITH v AS (SELECT data ->> '$.due' AS timestamp FROM t WHERE id < 2) \
         SELECT count(*) FROM v WHERE timestamp > 'a'",
        "WITH v(timestamp) AS (SELECT 'b') SELECT count(*) - 1 FROM v WHERE timestamp > 'a'",
    ] {
        assert_eq!(value(&snapshot, sql), Value::Int64(0), "{sql}");
    }
}

/// A number or text in JSON equals the same number or text in the statement. Two texts compare as
/// texts.
#[test]
fn json_values_compare_with_numbers_and_texts() {
    let events: Vec<Vec<u8>> = [
        r#"{"v": 7}"#,
        r#"{"v": "7"}"#,
        r#"{"v": "007"}"#,
        r#"{"v": 7.5}"#,
        r#"{"v": "7.50"}"#,
        r#"{"v": "abc"}"#,
        r#"{"v": null}"#,
        r#"{"v": "20"}"#,
        r#"{"v": 20}"#,
        r#"{"v": true}"#,
    ]
    .iter()
    .map(|event| event.as_bytes().to_vec())
    .collect();
    let snapshot =
        FakeSnapshot::of(vec![FakeTable::new("t", DataClass::NonPhi, &[(NOON, events)])]);
    let (seven, word, half) = (Value::Int64(7), text("7"), Value::Float64(7.5));
    for (condition, param, ids) in [
        ("data ->> '$.v' = ?", &seven, "0,1,2"),
        ("data ->> '$.v' = ?", &word, "0,1"),
        ("data ->> '$.v' = ?", &half, "3,4"),
        ("? = data ->> '$.v'", &seven, "0,1,2"),
        ("? = data ->> '$.v'", &word, "0,1"),
        ("json_extract(data, '$.v') = ?", &word, "0,1"),
        ("data ->> '$.v' IN (?, 99)", &seven, "0,1,2"),
        ("data ->> '$.v' IN (?, 'abc')", &word, "0,1,5"),
        ("data ->> '$.v' IN (?, 20)", &word, "0,1,7,8"),
        ("CASE data ->> '$.v' WHEN ? THEN 1 END", &word, "0,1"),
        ("? IN (SELECT t.data ->> '$.v')", &seven, "0,1,2"),
        ("data ->> '$.v' IN (SELECT ? WHERE id <> 1)", &seven, "0,2"),
        ("id <> 5 AND data ->> '$.v' < ?", &half, "0,1,2,9"),
        ("id <> 5 AND data ->> '$.v' BETWEEN ? AND 10", &seven, "0,1,2,3,4"),
        ("id IN (0, 1, 3, 4, 8) AND data ->> '$.v' BETWEEN ? AND '8'", &word, "0,1,3,4"),
        ("data ->> '$.v' >= ? AND data ->> '$.v' < 100 AND id <> 5", &seven, "0,1,2,3,4,7,8"),
        ("data ->> '$.v' = 'abc' OR data ->> '$.v' = ?", &half, "3,4,5"),
        ("CASE data ->> '$.v' WHEN 7 THEN ? END", &seven, "0,1,2"),
        ("data ->> '$.v' > ? * 2 AND id <> 5", &seven, "7,8"),
        ("10 + ? > data ->> '$.v' AND id <> 5", &seven, "0,1,2,3,4,9"),
        ("data ->> '$.v' > ? - (SELECT avg(id) FROM t) AND id <> 5", &seven, "0,1,2,3,4,7,8"),
        ("data ->> '$.v' > (SELECT max(id) FROM t) AND ? = 7 AND id <> 5", &seven, "7,8"),
        ("data ->> '$.v' IN (? + 0, 99)", &seven, "0,1,2"),
        ("data ->> '$.v' BETWEEN ? - 1 AND 7 + 1 AND id <> 5", &seven, "0,1,2,3,4"),
        ("data ->> '$.v' IS ?", &word, "0,1"),
        ("data ->> '$.v' IS NOT DISTINCT FROM ?", &word, "0,1"),
        ("data ->> '$.v' IS NOT ?", &word, "2,3,4,5,6,7,8,9"),
        ("data ->> '$.v' IS DISTINCT FROM ?", &word, "2,3,4,5,6,7,8,9"),
        ("data ->> '$.v' IN (SELECT value FROM json_each(?))", &text("[7]"), "0,1,2"),
        ("data ->> '$.v' IN (SELECT value FROM json_each(?))", &text("[\"7\"]"), "0,1"),
        ("data ->> '$.v' IN (SELECT value FROM json_each(?))", &text("[\"abc\",20]"), "5,7,8"),
        ("id < 5 AND data ->> '$.v' NOT IN (SELECT value FROM json_each(?))", &text("[7]"), "3,4"),
        ("data ->> '$.v' = ?", &text("abc"), "5"),
        ("data ->> '$.v' = ?", &Value::Bytes(b"abc".to_vec()), ""),
        ("data ->> '$.v' = ?", &Value::Bool(true), "9"),
        ("data ->> '$.v' IS ?", &Value::Null, "6"),
        ("data ->> '$.v' IS ?", &seven, "0,1,2"),
    ] {
        let sql = format!("SELECT ifnull(group_concat(id), '') FROM t WHERE {condition}");
        let found = query(&snapshot, &sql, std::slice::from_ref(param));
        assert_eq!(found, Ok(vec![vec![text(ids)]]), "{sql} {param:?}");
    }
    for (sql, wanted) in [
        // Through column names of subqueries as well.
        (
            "SELECT group_concat(id) FROM (SELECT id, data ->> '$.v' AS v FROM t) WHERE v = 7",
            "0,1,2",
        ),
        (
            "SELECT group_concat(id) FROM (SELECT id, data ->> '$.v' AS v FROM t) WHERE v = '7'",
            "0,1",
        ),
        ("SELECT group_concat(t.id) FROM t, json_each(data) WHERE value = 7", "0,1,2"),
        (
            "SELECT group_concat(b.id) FROM t a JOIN t b ON a.data ->> '$.v' = b.data ->> '$.v' \
             WHERE a.id = 0",
            "0,1,2",
        ),
        ("SELECT group_concat(data ->> '$.v' = 7, '') FROM t WHERE id < 6", "111000"),
    ] {
        assert_eq!(value(&snapshot, sql), text(wanted), "{sql}");
    }
}

/// `data` equals both the text and the bytes that were appended.
#[test]
fn data_equals_its_text() {
    let events = vec![b"a".to_vec(), b"b".to_vec(), b"7".to_vec(), vec![0xff]];
    let snapshot =
        FakeSnapshot::of(vec![FakeTable::new("t", DataClass::NonPhi, &[(NOON, events)])]);
    for (condition, param, ids) in [
        ("data = ?", text("a"), "0"),
        ("data = ?", Value::Bytes(b"a".to_vec()), "0"),
        ("data <> ?", text("a"), "1,2,3"),
        ("data IN (?, 'b')", text("a"), "0,1"),
        ("data = ?", Value::Int64(7), "2"),
        ("data > ?", text("a"), "1,3"),
        ("data = ? || ''", text("a"), "0"),
        ("data = text AND text <> ?", text("a"), "1,2"),
        ("data BETWEEN 'a' AND ?", text("b"), "0,1"),
    ] {
        let sql = format!("SELECT group_concat(id) FROM t WHERE {condition}");
        assert_eq!(query(&snapshot, &sql, &[param]), Ok(vec![vec![text(ids)]]), "{sql}");
    }
}

/// Column names and error positions are those of the original statement.
#[test]
fn column_names_and_error_positions_are_original() {
    let snapshot = days();
    let names = |sql: &str| -> Vec<String> {
        let snapshot = Arc::clone(&snapshot) as Arc<dyn kimberlite_engine::sql::Snapshot>;
        let limits = kimberlite_engine::sql::QueryLimits::default();
        let prepared = kimberlite_engine::sql::prepare(snapshot, sql, &[], &limits).expect(sql);
        prepared.columns().iter().map(|column| column.name.clone()).collect()
    };
    let sql = "SELECT data ->> '$.n' = '7', timestamp  >'2026-01-31', json_group_array(data), \
               timestamp > '2026-01-31 10:00:00.5', id = 5 AS five FROM t";
    let wanted = [
        "data ->> '$.n' = '7'",
        "timestamp  >'2026-01-31'",
        "json_group_array(data)",
        "timestamp > '2026-01-31 10:00:00.5'",
        "five",
    ];
    assert_eq!(names(sql), wanted);
    for name in [
        "data ->> '$.n'",
        "t.data->>'n'",
        "data ->> '$.n' || 'x'",
        "SUM(data ->> '$.n')",
        "data ->> '$.n' > 5",
        "7 = data ->> '$.n'",
        "data ->> '$.n' /*kept*/ + 1",
        "data",
    ] {
        assert_eq!(names(&format!("SELECT {name} FROM t")), [name]);
        assert_eq!(names(&format!("SELECT 1, {name}, 2 FROM t")), ["1", name, "2"]);
    }
    let sql = "SELECT nothing FROM t WHERE timestamp > '2026-01-31'";
    let error = query(&snapshot, sql, &[]).unwrap_err();
    assert_eq!((error.code, error.value), (ErrorCode::QuerySyntax, 7), "{error}");
    assert!(!error.detail.contains("kimberlite"), "{error}");
}

/// A statement with a hundred thousand brackets or comparisons fails; one with a long list works.
#[test] // slow
fn long_statements_are_parsed_fast() {
    let snapshot = days();
    for sql in [
        format!("SELECT {}1{} = 2", "(".repeat(400_000), ")".repeat(400_000)),
        format!("SELECT {}", "(1 = ".repeat(200_000)),
        format!("SELECT {}1{}", "(1 = ".repeat(150_000), ")".repeat(150_000)),
        format!("SELECT {}", "1 a ".repeat(200_000)),
        format!("SELECT 1{}", " = 1".repeat(200_000)),
        format!("SELECT {}1", "CASE WHEN 1 = ".repeat(60_000)),
    ] {
        assert!(query(&snapshot, &sql, &[]).is_err(), "{}", &sql[..20]);
    }
    let list: Vec<String> = (0..60_000).map(|number| format!("'{number}'")).collect();
    let sql =
        format!("SELECT group_concat(id) FROM t WHERE data ->> '$.n' IN ({})", list.join(","));
    assert_eq!(rows(&snapshot, &sql), [[text("0,1,2")]]);
}
