//! The web console in console/. It uses the tools of the TypeScript SDK.

use std::path::{Path, PathBuf};

use crate::native::{self, PROFILE};
use crate::needs::{self, NODE, WASM};
use crate::process::{cmd, run, target};
use crate::{files, typescript, wasm};

/// Where the server looks for the console, relative to the parent of its own directory.
pub const DIRECTORY: &str = "share/kimberlite/console";

/// Builds the console below `prefix`; returns its directory. Only the development profile gets the
/// unoptimized module.
pub fn build(root: &Path, profile: &str, prefix: &Path) -> Result<PathBuf, String> {
    let package = prepare(root, profile)?;
    let directory = prefix.join(DIRECTORY);
    run(cmd!("node build.mjs {directory}").current_dir(package))?;
    Ok(directory)
}

fn prepare(root: &Path, profile: &str) -> Result<PathBuf, String> {
    let profile = if profile == PROFILE { PROFILE } else { wasm::SHIPPED };
    wasm::compile_with(root, &wasm::build_module(root, profile)?)?;
    let package = root.join("console");
    typescript::install(&package)?;
    Ok(package)
}

/// `cargo xtask console`: builds it where the programs in the target directory find it.
pub fn install(root: &Path, profile: &str) -> Result<(), String> {
    if let Some(advice) = needs::advice(NODE.iter().chain(WASM)) {
        return Err(format!("the console {advice}"));
    }
    println!("{}", build(root, profile, &target(root))?.display());
    Ok(())
}

/// Tests the console in Chromium, with real servers and a real OIDC provider.
pub fn test(root: &Path, is_long: bool) -> Result<(), String> {
    native::build_all(root)?;
    build(root, PROFILE, &target(root))?;
    typescript::install(&root.join("test-fixtures/oidc"))?;
    let mut node = cmd!("node");
    if is_long {
        node.env("KIMBERLITE_LONG", "1");
    }
    run(node.arg("--test").args(files::inside(&root.join("console/build"), ".test.js")?))
}

/// Checks the types and style of the console and its tests.
pub fn lint(root: &Path) -> Result<(), String> {
    let package = prepare(root, PROFILE)?;
    ["types", "lint"].into_iter().try_for_each(|name| run(typescript::script(&package, name)))
}
