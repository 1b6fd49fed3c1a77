//! `cargo xtask test`: selects the parts, runs those whose tools are installed, and summarizes.

mod alerts;
mod cycles;
mod deny;
mod http;
mod line_length;
mod oidc;
mod parts;
mod postgresql;
mod proofs;
mod schedule;
mod setup;
mod vault;
mod workflows;

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::{Duration, Instant};

use self::parts::{PARTS, Part, Tier};
use self::schedule::{Outcome, clock};
use crate::counts::Counts;
use crate::needs::{self, Need};
use crate::process::{cmd, cores, cpu_time, or_all, target};
use crate::scenario::run::ScenarioOptions;
use crate::scenario::runners::Sdk;
use crate::{files, once};

/// The command-line options.
#[derive(Default, clap::Args)]
#[command(after_help = parts::help())]
pub struct Options {
    /// The parts to run instead of the default tests.
    #[arg(value_parser = parts::named)]
    parts: Vec<&'static Part>,
    /// Run every part except `spark` and `platforms`. With a language, run all of its parts.
    #[arg(long)]
    all: bool,
    /// Run the checks that CI adds to the default tests.
    #[arg(long, conflicts_with_all = ["all", "parts"])]
    checks: bool,
    /// Print the names of the parts that only --all runs, and exit.
    #[arg(long, exclusive = true)]
    list_long: bool,
    #[command(flatten)]
    tools: ToolOptions,
    /// How many parts run at a time; by default one more than the cores, up to 6. With 1,
    /// their full output is shown.
    #[arg(long, short)]
    jobs: Option<NonZeroUsize>,
    #[command(flatten)]
    scenarios: ScenarioOptions,
    /// Selects the parts of `cargo xtask check`.
    #[arg(skip)]
    text_only: bool,
    /// Run the parts in this process. The scheduler starts each part with this flag.
    #[arg(long, hide = true)]
    in_process: bool,
}

/// What to do about missing tools.
#[derive(Clone, Copy, Default, clap::Args)]
pub struct ToolOptions {
    /// Fail if a tool is missing, instead of skipping the parts that need it.
    #[arg(long)]
    no_skip: bool,
    /// Install missing system packages with apt-get first; needs root.
    #[arg(long)]
    install: bool,
}

impl Options {
    fn selects(&self, part: &Part) -> bool {
        let language = part.name.split('-').next().filter(|_| self.all);
        match &self.parts[..] {
            [] if self.all => part.tier != Tier::Manual,
            [] if self.text_only => part.tier == Tier::Text,
            [] if self.checks => part.tier == Tier::Check,
            [] => part.tier == Tier::Default,
            named => named.iter().any(|it| it.name == part.name || Some(it.name) == language),
        }
    }
}

/// `cargo xtask check`: runs the parts that only read text.
pub fn check(root: &Path, tools: ToolOptions) -> Result<(), String> {
    run(root, &Options { text_only: true, tools, ..Options::default() })
}

/// Runs the selected parts and ends with a table of the results.
pub fn run(root: &Path, options: &Options) -> Result<(), String> {
    if options.list_long {
        PARTS.iter().filter(|part| part.tier == Tier::Long).for_each(|p| println!("{}", p.name));
        return Ok(());
    }
    if options.in_process {
        options.parts.iter().try_for_each(|part| part.run(root, &options.scenarios))?;
        if let Some(cpu) = cpu_time(std::process::id()) {
            println!("CPU time: {}", clock(cpu));
        }
        return Ok(());
    }
    let start = Instant::now();
    let mut parts: Vec<&Part> = PARTS.iter().filter(|part| options.selects(part)).collect();
    let has_scenarios = parts.iter().any(|part| part.runs_scenarios());
    let mut sdks = if has_scenarios { or_all(&options.scenarios.sdks).to_vec() } else { vec![] };
    if options.tools.install {
        let runners = sdks.iter().flat_map(|&sdk| setup::of_runner(sdk));
        needs::install(root, parts.iter().flat_map(|part| part.needs()).chain(runners))?;
    }
    let skipped = remove_unavailable(options, &mut parts, &mut sdks)?;
    let logs = target(root).join("test-logs");
    files::create(&logs)?;
    println!("The full output of each part is in {}", logs.display());
    let program = std::env::current_exe().map_err(|e| format!("xtask: {e}"))?;
    let arguments = scenario_arguments(&options.scenarios, &sdks);
    let commands = parts.iter().map(|&part| {
        let name = part.name;
        let mut command = cmd!("{program} test --in-process {name}");
        once::share_with(command.args(arguments.iter().filter(|_| part.runs_scenarios())));
        (part, command)
    });
    let jobs = options.jobs.map_or((cores() + 1).min(6), NonZeroUsize::get).min(parts.len());
    let mut outcomes = schedule::run(commands.collect(), jobs, &logs);
    outcomes.sort_by_key(|outcome| parts.iter().position(|part| part.name == outcome.part.name));
    print!("{}", summary(&outcomes, &skipped, start.elapsed()));
    if parts.iter().all(|part| part.tier == Tier::Default) {
        println!("CI also runs `cargo xtask check` and `cargo xtask test --checks`.");
    }
    let failed: Vec<&str> = outcomes.iter().filter(|o| !o.passed).map(|o| o.part.name).collect();
    match &failed[..] {
        [] => Ok(()),
        _ => Err(format!("tests failed; to run them again: cargo xtask test {}", failed.join(" "))),
    }
}

/// Removes the parts and scenario runners that lack a tool, and says how to enable each. Whatever
/// was requested by name must be available.
fn remove_unavailable(
    options: &Options,
    parts: &mut Vec<&Part>,
    sdks: &mut Vec<Sdk>,
) -> Result<Vec<String>, String> {
    let (mut skipped, mut is_error) = (Vec::new(), false);
    let mut is_available = |name: &str, needs: Vec<&Need>, is_named: bool| {
        let Some(advice) = needs::advice(needs) else { return true };
        skipped.push(format!("{name} {advice}"));
        is_error |= is_named || options.tools.no_skip;
        false
    };
    parts.retain(|part| is_available(part.name, part.needs(), !options.parts.is_empty()));
    sdks.retain(|&sdk| {
        let name = format!("scenarios --sdk {}", sdk.name());
        is_available(&name, setup::of_runner(sdk), !options.scenarios.sdks.is_empty())
    });
    if is_error || parts.is_empty() { Err(skipped.join("\n")) } else { Ok(skipped) }
}

fn scenario_arguments(options: &ScenarioOptions, sdks: &[Sdk]) -> Vec<OsString> {
    let sdks = sdks.iter().map(|sdk| format!("--sdk={}", sdk.name()).into());
    let file = options.file.iter().flat_map(|file| ["--file".into(), file.into()]);
    sdks.chain(file).chain(options.mutate.then(|| "--mutate".into())).collect()
}

fn summary(outcomes: &[Outcome], skipped: &[String], time: Duration) -> String {
    let mut text = String::from("\npart                  passed  failed skipped    time\n");
    let mut total = Counts::default();
    for Outcome { part, counts, time, passed, log } in outcomes {
        let numbers = [counts.passed, counts.failed, counts.skipped].map(|n| format!("{n:8}"));
        let numbers = if *counts == Counts::default() { String::new() } else { numbers.concat() };
        let result = if *passed { "ok".into() } else { format!("FAILED, see {}", log.display()) };
        text += &format!("{:20}{numbers:24}{:>8}  {result}\n", part.name, clock(*time));
        total += *counts;
    }
    text.extend(skipped.iter().map(|line| format!("skipped: {line}\n")));
    let failed = outcomes.iter().filter(|outcome| !outcome.passed).count();
    let (parts, time) = (outcomes.len(), clock(time));
    text + &format!("\n{} of {parts} parts succeeded in {time}\ntests: {total}\n", parts - failed)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    fn options(line: &str) -> Options {
        Line::parse_from(line.split(' ')).options
    }

    fn selected(line: &str) -> Vec<&'static str> {
        PARTS.iter().filter(|part| options(line).selects(part)).map(|part| part.name).collect()
    }

    /// `--all` leaves out only the manual parts, and extends a language to its other parts.
    #[test]
    fn selects_parts() {
        let all = selected("test --all");
        let omitted = PARTS.iter().map(|part| part.name).filter(|name| !all.contains(name));
        assert_eq!(Vec::from_iter(omitted), ["spark", "platforms"]);
        assert_eq!(selected("test go"), ["go"]);
        assert_eq!(selected("test go --all"), ["go-format", "go", "go-lint", "go-race"]);
        assert!(selected("test").contains(&"rust") && !selected("test").contains(&"clippy"));
        assert!(selected("test --checks").contains(&"schedules"));
    }

    /// A missing tool skips a part with advice, unless the part was named or skipping is forbidden.
    #[test]
    fn a_missing_tool_is_never_silent() {
        const ABSENT: &[Need] = &[needs::need("a tool", "its-package", || false)];
        let lacking = PARTS[0].needing(&[ABSENT]);
        let check =
            |line| remove_unavailable(&options(line), &mut vec![&lacking, &PARTS[0]], &mut vec![]);
        assert!(check("test").unwrap()[0].ends_with("sudo apt-get install its-package"));
        assert!(check("test --no-skip").unwrap_err().contains("a tool"));
        assert!(check("test rust").is_err());
    }
}
