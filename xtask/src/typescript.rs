//! The TypeScript package: its addon, and the scripts of its package.json, which build and check
//! it.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files;
use crate::native::{self, PROFILE};
use crate::once::once;
use crate::process::{Arguments, cmd, command, exists, quiet, run, target};

fn package(root: &Path) -> PathBuf {
    root.join("sdks/typescript")
}

/// npm in a folder, without the questions that it would ask.
pub fn npm(folder: &Path, arguments: impl Arguments) -> Command {
    let program = if cfg!(windows) { "npm.cmd" } else { "npm" };
    let mut npm = cmd!("{program} --no-audit --no-fund --loglevel=error");
    npm.current_dir(folder).args(arguments);
    npm
}

/// A script of a folder's package.json.
pub fn script(folder: &Path, name: &str) -> Command {
    println!("--- {}: npm run {name}", folder.display());
    npm(folder, ["run", name])
}

/// Runs a script that compiles, unless this process has done so: the sources stay the same, and
/// many tests need what takes the compiler half a minute.
pub fn compile_once(
    folder: &Path,
    name: &'static str,
    variables: &[(&str, &Path)],
) -> Result<(), String> {
    let step = format!("{} {name}", folder.display());
    once(&step, || run(script(folder, name).envs(variables.iter().copied())))
}

/// Installs what the SDK is built and checked with.
pub fn install_tools(root: &Path) -> Result<(), String> {
    install(&package(root))
}

/// Installs what a package's lock file names, where it is newer than what is installed.
pub fn install(package: &Path) -> Result<(), String> {
    let time = |name: &str| std::fs::metadata(package.join(name)).and_then(|file| file.modified());
    let wanted = time("package-lock.json").map_err(|e| format!("{}: {e}", package.display()))?;
    if time("node_modules/.package-lock.json").is_ok_and(|installed| installed >= wanted) {
        return Ok(());
    }
    println!("installing the packages of {}", package.join("package-lock.json").display());
    quiet(npm(package, ["ci"])).map(|_| ())
}

/// Builds the addon; returns it under the name by which Node knows addons.
pub fn build_addon(root: &Path, profile: &str) -> Result<PathBuf, String> {
    let library = native::library_name().replace("_ffi", "_node");
    let built = native::build_package(root, "kimberlite-node", profile)?.join(library);
    let addon = target(root).join("typescript").join(profile).join("kimberlite.node");
    let new = addon.with_extension("new");
    // Put into its place at once: another process may have the old one loaded.
    files::copy(&built, &new)?;
    std::fs::rename(&new, &addon).map_err(|e| format!("{}: {e}", addon.display()))?;
    Ok(addon)
}

/// Compiles the package, and its tests with the scenario runner.
pub fn compile(root: &Path) -> Result<(), String> {
    install_tools(root)?;
    compile_once(&package(root), "build", &[])
}

/// Builds the scenario runner and the addon that it loads.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    let addon = build_addon(root, PROFILE)?;
    compile(root)?;
    let mut node = command("node", [package(root).join("build/scenarios/run.mjs")]);
    node.env("KIMBERLITE_NODE_ADDON", addon);
    Ok(node)
}

/// Compiles the examples, for which the package has to be compiled; returns the programs' folder.
pub fn build_examples(root: &Path) -> Result<PathBuf, String> {
    compile_once(&package(root), "examples", &[])?;
    Ok(root.join("examples/typescript/dist"))
}

/// An example, to be run with further arguments.
pub fn example(root: &Path, name: &str) -> Command {
    let program = root.join("examples/typescript/dist").join(name).with_extension("js");
    let mut node = cmd!("node {program}");
    let addon = target(root).join("typescript").join(PROFILE).join("kimberlite.node");
    node.env("KIMBERLITE_NODE_ADDON", addon);
    node
}

/// The tests on every runtime that is claimed; types, style, the reference without a warning.
pub fn test(root: &Path) -> Result<(), String> {
    build_addon(root, PROFILE)?;
    install_tools(root)?;
    // The first one also compiles the package, which the others look at.
    for name in ["test", "examples"] {
        run(script(&package(root), name))?;
    }
    run_examples(root)
}

/// Runs every example, each on a database of its own.
fn run_examples(root: &Path) -> Result<(), String> {
    let folder = files::fresh(target(root).join("typescript/examples"))?;
    for name in files::inside(&root.join("examples/typescript"), ".ts")? {
        println!("--- example {}", name.display());
        let name = name.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        quiet(example(root, &name).current_dir(&folder))?;
    }
    Ok(())
}

/// Whether the installed Node is one that the package claims.
pub fn is_ready() -> bool {
    exists("npm")
        && quiet(cmd!("node --version")).is_ok_and(|version| {
            let major = version.trim_start_matches('v').split('.').next().unwrap_or_default();
            major.parse::<u32>().is_ok_and(|major| major >= 18)
        })
}

pub fn lint(root: &Path) -> Result<(), String> {
    compile(root)?;
    ["types", "format", "lint", "docs"]
        .into_iter()
        .try_for_each(|name| run(script(&package(root), name)))
}

pub fn versions(root: &Path) -> Result<(), String> {
    compile(root)?;
    ["test:runtimes"].into_iter().try_for_each(|name| run(script(&package(root), name)))
}
