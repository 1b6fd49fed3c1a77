//! Runs hand-written synchronisation under many schedules, and all threads under the thread
//! sanitizer.

use std::path::Path;
use std::process::Command;

use crate::process::{cargo, cmd, output, quiet, run, target, words};
use crate::tools::{host, nightly};

/// The crates with hand-written synchronisation.
const BY_HAND: [&str; 3] = ["kimberlite-engine", "kimberlite-client", "kimberlite-ffi"];

/// The tests that run under the thread sanitizer, by package: whose threads work together, in this
/// process or over sockets, and whose own times allow for ten times the work.
const SANITIZED: [(&str, &str); 5] = [
    ("kimberlite-log", "--test log"),
    ("kimberlite-engine", "--test append_read --test subscribe --test query_threads"),
    ("kimberlite-server", "--lib --test operations --test admin"),
    ("kimberlite-client", "--lib --test embedded --test operations --test threads"),
    ("kimberlite-ffi", "--lib --test threads"),
];

/// The options of the sanitizer. Threads that serve the whole process are not
/// joined at its end.
const SANITIZER_OPTIONS: &str = "history_size=7 report_thread_leaks=0 suppressions=";

/// Runs every test of schedules, each under this many schedules of each kind.
pub fn schedules(root: &Path, rounds: u64, seed: u64) -> Result<(), String> {
    let mut tests = cargo(root, ["test", "--locked", "--lib"]);
    for package in BY_HAND {
        tests.args(["--package", package]);
    }
    tests.args(["--no-fail-fast", "schedules::"]);
    // A folder of its own: the flag makes Cargo build everything once more. With some optimisation,
    // because what runs a hundred thousand times is worth it.
    tests.env("RUSTFLAGS", "--cfg shuttle").env("CARGO_TARGET_DIR", target(root).join("shuttle"));
    tests.env("CARGO_PROFILE_DEV_OPT_LEVEL", "1").env("CARGO_PROFILE_DEV_DEBUG", "false");
    tests.env("KIMBERLITE_ROUNDS", rounds.to_string()).env("KIMBERLITE_SEED", seed.to_string());
    let (well, text) = output(tests.env("RUST_BACKTRACE", "0"))?;
    print!("{text}");
    if !well {
        return Err(format!("seed {seed}: a schedule of threads breaks a test; see above"));
    }
    // If the flag did not arrive, no test ran, which proves nothing.
    let ran = text.lines().filter(|line| line.ends_with(" ... ok")).count();
    match BY_HAND.len() * 3 <= ran {
        true => Ok(()),
        false => Err(format!("only {ran} tests of schedules ran")),
    }
}

/// Runs tests under the thread sanitizer, with a standard library that is built for it.
pub fn sanitize(root: &Path) -> Result<(), String> {
    let (toolchain, host) = (nightly(), host()?);
    quiet(cmd!("rustup component add rust-src --toolchain {toolchain}"))?;
    let suppressions = root.join("reliability/sanitizer.supp");
    for (package, tests) in SANITIZED {
        println!("--- {package} {tests}");
        let mut sanitized = Command::new("cargo");
        sanitized.args(words!("test --locked -Zbuild-std --target {host} --package {package}"));
        sanitized.args(tests.split(' ')).args(words!("-- --test-threads 2")).current_dir(root);
        // Cargo's own variables name the stable toolchain that runs this program.
        sanitized.env("RUSTUP_TOOLCHAIN", &toolchain).env_remove("CARGO").env_remove("RUSTC");
        sanitized.env("RUSTFLAGS", "-Zsanitizer=thread");
        sanitized.env("CARGO_TARGET_DIR", target(root).join("threads"));
        let options = format!("{SANITIZER_OPTIONS}{}", suppressions.display());
        run(sanitized.env("TSAN_OPTIONS", options))?;
    }
    Ok(())
}
