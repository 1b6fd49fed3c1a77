//! Four workers of a group versus one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{
    CallOptions, Error, ErrorCode, EventBatch, ExpectedOffset, NewEvent, SubscribeOptions,
};

use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::table::Table;
use crate::work::{self, EVENT_BYTES};

const GROUP: &str = "statements";
const SUBJECTS: usize = 1_000;
const HANDLER_TIME: Duration = Duration::from_millis(5);
const PATIENCE: Duration = Duration::from_secs(30);
const OPTIONS: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };

/// Measures each figure on an empty server.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let (mut table, events) = (Table::default(), context.amount(2_000, 100));
    for _ in context.rounds() {
        let one = rate(context, 1, events, HANDLER_TIME)?;
        let four = rate(context, 4, events, HANDLER_TIME)?;
        table.add("one worker, 5 ms handler", one, "events/s");
        table.add("four workers, 5 ms handler", four, "events/s");
        table.add("four workers versus one", four / one, "×");
        let empty = rate(context, 1, 50 * events, Duration::ZERO)?;
        table.add("one worker, empty handler", empty, "events/s");
    }
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// Events per second, until the slowest worker has finished and all have committed.
fn rate(
    context: &BenchContext,
    count: usize,
    events: usize,
    handler_time: Duration,
) -> Result<f64, Failure> {
    let server = context.server()?;
    let client = context.client(&server)?;
    let stream = work::stream(&client, "accounts")?;
    let event = |n| NewEvent::new("x".repeat(EVENT_BYTES)).subject(format!("account/{n}"));
    for first in (0..events).step_by(SUBJECTS) {
        let batch = EventBatch::from_events((0..SUBJECTS.min(events - first)).map(event))?;
        client.append(stream, ExpectedOffset::Any, batch, &OPTIONS)?;
    }
    let mut workers = Vec::new();
    for _ in 0..count {
        let own = context.client(&server)?;
        workers.push(own.subscribe_with(SubscribeOptions::group(GROUP), &OPTIONS)?);
    }
    await_balance(&client, count)?;
    let (start, remaining) = (Instant::now(), AtomicUsize::new(events));
    let consume = |worker: &Subscription| -> Result<(), Error> {
        while worker.next(Some(PATIENCE))?.is_some() {
            std::thread::sleep(handler_time);
            worker.settle(None)?;
            if remaining.fetch_sub(1, Ordering::Relaxed) == 1 {
                return workers.iter().try_for_each(|worker| worker.leave(&OPTIONS));
            }
        }
        Err(Error::new(ErrorCode::Timeout, "events are missing"))
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(workers.iter().map(|w| scope.spawn(move || consume(w))));
        let mut errors = threads.into_iter().filter_map(|thread| thread.join().ok()?.err());
        errors.find(|error| error.code != ErrorCode::Closed).map_or(Ok(()), Err)
    })?;
    let rate = events as f64 / start.elapsed().as_secs_f64();
    if remaining.into_inner() != 0 {
        return Err("the workers handled a wrong number of events".into());
    }
    server.stop()?;
    remove(&context.path("server"))?;
    Ok(rate)
}

fn await_balance(client: &Client, workers: usize) -> Result<(), Failure> {
    let start = Instant::now();
    while start.elapsed() < PATIENCE {
        let (partitions, mut shares) =
            (client.group_status(GROUP, &OPTIONS)?.partitions, BTreeMap::<&str, usize>::new());
        partitions.iter().for_each(|p| *shares.entry(&p.worker).or_default() += 1);
        if !shares.contains_key("") && shares.values().all(|n| n * workers == partitions.len()) {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Err("the group did not balance".into())
}
