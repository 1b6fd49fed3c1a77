//! Runs Cargo so that all development commands share one build.
//!
//! This crate has no dependencies: everything it needs delays the first output of a new checkout.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

pub mod deadline;

/// The root directory of the repository.
pub fn root() -> PathBuf {
    // The variable is read at run time, because clones may share a target directory.
    let package = std::env::var_os("CARGO_MANIFEST_DIR");
    let package = package.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    let root = package.ancestors().find(|directory| directory.join("Cargo.lock").is_file());
    root.unwrap_or(&package).to_path_buf()
}

/// The directory for everything that is built or installed.
pub fn target(root: &Path) -> PathBuf {
    root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// The Cargo that started this program.
pub fn cargo_program() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// A Cargo command in `root`, without the variables that Cargo set for this program. Build scripts
/// watch some of them, and would run again after every build that did not go through xtask.
pub fn cargo(program: impl AsRef<OsStr>, root: &Path) -> Command {
    let mut cargo = Command::new(program);
    cargo.current_dir(root);
    let config = std::fs::read_to_string(root.join(".cargo/config.toml")).unwrap_or_default();
    for (name, value) in std::env::vars_os() {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        let is_configured = config.contains(&format!("\n{name} = ")) && config.contains(value);
        if is_configured || name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    // With huge pages for its allocator, jemalloc, rustc needs about a sixth less CPU time.
    if cfg!(target_os = "linux") && std::env::var_os("MALLOC_CONF").is_none() {
        cargo.env("MALLOC_CONF", "thp:always,metadata_thp:always");
    }
    cargo
}

/// `cargo build` for the shared development build. The caller selects targets, such as `--lib`.
pub fn build(root: &Path) -> Command {
    let mut build = cargo(cargo_program(), root);
    build.args(["build", "--workspace", "--example", "test-features"]);
    build
}

/// The output directory of the shared development build.
pub fn built(root: &Path) -> PathBuf {
    target(root).join("debug")
}
