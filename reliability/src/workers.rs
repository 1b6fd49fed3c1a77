//! The mixed load: appends of every kind, reads, subscriptions, queries and new streams at once.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, CallOptions, DataClass, Error, ErrorCode, EventBatch, ExpectedOffset, StreamId,
};

use crate::ledger::{Append, AppendOutcome, Ledger};
use crate::random::Random;

/// The state that the workers of a storm share.
pub struct LoadState {
    /// Records the outcomes.
    pub ledger: Ledger,
    /// The streams to append to.
    pub streams: Vec<StreamId>,
    /// A stream of health data, whose reads must appear in the audit log.
    pub health: StreamId,
    /// The number of its reads answered since the last check.
    pub health_reads: AtomicU64,
    /// Set to end the load.
    pub stop: AtomicBool,
    /// The id of the next append.
    pub next_id: AtomicU64,
    /// Errors that no fault explains.
    pub failures: std::sync::Mutex<Vec<String>>,
}

/// A client and its index among the clients.
pub struct LoadClient {
    /// The client.
    pub client: Client,
    /// Its index.
    pub index: usize,
}

/// One kind of load.
pub type Worker = fn(&LoadState, &LoadClient, &mut Random) -> Result<(), Error>;

/// Every kind of load: its name, its number of threads, and its function.
pub const WORKERS: [(&str, usize, Worker); 8] = [
    ("single", 6, single),
    ("batch", 2, batch),
    ("large", 1, large),
    ("expected", 2, expected),
    ("short_timeout", 2, short_timeout),
    ("read", 2, read),
    ("follow", 1, follow),
    ("query", 1, query),
];

impl LoadState {
    /// Whether the load shall end.
    pub fn stopped(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Records an error that should not have happened.
    pub fn fail(&self, text: String) {
        if let Ok(mut failures) = self.failures.lock() {
            failures.push(text);
        }
    }

    fn append(&self, client: &LoadClient, stream: StreamId, count: u32, padding: usize) -> Append {
        let id = self.next_id.fetch_add(1, Ordering::SeqCst);
        Append { id, stream, count, padding, client: client.index }
    }

    /// Sends an append and records its outcome.
    fn send(
        &self,
        client: &Client,
        append: &Append,
        expected: ExpectedOffset,
        options: &CallOptions,
    ) -> Result<u64, Error> {
        self.ledger.begin(append);
        let events = EventBatch::from_events(append.events())?;
        let result = client.append(append.stream, expected, events, options);
        let outcome = match &result {
            Ok(appended) => AppendOutcome::Done(appended.first_offset),
            Err(Error { outcome_unknown: Some(key), .. }) => AppendOutcome::Unknown(*key),
            Err(_) => AppendOutcome::Rejected,
        };
        self.ledger.end(append.id, outcome);
        result.map(|appended| appended.first_offset)
    }
}

/// Runs one kind of load until it is stopped. Faults may cause the errors named here, and no
/// others.
pub fn run(shared: &LoadState, client: &LoadClient, name: &str, work: Worker, mut random: Random) {
    use ErrorCode::{ClusterUnavailable, OffsetMismatch, Overloaded, Timeout};
    while !shared.stopped() {
        match work(shared, client, &mut random) {
            Ok(()) => {}
            Err(error) => match error.code {
                Timeout | OffsetMismatch => {}
                ClusterUnavailable | Overloaded => std::thread::sleep(Duration::from_millis(2)),
                _ => return shared.fail(format!("{name}: {error}")),
            },
        }
    }
}

fn long_timeout() -> CallOptions {
    CallOptions::timeout_ms(20_000)
}

fn single(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let append =
        shared.append(client, *random.pick(&shared.streams), 1, random.between(0, 200) as usize);
    shared.send(&client.client, &append, ExpectedOffset::Any, &long_timeout()).map(drop)
}

fn batch(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let count = random.between(2, 1_000) as u32;
    let append = shared.append(client, *random.pick(&shared.streams), count, 84);
    shared.send(&client.client, &append, ExpectedOffset::Any, &long_timeout()).map(drop)
}

fn large(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let padding = random.between(100_000, 600_000) as usize;
    let append = shared.append(client, *random.pick(&shared.streams), 1, padding);
    shared.send(&client.client, &append, ExpectedOffset::Any, &long_timeout())?;
    std::thread::sleep(Duration::from_millis(20));
    Ok(())
}

/// Appends with the expected offset that it has just read; other workers append to the same stream.
fn expected(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let stream = *random.pick(&shared.streams);
    let next_offset = client.client.stream_info(stream, &long_timeout())?.next_offset;
    let append = shared.append(client, stream, 1, 50);
    match shared.send(&client.client, &append, ExpectedOffset::Exact(next_offset), &long_timeout())
    {
        Ok(first) if first != next_offset => {
            shared.fail(format!("an append expected {next_offset} and got {first}"));
            Ok(())
        }
        other => other.map(drop),
    }
}

/// Times out quickly, which leaves outcomes unknown.
fn short_timeout(
    shared: &LoadState,
    client: &LoadClient,
    random: &mut Random,
) -> Result<(), Error> {
    let append =
        shared.append(client, *random.pick(&shared.streams), random.between(1, 20) as u32, 30);
    let options = CallOptions::timeout_ms(random.between(1, 40));
    shared.send(&client.client, &append, ExpectedOffset::Any, &options).map(drop)
}

fn read(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let client = &client.client;
    let health = random.between(0, 9) == 0;
    let stream = if health { shared.health } else { *random.pick(&shared.streams) };
    let end = client.stream_info(stream, &long_timeout())?.next_offset;
    let from = random.between(end.saturating_sub(2_000), end);
    let page = client.read(stream, from, 500, 0, &long_timeout())?;
    if page.stream_end_offset() < end {
        shared.fail(format!(
            "{stream:?} ended at {end} first and at {} later",
            page.stream_end_offset()
        ));
    }
    if page.count() > 0 {
        shared.ledger.saw(stream, page.resume_offset());
        shared.health_reads.fetch_add(u64::from(health), Ordering::SeqCst);
    }
    Ok(())
}

/// Subscribes to a stream for a while; no event may be skipped or repeated.
fn follow(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let client = &client.client;
    let stream = *random.pick(&shared.streams);
    let mut next = client.stream_info(stream, &long_timeout())?.next_offset;
    let subscription = client.subscribe(stream, next, &long_timeout())?;
    for _ in 0..200 {
        if shared.stopped() {
            break;
        }
        let Some(page) = subscription.next(Some(Duration::from_millis(50)))? else { continue };
        if page.first_offset() != next {
            shared.fail(format!(
                "a subscription continued at {} instead of {next}",
                page.first_offset()
            ));
        }
        next = page.resume_offset();
        shared.ledger.saw(stream, next);
    }
    subscription.close();
    Ok(())
}

/// Counts events by SQL; a count may never decrease.
fn query(shared: &LoadState, client: &LoadClient, random: &mut Random) -> Result<(), Error> {
    let client = &client.client;
    let at = random.between(0, shared.streams.len() as u64 - 1) as usize;
    let Some(stream) = shared.streams.get(at) else { return Ok(()) };
    let sql = format!("SELECT count(*), coalesce(max(id) + 1, 0) FROM storm_{at}");
    let rows = client.query(&sql, &[], At::Now, &long_timeout())?.rows_as::<(i64, i64)>()?;
    match rows.first() {
        Some((count, end)) if count == end => shared.ledger.saw(*stream, *count as u64),
        other => shared.fail(format!("{sql}: {other:?}")),
    }
    std::thread::sleep(Duration::from_millis(5));
    Ok(())
}

/// Creates a stream for the load.
pub fn create(client: &Client, name: &str, class: DataClass) -> Result<StreamId, Error> {
    client.create_stream(name, class, &long_timeout())
}
