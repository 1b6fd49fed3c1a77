//! Groups that a table forms itself, by type, subject or a JSON path, with the same result as
//! SQLite's sorting.

use std::sync::Arc;

use kimberlite_engine::sql::{QueryLimits, TemporarySpace, prepare};
use kimberlite_wire::{DataClass, ErrorCode, EventBatch, NewEvent, Value};

use crate::sql_index::Random;
use crate::sql_support::{FakeSnapshot, FakeTable, query, query_within, rows, without_timeout};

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

/// Groups are complete if there are many, if their values cannot be counted, and if a statement
/// needs more of their rows.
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

/// Counting gives SQLite's groups in SQLite's order, and the row id is never that of another row.
#[test]
fn strict_json_is_counted() {
    let snapshot = snapshot(&events()[..500]);
    for rest in [
        "GROUP BY 1",
        "GROUP BY 1 ORDER BY 1 DESC",
        "WHERE rowid % 17 = 0 GROUP BY 1",
        "GROUP BY 1 ORDER BY min(rowid)",
    ] {
        let counted = format!("SELECT data ->> 's', count(*) FROM j {rest}");
        let sorted = format!("SELECT +(data ->> 's'), count(*) FROM j {rest}");
        assert_eq!(sorts(&snapshot, &counted), rest.contains("rowid"), "{counted}");
        assert!(sorts(&snapshot, &sorted), "{sorted}");
        assert_eq!(rows(&snapshot, &counted), rows(&snapshot, &sorted), "{counted}");
    }
}

/// The stream `t`, with blocks of one to three events. Some subjects and types are missing, and
/// some differ only in ways that a collation or an affinity ignores.
fn with_attributes(blocks: u64, subjects: usize, note_bytes: usize) -> Arc<FakeSnapshot> {
    let mut random = Random(7);
    let mut table = FakeTable::new("t", DataClass::NonPhi, &[]);
    for second in 0..blocks {
        let mut events = Vec::new();
        for _ in 0..=random.below(3) {
            let data = format!(r#"{{"n":{},"note":"{:note_bytes$}"}}"#, random.below(100), "");
            let mut event = NewEvent::new(if random.below(50) == 0 { "Ghost" } else { &*data });
            if random.below(9) > 0 {
                event = event.event_type(random.of(&["paid", "Paid", "paid ", "open", "é"]));
            }
            event = match random.below(9) {
                0 => event,
                1 => event.subject(random.of(&["7", "07", "p", "P", "p ", "zoë"])),
                _ => event.subject(format!("p/{}", random.below(subjects))),
            };
            events.push(event);
        }
        let batch = EventBatch::from_events(&events).unwrap();
        table.push_block(TIME + second / 4 * 1_000_000_000, batch.count(), batch.payload());
    }
    FakeSnapshot::of(vec![table])
}

/// Statements that the table groups. With `+id` in place of `$id`, SQLite has to sort.
const GROUPED: [&str; 12] = [
    "SELECT type, count(*) FROM t WHERE $id >= 0 GROUP BY type",
    "SELECT subject, max(id), data FROM t WHERE $id >= 0 GROUP BY 1 ORDER BY 1 DESC",
    "SELECT subject AS s, type, group_concat(id), sum(data ->> 'n') FROM t WHERE $id > 9 \
     GROUP BY s",
    "SELECT count(DISTINCT type), min(timestamp) FROM t WHERE $id < 300 GROUP BY subject",
    "SELECT subject, count(*) FROM t WHERE $id >= 0 AND type = 'paid' GROUP BY subject",
    "SELECT type, max(id) FROM t WHERE $id >= 0 AND subject IN ('7', 'p', 'p/3') GROUP BY type",
    "SELECT subject FROM t WHERE $id >= 0 AND subject IS NOT NULL GROUP BY 1 HAVING count(*) > 2",
    "SELECT type, count(*) FROM t WHERE $id < 0 GROUP BY type",
    "SELECT id, text FROM t WHERE id IN (SELECT max(id) FROM t WHERE $id >= 0 GROUP BY subject)",
    "SELECT * FROM (SELECT id, data, row_number() OVER (PARTITION BY subject ORDER BY id DESC) \
     AS n FROM t WHERE $id >= 0) WHERE n = 1",
    "SELECT id, lag(id) OVER (PARTITION BY type ORDER BY timestamp) FROM t WHERE $id >= 0",
    "SELECT id, count(*) OVER w FROM t WHERE $id >= 0 WINDOW w AS (PARTITION BY subject)",
];

fn uses_sorter(snapshot: &Arc<FakeSnapshot>, sql: &str) -> bool {
    let plan = rows(snapshot, &format!("EXPLAIN QUERY PLAN {sql}"));
    plan.iter().any(|row| matches!(&row[3], Value::String(step) if step.ends_with(" BY")))
}

/// Groups and partitions by type or subject need no sorter, and have the same rows in the same
/// order as with it.
#[test]
fn attribute_groups_match_sorted_ones() {
    let snapshot = with_attributes(200, 30, 0);
    for template in GROUPED {
        let grouped = template.replace("$id", "id");
        let sorted = template.replace("$id", "+id");
        assert!(!uses_sorter(&snapshot, &grouped), "{grouped}");
        assert!(uses_sorter(&snapshot, &sorted), "{sorted}");
        assert_eq!(rows(&snapshot, &grouped), rows(&snapshot, &sorted), "{grouped}");
    }
}

/// SQLite sorts if the table would copy rows that a condition excludes, or cannot supply the order
/// or the row ids.
#[test]
fn attributes_are_otherwise_sorted() {
    let snapshot = with_attributes(10, 30, 0);
    for sql in [
        "SELECT subject, count(*) FROM t WHERE data ->> 'n' = 7 GROUP BY subject",
        "SELECT subject, max(rowid) FROM t GROUP BY subject",
        "SELECT subject, count(*) FROM t GROUP BY subject COLLATE NOCASE",
        "SELECT subject, count(*) FROM t GROUP BY subject, type",
        "SELECT row_number() OVER (PARTITION BY subject ORDER BY timestamp DESC) FROM t",
        "SELECT id FROM t ORDER BY subject LIMIT 3",
    ] {
        assert!(uses_sorter(&snapshot, sql), "{sql}");
    }
}

/// Groups that exceed the query's memory continue in a temporary file, and keep their order.
#[test] // slow
fn large_groups_go_to_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let space = TemporarySpace::new(folder.path(), 1 << 30);
    let snapshot = with_attributes(5_000, 2_000, 400);
    let in_memory = QueryLimits { memory_bytes: 3 << 20, ..without_timeout() };
    let with_file = QueryLimits { temporary: Some(space.clone()), ..in_memory.clone() };
    for order in ["", "DESC"] {
        let sql = |id: &str| {
            format!(
                "SELECT subject, group_concat(id), max(data) FROM t WHERE {id} >= 0 \
                 GROUP BY subject ORDER BY subject {order}"
            )
        };
        let grouped = query_within(&snapshot, &sql("id"), &[], &with_file).unwrap();
        assert!(grouped == rows(&snapshot, &sql("+id")), "{order}");
        assert_eq!(space.used(), 0);
        let error = query_within(&snapshot, &sql("id"), &[], &in_memory).unwrap_err();
        assert_eq!(error.code, ErrorCode::LimitExceeded, "{error}");
    }
}

/// An invalid value is traced to its event, although the group has only a copy of it.
#[test]
fn errors_in_groups_name_their_event() {
    let mut table = FakeTable::new("t", DataClass::NonPhi, &[]);
    for (subject, amount) in [("b", "1"), ("a", "2"), ("b", r#""n/a""#), ("a", "4")] {
        let event = NewEvent::new(format!(r#"{{"n":{amount}}}"#)).subject(subject);
        let batch = EventBatch::from_events([event]).unwrap();
        table.push_block(TIME, batch.count(), batch.payload());
    }
    let sql = "SELECT subject, sum(data ->> 'n') FROM t GROUP BY subject";
    let error = query(&FakeSnapshot::of(vec![table]), sql, &[]).unwrap_err();
    assert!(error.detail.contains("at offset 2 "), "{error}");
}
