//! Runs Rust tests, each in its own process, so that one that hangs is killed and named.
//!
//! Cargo's runner has no timeout, and cargo-nextest takes longer to compile than the tests to run.

mod slow;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde_json::Value as Json;

use self::slow::SlowTest;
use crate::counts::Counts;
use crate::native;
use crate::process::{self, again, cargo, in_parallel, metered, quiet, shown, words};

/// Longer than the tests' own waits, whose errors say what they were waiting for.
const TEST_LIMIT: Duration = Duration::from_secs(600);

/// The cluster's stories take over six minutes while other parts keep two cores busy.
const SLOW_TEST_LIMIT: Duration = Duration::from_secs(1_800);

/// With KIMBERLITE_LONG, a test runs up to 100 times as many cases.
const LONG_TEST_LIMIT: Duration = Duration::from_secs(3_600);

/// Tests that take longer are reported, and still pass.
const SLOW: Duration = Duration::from_secs(10);

/// An unmarked test that needs more CPU time in the part `rust` is reported, and still passes.
const CPU_BUDGET: Duration = Duration::from_secs(2);

/// Begins the line that reports such a test.
pub const OVER_BUDGET: &str = "over budget: ";

/// The test programs that compile first, because they do not need SQLite.
const FIRST: [&str; 2] = ["--test", "wire"];

/// The test programs whose long runs take more time than optimizing them.
const OPTIMIZED: [&str; 5] =
    ["--profile=long", "--test=backup", "--test=engine", "--test=log", "--test=simulation"];

/// These test programs copy simulated disks thousands of times, and measure no resident memory.
const COPY_DISKS: [&str; 4] = ["backup", "engine", "log", "simulation"];

/// Makes glibc reuse large blocks, instead of returning them and faulting their pages in again.
const REUSE_MEMORY: [(&str, &str); 3] = [
    ("MALLOC_MMAP_THRESHOLD_", "33554432"),
    ("MALLOC_TOP_PAD_", "16777216"),
    ("MALLOC_TRIM_THRESHOLD_", "268435456"),
];

/// This test is for users of plain `cargo test`; the part `c` runs the same programs.
const C_TESTS: &str = "c_tests_pass";

/// A compiled test program.
pub struct Suite {
    name: String,
    command: Command,
    /// The time limit of each test.
    limit: Duration,
    cpu_budget: Duration,
    slow_tests: Vec<SlowTest>,
}

/// A test of a [`Suite`].
struct Test<'a> {
    suite: &'a Suite,
    name: String,
}

impl Test<'_> {
    fn label(&self) -> String {
        format!("{} {}", self.suite.name, self.name)
    }

    fn is_slow(&self) -> bool {
        self.suite.slow_tests.iter().any(|marked| marked.is(&self.name))
    }
}

/// The workspace's tests and doctests, except the slow tests.
pub fn test(root: &Path) -> Result<(), String> {
    let run_quick = |suites: &mut [Suite]| {
        suites.iter_mut().for_each(|suite| suite.cpu_budget = CPU_BUDGET);
        let mut tests = list(suites, &["--skip", C_TESTS])?;
        tests.retain(|test| !test.is_slow());
        run_listed(tests, false)
    };
    let mut first = build(root, &FIRST)?;
    let first_result = run_quick(&mut first);
    // Other parts wait for these, and can run while the remaining tests compile.
    native::build_all(root)?;
    let mut others = build(root, &["--tests"])?;
    others.retain(|suite| first.iter().all(|done| done.name != suite.name));
    let result = run_quick(&mut others);
    let doctests = cargo(root, words!("test --quiet --workspace --locked --no-fail-fast --doc"));
    first_result.and(result).and(process::run(doctests))
}

/// The tests that the part `rust` leaves out.
pub fn test_slow(root: &Path) -> Result<(), String> {
    native::build_all(root)?;
    let mut suites = build(root, &["--tests"])?;
    suites.iter_mut().for_each(|suite| suite.limit = SLOW_TEST_LIMIT);
    let mut tests = list(&suites, &[])?;
    tests.retain(Test::is_slow);
    let markers = suites.iter().flat_map(|suite| &suite.slow_tests);
    let unused = markers.filter(|marked| !tests.iter().any(|test| marked.is(&test.name)));
    let unused = Vec::from_iter(unused.map(SlowTest::label));
    // Other systems do not compile every test.
    if cfg!(target_os = "linux") && !unused.is_empty() {
        return Err(format!("`{}` marks no test: {}", slow::MARKER, unused.join(", ")));
    }
    run_listed(tests, false)
}

/// All tests, with the larger inputs and additional seeds that KIMBERLITE_LONG selects.
pub fn test_long(root: &Path) -> Result<(), String> {
    let mut suites = build(root, &["--tests"])?;
    let optimized = build(root, &OPTIMIZED)?;
    suites.retain(|suite| optimized.iter().all(|other| other.name != suite.name));
    suites.extend(optimized);
    for suite in &mut suites {
        suite.command.env("KIMBERLITE_LONG", "1");
        suite.limit = LONG_TEST_LIMIT;
    }
    run(&suites, &["--skip", C_TESTS])
}

/// Compiles these targets as tests, by default in the shared development build.
pub fn build(root: &Path, targets: &[&str]) -> Result<Vec<Suite>, String> {
    compile(&mut cargo(root, words!("test --workspace --locked {targets...}")), |program| {
        Ok(Command::new(program))
    })
}

/// Compiles what a `cargo test` command selects. `start` returns the command for a test program.
pub fn compile(
    cargo: &mut Command,
    start: impl Fn(&Path) -> Result<Command, String>,
) -> Result<Vec<Suite>, String> {
    cargo.args(["--no-run", "--message-format=json-render-diagnostics"]);
    let (succeeded, messages) = process::output(cargo)?;
    if !succeeded {
        return Err(format!("{} failed", shown(cargo)));
    }
    let mut suites = Vec::new();
    for message in messages.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok()) {
        let path = |key: &str| message[key].as_str().map(PathBuf::from);
        if let (Some(program), Some(mut package)) = (path("executable"), path("manifest_path"))
            && message["profile"]["test"] == true
        {
            package.pop();
            let mut command = start(&program)?;
            command.current_dir(&package).env("CARGO_MANIFEST_DIR", &package);
            // Every run tests the same cases. Plain `cargo test` picks new ones each time.
            let seed = std::env::var_os("PROPTEST_RNG_SEED").unwrap_or_else(|| "1".into());
            command.env("PROPTEST_RNG_SEED", seed);
            let target = &message["target"];
            let kind = if target["kind"][0] == "test" { target["name"].as_str() } else { None };
            if kind.is_some_and(|name| COPY_DISKS.contains(&name)) {
                command.envs(REUSE_MEMORY);
            }
            let package = package.file_name().unwrap_or_default().display();
            let name = format!("{package}/{}", kind.unwrap_or("src"));
            let slow_tests = slow::find(target["src_path"].as_str().unwrap_or_default().as_ref())?;
            let (limit, cpu_budget) = (TEST_LIMIT, Duration::MAX);
            suites.push(Suite { name, command, limit, cpu_budget, slow_tests });
        }
    }
    suites.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(suites)
}

/// Runs the tests that `filter`, a list of libtest arguments, selects.
pub fn run(suites: &[Suite], filter: &[&str]) -> Result<(), String> {
    run_listed(list(suites, filter)?, filter.contains(&"--include-ignored"))
}

/// Suites take turns, so that tests that wait for timers overlap with tests that compute.
fn list<'a>(suites: &'a [Suite], filter: &[&str]) -> Result<Vec<Test<'a>>, String> {
    let mut tests = Vec::new();
    for suite in suites {
        let listed = quiet(again(&suite.command).args(["--list", "--format=terse"]).args(filter))?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test { suite, name: name.into() }).enumerate());
    }
    tests.sort_by_key(|(turn, _)| *turn);
    Ok(tests.into_iter().map(|(_, test)| test).collect())
}

fn run_listed(tests: Vec<Test<'_>>, include_ignored: bool) -> Result<(), String> {
    if tests.is_empty() {
        return Err("no Rust test was found".into());
    }
    let mut progress = HashMap::<&str, (usize, Counts)>::new();
    tests.iter().for_each(|test| progress.entry(&test.suite.name).or_default().0 += 1);
    let progress = Mutex::new(progress);
    // Many tests wait for the disk or a timer.
    let failures = in_parallel(2 * process::cores(), tests.iter(), |test| {
        let Suite { name, command, .. } = test.suite;
        let (label, mut command) = (test.label(), again(command));
        command.args(["--exact", &test.name]).args(include_ignored.then_some("--include-ignored"));
        let counts = run_one(&label, &mut command, test.suite);
        let mut progress = process::lock(&progress);
        let (left, sum) = progress.entry(name).or_default();
        *sum += counts;
        *left -= 1;
        if *left == 0 {
            println!("{name}: {sum}");
        }
        (counts.failed > 0).then_some(label)
    });
    let failures: Vec<String> = failures.into_iter().flatten().collect();
    if failures.is_empty() { Ok(()) } else { Err(format!("failed: {}", failures.join(", "))) }
}

fn run_one(label: &str, test: &mut Command, suite: &Suite) -> Counts {
    let start = Instant::now();
    let (result, cpu) = metered(test.args(["--nocapture", "--color=never"]), suite.limit);
    let (seconds, cpu_seconds) = (start.elapsed().as_secs(), cpu.as_secs_f64());
    if cpu > suite.cpu_budget {
        let marker = slow::MARKER;
        println!("{OVER_BUDGET}{label} used {cpu_seconds:.1} s of CPU time; mark it `{marker}`");
    } else if start.elapsed() > SLOW {
        println!("slow: {label} took {seconds} s, and {cpu_seconds:.0} s of CPU time");
    }
    let summary = |output: String| {
        let counts = output.lines().rev().find_map(Counts::parse);
        counts.ok_or_else(|| format!("the process exited before the test finished\n{output}"))
    };
    result.and_then(summary).unwrap_or_else(|error| {
        // The suite's summary counts this test.
        let lines: Vec<&str> = error.lines().filter(|l| !l.starts_with("test result:")).collect();
        println!("FAILED: {label}\n{}", lines.join("\n"));
        Counts { failed: 1, ..Counts::default() }
    })
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// A test that fails, crashes or exits early is named, and one that passes is not.
    #[test]
    fn names_every_kind_of_failure() {
        let script = r#"case "$1 $2" in
            --list*) printf '%s: test\n' passes fails crashes exits ;;
            *passes) echo 'test result: ok. 1 passed; 0 failed' ;;
            *fails) exit 101 ;;
            *crashes) kill -KILL $$ ;;
        esac"#;
        let command = process::command("sh", ["-c", script, "sh"]);
        let (limit, cpu_budget) = (TEST_LIMIT, CPU_BUDGET);
        let suite = Suite { name: "a".into(), command, limit, cpu_budget, slow_tests: vec![] };
        assert_eq!(run(&[suite], &[]).unwrap_err(), "failed: a fails, a crashes, a exits");
        assert!(run(&[], &[]).is_err());
    }
}
