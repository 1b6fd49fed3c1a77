//! Runs the simulation of clusters over many seeds, and on code with planted faults.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::files;
use crate::process::{cargo, output, target, words};

const TEST: &str = "clusters_keep_their_promises";
const SEEDS_AT_A_TIME: u64 = 200;

/// A fault that the simulation must find: a file in reliability/planted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PlantedFault {
    file: PathBuf,
    /// Occurs once in the file.
    find: String,
    replace: String,
    /// The simulation's report must contain one of these.
    reports: Vec<String>,
}

impl PlantedFault {
    fn read(path: &Path) -> Result<PlantedFault, String> {
        toml::from_str(&files::read(path)?).map_err(|e| format!("{}: {e}", path.display()))
    }

    /// The text of its file with the fault in it.
    fn planted(&self, root: &Path) -> Result<String, String> {
        let (text, file) = (files::read(&root.join(&self.file))?, self.file.display());
        match text.matches(&self.find).count() {
            1 => Ok(text.replace(&self.find, &self.replace)),
            count => Err(format!(
                "{file} has {:?} {count} times, not once; update its fault in reliability/planted",
                self.find
            )),
        }
    }
}

fn command(root: &Path, first: u64, seeds: u64) -> Command {
    let test = words!("test --locked --profile fast -p kimberlite-cluster --test simulation");
    let mut command = cargo(root, test);
    command.args(["--", "--exact", TEST, "--nocapture"]);
    command.env("KIMBERLITE_SEED", first.to_string()).env("KIMBERLITE_ROUNDS", seeds.to_string());
    command
}

/// Runs seeds one after the other, optimised, until one fails.
pub fn simulate(root: &Path, first: u64, seeds: u64) -> Result<(), String> {
    super::run(command(root, first, seeds))
}

/// Plants each fault whose name contains `only` in a copy of the sources. One of the first `seeds`
/// must find it.
pub fn find_planted(root: &Path, only: &str, seeds: u64) -> Result<(), String> {
    let folder = target(root).join("planted");
    let (copy, name) = (folder.join("sources"), |path: &Path| path.file_stem().map(PathBuf::from));
    let faults = files::inside(&root.join("reliability/planted"), ".toml")?;
    let faults = faults.iter().filter_map(|path| Some((path, name(path)?.display().to_string())));
    let faults: Vec<_> = faults.filter(|(_, name)| name.contains(only)).collect();
    if faults.is_empty() {
        return Err(format!("no fault in reliability/planted has {only:?} in its name"));
    }
    for (path, name) in faults {
        let fault = PlantedFault::read(path)?;
        copy_sources(root, &copy)?;
        files::write(&copy.join(&fault.file), &fault.planted(root)?)?;
        let report = seek(&fault, &copy, &folder.join("target"), seeds)?;
        let missed = || format!("{name}: {seeds} seeds did not find the fault");
        println!("{name}: {}", report.ok_or_else(missed)?);
    }
    Ok(())
}

/// The first seed that reports the fault, with the report. Other failures may be its effects too,
/// but do not show that the check for it works.
fn seek(
    fault: &PlantedFault,
    copy: &Path,
    target: &Path,
    seeds: u64,
) -> Result<Option<String>, String> {
    for done in (0..seeds).step_by(SEEDS_AT_A_TIME as usize) {
        let mut simulation = command(copy, done + 1, SEEDS_AT_A_TIME.min(seeds - done));
        // Cargo would take the copy's crates for the real ones in a folder that they share.
        simulation.env("CARGO_TARGET_DIR", target).env("RUST_BACKTRACE", "0");
        let (_, text) = output(simulation.env("KIMBERLITE_KEEP_GOING", "1"))?;
        if !text.contains(TEST) {
            return Err(format!("{} does not build with its fault", fault.file.display()));
        }
        let mut lines = text.lines();
        let report = lines.find(|line| fault.reports.iter().any(|part| line.contains(part)));
        let seed = lines.find_map(|line| line.strip_prefix("seed ")?.split(' ').next());
        if let Some((report, seed)) = report.zip(seed) {
            return Ok(Some(format!("seed {seed} finds it: {report}")));
        }
    }
    Ok(None)
}

/// Leaves files alone that are the same already, so that Cargo builds only what has changed.
fn copy_sources(root: &Path, copy: &Path) -> Result<(), String> {
    let sources = files::below(root, "", &["target", "node_modules"]);
    for source in sources.iter().filter(|source| !source.starts_with(target(root))) {
        let copied = copy.join(source.strip_prefix(root).unwrap_or(source));
        if std::fs::read(source).ok() != std::fs::read(&copied).ok() {
            files::copy(source, &copied)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change of the code cannot leave a fault without its place.
    #[test]
    fn every_fault_can_be_planted() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let faults = files::inside(&root.join("reliability/planted"), ".toml").unwrap();
        assert!(faults.len() >= 4);
        for path in faults {
            PlantedFault::read(&path).unwrap().planted(&root).unwrap();
        }
    }
}
