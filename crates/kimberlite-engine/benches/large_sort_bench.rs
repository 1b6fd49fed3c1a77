//! Measures statements that group, sort, join and materialize many events of a database in a
//! folder, and the peak memory of the process.
//!
//! `cargo bench -p kimberlite-engine --bench large_sort_bench -- 10000000 [group]`

#[path = "../tests/engine/support/mod.rs"]
mod support;

use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_engine::EngineOptions;
use kimberlite_wire::{Error, QueryRequest, Request};
use support::{ANY, Client, NO_KEY, block_on, drain, events, open, writer};

const STATEMENTS: [(&str, &str); 9] = [
    ("count by SQLite", "SELECT count(*) + 0 FROM log"),
    ("group by a path", "SELECT data ->> '$.ward' AS ward, count(*) FROM log GROUP BY ward"),
    (
        "many groups",
        "SELECT count(*) FROM (SELECT data ->> '$.patient' AS p, count(*) FROM log GROUP BY p)",
    ),
    ("distinct values", "SELECT count(DISTINCT data ->> '$.patient') FROM log"),
    ("the last by value", "SELECT id, data FROM log ORDER BY data ->> '$.patient' DESC LIMIT 10"),
    ("all in order", "SELECT max(n) FROM (SELECT id AS n, data FROM log ORDER BY data LIMIT -1)"),
    (
        "window",
        "SELECT max(n) FROM (SELECT row_number() OVER (PARTITION BY data ->> '$.patient' \
         ORDER BY id) AS n FROM log)",
    ),
    ("join by id", "SELECT count(*) FROM log a JOIN log b ON a.id = b.id + 1"),
    (
        "join by value",
        "WITH p AS MATERIALIZED (SELECT CAST(data ->> '$.patient' AS TEXT) AS patient FROM log \
         WHERE id < 100000) SELECT count(*) FROM log a JOIN p \
         ON p.patient = CAST(a.data ->> '$.patient' AS TEXT)",
    ),
];

fn event(id: u64) -> Vec<u8> {
    let (ward, patient) = (["ICU", "ER", "SUR"][(id % 3) as usize], id * 7_919 % 1_000_003);
    format!(r#"{{"seq":{id},"ward":"{ward}","patient":{patient},"note":"{id:0120}"}}"#).into_bytes()
}

/// The peak memory of the process in MB.
fn peak_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap_or(0) / 1_000
}

/// The size of the statement's rows in bytes.
fn run(client: &Client, sql: &str) -> Result<usize, Error> {
    let request = Request::Query(QueryRequest { sql: sql.to_string(), ..Default::default() });
    let time = Some(Duration::from_secs(600));
    let response =
        block_on(client.engine.execute(&client.caller, request.into(), Bytes::new(), time, false))?;
    response.payload.map_or(Ok(0), |rows| drain(rows, 1 << 18).map(|bytes| bytes.len()))
}

fn main() {
    // `cargo bench` appends `--bench`.
    let mut arguments = std::env::args().filter(|argument| argument != "--bench").skip(1);
    let count: u64 = arguments.next().map_or(1_000_000, |n| n.parse().expect("a number"));
    let folder = tempfile::tempdir().expect("a folder");
    let options = EngineOptions { segment_bytes: 64 << 20, ..EngineOptions::folder(folder.path()) };
    let engine = open(EngineOptions { query_timeout_ms: 600_000, ..options });
    let client = writer(&engine);
    let stream = client.stream("log");
    for first in (0..count).step_by(10_000) {
        let batch = events((first..first + 10_000).map(event));
        client.append_with(stream, ANY, &batch, NO_KEY).expect("it is appended");
    }
    println!("{count} events; {} MB of memory at most so far", peak_mb());
    let wanted = arguments.next().unwrap_or_default();
    for (name, sql) in STATEMENTS.into_iter().filter(|(name, _)| name.contains(&wanted)) {
        let started = Instant::now();
        let outcome = match run(&client, sql) {
            Ok(bytes) => format!("{bytes} bytes of rows"),
            Err(error) => error.to_string(),
        };
        let seconds = started.elapsed().as_secs_f64();
        println!("{name:<20} {seconds:>7.2} s, {:>5} MB at most: {outcome}", peak_mb());
    }
}
