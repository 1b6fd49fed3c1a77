//! Compares the CPU time of analysts' queries with SQLite's on indexed tables, and optionally with
//! DuckDB's. docs/benchmarks/sql.md describes the method. Requires Linux.
//!
//! `cargo bench --profile fast -p kimberlite-engine --bench analyst_bench -- [OPTIONS]`

#[path = "analyst/data.rs"]
mod data;
#[path = "../tests/engine/support/mod.rs"]
mod support;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use data::{Table, VISITS_PER_SUBJECT};
use kimberlite_engine::EngineOptions;
use kimberlite_wire::{QueryRequest, Value};
use rusqlite::Connection;
use rusqlite::types::ValueRef;
use support::{Client, open, writer};

const USAGE: &str = "options:
  --events N       visits, 50 for each subject (1000000)
  --batch N        events in each append (100)
  --streams N      streams for the queries of _events; 0 skips them (100000)
  --runs N         timed runs after the first; with 0, the first is compared (3)
  --query TEXT     only the queries whose names contain the text, or one of A,B
  --sqlite false   skips SQLite, and so the check of the results
  --duckdb PYTHON  an interpreter with the duckdb package";

/// The default size of a segment.
const SEGMENT_BYTES: u64 = 64 << 20;
const TIMEOUT_MS: u64 = 3_600_000;

/// A name and a statement, whose parameter is a subject.
type Query = (&'static str, &'static str);

const STREAM_QUERIES: [Query; 8] = [
    ("all events of one subject", "SELECT id, data FROM visits WHERE subject = ? ORDER BY id"),
    ("JSON filter", "SELECT count(*) FROM visits WHERE (data ->> '$.status') = 'failed'"),
    (
        "grouped sum",
        "SELECT data ->> '$.ward', sum(CAST(data ->> '$.amount' AS INTEGER)) FROM visits GROUP BY 1",
    ),
    (
        "latest per subject",
        "SELECT subject, data ->> '$.status' FROM (SELECT subject, data, row_number() OVER \
         (PARTITION BY subject ORDER BY id DESC) AS n FROM visits) WHERE n = 1",
    ),
    (
        "distinct subjects per day",
        "SELECT date(time, 'unixepoch'), count(DISTINCT subject) FROM visits GROUP BY 1",
    ),
    (
        "join: amounts by region",
        "SELECT p.data ->> '$.region', sum(CAST(v.data ->> '$.amount' AS INTEGER)) \
         FROM visits v JOIN patients p ON p.subject = v.subject GROUP BY 1",
    ),
    ("join: count only", "SELECT count(*) FROM visits v JOIN patients p ON p.subject = v.subject"),
    (
        "IN on distinct JSON values",
        "SELECT count(*) FROM visits WHERE (data ->> '$.visit') IN \
         (SELECT data ->> '$.visit' FROM visits WHERE id % 2 = 0)",
    ),
];

const EVENTS_QUERIES: [Query; 5] = [
    ("_events: one subject", "SELECT stream, data FROM _events WHERE subject = ?"),
    ("_events: one stream", "SELECT data FROM _events WHERE stream = 'case-77'"),
    ("_events: prefix", "SELECT stream, data FROM _events WHERE stream GLOB 'case-777*'"),
    ("_events: one day", "SELECT count(data) FROM _events WHERE time < 1735776000"),
    ("_events: count by type", "SELECT type, count(*) FROM _events GROUP BY 1"),
];

#[derive(Default)]
struct Options {
    events: u64,
    batch: u64,
    streams: u64,
    runs: u64,
    query: String,
    skips_sqlite: bool,
    duckdb: Option<String>,
}

impl Options {
    fn parse() -> Option<Options> {
        let (events, batch, streams, runs) = (1_000_000, 100, 100_000, 3);
        let mut options = Options { events, batch, streams, runs, ..Options::default() };
        // `cargo bench` appends `--bench`.
        let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
        while let Some(name) = arguments.next() {
            let value = arguments.next()?;
            let at_least = |least: u64| value.parse().ok().filter(|number| *number >= least);
            match name.as_str() {
                "--events" => options.events = at_least(VISITS_PER_SUBJECT)?,
                "--batch" => options.batch = at_least(1)?,
                "--streams" => options.streams = at_least(0)?,
                "--runs" => options.runs = at_least(0)?,
                "--query" => options.query = value,
                "--sqlite" => options.skips_sqlite = !value.parse::<bool>().ok()?,
                "--duckdb" => options.duckdb = Some(value),
                _ => return None,
            }
        }
        Some(options)
    }

    fn select(&self, queries: &[Query]) -> Vec<Query> {
        queries
            .iter()
            .copied()
            .filter(|(name, _)| self.query.split(',').any(|part| name.contains(part)))
            .collect()
    }
}

type Rows = Vec<Vec<Value>>;

/// The same data in each database.
struct Databases {
    ours: Client,
    sqlite: Option<Connection>,
    directory: tempfile::TempDir,
    subjects: u64,
    /// How many subjects a run of a lookup queries, up to 500, after twice as many to warm up.
    lookups: u64,
    duckdb: Option<String>,
}

impl Databases {
    fn new(events: u64, lookups: u64, segment_bytes: u64, duckdb: Option<String>) -> Databases {
        let directory = tempfile::tempdir().expect("a directory");
        let options = EngineOptions::folder(directory.path().join("kimberlite"));
        let ours =
            writer(&open(EngineOptions { query_timeout_ms: TIMEOUT_MS, segment_bytes, ..options }));
        // The engine can only install its allocator before SQLite starts.
        ours.count("SELECT 1");
        let subjects = events / VISITS_PER_SUBJECT;
        Databases { ours, sqlite: None, directory, subjects, lookups, duckdb }
    }

    fn load_sqlite(&mut self, table: &Table, streams: Option<u64>) {
        let open = || Connection::open(self.directory.path().join("sqlite")).expect("SQLite opens");
        table.load_sqlite(self.sqlite.get_or_insert_with(open), streams).expect("SQLite loads it");
    }

    fn query_ours(&self, sql: &str, subject: &Option<String>) -> Rows {
        let params = subject.iter().cloned().map(Value::String).collect();
        let request = QueryRequest { sql: sql.to_string(), params, ..Default::default() };
        let result = self.ours.ask_within(request, Duration::from_millis(TIMEOUT_MS));
        result.unwrap_or_else(|error| panic!("{sql}: {error}")).rows
    }

    /// Prints one row of the table.
    fn measure(&self, (name, sql): Query, runs: u64) {
        let is_lookup = sql.contains('?');
        let mut subjects = (0..).map(|n| is_lookup.then(|| data::subject(n % self.subjects)));
        let mut statement = self.sqlite.as_ref().map(|db| db.prepare(sql).expect("valid SQL"));
        let (mut peak, mut first_rows) = (0, None);
        // The CPU seconds of one query, in Kimberlite and in SQLite.
        let mut run = |queries: u64| {
            let subjects: Vec<_> = subjects.by_ref().take(queries as usize).collect();
            let mut seconds = [0.0; 2];
            reset_peak_memory();
            for subjects in subjects.chunks(20) {
                let ours = timed(&mut seconds[0], subjects, |of| self.query_ours(sql, of));
                peak = peak.max(peak_memory_mb());
                first_rows.get_or_insert(ours[0].len());
                let Some(statement) = &mut statement else { continue };
                let theirs = timed(&mut seconds[1], subjects, |of| query_sqlite(statement, of));
                assert!(ours.iter().map(sorted).eq(theirs.iter().map(sorted)), "{name} differs");
            }
            seconds.map(|seconds| seconds / queries as f64)
        };
        let first_pair @ [first, _] = run(1);
        let pairs: Vec<[f64; 2]> = match (is_lookup, runs) {
            (true, _) => {
                run(self.lookups * 2);
                (0..runs.max(1)).map(|_| run(self.lookups.min(500))).collect()
            }
            (false, 0) => vec![first_pair],
            (false, _) => (0..runs).map(|_| run(1)).collect(),
        };
        let [ours, theirs] = [0, 1].map(|at| median(pairs.iter().map(|pair| pair[at])));
        let duckdb = self.duckdb.as_ref().map_or("-".to_string(), |python| {
            let (seconds, rows) = time_duckdb(python, self.directory.path(), sql, runs);
            assert_eq!(Some(rows), first_rows, "{name} differs in DuckDB");
            milliseconds(seconds)
        });
        let sqlite = match self.sqlite {
            Some(_) => format!("{} | {:.2} ×", milliseconds(theirs), ours / theirs),
            None => "- | -".to_string(),
        };
        let [first, ours] = [first, ours].map(milliseconds);
        println!("| {name} | {first} | {ours} | {sqlite} | {duckdb} | {peak} |");
    }
}

fn query_sqlite(statement: &mut rusqlite::Statement<'_>, subject: &Option<String>) -> Rows {
    let columns = statement.column_count();
    let value = |value: ValueRef<'_>| match value {
        ValueRef::Integer(number) => Value::Int64(number),
        other => Value::String(other.as_str().expect("a string").to_string()),
    };
    let rows = statement.query_map(rusqlite::params_from_iter(subject), |row| {
        (0..columns).map(|column| row.get_ref(column).map(value)).collect()
    });
    rows.and_then(Iterator::collect).expect("SQLite runs it")
}

fn time_duckdb(python: &str, directory: &Path, sql: &str, runs: u64) -> (f64, usize) {
    let mut command = Command::new(python);
    command.args(["-c", include_str!("analyst/time_duckdb.py")]).arg(directory);
    command.args([&runs.max(1).to_string(), sql]).stderr(Stdio::inherit());
    command.args((0..100).filter(|_| sql.contains('?')).map(data::subject));
    let output = String::from_utf8(command.output().expect("Python starts").stdout).expect("text");
    let (seconds, rows) = output.trim().split_once(' ').expect("DuckDB runs it");
    (seconds.parse().expect("seconds"), rows.parse().expect("a count"))
}

/// Rows in a form that is independent of their order, and of the type of `data`.
fn sorted(rows: &Rows) -> Vec<Vec<u8>> {
    let bytes = |value: &Value| match value {
        Value::Bytes(bytes) => bytes.to_vec(),
        Value::String(text) => text.as_bytes().to_vec(),
        other => format!("{other:?}").into_bytes(),
    };
    let line = |row: &Vec<Value>| row.iter().map(bytes).collect::<Vec<_>>().join(&0);
    let mut lines: Vec<Vec<u8>> = rows.iter().map(line).collect();
    lines.sort();
    lines
}

fn timed<T>(seconds: &mut f64, inputs: &[T], query: impl FnMut(&T) -> Rows) -> Vec<Rows> {
    let start = cpu_seconds();
    let results = inputs.iter().map(query).collect();
    *seconds += cpu_seconds() - start;
    results
}

/// The CPU time of all threads.
#[cfg(unix)]
fn cpu_seconds() -> f64 {
    // The kernel adds the time of another thread only once that thread stops running.
    std::thread::sleep(Duration::from_micros(200));
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[cfg(not(unix))]
fn cpu_seconds() -> f64 {
    panic!("this benchmark requires Linux")
}

fn reset_peak_memory() {
    kimberlite_engine::release_free_memory();
    std::fs::write("/proc/self/clear_refs", "5").expect("this benchmark requires Linux");
}

fn peak_memory_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("the process's status");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("its peak");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") * 1024 / 1_000_000
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn milliseconds(seconds: f64) -> String {
    format!("{:.*}", if seconds < 0.01 { 2 } else { 0 }, seconds * 1e3)
}

fn report(title: &str, databases: &Databases, queries: &[Query], runs: u64) {
    println!("\n{title}; CPU milliseconds\n");
    println!("| query | first run | Kimberlite | SQLite | ratio | DuckDB | peak MB |");
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    queries.iter().for_each(|query| databases.measure(*query, runs));
    databases.ours.engine.close();
}

fn measure_two_streams(options: &Options, queries: &[Query]) {
    let Options { events, batch, runs, .. } = *options;
    let mut databases =
        Databases::new(events, events.div_ceil(2500), SEGMENT_BYTES, options.duckdb.clone());
    for table in [
        Table { name: "patients", count: databases.subjects, row: data::patient },
        Table { name: "visits", count: events, row: data::visit },
    ] {
        table.load_stream(&databases.ours, batch);
        if !options.skips_sqlite {
            databases.load_sqlite(&table, None);
        }
        if options.duckdb.is_some() {
            table.write_tsv(databases.directory.path()).expect("a TSV file");
        }
    }
    report(&format!("{events} visits in batches of {batch}"), &databases, queries, runs);
}

fn measure_many_streams(options: &Options, events: u64, segment_bytes: u64, queries: &[Query]) {
    let mut databases = Databases::new(events, 5, segment_bytes, None);
    let table = Table { name: "_events", count: events, row: data::visit };
    table.load_streams(&databases.ours, options.streams);
    if !options.skips_sqlite {
        databases.load_sqlite(&table, Some(options.streams));
    }
    let title = format!("{events} visits in {} streams", options.streams);
    report(&title, &databases, queries, options.runs);
}

fn main() {
    let Some(options) = Options::parse() else {
        eprintln!("{USAGE}");
        std::process::exit(2);
    };
    if let queries @ [_, ..] = &options.select(&STREAM_QUERIES)[..] {
        measure_two_streams(&options, queries);
    }
    if let (1.., queries @ [_, ..]) = (options.streams, &options.select(&EVENTS_QUERIES)[..]) {
        // The first database has one event in each stream, and a larger limit for its segments.
        measure_many_streams(
            &options,
            options.streams.max(VISITS_PER_SUBJECT),
            2 * SEGMENT_BYTES,
            queries,
        );
        measure_many_streams(&options, options.events, SEGMENT_BYTES, queries);
    }
}
