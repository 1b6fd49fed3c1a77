//! `cargo xtask bench`: builds releases and runs the experiments of kimberlite-bench one by one.

mod page;
mod peers;
mod programs;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;

use self::programs::Installer;
use crate::process::{
    cargo, cmd, lines, name_of, or_all, path_with, quiet, run, shown, target, words,
};
use crate::scenario::runners::Sdk;
use crate::{cross, files, native, once};

/// No experiment takes nearly as long at scale 1. One that hangs must not keep the others from running.
const LIMIT: Duration = Duration::from_secs(40 * 60);

/// What can be measured, in the order in which it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Experiment {
    /// A read and an append on 11 million events in over 1,000 segments, versus PostgreSQL.
    Aged,
    /// Aggregates' `execute` and `execute_all` on an aged database, compared with their targets.
    Commands,
    /// Queries, consumers and commands versus their peers, and each feature at two sizes.
    Features,
    /// Appends and bulk reads, on a server and embedded.
    Base,
    /// Three members, near each other and far apart.
    Cluster,
    /// The installed SDK packages versus the Rust client.
    Sdks,
    /// What the number of streams costs, 1 to 100,000.
    Streams,
    /// Seven years of expiry, erasure and key rotation on a simulated clock.
    Years,
    /// Daily expiry among a million subjects, of which a tenth are dormant.
    Expiry,
    /// A migration's CPU time and memory, versus an import of the same file.
    Migration,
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
    /// How many rounds to run; tables show their median. The default is 5 for `aged`, `commands`
    /// and `features`, 1 for `migration`, and otherwise 3.
    #[arg(long)]
    rounds: Option<NonZeroUsize>,
    /// Writes each experiment's summary into docs/BENCHMARKS.md, and renews the README's figures.
    #[arg(long)]
    write: bool,
    /// The folder to work in; choose it on the disk that you want to measure.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Adds PostgreSQL, NATS JetStream and etcd to `base` and `cluster`, and installs them if
    /// they are missing.
    #[arg(long)]
    peers: bool,
    /// Does less of everything: to see that it works, not for figures to quote.
    #[arg(long, conflicts_with = "write")]
    quick: bool,
    /// Fails if a figure exceeds its ceiling or a library's documented size is out of date. Runs
    /// `sdks` unless experiments are named.
    #[arg(long, conflicts_with = "write")]
    check: bool,
    /// Compares this build with another commit's target/release/throughput, instead of running
    /// the experiments.
    #[arg(long, value_name = "PROGRAM", conflicts_with_all = ["write", "experiments", "check"])]
    baseline: Option<PathBuf>,
    /// Limits `sdks`, `commands` and `features` to these SDKs, separated by commas. `features`
    /// always includes Python.
    #[arg(long, value_delimiter = ',', conflicts_with = "write")]
    sdk: Vec<Sdk>,
    /// How many days `years` simulates. Its years and retention periods shrink in proportion.
    #[arg(long)]
    days: Option<u64>,
    /// Multiplies the daily work of `years`, and the data of `aged` and `commands`.
    #[arg(long)]
    scale: Option<u64>,
    /// The build profile. fast builds sooner; dev only tests the benchmarks.
    #[arg(long, default_value = "release", value_parser = ["release", "fast", "dev"])]
    profile: String,
    /// Measures the existing output of `cargo xtask package` instead of building packages.
    #[arg(long, value_name = "DIRECTORY")]
    packages: Option<PathBuf>,
    /// Takes the server and kimberlite-bench's programs from here instead of building them. They
    /// must have been built with --profile.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
}

impl Options {
    fn includes(&self, experiment: Experiment) -> bool {
        let only_sdks = self.check && self.experiments.is_empty();
        let named = if only_sdks { &[Experiment::Sdks] } else { or_all(&self.experiments) };
        named.contains(&experiment) || named.contains(&Experiment::All)
    }

    fn rounds(&self, experiment: &str) -> usize {
        let default = match experiment {
            "aged" | "commands" | "features" => 5,
            "migration" => 1,
            _ => 3,
        };
        self.rounds.map_or(default, NonZeroUsize::get)
    }

    /// The SDKs that an experiment measures.
    fn sdks(&self, experiment: &str) -> Vec<Sdk> {
        let is_measured = |sdk: &Sdk| match experiment {
            "sdks" => *sdk == Sdk::Rust || or_all(&self.sdk).contains(sdk),
            "commands" => programs::SERVICES.contains(sdk) && or_all(&self.sdk).contains(sdk),
            "features" => {
                *sdk == Sdk::Python || *sdk == Sdk::Typescript && or_all(&self.sdk).contains(sdk)
            }
            "aged" => *sdk == Sdk::Rust,
            _ => false,
        };
        Sdk::value_variants().iter().copied().filter(is_measured).collect()
    }
}

/// Builds, measures and prints; with `--write` also writes the pages. An experiment that fails does
/// not stop the others; the error at the end names it.
pub fn run_all(root: &Path, options: &Options) -> Result<(), String> {
    let can_use_peers = options.includes(Experiment::Base) || options.includes(Experiment::Cluster);
    if options.write && can_use_peers && !options.peers {
        return Err("the tables of base and cluster show other databases; add --peers".into());
    }
    if options.programs.is_none() {
        build(root, options)?;
    }
    let own = |folder: &PathBuf| folder.join("kimberlite-bench");
    let folder = options.folder.as_ref().map_or_else(|| target(root).join("bench"), own);
    // The folder is this command's own. Databases of earlier runs would slow the servers' start.
    let folder = files::fresh(absolute(&folder)?)?;
    files::create(&folder.join("out"))?;
    if options.baseline.is_some() {
        return measure(root, options, "compare", &folder, None);
    }
    let mut failed = Vec::new();
    let peers = (options.peers && can_use_peers).then(|| peers::build(root)).transpose()?;
    for experiment in
        Experiment::each().filter(|one| options.includes(*one)).map(|one| name_of(&one))
    {
        if let Err(error) = measure(root, options, &experiment, &folder, peers.as_deref()) {
            eprintln!("error: {experiment}: {error}");
            failed.push(format!("{experiment}: {error}"));
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n")) }
}

fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(files::named(path))
}

/// Builds the programs that the run needs, each of which takes long to link. The packages are always
/// the same, so that their dependencies keep their features.
fn build(root: &Path, options: &Options) -> Result<(), String> {
    let (profile, mut programs) = (&options.profile, vec!["kimberlite-bench"]);
    programs.extend::<&[&str]>(match options.baseline {
        Some(_) => &["throughput"],
        None if options.includes(Experiment::Sdks) => &["kimberlite-server", "throughput", "empty"],
        None => &["kimberlite-server"],
    });
    println!("building with the {profile} profile (the first time takes minutes)");
    let packages = words!("--package kimberlite-server --package kimberlite-bench");
    let mut build = match profile == native::PROFILE {
        true => native::build(root),
        false => cargo(root, words!("build --profile {profile} {packages...}")),
    };
    run(build.args(programs.iter().flat_map(|name| ["--bin", name])))?;
    let uses_cli =
        options.includes(Experiment::Migration) || options.includes(Experiment::Features);
    if options.baseline.is_some() || !uses_cli {
        return Ok(());
    }
    // Its own command keeps the CLI's features out of the other programs.
    let mut cli = match profile == native::PROFILE {
        true => native::build(root),
        false => cargo(root, words!("build --profile {profile} --package kimberlite-cli")),
    };
    run(cli.args(["--bin", "kimberlite"]))
}

/// Builds the selected SDKs' packages unless `--packages` has them; returns their directory.
fn packages(root: &Path, options: &Options, sdks: &[Sdk]) -> Result<PathBuf, String> {
    if let Some(directory) = &options.packages {
        return absolute(directory);
    }
    let names: BTreeSet<String> = sdks.iter().copied().filter_map(programs::package_of).collect();
    if !names.is_empty() {
        let (program, profile) =
            (native::build_program(root, "xtask-packaging")?, &options.profile);
        let mut package = cmd!("{program} package --profile {profile} {names...}");
        package.args(options.check.then_some("--sizes=check"));
        once::share_with(&mut package);
        run(package)?;
    }
    Ok(target(root).join("packages"))
}

fn measure(
    root: &Path,
    options: &Options,
    experiment: &str,
    folder: &Path,
    peers: Option<&Path>,
) -> Result<(), String> {
    println!("--- {experiment}");
    let profile = &options.profile;
    let built = target(root).join(cross::profile_folder(profile));
    let built = absolute(options.programs.as_ref().unwrap_or(&built))?;
    let out = folder.join("out");
    let sdks = options.sdks(experiment);
    let is_everyday = ["aged", "commands"].contains(&experiment);
    let peers = peers.filter(|_| ["base", "cluster"].contains(&experiment));
    if is_everyday && sdks.is_empty() {
        return Err("--sdk must include rust, python or typescript".into());
    }
    let baseline = options.baseline.as_deref().map(absolute).transpose()?;
    let mut arguments = baseline.as_ref().map_or(experiment, |_| "--baseline PROGRAM").to_string();
    arguments.extend(peers.map(|_| " --peers"));
    arguments.extend((profile != "release").then(|| format!(" --profile {profile}")));
    if !sdks.is_empty() && !options.sdk.is_empty() {
        let names: Vec<String> = options.sdk.iter().map(name_of).collect();
        arguments += &format!(" --sdk {}", names.join(","));
    }
    let sizes = [("days", options.days), ("scale", options.scale)].into_iter();
    let sizes = sizes.filter_map(|(name, value)| Some(format!("--{name}={}", value?)));
    let sizes: Vec<String> =
        sizes.filter(|_| ["years", "aged", "commands"].contains(&experiment)).collect();
    arguments.extend(sizes.iter().map(|flag| format!(" {flag}")));
    let made_by = made_by(root, &arguments);
    let rounds = options.rounds(experiment).to_string();
    let mut bench = cmd!("{built}/kimberlite-bench {experiment} --folder {folder} --out {out}");
    bench.args(words!("--built {built} --made-by {made_by} --rounds {rounds}"));
    bench.args(options.quick.then_some("--quick")).args(options.check.then_some("--check"));
    bench.args(sizes);
    if let Some(program) = baseline {
        bench.arg("--baseline").arg(program);
    }
    if let Some(program) = peers {
        bench.arg("--peers").arg(program).env("PATH", path_with(&[peers::tools(root)])?);
    }
    let packages = &packages(root, options, &sdks)?;
    let mut installer = Installer { root, packages, profile, built: &built, bench: &mut bench };
    installer.add_all(experiment, &sdks, &folder.join("installed"))?;
    let limit = LIMIT.saturating_mul(options.scale.unwrap_or(1).try_into().unwrap_or(u32::MAX));
    let succeeded = lines(&mut bench, limit, |line| println!("{line}"))?;
    let text = files::read(&out.join(format!("{experiment}.md"))).unwrap_or_default();
    println!("\n{text}");
    // If only a part failed, there is a report, which says so.
    if options.write && !text.is_empty() {
        page::write(root, &out, experiment, &text)?;
    }
    if succeeded { Ok(()) } else { Err(format!("{} failed", shown(&bench))) }
}

/// The command, the sources and the machine that the figures come from.
fn made_by(root: &Path, arguments: &str) -> String {
    let output = |mut c: Command| quiet(c.current_dir(root)).unwrap_or_default().trim().to_string();
    let commit = output(cmd!("git rev-parse --short HEAD"));
    // Pages do not count: each experiment before this one may have written its figures there.
    let changed = output(cmd!("git status --porcelain --untracked-files=no -- . :!docs :!*.md"));
    let changed = if changed.is_empty() { "" } else { " with uncommitted changes" };
    let date = output(cmd!("date -u +%F"));
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    // Every block is hashed, so figures from processors with and without them are not comparable.
    let has_sha = info.split_whitespace().any(|flag| ["sha_ni", "sha2"].contains(&flag));
    let sha = if has_sha { "" } else { " without SHA instructions" };
    let model = model.map_or_else(String::new, |(_, name)| format!(" of {name}{sha}"));
    let cores = std::thread::available_parallelism().map_or(0, |count| count.get());
    format!("`cargo xtask bench {arguments}` at {commit}{changed}, {date}, {cores} cores{model}")
}
