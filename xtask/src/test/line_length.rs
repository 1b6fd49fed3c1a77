//! Limits the length of source lines that formatters leave alone, such as comments and strings.
//!
//! Only lines that were added since the last release count, so old code needs no reformatting.

use std::path::Path;

use crate::last_release::{self, COMMIT};
use crate::process::{cmd, quiet};

const MAX_COLUMNS: usize = 100;

const EXTENSIONS: [&str; 13] =
    ["c", "cpp", "cs", "go", "h", "hpp", "java", "mjs", "mts", "py", "rs", "ts", "tsx"];

/// Fails if a hand-written source file that Git tracks has a new line that is too long.
pub fn check(root: &Path) -> Result<(), String> {
    let mut diff = cmd!("git diff --no-color --no-ext-diff --no-prefix --find-renames");
    diff.args(["--unified=0", COMMIT, "--", ":(exclude,attr:linguist-generated)"]);
    diff.args(EXTENSIONS.map(|extension| format!("*.{extension}")));
    let diff = quiet(diff.current_dir(root)).map_err(last_release::needs_history)?;
    let long = long_lines(&diff);
    if long.is_empty() {
        return Ok(());
    }
    Err(format!("these lines have more than {MAX_COLUMNS} columns:\n{}", long.join("\n")))
}

/// Returns the file and number of each added line that is too long. The diff has no context lines.
fn long_lines(diff: &str) -> Vec<String> {
    let mut long = Vec::new();
    let mut file = "";
    let mut number = 0;
    for line in diff.lines() {
        if let Some(name) = line.strip_prefix("+++ ") {
            file = name;
        } else if let Some(hunk) = line.strip_prefix("@@ ") {
            // A hunk's header is `@@ -OLD,COUNT +NEW,COUNT @@`.
            let first = hunk.split('+').nth(1).and_then(|new| new.split([',', ' ']).next());
            number = first.and_then(|first| first.parse().ok()).expect("Git numbers each hunk");
        } else if let Some(added) = line.strip_prefix('+') {
            // A URL cannot be broken.
            if added.chars().count() > MAX_COLUMNS && !added.contains("://") {
                long.push(format!("{file}:{number}"));
            }
            number += 1;
        }
    }
    long
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only added lines count, by their characters, and each is reported with its new number.
    #[test]
    fn reports_added_long_lines() {
        let fits = "é".repeat(MAX_COLUMNS);
        let diff = format!(
            "--- a.rs\n+++ a.rs\n@@ -3 +7,3 @@ fn f()\n-{fits}old\n+{fits}\n+{fits}x\n\
             +{fits} https://example.com\n--- /dev/null\n+++ b.go\n@@ -0,0 +1 @@\n+{fits}x\n"
        );
        assert_eq!(long_lines(&diff), ["a.rs:8", "b.go:1"]);
    }
}
