//! The marker that divides the Rust tests between the parts `rust` and `rust-slow`.
//!
//! It is a comment rather than `#[ignore]`, so that plain `cargo test` still runs every test.

use std::path::{Path, PathBuf};

use crate::files;

/// Ends the line of a `#[test]`. In a macro that defines tests, it is the line above the name.
pub const MARKER: &str = "// slow";

/// A test that is marked as slow.
pub struct SlowTest {
    file: PathBuf,
    /// The file's module, as a prefix of its tests' names.
    module: String,
    function: String,
}

impl SlowTest {
    /// Inline modules, such as `tests`, may lie between the file's module and the function.
    pub fn is(&self, test: &str) -> bool {
        test.starts_with(&self.module) && test.rsplit("::").next() == Some(&self.function)
    }

    pub fn label(&self) -> String {
        format!("{} in {}", self.function, self.file.display())
    }
}

/// The marked tests of the test program with this root source file.
pub fn find(main: &Path) -> Result<Vec<SlowTest>, String> {
    let directory = main.parent().unwrap_or(main);
    let has_modules = main.ends_with("main.rs") || main.ends_with("lib.rs");
    let sources = if has_modules { files::below(directory, ".rs", &[]) } else { vec![main.into()] };
    let mut tests = Vec::new();
    for file in sources {
        let path = file.strip_prefix(directory).unwrap_or(&file).with_extension("");
        let names = path.iter().filter(|name| file != main && *name != "mod");
        let module = String::from_iter(names.map(|name| format!("{}::", name.display())));
        for function in marked(&files::read(&file)?) {
            tests.push(SlowTest { file: file.clone(), module: module.clone(), function });
        }
    }
    Ok(tests)
}

/// The name that follows each marker, after any attributes, comments and keywords.
fn marked(source: &str) -> Vec<String> {
    let (mut names, mut lines) = (Vec::new(), source.lines().map(str::trim));
    while lines.any(|line| line == MARKER || (line.starts_with("#[") && line.ends_with(MARKER))) {
        let item = lines.find(|line| !line.starts_with(['#', '/'])).unwrap_or_default();
        let mut words = item.split(|c: char| !c.is_alphanumeric() && c != '_');
        let name = words.find(|word| !["pub", "async", "fn"].contains(word));
        names.push(name.unwrap_or_default().to_string());
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A marker selects the next function of its own file, and no test with a similar name.
    #[test]
    fn markers_select_their_tests() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: &str| {
            files::write(&directory.path().join(name), &text.replace('@', MARKER)).unwrap();
        };
        write("main.rs", "targets! {\n    @\n    sql: 1,\n    log: 2,\n}\n");
        write("crash/mod.rs", "#[test] @\r\n#[cfg(unix)]\r\nfn a() {}\r\n#[test]\r\nfn b() {}\r\n");
        write("full.rs", "let delay = 1; @\nfn a() {}\n#[tokio::test] @\nasync fn b() {}\n");
        let slow = find(&directory.path().join("main.rs")).unwrap();
        let is_slow = |test: &&str| slow.iter().any(|marked| marked.is(test));
        assert!(["sql", "crash::a", "crash::encrypted::a", "full::b"].iter().all(is_slow));
        assert!(!["log", "crash::ab", "crash::b", "crashes::a", "full::a"].iter().any(is_slow));
    }
}
