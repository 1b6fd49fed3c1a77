//! Makes expectations false, one at a time, to show that the interpreter checks each of them.

use serde_json::{Value as Json, json};

use super::file::Scenario;
use super::language::Role;

/// Returns the step index and key of each expectation.
pub fn expectations(scenario: &Scenario) -> impl Iterator<Item = (usize, &str)> {
    scenario.steps.iter().enumerate().flat_map(|(index, step)| {
        let keys = step.keys.iter().map(|(key, _)| key.as_str());
        keys.filter(|key| !matches!(step.shape.role(key), Some(Role::Argument(_) | Role::Save)))
            .map(move |key| (index, key))
    })
}

/// Returns an expectation that a result cannot meet if it meets `expected`.
pub fn falsified(role: Role, expected: &Json) -> Json {
    match role {
        Role::Contains(_) if expected.is_string() => json!("\u{1}never in a string"),
        Role::Contains(_) | Role::AtLeast => json!(u64::MAX),
        _ => altered(expected),
    }
}

/// Returns a similar value. In a list, only the last element differs.
fn altered(value: &Json) -> Json {
    match value {
        Json::Null => json!(7),
        Json::Bool(b) => json!(!b),
        Json::Number(n) => json!(n.as_i64().unwrap_or(0) ^ 1),
        Json::String(text) => json!(format!("{text}00")),
        Json::Array(items) => match items.split_last() {
            None => json!([0]),
            Some((last, rest)) => rest.iter().cloned().chain([altered(last)]).collect(),
        },
        Json::Object(form) => form.iter().map(|(key, inner)| (key, altered(inner))).collect(),
    }
}
