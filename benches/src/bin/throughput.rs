//! The Rust client's benchmark program, which is the baseline for those of the SDKs. Each reads one
//! command per line from standard input and prints one line in response.
//!
//! | command | work | response |
//! | --- | --- | --- |
//! | `open ADDRESS TOKEN STREAM` | replaces the client; the token `-` means none | 0 |
//! | `append BATCHES` | packs and appends batches of 1,000 events of 100 bytes | events/s |
//! | `typed BATCHES` | the same, with a type and a subject | events/s |
//! | `pages` | reads the stream in pages of 10,000 | events/s |
//! | `zero` | the same without copying, in SDKs that copy by default | events/s |
//! | `query` | reads the stream with SQL | rows/s |
//! | `four COMMAND` | `append`, `typed` or `zero` by four callers on one client | total events/s |
//! | `hold` | reads the stream and keeps all its pages | events |
//! | `latency append COUNT`, `latency read COUNT` | calls with one event | p50 and p99 in µs |
//!
//! The time until the response to the first `open` is the cold start.

use std::error::Error;
use std::hint::black_box;
use std::io::{BufRead, Write};
use std::sync::OnceLock;
use std::time::Instant;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, CallOptions, Config, DataClass, EventBatch, ExpectedOffset, NewEvent, Page, StreamId,
    ValueRef,
};

type Failure = Box<dyn Error + Send + Sync>;

const DEFAULTS: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };

fn main() -> Result<(), Failure> {
    let mut work = None;
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let words: Vec<&str> = line.split(' ').collect();
        if let ["open", address, token, stream] = words[..] {
            drop(work.take());
            let config = Config::new([address]).tenant(1);
            let config = if token == "-" { config } else { config.token(token) };
            work = Some(Work::new(config, stream)?);
            println!("0");
        } else {
            let work = work.as_mut().ok_or("the first command must be `open`")?;
            println!("{}", work.run(&words)?);
        }
        std::io::stdout().flush()?;
    }
    Ok(())
}

/// A client, a stream, and the events to append.
struct Work {
    client: Client,
    stream: StreamId,
    name: String,
    events: Vec<Vec<u8>>,
    typed: OnceLock<Vec<NewEvent>>,
    held: Vec<Page>,
}

impl Work {
    fn new(config: Config, name: &str) -> Result<Work, Failure> {
        let client = Client::connect(config)?;
        let stream = client.create_stream(name, DataClass::NonPhi, &DEFAULTS)?;
        let (name, events) = (name.into(), vec![vec![0u8; 100]; 1000]);
        Ok(Work { client, stream, name, events, typed: OnceLock::new(), held: Vec::new() })
    }

    fn run(&mut self, words: &[&str]) -> Result<String, Failure> {
        let start = Instant::now();
        let done = match *words {
            ["four", ref command @ ..] => std::thread::scope(|scope| {
                let callers = [(); 4].map(|()| scope.spawn(|| self.transfer(command)));
                callers
                    .into_iter()
                    .map(|caller| caller.join().map_err(|_| "a caller panicked")?)
                    .sum::<Result<usize, Failure>>()
            })?,
            ["hold"] => {
                self.held = self.client.pages(self.stream, 0, 10_000).collect::<Result<_, _>>()?;
                return Ok(self.held.iter().map(Page::count).sum::<usize>().to_string());
            }
            ["latency", "append", count] => {
                return latency(count.parse()?, || {
                    let (any, one) = (ExpectedOffset::Any, EventBatch::from_events([[b'x'; 100]])?);
                    self.client.append(self.stream, any, one, &DEFAULTS).map(drop)
                });
            }
            ["latency", "read", count] => {
                return latency(count.parse()?, || {
                    self.client.read(self.stream, 0, 1, 0, &DEFAULTS).map(drop)
                });
            }
            _ => self.transfer(words)?,
        };
        Ok((done as f64 / start.elapsed().as_secs_f64()).to_string())
    }

    /// Returns the number of events that a command has appended or read.
    fn transfer(&self, words: &[&str]) -> Result<usize, Failure> {
        match *words {
            ["append", batches] => self.append(batches.parse()?),
            ["typed", batches] => self.append_typed(batches.parse()?),
            ["pages" | "zero"] => self.pages(),
            ["query"] => self.query(),
            _ => Err(format!("unknown command {words:?}").into()),
        }
    }

    /// Packs and appends one batch after the other.
    fn append(&self, batches: usize) -> Result<usize, Failure> {
        for _ in 0..batches {
            let batch = EventBatch::from_events(&self.events)?;
            self.client.append(self.stream, ExpectedOffset::Any, batch, &DEFAULTS)?;
        }
        Ok(batches * self.events.len())
    }

    fn append_typed(&self, batches: usize) -> Result<usize, Failure> {
        let events = self.typed.get_or_init(|| {
            let event = NewEvent::new([0; 100]).event_type("visit.recorded");
            (0..1000).map(|index| event.clone().subject(format!("patient/{index}"))).collect()
        });
        for _ in 0..batches {
            let batch = EventBatch::from_events(events)?;
            self.client.append(self.stream, ExpectedOffset::Any, batch, &DEFAULTS)?;
        }
        Ok(batches * events.len())
    }

    /// Reads the stream in pages of 10,000.
    fn pages(&self) -> Result<usize, Failure> {
        let mut events = 0;
        for page in self.client.pages(self.stream, 0, 10_000) {
            events += black_box(page?.data()).len() / 100;
        }
        Ok(events)
    }

    /// Reads the stream by SQL and visits every cell.
    fn query(&self) -> Result<usize, Failure> {
        let sql = format!("SELECT id, timestamp, data FROM {}", self.name);
        let mut cursor = self.client.query_cursor(&sql, &[], At::Now, &DEFAULTS)?;
        let mut rows = 0;
        while let Some(batch) = cursor.next_batch()? {
            for row in batch.rows() {
                for column in 0..row.len() {
                    match row.value(column)? {
                        ValueRef::Int64(value) => drop(black_box(value)),
                        value => drop(black_box(value)),
                    }
                }
                rows += 1;
            }
        }
        Ok(rows)
    }
}

fn latency(
    count: usize,
    mut call: impl FnMut() -> Result<(), kimberlite_client::Error>,
) -> Result<String, Failure> {
    for _ in 0..count / 10 {
        call()?;
    }
    let mut micros = Vec::with_capacity(count);
    for _ in 0..count {
        let start = Instant::now();
        call()?;
        micros.push(start.elapsed().as_secs_f64() * 1e6);
    }
    micros.sort_by(f64::total_cmp);
    let at = |share: usize| micros.get((count - 1) * share / 100).copied().unwrap_or(0.0);
    Ok(format!("{} {}", at(50), at(99)))
}
