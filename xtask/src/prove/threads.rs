//! Runs hand-written synchronisation under many schedules, and all threads under the thread
//! sanitizer.

use std::path::Path;
use std::process::Command;

use crate::process::{again, cargo, cargo_at, cmd, quiet, target, words};
use crate::rust;
use crate::tools::{host, nightly};

/// The crates with hand-written synchronisation.
const BY_HAND: [&str; 3] = ["kimberlite-engine", "kimberlite-client", "kimberlite-ffi"];

/// The tests that run under the thread sanitizer, by package: whose threads work together, in this
/// process or over sockets, and whose own times allow for ten times the work.
const SANITIZED: [(&str, &str, &[&str]); 8] = [
    ("kimberlite-log", "--test=log", &["log::", "--skip=backlog::"]),
    ("kimberlite-engine", "--test=engine", &["append_read::", "subscribe::", "query_threads::"]),
    ("kimberlite-server", "--lib", &[]),
    ("kimberlite-server", "--test=server", &["operations::", "admin::"]),
    ("kimberlite-client", "--lib", &[]),
    ("kimberlite-client", "--test=client", &["embedded::", "operations::", "threads::"]),
    ("kimberlite-ffi", "--lib", &[]),
    ("kimberlite-ffi", "--test=ffi", &["threads::"]),
];

/// Up to this many rounds, the build takes longer than the tests and is not optimized.
pub const QUICK_ROUNDS: u64 = 500;

/// The most rounds in one process, so that the per-test timeout suits a run of any length.
const BATCH_ROUNDS: u64 = 2_000;

/// The options of the sanitizer. Threads that serve the whole process are not
/// joined at its end.
const SANITIZER_OPTIONS: &str = "history_size=7 report_thread_leaks=0 suppressions=";

/// Runs every test of schedules, each under this many schedules of each kind.
pub fn schedules(root: &Path, rounds: u64, seed: u64) -> Result<(), String> {
    let mut build = cargo(root, ["test", "--locked", "--lib"]);
    build.args(BY_HAND.iter().flat_map(|package| ["--package", package]));
    // The flag rebuilds every dependency, so it gets its own directory.
    build.env("RUSTFLAGS", "--cfg shuttle").env("CARGO_TARGET_DIR", target(root).join("shuttle"));
    // No schedule test runs a query.
    build.args(["--config", "profile.dev.package.libsqlite3-sys.opt-level=0"]);
    build.env("CARGO_PROFILE_DEV_OPT_LEVEL", if rounds <= QUICK_ROUNDS { "0" } else { "1" });
    build.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
    for batch in 0..rounds.div_ceil(BATCH_ROUNDS) {
        let rounds = BATCH_ROUNDS.min(rounds - batch * BATCH_ROUNDS);
        // Runs with consecutive seeds share no batch.
        let seed = seed.wrapping_add(batch << 32);
        let suites = rust::compile(&mut again(&build), |program| {
            // Without the flag a crate has no such tests, which must not count as a pass.
            if !quiet(cmd!("{program} --list"))?.contains("schedules::") {
                return Err(format!("{} has no schedule tests", program.display()));
            }
            let mut test = Command::new(program);
            test.env("KIMBERLITE_ROUNDS", rounds.to_string()).env("RUST_BACKTRACE", "0");
            test.env("KIMBERLITE_SEED", seed.to_string());
            Ok(test)
        })?;
        rust::run(&suites, &["schedules::"]).map_err(|error| {
            format!(
                "{error}\nto repeat: cargo xtask prove schedules --rounds {rounds} --seed {seed}"
            )
        })?;
    }
    Ok(())
}

/// Runs tests under the thread sanitizer, with a standard library that is built for it.
pub fn sanitize(root: &Path) -> Result<(), String> {
    let (toolchain, host) = (nightly(), host()?);
    quiet(cmd!("rustup component add rust-src --toolchain {toolchain}"))?;
    let suppressions = root.join("reliability/sanitizer.supp");
    for (package, tests, filter) in SANITIZED {
        println!("--- {package} {tests}");
        let mut sanitized = cargo_at("cargo", root, words!("test --locked -Zbuild-std"));
        sanitized.args(words!("--target {host} --package {package} {tests}"));
        // Cargo's own variables name the stable toolchain that runs this program.
        sanitized.env("RUSTUP_TOOLCHAIN", &toolchain).env_remove("CARGO").env_remove("RUSTC");
        sanitized.env("RUSTFLAGS", "-Zsanitizer=thread");
        sanitized.env("CARGO_TARGET_DIR", target(root).join("threads"));
        let options = format!("{SANITIZER_OPTIONS}{}", suppressions.display());
        let suites = rust::compile(&mut sanitized, |program| {
            let mut test = Command::new(program);
            test.env("TSAN_OPTIONS", &options);
            Ok(test)
        })?;
        rust::run(&suites, filter)?;
    }
    Ok(())
}
