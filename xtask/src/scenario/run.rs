//! Runs every SDK's runner over the same scenarios and compares what they executed.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use serde_json::Value as Json;

use super::Plan;
use super::render::ServerPlace;
use super::report::{self, Report};
use super::runners::Sdk;
use crate::cluster::TestCluster;
use crate::native;
use crate::process;
use crate::server::{Server, Setup, Token};

/// A tenant that no scenario uses; the token `stranger` belongs to it.
const STRANGERS_TENANT: u64 = 1;

/// How long one runner may take for all scenarios; it needs some seconds.
const RUNNER_TIMEOUT: Duration = Duration::from_secs(600);

/// What to run.
#[derive(clap::Args)]
pub struct ScenarioOptions {
    /// Scenarios to run instead of test-fixtures/scenarios.yaml.
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Makes each expectation false once; every runner must fail.
    #[arg(long)]
    pub mutate: bool,
    /// Runs the scenarios of this SDK only; may be repeated.
    #[arg(long = "sdk")]
    pub sdks: Vec<Sdk>,
}

/// Runs the scenarios, prints the table and fails on any failure or difference.
pub fn run(root: &Path, options: &ScenarioOptions, mutate: bool) -> Result<(), String> {
    let plan = Plan::load(root, options.file.as_deref(), mutate)?;
    let server_program = native::build_server(root)?;
    let mut reports = Vec::new();
    let mut wrong = Vec::new();
    let (built, runners) = sync_channel(1);
    std::thread::scope(|scope| {
        // Compilers leave a core idle, and so do scenarios: the next runner is built beside them.
        scope.spawn(move || {
            for &sdk in process::or_all(&options.sdks) {
                let path = folder(root, sdk).join("scenarios.json");
                let runner = sdk.scenario_runner(root, &path);
                if built.send((sdk, path, runner)).is_err() {
                    break;
                }
            }
        });
        for (sdk, path, runner) in runners {
            let kind = if mutate { "mutated" } else { "all" };
            println!("--- {kind} scenarios, {}", sdk.name());
            let (place, _server) = prepare(&plan, &server_program, &folder(root, sdk))?;
            let mut json = plan.json(Some(&place))?;
            let backends = backends(&mut json, sdk);
            let (success, text) = run_one(&mut runner?, &path, &json, mutate)?;
            let report = Report::parse(&text);
            if mutate {
                wrong.extend(survivors(&sdk.name(), &json, &report));
            } else if !success || report.backends.values().any(|counts| counts.failed > 0) {
                wrong.push(format!("{}: see its FAIL lines above", sdk.name()));
            }
            if let Some(Err(error)) = place.cluster.as_ref().map(TestCluster::check) {
                wrong.push(format!("{}: {error}", sdk.name()));
            }
            for backend in report.missing(&backends) {
                let name = sdk.name();
                wrong.push(format!(
                    "{name}: it printed no line `scenarios {backend}: … executed, …`"
                ));
            }
            reports.push((sdk.name(), report));
        }
        Ok::<(), String>(())
    })?;
    print!("{}", report::table(&reports));
    wrong.extend(report::differences(&reports));
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
}

/// Where a runner's scenarios and its server's data lie.
fn folder(root: &Path, sdk: Sdk) -> PathBuf {
    process::target(root).join("scenarios").join(sdk.name())
}

/// Leaves out what an SDK cannot have, and returns the backends of what remains.
fn backends(json: &mut Json, sdk: Sdk) -> Vec<String> {
    let Some(scenarios) = json["scenarios"].as_array_mut() else { return Vec::new() };
    scenarios.retain(|scenario| sdk.embeds() || scenario["backend"] != "embedded");
    let backends = scenarios.iter().filter_map(|scenario| scenario["backend"].as_str());
    backends.map(String::from).collect::<BTreeSet<String>>().into_iter().collect()
}

/// Runs one runner; failures appear as they come, but those of mutants are what is wanted.
fn run_one(
    command: &mut Command,
    path: &Path,
    json: &Json,
    mutate: bool,
) -> Result<(bool, String), String> {
    std::fs::write(path, json.to_string()).map_err(|e| format!("{}: {e}", path.display()))?;
    let mut text = String::new();
    let success = process::lines(command, RUNNER_TIMEOUT, |line| {
        if !(mutate && line.starts_with("FAIL ")) {
            println!("{line}");
        }
        text.push_str(line);
        text.push('\n');
    })?;
    Ok((success, text))
}

/// A server and a cluster for this runner alone.
fn prepare(plan: &Plan, program: &Path, folder: &Path) -> Result<(ServerPlace, Server), String> {
    let single = setup(plan.tenants()?, None);
    let server = Server::start(program, folder, &single)?;
    let members = setup(plan.cluster_tenants(), Some(folder.into()));
    let is_needed = !members.tenants.is_empty();
    let cluster = is_needed.then(|| TestCluster::start(program, folder, &members)).transpose()?;
    let tokens = single.tokens.into_iter().map(|t| (t.name.to_string(), t.text)).collect();
    Ok((ServerPlace { address: server.address.clone(), tokens, cluster }, server))
}

fn setup(tenants: Vec<u64>, data_dir: Option<PathBuf>) -> Setup {
    let token = |name: &'static str, role: &'static str, tenants: Option<Vec<u64>>| Token {
        name,
        text: format!("scenario-token-{name}"),
        role,
        tenants,
        require_actor: false,
    };
    let tokens = vec![
        token("admin", "admin", None),
        token("writer", "writer", Some(tenants.clone())),
        token("reader", "reader", Some(tenants.clone())),
        Token { require_actor: true, ..token("service", "writer", Some(tenants.clone())) },
        token("auditor", "auditor", Some(tenants.clone())),
        token("stranger", "writer", Some(vec![STRANGERS_TENANT])),
    ];
    Setup { tokens, tenants, data_dir, certificate: None }
}

/// The mutants that a runner did not fail.
fn survivors(sdk: &str, json: &Json, report: &Report) -> Vec<String> {
    let mutants: HashSet<(String, String)> = json["scenarios"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|e| Some((e["backend"].as_str()?.to_string(), e["name"].as_str()?.to_string())))
        .collect();
    let mut alive: Vec<String> = mutants
        .difference(&report.failures)
        .map(|(backend, name)| format!("{sdk}: the mutant {name} ({backend}) passes"))
        .collect();
    alive.sort();
    let executed: u64 = report.backends.values().map(|counts| counts.executed).sum();
    if executed != mutants.len() as u64 {
        alive.push(format!("{sdk}: executed {executed} of {} mutants", mutants.len()));
    }
    alive
}
