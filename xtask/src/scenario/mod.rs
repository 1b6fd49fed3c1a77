//! Reads and interprets the scenarios. Each SDK has a driver that performs their calls.

mod check;
mod driver;
pub mod file;
mod interpreter;
pub mod language;
mod mutate;
mod request;
mod response;
pub mod run;
pub mod runners;
#[cfg(all(test, unix))]
mod tests;
mod values;

use std::path::{Path, PathBuf};

use check::Names;
use file::{Backend, Scenario};
use runners::{NameSupport, Sdk};

use crate::contract::Contract;

/// Where the scenarios are.
pub const FILE: &str = "test-fixtures/scenarios.yaml";

/// Which backends the scenarios run on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// Every backend that a scenario names.
    All,
    /// An embedded database and a single server.
    Standalone,
    /// A cluster.
    Cluster,
    /// The mutants of each scenario, on its first backend.
    Mutants,
}

impl Selection {
    fn includes(self, backend: Backend, is_first: bool) -> bool {
        let is_cluster = backend == Backend::Cluster;
        match self {
            Selection::All => true,
            Selection::Standalone => !is_cluster,
            Selection::Cluster => is_cluster,
            // Results are compared in the same way on every backend, and a failing mutant would
            // leave a cluster's members down.
            Selection::Mutants => is_first && !is_cluster,
        }
    }
}

/// One run of a scenario.
struct Case<'a> {
    scenario: &'a Scenario,
    backend: Backend,
    /// The position among all runs, which selects its tenants.
    index: u64,
    /// The step index and key of the expectation to falsify.
    mutant: Option<(usize, &'a str)>,
}

impl Case<'_> {
    fn uses(&self, operation: &str) -> bool {
        self.scenario.steps.iter().any(|step| step.shape.name == operation)
    }

    /// Whether a subscription has a condition that a KmbFilter cannot tell from an omitted one.
    fn has_empty_stream_filter(&self) -> bool {
        self.scenario.steps.iter().any(|step| {
            let classes = step.get("data_classes").and_then(|list| list.as_sequence());
            let is_empty = step.get("prefix").is_some_and(|prefix| prefix.as_str() == Some(""))
                || classes.is_some_and(|classes| classes.is_empty());
            is_empty && ["follow", "reader", "consume"].contains(&step.shape.name)
        })
    }

    /// The support for stream names that it needs.
    fn name_support(&self) -> NameSupport {
        let of = |step: &file::Step| {
            let required = &step.shape.arguments[..step.shape.required];
            let is_argument = required.iter().any(|(key, _)| step.names_stream(key));
            if step.names_stream("unchanged_streams") || step.names_stream("condition_streams") {
                NameSupport::Conditions
            } else if is_argument || step.names_stream("streams") {
                NameSupport::Arguments
            } else {
                NameSupport::Options
            }
        };
        self.scenario.steps.iter().map(of).max().unwrap_or(NameSupport::Options)
    }

    fn runs_in(&self, sdk: Sdk) -> bool {
        let is_native = self.backend == Backend::Embedded || self.uses("consume");
        (sdk.embeds() || !is_native)
            && (sdk.has_aggregates() || !self.uses("aggregate"))
            && (sdk != Sdk::C || !self.has_empty_stream_filter())
            && sdk.name_support() >= self.name_support()
    }

    /// The backend's name in reports. Scenarios that some SDKs skip are counted separately.
    fn label(&self) -> String {
        let group = [("consume", "/workers"), ("aggregate", "/aggregates")];
        let group = group.iter().filter(|(operation, _)| self.uses(operation));
        let names = (self.name_support() > NameSupport::Options).then_some("/names");
        let filters = self.has_empty_stream_filter().then_some("/filters");
        let groups = group.map(|(_, name)| *name).chain(names).chain(filters);
        [self.backend.name()].into_iter().chain(groups).collect()
    }
}

/// The scenarios of a file, and where to run them.
struct Plan {
    scenarios: Vec<Scenario>,
    selection: Selection,
    names: Names,
}

impl Plan {
    /// Reads a file and checks every scenario of it; the project's own file where none is given.
    fn load(root: &Path, file: Option<&Path>, selection: Selection) -> Result<Plan, String> {
        let path = file.map_or_else(|| root.join(FILE), PathBuf::from);
        let scenarios = file::load(&path)?;
        let names = Names::of(&Contract::load(root)?);
        names.check(&scenarios).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok(Plan { scenarios, selection, names })
    }

    /// Every scenario, or each of its mutants, on each of its selected backends.
    fn cases(&self) -> Vec<Case<'_>> {
        let mut cases = Vec::new();
        for scenario in &self.scenarios {
            let mutants = match self.selection {
                Selection::Mutants => mutate::expectations(scenario).map(Some).collect(),
                _ => vec![None],
            };
            for (at, &backend) in scenario.backends.iter().enumerate() {
                for &mutant in mutants.iter().filter(|_| self.selection.includes(backend, at == 0))
                {
                    cases.push(Case { scenario, backend, index: cases.len() as u64, mutant });
                }
            }
        }
        cases
    }
}
