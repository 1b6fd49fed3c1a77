//! The TypeScript package: its addon, and the scripts of its package.json, which build and check
//! it.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::native::{self, Artifact, PROFILE};
use crate::once::once;
use crate::process::{Arguments, cmd, command, quiet, run, target};
use crate::{files, stamp};

pub(crate) fn package(root: &Path) -> PathBuf {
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

/// Runs a script that compiles part of an SDK or its examples, unless its outputs are up to date.
/// A change in `variables` does not make them outdated.
pub fn compile_once(
    folder: &Path,
    name: &'static str,
    variables: &[(&str, &Path)],
) -> Result<(), String> {
    let step = format!("{} {name}", folder.display());
    once(&step, || {
        let examples = folder.join("../../examples").join(folder.file_name().unwrap_or_default());
        // The WebAssembly SDK is built from the TypeScript SDK's sources and settings too.
        let mut sources =
            vec![folder.with_file_name("typescript"), folder.into(), examples.clone()];
        sources.dedup();
        let skipped = ["build", "dist", "docs", "native", "node_modules"];
        let mut inputs: Vec<_> =
            sources.iter().flat_map(|s| files::below(s, "", &skipped)).collect();
        inputs.retain(|input| input.extension().is_some_and(|extension| extension != "md"));
        stamp::unless_current(&folder.join("build"), name, &inputs, || {
            run(script(folder, name).envs(variables.iter().copied()))?;
            let outputs = [folder.join("dist"), folder.join("build"), examples.join("dist")];
            let outputs = outputs.iter().flat_map(|output| files::below(output, "", &[]));
            Ok(outputs.chain([examples.join("node_modules")]).collect())
        })
    })
}

/// Installs what the SDK is built and checked with.
pub fn install_tools(root: &Path) -> Result<(), String> {
    once("typescript tools", || install(&package(root)))
}

/// Installs what a package's lock file names, where it is newer than what is installed.
pub fn install(package: &Path) -> Result<(), String> {
    let time = |name: &str| std::fs::metadata(package.join(name)).and_then(|file| file.modified());
    let wanted = time("package-lock.json").map_err(|e| format!("{}: {e}", package.display()))?;
    if time("node_modules/.package-lock.json").is_ok_and(|installed| installed >= wanted) {
        return Ok(());
    }
    println!("installing the packages of {}", package.join("package-lock.json").display());
    quiet(npm(package, ["ci", "--ignore-scripts", "--prefer-offline"])).map(drop)
}

/// Builds the addon and the engine library; returns the addon under the name by which Node knows
/// addons.
pub fn build_addon(root: &Path, profile: &str) -> Result<PathBuf, String> {
    let folder = target(root).join("typescript").join(profile);
    let (library, addon) = (native::library_name(), folder.join("kimberlite.node"));
    let engine = folder.join(Artifact::Engine.file_name(&library));
    for (artifact, to) in [(Artifact::Engine, &engine), (Artifact::Addon, &addon)] {
        let built = native::build_artifact(root, artifact, profile)?;
        once(&to.to_string_lossy(), || {
            let new = to.with_extension(std::process::id().to_string());
            // Replaced atomically: another process may have the old one loaded.
            files::copy(&built.join(artifact.file_name(&library)), &new)?;
            std::fs::rename(&new, to).map_err(files::named(to))
        })?;
    }
    Ok(addon)
}

/// Compiles the package, and its tests with the scenario runner. Only [`lint`] checks types.
pub fn compile(root: &Path) -> Result<(), String> {
    install_tools(root)?;
    compile_once(&package(root), "emit", &[])
}

/// Builds the scenario runner and the addon that it loads.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    let addon = build_addon(root, PROFILE)?;
    compile(root)?;
    let mut node = command("node", [package(root).join("build/scenarios/run.mjs")]);
    node.env("KIMBERLITE_NODE_ADDON", addon);
    Ok(node)
}

/// An example, to be run with further arguments.
pub fn example(root: &Path, name: &str) -> Command {
    let program = root.join("examples/typescript").join(name).with_extension("ts");
    let mut node = cmd!("node {program}");
    let addon = target(root).join("typescript").join(PROFILE).join("kimberlite.node");
    node.env("KIMBERLITE_NODE_ADDON", addon);
    node
}

/// Runs the tests, the examples and the test of `kimberlite mcp`.
pub fn test(root: &Path) -> Result<(), String> {
    run_tests(root, &mut cmd!("node"))?;
    run_examples(root)?;
    let cli = native::build_all(root)?.join("kimberlite");
    run(script(&mcp_test(root)?, "test").env("KIMBERLITE_CLI", cli))
}

/// Installs the official MCP client for the test of `kimberlite mcp`; returns its directory.
fn mcp_test(root: &Path) -> Result<PathBuf, String> {
    let folder = package(root).join("test/mcp");
    once("mcp client", || install(&folder))?;
    Ok(folder)
}

fn run_tests(root: &Path, node: &mut Command) -> Result<(), String> {
    compile(root)?;
    node.env("KIMBERLITE_NODE_ADDON", build_addon(root, PROFILE)?);
    node.env("KIMBERLITE_SERVER", native::build_server(root)?);
    let tests = files::inside(&package(root).join("build"), ".test.mjs")?;
    run(node.args(["--expose-gc", "--test"]).args(tests).current_dir(package(root)))
}

/// Runs every example, each on a database of its own.
fn run_examples(root: &Path) -> Result<(), String> {
    let folder = files::fresh(target(root).join("typescript/examples"))?;
    for key in ["sign.key", "sign.pub"] {
        files::copy(&root.join("test-fixtures/proofs").join(key), &folder.join(key))?;
    }
    for name in files::inside(&root.join("examples/typescript"), ".ts")? {
        println!("--- example {}", name.display());
        let name = name.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        quiet(example(root, &name).current_dir(&folder))?;
    }
    Ok(())
}

/// Checks the formatting of every package that uses the SDK's Prettier.
pub fn check_format(root: &Path) -> Result<(), String> {
    install_tools(root)?;
    ["sdks/typescript", "sdks/wasm", "console", "site"]
        .into_iter()
        .try_for_each(|directory| run(script(&root.join(directory), "format")))
}

/// Checks the types and style of the package, its tests and examples, and the API reference.
pub fn lint(root: &Path) -> Result<(), String> {
    compile(root)?;
    run(script(&mcp_test(root)?, "types"))?;
    ["types", "lint", "docs"].into_iter().try_for_each(|name| run(script(&package(root), name)))
}

/// Runs the tests on Bun, and at full size on Node.
pub fn bun(root: &Path) -> Result<(), String> {
    run_tests(root, cmd!("node").env("KIMBERLITE_LONG", "1"))?;
    run(script(&package(root), "test:bun"))
}
