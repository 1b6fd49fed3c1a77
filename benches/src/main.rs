//! `kimberlite-bench` runs one experiment with Kimberlite on this machine, and compares the result
//! with the hardware's limits and with other databases.
//!
//! `cargo xtask bench` builds everything and runs this program for each experiment; see
//! docs/BENCHMARKS.md.

mod cluster;
mod context;
mod coprocess;
#[cfg(target_os = "linux")]
mod cpu;
mod delay;
mod device;
mod experiment;
mod figures;
mod peers;
mod plot;
mod report;
mod server;
#[cfg(target_os = "linux")]
mod session;
#[cfg(target_os = "linux")]
mod simulated_clock;
mod single;
mod sqlite;
mod stats;
mod sweep;
mod table;
mod work;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use context::BenchContext;
use experiment::Experiment;

/// Any error that stops an experiment.
pub type Failure = Box<dyn std::error::Error>;

#[derive(Parser)]
struct Arguments {
    /// The experiment to run.
    experiment: Experiment,
    /// A folder on the disk to measure.
    #[arg(long)]
    folder: PathBuf,
    /// The folder for the report: `EXPERIMENT.md` and its plots.
    #[arg(long)]
    out: PathBuf,
    /// The folder with the built programs, among them kimberlite-server.
    #[arg(long)]
    built: PathBuf,
    /// The number of rounds. Each round does all the work once; the report shows medians.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Does less of everything, to check that the experiment works.
    #[arg(long)]
    quick: bool,
    /// Fails if a figure exceeds its ceiling.
    #[arg(long)]
    check: bool,
    /// The program `peers`, which measures other databases with the same work.
    #[arg(long)]
    peers: Option<PathBuf>,
    /// The `throughput` program of another build, for `compare`.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// The command and the sources to name in the report.
    #[arg(long, default_value = "kimberlite-bench")]
    made_by: String,
    /// An installed SDK. src/bin/throughput.rs describes the commands of PROGRAM; EMPTY is a
    /// program on the same runtime that does not use the SDK.
    #[arg(long, value_names = ["NAME", "PROGRAM", "EMPTY", "LIBRARY_BYTES", "RUNTIME"])]
    sdk: Vec<String>,
    /// A language's programs for `aged` and `commands`. The first one also takes `--helper`;
    /// Rust's is `kimberlite-bench service`.
    #[arg(long, value_names = ["LANGUAGE", "KIMBERLITE", "POSTGRES"])]
    service: Vec<String>,
    /// The program that measures Python's typed layer for `commands`.
    #[arg(long)]
    typed_layer: Option<String>,
    /// The command line that starts benches/features.
    #[arg(long)]
    features: Option<String>,
    /// How many days `years` simulates, instead of seven years.
    #[arg(long, value_parser = clap::value_parser!(u64).range(14..=36_500))]
    days: Option<u64>,
    /// Multiplies the daily work of `years`, and the data of `aged` and `commands`.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    scale: u64,
    /// A program that reads lines of ADDRESS TOKEN and prints the longest time between two frames
    /// of a web page.
    #[arg(long)]
    page: Option<String>,
    /// A program that prints the microseconds of one cold start; the address is appended.
    #[arg(long)]
    cold_start: Option<String>,
    /// Certificate and key in PEM format for the server of the cold start.
    #[arg(long, num_args = 2)]
    tls: Vec<PathBuf>,
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    match std::env::args_os().skip(1).collect::<Vec<_>>().join(std::ffi::OsStr::new(" ")).to_str() {
        Some("service") => return experiment::everyday::client::serve(),
        Some("service --helper") => return experiment::everyday::client::serve_with_helper(),
        _ => {}
    }
    let mut arguments = Arguments::parse();
    let experiment = arguments.experiment;
    if matches!(experiment, Experiment::Years | Experiment::Expiry) {
        // A simulation repeats its measurements as its days pass.
        arguments.rounds = 1;
    }
    let context = BenchContext::new(arguments);
    experiment.run(&context)?.finish(&context, &experiment.to_string())
}
