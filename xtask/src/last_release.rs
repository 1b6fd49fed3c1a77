//! The last release, whose documented programs, clients and members must work with this one.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::files;
use crate::native::{self, Artifact};
use crate::process::{cargo, cmd, quiet, run, target, words};

/// The commit of the last release.
pub const COMMIT: &str = "0767c815";

/// The Python SDK's sources, which are kept with the release's programs.
pub const PYTHON_SDK: &str = "sdks/python/src";

/// Writes these paths of the release into a directory; with no paths, all of its files.
pub fn extract(root: &Path, paths: &[&str], directory: &Path) -> Result<(), String> {
    let mut archive = cmd!("git archive --output {directory}/release.tar {COMMIT} {paths...}");
    quiet(archive.current_dir(root)).map_err(needs_history)?;
    quiet(cmd!("tar -xf {directory}/release.tar -C {directory}")).map(drop)
}

/// Adds the remedy to the error of a Git command that names [`COMMIT`].
pub fn needs_history(error: String) -> String {
    format!("{error}This needs commit {COMMIT}; run git fetch --unshallow")
}

/// Returns a directory with the release's programs, libraries and [`PYTHON_SDK`]. They are built
/// only once.
pub fn build(root: &Path) -> Result<PathBuf, String> {
    let parent = target(root).join("last-release");
    let kept = parent.join(COMMIT);
    if kept.exists() {
        return Ok(kept);
    }
    let source = files::fresh(parent.join("source"))?;
    extract(root, &[], &source)?;
    // The files have the commit's time, so Cargo would consider an earlier release's build current.
    for path in files::below(&source, "", &[]) {
        let touched = std::fs::File::open(&path).and_then(|f| f.set_modified(SystemTime::now()));
        touched.map_err(files::named(&path))?;
    }
    let built = parent.join("cargo");
    let mut build = cargo(&source, words!("build --locked --workspace --example test-features"));
    build.args(words!("--lib --bin kimberlite-server --bin kimberlite"));
    build.args(words!("--exclude kimberlite-fuzz --exclude kimberlite-wasm"));
    run(build.env("CARGO_TARGET_DIR", &built).env("CARGO_INCREMENTAL", "0"))?;

    // The rename keeps an interrupted copy from counting as a build.
    let partial = files::fresh(parent.join("partial"))?;
    extract(root, &[PYTHON_SDK], &partial)?;
    let library = native::library_name();
    let engine = Artifact::Engine.file_name(&library);
    for name in ["kimberlite", "kimberlite-server", &library, &engine] {
        files::copy(&built.join("debug").join(name), &partial.join(name))?;
    }
    std::fs::rename(&partial, &kept).map_err(files::named(&kept))?;
    Ok(kept)
}
