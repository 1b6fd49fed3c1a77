//! GROUP BY a JSON path: counted in one pass if the statement needs nothing else of the rows, with
//! the same result as SQLite's sorting.

use std::sync::Arc;

use kimberlite_engine::sql::{QueryLimits, prepare};
use kimberlite_wire::{DataClass, Value};

use crate::sql_support::{FakeSnapshot, FakeTable, rows};

const TIME: u64 = 1_700_000_000_000_000_000;

/// Events in blocks of ten, a second apart.
fn snapshot(events: &[String]) -> Arc<FakeSnapshot> {
    let blocks: Vec<(u64, Vec<Vec<u8>>)> = (0..)
        .zip(events.chunks(10))
        .map(|(second, events)| {
            let events = events.iter().map(|event| event.clone().into_bytes()).collect();
            (TIME + second * 1_000_000_000, events)
        })
        .collect();
    FakeSnapshot::of(vec![FakeTable::new("j", DataClass::NonPhi, &blocks)])
}

/// One value in several notations, values of every type, and events without the key.
fn events() -> Vec<String> {
    let values = [
        r#""open""#,
        r#""paid""#,
        r#""\u006fpen""#,
        "1",
        "1.0",
        "true",
        "false",
        "null",
        "0",
        "2.5",
        "-7",
        "[1, 2]",
        r#""[1,2]""#,
        r#"{"a":"b"}"#,
        r#""""#,
        "1e400",
        r#""Open""#,
    ];
    let mut events: Vec<String> =
        (0..500).map(|n| format!(r#"{{"n":{n},"s":{}}}"#, values[n * 7 % values.len()])).collect();
    events.extend(["{}", "[]", "Ghost", "", "7"].map(str::to_string));
    events
}

/// Whether SQLite sorts the rows of a statement.
fn sorts(snapshot: &Arc<FakeSnapshot>, sql: &str) -> bool {
    let plan = rows(snapshot, &format!("EXPLAIN QUERY PLAN {sql}"));
    plan.iter().any(|row| matches!(&row[3], Value::String(step) if step.contains("GROUP BY")))
}

/// Each statement returns the same rows in the same order as one that SQLite sorts.
#[test]
fn counted_groups_match_sorted_ones() {
    let snapshot = snapshot(&events());
    for (counted, sorted) in [
        (
            "SELECT data ->> '$.s' AS s, COUNT(*) FROM j GROUP BY s",
            "SELECT s, COUNT(*) FROM all GROUP BY s",
        ),
        (
            "SELECT data ->> 's', COUNT(*) FROM j GROUP BY 1",
            "SELECT s, COUNT(*) FROM all GROUP BY s",
        ),
        (
            "SELECT COUNT(*) AS c, x.data ->> '$.s' state FROM j AS x GROUP BY 2 HAVING c > 20 ORDER BY c, 2 LIMIT 9",
            "SELECT COUNT(*) AS c, s FROM all GROUP BY s HAVING c > 20 ORDER BY c, s LIMIT 9",
        ),
        (
            "SELECT data ->> '$.s' AS s, count(data ->> '$.s') FROM j GROUP BY s ORDER BY s DESC",
            "SELECT s, count(s) FROM all GROUP BY s ORDER BY s DESC",
        ),
        (
            "SELECT COUNT(*) FROM j WHERE timestamp >= '2023-11-14T22:13:30Z' AND id BETWEEN 110 AND 300 GROUP BY data ->> '$.s';",
            "SELECT COUNT(*) FROM all WHERE timestamp >= 1700000010 AND id BETWEEN 110 AND 300 GROUP BY s",
        ),
        (
            "SELECT data ->> '$.s' AS s FROM j WHERE id > 600 GROUP BY s",
            "SELECT s FROM all WHERE id > 600",
        ),
    ] {
        let sorted = sorted.replace("all", "(SELECT data ->> '$.s' AS s, id, timestamp FROM j)");
        assert!(!sorts(&snapshot, counted), "{counted}");
        assert_eq!(rows(&snapshot, counted), rows(&snapshot, &sorted), "{counted}");
    }
}

/// SQLite sorts the rows if a statement needs more of them or their values cannot be counted.
#[test]
fn other_statements_are_sorted() {
    let long: Vec<String> = (0..10_500).map(|n| format!(r#"{{"s":{}}}"#, n % 10_400)).collect();
    let half: Vec<String> =
        [r#"{"s":"a"}"#, r#"{"s":"\ud800"}"#].repeat(7).iter().map(|e| (*e).to_string()).collect();
    for (events, groups) in [(&long, 10_400), (&half, 2)] {
        let snapshot = snapshot(events);
        let found = rows(&snapshot, "SELECT data ->> '$.s' AS s, COUNT(*) FROM j GROUP BY s");
        assert_eq!(found.len(), groups);
        let last =
            rows(&snapshot, "SELECT data ->> '$.s' AS s, COUNT(*), MAX(id) FROM j GROUP BY s");
        assert_eq!(last.len(), groups);
    }
    let snapshot = snapshot(&events());
    for (condition, sorted) in [
        ("id < 400 AND id % 2 = 0", "+id < 400 AND +id % 2 = 0"),
        ("id IN (3, 5, 400, 11)", "+id IN (3, 5, 400, 11)"),
        (
            "id = 3 OR id = 9 OR id > 480 OR timestamp = 1700000003",
            "+id IN (3, 9) OR +id > 480 OR +timestamp = 1700000003",
        ),
    ] {
        let ask = |condition| {
            format!("SELECT data ->> '$.s' AS s, COUNT(*) FROM j WHERE {condition} GROUP BY s")
        };
        let reference =
            ask(sorted).replace("data ->> '$.s' AS s", "json_extract(data, '$.s') AS s");
        assert_eq!(rows(&snapshot, &ask(condition)), rows(&snapshot, &reference), "{condition}");
    }
}

/// A column without an alias is named by its original text.
#[test]
fn column_names_are_original() {
    let snapshot = snapshot(&events());
    let sql = r#"SELECT x."data" ->> '$.s', COUNT(*) FROM j x GROUP BY 1"#;
    let prepared = prepare(snapshot, sql, &[], &QueryLimits::default()).unwrap();
    let names: Vec<&str> = prepared.columns().iter().map(|column| &*column.name).collect();
    assert_eq!(names, [r#"x."data" ->> '$.s'"#, "COUNT(*)"]);
    assert!(prepared.columns().iter().all(|column| column.declared_type.is_empty()));
}
