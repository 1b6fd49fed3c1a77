//! The cost of encryption at rest for an embedded database, and of a key rotation for its appends.

use std::path::Path;
use std::time::Instant;

use kimberlite_client::blocking::Client;
use kimberlite_client::{CallOptions, Config, EventBatch, ExpectedOffset, NewEvent};

use crate::context::{BenchContext, remove};
use crate::report::Report;
use crate::stats::Latencies;
use crate::table::Table;
use crate::{Failure, work};

/// The two databases take this many turns, so that both see the same disk.
const TURNS: usize = 100;

/// Gives the same work to an unencrypted and an encrypted database.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let (directory, mut table) = (context.path("embedded"), Table::default());
    for _ in context.rounds() {
        remove(&directory)?;
        std::fs::create_dir_all(&directory)?;
        let plain = Config::new([format!("embedded:{}", directory.join("plain").display())]);
        let clients = [Client::connect(plain)?, connect_with_keys(&directory, &[1])?];
        let ratio = compare_appends(&clients, "single", 1, context.amount(100, 2))?;
        table.add("appends of one: time versus unencrypted", ratio, "×");
        let batches = context.amount(30, 1);
        let ratio = compare_appends(&clients, "batches", 1000, batches)?;
        table.add("appends of 1,000: time versus unencrypted", ratio, "×");
        for (client, name) in clients.iter().zip(["reading, unencrypted", "reading, encrypted"]) {
            table.add(name, read_rate(client)?, "events/s");
        }
        let appends = context.amount(10_000, 100);
        let before = append(&clients[1], "single", 1, appends)?.micros(99.0);
        let start = Instant::now();
        connect_with_keys(&directory, &[2, 1])?.close(60_000)?;
        table.add("reloading with a new key", start.elapsed().as_secs_f64() * 1e3, "ms");
        let during = append(&clients[1], "single", 1, appends)?.micros(99.0);
        table.add("append p99 during the rotation, versus before", during / before, "×");
        clients.iter().try_for_each(|client| client.close(60_000))?;
    }
    remove(&directory)?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

fn connect_with_keys(directory: &Path, keys: &[u8]) -> Result<Client, Failure> {
    let lines: Vec<String> = keys.iter().map(|key| format!("{key:064}")).collect();
    std::fs::write(directory.join("keys"), lines.join("\n"))?;
    let address = format!("embedded:{0}/encrypted?key_file={0}/keys", directory.display());
    Ok(Client::connect(Config::new([address]))?)
}

fn append(client: &Client, name: &str, events: usize, count: usize) -> Result<Latencies, Failure> {
    let (stream, options) = (work::stream(client, name)?, CallOptions::default());
    let batch = EventBatch::from_events(vec![NewEvent::new([b'x'; 100]); events])?;
    let append = || client.append(stream, ExpectedOffset::Any, batch.clone(), &options).map(drop);
    Ok(Latencies::of(count, append)?)
}

/// The time of the second client divided by that of the first.
fn compare_appends(
    clients: &[Client; 2],
    name: &str,
    events: usize,
    count: usize,
) -> Result<f64, Failure> {
    let mut seconds = [0.0; 2];
    for side in [0, 1, 1, 0].into_iter().cycle().take(2 * TURNS) {
        let start = Instant::now();
        append(&clients[side], name, events, count)?;
        seconds[side] += start.elapsed().as_secs_f64();
    }
    Ok(seconds[1] / seconds[0])
}

/// The median of five passes, because the first competes with background indexing.
fn read_rate(client: &Client) -> Result<f64, Failure> {
    let (stream, mut events) = (work::stream(client, "batches")?, 0);
    let passes = Latencies::of(5, || {
        let pages = client.pages(stream, 0, 10_000).map(|page| page.map(|page| page.count()));
        pages.sum::<Result<usize, _>>().map(|count| events = count)
    })?;
    Ok(events as f64 * 1e6 / passes.micros(50.0))
}
