//! The path of the records in a JSON document, such as `$.entry[*].resource`.

use std::fmt;

use serde_json::Value;

/// One step from a value to the values within it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The member of an object.
    Member(String),
    /// Each element of an array.
    Each,
}

/// Selects the records of a document, in a subset of JSONPath. `$` selects the whole document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordPath {
    pub(super) steps: Vec<Step>,
}

impl RecordPath {
    /// Parses a path. Names with other characters than letters, digits, `_` and `-` need quotes.
    pub fn parse(text: &str) -> Result<RecordPath, String> {
        let steps = text.strip_prefix('$').and_then(steps_of);
        // A path to an array without `[*]` would store that array as one event.
        let is_list = |steps: &Vec<Step>| steps.is_empty() || steps.contains(&Step::Each);
        steps.filter(is_list).map(|steps| RecordPath { steps }).ok_or_else(|| {
            "write a path with [*] for each element of a list, such as $[*], $.Records[*] or \
             $.entry[*].resource, or $ for whole documents"
                .to_string()
        })
    }

    /// Whether each document is one event, unchanged even if it looks like a list or an export.
    pub fn is_whole(&self) -> bool {
        self.steps.is_empty()
    }
}

fn is_name_character(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-')
}

fn steps_of(mut rest: &str) -> Option<Vec<Step>> {
    let mut steps = Vec::new();
    while !rest.is_empty() {
        if let Some(after) = rest.strip_prefix("[*]") {
            steps.push(Step::Each);
            rest = after;
            continue;
        }
        rest = rest.strip_prefix('.')?;
        let (name, length) = if rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
            (strings.next()?.ok()?, strings.byte_offset())
        } else {
            let name = rest.split(|c| !is_name_character(c)).next().filter(|it| !it.is_empty())?;
            (name.to_string(), name.len())
        };
        steps.push(Step::Member(name));
        rest = &rest[length..];
    }
    Some(steps)
}

impl fmt::Display for RecordPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("$")?;
        for step in &self.steps {
            match step {
                Step::Each => f.write_str("[*]")?,
                Step::Member(name) if !name.is_empty() && name.chars().all(is_name_character) => {
                    write!(f, ".{name}")?;
                }
                Step::Member(name) => write!(f, ".{}", Value::from(name.as_str()))?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path is written as it is parsed, and one that selects no list is rejected.
    #[test]
    fn paths_select_lists() {
        for path in ["$", "$[*]", "$.entry[*].resource", r#"$."a.b"."\""[*][*]"#] {
            assert_eq!(RecordPath::parse(path).unwrap().to_string(), path);
        }
        for path in ["", "Records", "$.Records", "$.[*]", "$[0]", "$.a b[*]", "$.\"a[*]"] {
            assert!(RecordPath::parse(path).is_err(), "{path}");
        }
    }
}
