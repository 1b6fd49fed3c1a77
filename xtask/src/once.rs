//! Build steps that run once per `cargo xtask` command, even if several of its processes need them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use tempfile::TempDir;

use crate::files;
use crate::process::target;

const VARIABLE: &str = "KIMBERLITE_XTASK_STEPS";

/// Holds a file for each step, which is locked while the step runs and empty until it succeeds.
static STEPS: OnceLock<PathBuf> = OnceLock::new();

/// Joins the parent's command, or starts a new one that lasts until the result is dropped.
pub fn begin(root: &Path) -> Result<Option<TempDir>, String> {
    if let Some(inherited) = std::env::var_os(VARIABLE) {
        STEPS.get_or_init(|| inherited.into());
        return Ok(None);
    }
    let parent = target(root).join("steps");
    files::create(&parent)?;
    let own = tempfile::tempdir_in(&parent).map_err(files::named(&parent))?;
    STEPS.get_or_init(|| own.path().into());
    Ok(Some(own))
}

/// Makes another xtask process a part of this command.
pub fn share_with(child: &mut Command) {
    child.envs(STEPS.get().map(|steps| (VARIABLE, steps)));
}

/// Makes an xtask process in another checkout run its own steps, which have the same names.
pub fn separate(child: &mut Command) {
    child.env_remove(VARIABLE);
}

/// Runs the step unless it has already succeeded. Waits if another process or thread is running it.
pub fn once(name: &str, step: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    let Some(steps) = STEPS.get() else { return step() };
    let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    let path = steps.join(files::hex(digest.as_ref()));
    let file = File::options().create(true).write(true).truncate(false).open(&path);
    let file = file.map_err(files::named(&path))?;
    file.lock().map_err(files::named(&path))?;
    if files::size(&path)? == 0 {
        step()?;
        file.set_len(1).map_err(files::named(&path))?;
    }
    Ok(())
}
