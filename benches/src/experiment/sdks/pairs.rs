//! Measures throughput and latency. The SDK and the Rust client take short turns, so that changes
//! in the machine's speed affect both alike.

use std::time::{Duration, Instant};

use kimberlite_client::CallOptions;

use super::catalog::{Program, open};
use super::results::{Backend, Metric, Results};
use crate::context::{BenchContext, remove};
use crate::coprocess::Coprocess;
use crate::figures::median;
use crate::server::Server;
use crate::{Failure, work};

/// The running programs of the Rust client and of one SDK.
struct Pair<'a> {
    context: &'a BenchContext,
    rust: Coprocess,
    sdk: Coprocess,
    /// `None` selects `memory:`.
    server: Option<&'a Server>,
    results: &'a mut Results,
}

/// The responses of both programs in one turn.
struct Turn<const N: usize> {
    rust: [f64; N],
    sdk: [f64; N],
}

/// Starts an empty server with one I/O thread. With more, the two programs get different threads,
/// and even identical clients then differ by about 10 %.
pub fn start_server(context: &BenchContext) -> Result<Server, Failure> {
    let (folder, config) = (context.path("server"), context.path("server.toml"));
    remove(&folder)?;
    std::fs::write(&config, "io_threads = 1\n")?;
    Server::start(&context.arguments.built, &folder, &["--config", &config.to_string_lossy()])
}

/// Runs one round of every workload on both backends.
pub fn measure(
    context: &BenchContext,
    server: &Server,
    rust: &Program,
    results: &mut Results,
) -> Result<(), Failure> {
    let properties = results.program.sdk;
    let commands = [rust.command.clone(), results.program.command.clone()];
    let start =
        || Ok::<_, Failure>((Coprocess::start(&commands[0])?, Coprocess::start(&commands[1])?));
    let (rust, sdk) = start()?;
    let mut pair = Pair { context, rust, sdk, server: None, results };
    // `memory:` comes first because it warms up a JIT compiler in the least time.
    for server in properties.is_native.then_some(None).into_iter().chain([Some(server)]) {
        pair.server = server;
        if !properties.latency_only {
            pair.batches_and_pages("append", "")?;
            if server.is_none() {
                // Some allocators keep a closed database's memory, which would spare only one of the
                // programs its page faults.
                (pair.rust, pair.sdk) = start()?;
            }
            pair.batches_and_pages("typed", ", with type and subject")?;
            if server.is_some() {
                pair.other_reads()?;
            }
        }
        pair.latencies()?;
    }
    // These come last, so that their threads and memory do not affect the sequential calls.
    if properties.is_native && !properties.latency_only {
        pair.concurrent("append", "")?;
        pair.concurrent("typed", ", with type and subject")?;
    }
    Ok(())
}

impl Pair<'_> {
    fn batches_and_pages(&mut self, append: &str, suffix: &str) -> Result<(), Failure> {
        let sdk = self.results.program.sdk;
        self.fill(&format!("{append}_events"), append)?;
        let read = if sdk.copies_pages { "zero" } else { "pages" };
        self.rate(&format!("page reads{suffix}"), Metric::RequiredRate, "pages", read)?;
        if sdk.copies_pages {
            self.rate(&format!("copied page reads{suffix}"), Metric::OtherRate, "pages", "pages")?;
        }
        // Appends come last, so that reads always see a stream of the same length.
        let append = format!("{append} {}", self.context.amount(25, 2));
        self.rate(&format!("batch appends{suffix}"), Metric::RequiredRate, &append, &append)
    }

    fn concurrent(&mut self, append: &str, suffix: &str) -> Result<(), Failure> {
        self.fill(&format!("concurrent_{append}"), append)?;
        let append = format!("{append} {}", self.context.amount(12, 2));
        for (title, command) in [("page reads", "zero"), ("batch appends", &append)] {
            let (title, command) =
                (format!("{title}{suffix}, 4 in flight"), format!("four {command}"));
            self.rate(&title, Metric::ConcurrentRate, &command, &command)?;
        }
        Ok(())
    }

    fn other_reads(&mut self) -> Result<(), Failure> {
        self.fill("other_reads", "append")?;
        for (title, command) in self.results.program.sdk.other_reads {
            self.rate(title, Metric::OtherRate, "pages", command)?;
        }
        self.rate("SQL rows", Metric::OtherRate, "query", "query")
    }

    fn open(&mut self, stream: &str) -> Result<(), Failure> {
        open(&mut self.rust, self.server, stream)?;
        open(&mut self.sdk, self.server, stream)
    }

    /// Gives both programs the same events to read. On a server they share the stream and write
    /// half of it each, which also verifies that their batches have the same size.
    fn fill(&mut self, stream: &str, append: &str) -> Result<(), Failure> {
        self.open(stream)?;
        let batches = self.context.amount(200, 20);
        let Some(server) = self.server else {
            let command = format!("{append} {batches}");
            return self.turn::<1>(&command, &command).map(drop);
        };
        let client = self.context.client(server)?;
        let stream = work::stream(&client, stream)?;
        let size_after = |process: &mut Coprocess| -> Result<u64, Failure> {
            process.request(&format!("{append} {}", batches / 2))?;
            Ok(client.stream_info(stream, &CallOptions::default())?.data_bytes)
        };
        let rust = size_after(&mut self.rust)?;
        let sdk = size_after(&mut self.sdk)? - rust;
        if sdk != rust {
            return Err(format!("{append}: the SDK wrote {sdk} bytes, but Rust {rust}").into());
        }
        Ok(())
    }

    fn rate(&mut self, title: &str, metric: Metric, rust: &str, sdk: &str) -> Result<(), Failure> {
        let time = Duration::from_millis(match metric {
            Metric::RequiredRate => 800,
            Metric::ConcurrentRate => 500,
            _ => 300,
        });
        let turns = self.turns::<1>(rust, sdk, time)?;
        let rate = median(turns.iter().map(|turn| turn.sdk[0]));
        let percent = median(turns.iter().map(|turn| 100.0 * turn.sdk[0] / turn.rust[0]));
        self.results.add(title, metric, self.backend(), rate, percent);
        Ok(())
    }

    fn latencies(&mut self) -> Result<(), Failure> {
        self.open("single_calls")?;
        let calls = self.context.amount(if self.server.is_some() { 300 } else { 1000 }, 100);
        for call in ["append", "read"] {
            let command = format!("latency {call} {calls}");
            let turns = self.turns::<2>(&command, &command, Duration::from_millis(300))?;
            for (index, name, metric) in [(0, "p50", Metric::P50), (1, "p99", Metric::P99)] {
                let own = median(turns.iter().map(|turn| turn.sdk[index]));
                let added = median(turns.iter().map(|turn| turn.sdk[index] - turn.rust[index]));
                let title = format!("single {call}, {name}");
                self.results.add(&title, metric, self.backend(), own, added);
            }
        }
        Ok(())
    }

    /// Warms up for a quarter of `time`, then takes turns for `time`, and at least three.
    fn turns<const N: usize>(
        &mut self,
        rust: &str,
        sdk: &str,
        time: Duration,
    ) -> Result<Vec<Turn<N>>, Failure> {
        let (time, least) = self.context.amount((time, 3), (time / 10, 1));
        let mut turns = Vec::new();
        for (time, least) in [(time / 4, 1), (time, least)] {
            turns.clear();
            let start = Instant::now();
            // An odd number of turns has an unbiased median.
            while turns.len() < least || start.elapsed() < time || turns.len() % 2 == 0 {
                turns.push(self.turn(rust, sdk)?);
            }
        }
        Ok(turns)
    }

    fn turn<const N: usize>(&mut self, rust: &str, sdk: &str) -> Result<Turn<N>, Failure> {
        Ok(Turn { rust: self.rust.figures(rust)?, sdk: self.sdk.figures(sdk)? })
    }

    fn backend(&self) -> Backend {
        if self.server.is_some() { Backend::Server } else { Backend::Memory }
    }
}
