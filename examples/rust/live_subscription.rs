//! A subscriber that follows a stream while others write, stops, and continues where it stopped.
//!
//!     cargo run -p kimberlite --example live_subscription [ADDRESS [TOKEN [CA_FILE]]]

use std::thread;

use kimberlite::blocking::Client;
use kimberlite::{Config, DataClass, Error, StreamId, SubscribeOptions};

const WRITERS: u64 = 3;
const READINGS: u64 = 100;

/// Where to continue. The commit time reveals a database that was restored from an older copy.
struct Progress {
    next_offset: u64,
    last_timestamp_ns: u64,
}

/// Returns how many events were followed.
pub fn run(config: Config) -> Result<u64, Error> {
    let client = Client::connect(config)?;
    let monitor = client.create_stream("monitor_rust", DataClass::NonPhi)?;
    let start = client.stream_info(monitor)?.next_offset;
    thread::scope(|scope| {
        let client = &client;
        let writers: Vec<_> =
            (0..WRITERS).map(|bed| scope.spawn(move || write(client, monitor, bed))).collect();

        // Keep the progress to stop and continue later, without skipping or repeating an event.
        let mut progress = Progress { next_offset: start, last_timestamp_ns: 0 };
        follow(client, monitor, &mut progress, start + WRITERS * READINGS / 2)?;
        println!("stopped at offset {}", progress.next_offset);
        follow(client, monitor, &mut progress, start + WRITERS * READINGS)?;
        println!("followed up to offset {}", progress.next_offset);

        for writer in writers {
            writer.join().expect("a writer does not panic")?;
        }
        Ok(progress.next_offset - start)
    })
}

fn write(client: &Client, monitor: StreamId, bed: u64) -> Result<(), Error> {
    for reading in 0..READINGS {
        client.append(monitor, [format!(r#"{{"bed": {bed}, "reading": {reading}}}"#)])?;
    }
    Ok(())
}

/// Handles the events up to an offset.
fn follow(client: &Client, monitor: StreamId, at: &mut Progress, enough: u64) -> Result<(), Error> {
    let options = SubscribeOptions::stream(monitor, at.next_offset);
    let subscription = client.subscribe_with(options.last_timestamp_ns(at.last_timestamp_ns))?;
    while at.next_offset < enough {
        // Without a timeout, this waits until there are events.
        let Some(page) = subscription.next(None)? else { continue };
        for event in page.events() {
            assert_eq!(event.offset, at.next_offset, "an event was skipped or repeated");
            *at = Progress { next_offset: event.offset + 1, last_timestamp_ns: event.timestamp_ns };
        }
    }
    Ok(())
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Error> {
    let mut words = std::env::args().skip(1);
    let mut config = Config::new([words.next().unwrap_or("memory:".into())]).tenant(1);
    if let Some(token) = words.next() {
        config = config.token(token);
    }
    if let Some(ca_file) = words.next() {
        config = config.tls_ca_file(ca_file);
    }
    run(config).map(drop)
}
