//! Decides which released tests run, from test-fixtures/released-differences.toml.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::files;

/// Lists the released commits, and the tests of each.
pub const DIFFERENCES: &str = "test-fixtures/released-differences.toml";

/// Each language's directories of tests, of which a commit has the first that exists, and the
/// text before and after the name of a test file.
const LAYOUTS: [(&str, &[&str], &str, &str); 5] = [
    ("rust", &["crates/kimberlite/tests/api", "crates/kimberlite/tests"], "", ".rs"),
    ("python", &["sdks/python/tests"], "test_", ".py"),
    ("go", &["sdks/go"], "", "_test.go"),
    ("typescript", &["sdks/typescript/test"], "", ".test.mts"),
    ("java", &["sdks/java/src/test/java/com/kimberlite"], "", "Test.java"),
];

#[derive(Deserialize)]
pub struct Differences {
    /// For each language, the files that test no public API, each with the reason.
    omitted: BTreeMap<String, BTreeMap<String, String>>,
    #[serde(flatten)]
    pub commits: BTreeMap<String, Suites>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Suites {
    pub rust: Suite,
    pub python: Suite,
    pub go: Suite,
    pub typescript: Suite,
    pub java: Suite,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Suite {
    /// The test files to run.
    pub files: Vec<String>,
    #[serde(default)]
    excluded: Vec<Exclusion>,
    /// Tests that are unchanged in another commit, which runs them.
    #[serde(default)]
    same_as: BTreeMap<String, String>,
    /// In Python, imports of private names that only excluded tests use.
    #[serde(default)]
    pub private_imports: Vec<String>,
    /// The other test files that are not omitted. Go needs them for their functions.
    #[serde(skip)]
    pub others: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exclusion {
    #[expect(dead_code, reason = "parsing it rejects any other kind")]
    kind: ExclusionKind,
    reason: String,
    tests: Vec<String>,
}

/// The only grounds for not running a released test. Any other failure is a break.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum ExclusionKind {
    PrivateName,
    Wording,
    Timing,
    LiftedRefusal,
    CorrectedResult,
}

impl Suites {
    fn of(&mut self, layout: usize) -> &mut Suite {
        [&mut self.rust, &mut self.python, &mut self.go, &mut self.typescript, &mut self.java]
            .into_iter()
            .nth(layout)
            .expect("LAYOUTS has five languages")
    }
}

impl Suite {
    /// The tests in `files` that do not run.
    pub fn skipped(&self) -> impl Iterator<Item = &String> {
        self.excluded.iter().flat_map(|exclusion| &exclusion.tests).chain(self.same_as.keys())
    }

    /// Rejects a missing reason, and names that the commit's test files do not have.
    fn validate(&self, texts: &BTreeMap<String, String>) -> Result<(), String> {
        if let Some(name) = self.files.iter().find(|name| !texts.contains_key(*name)) {
            return Err(format!("there is no test file {name:?}"));
        }
        if self.excluded.iter().any(|one| one.reason.trim().is_empty() || one.tests.is_empty()) {
            return Err("each exclusion needs a reason and tests".into());
        }
        let exists = |test: &&String| texts.values().any(|text| declares(text, test));
        self.skipped().find(|test| !exists(test)).map_or(Ok(()), |test| {
            Err(format!("there is no test {test:?}; correct or remove its entry"))
        })
    }
}

/// Whether a file has a test, which is named by its title or as its runner selects it.
fn declares(text: &str, test: &str) -> bool {
    let function = test.rsplit([':', '#']).next().unwrap_or(test);
    let function = function.split(['[', '/']).next().unwrap_or(function);
    // A helper may add a variant in parentheses to a title.
    let title = test.rsplit_once(" (").map_or(test, |(title, _)| title);
    [test, title].iter().any(|title| text.contains(&format!("'{title}'")))
        || text.contains(&format!(" {function}("))
}

impl Differences {
    pub fn parse(text: &str) -> Result<Differences, String> {
        let differences: Differences = toml::from_str(text).map_err(|e| e.to_string())?;
        for (language, files) in &differences.omitted {
            let has_reasons = files.values().all(|reason| !reason.trim().is_empty());
            if !has_reasons || !LAYOUTS.iter().any(|layout| layout.0 == language) {
                return Err(format!("omitted.{language} is no language, or lacks a reason"));
            }
        }
        Ok(differences)
    }

    /// Validates the entries against each commit's directory. With `is_long`, it adds every test
    /// file that is not omitted, unless another commit or the current tests run an identical one.
    pub fn select(
        &mut self,
        root: &Path,
        folders: &BTreeMap<String, PathBuf>,
        is_long: bool,
    ) -> Result<(), String> {
        for (layout, (language, ..)) in LAYOUTS.iter().enumerate() {
            let mut running = BTreeSet::from_iter(test_files(root, layout)?.into_values());
            let mut released = Vec::new();
            for (commit, suites) in &mut self.commits {
                let (suite, texts) = (suites.of(layout), test_files(&folders[commit], layout)?);
                suite.validate(&texts).map_err(|e| format!("{commit}.{language}: {e}"))?;
                if let Some(other) = suite.same_as.values().find(|c| !folders.contains_key(*c)) {
                    return Err(format!("{commit}.{language}: {other} is not a released commit"));
                }
                running.extend(suite.files.iter().map(|name| texts[name].clone()));
                released.push((suite, texts));
            }
            let omitted = self.omitted.get(*language);
            for (suite, texts) in released {
                for (name, text) in texts {
                    if suite.files.contains(&name) || omitted.is_some_and(|o| o.contains_key(&name))
                    {
                        continue;
                    }
                    let runs = is_long && running.insert(text);
                    if runs { &mut suite.files } else { &mut suite.others }.push(name);
                }
            }
        }
        Ok(())
    }
}

/// Returns the text of each test file of a language, by name. Only Go has them in subdirectories.
fn test_files(root: &Path, layout: usize) -> Result<BTreeMap<String, String>, String> {
    let (language, folders, before, after) = LAYOUTS[layout];
    let folder = folders.iter().map(|folder| root.join(folder)).find(|folder| folder.exists());
    let folder = folder.ok_or(format!("{} has no {language} tests", root.display()))?;
    let paths = match language {
        "go" => files::below(&folder, after, &[]),
        _ => files::inside(&folder, after)?,
    };
    let mut texts = BTreeMap::new();
    for path in paths {
        let name = path.strip_prefix(&folder).unwrap_or(&path).to_string_lossy().replace('\\', "/");
        if let Some(name) = name.strip_prefix(before).and_then(|name| name.strip_suffix(after)) {
            texts.insert(name.to_string(), files::read(&path)?);
        }
    }
    Ok(texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate(exclusion: &str) -> Result<(), String> {
        let text = format!("files = [\"client\"]\nexcluded = [{exclusion}]");
        let suite: Suite = toml::from_str(&text).map_err(|e| e.to_string())?;
        suite.validate(&BTreeMap::from([("client".into(), "def test_rows():".into())]))
    }

    /// An exclusion needs one of the five kinds, a reason, and tests that exist.
    #[test]
    fn exclusions_are_validated() {
        let valid =
            r#"{ kind = "wording", reason = "Why.", tests = ["test_client.py::test_rows"] }"#;
        assert_eq!(validate(valid), Ok(()));
        for (invalid, expected) in [
            (valid.replace("wording", "internals"), "unknown variant"),
            (valid.replace("kind = \"wording\", ", ""), "missing field"),
            (valid.replace("Why.", " "), "needs a reason"),
            (valid.replace("test_rows", "test_row"), "there is no test"),
            (r#""test_client.py::test_rows""#.into(), "invalid type"),
        ] {
            let error = validate(&invalid).expect_err(&invalid);
            assert!(error.contains(expected), "{error}");
        }
    }
}
