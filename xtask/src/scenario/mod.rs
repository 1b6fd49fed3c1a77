//! The scenarios: reads, renders and mutates them, and runs every SDK's runner over them.

mod check;
pub mod file;
pub mod language;
mod mutate;
mod render;
mod report;
pub mod run;
pub mod runners;

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use check::Names;
use file::{Backend, Scenario};
use render::{Entry, ServerPlace};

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
            // A runner compares results in the same way on every backend, and a failing mutant
            // would leave a cluster's members down.
            Selection::Mutants => is_first && !is_cluster,
        }
    }
}

/// The scenarios of a file, and where to run them.
pub struct Plan {
    scenarios: Vec<Scenario>,
    selection: Selection,
}

impl Plan {
    /// Reads a file and checks every scenario of it; the project's own file where none is given.
    pub fn load(root: &Path, file: Option<&Path>, selection: Selection) -> Result<Plan, String> {
        let path = file.map_or_else(|| root.join(FILE), PathBuf::from);
        let scenarios = file::load(&path)?;
        let names = Names::of(&Contract::load(root)?);
        names.check(&scenarios).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok(Plan { scenarios, selection })
    }

    fn has_mutants(&self) -> bool {
        self.selection == Selection::Mutants
    }

    /// Every scenario on each of its selected backends.
    fn entries(&self) -> Vec<Entry<'_>> {
        let mut entries = Vec::new();
        for scenario in &self.scenarios {
            for (at, &backend) in scenario.backends.iter().enumerate() {
                if self.selection.includes(backend, at == 0) {
                    entries.push(Entry { scenario, backend, index: entries.len() as u64 });
                }
            }
        }
        entries
    }

    /// Tenants that the server has from the start.
    pub fn tenants(&self) -> Result<Vec<u64>, String> {
        let place =
            ServerPlace { address: "unknown:1".into(), tokens: Default::default(), cluster: None };
        let count = if self.has_mutants() {
            self.rendered(Some(&place))?.len()
        } else {
            self.entries().len()
        };
        Ok((0..count as u64).flat_map(render::tenants_of).collect())
    }

    /// Tenants that the cluster has from the start; none if no scenario needs it.
    pub fn cluster_tenants(&self) -> Vec<u64> {
        let entries = self.entries().into_iter().filter(|e| e.backend == Backend::Cluster);
        entries.flat_map(|entry| render::tenants_of(entry.index)).collect()
    }

    /// The scenarios of one pass of a runner: with a cluster only its own, with a server all
    /// others, and otherwise those for embedded databases.
    fn rendered(&self, server: Option<&ServerPlace>) -> Result<Vec<Json>, String> {
        let entries = self.entries();
        let entries = entries.iter().filter(|entry| match server {
            Some(place) => (entry.backend == Backend::Cluster) == place.cluster.is_some(),
            None => entry.backend == Backend::Embedded,
        });
        if !self.has_mutants() {
            return entries.map(|entry| entry.render(server)).collect();
        }
        let mut mutants = Vec::new();
        let mut misspelt = HashSet::new();
        for entry in entries {
            let rendered = entry.render(server)?;
            let own = |mutants: &Vec<Json>| {
                let index = mutants.len() as u64;
                Entry { scenario: entry.scenario, backend: entry.backend, index }.render(server)
            };
            for place in mutate::expectations(&rendered) {
                mutants.extend(mutate::mutant(&own(&mutants)?, &place));
            }
            for place in mutate::keys(&rendered) {
                // A runner looks at keys by their places, so that one mutant of each kind is
                // enough.
                if misspelt.insert(place.kind()) {
                    mutants.extend(mutate::misspelt(&own(&mutants)?, &place));
                }
            }
        }
        Ok(mutants)
    }
}

/// `cargo xtask scenarios OUT`: renders for a runner that is called by hand.
pub fn render_to(
    root: &Path,
    file: Option<&Path>,
    out: &Path,
    mutants: bool,
) -> Result<(), String> {
    let plan = Plan::load(root, file, if mutants { Selection::Mutants } else { Selection::All })?;
    let text = Json::from_iter([("scenarios", plan.rendered(None)?)]).to_string();
    std::fs::write(out, text).map_err(|e| format!("{}: {e}", out.display()))?;
    println!("wrote {} (embedded databases only: no server was started)", out.display());
    Ok(())
}
