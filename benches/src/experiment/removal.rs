//! The cost of erasable blocks and of compaction, and the space that expiry frees.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use kimberlite_client::blocking::Client;
use kimberlite_client::{
    CallOptions, ClusterChange, Config, EventBatch, NewEvent, RemovalStatusOptions,
    SetPolicyOptions, StreamId, Transaction, block_on,
};

use crate::cluster::Cluster;
use crate::context::{BenchContext, config, remove};
use crate::report::Report;
use crate::server::Server;
use crate::stats::Latencies;
use crate::table::Table;
use crate::{Failure, work};

pub(super) const CALL: &CallOptions =
    &CallOptions { timeout_ms: Some(600_000), min_position: 0, stale: false };
const CLOSE_TIMEOUT_MS: u64 = 60_000;
/// Compared cases alternate this many times, so that both see the same disk.
const TURNS: usize = 6;
const BATCH_EVENTS: usize = 1000;
const APPENDS_PER_POLL: usize = 50;

/// Measures once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let (directory, mut table) = (context.path("removal"), Table::default());
    for part in [layout, compaction, expiry] {
        remove(&directory)?;
        std::fs::create_dir_all(&directory)?;
        part(context, &directory, &mut table)?;
    }
    remove(&directory)?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

pub(super) fn open(directory: &Path, allow_removal: bool) -> Result<Client, Failure> {
    let address = format!("embedded:{}?allow_removal={allow_removal}", directory.display());
    Ok(Client::connect(Config::new([address]))?)
}

fn subject(number: usize) -> String {
    format!("patient/{number}")
}

fn one_per_subject(count: usize) -> Result<EventBatch, Failure> {
    let event = |number| NewEvent::new([b'x'; work::EVENT_BYTES]).subject(subject(number));
    Ok(EventBatch::from_events((0..count).map(event))?)
}

fn layout(context: &BenchContext, directory: &Path, table: &mut Table) -> Result<(), Failure> {
    let clients = [open(&directory.join("off"), false)?, open(&directory.join("on"), true)?];
    table.add("salt, per block", salt_bytes(&clients[0])?, "bytes");
    let (batch, events) = (one_per_subject(BATCH_EVENTS)?, context.amount(100_000, 4000));
    let streams = [work::stream(&clients[0], "visits")?, work::stream(&clients[1], "visits")?];
    for (in_flight, mode) in [(1, ""), (4, ", 4 concurrent batches")] {
        for side in [0, 1, 1, 0].into_iter().cycle().take(2 * TURNS) {
            let state = ["disabled", "enabled"][side];
            let rate = work::batch_rate(&clients[side], streams[side], in_flight, &batch, events)?;
            let name = format!("alternating subjects, removal {state}{mode}");
            table.add(name, rate, "events/s");
        }
    }
    let ratio =
        first_batch_bytes(&clients[1], streams[1])? / first_batch_bytes(&clients[0], streams[0])?;
    table.add("alternating subjects: space, enabled versus disabled", ratio, "×");
    Ok(clients.iter().try_for_each(|client| client.close(CLOSE_TIMEOUT_MS))?)
}

fn salt_bytes(client: &Client) -> Result<f64, Failure> {
    let (stream, event) = (work::stream(client, "salted")?, one_per_subject(1)?);
    work::append(client, stream, &event)?;
    let blocks = client.read_blocks(stream, 0, 1, 0, CALL)?;
    let block = blocks.iter().next().ok_or("the stream is empty")??;
    let origin = block.attributes().origin().map_or(0, |origin| origin.field().len());
    Ok((block.header.body_len as usize - event.payload().len() - origin) as f64)
}

fn first_batch_bytes(client: &Client, stream: StreamId) -> Result<f64, Failure> {
    Ok(client.read_blocks(stream, 0, BATCH_EVENTS as u64, 0, CALL)?.bytes().len() as f64)
}

/// A server with removal enabled, and a client that may use it. `sections` adds to its
/// configuration.
pub(super) fn start_server(
    context: &BenchContext,
    directory: &Path,
    sections: &str,
) -> Result<(Server, Client), Failure> {
    let (built, file) = (&context.arguments.built, directory.join("server.toml"));
    let arguments = "token --name remover --role admin --tenants 1 --allow-removal".split(' ');
    let output = Command::new(built.join("kimberlite-server")).args(arguments).output()?;
    let text = String::from_utf8(output.stdout)?;
    let token = text.lines().find(|line| line.starts_with("kmb_")).ok_or("no token was printed")?;
    let entry = &text[text.find("[[token]]").ok_or("no token entry was printed")?..];
    std::fs::write(&file, format!("[removal]\nenabled = true\n{sections}{entry}"))?;
    let server = Server::start(built, directory, &["--config", &file.to_string_lossy()])?;
    let client = Client::connect(config(&server).token(token))?;
    Ok((server, client))
}

fn compaction(context: &BenchContext, directory: &Path, table: &mut Table) -> Result<(), Failure> {
    let (server, client) = start_server(context, directory, "")?;
    let (stream, single) = (work::stream(&client, "visits")?, work::batch(1)?);
    // Every subject has events in every segment.
    for _ in 0..context.amount(20, 1) {
        work::append(&client, stream, &one_per_subject(TURNS)?)?;
        work::append_rate(&client, stream, 1, BATCH_EVENTS, context.amount(50_000, 2000))?;
    }
    let sample = |all: &mut Vec<Duration>| {
        (0..APPENDS_PER_POLL).try_for_each(|_| {
            let start = Instant::now();
            work::append(&client, stream, &single).map(|()| all.push(start.elapsed()))
        })
    };
    let (mut usual, mut during) = (Vec::new(), Vec::new());
    let mut now = RemovalStatusOptions::default();
    now.compact = true;
    for turn in 0..TURNS {
        let reference = format!("request-{turn}");
        client.erase_subject(&reference, &subject(turn), &Default::default(), CALL)?;
        let start = Instant::now();
        while let Some(member) = client.removal_status(&now, CALL)?.members.pop()
            && !member.is_removed
        {
            if !member.obstacle.is_empty() {
                return Err(member.obstacle.into());
            }
            sample(&mut during)?;
        }
        table.add("a compaction pass", start.elapsed().as_secs_f64(), "s");
        while usual.len() < during.len() {
            client.removal_status(&now, CALL)?;
            sample(&mut usual)?;
        }
    }
    table.add("samples for each percentile", during.len() as f64, "appends");
    let [usual, during] = [usual, during].map(|all| Latencies::from(all).micros(99.0));
    table.add("append p99 without compaction", usual, "µs");
    table.add("append p99 during compaction", during, "µs");
    table.add("append p99, during versus without", during / usual, "×");
    server.stop()
}

fn expiry(context: &BenchContext, directory: &Path, table: &mut Table) -> Result<(), Failure> {
    let left = expire_all(&directory.join("batches"), |client, stream| {
        work::append_rate(client, stream, 1, BATCH_EVENTS, context.amount(1_000_000, 2000))?;
        Ok(())
    })?;
    table.add("left of an expired segment, 1,000 events per entry", left, "%");

    let (data, entries) = (directory.join("singles"), context.amount(500_000, 2000));
    let left = expire_all(&data, |client, stream| {
        // Concurrent appends would share entries, but each transaction gets its own.
        let client = client.to_async();
        let transaction = || Transaction::new().append(stream, [[b'x'; work::EVENT_BYTES]]);
        for _ in 0..entries / 250 {
            block_on(try_join_all((0..250).map(|_| client.transact(transaction(), CALL))))?;
        }
        Ok(())
    })?;
    table.add("left of an expired segment, one event per entry", left, "%");

    let mut cluster = Cluster::start(context, Duration::ZERO, Some(&data))?;
    let (client, spare, start) = (cluster.client()?, cluster.start_spare()?, Instant::now());
    client.change_cluster(ClusterChange::Add, &spare, CALL)?;
    cluster.wait_for_voters(4)?;
    let rate = f64::from(entries) / start.elapsed().as_secs_f64();
    table.add("joining over expired entries", rate, "entries/s");
    cluster.remove()
}

/// Fills a database, expires everything, and returns the percentage left of the first segment.
fn expire_all(
    directory: &Path,
    fill: impl FnOnce(&Client, StreamId) -> Result<(), Failure>,
) -> Result<f64, Failure> {
    let (client, mut policy) = (open(directory, true)?, SetPolicyOptions::default());
    fill(&client, work::stream(&client, "visits")?)?;
    let segment = directory.join(format!("segment-{:020}", 1));
    let (before, age) = (segment.metadata()?.len(), Duration::from_millis(1));
    policy.expire_after = Some(age);
    client.set_policy(&policy, CALL)?;
    std::thread::sleep(age);
    client.expire(&Default::default(), CALL)?;
    client.close(CLOSE_TIMEOUT_MS)?;
    Ok(100.0 * segment.metadata()?.len() as f64 / before as f64)
}
