//! Reads and validates a file of scenarios.

use std::collections::HashSet;
use std::path::Path;

use serde::Deserialize;
use serde_yaml_ng::{Mapping, Value};

use super::language::Shape;
use crate::cluster::Action;

/// Where a scenario has its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Backend {
    Embedded,
    Server,
    Cluster,
}

impl Backend {
    pub const fn name(self) -> &'static str {
        match self {
            Backend::Embedded => "embedded",
            Backend::Server => "server",
            Backend::Cluster => "cluster",
        }
    }
}

/// A step: one operation with its keys, each of which the language knows.
pub struct Step {
    pub shape: &'static Shape,
    pub keys: Vec<(String, Value)>,
}

impl Step {
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.keys.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// Whether it passes a stream's name under this key, as `{name: NAME}`.
    pub fn names_stream(&self, key: &str) -> bool {
        let is_name = |value: &Value| value.get("name").is_some();
        let has_name = |list: &Value| list.as_sequence().is_some_and(|all| all.iter().any(is_name));
        self.get(key).is_some_and(|value| is_name(value) || has_name(value))
    }

    /// What a step `cluster` does; `None` for all others.
    pub fn action(&self) -> Result<Option<Action>, String> {
        match (self.shape.name, &self.keys[..]) {
            ("cluster", [(key, action)]) if key == "do" => {
                Action::deserialize(action).map(Some).map_err(|e| format!("cluster.do: {e}"))
            }
            ("cluster", _) => Err("cluster takes `do` and nothing else".into()),
            _ => Ok(None),
        }
    }
}

/// A scenario; setup and steps are one list.
pub struct Scenario {
    pub name: String,
    pub backends: Vec<Backend>,
    pub steps: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFile {
    scenarios: Vec<RawScenario>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawScenario {
    name: String,
    /// For readers only.
    #[serde(default)]
    #[serde(rename = "doc")]
    _doc: Option<String>,
    #[serde(default = "both")]
    backends: Vec<Backend>,
    #[serde(default)]
    setup: Vec<Mapping>,
    steps: Vec<Mapping>,
}

fn both() -> Vec<Backend> {
    vec![Backend::Embedded, Backend::Server]
}

/// Reads a file. The error names the scenario, the step and the key.
pub fn load(path: &Path) -> Result<Vec<Scenario>, String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
    parse(&text).map_err(|e| format!("{}: {e}", path.display()))
}

/// Parses the text of a file.
pub fn parse(text: &str) -> Result<Vec<Scenario>, String> {
    let file: RawFile = serde_yaml_ng::from_str(text).map_err(|e| e.to_string())?;
    let mut names = HashSet::new();
    let mut scenarios = Vec::new();
    for raw in file.scenarios {
        let name = raw.name;
        let fits = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if name.is_empty() || !name.chars().all(fits) {
            return Err(format!("scenario {name:?}: names are letters, digits and _"));
        }
        if !names.insert(name.clone()) {
            return Err(format!("scenario {name}: another one has the same name"));
        }
        if raw.backends.is_empty() || raw.steps.is_empty() {
            return Err(format!(
                "scenario {name}: it needs at least one entry in `backends` and one step"
            ));
        }
        let steps: Result<Vec<Step>, String> = raw
            .setup
            .into_iter()
            .chain(raw.steps)
            .enumerate()
            .map(|(i, step)| {
                parse_step(step, &raw.backends)
                    .map_err(|e| format!("scenario {name}, step {} (setup included): {e}", i + 1))
            })
            .collect();
        scenarios.push(Scenario { steps: steps?, name, backends: raw.backends });
    }
    if scenarios.is_empty() {
        return Err("the file holds no scenario".into());
    }
    Ok(scenarios)
}

pub fn parse_step(step: Mapping, backends: &[Backend]) -> Result<Step, String> {
    let mut entries = step.into_iter();
    let (Some((operation, keys)), None) = (entries.next(), entries.next()) else {
        return Err("a step is a map with one key, the operation".into());
    };
    let operation = operation.as_str().ok_or("the operation's name is not a text")?.to_string();
    let shape =
        Shape::find(&operation).ok_or_else(|| format!("unknown operation {operation:?}"))?;
    let keys = match keys {
        Value::Mapping(keys) => keys,
        Value::Null => Mapping::new(),
        _ => return Err(format!("{operation}: its value must be a map")),
    };
    let mut parsed = Vec::new();
    for (key, value) in keys {
        let key = key.as_str().ok_or_else(|| format!("{operation}: a key is not a text"))?;
        if shape.role(key).is_none() {
            return Err(format!("{operation}: unknown key {key:?}"));
        }
        parsed.push((key.to_string(), value));
    }
    let step = Step { shape, keys: parsed };
    if step.action()?.is_some() && backends != [Backend::Cluster] {
        return Err("cluster needs `backends: [cluster]`".into());
    }
    Ok(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shape that users are promised is accepted as it is.
    #[test]
    fn accepts_the_promised_shape() {
        let text = r#"
scenarios:
  - name: basic_append_read
    setup: [{create_stream: {name: test, data_class: NonPHI}}]
    steps: [{append: {stream: test, events: [event1, event2]}}, {read: {stream: test, from_offset: 0, expected_count: 2}}]
  - name: query_with_params
    setup: [{create_stream: {name: events, data_class: PHI}}, {append: {stream: events, events: [a, b, c]}}]
    steps: [{query: {sql: "SELECT COUNT(*) FROM events", expected_rows: 1}}]
"#;
        let scenarios = parse(text).unwrap();
        assert_eq!(scenarios.len(), 2);
        assert_eq!(scenarios[0].backends, [Backend::Embedded, Backend::Server]);
        assert_eq!(scenarios[1].steps.len(), 3);
    }

    /// A mistake is named with its scenario, step and key.
    #[test]
    fn names_mistakes() {
        let cases = [
            ("steps: [{apend: {}}]", "unknown operation \"apend\""),
            ("steps: [{append: {steam: x}}]", "unknown key \"steam\""),
            ("steps: [{append: {expected_rows: 1}}]", "unknown key \"expected_rows\""),
            ("steps: [{append: {}, read: {}}]", "one key"),
            ("steps: [{close: {}}, {read: 5}]", "step 2"),
            ("steps: []", "at least one"),
            ("backends: [window]\n    steps: [{close: {}}]", "window"),
            ("steps: [{read: {expected_count: 3, expected_count: 2}}]", "line 3"),
            ("steps: [{close: {}, close: {}}]", "line 3"),
            ("steps: [{close: {}}]\n    steps: [{close: {}}]", "duplicate field `steps`"),
            ("steps: [{append: {events: [{hex: \"00\", hex: \"01\"}]}}]", "line 3"),
            ("steps: [{cluster: {do: kill_leader}}]", "backends: [cluster]"),
            ("backends: [cluster]\n    steps: [{cluster: {do: kill}}]", "kill_leader"),
            ("backends: [cluster]\n    steps: [{cluster: {}}]", "takes `do`"),
            ("stepz: [{close: {}}]", "stepz"),
        ];
        for (text, wanted) in cases {
            let text = format!("scenarios:\n  - name: s\n    {text}\n");
            let error = parse(&text).err().unwrap_or_default();
            assert!(error.contains(wanted), "{text:?} gave {error:?}");
        }
    }
}
