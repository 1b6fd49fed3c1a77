//! `cargo xtask fuzz`: builds the targets of `fuzz/` for libFuzzer and runs them, two at a time.
//!
//! The fuzzer keeps new inputs in `fuzz/corpus`, which stays on this machine; the committed
//! `fuzz/seeds` change only with `--minimise`.

mod stats;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::Parser;

use crate::files;
use crate::process::{
    cargo_at, command, in_parallel, quiet, run, run_within, status, target, words,
};
use crate::tools::{host, nightly};
use stats::Stats;

/// The address sanitizer and the coverage instrumentation that cargo-fuzz would select.
const RUSTFLAGS: [&str; 8] = [
    "--cfg=fuzzing",
    "-Zsanitizer=address",
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    // Folded branches would hide progress through a compound condition.
    "-Cllvm-args=-simplifycfg-branch-fold-threshold=0",
];
/// How long a fuzzer may run beyond its time, to load its corpus and report a finding.
const GRACE: Duration = Duration::from_secs(600);
/// Seeds with this prefix reproduce a former failure, and `--minimise` keeps them.
const REGRESSION: &str = "regression-";
/// One input may take this long before it counts as a hang.
const TIMEOUT_S: u64 = 25;
const MEMORY_MB: u64 = 3072;
/// Seeds that are longer than this are for this machine's corpus only.
const MAX_SEED_BYTES: u64 = 4096;
/// The most seeds of one target that are worth committing.
const MAX_SEEDS: usize = 250;

/// What the command line asks for.
#[derive(Parser)]
pub struct Options {
    /// The targets; all by default.
    pub targets: Vec<String>,
    /// How long each target runs.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// How many targets run at a time.
    #[arg(long, default_value_t = 2)]
    pub jobs: usize,
    /// Adds a known bug for each target, which it must find within the time.
    #[arg(long)]
    pub injected: bool,
    /// Runs one target with this input only, to reproduce a finding.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["injected", "minimise"])]
    pub replay: Option<PathBuf>,
    /// Replaces fuzz/seeds by the inputs that add coverage.
    #[arg(long, conflicts_with = "injected")]
    pub minimise: bool,
}

/// Everything that running a target needs.
struct Fuzzer {
    /// The repository's `fuzz`.
    folder: PathBuf,
    /// Where its programs are built.
    target: PathBuf,
    /// Where the fuzzing programs lie.
    programs: PathBuf,
    injected: bool,
}

/// Does what the command line asks for.
pub fn run_all(root: &Path, options: &Options) -> Result<(), String> {
    let targets = targets(root, &options.targets)?;
    let fuzzer = Fuzzer::build(root, options.injected)?;
    if let Some(file) = &options.replay {
        return match &targets[..] {
            [target] => fuzzer.replay(target, file),
            _ => Err("--replay takes one target: cargo xtask fuzz TARGET --replay FILE".into()),
        };
    }
    if options.minimise {
        return targets.iter().try_for_each(|target| fuzzer.minimise(target));
    }
    let results = in_parallel(options.jobs, targets.into_iter(), |target| {
        println!("fuzzing {target}");
        let result = fuzzer.fuzz(&target, options.seconds);
        (target, result)
    });
    stats::print(&results, options.injected)
}

/// The part `fuzz` of the tests: every target for a minute.
pub fn test(root: &Path) -> Result<(), String> {
    run_all(root, &Options::parse_from(["fuzz"]))
}

/// The targets that were asked for, as fuzz/Cargo.toml lists them.
fn targets(root: &Path, wanted: &[String]) -> Result<Vec<String>, String> {
    let text = files::read(&root.join("fuzz/Cargo.toml"))?;
    let manifest: toml::Table = toml::from_str(&text).map_err(|e| e.to_string())?;
    let programs =
        manifest.get("bin").and_then(|bin| bin.as_array()).ok_or("fuzz/ has no targets")?;
    let names = programs.iter().filter_map(|bin| bin.get("name")?.as_str());
    let known: Vec<String> = names.map(String::from).collect();
    if let Some(unknown) = wanted.iter().find(|name| !known.contains(name)) {
        return Err(format!("unknown target {unknown:?}; known are {}", known.join(", ")));
    }
    Ok(if wanted.is_empty() { known } else { wanted.to_vec() })
}

impl Fuzzer {
    /// Builds every target, or says what is missing.
    fn build(root: &Path, injected: bool) -> Result<Fuzzer, String> {
        let host = host()?;
        let (folder, target) = (root.join("fuzz"), target(root).join("fuzz"));
        let features = if injected { "libfuzzer,injected" } else { "libfuzzer" };
        let mut build = cargo_at("cargo", root, words!("build --locked --package kimberlite-fuzz"));
        // An explicit target keeps the flags away from build scripts and procedural macros.
        build.args(words!("--bins --features {features} --target {host} --target-dir {target}"));
        let mut flags = RUSTFLAGS.join(" ");
        if host.contains("-linux-") {
            flags += " -Cllvm-args=-sanitizer-coverage-stack-depth";
        }
        build.env("RUSTFLAGS", flags);
        // Unlike the release profile, dev has debug assertions, overflow checks and symbols.
        build.env("CARGO_PROFILE_DEV_OPT_LEVEL", "2").env("CARGO_INCREMENTAL", "0");
        // Cargo's own variables name the stable toolchain that runs this program.
        build.env("RUSTUP_TOOLCHAIN", nightly()).env_remove("CARGO").env_remove("RUSTC");
        run(&mut build)?;
        let programs = target.join(host).join("debug");
        Ok(Fuzzer { folder, target, programs, injected })
    }

    /// A target's program with the options that every run has.
    fn program(&self, target: &str) -> Command {
        let mut program = command(self.programs.join(target), [] as [&str; 0]);
        program
            .current_dir(&self.folder)
            .env("ASAN_OPTIONS", "detect_odr_violation=0:abort_on_error=1:detect_leaks=0")
            .env("RUST_BACKTRACE", "1")
            .args([format!("-timeout={TIMEOUT_S}"), format!("-rss_limit_mb={MEMORY_MB}")]);
        let dictionary = self.folder.join("dictionaries").join(format!("{target}.dict"));
        if dictionary.exists() {
            program.arg(format!("-dict={}", dictionary.display()));
        }
        program
    }

    fn seeds(&self, target: &str) -> PathBuf {
        self.folder.join("seeds").join(target)
    }

    /// Where findings go and, with an injected bug, what was found on the way to it.
    fn folders(&self, target: &str) -> Result<(PathBuf, PathBuf), String> {
        let base = if self.injected { self.target.join("injected") } else { self.folder.clone() };
        let corpus = base.join("corpus").join(target);
        let artifacts = base.join("artifacts").join(target);
        files::create(&artifacts)?;
        if self.injected {
            return Ok((files::fresh(corpus)?, artifacts));
        }
        files::create(&corpus)?;
        Ok((corpus, artifacts))
    }

    /// Runs a target for so long, or until it finds something.
    fn fuzz(&self, target: &str, seconds: u64) -> Result<Stats, String> {
        let (corpus, artifacts) = self.folders(target)?;
        let log = artifacts.join("last-run.log");
        let file = std::fs::File::create(&log).map_err(|e| format!("{}: {e}", log.display()))?;
        let mut program = self.program(target);
        program.arg(format!("-max_total_time={seconds}")).arg("-print_final_stats=1");
        program.args(words!("-artifact_prefix={artifacts}/ {corpus}")).arg(self.seeds(target));
        program.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
        let status = status(&mut program, Duration::from_secs(seconds).saturating_add(GRACE))?;
        let text = std::fs::read(&log).map_err(|e| format!("{}: {e}", log.display()))?;
        let text = String::from_utf8_lossy(&text);
        let found = if status.success() { None } else { Some(self.finding(target, &text, &log)) };
        Ok(Stats::read(&text, found))
    }

    /// What a run found, and how to see it again.
    fn finding(&self, target: &str, text: &str, log: &Path) -> String {
        let marks = ["panicked at", "ERROR:", "SUMMARY:"];
        let lines = text.lines().filter(|line| marks.iter().any(|word| line.contains(word)));
        let what: Vec<&str> = lines.take(3).collect();
        let file = text.lines().find_map(|line| line.split_once("Test unit written to "));
        let file = file.map_or("(no input was kept)", |(_, file)| file.trim());
        format!(
            "{}\n  the input: {file}\n  the log: {}\n  again: cargo xtask fuzz {target} --replay \
             {file}\n  after the fix, keep it: cp {file} fuzz/seeds/{target}/{REGRESSION}NAME",
            what.join("\n  "),
            log.display()
        )
    }

    fn replay(&self, target: &str, file: &Path) -> Result<(), String> {
        let path = file.canonicalize().map_err(|e| format!("{}: {e}", file.display()))?;
        run_within(self.program(target).arg(path), GRACE)
    }

    /// Keeps the fewest and smallest inputs that reach what all of them reach.
    fn minimise(&self, target: &str) -> Result<(), String> {
        let (corpus, _) = self.folders(target)?;
        let merged = files::fresh(self.target.join("minimised").join(target))?;
        let seeds = self.seeds(target);
        quiet(self.program(target).args(words!("-set_cover_merge=1 {merged} {seeds} {corpus}")))?;
        let small = |path: &PathBuf| {
            path.metadata().is_ok_and(|about| about.len() <= MAX_SEED_BYTES && about.is_file())
        };
        let mut kept = files::inside(&merged, "")?;
        kept.retain(small);
        kept.sort_by_key(|path| path.metadata().map_or(0, |about| about.len()));
        kept.truncate(MAX_SEEDS);
        for path in files::inside(&seeds, "")? {
            if !path.file_name().unwrap_or_default().to_string_lossy().starts_with(REGRESSION) {
                std::fs::remove_file(&path).map_err(files::named(&path))?;
            }
        }
        for path in &kept {
            let name = path.file_name().unwrap_or_default();
            files::copy(path, &seeds.join(name))?;
        }
        println!("{target}: {} seeds", kept.len());
        Ok(())
    }
}
