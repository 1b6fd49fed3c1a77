//! Skips steps whose tools are slow to find out that there is nothing to do, such as pip and tsc.

use std::path::{Path, PathBuf};

use ring::digest::{SHA256, digest};

use crate::files;

/// Runs `step`, which returns its outputs, unless it has succeeded with the same `inputs` and all
/// those outputs still exist. The record is a file in `directory`.
pub fn unless_current(
    directory: &Path,
    name: &str,
    inputs: &[PathBuf],
    step: impl FnOnce() -> Result<Vec<PathBuf>, String>,
) -> Result<(), String> {
    let hash = |bytes: &[u8]| files::hex(digest(&SHA256, bytes).as_ref());
    let stamp = directory.join(format!("{:.16}.stamp", hash(name.as_bytes())));
    let mut record = String::new();
    for input in inputs {
        record += &format!("{} {}\n", hash(&files::read_bytes(input)?), input.display());
    }
    record += "outputs:\n";
    let exist = |outputs: &str| outputs.lines().all(|output| Path::new(output).exists());
    if files::read(&stamp).is_ok_and(|last| last.strip_prefix(&record).is_some_and(exist)) {
        return Ok(());
    }
    // A step that fails may have overwritten some outputs.
    files::write(&stamp, "")?;
    record.extend(step()?.iter().map(|output| format!("{}\n", output.display())));
    files::write(&stamp, &record)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A step runs again after an input changes, an output disappears or an attempt fails.
    #[test]
    fn runs_only_when_needed() {
        let directory = tempfile::tempdir().unwrap();
        let (inputs, output) = ([directory.path().join("in")], directory.path().join("out"));
        let runs = |source: &str| {
            files::write(&inputs[0], source).unwrap();
            let mut ran = false;
            let result = unless_current(directory.path(), "step", &inputs, || {
                ran = true;
                files::write(&output, source)?;
                if source == "broken" { Err(source.into()) } else { Ok(vec![output.clone()]) }
            });
            assert_eq!(result.is_err(), source == "broken");
            ran
        };
        assert_eq!(["a", "a", "b", "broken", "b"].map(runs), [true, false, true, true, true]);
        std::fs::remove_file(&output).unwrap();
        assert_eq!(["b", "b"].map(runs), [true, false]);
    }
}
