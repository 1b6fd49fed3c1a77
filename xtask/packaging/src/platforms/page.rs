//! Fills the table of docs/reference/platforms.md. A run replaces the rows of the platforms that it
//! tried and keeps the others, because building all of them takes a small machine hours.

use std::path::Path;

use xtask::files;
use xtask::targets::{self, Target};

use super::{Findings, Packages};
use crate::package::{self, go};

const PAGE: &str = "docs/reference/platforms.md";
const BEGIN: &str = "<!-- tried -->\n";
const END: &str = "<!-- /tried -->";
const HEAD: &str = "\
| platform | inspected | tested | client library | engine library | wheel | npm addon |
| --- | --- | --- | --- | --- | --- | --- |
";
const GO_MODULE: &str = "The Go module with all its platforms:";
const NO_SIZE: &str = "not measured";

pub fn write(root: &Path, all: &[Findings]) -> Result<(), String> {
    let page = files::read(&root.join(PAGE))?;
    let parts = page.split_once(BEGIN).and_then(|(a, rest)| Some((a, rest.split_once(END)?)));
    let (before, (old, after)) = parts.ok_or(format!("{PAGE} lacks {BEGIN} or {END}"))?;
    let targets = targets::all()?;
    let mut lines = all.iter().map(|found| row(root, found)).collect::<Result<Vec<_>, _>>()?;
    if all.len() == targets.len() {
        let module = go::archive(root);
        lines.push(format!("{GO_MODULE} {}.", size(root, &module, files::size(&module)?)?));
    }
    let table = table(&targets, lines.iter().map(String::as_str).chain(old.lines()).collect());
    files::write(&root.join(PAGE), &format!("{before}{BEGIN}\n{table}\n{END}{after}"))
}

/// Takes for each platform the first of these lines that is about it.
fn table(targets: &[Target], lines: Vec<&str>) -> String {
    let line = |start: &str, rest: &str| {
        let found = lines.iter().find(|line| line.starts_with(start));
        found.map_or_else(|| format!("{start} {rest}\n"), |line| format!("{line}\n"))
    };
    let rows = targets.iter().map(|target| line(&name(target), "not yet | not tested | | | | |"));
    format!("{HEAD}{}\n{}", rows.collect::<String>(), line(GO_MODULE, &format!("{NO_SIZE}.")))
}

fn name(target: &Target) -> String {
    format!("| `{}` |", target.triple)
}

fn row(root: &Path, found: &Findings) -> Result<String, String> {
    let Packages { target, wheel, npm_addon, .. } = &found.packages;
    let rooms =
        found.ran.iter().map(|(kind, names)| format!("{}: {}", kind.title(), names.join(", ")));
    let rooms = rooms.collect::<Vec<_>>().join("; ");
    Ok(format!(
        "{} yes | {} | {} | {} | {} | {} |",
        name(target),
        if rooms.is_empty() { "not tested" } else { &rooms },
        size(root, wheel, found.library_bytes)?,
        size(root, wheel, found.engine_bytes)?,
        size(root, wheel, files::size(wheel)?)?,
        size(root, npm_addon, files::size(npm_addon)?)?,
    ))
}

/// Only the size of a release says anything.
fn size(root: &Path, package: &Path, bytes: u64) -> Result<String, String> {
    let note = files::read(&package::profile_note(&package::folder(root), package)?)?;
    let is_release = note.lines().next() == Some(package::RELEASE_PROFILE);
    Ok(if is_release { format!("{:.2} MB", bytes as f64 / 1e6) } else { NO_SIZE.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new row replaces an old one, other old rows stay, and the rest say that nothing was tried.
    #[test]
    fn a_run_replaces_only_its_own_rows() {
        let targets = &targets::all().unwrap()[..3];
        let row = |at: usize, text: &str| format!("{} {text}", name(&targets[at]));
        let (new, old, kept) = (row(1, "new"), row(1, "old"), row(0, "kept"));
        let text = table(targets, vec![&new, &kept, &old]);
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(lines[..3], [kept, new, row(2, "not yet | not tested | | | | |")]);
        assert_eq!(lines[4], "The Go module with all its platforms: not measured.");
    }
}
