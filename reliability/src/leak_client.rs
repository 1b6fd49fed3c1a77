//! The Rust program of the leak test: calls of every kind, then connects and closes.
//!
//! Each language has such a program. It is started with ADDRESS UNREACHABLE TOKEN CALLS CONNECTS.
//! At each measuring point it prints `mark PHASE` and waits for a line; meanwhile the leak test
//! measures its memory, files and threads.

use std::io::{BufRead, Write};
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, CallOptions, Config, DataClass, Error, ErrorCode, EventBatch, ExpectedOffset, StreamId,
};

/// The number of measurements per phase, after one at its start.
pub const SAMPLES: u64 = 20;

/// A deliberate leak, which proves that the test finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Leak {
    /// Leaks 8 KiB per call.
    Memory,
    /// Leaks an open file per connect.
    File,
    /// Leaks a sleeping thread per connect.
    Thread,
}

/// The program's arguments.
#[derive(clap::Args)]
pub struct LeakClient {
    /// The address of the database.
    pub address: String,
    /// An address where connecting fails.
    pub unreachable: String,
    /// The token.
    pub token: String,
    /// The number of calls, without the warm-up.
    pub calls: u64,
    /// The number of connects, without the warm-up.
    pub connects: u64,
    /// What to leak on purpose.
    #[arg(long)]
    pub leak: Option<Leak>,
}

/// Reports a measuring point and waits until the measurement is done.
fn mark(phase: &str) -> Result<(), String> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "mark {phase}").and_then(|()| out.flush()).map_err(|e| e.to_string())?;
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).map_err(|e| e.to_string())?;
    if line.is_empty() { Err("the leak test is gone".to_string()) } else { Ok(()) }
}

/// Calls `each` `count` times after a warm-up of a tenth, with measuring points in between.
fn phase(
    name: &str,
    count: u64,
    mut each: impl FnMut(u64) -> Result<(), Error>,
) -> Result<(), String> {
    let warm_up = (count / 10).max(10);
    for number in 0..warm_up + count {
        if number >= warm_up && (number - warm_up).is_multiple_of((count / SAMPLES).max(1)) {
            mark(name)?;
        }
        each(number).map_err(|e| format!("{name} {number}: {e}"))?;
    }
    mark(name)
}

/// Runs the phases `calls` and `connects`.
pub fn run(test: &LeakClient) -> Result<(), String> {
    let client = connect(&test.address, &test.token).map_err(|e| e.to_string())?;
    let streams = prepare(&client).map_err(|e| e.to_string())?;
    phase("calls", test.calls, |number| {
        if test.leak == Some(Leak::Memory) {
            std::mem::forget(std::hint::black_box(vec![number as u8; 8 << 10]));
        }
        call(&client, &streams, number)
    })?;
    client.close(10_000).map_err(|e| e.to_string())?;
    drop(client);
    phase("connects", test.connects, |number| {
        match test.leak {
            Some(Leak::File) => std::mem::forget(std::fs::File::open("/proc/self/stat")),
            Some(Leak::Thread) => drop(std::thread::spawn(std::thread::park)),
            _ => {}
        }
        if number % 10 == 9 {
            return expect_failure(connect(&test.unreachable, &test.token).map(drop));
        }
        let client = connect(&test.address, &test.token)?;
        client.stream_info(streams.fixed, &CallOptions::default())?;
        client.close(10_000)
    })
}

/// One stream grows by the appends; the other stays as it is, so that reads always do the same.
struct Streams {
    growing: StreamId,
    fixed: StreamId,
}

fn connect(address: &str, token: &str) -> Result<Client, Error> {
    Client::connect(Config::new([address]).tenant(1).token(token))
}

fn prepare(client: &Client) -> Result<Streams, Error> {
    let options = CallOptions::default();
    let growing = client.create_stream("leaks_grows", DataClass::NonPhi, &options)?;
    let fixed = client.create_stream("leaks_fixed", DataClass::NonPhi, &options)?;
    let missing = 5_000 - client.stream_info(fixed, &options)?.next_offset;
    for _ in 0..missing / 1_000 {
        let events = EventBatch::from_events(vec![[b'x'; 100]; 1_000])?;
        client.append(fixed, ExpectedOffset::Any, events, &options)?;
    }
    Ok(Streams { growing, fixed })
}

/// Turns a success into an error.
fn expect_failure(result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(_) => Ok(()),
        Ok(()) => Err(Error::new(ErrorCode::Internal, "a call succeeded that should have failed")),
    }
}

/// Makes one call; its kind follows from the number.
fn call(client: &Client, streams: &Streams, number: u64) -> Result<(), Error> {
    let (options, fixed) = (CallOptions::default(), streams.fixed);
    match number % 10 {
        0 => {
            let events = EventBatch::from_events([[b'y'; 100]])?;
            client.append(streams.growing, ExpectedOffset::Any, events, &options).map(drop)
        }
        1 | 2 => client.read(fixed, number % 4_000, 100, 0, &options).map(drop),
        3 => {
            let sql = "SELECT count(*), max(id) FROM leaks_fixed WHERE id >= ?1";
            let from = kimberlite_client::Value::Int64((number % 4_000) as i64);
            client.query(sql, &[from], At::Now, &options).map(drop)
        }
        4 => client.stream_info(fixed, &options).map(drop),
        5 => expect_failure(client.read(StreamId(u64::MAX - number), 0, 1, 0, &options).map(drop)),
        6 => expect_failure(
            client.query("SELECT nothing FROM nowhere", &[], At::Now, &options).map(drop),
        ),
        7 => {
            let client = client.to_async();
            let mut read = pin!(client.read(fixed, 0, 5_000, 0, &options));
            // Unless the read completes at once, dropping it cancels it.
            let _ = read.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            Ok(())
        }
        8 => {
            let sql = "SELECT id, data FROM leaks_fixed";
            let mut cursor = client.query_cursor(sql, &[], At::Now, &options)?;
            cursor.next_batch().map(drop)
        }
        _ => {
            let subscription = client.subscribe(fixed, 4_000, &options)?;
            subscription.next(Some(Duration::from_secs(10))).map(drop)
        }
    }
}
