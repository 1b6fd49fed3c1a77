//! The cost of 1 to 100,000 streams: creating them, appending to and reading all of them, the
//! server's memory, and its next start.

use std::time::Instant;

use kimberlite_client::{CallOptions, Client, DataClass, Error, ExpectedOffset, StreamId};
use tokio::task::JoinSet;

use crate::context::{BenchContext, remove};
use crate::figures::count;
use crate::plot::Axis;
use crate::report::Report;
use crate::sweep::Sweep;
use crate::{Failure, work};

const IN_FLIGHT: usize = 64;
const OPTIONS: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };

/// Measures every number of streams on an empty server.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let most = context.amount(100_000, 10_000);
    let mut sweep = Sweep::new("streams", count);
    for _ in context.rounds() {
        for streams in [1, 10, 100, 1_000, 10_000, 100_000] {
            if streams <= most {
                measure(context, &mut sweep, streams)?;
            }
        }
    }
    let mut report = Report::default();
    report.text(&format!(
        "One client makes {IN_FLIGHT} concurrent calls of one 100-byte event, cycling through the \
         streams. Startup is the time until the first read succeeds after a clean shutdown.",
    ));
    report.text(&sweep.markdown());
    let title = "The server's resident memory, by the number of streams";
    let axis = Axis { label: "MB".into(), log: true, format_value: count, ticks: vec![] };
    report.plot("streams-memory", &sweep.plot(title, &["memory", "memory after startup"], axis));
    Ok(report)
}

fn measure(context: &BenchContext, sweep: &mut Sweep, streams: usize) -> Result<(), Failure> {
    let at = streams as f64;
    let server = context.server()?;
    let client = context.client(&server)?.to_async();
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let calls = context.amount(60_000, 6_000).max(streams);
    let ids = runtime.block_on(async {
        let start = Instant::now();
        let ids = create_streams(&client, streams).await?;
        sweep.add("created", "per second", at, at / start.elapsed().as_secs_f64());
        let rate = call_rate(&client, &ids, calls, append).await?;
        sweep.add("appended", "per second", at, rate);
        let rate = call_rate(&client, &ids, calls, read).await?;
        sweep.add("read", "per second", at, rate);
        client.close(5000).await?;
        Ok::<_, Failure>(ids)
    })?;
    sweep.add("memory", "MB", at, server.resident_mb()?);
    server.stop()?;

    let start = Instant::now();
    let server = context.server_in("server", false)?;
    let client = context.client(&server)?;
    let last = ids.last().copied().ok_or("no stream was created")?;
    client.read(last, 0, 1, 0, &OPTIONS)?;
    sweep.add("startup", "ms", at, start.elapsed().as_secs_f64() * 1e3);
    sweep.add("memory after startup", "MB", at, server.resident_mb()?);
    client.close(5000)?;
    server.stop()?;
    remove(&context.path("server"))
}

/// Creates the streams with many concurrent calls.
async fn create_streams(client: &Client, streams: usize) -> Result<Vec<StreamId>, Failure> {
    let mut tasks = JoinSet::new();
    for worker in 0..IN_FLIGHT.min(streams) {
        let client = client.clone();
        tasks.spawn(async move {
            let mut ids = Vec::new();
            for number in (worker..streams).step_by(IN_FLIGHT) {
                let name = format!("stream-{number}");
                ids.push(client.create_stream(&name, DataClass::NonPhi, &OPTIONS).await?);
            }
            Ok::<_, Error>(ids)
        });
    }
    let mut all = Vec::new();
    while let Some(ids) = tasks.join_next().await {
        all.extend(ids??);
    }
    Ok(all)
}

/// Makes calls on the streams in turn; returns calls per second.
async fn call_rate<F>(
    client: &Client,
    ids: &[StreamId],
    calls: usize,
    call: fn(Client, StreamId) -> F,
) -> Result<f64, Failure>
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for worker in 0..IN_FLIGHT {
        let client = client.clone();
        let turns = (worker..calls).step_by(IN_FLIGHT);
        let mine: Vec<StreamId> =
            turns.filter_map(|turn| ids.get(turn % ids.len()).copied()).collect();
        tasks.spawn(async move {
            for id in mine {
                call(client.clone(), id).await?;
            }
            Ok::<(), Error>(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(calls as f64 / start.elapsed().as_secs_f64())
}

async fn append(client: Client, stream: StreamId) -> Result<(), Error> {
    client.append(stream, ExpectedOffset::Any, work::batch(1)?, &OPTIONS).await.map(drop)
}

async fn read(client: Client, stream: StreamId) -> Result<(), Error> {
    client.read(stream, 0, 1, 0, &OPTIONS).await.map(drop)
}
