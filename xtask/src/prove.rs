//! `cargo xtask prove`: breaks real servers and networks under load, and compares what clients were
//! answered with what is stored. docs/RELIABILITY.md lists the promises.

mod simulation;
mod threads;

use std::borrow::BorrowMut;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::Subcommand;

use crate::process::{cargo, cmd, exists, run_within, target, words};
use crate::{files, go, last_release, native, python, typescript};

/// What to prove.
#[derive(Subcommand)]
pub enum Proof {
    /// kill -9 of the server in the middle of mixed load, then a check of everything.
    Kill {
        /// How many kills.
        #[arg(long, default_value_t = 200)]
        rounds: u64,
        /// The seed of everything random.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// The same with every fault: kills, restarts, cut and silent networks, a paused server.
    Storm {
        /// How long.
        #[arg(long, default_value_t = 30)]
        minutes: u64,
        /// How many rounds at most.
        #[arg(long)]
        rounds: Option<u64>,
        /// The seed of everything random.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Programs in Rust, C and Python make many calls and connections: memory, files and threads
    /// may not grow.
    Leaks {
        /// How many calls each makes on each backend.
        #[arg(long, default_value_t = 100_000)]
        calls: u64,
        /// How many connects each makes on each backend.
        #[arg(long, default_value_t = 1_000)]
        connects: u64,
        /// What resident memory may grow by after warm-up, in KiB.
        #[arg(long, default_value_t = 2_048)]
        more_kib: u64,
    },
    /// Tests of threads under many schedules, which shuttle chooses.
    Schedules {
        /// How many schedules of each of two kinds each test runs under.
        #[arg(long, default_value_t = 10_000)]
        rounds: u64,
        /// The seed of the schedules.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Whole clusters under faults in simulated time, one for each seed.
    Simulation {
        /// How many seeds.
        #[arg(long, default_value_t = 2_000)]
        seeds: u64,
        /// The first of them.
        #[arg(long, default_value_t = 1)]
        first: u64,
    },
    /// Removals, holds, key rotation, faults and restores against a model, one run for each seed.
    Protection {
        /// How many seeds.
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
        /// The first of them.
        #[arg(long, default_value_t = 1)]
        first: u64,
    },
    /// Plants the faults of reliability/planted in a copy of the code; the simulation must find each.
    Planted {
        /// A part of the names of the faults to plant; all by default.
        #[arg(default_value = "")]
        only: String,
        /// How many seeds may be tried on each.
        #[arg(long, default_value_t = 5_000)]
        seeds: u64,
    },
    /// Tests of clients, servers, SQL and the C ABI under the thread sanitizer; needs nightly.
    Threads,
    /// Backups, restores and repairs against MinIO with object lock; needs `minio` and `curl`.
    Backup,
    /// Clusters of three servers under kills, pauses, cuts, disk faults and clock jumps.
    Cluster(ClusterRuns),
    /// A rolling upgrade of a three-member cluster from the last release, with clients of both.
    Upgrade {
        /// The seed of everything random.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Replaces members under load, with a kill or an erasure at each step of their copy.
    Join {
        /// The seed of everything random.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Measures the time from SIGKILL of a cluster's leader to the next acknowledged append.
    Failover {
        /// How many kills.
        #[arg(long, default_value_t = 100)]
        kills: u64,
    },
    /// Clients in five languages on one stream under faults; porcupine judges the answers.
    History {
        /// How many calls each client makes.
        #[arg(long, default_value_t = 2_000)]
        calls: u64,
        /// The seed of everything random.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
}

/// The runs of `prove cluster`.
#[derive(clap::Args)]
pub struct ClusterRuns {
    /// How many runs, each with a new cluster.
    #[arg(long, default_value_t = 100)]
    runs: u64,
    /// How long each run has faults.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// How many run at a time.
    #[arg(long, default_value_t = 10)]
    parallel: u64,
    /// The seed of the first run; the others follow it.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Some of kill,pause,cut,slow-disk,full-disk,clock,damage. By default odd seeds mix all, and
    /// even ones take each alone in turn.
    #[arg(long)]
    faults: Option<String>,
}

/// The user chooses how long a proof runs, and may choose days.
fn run(command: impl BorrowMut<Command>) -> Result<(), String> {
    run_within(command, Duration::from_secs(7 * 24 * 3600))
}

/// Builds what it needs and runs it.
pub fn run_proof(root: &Path, proof: &Proof) -> Result<(), String> {
    match proof {
        Proof::Kill { rounds, seed } => {
            run(harness(root, "storm", &format!("--seed {seed} --faults kill --rounds {rounds}"))?)
        }
        Proof::Storm { minutes, rounds, seed } => {
            let faults = "kill,restart,cut,cut-inside,swallow,sleep,pause";
            let flags =
                format!("--seed {seed} --faults {faults} --minutes {minutes} --load-ms 1000");
            let rounds = rounds.map(|rounds| format!(" --rounds {rounds}")).unwrap_or_default();
            run(harness(root, "storm", &(flags + &rounds))?)
        }
        Proof::Leaks { calls, connects, more_kib } => {
            leaks(root, &format!("--calls {calls} --connects {connects} --more-kib {more_kib}"))
        }
        Proof::Schedules { rounds, seed } => threads::schedules(root, *rounds, *seed),
        Proof::Simulation { seeds, first } => simulation::simulate(root, *first, *seeds),
        Proof::Protection { seeds, first } => {
            let test = words!("test --locked --profile fast -p kimberlite-backup --test backup");
            let mut test = cargo(root, test);
            test.arg("protection::").env("KIMBERLITE_SEED", first.to_string());
            test.env("KIMBERLITE_ROUNDS", seeds.to_string());
            run(test)
        }
        Proof::Planted { only, seeds } => simulation::find_planted(root, only, *seeds),
        Proof::Threads => threads::sanitize(root),
        Proof::Backup => backup(root),
        Proof::History { calls, seed } => {
            run(with_history(root, "history", &format!("--calls {calls} --seed {seed}"))?)
        }
        Proof::Cluster(runs) => cluster(root, runs),
        Proof::Upgrade { seed } => upgrade(root, *seed),
        Proof::Join { seed } => run(with_history(root, "join", &format!("--seed {seed}"))?),
        Proof::Failover { kills } => run(harness(root, "failover", &format!("--kills {kills}"))?),
    }
}

/// The part `schedules` of the tests.
pub fn test_schedules(root: &Path) -> Result<(), String> {
    threads::schedules(root, threads::QUICK_ROUNDS, 1)
}

/// The part `prove` of the tests: all schedules, and a short run of each proof on real servers.
pub fn test(root: &Path) -> Result<(), String> {
    threads::schedules(root, 10_000, 1)?;
    run_proof(root, &Proof::Kill { rounds: 20, seed: 11 })?;
    run_proof(root, &Proof::Storm { minutes: 10, rounds: Some(12), seed: 12 })?;
    run(go(root).args(["vet", "./..."]))?;
    run(go(root).args(["test", "./..."]))?;
    run_proof(root, &Proof::History { calls: 300, seed: 13 })?;
    // Other parts run at the same time, and members without CPU time cannot keep a leader.
    cluster(root, &ClusterRuns { runs: 6, seconds: 20, parallel: 2, seed: 1, faults: None })?;
    run_proof(root, &Proof::Join { seed: 14 })?;
    run_proof(root, &Proof::Leaks { calls: 2_000, connects: 60, more_kib: 8_192 })
}

/// Not among the tests, because Debian has no server that speaks S3.
fn backup(root: &Path) -> Result<(), String> {
    if !exists("minio") || !exists("curl") {
        let how = "conda-forge has both, as minio-server and curl";
        return Err(format!("this needs the programs minio and curl on the PATH; {how}"));
    }
    run(cargo(root, words!("test --workspace --test cli bucket:: -- --include-ignored")))
}

/// kimberlite-reliability with one of its tasks, a server and an empty folder.
fn harness(root: &Path, task: &str, flags: &str) -> Result<Command, String> {
    let program = native::build_program(root, "kimberlite-reliability")?;
    let server = native::build_server(root)?;
    let folder = files::fresh(target(root).join("prove").join(task))?;
    let flags = flags.split(' ');
    Ok(cmd!("{program} {task} --server {server} --folder {folder} {flags...}"))
}

/// The commands of a task's clients in C and Python, whose environment the harness gets.
fn clients(root: &Path, task: &str, harness: &mut Command) -> Result<[String; 2], String> {
    let source = root.join("reliability/clients").join(task);
    let c = native::compile_c(root, &[source.with_extension("c")], task, &[])?;
    let python = python::command(root)?;
    harness.envs(python.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let python = format!("{} {}.py", python.get_program().display(), source.display());
    Ok([c.display().to_string(), python])
}

fn leaks(root: &Path, flags: &str) -> Result<(), String> {
    python::install_tools(root)?;
    let mut leaks = harness(root, "leaks", flags)?;
    let [c, python] = clients(root, "leaks", &mut leaks)?;
    let callers = [
        format!("rust={} caller", leaks.get_program().display()),
        format!("c={c}"),
        format!("python={python}"),
        format!("python-asyncio={python} --asyncio"),
    ];
    run(leaks.args(callers.iter().flat_map(|caller| ["--client", caller])))
}

/// The harness with the clients of a history in five languages, and its judge.
fn with_history(root: &Path, task: &str, flags: &str) -> Result<Command, String> {
    let mut harness = harness(root, task, flags)?;
    let rust = format!("{} client", harness.get_program().display());
    let [c, python] = clients(root, "history", &mut harness)?;
    // The examples' module knows where the SDK is.
    let go = go::build(root, "examples/go", "../../reliability/clients/history.go", "history")?;
    harness.env("KIMBERLITE_NODE_ADDON", typescript::build_addon(root, native::PROFILE)?);
    typescript::compile(root)?;
    let node = format!("node {}", root.join("reliability/clients/history.mjs").display());
    for client in [rust, c, python, go.display().to_string(), node] {
        harness.args(["--client", &client]);
    }
    harness.arg("--judge").arg(go::build(root, "reliability/history", ".", "judge")?);
    Ok(harness)
}

fn cluster(root: &Path, options: &ClusterRuns) -> Result<(), String> {
    let ClusterRuns { runs, seconds, parallel, seed, faults } = options;
    let flags = format!("--runs {runs} --seconds {seconds} --parallel {parallel} --seed {seed}");
    let mut harness = with_history(root, "cluster", &flags)?;
    harness.args(faults.iter().flat_map(|faults| ["--faults", faults]));
    let (cc, library) = (native::cc(), target(root).join("c/faults.so"));
    let source = root.join("reliability/faults.c");
    run(cmd!("{cc} -O1 -Wall -Wextra -Werror -shared -fPIC {source} -o {library} -ldl"))?;
    run(harness.arg("--library").arg(library))
}

/// The release's clients are its Python SDK with its own library, which has the client core.
fn upgrade(root: &Path, seed: u64) -> Result<(), String> {
    let release = last_release::build(root)?;
    let python = python::interpreter(root)?;
    let sdk = last_release::PYTHON_SDK;
    let library = native::library_name();
    let new_python = python.display().to_string();
    let old_python = format!(
        "env PYTHONPATH={release}/{sdk} KIMBERLITE_LIBRARY={release}/{library} {new_python}",
        release = release.display()
    );
    let clients = root.join("reliability/clients").display().to_string();
    let mut harness = with_history(root, "upgrade", &format!("--seed {seed}"))?;
    harness.arg("--from").arg(release.join("kimberlite-server"));
    harness.args(["--client", &format!("{old_python} {clients}/history.py")]);
    for python in [old_python, new_python] {
        harness.args(["--relayed-client", &format!("{python} {clients}/relayed.py")]);
    }
    run(harness)
}

/// Go, in the folder of the judge.
fn go(root: &Path) -> Command {
    let mut go = Command::new("go");
    go.current_dir(root.join("reliability/history"));
    go
}
