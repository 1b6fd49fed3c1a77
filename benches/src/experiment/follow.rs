//! Transactions, and catching up with many streams beside one.

use std::time::{Duration, Instant};

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{CallOptions, Error, EventFilter, ExpectedOffset, StreamId, Transaction};
use tokio::task::JoinSet;

use crate::context::{BenchContext, remove};
use crate::figures::Figures;
use crate::report::Report;
use crate::stats::Latencies;
use crate::table::Table;
use crate::work::{self, EVENT_BYTES};
use crate::{Failure, peers};

const STREAMS: usize = 100;
const IN_FLIGHT: usize = 64;
const TURNS: usize = 5;
const OPTIONS: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };

/// Measures each round on an empty server.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let mut table = Table::default();
    for _ in context.rounds() {
        let server = context.server()?;
        let client = context.client(&server)?;
        for (name, count) in [("1,000", 1000), ("10", 10), ("one", 1)] {
            let (many, one) = catch_up(&client, count, context.amount(1_000_000, 64_000))?;
            let work = format!("catching up, appends of {name}");
            table.add(format!("server: {work}"), many, "events/s");
            table.add(format!("server versus one stream: {work}"), many / one, "×");
        }
        transact(context, &client, &mut table)?;
        client.close(5000)?;
        server.stop()?;
        remove(&context.path("server"))?;
        peers::measure_event_store(context, &mut table)?;
    }
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

fn streams(client: &Client, prefix: &str, count: usize) -> Result<Vec<StreamId>, Error> {
    (0..count).map(|number| work::stream(client, &format!("{prefix}{number}"))).collect()
}

/// Events per second of many streams and of one, after appends of `count` events.
fn catch_up(client: &Client, count: usize, events: usize) -> Result<(f64, f64), Failure> {
    let prefix = format!("many-{count}-");
    let (many, one) =
        (streams(client, &prefix, STREAMS)?, streams(client, &format!("one-{count}-"), 1)?);
    let (batch, appends) = (work::batch(count)?, events / count);
    for streams in [&many, &one] {
        in_flight(|worker| {
            let (client, batch, streams) = (client.to_async(), batch.clone(), streams.clone());
            async move {
                for turn in (worker..appends).step_by(IN_FLIGHT) {
                    let stream = streams[turn % streams.len()];
                    client.append(stream, ExpectedOffset::Any, batch.clone(), &OPTIONS).await?;
                }
                Ok(())
            }
        })?;
    }
    let filter = EventFilter::default().stream_prefix(prefix);
    // They take turns, so that indexing the last appends does not slow down only the first.
    let (mut of_many, mut of_one) = (Figures::default(), Figures::default());
    for _ in 0..TURNS {
        of_many.push(receive_rate(events, || client.follow(0, filter.clone(), &OPTIONS))?);
        of_one.push(receive_rate(events, || client.subscribe(one[0], 0, &OPTIONS))?);
    }
    Ok((of_many.median(), of_one.median()))
}

fn receive_rate(
    events: usize,
    open: impl FnOnce() -> Result<Subscription, Error>,
) -> Result<f64, Failure> {
    let (start, mut bytes) = (Instant::now(), 0);
    let subscription = open()?;
    while bytes < events * EVENT_BYTES {
        let page = subscription.next(Some(Duration::from_secs(30)))?.ok_or("events are missing")?;
        bytes += page.events().map(|event| event.data.len()).sum::<usize>();
    }
    Ok(events as f64 / start.elapsed().as_secs_f64())
}

fn transact(context: &BenchContext, client: &Client, table: &mut Table) -> Result<(), Failure> {
    let accounts = streams(client, "account-", 2 * (IN_FLIGHT + 1))?;
    let transfer = |pair: &[StreamId], offset: u64| {
        let event = [[b'x'; EVENT_BYTES]];
        Transaction::new().append_at(pair[0], offset, event).append_at(pair[1], offset, event)
    };
    let mut offsets = 0..;
    let latencies = Latencies::of(context.amount(5000, 200), || {
        let transaction = transfer(&accounts[2 * IN_FLIGHT..], offsets.next().unwrap_or(0));
        client.transact(transaction, &OPTIONS).map(drop)
    })?;
    table.add("server: one transaction at a time, p50", latencies.micros(50.0), "µs");
    let (each, start) = (context.amount(2000, 50), Instant::now());
    in_flight(|worker| {
        let (client, pair) = (client.to_async(), accounts[2 * worker..][..2].to_vec());
        async move {
            for offset in 0..each {
                client.transact(transfer(&pair, offset), &OPTIONS).await?;
            }
            Ok(())
        }
    })?;
    let rate = (2 * IN_FLIGHT) as f64 * each as f64 / start.elapsed().as_secs_f64();
    table.add("server: 64 transactions in flight", rate, "events/s");
    Ok(())
}

/// Runs the future of each worker, all at once.
fn in_flight<F>(work_of: impl Fn(usize) -> F) -> Result<(), Failure>
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        let tasks: JoinSet<_> = (0..IN_FLIGHT).map(work_of).collect();
        Ok(tasks.join_all().await.into_iter().collect::<Result<(), Error>>()?)
    })
}
