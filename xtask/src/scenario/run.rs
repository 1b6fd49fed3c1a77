//! Runs every SDK's runner over the same scenarios and compares what they executed.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::render::{SIGNING_KEY, ServerPlace, fixture};
use super::report::{self, Report};
use super::runners::Sdk;
use super::{Plan, Selection};
use crate::cluster::TestCluster;
use crate::server::{Server, Setup, Token};
use crate::{files, native, process};

/// A tenant that no scenario uses; the token `stranger` belongs to it.
const STRANGERS_TENANT: u64 = 1;

/// How long one runner may take for all scenarios; it needs some seconds.
const RUNNER_TIMEOUT: Duration = Duration::from_secs(600);

/// What to run.
#[derive(clap::Args)]
pub struct ScenarioOptions {
    /// Scenarios to run instead of test-fixtures/scenarios.yaml, on all of their backends.
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Make each expectation false once; every runner must fail.
    #[arg(long)]
    pub mutate: bool,
    /// Run the scenarios of this SDK only; may be repeated.
    #[arg(long = "sdk")]
    pub sdks: Vec<Sdk>,
}

/// Runs the scenarios, prints the table and fails on any failure or difference.
pub fn run(root: &Path, options: &ScenarioOptions, selection: Selection) -> Result<(), String> {
    let selection = match selection {
        _ if options.mutate => Selection::Mutants,
        Selection::Standalone if options.file.is_some() => Selection::All,
        selection => selection,
    };
    let plan = Plan::load(root, options.file.as_deref(), selection)?;
    let sdks = process::or_all(&options.sdks);
    // Runners share build directories, so one is built at a time. They run concurrently, because
    // they mostly wait for elections.
    let runners = sdks.iter().map(|&sdk| (sdk, sdk.scenario_runner(root, &rendered(root, sdk))));
    let results = process::in_parallel(process::cores() + 2, runners, |(sdk, runner)| {
        run_sdk(root, &plan, sdk, &mut runner?)
    });
    let (mut reports, mut wrong) = (Vec::new(), Vec::new());
    for (sdk, result) in sdks.iter().zip(results) {
        let (report, errors) = result.unwrap_or_else(|error| (Report::default(), vec![error]));
        wrong.extend(errors.iter().map(|error| format!("{}: {error}", sdk.name())));
        reports.push((sdk.name(), report));
    }
    print!("{}", report::table(&reports));
    wrong.extend(report::differences(&reports));
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
}

/// Runs one SDK's runner against its own servers; returns its report and what went wrong.
fn run_sdk(
    root: &Path,
    plan: &Plan,
    sdk: Sdk,
    runner: &mut Command,
) -> Result<(Report, Vec<String>), String> {
    println!("--- {}", sdk.name());
    let (program, folder) = (native::build_server(root)?, folder(root, sdk));
    let (mut place, _server) = start_server(plan, &program, &folder)?;
    let (mut text, mut succeeded, mut scenarios) = (String::new(), true, Vec::new());
    let mut run_pass = |place: &ServerPlace| -> Result<(), String> {
        let mut selected = plan.rendered(Some(place))?;
        selected.iter_mut().for_each(label_workers);
        let is_native = |backend: &Json| backend == "embedded" || backend == "workers";
        selected.retain(|scenario| sdk.embeds() || !is_native(&scenario["backend"]));
        if selected.is_empty() {
            return Ok(());
        }
        scenarios.extend(selected.iter().filter_map(backend_and_name));
        let json = Json::from_iter([("scenarios", selected)]);
        files::write(&rendered(root, sdk), &json.to_string())?;
        succeeded &= process::lines(&mut *runner, RUNNER_TIMEOUT, |line| {
            // Mutants are meant to fail.
            let is_expected = plan.has_mutants() && line.starts_with("FAIL ");
            if !is_expected && !line.starts_with("scenarios ") {
                println!("{line} ({})", sdk.name());
            }
            text.extend([line, "\n"]);
        })?;
        Ok(())
    };
    run_pass(&place)?;
    // Unoptimized members use much CPU time even when idle, so they start only when needed.
    let members = setup(plan.cluster_tenants(), Some(folder.clone()));
    if !members.tenants.is_empty() {
        place.cluster = Some(TestCluster::start(&program, &folder, &members)?);
        run_pass(&place)?;
    }
    let report = Report::parse(&text);
    let executed: u64 = report.backends.values().map(|counts| counts.executed).sum();
    let failed: u64 = report.backends.values().map(|counts| counts.failed).sum();
    let passed = executed.saturating_sub(failed);
    let mut wrong = Vec::new();
    if plan.has_mutants() {
        println!("mutants/{}: {failed} passed, {passed} failed", sdk.name());
        wrong.extend(survivors(&scenarios, &report));
    } else {
        println!("scenarios/{}: {passed} passed, {failed} failed", sdk.name());
        wrong.extend((!succeeded || failed > 0).then(|| "see its FAIL lines above".into()));
    }
    wrong.extend(place.cluster.as_ref().and_then(|cluster| cluster.check().err()));
    let backends: BTreeSet<String> = scenarios.into_iter().map(|(backend, _)| backend).collect();
    let backends = Vec::from_iter(backends);
    let missing = report.missing(&backends).into_iter();
    wrong.extend(missing.map(|backend| format!("it printed no line `scenarios {backend}: …`")));
    Ok((report, wrong))
}

/// WebAssembly has no worker groups, so their server scenarios are counted as a separate backend.
fn label_workers(scenario: &mut Json) {
    let mut steps = scenario["steps"].as_array().into_iter().flatten();
    if steps.any(|step| step.get("consume").is_some()) && scenario["backend"] == "server" {
        scenario["backend"] = "workers".into();
    }
}

/// The file that a runner reads.
fn rendered(root: &Path, sdk: Sdk) -> PathBuf {
    folder(root, sdk).join("scenarios.json")
}

/// Where a runner's scenarios and its server's data lie.
fn folder(root: &Path, sdk: Sdk) -> PathBuf {
    process::target(root).join("scenarios").join(sdk.name())
}

fn backend_and_name(scenario: &Json) -> Option<(String, String)> {
    Some((scenario["backend"].as_str()?.into(), scenario["name"].as_str()?.into()))
}

/// A server for this runner alone.
fn start_server(
    plan: &Plan,
    program: &Path,
    folder: &Path,
) -> Result<(ServerPlace, Server), String> {
    let single = setup(plan.tenants()?, None);
    let server = Server::start(program, folder, &single)?;
    let tokens = single.tokens.into_iter().map(|t| (t.name.to_string(), t.text)).collect();
    Ok((ServerPlace { address: server.address.clone(), tokens, cluster: None }, server))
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

/// The mutants that a runner did not fail.
fn survivors(mutants: &[(String, String)], report: &Report) -> Vec<String> {
    let mutants: HashSet<(String, String)> = mutants.iter().cloned().collect();
    let mut alive: Vec<String> = mutants
        .difference(&report.failures)
        .map(|(backend, name)| format!("the mutant {name} ({backend}) passes"))
        .collect();
    alive.sort();
    let executed: u64 = report.backends.values().map(|counts| counts.executed).sum();
    if executed != mutants.len() as u64 {
        alive.push(format!("executed {executed} of {} mutants", mutants.len()));
    }
    alive
}
