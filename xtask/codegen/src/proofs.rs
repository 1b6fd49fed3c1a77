//! Every operation and every error is met by a test where the contract says so.

use std::collections::HashSet;
use std::path::Path;

use serde_yaml_ng::Value as Yaml;
use xtask::contract::{Contract, ErrorSpec};
use xtask::files;
use xtask::scenario::file;
use xtask::scenario::language::SHOWN_BY_ARGUMENT;

use super::spelling::error_in;

/// Fails where a proof is missing; prints proofs that wait for a cluster.
pub fn check(root: &Path, contract: &Contract) -> Result<(), String> {
    let scenarios = file::load(&root.join(xtask::scenario::FILE))?;
    let mut shown = HashSet::new();
    let mut expected = HashSet::new();
    for step in scenarios.iter().flat_map(|scenario| &scenario.steps) {
        shown.insert(step.shape.shows.to_string());
        for (name, argument, operation) in SHOWN_BY_ARGUMENT {
            if step.shape.name == *name && step.keys.iter().any(|(key, _)| key == argument) {
                shown.insert(operation.to_string());
            }
        }
        let error = step.keys.iter().find(|(key, _)| key == "expected_error");
        expected.extend(error.and_then(|(_, value)| Yaml::as_str(value)).map(String::from));
    }
    let c_files = [".c", ".h"]
        .into_iter()
        .flat_map(|end| files::below(&root.join("crates/kimberlite-ffi/tests"), end, &[]));
    let c_tests: Vec<String> =
        c_files.filter_map(|path| std::fs::read_to_string(path).ok()).collect();
    let rust_tests = rust_tests(root);
    let mut missing = Vec::new();
    for call in &contract.calls {
        let mut steps = scenarios.iter().flat_map(|scenario| &scenario.steps);
        let succeeds = |step: &file::Step| step.keys.iter().all(|(key, _)| key != "expected_error");
        if steps.any(|step| step.shape.name == call.name && succeeds(step)) {
            shown.extend(call.operations.iter().cloned());
        } else {
            missing.push(format!("call {}: it succeeds in no scenario", call.name));
        }
        for field in call.arguments.iter().chain(&call.options).filter(|f| f.kind == "stream") {
            let steps = scenarios.iter().flat_map(|scenario| &scenario.steps);
            let mut steps = steps.filter(|step| step.shape.name == call.name && succeeds(step));
            if !steps.any(|step| step.names_stream(&field.step_key)) {
                missing.push(format!("call {}: no scenario passes a stream's name", call.name));
            }
        }
    }
    for operation in contract.operations.iter().filter(|o| !shown.contains(&o.name)) {
        let (name, call) = (&operation.name, format!(".{}(", operation.name));
        if !operation.for_operators {
            missing.push(format!("operation {name}: no scenario shows it"));
        } else if !rust_tests.iter().any(|text| text.contains(&call)) {
            missing.push(format!("operation {name}: no Rust test calls it"));
        }
    }
    for ErrorSpec { name, proof, .. } in &contract.errors {
        let unnamed = |tests: &[String], language: &str| {
            let name = error_in(name, language);
            let named = tests.iter().any(|text| mentions(text, &name));
            (!named).then(|| format!("no {language} test names {name}"))
        };
        let wanted = match proof.as_str() {
            "scenario" if expected.contains(name) => None,
            "scenario" => Some(format!("no scenario has expected_error: {name}")),
            "c" => unnamed(&c_tests, "C"),
            "fault" => unnamed(&rust_tests, "Rust"),
            _ => {
                println!("pending: the proof of {name} in a cluster");
                None
            }
        };
        if let Some(wanted) = wanted {
            missing.push(format!("error {name}, whose proof is {proof:?}: {wanted}"));
        }
    }
    if missing.is_empty() {
        Ok(())
    } else {
        Err(format!("proofs are missing:\n  {}", missing.join("\n  ")))
    }
}

/// Whether the text names it, and not merely something longer.
fn mentions(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let next = text.get(at + name.len()..).and_then(|rest| rest.chars().next());
        !next.is_some_and(|c| c.is_alphanumeric() || c == '_')
    })
}

/// The tests of all crates: files below tests/, test modules, and what follows `#[cfg(test)]`.
fn rust_tests(root: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for path in files::below(&root.join("crates"), ".rs", &[]) {
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        let in_tests = path.components().any(|part| {
            let part = part.as_os_str();
            part == "tests" || part == "tests.rs"
        });
        if in_tests {
            found.push(text);
        } else if let Some((_, tests)) = text.split_once("#[cfg(test)]") {
            found.push(tests.to_string());
        }
    }
    found
}
