//! SQL statements of several kinds over a stream of JSON events, on the server and the embedded
//! database, compared with a SQLite table in this process.

use std::time::Instant;

use kimberlite_client::{
    At, CallOptions, Config, EventBatch, ExpectedOffset, StreamId, Value, blocking,
};
use rusqlite::Connection;

use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::table::Table;
use crate::{Failure, work};

/// Name and text of each statement over the table `t`; all databases give it the same columns.
const STATEMENTS: [(&str, &str); 6] = [
    ("count", "SELECT COUNT(*) FROM t"),
    ("count of the last 10 % by time", "SELECT COUNT(*) FROM t WHERE timestamp_ns >= $from"),
    ("JSON filter", "SELECT COUNT(*) FROM t WHERE data ->> '$.status' = 'failed'"),
    ("JSON sum", "SELECT SUM(data ->> '$.amount') FROM t"),
    ("group by JSON", "SELECT data ->> '$.status' AS s, COUNT(*) FROM t GROUP BY s"),
    ("every row", "SELECT id, timestamp_ns, data FROM t"),
];

/// Looks up one row by its offset, for many rows one after the other.
const ONE_ROW: &str = "SELECT data FROM t WHERE id = ?";
const ROWS: i64 = 5_000;

/// Measures every statement on each database in turn.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let rows = context.amount(500_000, 20_000);
    let server = context.server()?;
    let remote = context.client(&server)?;
    let folder = context.path("embedded");
    remove(&folder)?;
    let address = format!("embedded:{}", folder.display());
    let embedded = blocking::Client::connect(Config::new([address]).tenant(1))?;
    let from = fill(&remote, rows)?;
    let from_embedded = fill(&embedded, rows)?;
    let (native, from_native) = sqlite(Connection::open_in_memory()?, rows)?;
    let file = context.path("sqlite");
    remove(&file)?;
    std::fs::create_dir_all(&file)?;
    let on_disk = Connection::open(file.join("t.db"))?;
    on_disk.pragma_update(None, "journal_mode", "wal")?;
    let (on_disk, _) = sqlite(on_disk, rows)?;
    let mut table = Table::default();
    for _ in context.rounds() {
        for (what, sql) in STATEMENTS {
            let mut record = |system: &str, seconds: f64| {
                let name = format!("{what}: {system}");
                table.add(name, rows as f64 / seconds, "rows/s");
            };
            record("server", time(|| run_query(&remote, sql, from))?);
            record("embedded", time(|| run_query(&embedded, sql, from_embedded))?);
            record("SQLite", time(|| run_sqlite(&native, sql, from_native))?);
        }
        let mut record = |system: &str, seconds: f64| {
            let name = format!("one row by its offset: {system}");
            table.add(name, seconds * 1e6 / ROWS as f64, "µs");
        };
        record("server", time(|| look_up(&remote, rows))?);
        record("embedded", time(|| look_up(&embedded, rows))?);
        record("SQLite on disk", time(|| look_up_sqlite(&on_disk, rows))?);
        record("SQLite", time(|| look_up_sqlite(&native, rows))?);
    }
    embedded.close(60_000)?;
    remote.close(5000)?;
    server.stop()?;
    let mut report = Report::default();
    report.text(&format!("{rows} JSON events; rows are those of the whole stream."));
    report.table(&table);
    Ok(report)
}

/// Returns the seconds of the second run; the first one warms up the caches.
fn time(mut work: impl FnMut() -> Result<(), Failure>) -> Result<f64, Failure> {
    work()?;
    let start = Instant::now();
    work()?;
    Ok(start.elapsed().as_secs_f64())
}

fn event(number: usize) -> String {
    let status = ["paid", "open", "failed", "refunded"].get(number % 7 % 4).copied();
    let (status, amount) = (status.unwrap_or("paid"), number * 31 % 10_000);
    let (patient, article) = (number % 5_000, number % 97);
    format!(
        r#"{{"order":{number},"customer":"patient/{patient}","status":"{status}","amount":{amount},"currency":"EUR","lines":[{{"article":"A-{article}","count":1}},{{"article":"B-7","count":2}}],"note":"one of many that came in by the web form","due":"2026-03-01T10:00:00Z"}}"#
    )
}

/// Appends the events; returns the commit time of the event at 90 %.
fn fill(client: &blocking::Client, rows: usize) -> Result<u64, Failure> {
    let stream: StreamId = work::stream(client, "t")?;
    for first in (0..rows).step_by(100) {
        let batch = EventBatch::from_events((first..first + 100).map(event))?;
        client.append(stream, ExpectedOffset::Any, batch, &CallOptions::default())?;
    }
    let page = client.read(stream, rows as u64 * 9 / 10, 1, 0, &CallOptions::default())?;
    Ok(page.timestamps().first().copied().unwrap_or(0))
}

/// Runs a statement and fetches all its rows.
fn run_query(client: &blocking::Client, sql: &str, from: u64) -> Result<(), Failure> {
    let sql = sql.replace("$from", &from.to_string());
    let mut cursor = client.query_cursor(&sql, &[], At::Now, &CallOptions::default())?;
    let mut rows = 0;
    while let Some(batch) = cursor.next_batch()? {
        rows += batch.row_count();
    }
    if rows == 0 { Err(format!("{sql}: no row").into()) } else { Ok(()) }
}

/// Offsets spread over the stream.
fn offsets(rows: usize) -> impl Iterator<Item = i64> {
    (0..ROWS).map(move |number| number * 7_919 % rows as i64)
}

fn look_up(client: &blocking::Client, rows: usize) -> Result<(), Failure> {
    for offset in offsets(rows) {
        let params = [Value::Int64(offset)];
        let mut cursor = client.query_cursor(ONE_ROW, &params, At::Now, &CallOptions::default())?;
        while let Some(batch) = cursor.next_batch()? {
            std::hint::black_box(batch.row_count());
        }
    }
    Ok(())
}

/// Looks up the rows with one prepared statement.
fn look_up_sqlite(db: &Connection, rows: usize) -> Result<(), Failure> {
    let mut statement = db.prepare(ONE_ROW)?;
    for offset in offsets(rows) {
        let mut rows = statement.query([offset])?;
        while let Some(row) = rows.next()? {
            std::hint::black_box(row.get_ref(0)?);
        }
    }
    Ok(())
}

/// Fills a table with an index on the times, which are plain numbers here.
fn sqlite(db: Connection, rows: usize) -> Result<(Connection, u64), Failure> {
    db.execute_batch("CREATE TABLE t (id INTEGER PRIMARY KEY, timestamp_ns INTEGER, data); BEGIN")?;
    let mut insert = db.prepare("INSERT INTO t VALUES (?, ?, ?)")?;
    for number in 0..rows {
        insert.execute((number as i64, number as i64, event(number)))?;
    }
    drop(insert);
    db.execute_batch("COMMIT; CREATE INDEX by_time ON t (timestamp_ns)")?;
    Ok((db, rows as u64 * 9 / 10))
}

fn run_sqlite(db: &Connection, sql: &str, from: u64) -> Result<(), Failure> {
    let sql = sql.replace("$from", &from.to_string());
    let mut statement = db.prepare(&sql)?;
    let columns = statement.column_count();
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        for column in 0..columns {
            std::hint::black_box(row.get_ref(column)?);
        }
    }
    Ok(())
}
