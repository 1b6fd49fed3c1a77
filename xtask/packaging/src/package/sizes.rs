//! The libraries' size limits, and the table of docs/reference/platforms.md that has their sizes.

use std::path::Path;

use xtask::files;
use xtask::native::Artifact;

const PAGE: &str = "docs/reference/platforms.md";

/// The platform whose sizes the table has.
pub const PLATFORM: &str = "x86_64-unknown-linux-gnu";

const CLIENT_LIMIT_MB: usize = 6;
const ENGINE_LIMIT_MB: usize = 12;

/// How far a documented size may be from the measured one. Every commit changes the sizes a little.
const TOLERANCE_PERCENT: f64 = 3.0;

/// The libraries of the table, with their names in it.
const LIBRARIES: [(Artifact, &str); 5] = [
    (Artifact::Library, "C client library"),
    (Artifact::Addon, "Node addon"),
    (Artifact::Jni, "JNI library"),
    (Artifact::Engine, "engine library"),
    (Artifact::AllInOne, "all-in-one C library"),
];

/// What to do with the sizes that a run has measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum SizeAction {
    /// Print a warning if the documented sizes are out of date.
    Warn,
    /// Fail if they are out of date.
    Check,
    /// Replace them with the measured sizes.
    Write,
}

/// The size limit of an optimized, stripped library. Programs that ship one file accept its size.
const fn limit_mb(artifact: Artifact) -> Option<usize> {
    match artifact {
        Artifact::Library | Artifact::Addon | Artifact::Jni => Some(CLIENT_LIMIT_MB),
        Artifact::Engine => Some(ENGINE_LIMIT_MB),
        Artifact::AllInOne | Artifact::Programs => None,
    }
}

pub fn max_bytes(artifact: Artifact) -> usize {
    limit_mb(artifact).map_or(usize::MAX, |megabytes| megabytes * 1_000_000)
}

/// Compares the table with the sizes in bytes that were measured at `commit`, or updates it. The
/// rows of libraries that were not measured stay as they are.
pub fn document(
    root: &Path,
    measured: &[(Artifact, usize)],
    commit: &str,
    action: SizeAction,
) -> Result<(), String> {
    if measured.is_empty() {
        return match action {
            SizeAction::Write => Err(format!(
                "no size was measured: {PAGE} has those of native libraries that are built on \
                 {PLATFORM} with the release profile, without --target"
            )),
            SizeAction::Warn | SizeAction::Check => Ok(()),
        };
    }
    let mut page = files::read(&root.join(PAGE))?;
    let mut stale = Vec::new();
    for (artifact, name) in LIBRARIES {
        let Some((_, bytes)) = measured.iter().find(|(found, _)| *found == artifact) else {
            continue;
        };
        let actual_mb = *bytes as f64 / 1e6;
        let start = row_start(artifact, name);
        let row = find_row(&page, &start)?;
        if !is_current(&row[start.len()..], actual_mb) {
            stale.push(format!("the {name} has {actual_mb:.2} MB"));
        }
        page = page.replace(row, &format!("{start}{actual_mb:.2} MB | {commit} |"));
    }
    if action == SizeAction::Write {
        return files::write(&root.join(PAGE), &page);
    }
    if !stale.is_empty() {
        let stale = stale.join("; ");
        let message =
            format!("{PAGE} is out of date: {stale}. Run `cargo xtask package --sizes write`.");
        if action == SizeAction::Check {
            return Err(message);
        }
        eprintln!("warning: {message}");
    }
    Ok(())
}

/// The cells of a library's row that come before its size.
fn row_start(artifact: Artifact, name: &str) -> String {
    let limit = limit_mb(artifact).map_or("none".into(), |megabytes| format!("{megabytes} MB"));
    format!("| {name} | {limit} | ")
}

fn find_row<'a>(page: &'a str, start: &str) -> Result<&'a str, String> {
    let row = page.lines().find(|line| line.starts_with(start));
    row.ok_or_else(|| format!("{PAGE} has no row that begins with `{start}`"))
}

/// Whether the cells begin with a size that is within the tolerance of `actual_mb`.
fn is_current(cells: &str, actual_mb: f64) -> bool {
    let documented = cells.split_once(" MB |").and_then(|(size, _)| size.parse::<f64>().ok());
    documented.is_some_and(|mb| 100.0 * (mb - actual_mb).abs() <= TOLERANCE_PERCENT * actual_mb)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "| JNI library | 6 MB | 4.00 MB | old |\n\
                         | engine library | 12 MB | 8.00 MB | old |\n";

    fn root_with_table() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        files::write(&root.path().join(PAGE), TABLE).unwrap();
        root
    }

    /// The pages and the SDK benchmark state the limits that packaging enforces.
    #[test]
    fn the_stated_limits_are_the_enforced_ones() {
        let read = |name: &str| files::read(&xtask::root().join(name)).unwrap();
        for (artifact, name) in LIBRARIES {
            find_row(&read(PAGE), &row_start(artifact, name)).unwrap();
        }
        let download = format!("at most {} KB", xtask::wasm::DOWNLOAD_LIMIT_KB);
        for (name, text) in [
            (PAGE, &download),
            ("sdks/wasm/README.md", &download),
            ("docs/BENCHMARKS.md", &format!("| ≤ {CLIENT_LIMIT_MB} MB |")),
        ] {
            assert!(read(name).contains(text), "{name} must say {text:?}");
        }
    }

    /// A library that grew or shrank by more than the tolerance fails the check, and only that.
    #[test]
    fn stale_sizes_are_reported() {
        let root = root_with_table();
        let run =
            |bytes, action| document(root.path(), &[(Artifact::Engine, bytes)], "new", action);
        run(8_200_000, SizeAction::Check).unwrap();
        run(9_450_000, SizeAction::Warn).unwrap();
        let error = run(9_450_000, SizeAction::Check).unwrap_err();
        assert!(error.contains("the engine library has 9.45 MB"), "{error}");
        run(7_700_000, SizeAction::Check).unwrap_err();
        assert!(!is_current("not measured | |", 8.0));
        assert_eq!(files::read(&root.path().join(PAGE)).unwrap(), TABLE);
    }

    /// Writing replaces the rows of the measured libraries, and fails if there are none.
    #[test]
    fn only_measured_sizes_are_written() {
        let root = root_with_table();
        let write = |measured| document(root.path(), measured, "new", SizeAction::Write);
        write(&[]).unwrap_err();
        write(&[(Artifact::Engine, 9_450_000)]).unwrap();
        let expected = TABLE.replace("8.00 MB | old", "9.45 MB | new");
        assert_eq!(files::read(&root.path().join(PAGE)).unwrap(), expected);
    }
}
