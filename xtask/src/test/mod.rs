//! `cargo xtask test`: sets up what the tests need and runs them, part by part.

mod deny;
mod parts;
mod setup;
mod workflows;

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use crate::process::{cmd, or_all, shown, target};
use crate::{needs, scenario};

use parts::Part;

/// What the command line asks for.
#[derive(clap::Args)]
pub struct Options {
    /// The parts to run, in this order.
    parts: Vec<Part>,
    #[command(flatten)]
    scenarios: scenario::run::ScenarioOptions,
    /// Runs the parts in two halves at the same time, and prints the second's output last.
    #[arg(long)]
    halves: bool,
}

/// Runs the parts, all of them even where one fails, and ends with a table of what happened.
pub fn run(root: &Path, options: &Options) -> Result<(), String> {
    let mut parts = or_all(&options.parts).to_vec();
    // It takes hours and needs root, so it runs only when it is named.
    parts.retain(|part| *part != Part::Platforms || !options.parts.is_empty());
    let parts = &parts[..];
    let sdks = &options.scenarios.sdks;
    needs::install(root, parts.iter().flat_map(|&part| setup::needs(part, sdks)))?;
    if options.halves { run_halves(root, options, parts) } else { run_parts(root, options, parts) }
}

/// Runs half of the parts in a process beside the others. A compiler that links and a test that
/// waits leave a core idle, which the other half uses.
fn run_halves(root: &Path, options: &Options, parts: &[Part]) -> Result<(), String> {
    let (beside, first): (Vec<Part>, Vec<Part>) = parts.iter().partition(|part| part.runs_beside());
    if beside.is_empty() || first.is_empty() {
        return run_parts(root, options, parts);
    }
    let path = target(root).join("test-beside.txt");
    let failed = |e: std::io::Error| format!("{}: {e}", path.display());
    let log = File::create(&path).map_err(failed)?;
    let program = std::env::current_exe().map_err(|e| format!("xtask: {e}"))?;
    let mut other = cmd!("{program} test");
    other.args(beside.iter().map(|part| part.name())).stdin(Stdio::null());
    other.stdout(log.try_clone().map_err(failed)?).stderr(log);
    let mut running = other.spawn().map_err(|e| format!("{}: {e}", shown(&other)))?;
    let result = run_parts(root, options, &first);
    let status = running.wait().map_err(|e| format!("{}: {e}", shown(&other)))?;
    println!("\n=== meanwhile: {}", shown(&other));
    // As bytes: a test may print invalid UTF-8.
    std::io::copy(&mut File::open(&path).map_err(failed)?, &mut std::io::stdout())
        .map_err(failed)?;
    match (result, status.success()) {
        (result, true) => result,
        (Ok(()), false) => Err("the other half failed, see above".into()),
        (Err(error), false) => Err(format!("{error}\nand the other half failed, see above")),
    }
}

fn run_parts(root: &Path, options: &Options, parts: &[Part]) -> Result<(), String> {
    let mut table = String::from("\npart           seconds  result\n");
    let mut failed = Vec::new();
    let mut total = 0.0;
    for (i, part) in parts.iter().enumerate() {
        let (name, again) = (part.name(), part.again(&options.scenarios));
        println!("\n=== {}/{} {name}: {}", i + 1, parts.len(), part.about());
        let start = Instant::now();
        let result = part.run(root, &options.scenarios);
        let seconds = start.elapsed().as_secs_f64();
        match &result {
            Ok(()) => println!("=== {name} passed in {seconds:.0} s"),
            Err(error) => {
                eprintln!("{error}");
                println!("=== {name} FAILED after {seconds:.0} s; again: {again}");
                // Repeated at the end, because the failure may be thousands of lines above.
                failed.push(format!("{name}: {error}\n  again: {again}"));
            }
        }
        let word = if result.is_ok() { "passed" } else { "FAILED" };
        table += &format!("{name:13} {seconds:>8.0}  {word}\n");
        total += seconds;
    }
    println!("{table}{} parts in {total:.0} s, {} failed", parts.len(), failed.len());
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n")) }
}
