//! Gives the last released commit and the working tree the same generated work. This module builds
//! both, and the Python package in reliability/comparison runs and compares them.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::native::{self, Artifact};
use crate::process::{cargo, cmd, quiet, run, target, words};
use crate::{api, compatibility, files, python};

/// The sources that the comparison reads from each build.
const SOURCES: [&str; 2] = ["sdks/python/src", "docs"];

/// Runs the comparison. KIMBERLITE_OLD and KIMBERLITE_NEW replace either build with a commit.
pub fn test(root: &Path) -> Result<(), String> {
    let old = std::env::var("KIMBERLITE_OLD").unwrap_or_else(|_| api::RELEASED.into());
    let old = full_hash(root, &old)?;
    let released = build_commit(root, &old)?;
    let (programs, sources) = match std::env::var("KIMBERLITE_NEW") {
        Ok(commit) => {
            let directory = build_commit(root, &full_hash(root, &commit)?)?;
            (directory.clone(), directory)
        }
        Err(_) => (native::build_all(root)?, root.to_path_buf()),
    };
    python::install_tools(root)?;
    let output = files::fresh(directory(root).join("observations"))?;
    let mut compare = python::plain(root)?;
    compare.args(words!("-m comparison --commit {old} --output {output}"));
    compare.args(words!("--old {released} {released} --new {programs} {sources}"));
    run(compare.current_dir(root.join("reliability")))
}

fn directory(root: &Path) -> PathBuf {
    target(root).join("previous-release")
}

fn full_hash(root: &Path, commit: &str) -> Result<String, String> {
    let revision = format!("{commit}^{{commit}}");
    let hash = quiet(cmd!("git rev-parse --verify {revision}").current_dir(root))
        .map_err(|e| format!("{e}This part needs commit {commit}; run git fetch --unshallow"))?;
    Ok(hash.trim().to_string())
}

/// Returns a directory with the commit's programs, libraries and [`SOURCES`], which is built once.
fn build_commit(root: &Path, commit: &str) -> Result<PathBuf, String> {
    let kept = directory(root).join(commit);
    if kept.exists() {
        return Ok(kept);
    }
    // All commits share a source path and a target directory, so dependencies are compiled once.
    let source = files::fresh(directory(root).join("source"))?;
    let shared = directory(root).join("cargo");
    compatibility::extract(root, commit, &[], &source)?;
    // The files have the commit's time, so Cargo would take another commit's build for current.
    for path in files::below(&source, "", &[]) {
        let touched = std::fs::File::open(&path).and_then(|f| f.set_modified(SystemTime::now()));
        touched.map_err(files::named(&path))?;
    }
    let mut build = cargo(&source, words!("build --locked --workspace --example test-features"));
    build.args(words!("--lib --bin kimberlite-server --bin kimberlite"));
    build.args(words!("--exclude kimberlite-fuzz --exclude kimberlite-wasm"));
    run(build.env("CARGO_TARGET_DIR", &shared).env("CARGO_INCREMENTAL", "0"))?;

    // The rename keeps an interrupted copy from counting as a build.
    let partial = files::fresh(directory(root).join("partial"))?;
    compatibility::extract(root, commit, &SOURCES, &partial)?;
    let mut names = vec!["kimberlite".into(), "kimberlite-server".into(), native::library_name()];
    if source.join("crates").join(Artifact::Engine.crates()[0]).exists() {
        names.push(Artifact::Engine.file_name(&native::library_name()));
    }
    for name in &names {
        files::copy(&shared.join("debug").join(name), &partial.join(name))?;
    }
    std::fs::rename(&partial, &kept).map_err(files::named(&kept))?;
    Ok(kept)
}
