//! Joins on JSON fields in an embedded database, versus SQLite with expression indexes, and at
//! three sizes. It also selects one day by `time`.

mod shop;

use kimberlite_client::{
    At, CallOptions, Config, EventBatch, ExpectedOffset, NewEvent, Value, blocking,
};
use rusqlite::{Connection, types};

use self::shop::{QUERIES, SHAPES, STREAMS, TYPED, counts, event, expand};
use crate::context::{BenchContext, remove};
use crate::figures::{Figures, short};
use crate::report::Report;
use crate::{Failure, work};

/// On a busy machine, the largest joins exceed the default deadline.
const QUERY_OPTIONS: CallOptions = CallOptions::timeout_ms(600_000);
const BATCH_EVENTS: u64 = 1_000;
/// Each stream's times are spread evenly over 2026.
const FIRST_SECOND: u64 = 1_767_225_600;
const YEAR_SECONDS: u64 = 365 * 86_400;

const SCAN: &str = "SELECT sum(i:cents) FROM items i";
const ONE_DAY: &str = "WHERE time >= '2026-03-14' AND time < '2026-03-15'";

type Rows = Vec<Vec<Value>>;

/// Runs each query on each database in turn.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let sizes = context.amount([100_000, 1_000_000, 10_000_000], [10_000, 20_000, 40_000]);
    let [small, medium, large] = sizes;
    let shops = [load(context, small)?, load(context, medium)?, load(context, large)?];
    let sqlite = load_sqlite(context, medium)?;
    let mut table = format!(
        "| query | Kimberlite | SQLite | ratio | growth from {small} | growth to {large} |\n{}|\n",
        "| --- ".repeat(6)
    );
    for (name, sql) in QUERIES.map(|(name, sql)| (name, expand(sql))) {
        let mut times: [Figures; 4] = Default::default();
        for _ in 0..context.arguments.rounds {
            timed(&mut times[0], || query(&shops[0], &sql))?;
            let rows = timed(&mut times[1], || query(&shops[1], &sql))?;
            if rows != timed(&mut times[2], || query_sqlite(&sqlite, &sql))? {
                return Err(format!("{name}: the result differs from SQLite's").into());
            }
        }
        timed(&mut times[3], || query(&shops[2], &sql))?;
        let [small, ours, theirs, large] = times.map(|times| times.median());
        let ratios = [ours / theirs, ours / small, large / ours].map(short).join(" × | ");
        table += &format!("| {name} | {ours:.0} | {theirs:.0} | {ratios} × |\n");
    }
    for (name, sql) in SHAPES.map(|(name, sql)| (name, expand(&format!("{TYPED} {sql}")))) {
        let mut times: [Figures; 3] = Default::default();
        for (size, rounds) in
            [context.arguments.rounds, context.arguments.rounds, 1].into_iter().enumerate()
        {
            for round in 0..rounds {
                // A cached statement would already have learned its best plan.
                let sql = format!("{sql} -- {round}");
                timed(&mut times[size], || query(&shops[size], &sql))?;
            }
        }
        let [small, ours, large] = times.map(|times| times.median());
        let ratios = [ours / small, large / ours].map(short).join(" × | ");
        table += &format!("| {name} | {ours:.0} | | | {ratios} × |\n");
    }
    let mut report = Report::default();
    report.text(&format!("CPU milliseconds with {medium} events. The largest size runs once."));
    report.text(&table);
    report.text(&one_day(&shops[1])?);
    for (shop, events) in shops.into_iter().zip(sizes) {
        shop.close(60_000)?;
        remove(&context.path(&format!("shop-{events}")))?;
    }
    Ok(report)
}

fn one_day(shop: &blocking::Client) -> Result<String, Failure> {
    let (scan, day) = (expand(SCAN), expand(&format!("{SCAN} {ONE_DAY}")));
    let mut times: [Figures; 3] = Default::default();
    let rows = timed(&mut times[0], || query(shop, &day))?;
    if rows != query(shop, &day.replace("time", "+time"))? {
        return Err("the index of times and a scan return different results".into());
    }
    for _ in 0..5 {
        timed(&mut times[1], || query(shop, &day))?;
        timed(&mut times[2], || query(shop, &scan))?;
    }
    let [first, day, scan] = times.map(|times| times.median());
    let cells = [first, day, scan, 100.0 * day / scan].map(short).join(" | ");
    let head = "| query | first run | median of 5 more | whole year | share |";
    Ok(format!("{head}\n{}|\n| one day's items by `time` | {cells} % |", "| --- ".repeat(5)))
}

/// Records the CPU milliseconds of all threads.
fn timed(times: &mut Figures, work: impl Fn() -> Result<Rows, Failure>) -> Result<Rows, Failure> {
    let now = || {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        time.tv_sec as f64 * 1e3 + time.tv_nsec as f64 / 1e6
    };
    let (start, rows) = (now(), work()?);
    times.push(now() - start);
    Ok(rows)
}

fn load(context: &BenchContext, events: u64) -> Result<blocking::Client, Failure> {
    let (directory, counts) = (context.path(&format!("shop-{events}")), counts(events));
    remove(&directory)?;
    let address = format!("embedded:{}", directory.display());
    let client = blocking::Client::connect(Config::new([address]).tenant(1))?;
    for ((name, ..), count) in STREAMS.into_iter().zip(counts) {
        let stream = work::stream(&client, name)?;
        for first in (0..count).step_by(BATCH_EVENTS as usize) {
            let batch =
                EventBatch::from_events((first..count.min(first + BATCH_EVENTS)).map(|n| {
                    let second = FIRST_SECOND + n * YEAR_SECONDS / count;
                    NewEvent::new(event(name, n, counts)).time_ns(second as i64 * 1_000_000_000)
                }))?;
            client.append(stream, ExpectedOffset::Any, batch, &CallOptions::default())?;
        }
        // The first scan of a block also validates its JSON.
        query(&client, &format!("SELECT count(data ->> 'note') FROM {name}"))?;
    }
    Ok(client)
}

fn query(client: &blocking::Client, sql: &str) -> Result<Rows, Failure> {
    let mut cursor = client.query_cursor(sql, &[], At::Now, &QUERY_OPTIONS)?;
    let mut rows = Vec::new();
    while let Some(batch) = cursor.next_batch()? {
        for row in 0..batch.row_count() {
            let cells = (0..batch.column_count()).map(|column| batch.value(row, column));
            rows.push(
                cells.map(|cell| cell.map(|cell| cell.to_value())).collect::<Result<_, _>>()?,
            );
        }
    }
    Ok(rows)
}

/// SQLite gets statistics, and a cache that holds its whole file.
fn load_sqlite(context: &BenchContext, events: u64) -> Result<Connection, Failure> {
    let (directory, counts) = (context.path("shop-sqlite"), counts(events));
    remove(&directory)?;
    std::fs::create_dir_all(&directory)?;
    let db = Connection::open(directory.join("shop.db"))?;
    db.execute_batch("PRAGMA cache_size = -500000; BEGIN")?;
    for ((name, keys, _), count) in STREAMS.into_iter().zip(counts) {
        db.execute_batch(&format!("CREATE TABLE {name} (data TEXT)"))?;
        let mut insert = db.prepare(&format!("INSERT INTO {name} VALUES (?)"))?;
        (0..count).try_for_each(|n| insert.execute([event(name, n, counts)]).map(drop))?;
        for key in keys {
            db.execute_batch(&format!("CREATE INDEX {name}_{key} ON {name} (data ->> '{key}')"))?;
        }
    }
    db.execute_batch("COMMIT; ANALYZE")?;
    Ok(db)
}

fn query_sqlite(db: &Connection, sql: &str) -> Result<Rows, Failure> {
    let mut statement = db.prepare(sql)?;
    let width = statement.column_count();
    let cell = |value| match value {
        types::Value::Null => Value::Null,
        types::Value::Integer(value) => Value::Int64(value),
        types::Value::Real(value) => Value::Float64(value),
        types::Value::Text(value) => Value::String(value),
        types::Value::Blob(value) => Value::Bytes(value),
    };
    let rows =
        statement.query_map([], |row| (0..width).map(|at| row.get(at).map(cell)).collect())?;
    Ok(rows.collect::<Result<_, _>>()?)
}
