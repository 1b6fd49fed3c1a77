//! Measures throughput and latency. The SDK and the Rust client take short turns, so that changes
//! in the machine's speed affect both alike. They alternate in going first, because the second
//! program inherits the first one's warm caches and unfinished background work.

use std::time::{Duration, Instant};

use kimberlite_client::CallOptions;

use super::catalog::open;
use super::results::{Backend, Metric, Results};
use crate::context::{BenchContext, remove};
use crate::coprocess::Coprocess;
use crate::figures::{Figures, median};
use crate::server::Server;
use crate::{Failure, work};

/// A required rate is measured until its interval is this narrow, in percentage points.
const INTERVAL_WIDTH: f64 = 5.0;

/// How long a round measures one required rate at most, however wide its interval remains.
const MAX_TIME: Duration = Duration::from_secs(4);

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

impl Turn<1> {
    /// The SDK's rate as a percentage of Rust's.
    fn percent(&self) -> f64 {
        100.0 * self.sdk[0] / self.rust[0]
    }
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
    rust_command: &str,
    results: &mut Results,
) -> Result<(), Failure> {
    let properties = results.program.sdk;
    let commands = [rust_command.to_string(), results.program.command.clone()];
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
            if properties.reuses_batches {
                let [rust, sdk] =
                    ["typed", "reused"].map(|c| format!("{c} {}", context.amount(25, 2)));
                pair.rate(
                    "appends of a reused `Batch`, with type and subject",
                    Metric::OtherRate,
                    &rust,
                    &sdk,
                )?;
            }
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
            self.rust.request(&command)?;
            return self.sdk.request(&command).map(drop);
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
        let start = Instant::now();
        let mut turns = self.turns::<1>(rust, sdk, time)?;
        let is_wide = |turns: &[Turn<1>]| {
            let (low, high) = Figures::from_iter(turns.iter().map(Turn::percent)).interval();
            high - low > INTERVAL_WIDTH
        };
        let max_time = self.context.amount(MAX_TIME, Duration::ZERO);
        while metric != Metric::OtherRate && start.elapsed() < max_time && is_wide(&turns) {
            turns.extend(self.in_both_orders(rust, sdk)?);
        }
        let rate = median(turns.iter().map(|turn| turn.sdk[0]));
        let percents = Vec::from_iter(turns.iter().map(Turn::percent));
        self.results.add(title, metric, self.backend(), rate, &percents);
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
                self.results.add(&title, metric, self.backend(), own, &[added]);
            }
        }
        Ok(())
    }

    /// Warms up for a quarter of `time`, then takes turns for `time`, and at least four.
    fn turns<const N: usize>(
        &mut self,
        rust: &str,
        sdk: &str,
        time: Duration,
    ) -> Result<Vec<Turn<N>>, Failure> {
        let (time, least) = self.context.amount((time, 4), (time / 10, 1));
        let mut turns = Vec::new();
        for (time, least) in [(time / 4, 1), (time, least)] {
            turns.clear();
            let start = Instant::now();
            while turns.len() < least || start.elapsed() < time {
                turns.extend(self.in_both_orders(rust, sdk)?);
            }
        }
        Ok(turns)
    }

    fn in_both_orders<const N: usize>(
        &mut self,
        rust: &str,
        sdk: &str,
    ) -> Result<[Turn<N>; 2], Failure> {
        // Fields are evaluated in the order in which they are written.
        Ok([
            Turn { rust: self.rust.figures(rust)?, sdk: self.sdk.figures(sdk)? },
            Turn { sdk: self.sdk.figures(sdk)?, rust: self.rust.figures(rust)? },
        ])
    }

    fn backend(&self) -> Backend {
        if self.server.is_some() { Backend::Server } else { Backend::Memory }
    }
}
