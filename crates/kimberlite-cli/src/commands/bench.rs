//! The command `kimberlite bench`: a quick load test of a server or a folder.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use hdrhistogram::Histogram;
use kimberlite::core::ExpectedOffset;
use kimberlite::{CallOptions, Client, DataClass, EventBatch, StreamId, limit};
use tokio::task::JoinSet;

use super::read::Pages;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::output::{Output, note};
use crate::signals::Signals;

/// Runs a load test and prints latencies
///
/// Appends permanent events to the kimberlite_bench stream, so use a test database. Without --rate,
/// each of the --in-flight appends starts when the previous one completes. With --rate, appends
/// follow a schedule, and latency includes any delay in starting. The results are estimates; see
/// docs/BENCHMARKS.md for controlled measurements.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite bench --address embedded:/tmp/bench --in-flight 64
  kimberlite bench --rate 1000 --seconds 30 --batch 10")]
pub(crate) struct Args {
    /// The operations to run
    #[arg(long, value_enum, default_value_t = BenchWork::All)]
    work: BenchWork,

    /// How long to append, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 5,
          value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,

    /// Number of concurrent appends
    #[arg(long, value_name = "COUNT", default_value_t = 16,
          value_parser = clap::value_parser!(u64).range(1..=limit::OUTSTANDING_APPENDS))]
    in_flight: u64,

    /// Appends to start per second
    #[arg(long, value_name = "PER_SECOND",
          value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: Option<u64>,

    /// Events per append
    #[arg(long, value_name = "COUNT", default_value_t = 1,
          value_parser = clap::value_parser!(u64).range(1..=limit::BATCH_EVENTS))]
    batch: u64,

    /// Bytes per event
    #[arg(long, value_name = "BYTES", default_value_t = 100,
          value_parser = clap::value_parser!(u64).range(0..=limit::EVENT_BYTES))]
    event_bytes: u64,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum BenchWork {
    /// Appends, then reads of the appended events
    All,
    /// Only appends
    Append,
    /// Only reads, of events from earlier runs
    Read,
}

/// Runs the load test and prints the results.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if args.batch * args.event_bytes > limit::BATCH_BYTES {
        let (bytes, bound) = (args.batch * args.event_bytes, limit::BATCH_BYTES);
        return Err(Failure::usage(format!(
            "--batch times --event-bytes is {bytes}; one append may have at most {bound} bytes"
        )));
    }
    let work = async |client: Client| signals.interruptible(bench(args, &client)).await;
    args.connection.with_client(DatabaseMode::CreateIfMissing, signals, work).await
}

async fn bench(args: &Args, client: &Client) -> CliResult<()> {
    if cfg!(debug_assertions) {
        note("this is a debug build: its numbers are meaningless");
    }
    let stream = client.create_stream("kimberlite_bench", DataClass::NonPhi).await?;
    let mut out = Output::stdout();
    let start_offset = client.stream_info(stream).await?.next_offset;
    if args.work != BenchWork::Read {
        appends(args, client, stream, &mut out).await?;
    }
    if args.work != BenchWork::Append {
        let from = if args.work == BenchWork::Read { 0 } else { start_offset };
        reads(client, stream, from, &mut out).await?;
    }
    out.flush()
}

/// When appends start, shared by those in flight.
struct Schedule {
    start: Instant,
    end: Instant,
    interval: Option<Duration>,
    started: u32,
}

impl Schedule {
    /// When the next append is due; `None` once the time is over.
    fn next(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let due = match self.interval {
            None => now,
            Some(interval) => self.start + interval * self.started,
        };
        self.started += 1;
        (due < self.end && now < self.end).then_some(due)
    }
}

/// Waits until an append is due and returns the start of its latency: the scheduled time if it is
/// late, otherwise the actual time, so that the timer's inaccuracy of up to a millisecond does not
/// count.
async fn wait_until(due: Instant) -> Instant {
    if due <= Instant::now() {
        return due;
    }
    tokio::time::sleep_until(due.into()).await;
    Instant::now()
}

async fn appends(
    args: &Args,
    client: &Client,
    stream: StreamId,
    out: &mut Output,
) -> CliResult<()> {
    let event = vec![b'x'; usize::try_from(args.event_bytes).unwrap_or(0)];
    let batch = EventBatch::from_events((0..args.batch).map(|_| &event))?;
    let start = Instant::now();
    let interval = args.rate.map(|rate| Duration::from_secs_f64(1.0 / rate as f64));
    let end = start + Duration::from_secs(args.seconds);
    let schedule = Rc::new(RefCell::new(Schedule { start, end, interval, started: 0 }));
    let latencies = Rc::new(RefCell::new(new_histogram()));
    let local = tokio::task::LocalSet::new();
    let mut tasks = JoinSet::new();
    for _ in 0..args.in_flight {
        let (client, batch) = (client.clone(), batch.clone());
        let (schedule, latencies) = (schedule.clone(), latencies.clone());
        let work = async move {
            loop {
                let due = schedule.borrow_mut().next();
                let Some(due) = due else { return Ok::<(), Failure>(()) };
                let begun = wait_until(due).await;
                let (core, options) = (client.as_core(), CallOptions::default());
                core.append(stream, ExpectedOffset::Any, batch.clone(), &options).await?;
                let took = begun.elapsed().as_micros();
                latencies.borrow_mut().saturating_record(u64::try_from(took).unwrap_or(u64::MAX));
            }
        };
        tasks.spawn_local_on(work, &local);
    }
    local
        .run_until(async {
            while let Some(done) = tasks.join_next().await {
                done.map_err(|e| Failure::failed(format!("an append panicked: {e}")))??;
            }
            Ok::<(), Failure>(())
        })
        .await?;
    let seconds = start.elapsed().as_secs_f64();
    let latencies = latencies.borrow();
    let appends = latencies.len();
    let how = match args.rate {
        None => format!("{} in flight", args.in_flight),
        Some(rate) => format!("{rate} started per second"),
    };
    out.line(&format!(
        "append  {:.0} appends/s, {:.0} events/s  ({how}, {} x {} bytes each, {seconds:.1} s)",
        appends as f64 / seconds,
        (appends * args.batch) as f64 / seconds,
        args.batch,
        args.event_bytes,
    ))?;
    out.line(&percentiles(&latencies))
}

async fn reads(client: &Client, stream: StreamId, from: u64, out: &mut Output) -> CliResult<()> {
    let end = client.stream_info(stream).await?.next_offset;
    let mut pages = Pages::new(client, stream, from..end);
    let mut latencies = new_histogram();
    let (mut events, mut bytes) = (0, 0);
    let start = Instant::now();
    loop {
        let begun = Instant::now();
        let Some(page) = pages.next().await? else { break };
        latencies.saturating_record(u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX));
        events += page.count();
        bytes += page.data().len();
    }
    let seconds = start.elapsed().as_secs_f64().max(f64::EPSILON);
    let pages = latencies.len();
    out.line(&format!(
        "read    {:.0} events/s, {:.1} MB/s  ({events} events in {pages} pages, {seconds:.1} s)",
        events as f64 / seconds,
        bytes as f64 / seconds / 1e6,
    ))?;
    out.line(&percentiles(&latencies))
}

/// For latencies in µs of up to a day, with three significant digits.
fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_max(86_400_000_000, 3).expect("the bounds are valid")
}

fn percentiles(latencies: &Histogram<u64>) -> String {
    let ms = |us: u64| us as f64 / 1_000.0;
    let [p50, p90, p99, p999] = [0.5, 0.9, 0.99, 0.999].map(|q| ms(latencies.value_at_quantile(q)));
    let max = ms(latencies.max());
    format!("        ms: p50 {p50:.3}  p90 {p90:.3}  p99 {p99:.3}  p99.9 {p999:.3}  max {max:.3}")
}
