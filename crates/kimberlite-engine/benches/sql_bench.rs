//! Compares SQL over a million events with the same statements over a native SQLite table, taking
//! turns: first short events, then JSON of 200 to 400 bytes. Rates and ratios are medians.
//!
//! `cargo bench -p kimberlite-engine --bench sql_bench`

#[path = "../tests/engine/sql_support/mod.rs"]
mod sql_support;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use kimberlite_engine::sql::{QueryLimits, Snapshot, prepare};
use kimberlite_wire::DataClass;
use sql_support::{FakeSnapshot, FakeTable};

const EVENTS: u64 = 1_000_000;
const EVENTS_PER_BLOCK: u64 = 500;
const RUNS: usize = 7;

/// One event a millisecond from 1,700,000,000 s on.
const FIRST_MS: u64 = 1_700_000_000_000;

const STATEMENTS: [(&str, &str); 8] = [
    ("count", "SELECT COUNT(*) FROM t"),
    (
        "count of 10 %",
        "SELECT COUNT(*) FROM t WHERE timestamp >= 1700000300 AND timestamp < 1700000400",
    ),
    ("count by SQLite", "SELECT COUNT(*) + 0 FROM t"),
    ("JSON filter", "SELECT COUNT(*) FROM t WHERE data ->> '$.status' = 'failed'"),
    (
        "sum of 10 %",
        "SELECT sum(data ->> '$.amount') FROM t WHERE timestamp >= 1700000300 AND \
         timestamp < 1700000400",
    ),
    ("time buckets", "SELECT timestamp / 60 * 60 AS minute, COUNT(*) FROM t GROUP BY minute"),
    ("group by JSON", "SELECT data ->> '$.status' AS s, COUNT(*) FROM t GROUP BY s"),
    ("every row", "SELECT id, timestamp, data FROM t"),
];

/// The most common queries of larger events: one JSON path of each.
const PATHS: [(&str, &str); 5] = [
    ("filter by a path", "SELECT COUNT(*) FROM t WHERE data ->> '$.status' = 'failed'"),
    ("filter by a number", "SELECT COUNT(*) FROM t WHERE data ->> '$.patient.id' = 77"),
    ("sum of a path", "SELECT sum(data ->> '$.amount') FROM t"),
    ("group by a path", "SELECT data ->> '$.status' AS s, COUNT(*) FROM t GROUP BY s"),
    (
        "sums by a path",
        "SELECT data ->> '$.status', sum(data ->> '$.amount') FROM t GROUP BY data ->> '$.status'",
    ),
];

/// A typical record of 200 to 400 bytes.
fn record(id: u64) -> Vec<u8> {
    let status = ["paid", "open", "failed", "refunded"][(id % 7 % 4) as usize];
    let (patient, amount, ward) = (id * 7 % 5_000, id * 31 % 10_000, id % 23);
    let note =
        r#"seen by the doctor on duty, \"no\" complaints; next visit as agreed with the family."#;
    let note = &note[..(id * 13 % 70) as usize + 8].trim_end_matches('\\');
    let extra = if id.is_multiple_of(3) {
        r#","tags":["urgent","follow-up","insured"],"flags":{"a":true}"#
    } else {
        ""
    };
    let patient = format!(r#"{{"id":{patient},"name":"Name {patient}","ward":{ward}}}"#);
    let minute = id % 60;
    let text = format!(
        r#"{{"id":"{id:012}","patient":{patient},"at":"2026-01-31T10:{minute:02}:00Z","kind":"visit","#
    ) + &format!(
        r#""status":"{status}","amount":{amount}.25,"currency":"EUR","note":"{note}"{extra}}}"#
    );
    text.into_bytes()
}

fn event(id: u64) -> Vec<u8> {
    let status = ["paid", "open", "failed", "refunded"][(id % 7 % 4) as usize];
    let amount = id * 31 % 10_000;
    format!(r#"{{"order":{id},"status":"{status}","amount":{amount},"note":"one of many events"}}"#)
        .into_bytes()
}

fn timestamp_ns(id: u64) -> u64 {
    (FIRST_MS + id) * 1_000_000
}

fn main() {
    measure("short events", event, &STATEMENTS);
    measure("JSON of 200 to 400 bytes", record, &PATHS);
}

fn measure(title: &str, event: fn(u64) -> Vec<u8>, statements: &[(&str, &str)]) {
    let blocks: Vec<(u64, Vec<Vec<u8>>)> = (0..EVENTS / EVENTS_PER_BLOCK)
        .map(|block| {
            let ids = block * EVENTS_PER_BLOCK..(block + 1) * EVENTS_PER_BLOCK;
            (timestamp_ns(ids.start), ids.map(event).collect())
        })
        .collect();
    let snapshot = FakeSnapshot::of(vec![FakeTable::new("t", DataClass::NonPhi, &blocks)]);
    set_up_cost(&snapshot);
    let native = native(&blocks);
    println!("\n{title:<24} {:>14} {:>14} {:>8}", "events/s", "native", "ratio");
    for (name, sql) in statements {
        let (mut ours, mut theirs, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..RUNS {
            let pair = (timed(|| run(&snapshot, sql)), timed(|| run_native(&native, sql)));
            ours.push(EVENTS as f64 / pair.0 / 1e6);
            theirs.push(EVENTS as f64 / pair.1 / 1e6);
            ratios.push(pair.1 / pair.0);
        }
        let [ours, theirs, ratio] = [ours, theirs, ratios].map(median);
        println!("{name:<24} {ours:>12.2} M {theirs:>12.2} M {ratio:>8.2}");
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn timed(work: impl FnOnce() -> usize) -> f64 {
    let start = Instant::now();
    std::hint::black_box(work());
    start.elapsed().as_secs_f64()
}

fn set_up_cost(snapshot: &Arc<FakeSnapshot>) {
    for sql in ["SELECT 1", "SELECT data FROM t WHERE id = 5", "SELECT COUNT(*) FROM t"] {
        let repeats: u32 = 2_000;
        run(snapshot, sql);
        let start = Instant::now();
        for _ in 0..repeats {
            run(snapshot, sql);
        }
        println!("{sql:<34} {:>8.1} µs", start.elapsed().as_secs_f64() * 1e6 / f64::from(repeats));
    }
}

fn run(snapshot: &Arc<FakeSnapshot>, sql: &str) -> usize {
    let snapshot = Arc::clone(snapshot) as Arc<dyn Snapshot>;
    let prepared = prepare(
        snapshot,
        sql,
        &[],
        &QueryLimits { memory_bytes: 2 << 30, ..QueryLimits::default() },
    )
    .expect("it compiles");
    let mut bytes = 0;
    let mut sink = |batch: bytes::Bytes| {
        bytes += batch.len();
        true
    };
    prepared.run(&mut sink, &AtomicBool::new(false)).expect("it runs");
    bytes
}

fn native(blocks: &[(u64, Vec<Vec<u8>>)]) -> rusqlite::Connection {
    let db = rusqlite::Connection::open_in_memory().expect("SQLite opens");
    db.execute_batch("CREATE TABLE t(id INTEGER PRIMARY KEY, timestamp INTEGER, data TEXT); BEGIN")
        .expect("the table is made");
    let mut id = 0i64;
    let mut insert = db.prepare("INSERT INTO t VALUES (?1, ?2, ?3)").expect("it compiles");
    for (timestamp_ns, events) in blocks {
        let seconds = (timestamp_ns / 1_000_000_000).cast_signed();
        for event in events {
            let text = std::str::from_utf8(event).expect("the events are text");
            insert.execute((id, seconds, text)).expect("the row goes in");
            id += 1;
        }
    }
    drop(insert);
    db.execute_batch("COMMIT; CREATE INDEX by_time ON t(timestamp)").expect("the index is made");
    db
}

fn run_native(db: &rusqlite::Connection, sql: &str) -> usize {
    let mut statement = db.prepare(sql).expect("it compiles");
    let columns = statement.column_count();
    let mut rows = statement.query([]).expect("it runs");
    let mut bytes = 0;
    while let Some(row) = rows.next().expect("it goes on") {
        for column in 0..columns {
            bytes += match row.get_ref_unwrap(column) {
                rusqlite::types::ValueRef::Text(text) => text.len(),
                _ => 8,
            };
        }
    }
    bytes
}
