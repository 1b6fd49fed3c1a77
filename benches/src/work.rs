//! The measured work, done through the Rust client.

use std::time::{Duration, Instant};

use kimberlite_client::blocking;
use kimberlite_client::{
    At, CallOptions, DataClass, Error, EventBatch, ExpectedOffset, StreamId, Value,
};
use tokio::task::JoinSet;

/// The size of every event, in bytes.
pub const EVENT_BYTES: usize = 100;

const DEFAULTS: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };

/// Builds a batch of events of [`EVENT_BYTES`].
pub fn batch(events: usize) -> Result<EventBatch, Error> {
    EventBatch::from_events((0..events).map(|_| [b'x'; EVENT_BYTES]))
}

/// Appends one batch.
pub fn append(
    client: &blocking::Client,
    stream: StreamId,
    events: &EventBatch,
) -> Result<(), Error> {
    client.append(stream, ExpectedOffset::Any, events.clone(), &DEFAULTS).map(drop)
}

/// Appends `events` at a time with `in_flight` concurrent calls; returns events per second.
pub fn append_rate(
    client: &blocking::Client,
    stream: StreamId,
    in_flight: usize,
    events: usize,
    total: usize,
) -> Result<f64, Error> {
    let rounds = total / in_flight / events;
    append_while(client, stream, in_flight, &batch(events)?, move |round| round < rounds)
}

/// Appends `events` at a time with `in_flight` concurrent calls for a while; returns events per
/// second.
pub fn append_for(
    client: &blocking::Client,
    stream: StreamId,
    in_flight: usize,
    events: usize,
    time: Duration,
) -> Result<f64, Error> {
    let end = Instant::now() + time;
    append_while(client, stream, in_flight, &batch(events)?, move |_| Instant::now() < end)
}

/// Each of the concurrent callers asks `goes_on` with the number of its appends so far.
fn append_while(
    client: &blocking::Client,
    stream: StreamId,
    in_flight: usize,
    batch: &EventBatch,
    goes_on: impl Fn(usize) -> bool + Copy + Send + 'static,
) -> Result<f64, Error> {
    let client = client.to_async();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .map_err(|e| Error::invalid(e.to_string()))?;
    let start = Instant::now();
    let appends = runtime.block_on(async {
        let mut tasks = JoinSet::new();
        for _ in 0..in_flight {
            let (client, shared) = (client.clone(), batch.clone());
            tasks.spawn(async move {
                let mut round = 0;
                while goes_on(round) {
                    client.append(stream, ExpectedOffset::Any, shared.clone(), &DEFAULTS).await?;
                    round += 1;
                }
                Ok::<usize, Error>(round)
            });
        }
        let mut appends = 0;
        while let Some(done) = tasks.join_next().await {
            appends += done.map_err(|e| Error::invalid(e.to_string()))??;
        }
        Ok::<usize, Error>(appends)
    })?;
    Ok((appends * batch.count() as usize) as f64 / start.elapsed().as_secs_f64())
}

/// Reads the whole stream in pages of 10,000; returns events per second.
pub fn read_rate(client: &blocking::Client, stream: StreamId) -> Result<f64, Error> {
    let start = Instant::now();
    let mut events = 0;
    let mut bytes = 0;
    for page in client.pages(stream, 0, 10_000) {
        let page = page?;
        events += page.count();
        bytes += page.data().len();
    }
    assert_eq!(bytes, events * EVENT_BYTES, "every event has the same size");
    Ok(events as f64 / start.elapsed().as_secs_f64())
}

/// Runs one statement over a stream of `rows` events; returns rows per second.
pub fn query_rate(
    client: &blocking::Client,
    sql: &str,
    params: &[Value],
    rows: usize,
) -> Result<f64, Error> {
    let start = Instant::now();
    client.query(sql, params, At::Now, &DEFAULTS)?;
    Ok(rows as f64 / start.elapsed().as_secs_f64())
}

/// Creates a stream.
pub fn stream(client: &blocking::Client, name: &str) -> Result<StreamId, Error> {
    client.create_stream(name, DataClass::NonPhi, &DEFAULTS)
}
