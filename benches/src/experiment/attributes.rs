//! What a type, a subject and a time add to events of 100 bytes: to the time of appending and
//! reading them, and to their size. Also the cost of idempotent and conditional appends. The
//! database is embedded.

use std::time::Instant;

use kimberlite_client::{
    AppendOptions, CallOptions, Config, EventBatch, ExpectedOffset, NewEvent, SubjectCondition,
    blocking,
};

use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::table::Table;
use crate::{Failure, work};

const TYPES: [&str; 3] = ["visit.created", "visit.changed", "visit.closed"];

/// What one event costs.
struct Cost {
    append_ns: f64,
    read_ns: f64,
    bytes: f64,
}

/// Measures the same events without and with attributes, in turn.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let folder = context.path("embedded");
    remove(&folder)?;
    let client =
        blocking::Client::connect(Config::new([format!("embedded:{}", folder.display())]))?;
    let mut table = Table::default();
    for round in context.rounds() {
        for (what, count, appends) in [("appends of 1,000", 1000, 500), ("appends of one", 1, 2000)]
        {
            let appends = context.amount(appends, appends / 10);
            let plain = vec![NewEvent::new([b'x'; 100]); count];
            let described: Vec<NewEvent> = plain.iter().cloned().zip(0..).map(describe).collect();
            let without = measure(&client, &format!("plain_{count}_{round}"), &plain, appends)?;
            let with = measure(&client, &format!("with_{count}_{round}"), &described, appends)?;
            let mut add = |name: &str, figure, unit| {
                table.add(format!("{what}: {name}"), figure, unit);
            };
            add("time without attributes", without.append_ns, "ns");
            add("time with them", with.append_ns / without.append_ns, "×");
            add("bytes that they add", with.bytes - without.bytes, "bytes");
            add("reading without attributes", without.read_ns, "ns");
            add("reading with them", with.read_ns / without.read_ns, "×");
            let checked =
                measure_checks(&client, &format!("{count}_{round}"), &described, appends)?;
            for (name, figure, unit) in checked {
                add(name, figure, unit);
            }
        }
    }
    client.close(60_000)?;
    remove(&folder)?;
    let mut report = Report::default();
    report.text("Times and bytes are those of one event.");
    report.table(&table);
    Ok(report)
}

fn describe((event, number): (NewEvent, usize)) -> NewEvent {
    let event = event.event_type(TYPES[number % TYPES.len()]).time_ns(number as i64);
    event.subject(format!("patient/{}", 100_000 + number))
}

fn measure(
    client: &blocking::Client,
    name: &str,
    events: &[NewEvent],
    appends: usize,
) -> Result<Cost, Failure> {
    let (options, count) = (CallOptions::default(), (events.len() * appends) as f64);
    let stream = work::stream(client, name)?;
    let start = Instant::now();
    for _ in 0..appends {
        client.append(stream, ExpectedOffset::Any, EventBatch::from_events(events)?, &options)?;
    }
    let (append_ns, start) = (start.elapsed().as_nanos() as f64 / count, Instant::now());
    client.pages(stream, 0, 10_000).try_for_each(|page| page.map(drop))?;
    let read_ns = start.elapsed().as_nanos() as f64 / count;
    let bytes = client.stream_info(stream, &options)?.data_bytes as f64 / count;
    Ok(Cost { append_ns, read_ns, bytes })
}

/// Appends the same events to one stream per kind of check, in turn, so that all see the same disk.
fn measure_checks(
    client: &blocking::Client,
    name: &str,
    events: &[NewEvent],
    appends: usize,
) -> Result<[(&'static str, f64, &'static str); 4], Failure> {
    let (call, new, mut seconds) = (CallOptions::default(), AppendOptions::default, [0.0; 4]);
    let streams = (0..seconds.len()).map(|kind| work::stream(client, &format!("if_{name}_{kind}")));
    let streams = streams.collect::<Result<Vec<_>, _>>()?;
    let timed = |stream, batch: &EventBatch, options: &AppendOptions| {
        let start = Instant::now();
        client.append_with(stream, batch.clone(), options, &call)?;
        Ok::<f64, Failure>(start.elapsed().as_secs_f64())
    };
    for offset in (0u64..).step_by(events.len()).take(appends) {
        let numbered = events.iter().cloned().zip(offset..);
        let batch = EventBatch::from_events(numbered.map(|(e, n)| e.event_id(format!("{n:036}"))))?;
        let kinds = [
            new(),
            new().idempotent(),
            new().condition(SubjectCondition::new("patient/100000", offset)),
            new().condition(SubjectCondition::new(format!("new/{offset}"), 0u64)),
        ];
        // The order rotates, so that no kind always follows the pause for building the batch.
        let first = offset as usize / events.len() % kinds.len();
        for (kind, options) in kinds.iter().enumerate().cycle().skip(first).take(kinds.len()) {
            seconds[kind] += timed(streams[kind], &batch, options)?;
        }
    }
    let last = EventBatch::from_events([NewEvent::new("x").event_id("last")])?;
    let cold = timed(streams[0], &last, &new().idempotent())?;
    Ok([
        ("time if idempotent, versus unchecked", seconds[1] / seconds[0], "×"),
        ("time with a condition on recent events", seconds[2] / seconds[0], "×"),
        ("time with a condition on the whole stream", seconds[3] / seconds[0], "×"),
        ("loading the stream's ids into the cache", cold * 1e3, "ms"),
    ])
}
