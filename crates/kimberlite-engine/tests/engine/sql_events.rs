//! The table `_events`: its rows, its pushdown, and who may read it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::sql_index::{Random, append, damage, on, spoil_index};
use crate::support::*;

const SECOND_NS: u64 = 1_000_000_000;
/// 2026-01-01.
const START_SECONDS: u64 = 1_767_225_600;

/// Many are equal, or ordered differently, under some collation or affinity.
const NAMES: [&str; 12] =
    ["Order", "order ", "order b", "order_1", "order%", "Z", "a", "7", "07", "1e1", "Zoë", "zoË"];

const CONDITIONS: [&str; 34] = [
    "stream = $n",
    "stream = upper($n) COLLATE NOCASE",
    "stream COLLATE RTRIM = $n || ' '",
    "stream IN ($n, $n, NULL, 'none')",
    "stream IN (SELECT lower($n) COLLATE NOCASE)",
    "stream IN (SELECT id FROM _streams)",
    "stream = 7 OR stream = 10.0",
    "stream LIKE substr($n, 1, 7) || '%'",
    "stream LIKE upper($n)",
    "stream LIKE 'order\\_%' ESCAPE '\\'",
    "stream GLOB substr($n, 1, 3) || '*' AND stream LIKE '%1'",
    "stream GLOB 'order-[12]?'",
    "stream >= $n AND stream < $n",
    "stream > $n COLLATE NOCASE",
    "stream <= $n COLLATE RTRIM",
    "stream < (SELECT CAST(max(id) AS TEXT) FROM _streams)",
    "(stream, id) > ($n, 1)",
    "(stream, id) IN (SELECT stream, max(id) FROM _events GROUP BY 1)",
    "subject = $s",
    "subject = upper($s) COLLATE NOCASE AND type = 't1'",
    "subject IN ($s, $s) AND stream LIKE 'order%'",
    "subject = $s OR stream = $n",
    "type = 't2' AND id > 0",
    "position = $p OR position IN ($p, $p)",
    "position > $p AND position <= $p + 40.5",
    "position < $p AND position > -1 AND subject = $s",
    "stream = $n AND id IN (0, 2)",
    "timestamp BETWEEN $t AND $t + 30",
    "timestamp_ns < $t * 1000000000 AND id = 1",
    "time >= -1 AND time < 2",
    "time = -2 OR time IN (0, 3)",
    "time > -2.5 AND time_ns <= 0 AND type = 't1'",
    "time <= '1969-12-31T23:59:58.5Z' AND subject IN ($s, $s, $s)",
    "(time, id) > (1, 1)",
];

fn text(text: &str) -> Value {
    Value::String(text.to_string())
}

/// Enough streams for a search across streams, and the rows that `_events` should have.
struct History {
    random: Random,
    clock: Arc<ManualClock>,
    names: Vec<String>,
    rows: Vec<(u64, Vec<Value>)>,
}

impl History {
    fn grow(&mut self, engine: &Engine, appends: usize) {
        let [ours, other] = [1, 2]
            .map(|id| Client { may_block: true, ..client(engine, "writer", id, Role::Writer) });
        let filler = other.stream("order-1");
        for _ in 0..appends {
            let seconds = self.clock.0.fetch_add(SECOND_NS, Ordering::SeqCst) / SECOND_NS + 1;
            let count = self.names.len();
            if count < 70 || self.random.below(9) == 0 {
                self.names
                    .push(NAMES.get(count).map_or(format!("order-{count}"), |n| n.to_string()));
            }
            let name =
                self.names.get(count).unwrap_or_else(|| &self.names[self.random.below(count)]);
            let subjects: Vec<String> = (0..=self.random.below(3))
                .map(|_| format!("p/{}", self.random.below(60)))
                .collect();
            let event =
                |(n, subject)| NewEvent::new("{}").event_type(format!("t{n}")).subject(subject);
            let mut events: Vec<NewEvent> = subjects.iter().enumerate().map(event).collect();
            for (event, n) in events.iter_mut().zip(self.rows.len() as i64..) {
                event.time_ns = (n % 5 > 0).then_some((n * 7 % 17 - 8) * 500_000_000);
            }
            let batch = EventBatch::from_events(events).unwrap();
            let done = ours.append_with(ours.stream(name), ANY, &batch, NO_KEY).unwrap();
            for (subject, id) in subjects.iter().zip(done.first_offset..) {
                let mut row = vec![text(subject), text(name)];
                row.extend([done.position, id, seconds].map(|number| Value::Int64(number as i64)));
                self.rows.push((done.position, row));
            }
            append(&other, filler, &[NewEvent::new([0; 12_000]).subject(&*subjects[0])]);
        }
    }

    fn fill_in(&mut self, template: &str) -> String {
        let (mut sql, random) = (template.to_string(), &mut self.random);
        while let Some(at) = sql.find('$') {
            let names = [NAMES.len(), self.names.len()][random.below(2)];
            let value = match &sql[at..at + 2] {
                "$n" => format!("'{}'", self.names[random.below(names)]),
                "$s" => format!("'p/{}'", random.below(60)),
                "$p" => self.rows[random.below(self.rows.len())].0.to_string(),
                _ => (START_SECONDS + random.below(150) as u64).to_string(),
            };
            sql.replace_range(at..at + 2, &value);
        }
        sql
    }

    fn check(&mut self, engine: &Engine) {
        let past = self.rows[self.random.below(self.rows.len())].0;
        for position in [past, engine.position()] {
            let ask = |condition: &str| {
                let sql = format!(
                    "SELECT subject, stream, position, id, timestamp FROM _events \
                     WHERE {condition} ORDER BY position, id"
                );
                let result = writer(engine).query_at(&sql, AtKind::Position, position);
                result.unwrap_or_else(|error| panic!("{sql}: {error}")).rows
            };
            let visible = self.rows.iter().filter(|(at, _)| *at <= position);
            let mut expected: Vec<_> = visible.map(|(_, row)| row.clone()).collect();
            assert_eq!(ask("1"), expected);
            let Value::String(newest) = expected.last().unwrap()[0].clone() else { panic!() };
            expected.retain(|row| row[0] == text(&newest));
            assert_eq!(ask(&format!("subject = '{newest}'")), expected);
            for condition in CONDITIONS.map(|template| self.fill_in(template)) {
                // SQLite does not offer the table a condition inside CASE.
                let scanned = ask(&format!("CASE WHEN {condition} THEN 1 END"));
                assert_eq!(ask(&condition), scanned, "{condition} at {position}");
            }
        }
    }
}

/// The rows are what the tenant appended, and pushdown never changes them: now and in the past, in
/// the active segment and in runs, including merged, missing and damaged ones.
#[test] // slow
fn pushdown_returns_what_a_scan_returns() {
    for seed in 0..u64::from(rounds(2, 20)) {
        let disk = FaultyDisk::new(seed);
        let clock = Arc::new(ManualClock(AtomicU64::new(START_SECONDS * SECOND_NS)));
        let segment_bytes = [64 << 10, 4 << 20][seed as usize % 2];
        let options = EngineOptions { clock: clock.clone(), ..on(&disk, segment_bytes) };
        let mut history = History { random: Random(seed), clock, names: vec![], rows: vec![] };
        let engine = open(options.clone());
        for appends in [100, 90] {
            history.grow(&engine, appends);
            history.check(&engine);
        }
        engine.close();
        spoil_index(&disk, &mut history.random);
        history.check(&Engine::open(EngineOptions { read_only: true, ..options }).unwrap());
    }
}

/// A narrowed query does not read the corrupt stream on which a full scan fails.
#[test] // slow
fn only_matching_streams_are_read() {
    for segment_bytes in [64 << 10, 1 << 20] {
        let disk = FaultyDisk::new(1);
        let ours = writer(&open(on(&disk, segment_bytes)));
        for n in 0..100 {
            let event = NewEvent::new(format!("<{n}>{:2000}", "")).subject(format!("p/{n}"));
            append(
                &ours,
                ours.stream(&format!("s{n}")),
                &[event.event_type(format!("t{}", n % 2))],
            );
        }
        let sql =
            |condition| format!("SELECT count(*) FROM _events WHERE data <> x'' AND {condition}");
        assert_eq!(ours.count(&sql("subject = 'p/21'")), 1);
        damage(&disk, "<21>");
        for (condition, count) in [
            ("stream = 's2'", 1),
            ("stream IN ('s20', 's22')", 2),
            ("stream LIKE 'S3%'", 11),
            ("stream GLOB 's1?'", 10),
            ("stream >= 's3' AND stream < 's5'", 22),
            ("subject = 'p/22'", 1),
            ("type = 't0'", 50),
            ("timestamp < '2001-01-01'", 0),
            ("position > (SELECT position FROM _events WHERE stream = 's89')", 10),
        ] {
            assert_eq!(ours.count(&sql(condition)), count, "{condition}");
        }
        for condition in ["subject = 'p/21'", "+stream = 's2'"] {
            let error = ours.query(&sql(condition)).unwrap_err();
            assert!(error.code == ErrorCode::Corruption && error.detail.contains("s21"), "{error}");
        }
    }
}

/// `*` includes every attribute, and the columns behave like those of a stream's table.
#[test]
fn columns_match_those_of_streams() {
    let ours = writer(&memory());
    assert_eq!(ours.count("SELECT count(*) FROM _events"), 0);
    let event = NewEvent::new(r#"{"n":5}"#).event_type("t").subject("p/1").event_id("e");
    append(&ours, ours.stream("Visits"), &[event.time_ns(1 << 60).metadata(r#"{"a":1}"#)]);
    ours.append(ours.stream("plain"), &[b"not JSON"]).unwrap();
    let all = ours.query_at("SELECT * FROM _EVENTS ORDER BY position", AtKind::Now, 0).unwrap();
    let names: Vec<&str> = all.body.columns.iter().map(|column| &*column.name).collect();
    let shared = "id, timestamp, data, type, subject, event_id, time, metadata, written_by, \
        acting_for, purpose";
    assert_eq!(names.join(", "), format!("stream, position, {shared}"));
    for (row, stream) in all.rows.iter().zip(["Visits", "plain"]) {
        assert_eq!(row[0], text(stream));
        assert_eq!(row[2..], ours.query(&format!("SELECT {shared} FROM {stream}")).unwrap()[0]);
    }
    for rest in [
        "WHERE data ->> 'n' = '5'",
        "WHERE time > '2006-01-01' AND time_ns < '2007-01-01'",
        "WHERE text = 'not JSON' AND subject IS NULL",
        "WHERE text = (SELECT (SELECT text FROM _events WHERE type = 't' OR id) FROM json_each(1))",
        "e JOIN visits v ON v.subject = e.subject",
        "e JOIN _streams s ON s.name = e.stream WHERE e.type = 't'",
        "a RIGHT JOIN _events b ON b.subject = a.subject WHERE a.id IS NULL",
    ] {
        assert_eq!(ours.count(&format!("SELECT count(*) FROM _events {rest}")), 1, "{rest}");
    }
    let overflow = "SELECT abs(-9223372036854775800 - length(data)) FROM _events";
    let error = ours.query(overflow).unwrap_err();
    assert!(error.detail.contains(r#"offset 0 of the stream "plain""#), "{error}");
}

/// A cached statement carries neither the rows nor the permissions of its previous caller.
#[test]
fn permissions_are_those_of_the_streams() {
    let (engine, sql) = (memory(), "SELECT count(*) FROM _events");
    let ours = client(&engine, "admin", 2, Role::Admin);
    let auditor = client(&engine, "auditor", 2, Role::Auditor);
    ours.append(ours.stream("a"), &[b"1", b"2"]).unwrap();
    for _ in 0..3 {
        assert_eq!(code(auditor.query(sql)), ErrorCode::PermissionDenied);
        assert_eq!(client(&engine, "reader", 2, Role::Reader).count(sql), 2);
        assert_eq!(writer(&engine).count(sql), 0);
    }
    assert_eq!(ours.count("SELECT count(*) FROM _events WHERE stream = '_audit'"), 0);
    let with_audit = "SELECT count(*) FROM _audit, _events";
    ours.count(with_audit);
    root(&engine).delete_tenant(2).unwrap();
    assert_eq!(code(ours.query(with_audit)), ErrorCode::TenantNotFound);
}

/// Once the tenant has health data, a query is recorded as reading all streams. The subject of
/// another table in the statement does not narrow the record.
#[test]
fn queries_are_audited() {
    let engine = memory();
    let (ours, sql) = (writer(&engine), "SELECT data FROM _events");
    let started = || {
        let mut records = root(&engine).audited();
        records.retain(|record| record["event"] == "query_started");
        records
    };
    ours.append(ours.stream("plain"), &[b"1"]).unwrap();
    ours.query(sql).unwrap();
    assert!(started().is_empty());
    let visits = ours.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    append(&ours, visits, &[NewEvent::new("2").subject("p/1")]);
    let position = engine.position();
    ours.query(sql).unwrap();
    ours.query("SELECT e.data FROM visits v, _events e WHERE v.subject = 'p/1'").unwrap();
    let newest = ours.query_at("SELECT max(timestamp_ns) FROM _events", AtKind::Position, position);
    let records = started();
    assert_eq!(records.len(), 3);
    for record in &records {
        assert_eq!(record["all_streams"], true);
        assert!(["streams", "stream", "subjects"].iter().all(|field| record[field].is_null()));
    }
    assert_eq!(newest.unwrap().rows, [[Value::Int64(records[2]["until_ns"].as_i64().unwrap())]]);
}

/// `_access` reports a query of `_events` for the events that it could see, including those of a
/// stream that was created between two runs of the statement.
#[test]
fn the_access_report_includes_queries() {
    let (engine, sql) = (memory(), "SELECT data FROM _events");
    let [ann, bob, cat] = ["ann", "bob", "cat"].map(|name| client(&engine, name, 1, Role::Reader));
    let write = |name: &str| {
        let stream = writer(&engine).create_stream(name, DataClass::Phi).unwrap().stream_id;
        append(&writer(&engine), stream, &[NewEvent::new("{}").subject("p/7")]);
        engine.position()
    };
    let past = write("a");
    ann.query(sql).unwrap();
    bob.query(sql).unwrap();
    write("b");
    bob.query(sql).unwrap();
    cat.query_at(sql, AtKind::Position, past).unwrap();
    let report =
        "SELECT DISTINCT principal, stream FROM _access WHERE subject = 'p/7' ORDER BY 1, 2";
    assert_eq!(run(&root(&engine), report, &[]), ["ann a", "bob a", "bob b", "cat a"]);
}
