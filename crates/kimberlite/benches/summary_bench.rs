//! Compares a command on a long history that has a summary with one on a short history.
//! docs/benchmarks/summaries.md has the results.

use std::error::Error;
use std::time::Instant;

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, EventCodec};
use kimberlite::{Config, DataClass};
use kimberlite_server::{Server, ServerConfig};
use serde::{Deserialize, Serialize};

const TOKEN: &str = "a-token-for-this-benchmark";
const LONG_EVENTS: usize = 100_000;
const SHORT_EVENTS: usize = 20;
/// Each subject gets one command in each round.
const SUBJECTS: usize = 20;
const ROUNDS: usize = 9;

#[derive(Serialize, Deserialize)]
enum Change {
    Added { amount: u64 },
    Closed { total: u64 },
}

type Sum = Aggregate<u64, Change>;

fn evolve(total: &mut u64, change: Change) {
    match change {
        Change::Added { amount } => *total += amount,
        Change::Closed { total: closed } => *total = closed,
    }
}

/// Appends the same number of events to each subject of a stream, after a summary if `closes`.
/// Returns the time of one command in microseconds.
fn add(
    client: &Client,
    sum: &Sum,
    stream: &str,
    count: usize,
    closes: bool,
) -> Result<f64, Box<dyn Error>> {
    let start = Instant::now();
    for subject in 0..SUBJECTS {
        sum.execute_blocking(client, (stream, subject.to_string()), |total| {
            let closed = closes.then_some(Change::Closed { total: *total });
            let added = (0..count).map(|_| Change::Added { amount: 1 });
            Ok::<_, kimberlite::Error>(closed.into_iter().chain(added).collect())
        })?;
    }
    Ok(start.elapsed().as_secs_f64() * 1e6 / SUBJECTS as f64)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let start = || -> Result<_, Box<dyn Error>> {
        let data_dir = directory.path().join("data");
        let server = Server::start(ServerConfig::development(TOKEN).with_data_dir(data_dir))?;
        let client = Client::connect(Config::new([server.local_addr().to_string()]).token(TOKEN))?;
        Ok((server, client))
    };
    let plain = Aggregate::new(EventCodec::new()?, || 0, evolve).create_stream(DataClass::NonPhi);
    let summarized = Aggregate::new(EventCodec::new()?, || 0, evolve)
        .create_stream(DataClass::NonPhi)
        .summary_type("Closed")?;
    let (server, client) = start()?;
    for _ in 0..LONG_EVENTS / 1_000 {
        add(&client, &summarized, "long", 999, true)?;
    }
    add(&client, &summarized, "long", 0, true)?;
    add(&client, &plain, "short", 1, false)?;
    for _ in 1..SHORT_EVENTS {
        add(&client, &summarized, "long", 1, false)?;
        add(&client, &plain, "short", 1, false)?;
    }
    drop((client, server));
    let (_server, client) = start()?;
    let loaded = summarized.load_blocking(&client, ("long", "0"))?;
    assert!(loaded.event_count > LONG_EVENTS as u64, "the restart has lost the history");
    let (mut short, mut long) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        short.push(add(&client, &plain, "short", 1, false)?);
        long.push(add(&client, &summarized, "long", 1, false)?);
    }
    let ratio = median(long.iter().zip(&short).map(|(long, short)| long / short).collect());
    println!("{SHORT_EVENTS} events: {:.0} µs", median(short));
    println!(
        "{LONG_EVENTS} events with a summary: {:.0} µs, {ratio:.2} times as long",
        median(long)
    );
    println!("{LONG_EVENTS} events without it: {:.0} µs", add(&client, &plain, "long", 1, false)?);
    Ok(())
}
