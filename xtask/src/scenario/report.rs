//! Reads what a runner printed and compares runners.

use std::collections::{BTreeMap, HashSet};

/// What a runner counted for one backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub executed: u64,
    pub steps: u64,
    pub checks: u64,
    pub failed: u64,
}

/// What a runner printed.
#[derive(Debug, Default)]
pub struct Report {
    pub backends: BTreeMap<String, Counts>,
    /// Backend and name of each failed scenario.
    pub failures: HashSet<(String, String)>,
}

impl Report {
    pub fn parse(text: &str) -> Report {
        let mut report = Report::default();
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("FAIL ") {
                if let Some((place, _)) = rest.split_once(':')
                    && let Some((backend, name)) = place.split_once(' ')
                {
                    report.failures.insert((backend.to_string(), name.to_string()));
                }
            } else if let Some((backend, counts)) = closing(line) {
                report.backends.insert(backend, counts);
            }
        }
        report
    }

    /// The backends that it did not report.
    pub fn missing<'a>(&self, backends: &'a [String]) -> Vec<&'a str> {
        backends
            .iter()
            .map(String::as_str)
            .filter(|backend| !self.backends.contains_key(*backend))
            .collect()
    }
}

/// `scenarios embedded: 55 executed, 300 steps, 410 checks, 0 failed`
fn closing(line: &str) -> Option<(String, Counts)> {
    let (backend, counts) = line.strip_prefix("scenarios ")?.split_once(": ")?;
    let mut numbers = [0; 4];
    let mut parts = counts.split(", ");
    for (number, word) in numbers.iter_mut().zip(["executed", "steps", "checks", "failed"]) {
        let (count, unit) = parts.next()?.split_once(' ')?;
        *number = count.parse().ok().filter(|_| unit == word)?;
    }
    let [executed, steps, checks, failed] = numbers;
    Some((backend.to_string(), Counts { executed, steps, checks, failed }))
}

/// A table of all runners' counts.
pub fn table(reports: &[(String, Report)]) -> String {
    let mut text = String::from("SDK            backend    executed   steps  checks  failed\n");
    for (sdk, report) in reports {
        for (backend, Counts { executed, steps, checks, failed }) in &report.backends {
            text +=
                &format!("{sdk:14} {backend:9} {executed:>9} {steps:>7} {checks:>7} {failed:>7}\n");
        }
    }
    text
}

/// What is wrong: counts that differ between runners on the same backend.
pub fn differences(reports: &[(String, Report)]) -> Vec<String> {
    let mut first: BTreeMap<&str, (&str, &Counts)> = BTreeMap::new();
    let mut wrong = Vec::new();
    for (sdk, report) in reports {
        for (backend, counts) in &report.backends {
            let (first_sdk, wanted) = first.entry(backend).or_insert((sdk, counts));
            if *wanted != counts {
                wrong.push(format!(
                    "{sdk} and {first_sdk} have different counts on the backend {backend}"
                ));
            }
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "FAIL embedded a@2.read.expected_count: step 2 read: 3 is not 2\n\
        scenarios embedded: 5 executed, 30 steps, 40 checks, 1 failed\n";

    /// The closing lines and the failed scenarios are understood.
    #[test]
    fn reads_a_runner() {
        let report = Report::parse(GOOD);
        let counts = Counts { executed: 5, steps: 30, checks: 40, failed: 1 };
        assert_eq!(report.backends.get("embedded"), Some(&counts));
        assert!(report.failures.contains(&("embedded".into(), "a@2.read.expected_count".into())));
        assert!(Report::parse("scenarios embedded: 5 executed").backends.is_empty());
    }

    /// Any difference in counts between runners is found, and so is a backend that one left out.
    #[test]
    fn compares_runners() {
        let report = |name: &str, text: &str| (name.to_string(), Report::parse(text));
        let same = [report("rust", GOOD), report("c", GOOD)];
        assert_eq!(differences(&same), Vec::<String>::new());
        let other = report("c", &GOOD.replace("30 steps", "29 steps"));
        assert_eq!(differences(&[report("rust", GOOD), other]).len(), 1);
        let backends = ["embedded", "server"].map(String::from);
        assert_eq!(Report::parse(GOOD).missing(&backends), ["server"]);
    }
}
