//! Finding events by type, subject and JSON field among 10 million that were written before the
//! server started.

use std::path::Path;
use std::time::Instant;

use kimberlite_client::{At, CallOptions, EventBatch, ExpectedOffset, NewEvent, Value, blocking};

use super::logs::{check_free_space, drop_cache, file_bytes};
use crate::context::{BenchContext, remove};
use crate::figures::median;
use crate::report::Report;
use crate::table::Table;
use crate::{Failure, work};

const BATCH: u64 = 1000;
const EVENTS_PER_SUBJECT: u64 = 10;
const TYPES: [&str; 3] = ["visit.created", "visit.changed", "visit.closed"];
/// One event in so many has the type `visit.merged` instead.
const RARE_TYPE_IN: u64 = 500_000;
/// How many statements of a kind a round runs, each for other subjects.
const SAMPLES: u64 = 15;

/// Name, what follows WHERE, and the number of rows. `$time` is the time of the middle event.
const STATEMENTS: [(&str, &str, usize); 9] = [
    ("subject, first row", "subject = ? LIMIT 1", 1),
    ("subject, newest row", "subject = ? ORDER BY id DESC LIMIT 1", 1),
    ("subject, all 10 rows", "subject = ?", 10),
    ("indexed field, all 10 rows", "data ->> 'mrn' = ?", 10),
    ("unknown subject", "subject = ? || 'x'", 0),
    ("three subjects, first row", "subject IN (?, ?, ?) LIMIT 1", 1),
    ("subject since a time, first row", "subject = ? AND timestamp_ns >= $time LIMIT 1", 1),
    ("rare type, first row", "type = 'visit.merged' LIMIT 1", 1),
    ("subject and common type, first row", "subject = ? AND type = 'visit.closed' LIMIT 1", 1),
];

/// The stream, and a client that asks it.
struct Queries {
    client: blocking::Client,
    events: u64,
    middle: Middle,
    /// Counts the subjects that were asked for, so that none is cached from an earlier statement.
    asked: u64,
}

/// When half of the events were appended.
#[derive(Clone, Copy)]
struct Middle {
    timestamp_ns: u64,
    position: u64,
}

/// Writes the stream once. Each round starts the server anew and runs every statement.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let events = context.amount(10_000_000, 1_000_000);
    check_free_space(context, 1.5)?;
    let server = context.server()?;
    let middle = fill(&context.client(&server)?, events)?;
    let data = server.data.clone();
    server.stop()?;
    let (mut table, mut asked) = (Table::default(), 0);
    for _ in context.rounds() {
        let server = context.server_in("server", false)?;
        let mut queries = Queries { client: context.client(&server)?, events, middle, asked };
        queries.measure(&mut table, &data)?;
        table.add("server's memory after these", server.resident_mb()?, "MB");
        let scan = queries.time("subject || '' = ?", At::Now, 10)?;
        table.add("subject, all 10 rows by a scan", scan, "ms");
        asked = queries.asked;
        queries.client.close(5000)?;
        server.stop()?;
    }
    let index_bytes = file_bytes(&data, "footer-")? + file_bytes(&data, "index-")?;
    let share = 100.0 * index_bytes as f64 / file_bytes(&data, "segment-")? as f64;
    remove(&context.path("server"))?;
    let mut report = Report::default();
    report.text(&format!("{events} events; the index takes {share:.1} % of the segments' bytes."));
    report.table(&table);
    Ok(report)
}

/// Each subject has one event in every tenth of the stream.
fn subject(number: u64, events: u64) -> String {
    format!("patient/{}", number % (events / EVENTS_PER_SUBJECT))
}

fn fill(client: &blocking::Client, events: u64) -> Result<Middle, Failure> {
    let (stream, options) = (work::stream(client, "visits")?, CallOptions::default());
    let event = |number: u64| {
        let is_rare = number % RARE_TYPE_IN == RARE_TYPE_IN - 1;
        let kind = if is_rare { "visit.merged" } else { TYPES[number as usize % TYPES.len()] };
        let subject = subject(number, events);
        let padding = "x".repeat(80 - subject.len());
        let event = NewEvent::new(format!(r#"{{"mrn":"{subject}","note":"{padding}"}}"#));
        event.event_type(kind).time_ns(number as i64).subject(subject)
    };
    client.create_index("visits", "mrn", &options)?;
    let mut position = 0;
    for first in (0..events).step_by(BATCH as usize) {
        let batch = EventBatch::from_events((first..first + BATCH).map(event))?;
        let appended = client.append(stream, ExpectedOffset::Any, batch, &options)?;
        if first == events / 2 {
            position = appended.position;
        }
    }
    let page = client.read(stream, events / 2, 1, 0, &options)?;
    let timestamp_ns = page.timestamps().first().copied().ok_or("the middle event is missing")?;
    client.close(5000)?;
    Ok(Middle { timestamp_ns, position })
}

impl Queries {
    fn measure(&mut self, table: &mut Table, data: &Path) -> Result<(), Failure> {
        let [first_row, _, all_rows, ..] = STATEMENTS;
        for (name, condition, rows) in [first_row, all_rows] {
            drop_cache(data)?;
            let millis = self.time(condition, At::Now, rows)?;
            table.add(format!("{name}: once after the start, from the disk"), millis, "ms");
        }
        let (past, now) = (At::Position(self.middle.position), At::Now);
        let of_the_past = ("subject as of the past, newest row", STATEMENTS[1].1, 1);
        let all = STATEMENTS.map(|statement| (statement, now)).into_iter();
        for ((name, condition, rows), at) in all.chain([(of_the_past, past)]) {
            let (mut cold, mut warm) = (Vec::new(), Vec::new());
            for _ in 0..SAMPLES {
                drop_cache(data)?;
                cold.push(self.time(condition, at, rows)?);
                // The same subjects again.
                self.asked -= condition.matches('?').count() as u64;
                warm.push(self.time(condition, at, rows)?);
            }
            table.add(format!("{name}: from the disk"), median(cold), "ms");
            table.add(format!("{name}: repeated"), median(warm), "ms");
        }
        Ok(())
    }

    /// The milliseconds until a statement has returned its rows, which must be so many.
    fn time(&mut self, condition: &str, at: At, rows: usize) -> Result<f64, Failure> {
        let condition = condition.replace("$time", &self.middle.timestamp_ns.to_string());
        let sql = format!("SELECT id, type, data FROM visits WHERE {condition}");
        let next_subject = |_| {
            self.asked += 1;
            // Multiples of a large prime spread over all subjects.
            Value::String(subject(self.asked * 618_031, self.events))
        };
        let params: Vec<Value> = condition.matches('?').map(next_subject).collect();
        let start = Instant::now();
        let found = self.client.query(&sql, &params, at, &CallOptions::default())?.row_count();
        let millis = start.elapsed().as_secs_f64() * 1e3;
        if found != rows {
            return Err(format!("{sql} returned {found} rows instead of {rows}").into());
        }
        Ok(millis)
    }
}
