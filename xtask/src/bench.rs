//! `cargo xtask bench`: builds releases and runs the experiments of kimberlite-bench one by one.

mod page;
mod peers;
mod programs;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;

use crate::files;
use crate::process::{
    cargo, cmd, lines, name_of, or_all, path_with, quiet, run, shown, target, words,
};

/// No experiment takes nearly as long. One that hangs must not keep the others from running.
const LIMIT: Duration = Duration::from_secs(40 * 60);

/// What can be measured, in the order in which it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Experiment {
    /// Device, server and embedded database at the usual pieces of work.
    Base,
    /// Latencies against load, in an open loop.
    Load,
    /// Throughput against clients, 1 to 256.
    Clients,
    /// Latency and throughput against the size of an event, 16 bytes to 1 MiB.
    Sizes,
    /// What the number of streams costs, 1 to 100,000.
    Streams,
    /// Kinds of SQL statements.
    Sql,
    /// What a type, a subject and a time add to an event.
    Attributes,
    /// Finding events by type and subject among 10 million.
    Index,
    /// What SDKs add to the Rust client; the library's cold start.
    Sdks,
    /// Transactions, and following many streams.
    Follow,
    /// Starts, memory and cold reads against the size of the log; writes 20 GB.
    Logs,
    /// Three members beside a single node and other clusters, near each other and far apart.
    Cluster,
    /// A member that joins a busy cluster with a log of 10 GB; writes 40 GB.
    Join,
    /// All of them.
    All,
}

impl Experiment {
    fn each() -> impl Iterator<Item = Experiment> {
        Experiment::value_variants().iter().copied().filter(|one| *one != Experiment::All)
    }
}

/// The flags of the command line.
#[derive(clap::Args)]
pub struct Options {
    /// What to measure; everything by default.
    experiments: Vec<Experiment>,
    /// How many rounds to run; tables show their median.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Writes the figures and plots of each experiment into docs/benchmarks, and those that
    /// README.md quotes into it.
    #[arg(long)]
    write: bool,
    /// The folder to work in; choose it on the disk that you want to measure.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Also measures PostgreSQL, NATS JetStream, etcd and SQLite, in the same rounds.
    #[arg(long)]
    peers: bool,
    /// Does less of everything: to see that it works, not for figures to quote.
    #[arg(long, conflicts_with = "write")]
    quick: bool,
    /// Measures what SDKs add and the library's cold start, and fails only where a figure exceeds
    /// its ceiling.
    #[arg(long, conflicts_with_all = ["write", "experiments"])]
    check: bool,
}

/// Builds, measures and prints; with `--write` also writes the pages. An experiment that fails does
/// not stop the others; the error at the end names it.
pub fn run_all(root: &Path, options: &Options) -> Result<(), String> {
    println!("building releases (the first time takes minutes)");
    let packages = words!("--package kimberlite-server --package kimberlite-bench");
    run(cargo(root, words!("build --release {packages...}")))?;
    let own = |folder: &PathBuf| folder.join("kimberlite-bench");
    let folder = options.folder.as_ref().map_or_else(|| target(root).join("bench"), own);
    // The folder is this command's own. Databases of earlier runs would slow the servers' start.
    let folder = files::fresh(folder)?;
    files::create(&folder.join("out"))?;
    let mut failed = Vec::new();
    let peers = options.peers.then(|| peers::build(root)).transpose().unwrap_or_else(|error| {
        failed.push(format!("peers: {error}"));
        None
    });
    let named = if options.check { &[Experiment::Sdks] } else { or_all(&options.experiments) };
    let is_chosen = |one: &Experiment| named.contains(one) || named.contains(&Experiment::All);
    for experiment in Experiment::each().filter(is_chosen).map(|one| name_of(&one)) {
        if let Err(error) = measure(root, options, &experiment, &folder, peers.as_deref()) {
            eprintln!("error: {experiment}: {error}");
            failed.push(format!("{experiment}: {error}"));
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n")) }
}

fn measure(
    root: &Path,
    options: &Options,
    experiment: &str,
    folder: &Path,
    peers: Option<&Path>,
) -> Result<(), String> {
    println!("--- {experiment}");
    let (built, out) = (target(root).join("release"), folder.join("out"));
    let (made_by, rounds) =
        (made_by(root, experiment, peers.is_some()), options.rounds.to_string());
    let mut bench = cmd!("{built}/kimberlite-bench {experiment} --folder {folder} --out {out}");
    bench.args(words!("--built {built} --made-by {made_by} --rounds {rounds}"));
    bench.args(options.quick.then_some("--quick")).args(options.check.then_some("--check"));
    if let Some(program) = peers {
        bench.arg("--peers").arg(program).env("PATH", path_with(&[peers::tools(root)], &[])?);
    }
    if experiment == "sdks" {
        programs::add(root, folder, &mut bench)?;
    }
    let succeeded = lines(&mut bench, LIMIT, |line| println!("{line}"))?;
    let text = files::read(&out.join(format!("{experiment}.md"))).unwrap_or_default();
    println!("\n{text}");
    if !succeeded {
        return Err(format!("{} failed", shown(&bench)));
    }
    if options.write { page::write(root, &out, experiment, &text) } else { Ok(()) }
}

/// The command, the sources and the machine that the figures come from.
fn made_by(root: &Path, experiment: &str, with_peers: bool) -> String {
    let peers = if with_peers { " --peers" } else { "" };
    let output = |mut c: Command| quiet(c.current_dir(root)).unwrap_or_default().trim().to_string();
    let commit = output(cmd!("git rev-parse --short HEAD"));
    // Pages do not count: each experiment before this one may have written its figures there.
    let changed = output(cmd!("git status --porcelain --untracked-files=no -- . :!docs :!*.md"));
    let changed = if changed.is_empty() { "" } else { " and changes" };
    let date = output(cmd!("date -u +%F"));
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or_else(String::new, |(_, name)| format!(" of {name}"));
    let cores = std::thread::available_parallelism().map_or(0, |count| count.get());
    format!(
        "`cargo xtask bench {experiment}{peers}` at {commit}{changed}, {date}, {cores} cores{model}"
    )
}
