//! Tests the npm packages in web frameworks and test runners.

use std::path::{Path, PathBuf};

use crate::native::{self, PROFILE};
use crate::process::{cmd, quiet, run, words};
use crate::typescript::{npm, package};
use crate::{files, wasm};

/// Installs the packages in a project with Next.js, Jest and Vitest, and tests them there.
pub fn test(root: &Path, packages: &[PathBuf]) -> Result<(), String> {
    // Outside the checkout, the hosts cannot find its sources or its node_modules.
    let project = std::env::temp_dir().join(format!("kimberlite-hosts-{}", std::process::id()));
    let result = test_in(root, packages, &files::fresh(project.clone())?);
    result.and(std::fs::remove_dir_all(&project).map_err(files::named(&project)))
}

fn test_in(root: &Path, packages: &[PathBuf], project: &Path) -> Result<(), String> {
    for name in ["package.json", "package-lock.json"] {
        files::copy(&package(root).join("test/hosts/project").join(name), &project.join(name))?;
    }
    quiet(npm(project, words!("install --ignore-scripts --prefer-offline {packages...}")))?;
    wasm::compile_with(root, &wasm::build_module(root, PROFILE)?)?;
    let mut node = cmd!("node --test --test-concurrency=1");
    node.args(files::inside(&package(root).join("build/hosts"), ".test.mjs")?);
    node.env("KIMBERLITE_SERVER", native::build_server(root)?);
    node.env("KIMBERLITE_CHROMIUM", wasm::browser().ok_or("Chromium is missing")?);
    run(node.env("KIMBERLITE_HOSTS", project).env_remove("KIMBERLITE_NODE_ADDON"))
}
