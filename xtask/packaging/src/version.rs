//! `cargo xtask version`: sets the one number that every package carries.
//!
//! Its places are found by their form, so that a new page or manifest needs no entry here. A test
//! fails if the old number is left anywhere else.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use xtask::files::{self, tracked};
use xtask::process::{cargo, run};

/// The largest part that the version of a .NET assembly can have.
const MAX_PART: u16 = 65_534;

/// Files and folders that record what earlier versions were.
const HISTORY: [&str; 6] = [
    "CHANGELOG.md",
    "docs/benchmarks/",
    "docs/guides/upgrading.md",
    "fuzz/seeds/",
    "spec/abi/",
    "test-fixtures/",
];

/// What follows the number in the changelog's heading until the version is released.
pub const UNRELEASED: &str = ", not yet released";

/// Three numbers: the one form that every registry takes and sorts alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version([u16; 3]);

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Version, String> {
        let number = |part: &str| {
            part.parse::<u16>().ok().filter(|n| *n <= MAX_PART && n.to_string() == part)
        };
        let parts: Option<Vec<u16>> = text.split('.').map(number).collect();
        match parts.as_deref() {
            Some(&[major @ (0 | 1), minor, patch]) => Ok(Version([major, minor, patch])),
            Some(&[major, _, _]) => Err(format!(
                "version {text} needs a Go module whose path ends with /v{major}, which the \
                 packages do not have yet; choose a major version of 0 or 1"
            )),
            _ => Err(format!(
                "{text:?} is not a version; write three numbers of at most {MAX_PART}, as in \
                 1.4.2, without a `v`, leading zeros or a suffix"
            )),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.series(), self.0[2])
    }
}

impl Version {
    /// The version of the workspace's manifest.
    pub fn of(root: &Path) -> Result<Version, String> {
        let manifest: toml::Table = files::read(&root.join("Cargo.toml"))?
            .parse()
            .map_err(|e| format!("Cargo.toml: {e}"))?;
        let version = manifest.get("workspace").and_then(|w| w.get("package")?.get("version"));
        version.and_then(|v| v.as_str()).ok_or("Cargo.toml has no workspace version")?.parse()
    }

    /// MAJOR.MINOR, by which CMake and Conan ask for a package.
    fn series(self) -> String {
        format!("{}.{}", self.0[0], self.0[1])
    }
}

/// Sets the version, and generates again what depends on it.
pub fn set(root: &Path, new: Version) -> Result<(), String> {
    for path in rewrite(root, &tracked(root)?, new)? {
        println!("wrote {path}");
    }
    // The reference says since which version a function exists, and this program was compiled with
    // the old one. `--locked` shows that the lock file is right.
    run(cargo(root, ["xtask", "codegen"]))?;
    println!("the version is {new}; docs/guides/releasing.md has the next steps");
    Ok(())
}

/// Writes the version into these files; returns those that changed.
fn rewrite(root: &Path, paths: &[String], new: Version) -> Result<Vec<String>, String> {
    let old = Version::of(root)?;
    if new < old {
        return Err(format!(
            "{new} is lower than the present version, {old}. Choose a higher one; Git undoes a \
             version that was set by mistake."
        ));
    }
    let mut changed = Vec::new();
    for path in paths {
        let bytes = std::fs::read(root.join(path)).map_err(files::named(path.as_ref()))?;
        let Ok(text) = String::from_utf8(bytes) else { continue };
        let updated = updated(path, &text, old, new);
        if updated != text {
            changed.push((path.clone(), updated));
        }
    }
    changed.iter().try_for_each(|(path, text)| files::write(&root.join(path), text))?;
    Ok(changed.into_iter().map(|(path, _)| path).collect())
}

/// A file's text with the new version.
fn updated(path: &str, text: &str, old: Version, new: Version) -> String {
    if path == "CHANGELOG.md" {
        return text.replace(&format!("## {old}{UNRELEASED}"), &format!("## {new}{UNRELEASED}"));
    }
    if is_history(path) {
        return text.into();
    }
    let (numbers, series) = ([old, new].map(|v| v.to_string()), [old, new].map(Version::series));
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let update = |(i, line): (usize, &&str)| {
        if !line.contains(&series[0]) {
            return line.to_string();
        }
        if holds_our_version(path, &lines, i) && !places(line, &numbers[0]).is_empty() {
            replaced(line, &numbers)
        } else if names_us(line) && (line.contains("find_package(") || line.contains("/[>=")) {
            replaced(line, &series)
        } else {
            line.to_string()
        }
    };
    lines.iter().enumerate().map(update).collect()
}

fn is_history(path: &str) -> bool {
    HISTORY.iter().any(|start| path.starts_with(start))
}

fn names_us(line: &str) -> bool {
    line.to_lowercase().contains("kimberlite")
}

/// Whether a version in this line is ours, and not a dependency's with the same number.
fn holds_our_version(path: &str, lines: &[&str], i: usize) -> bool {
    let (line, before) = (lines[i], &lines[..i]);
    let is_field = ["version =", "version:", "appversion:", "\"version\":", "<version>"]
        .iter()
        .any(|start| line.trim_start().to_lowercase().starts_with(start));
    match path.rsplit('/').next().unwrap_or(path) {
        // Only crates of this repository have no source.
        "Cargo.lock" => is_field && !lines.get(i + 1).is_some_and(|l| l.starts_with("source")),
        "Cargo.toml" if is_field => {
            let table = before.iter().rfind(|line| line.starts_with('['));
            table.is_some_and(|table| table.trim_end().ends_with("package]"))
        }
        "Chart.yaml" => is_field && !line.starts_with(' '),
        "generated.hpp" | "generated.ts" => line.to_lowercase().contains("version = "),
        _ => names_us(line) || (is_field && before.last().is_some_and(|line| names_us(line))),
    }
}

/// Where a number stands by itself: not within a longer one such as an address, and not in the name
/// of a folder of released data.
fn places(line: &str, number: &str) -> Vec<usize> {
    let is_digit = |c: char| c.is_ascii_digit();
    let stands_alone = |&start: &usize| {
        let (before, after) = (&line[..start], &line[start + number.len()..]);
        !before.strip_suffix('.').unwrap_or(before).ends_with(is_digit)
            && !after.strip_prefix('.').unwrap_or(after).starts_with(is_digit)
            && !before.ends_with("test-fixtures/data/")
    };
    line.match_indices(number).map(|(start, _)| start).filter(stands_alone).collect()
}

fn replaced(line: &str, [old, new]: &[String; 2]) -> String {
    let mut result = line.to_string();
    for start in places(line, old).into_iter().rev() {
        result.replace_range(start..start + old.len(), new);
    }
    result
}

#[cfg(test)]
mod tests;
