//! Attributes as hidden columns, whose names give way to those that a statement has of its own.

use std::sync::Arc;

use kimberlite_engine::sql::{QueryLimits, Snapshot, prepare};
use kimberlite_wire::{
    AtKind, Attribute, DataClass, Error, ErrorCode, EventBatch, NewEvent, QueryRequest, Value,
};

use crate::sql_support::{FakeSnapshot, FakeTable, integers, query, query_within};

const SECOND: i64 = 1_000_000_000;
/// 2026-01-31T10:30:00Z
const MORNING: i64 = 1_769_855_400 * SECOND;

fn table(name: &str, blocks: &[Vec<NewEvent>]) -> FakeTable {
    let mut table = FakeTable::new(name, DataClass::NonPhi, &[]);
    for events in blocks {
        let batch = EventBatch::from_events(events).unwrap();
        table.push_block(MORNING.cast_unsigned(), batch.count(), batch.payload());
    }
    table
}

/// The data of `visits` has members with the names of attributes, and other values than theirs.
fn snapshot() -> Arc<FakeSnapshot> {
    let visit = |kind: &str, time: &str| {
        NewEvent::new(format!(r#"{{"type":"{kind}","subject":"x","time":"{time}"}}"#))
    };
    let visits = [
        vec![visit("a", "10:30")],
        vec![
            visit("a", "soon")
                .event_type("created")
                .subject("p/7")
                .event_id("e-1")
                .time_ns(MORNING + 250_000_001)
                .metadata(r#"{"n": "7", "tags": [1, 2]}"#),
            visit("b", "2026").event_type("closed").subject("p/7").time_ns(-1),
            visit("b", "7").event_type("created").subject("Zoë").time_ns(14 * 86_400 * SECOND),
        ],
        vec![visit("b", "late").event_type("closed")],
    ];
    let labs = [vec![NewEvent::new("1").subject("Zoë"), NewEvent::new("2").subject("p/9")]];
    let metadata = [vec![NewEvent::new("m").metadata("{}")]];
    FakeSnapshot::of(vec![
        table("visits", &visits),
        table("labs", &labs),
        table("metadata", &metadata),
    ])
}

/// Rows as `a b; c d`.
fn shown(rows: &[Vec<Value>]) -> String {
    let cell = |value: &Value| match value {
        Value::Null => "-".to_string(),
        Value::Int64(number) => number.to_string(),
        Value::String(text) => text.clone(),
        other => format!("{other:?}"),
    };
    let row = |row: &Vec<Value>| row.iter().map(cell).collect::<Vec<_>>().join(" ");
    rows.iter().map(row).collect::<Vec<_>>().join("; ")
}

fn check(cases: &[(&str, &str)]) {
    let snapshot = snapshot();
    let answer = |sql| query(&snapshot, sql, &[]).map_or_else(|e| e.to_string(), |r| shown(&r));
    let answers = cases.iter().map(|(sql, expected)| (sql, expected, answer(sql)));
    let wrong: Vec<_> = answers.filter(|(_, expected, found)| *expected != found).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The ids of the visits that fulfil a condition.
fn matching(condition: &str, params: &[Value]) -> Result<String, Error> {
    let sql = format!("SELECT id FROM visits WHERE {condition}");
    query(&snapshot(), &sql, params).map(|rows| shown(&rows))
}

fn text(text: &str) -> Value {
    Value::String(text.to_string())
}

#[test]
fn attributes_are_columns() {
    check(&[
        (
            "SELECT type, subject, event_id, time, time_ns, metadata FROM visits WHERE id < 3",
            "- - - - - -; created p/7 e-1 1769855400 1769855400250000001 \
             {\"n\": \"7\", \"tags\": [1, 2]}; closed p/7 - -1 -1 -",
        ),
        ("SELECT type FROM visits ORDER BY id DESC", "closed; created; closed; created; -"),
        (
            "SELECT [Type], \"SUBJECT\", main.visits.`time` FROM visits WHERE id = 2",
            "closed p/7 -1",
        ),
        ("SELECT type, count(*) FROM visits GROUP BY type", "- 1; closed 2; created 2"),
        (
            "SELECT data ->> 'type', count(*) FROM visits WHERE subject = 'p/7' GROUP BY 1",
            "a 1; b 1",
        ),
        ("SELECT data ->> 'type', count(subject) FROM visits GROUP BY 1", "a 1; b 2"),
        ("SELECT count(*) FROM visits WHERE type IN ('closed', 'x')", "2"),
        ("SELECT id FROM visits WHERE type IS DISTINCT FROM 'closed'", "0; 1; 3"),
        ("SELECT id, subject FROM visits WHERE time NOTNULL ORDER BY time", "2 p/7; 3 Zoë; 1 p/7"),
        ("SELECT id FROM visits WHERE metadata ->> '$.n' = 7", "1"),
        ("SELECT sum(value) FROM visits, json_each(metadata, '$.tags')", "3"),
        ("SELECT json_array_length(metadata, '$.tags') FROM visits WHERE id < 2", "-; 2"),
        ("SELECT v.id, l.id FROM visits v JOIN labs l ON v.subject = l.subject", "3 0"),
        (
            "SELECT subject, type FROM (SELECT subject, type FROM visits) WHERE type > 'cr'",
            "p/7 created; Zoë created",
        ),
        ("SELECT subject, visits.id FROM visits JOIN labs USING (subject)", "Zoë 3"),
        ("SELECT l.id, v.type FROM labs l LEFT JOIN visits v USING (subject)", "0 created; 1 -"),
        (
            "SELECT * FROM (SELECT subject FROM visits) NATURAL JOIN (SELECT subject FROM labs)",
            "Zoë",
        ),
        (
            "SELECT subject FROM labs UNION SELECT subject FROM visits ORDER BY subject DESC",
            "p/9; p/7; Zoë; -",
        ),
        (
            "WITH l AS (SELECT subject FROM labs) SELECT subject FROM l \
             WHERE EXISTS (SELECT 1 FROM visits WHERE subject = l.subject)",
            "Zoë",
        ),
        ("SELECT metadata.metadata FROM labs, metadata WHERE labs.subject = 'p/9'", "{}"),
        ("SELECT metadata FROM (main.metadata)", "{}"),
        ("WITH type AS (SELECT type FROM visits) SELECT count(type) FROM type", "4"),
        (
            "SELECT count(time) OVER (time ROWS 1 PRECEDING) FROM visits \
             WINDOW time AS (ORDER BY id)",
            "0; 1; 2; 2; 1",
        ),
    ]);
}

/// Scans in both directions and lookups find each event's own values, in more blocks than are
/// loaded at once, and with more types than a block refers back to.
#[test]
fn every_event_has_its_own_values() {
    let event = |id: i64| match id {
        _ if id % 7 == 0 || id / 200 % 4 == 1 => NewEvent::new(""),
        _ => NewEvent::new("x".repeat(id as usize % 90))
            .event_type(format!("t{}", id % 70))
            .subject(format!("{id:0>130}"))
            .time_ns(-id * SECOND / 2),
    };
    let blocks: Vec<Vec<_>> =
        (0..20).map(|block| (block * 200..block * 200 + 200).map(event).collect()).collect();
    let snapshot = FakeSnapshot::of(vec![table("s", &blocks)]);
    let fits = "CASE WHEN s.id % 7 = 0 OR s.id / 200 % 4 = 1 \
        THEN coalesce(s.type, s.subject, s.time, s.event_id) IS NULL \
        ELSE s.type = 't' || (s.id % 70) AND s.subject + 0 = s.id \
        AND s.time = -((s.id + 1) / 2) END";
    for (from, rows) in [
        ("s", 4_000),
        ("s ORDER BY id DESC", 4_000),
        ("s o CROSS JOIN s ON s.id = o.id * 1237 % 4000 WHERE o.id < 100", 100),
    ] {
        assert_eq!(integers(&snapshot, &format!("SELECT {fits} FROM {from}")), vec![1; rows]);
    }
}

#[test]
fn time_compares_as_timestamp_does() {
    for (condition, expected) in [
        ("time >= '2026-01-31'", "1"),
        ("'1970-01-01' > visits.time", "2"),
        ("time = '1969-12-31T23:59:59Z'", "2"),
        ("time = '2026-01-31T11:30:00.250+01:00'", "1"),
        ("time > '2026-01-31T10:30:00.250Z'", ""),
        ("time > '2026-01-31T10:30:00.249Z'", "1"),
        ("time BETWEEN '1969-12-31T23:59:59.5Z' AND '1970-02-01'", "2; 3"),
        ("time_ns < '1970-01-02'", "2"),
        ("time_ns BETWEEN '0001-01-01' AND '9999-12-31T23:59:59.999Z'", "1; 2; 3"),
        ("timestamp_ns > '0001-01-01' AND timestamp_ns < '9999-12-31'", "0; 1; 2; 3; 4"),
        ("timestamp_ns > '9999-12-31' OR time_ns < '0001-01-01'", ""),
        ("time IN ('1970-01-15 00:00', 5)", "3"),
        ("time IN (SELECT value FROM json_each('[\"1970-01-15T00:00:00Z\", -1]'))", "2; 3"),
        ("time = timestamp", "1"),
        ("time < datetime(timestamp, '-7 days')", "2; 3"),
        ("date(time) = '2026-01-31' AND time(time_ns) = '10:30'", "1"),
        // Numbers as small as these are otherwise Julian days, or seconds instead of nanoseconds.
        ("date(time) = '1970-01-15' AND date(time_ns, '+1 day') = '1970-01-16'", "3"),
        ("datetime(time) = '1969-12-31 23:59:59'", "2"),
        ("date(time, 'unixepoch') = date(time_ns, 'unixepoch') AND id <> 2", "1; 3"),
        ("timediff(time_ns, '1970-01-01') LIKE '+0000-00-14 00:00:00%'", "3"),
    ] {
        assert_eq!(matching(condition, &[]).as_deref(), Ok(expected), "{condition}");
    }
    assert_eq!(matching("time < ?", &[text("1970-01-02")]).unwrap(), "2");
    assert_eq!(matching("time_ns >= ?", &[Value::Int64(MORNING)]).unwrap(), "1");
    for condition in [
        "time > 'yesterday'",
        "time = '2026-01-31'",
        "time > 1769853600000",
        "time_ns > 1769853600",
        "time > timestamp_ns",
        "time LIKE '2026-01%'",
    ] {
        assert_eq!(matching(condition, &[]).unwrap_err().code, ErrorCode::QuerySyntax);
    }
    assert_eq!(matching("time > ?", &[text("soon")]).unwrap_err().code, ErrorCode::InvalidArgument);
}

/// Each of these is valid without attributes, and would mean something else with plain columns.
#[test]
fn names_of_a_statement_come_first() {
    check(&[
        ("SELECT text ->> '$.type' AS type, count(*) FROM visits GROUP BY type", "a 2; b 3"),
        ("SELECT data ->> '$.type' 'type', count(*) FROM visits GROUP BY \"type\"", "a 2; b 3"),
        ("SELECT text ->> '$.subject' subject FROM visits GROUP BY 1 HAVING subject = 'x'", "x"),
        ("SELECT id AS event_id FROM visits ORDER BY -event_id LIMIT 1", "4"),
        ("SELECT count(*) AS metadata FROM visits GROUP BY id / 3 HAVING metadata = 2", "2"),
        ("SELECT DISTINCT type FROM visits, json_each(text)", "text"),
        ("SELECT (SELECT type || count(*) FROM visits) FROM (SELECT 'all' AS type)", "all5"),
        (
            "WITH t(type) AS (VALUES ('a'), (NULL)) \
             SELECT (SELECT count(*) FROM visits WHERE type IS NULL OR data ->> 'type' = type) FROM t",
            "2; 5",
        ),
        ("WITH t(time) AS (VALUES (5)) SELECT (SELECT max(time + id) FROM visits) FROM t", "9"),
        ("WITH t(subject) AS (VALUES ('own')) SELECT DISTINCT subject FROM visits, t", "own"),
        ("SELECT count(*) FROM visits NATURAL JOIN (SELECT 'none' AS type)", "5"),
        (
            "SELECT count(*) FROM visits, (SELECT 'k' AS type) \
             JOIN (SELECT 'k' AS type) USING (type)",
            "5",
        ),
        // An alias compares as what it stands for.
        ("SELECT data ->> 'time' AS time FROM visits GROUP BY id HAVING time = 'soon'", "soon"),
        (
            "SELECT data ->> 'time' AS time FROM visits GROUP BY id HAVING time IN (2026, 7)",
            "2026; 7",
        ),
        ("SELECT id AS time_ns FROM labs WHERE time_ns < 1769853600 AND id = 1", "1"),
        ("SELECT timestamp AS time FROM labs WHERE time > '2026-01-31' LIMIT 1", "1769855400"),
        ("SELECT time(timestamp) AS time FROM labs WHERE time > '9:00' LIMIT 1", "10:30:00"),
        ("SELECT date(time) FROM (SELECT 2440587.5 AS time)", "1970-01-01"),
        ("SELECT 7 AS type FROM labs WHERE type = '7' LIMIT 1", "7"),
    ]);
}

/// Once a statement needs an attribute, its aliases no longer hide that attribute.
#[test]
fn a_needed_attribute_is_an_ordinary_column() {
    check(&[
        (
            "SELECT v.subject AS subject FROM visits v WHERE v.subject IN (SELECT subject FROM labs)",
            "Zoë",
        ),
        (
            "SELECT l.subject AS subject FROM labs l \
             WHERE NOT EXISTS (SELECT 1 FROM visits WHERE subject = l.subject)",
            "p/9",
        ),
        ("SELECT upper(type) AS type FROM visits WHERE type = 'closed'", "CLOSED; CLOSED"),
        ("SELECT max(time) AS time FROM visits WHERE time < '2000-01-01'", "1209600"),
        ("SELECT date(time) AS time FROM visits WHERE time > '2026-01-31T10:00Z'", "2026-01-31"),
        (
            "SELECT -time AS time FROM visits WHERE time NOTNULL ORDER BY time LIMIT 1",
            "-1769855400",
        ),
        (
            "SELECT * FROM (SELECT date(time) AS time FROM visits WHERE time > '2026-01-01') \
             WHERE time = '2026-01-31'",
            "2026-01-31",
        ),
        (
            "SELECT DISTINCT * FROM (SELECT date(timestamp) AS timestamp FROM visits WHERE timestamp > '2026-01-01') \
             WHERE timestamp = '2026-01-31'",
            "2026-01-31",
        ),
        ("SELECT * FROM (SELECT subject FROM labs) NATURAL JOIN (SELECT 'Zoë' AS subject)", "Zoë"),
        // The statement does not need the attribute `type`.
        (
            "SELECT data ->> 'type' AS type, count(*) FROM visits WHERE subject = 'p/7' GROUP BY type",
            "a 1; b 1",
        ),
    ]);
}

/// Each of these would be valid without attributes, but senseless. The answers are those of plain
/// columns.
#[test]
fn a_subquery_means_the_attribute_of_its_own_stream() {
    let with = |rest: &str| format!("WITH c(subject) AS (VALUES ('p/7'), ('p/8')) SELECT {rest}");
    for (rest, expected) in [
        ("(SELECT count(*) FROM visits WHERE subject = c.subject) FROM c", "2; 0"),
        ("(SELECT max(id) FROM visits WHERE c.subject = subject AND id < 9) FROM c", "2; -"),
        ("* FROM c WHERE NOT EXISTS (SELECT 1 FROM visits WHERE subject = c.subject)", "p/8"),
        ("* FROM c WHERE subject IN (SELECT subject FROM visits WHERE id > 0)", "p/7"),
        ("(SELECT count(*) FROM visits WHERE subject LIKE 'Z%') FROM c", "1; 1"),
        ("(SELECT count(DISTINCT subject) FROM visits WHERE id > 0) FROM c", "2; 2"),
        // It needs another attribute, so it knows of all.
        ("(SELECT min(id || subject) FROM visits WHERE type = 'closed') FROM c", "2p/7; 2p/7"),
    ] {
        check(&[(&with(rest), expected)]);
    }
    check(&[
        (
            "SELECT value FROM json_each('[\"closed\", \"x\"]') WHERE value IN (SELECT type FROM visits)",
            "closed",
        ),
        (
            "SELECT 'visit' AS type, id FROM visits WHERE type = 'closed' AND subject = 'p/7'",
            "visit 2",
        ),
        (
            "WITH f AS (SELECT subject, min(time) AS time FROM visits WHERE id = 2 GROUP BY 1) \
             SELECT (SELECT count(*) FROM visits v WHERE v.subject = f.subject AND time > f.time) FROM f",
            "1",
        ),
        (
            "SELECT id FROM visits WHERE subject = 'Zoë' \
             AND EXISTS (SELECT 1 FROM json_each(text) WHERE type = 'text')",
            "3",
        ),
    ]);
    for (sql, name) in [
        (with("id FROM c JOIN visits ON subject = c.subject").as_str(), "subject"),
        ("SELECT 1 FROM visits JOIN json_each('[1]') ON subject = value WHERE type = 'a'", "type"),
    ] {
        let error = query(&snapshot(), sql, &[]).unwrap_err();
        assert!(error.detail.contains(&format!("ambiguous column name: {name}")), "{error}");
        assert!(sql[error.value as usize..].starts_with(name), "{error}");
    }
}

fn assert_ambiguous(sql: &str, advice: &str) {
    let error = query(&snapshot(), sql, &[]).expect_err(sql);
    assert_eq!(error.code, ErrorCode::QuerySyntax, "{sql}");
    assert!(error.detail.contains("ambiguous") && error.detail.contains(advice), "{sql}: {error}");
}

/// A natural join uses an attribute instead of matching all rows, and fails if that is in doubt.
#[test]
fn natural_joins_do_not_ignore_attributes() {
    for (from, expected) in [
        ("visits NATURAL JOIN c", "2"),
        ("c NATURAL LEFT JOIN visits", "3"),
        ("(SELECT * FROM visits) NATURAL JOIN c", "2"),
        ("metadata NATURAL JOIN c", "0"),
        ("visits NATURAL JOIN (SELECT 'nobody' AS subject)", "0"),
        ("visits NATURAL JOIN (SELECT 'none' AS type UNION SELECT 'closed')", "2"),
        // The id identifies the event, and no lab has a type.
        ("visits NATURAL JOIN (SELECT id, data ->> 'type' AS type FROM visits)", "5"),
        ("labs NATURAL JOIN (SELECT max(timestamp) AS timestamp, text AS type FROM labs)", "2"),
    ] {
        let cohort = "WITH c(subject) AS (VALUES ('p/7'), ('p/8'))";
        check(&[(&format!("{cohort} SELECT count(*) FROM {from}"), expected)]);
    }
    for own in ["'closed' AS type", "1769855400 AS timestamp, 'p/7' AS subject"] {
        assert_ambiguous(&format!("SELECT id FROM visits NATURAL JOIN (SELECT {own})"), "USING");
    }
}

/// A name that could mean an enclosing query's column is ambiguous if events have the attribute.
#[test]
fn an_outer_column_does_not_hide_an_attribute() {
    for (subquery, without_attributes) in [
        ("count(*) FROM @ WHERE type = 'own' OR id = 9", "2"),
        ("count(*) FROM (SELECT * FROM @) WHERE coalesce(type, data ->> 'type') = 'own'", "2"),
        ("count(id) FILTER (WHERE type = 'own') FROM @", "2"),
        ("sum(CASE type WHEN 'own' THEN id END) FROM @", "1"),
        ("sum((type = 'own') * id) FROM @", "1"),
        ("max(timestamp - time) FROM @", "1769855000"),
        ("count(*) FROM @ WHERE type = 'own' AND text <> type", "2"),
    ] {
        let sql = format!("SELECT (SELECT {subquery}) FROM (SELECT 'own' AS type, 400 AS time)");
        assert_ambiguous(&sql.replace('@', "visits"), "qualify it");
        check(&[(&sql.replace('@', "labs"), without_attributes)]);
    }
    let both = "SELECT (SELECT count(*) FROM visits WHERE type = c.type), \
        (SELECT count(*) FROM visits WHERE upper(data ->> 'type') = upper(type)) \
        FROM (SELECT 'closed' AS type UNION ALL SELECT 'b') c";
    check(&[(both, "2 0; 0 3")]);
}

/// A computed time keeps its unit, which its size does not reveal near 1970.
#[test]
fn dates_of_computed_times() {
    for time in [
        "time / 3600 * 3600",
        "60 * floor(time / 60.0)",
        "time - time % 60",
        "time + id",
        "time_ns / 1000",
        "time_ns / 1000000",
        "CAST(time_ns * 1e-9 AS INTEGER)",
        "time_ns - time_ns % 1000",
        "coalesce(time, data ->> 'at')",
        "CASE WHEN id THEN time ELSE '2026-01-01' END",
        "(SELECT percentile(time, 50) FROM visits WHERE id = v.id)",
        "time / 86400.0 + 2440587.5",
        "time / (24 * 3600.0) + 2440587.5",
        "julianday(time) + id * 0",
        "strftime('%J', time) + 0",
    ] {
        let from = "FROM visits v WHERE id IN (1, 3)";
        let nested = format!("SELECT date(t) FROM (SELECT {time} AS t {from})");
        for sql in [format!("SELECT date({time}) {from}"), nested] {
            check(&[(&sql, "2026-01-31; 1970-01-15")]);
        }
    }
    let days = "WITH d(t) AS (SELECT time FROM visits WHERE id = 2 UNION ALL \
        SELECT t + 86400 FROM d WHERE date(t) < '1970-01-01' LIMIT 9) SELECT date(t) FROM d";
    check(&[(days, "1969-12-31; 1970-01-01")]);
    let rounded = |rest| matching(&format!("date(time / ?1 * ?1{rest}"), &[Value::Int64(60)]);
    assert!(rounded(") NOTNULL").unwrap_err().detail.contains("'unixepoch'"));
    assert_eq!(rounded(") = '2026-01-31' AND id = 1").unwrap(), "1");
    assert_eq!(rounded(", 'unixepoch') = '1970-01-15'").unwrap(), "3");
}

/// Attributes pass through `*` in subqueries, but do not appear in the outermost one.
#[test]
fn attributes_are_reachable_through_star() {
    let cohort = "WITH c AS (SELECT * FROM labs WHERE id = 0) SELECT id FROM visits WHERE subject";
    check(&[
        (&format!("{cohort} IN (SELECT subject FROM c)"), "3"),
        (&format!("{cohort} NOT IN (SELECT subject FROM (SELECT c.* FROM c))"), "1; 2"),
        ("SELECT * FROM (SELECT * FROM labs) WHERE subject = 'p/9'", "1 1769855400 Bytes([50])"),
        (
            "WITH l(a, b, c) AS (SELECT * FROM labs) SELECT a, subject, text FROM l",
            "0 Zoë 1; 1 p/9 2",
        ),
        ("SELECT count(subject) FROM (SELECT * FROM labs UNION ALL SELECT * FROM visits)", "5"),
        ("SELECT subject FROM (SELECT * FROM labs EXCEPT SELECT * FROM labs WHERE id)", "Zoë"),
        ("SELECT id FROM (SELECT * FROM visits) WHERE time > '2026-01-31T10:30:00.249Z'", "1"),
        (
            "SELECT id FROM (SELECT id, time AS t FROM visits) WHERE t = '2026-01-31 10:30:00.25'",
            "1",
        ),
        (
            "WITH early AS (SELECT id FROM visits WHERE time < timestamp) \
             SELECT (SELECT count(*) FROM early) FROM (SELECT 0 AS time)",
            "2",
        ),
        ("SELECT NULL AS type, id FROM visits WHERE type = 'closed'", "- 2; - 4"),
        ("SELECT id AS type, type AS kind FROM visits WHERE type = 'closed'", "2 closed; 4 closed"),
        ("SELECT id FROM visits NATURAL JOIN (SELECT subject FROM labs)", "3"),
        (
            "SELECT * FROM (SELECT 'z' AS subject) \
             WHERE subject IN (SELECT coalesce(subject, data ->> 'subject') FROM visits)",
            "",
        ),
        ("SELECT 'visit' AS type, id FROM visits WHERE type = 'closed'", "visit 2; visit 4"),
        ("SELECT id FROM visits JOIN (SELECT max(time) AS time FROM visits) USING (time)", "1"),
        ("SELECT id FROM visits WHERE subject IN (SELECT 'P/7' COLLATE NOCASE)", "1; 2"),
    ]);
    for compound in [
        "SELECT * FROM labs UNION SELECT * FROM visits",
        "SELECT 1, 2, 3 UNION ALL SELECT * FROM labs",
    ] {
        let error = matching(&format!("subject IN (SELECT subject FROM ({compound}))"), &[]);
        assert!(error.unwrap_err().detail.contains("list it in each SELECT"));
    }
}

#[test]
fn a_name_may_have_both_meanings() {
    check(&[
        (
            "SELECT v.type, type FROM visits v, json_each(text) WHERE v.id = 2 LIMIT 1",
            "closed text",
        ),
        (
            "SELECT * FROM (SELECT subject, max(time) AS time FROM visits GROUP BY subject) \
             WHERE time > '2026-01-31'",
            "p/7 1769855400",
        ),
        (
            "WITH p(subject) AS (VALUES ('Zoë')) SELECT p.subject, v.id, l.id FROM p \
             JOIN visits v ON p.subject = v.subject JOIN labs l ON l.subject = p.subject",
            "Zoë 3 0",
        ),
        (
            "SELECT (SELECT v.type FROM visits v WHERE id = 1), \
             (SELECT v.type FROM (SELECT 'own' AS type) v)",
            "created own",
        ),
        ("SELECT 'own' AS subject, labs.id FROM labs JOIN visits USING (subject)", "own 0"),
        (
            "SELECT type FROM visits WHERE id = 2 UNION SELECT v.type FROM visits v, \
             json_each(metadata) ORDER BY type DESC",
            "created; closed",
        ),
        (
            "SELECT * FROM (SELECT subject AS subject FROM labs) \
             NATURAL JOIN (SELECT 'Zoë' AS subject)",
            "Zoë",
        ),
    ]);
}

#[test]
fn columns_have_the_names_that_the_statement_wrote() {
    let columns = |sql| {
        let snapshot = snapshot() as Arc<dyn Snapshot>;
        prepare(snapshot, sql, &[], &QueryLimits::default()).unwrap().columns().to_vec()
    };
    for (sql, expected) in [
        ("SELECT * FROM visits WHERE type = 'a'", "id|timestamp|data"),
        ("SELECT TYPE, v.\"subject\", time AS t FROM visits v", "type|subject|t"),
        (
            "SELECT upper(Type), date( time ), time > '2026-01-31 10:30:00.5' FROM visits",
            "upper(Type)|date( time )|time > '2026-01-31 10:30:00.5'",
        ),
        (
            "SELECT metadata ->> 'n', data ->> 'n' || type FROM visits",
            "metadata ->> 'n'|data ->> 'n' || type",
        ),
        (
            "SELECT * FROM (SELECT type, max(time_ns), 1 AS time FROM visits)",
            "type|max(time_ns)|time",
        ),
        (
            "SELECT lower(v.tYpe), lower(tyPe) FROM visits v, json_each(text)",
            "lower(v.tYpe)|lower(tyPe)",
        ),
    ] {
        let names: Vec<_> = columns(sql).into_iter().map(|column| column.name).collect();
        assert_eq!(names.join("|"), expected, "{sql}");
    }
    let declared = columns("SELECT type, time FROM visits").into_iter().map(|c| c.declared_type);
    assert_eq!(declared.collect::<Vec<_>>(), ["TEXT", "INTEGER"]);
}

/// `^` marks the byte that the error names.
#[test]
fn errors_speak_of_the_original_statement() {
    for (marked, expected) in [
        ("SELECT type, \"subject\", ^tipe, time FROM visits", "no such column: tipe"),
        ("SELECT type FROM visits WHERE subject = ^\"p/7\"", "no such column: \"p/7\""),
        ("SELECT ^type FROM _streams", "no such column: type"),
        ("SELECT time, ^w.type FROM visits", "no such column: w.type"),
        ("SELECT visits.type, ^subject FROM visits, labs", "ambiguous column name: subject"),
        ("SELECT type FROM visits v WHERE v.time > ^'soon'", "compared with v.time:"),
        ("SELECT type, time FROM visits; ^SELECT type", "something follows"),
        ("SELECT type FROM ^wards", "no such table: wards"),
    ] {
        let (at, sql) = (marked.find('^').unwrap(), marked.replace('^', ""));
        let error = query(&snapshot(), &sql, &[]).unwrap_err();
        assert_eq!((error.code, error.value), (ErrorCode::QuerySyntax, at as u64), "{error}");
        let place = format!("at byte {at} of");
        assert!(error.detail.contains(expected) && error.detail.contains(&place), "{error}");
    }
}

/// Compiling once for each of these names would take many minutes.
#[test] // slow
fn thousands_of_names_are_resolved_together() {
    let snapshot = snapshot();
    let many = vec!["v.type"; 20_000].join(", ");
    for other in ["", ", json_each('[1]') WHERE type = 'integer'"] {
        let sql = format!("SELECT sum('closed' IN ({many})) FROM visits v {other}");
        assert_eq!(integers(&snapshot, &sql), [2]);
    }
    let selects = |count, alias: &str| {
        let one = format!("SELECT max(type){alias} FROM visits");
        query(&snapshot, &vec![one; count].join(" UNION "), &[]).map(|rows| shown(&rows))
    };
    assert_eq!(selects(400, " AS type").unwrap(), "created");
    assert_eq!(selects(400, " AS 'type'").unwrap(), "created");
}

/// The checksums fit, so that only reading the column can notice.
#[test]
fn a_malformed_column_is_corruption() {
    for (attribute, values) in [
        (Attribute::Type, &b"\x02a"[..]),
        (Attribute::Type, b"\x02a\x03"),
        (Attribute::Type, b"\x02a\x00\x00"),
        (Attribute::Subject, b"\x02a\x08b"),
        (Attribute::EventId, b"\x02\xff\x00"),
        (Attribute::Time, b"\x02a\x00"),
    ] {
        let mut body = EventBatch::from_events(["x", "y"]).unwrap().payload().to_vec();
        body.extend([attribute.number(), values.len() as u8, 0, 0, 0]);
        body.extend(values);
        let mut table = FakeTable::new("s", DataClass::NonPhi, &[]);
        table.push_block(1, 2, &body);
        let snapshot = FakeSnapshot::of(vec![table]);
        let sql = format!("SELECT {} FROM s WHERE id = 0", attribute.column());
        assert_eq!(query(&snapshot, &sql, &[]).unwrap_err().code, ErrorCode::Corruption);
        // No column is decoded that the statement does not use.
        let others = query(&snapshot, "SELECT text, metadata FROM s", &[]).unwrap();
        assert_eq!(shown(&others), "x -; y -");
    }
}

#[test]
fn decoded_columns_count_as_memory() {
    let event = NewEvent::new("").event_type("t");
    let snapshot = FakeSnapshot::of(vec![table("s", &[vec![event; 65_536]])]);
    let limits = QueryLimits { memory_bytes: 750 << 10, ..QueryLimits::default() };
    let first = |column| {
        let sql = format!("SELECT {column} FROM s LIMIT 1");
        query_within(&snapshot, &sql, &[], &limits).map(drop).map_err(|error| error.code)
    };
    assert_eq!((first("text"), first("type")), (Ok(()), Err(ErrorCode::LimitExceeded)));
}

/// In a database: a statement that is run again, for now and for the past, and its audit record.
#[test]
fn repeated_statements_and_the_past() {
    let engine = crate::support::memory();
    let writer = crate::support::writer(&engine);
    let stream = writer.create_stream("s", DataClass::Phi).unwrap().stream_id;
    let sql = "SELECT Type, max(time) AS time FROM s WHERE s.time >= ?";
    let ask = |at_kind: AtKind, at| {
        let (sql, params, at_kind) = (sql.to_string(), vec![Value::Int64(0)], at_kind.number());
        let request = QueryRequest { sql, params, at_kind, at, ..Default::default() };
        let answer = writer.ask(request).unwrap();
        assert_eq!(answer.body.columns[0].name, "type");
        shown(&answer.rows)
    };
    let mut first = None;
    for round in 0..4 {
        let event = NewEvent::new("x").event_type(format!("t{round}")).time_ns(round * SECOND);
        let batch = EventBatch::from_events([event]).unwrap();
        let appended = writer
            .append_with(stream, crate::support::ANY, &batch, crate::support::NO_KEY)
            .unwrap();
        assert_eq!(ask(AtKind::Now, 0), format!("t{round} {round}"));
        assert_eq!(ask(AtKind::Position, *first.get_or_insert(appended.position)), "t0 0");
    }
    let records = crate::support::client(&engine, "ann", 1, kimberlite_wire::Role::Admin).audited();
    let statements: Vec<_> = records.iter().filter_map(|record| record["sql"].as_str()).collect();
    assert!(!statements.is_empty() && statements.iter().all(|recorded| *recorded == sql));
}
