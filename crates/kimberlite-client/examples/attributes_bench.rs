//! Prints what a type, a subject and a time add to events of 100 bytes: to the time of appending and
//! reading them, and to their size. The database is embedded, in a new folder below FOLDER.
//!
//! `cargo run --profile fast -p kimberlite-client --example attributes_bench -- FOLDER`
#![allow(missing_docs)]

use std::time::Instant;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    CallOptions, Config, DataClass, Error, EventBatch, ExpectedOffset, NewEvent,
};

const ROUNDS: usize = 9;
const TYPES: [&str; 3] = ["visit.created", "visit.changed", "visit.closed"];

/// Nanoseconds to append an event, to read it, and its stored bytes.
fn measure(
    client: &Client,
    name: &str,
    events: &[NewEvent],
    times: u64,
) -> Result<[f64; 3], Error> {
    let (options, count) = (CallOptions::default(), (events.len() as u64 * times) as f64);
    let stream = client.create_stream(name, DataClass::NonPhi, &options)?;
    let began = Instant::now();
    for _ in 0..times {
        client.append(stream, ExpectedOffset::Any, EventBatch::from_events(events)?, &options)?;
    }
    let (appended, began) = (began.elapsed(), Instant::now());
    client.pages(stream, 0, 10_000).try_for_each(|page| page.map(drop))?;
    let (read, bytes) = (began.elapsed(), client.stream_info(stream, &options)?.data_bytes);
    Ok([appended.as_nanos() as f64, read.as_nanos() as f64, bytes as f64].map(|all| all / count))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir_in(std::env::args().nth(1).ok_or("name a folder")?)?;
    let client = Client::connect(Config::new([format!("embedded:{}", folder.path().display())]))?;
    println!(
        "| events in an append | work | without | with | ratio |\n| --- | --- | --- | --- | --- |"
    );
    for (count, times) in [(1, 2_000), (1_000, 500)] {
        let plain = vec![NewEvent::new([b'x'; 100]); count];
        let described = plain.iter().zip(0..).map(|(event, n)| {
            let event = event.clone().event_type(TYPES[n % TYPES.len()]).time_ns(n as i64);
            event.subject(format!("patient/{}", 100_000 + n))
        });
        let (described, mut rounds): (Vec<NewEvent>, _) = (described.collect(), Vec::new());
        for round in 0..ROUNDS {
            let without = measure(&client, &format!("plain_{count}_{round}"), &plain, times)?;
            let with = measure(&client, &format!("described_{count}_{round}"), &described, times)?;
            rounds.push([without, with]);
        }
        for (at, work) in ["append, ns", "read, ns", "bytes"].into_iter().enumerate() {
            let [without, with] = [0, 1].map(|i| median(rounds.iter().map(|r| r[i][at]).collect()));
            let ratio =
                median(rounds.iter().map(|[without, with]| with[at] / without[at]).collect());
            println!("| {count} | {work} | {without:.0} | {with:.0} | {ratio:.2} |");
        }
    }
    Ok(client.close(5_000)?)
}
