//! `DESCRIBE` returns the names and types of a query's columns.

use kimberlite_wire::{DataClass, ErrorCode, QueryRequest, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, query, rows};
use crate::support::{memory, writer};

/// A type follows the expression through aliases and subqueries, whatever the column is called.
#[test]
fn types_follow_expressions() {
    let snapshot = FakeSnapshot::of(vec![FakeTable::numbered("t", DataClass::Phi, 3)]);
    for (expression, expected) in [
        ("timestamp", Some("timestamp")),
        ("max(timestamp) + 60", Some("timestamp")),
        ("timestamp_ns", Some("timestamp_ns")),
        ("max(timestamp) - min(timestamp)", Some("number")),
        ("time / 3600 * 3600", Some("timestamp")),
        ("60 * floor(time / 60.0) + 60", Some("timestamp")),
        ("max(time - time % 60)", Some("timestamp")),
        ("(SELECT time_ns / 1000 * 1000 FROM t)", Some("timestamp_ns")),
        ("time / 3600", Some("number")),
        ("time / 3600 * 60", Some("number")),
        ("time * 1", Some("number")),
        ("(timestamp - time) / 60 * 60", Some("number")),
        ("time - time / 60 * 60", Some("number")),
        ("sum(time / 60 * 60)", Some("number")),
        ("CAST(time / 60 * 60 AS TEXT)", Some("text")),
        ("(SELECT count(*) FROM t UNION ALL SELECT max(time) FROM t)", Some("number")),
        ("iif(id, count(*), max(time))", Some("number")),
        ("coalesce(max(time) - min(time), max(time))", Some("number")),
        ("CASE WHEN id THEN time ELSE 0 END", Some("number")),
        ("avg(coalesce(time, 0)) + 60", Some("number")),
        ("lag(time, 1, 0) OVER ()", Some("number")),
        ("iif(id, time, time_ns)", Some("timestamp_ns")),
        ("coalesce(time, '2026-01-01')", Some("timestamp")),
        ("max(time, date('now'))", Some("timestamp")),
        ("coalesce(time, 'never')", None),
        ("coalesce(id, -1)", Some("integer")),
        ("coalesce(id, 0.5)", Some("number")),
        ("sum(CASE WHEN id THEN 1 ELSE 0 END)", Some("integer")),
        ("CAST(time AS REAL)", Some("number")),
        ("time - 1700000000", Some("number")),
        ("time_ns - 1700000000 * 1000000000", Some("number")),
        ("time - unixepoch('2024-10-04')", Some("number")),
        ("86400 - time", Some("number")),
        ("CAST(time AS INTEGER)", Some("integer")),
        ("CAST(time / 60 * 60 AS INTEGER)", Some("integer")),
        ("time - 365 * 86400", Some("timestamp")),
        ("time - (20 * 365 + 5) * 86400", Some("timestamp")),
        ("7 * 86400 + time", Some("timestamp")),
        ("CAST(time / 60.0 AS INTEGER) * 60", Some("timestamp")),
        ("CASE id WHEN 0 THEN time WHEN 1 THEN NULL ELSE unixepoch() END", Some("timestamp")),
        ("iif(id, time / 60 * 60, timestamp)", Some("timestamp")),
        ("lag(time, 2) OVER ()", Some("timestamp")),
        ("round(avg(time), 1)", Some("timestamp")),
        ("(SELECT NULL UNION ALL SELECT time FROM t)", Some("timestamp")),
        ("(SELECT timestamp FROM t FULL JOIN t u USING (timestamp))", Some("timestamp")),
        ("time_ns - 60 * 1000000000", Some("timestamp_ns")),
        ("time_ns - 1000000000", Some("timestamp_ns")),
        ("date(timestamp)", Some("date")),
        ("datetime(timestamp)", Some("datetime")),
        ("id", Some("integer")),
        ("count(*)", Some("integer")),
        ("time / (60 * 60) * 3600", Some("timestamp")),
        ("time - timestamp % 60", Some("timestamp")),
        ("time - (time - timestamp) / 2", Some("timestamp")),
        ("time + id", Some("timestamp")),
        ("time - id", Some("number")),
        ("time + time / 60", Some("number")),
        ("subject", Some("text")),
        ("lower(subject)", Some("text")),
        ("coalesce(subject, '')", Some("text")),
        ("coalesce(subject, 0)", None),
        ("data", Some("blob")),
        ("iif(id, data, 1)", None),
        ("data ->> 'timestamp'", None),
    ] {
        let inner = format!("SELECT {expression} AS \"it's\" FROM t");
        let expected = expected.map_or(Value::Null, |name| Value::String(name.into()));
        for sql in [format!("describe {inner}"), format!("DESCRIBE SELECT * FROM ({inner});")] {
            let row = [Value::String("it's".into()), expected.clone()];
            assert_eq!(rows(&snapshot, &sql), [row], "{sql}");
        }
    }
}

/// It takes the query's parameters without running it, and rejects anything but a query.
#[test]
fn the_query_is_resolved_but_not_run() {
    let snapshot = FakeSnapshot::of(vec![FakeTable::numbered("t", DataClass::Phi, 3)]);
    let (sql, params) = ("SELECT id, abs(?) FROM t", [Value::Int64(i64::MIN)]);
    assert_eq!(query(&snapshot, sql, &params).unwrap_err().code, ErrorCode::QueryExecution);
    assert_eq!(query(&snapshot, &format!("DESCRIBE {sql}"), &params).unwrap().len(), 2);
    let wide = format!("DESCRIBE SELECT {} FROM t", ["id"; 600].join(", "));
    assert_eq!(rows(&snapshot, &wide).len(), 600);
    for rest in ["", "t", "DELETE FROM t", "SELECT missing FROM t", "DESCRIBE SELECT 1"] {
        let error = query(&snapshot, &format!("DESCRIBE {rest}"), &[]).unwrap_err();
        assert_eq!(error.code, ErrorCode::QuerySyntax, "{rest}");
    }
}

/// A cached description does not outlive the parameters that its types depend on.
#[test]
fn parameters_are_constants() {
    let client = writer(&memory());
    for (factor, expected) in [(60, "timestamp"), (30, "number")] {
        let sql = "DESCRIBE SELECT unixepoch() / 60 * ?".into();
        let request =
            QueryRequest { sql, params: vec![Value::Int64(factor)], ..Default::default() };
        assert_eq!(client.ask(request).unwrap().rows[0][1], Value::String(expected.into()));
    }
}
