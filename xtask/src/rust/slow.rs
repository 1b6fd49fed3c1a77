//! The list that divides the Rust tests between the parts `rust` and `rust-slow`.

use std::collections::BTreeSet;
use std::path::Path;

use crate::files;

const FILE: &str = "xtask/slow-tests.txt";

/// The labels of the slow tests: a suite, a space and a test.
pub struct SlowTests(BTreeSet<String>);

impl SlowTests {
    pub fn load(root: &Path) -> Result<SlowTests, String> {
        Ok(SlowTests::parse(&files::read(&root.join(FILE))?))
    }

    fn parse(text: &str) -> SlowTests {
        let lines = text.lines().map(str::trim);
        let labels = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        SlowTests(labels.map(String::from).collect())
    }

    pub fn contains(&self, label: &str) -> bool {
        self.0.contains(label)
    }

    /// Fails for a listed test that was renamed or deleted, which would otherwise go unnoticed.
    pub fn check_all_exist(&self, labels: impl Iterator<Item = String>) -> Result<(), String> {
        let existing = BTreeSet::from_iter(labels);
        let unknown = Vec::from_iter(self.0.difference(&existing).map(String::as_str));
        if unknown.is_empty() {
            return Ok(());
        }
        Err(format!("{FILE} lists tests that do not exist:\n{}", unknown.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line selects exactly one test, and one that selects none is named.
    #[test]
    fn matches_whole_labels() {
        let slow = SlowTests::parse("# A comment.\r\n\r\nlog/log crash::a \r\nlog/log gone\r\n");
        assert!(slow.contains("log/log crash::a") && !slow.contains("log/log crash::ab"));
        let check = |labels: &[&str]| slow.check_all_exist(labels.iter().map(|l| l.to_string()));
        assert!(check(&["log/log crash::a"]).unwrap_err().ends_with("exist:\nlog/log gone"));
        assert_eq!(check(&["log/log gone", "log/log crash::a"]), Ok(()));
    }
}
