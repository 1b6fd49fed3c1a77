//! Starts the servers and the drivers, runs the scenarios in each SDK, and reports the results.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use super::driver::Driver;
use super::file::Backend;
use super::interpreter::{self, Counts, SIGNING_KEY, Servers};
use super::runners::Sdk;
use super::values::{fixture, tenant};
use super::{Case, Plan, Selection};
use crate::cluster::TestCluster;
use crate::server::{Server, Setup, Token};
use crate::{native, process};

/// A tenant that no scenario uses; the token `stranger` belongs to it.
const STRANGERS_TENANT: u64 = 1;

/// The time limit for a driver's response. It exceeds the timeout of every call.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(180);

/// After this many crashes or timeouts of its driver, an SDK's remaining scenarios do not run.
const MAX_BREAKDOWNS: u32 = 5;

/// What to run.
#[derive(Default, clap::Args)]
pub struct ScenarioOptions {
    /// Scenarios to run instead of test-fixtures/scenarios.yaml, on all of their backends.
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Make each expectation false once, in the first SDK; every such scenario must fail.
    #[arg(long)]
    pub mutate: bool,
    /// Run the scenarios of this SDK only; may be repeated.
    #[arg(long = "sdk")]
    pub sdks: Vec<Sdk>,
}

/// One SDK's counts by backend.
type Report = BTreeMap<String, Counts>;

/// Runs the scenarios, prints the table and fails on any failure.
pub fn run(root: &Path, options: &ScenarioOptions, selection: Selection) -> Result<(), String> {
    let selection = match selection {
        _ if options.mutate => Selection::Mutants,
        Selection::Standalone if options.file.is_some() => Selection::All,
        selection => selection,
    };
    let plan = Plan::load(root, options.file.as_deref(), selection)?;
    let sdks = process::or_all(&options.sdks);
    // Mutants test the interpreter, which all SDKs share.
    let sdks = if selection == Selection::Mutants { &sdks[..1] } else { sdks };
    // Drivers share build directories, so one is built at a time. They run concurrently, because
    // they mostly wait for elections.
    let commands = sdks.iter().map(|&sdk| (sdk, sdk.scenario_runner(root)));
    let results = process::in_parallel(process::cores() + 2, commands, |(sdk, command)| {
        let mut report = Report::new();
        let result = command.and_then(|command| {
            let driver = Driver::new(command, sdk.rounds_integers(), RESPONSE_TIMEOUT);
            run_sdk(root, &plan, sdk, driver, &mut report)
        });
        (report, result)
    });
    println!("SDK            backend              executed   steps  checks  failed");
    let mut errors = Vec::new();
    for (sdk, (report, result)) in sdks.iter().map(|sdk| sdk.name()).zip(results) {
        for (backend, Counts { executed, steps, checks, failed }) in report {
            println!("{sdk:14} {backend:19} {executed:>9} {steps:>7} {checks:>7} {failed:>7}");
        }
        errors.extend(result.err().map(|error| format!("{sdk}: {error}")));
    }
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

/// Runs one SDK's scenarios against its own servers.
fn run_sdk(
    root: &Path,
    plan: &Plan,
    sdk: Sdk,
    mut driver: Driver,
    report: &mut Report,
) -> Result<(), String> {
    let name = sdk.name();
    println!("--- {name}");
    let program = native::build_server(root)?;
    let folder = process::target(root).join("scenarios").join(&name);
    let mut cases = plan.cases();
    cases.retain(|case| case.runs_in(sdk));
    // Unoptimized members use much CPU time even when idle, so they start only when needed.
    cases.sort_by_key(|case| case.backend == Backend::Cluster);
    let tenants = |backend: Backend| {
        let cases = cases.iter().filter(|case| case.backend == backend);
        cases.flat_map(|case| [1, 2].map(|number| tenant(case.index, number))).collect()
    };
    let single = setup(tenants(Backend::Server), None);
    let is_needed = !single.tenants.is_empty();
    let server = is_needed.then(|| Server::start(&program, &folder, &single)).transpose()?;
    let address = server.as_ref().map(|server| server.address.clone()).unwrap_or_default();
    let tokens = single.tokens.into_iter().map(|t| (t.name.to_string(), t.text)).collect();
    let mut servers = Servers { address, tokens, cluster: None };
    for case in &cases {
        if case.backend == Backend::Cluster && servers.cluster.is_none() {
            let members = setup(tenants(Backend::Cluster), Some(folder.clone()));
            servers.cluster = Some(TestCluster::start(&program, &folder, &members)?);
        }
        let counts = report.entry(case.label()).or_default();
        counts.executed += 1;
        let outcome = interpreter::run(case, &plan.names, &servers, &mut driver, counts);
        if let Err(error) = verdict(case, outcome) {
            counts.failed += 1;
            println!("FAIL {} {}: {error} ({name})", case.label(), case.scenario.name);
        }
        if driver.breakdowns >= MAX_BREAKDOWNS {
            return Err("the driver failed repeatedly; see the FAIL lines above".into());
        }
    }
    let failed: u64 = report.values().map(|counts| counts.failed).sum();
    let part = if plan.selection == Selection::Mutants { "mutants" } else { "scenarios" };
    println!("{part}/{name}: {} passed, {failed} failed", cases.len() as u64 - failed);
    if failed > 0 {
        return Err("see its FAIL lines above".into());
    }
    driver.finish()?;
    servers.cluster.as_ref().map_or(Ok(()), TestCluster::check)
}

/// A mutant passes if it fails at its false expectation.
fn verdict(case: &Case<'_>, outcome: Result<(), String>) -> Result<(), String> {
    let Some((index, key)) = case.mutant else { return outcome };
    let place = format!("step {} {}: {key} ", index + 1, case.scenario.steps[index].shape.name);
    match outcome {
        Ok(()) => Err(format!("{place}is false, but the scenario passes")),
        Err(error) if error.starts_with(&place) => Ok(()),
        Err(error) => Err(error),
    }
}

fn setup(tenants: Vec<u64>, data_dir: Option<PathBuf>) -> Setup {
    let token = |name: &'static str, role: &'static str, tenants: Option<Vec<u64>>| Token {
        name,
        text: format!("scenario-token-{name}"),
        role,
        tenants,
        require_actor: false,
        allow_removal: false,
    };
    let tokens = vec![
        Token { allow_removal: true, ..token("admin", "admin", None) },
        token("operator", "admin", None),
        token("writer", "writer", Some(tenants.clone())),
        token("reader", "reader", Some(tenants.clone())),
        Token { require_actor: true, ..token("service", "writer", Some(tenants.clone())) },
        token("auditor", "auditor", Some(tenants.clone())),
        token("stranger", "writer", Some(vec![STRANGERS_TENANT])),
    ];
    let settings = vec![
        ("signing", json!({ "key_file": fixture(SIGNING_KEY) })),
        ("removal", json!({ "enabled": true })),
    ];
    Setup { tokens, tenants, data_dir, certificate: None, settings }
}
