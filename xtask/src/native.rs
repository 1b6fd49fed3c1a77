//! Builds the native code that SDKs load and run, and programs that link the C library.

use std::path::{Path, PathBuf};
use std::process::Command;

pub use xtask_launcher::{build, built};

use crate::files;
use crate::once::once;
use crate::process::{cargo, cmd, exists, quiet, run, shown, target, words};

/// The profile of the development build, which the quickstart and all tests share.
pub const PROFILE: &str = "dev";

/// Libraries that no SDK loads from this build. Excluding a package also drops the features that it
/// selects, so `kimberlite-node` must be built even where Node is not installed.
const NOT_LOADED: [&str; 3] = ["kimberlite-backup", "kimberlite-fuzz", "kimberlite-wasm"];

/// Builds everything that the SDKs' tests load or run, including the CLI and the scenario runner.
pub fn build_all(root: &Path) -> Result<PathBuf, String> {
    let built = build_library(root)?;
    once("programs", || {
        run(build(root).args(words!("--bin kimberlite --bin kimberlite-scenarios")))
    })?;
    Ok(built)
}

/// Builds the C, Node, JNI and engine libraries and the server, which is all that the quickstart
/// runs; returns their directory.
pub fn build_library(root: &Path) -> Result<PathBuf, String> {
    once("libraries", || run(libraries_and_server(root)))?;
    Ok(built(root))
}

/// Packages without a library, such as the CLI, contribute their features but are not compiled.
fn libraries_and_server(root: &Path) -> Command {
    let mut cargo = build(root);
    cargo.args(words!("--lib --bin kimberlite-server"));
    cargo.args(NOT_LOADED.iter().flat_map(|name| ["--exclude", name]));
    cargo
}

/// Builds the server; returns its path.
pub fn build_server(root: &Path) -> Result<PathBuf, String> {
    Ok(build_library(root)?.join("kimberlite-server"))
}

/// Builds any program of the workspace; returns its path.
pub fn build_program(root: &Path, name: &str) -> Result<PathBuf, String> {
    once(name, || run(build(root).args(["--bin", name])))?;
    Ok(built(root).join(name))
}

/// A product of a platform's build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Artifact {
    /// The shared C library without the engine.
    Library,
    /// The C library with the engine, shared and static.
    AllInOne,
    /// The engine library, which `Library`, `Addon` and `Jni` load.
    Engine,
    /// The addon for Node.
    Addon,
    /// The library for Java.
    Jni,
    /// The command and the server.
    Programs,
}

impl Artifact {
    /// The crates that it is built from.
    pub const fn crates(self) -> &'static [&'static str] {
        match self {
            Artifact::Library => &["kimberlite-ffi-rlib"],
            Artifact::AllInOne => &["kimberlite-ffi"],
            Artifact::Engine => &["kimberlite-embedded"],
            Artifact::Addon => &["kimberlite-node"],
            Artifact::Jni => &["kimberlite-jni"],
            Artifact::Programs => &["kimberlite-cli", "kimberlite-server"],
        }
    }

    /// The crates whose code a package with this artifact holds.
    pub const fn packaged_crates(self) -> &'static [&'static str] {
        match self {
            Artifact::Library => &["kimberlite-ffi-rlib", "kimberlite-embedded"],
            Artifact::AllInOne => &["kimberlite-ffi", "kimberlite-ffi-rlib", "kimberlite-embedded"],
            Artifact::Addon => &["kimberlite-node", "kimberlite-embedded"],
            Artifact::Jni => &["kimberlite-jni", "kimberlite-embedded"],
            Artifact::Engine | Artifact::Programs => self.crates(),
        }
    }

    /// The name that Cargo gives its shared library, where that of kimberlite-ffi is `c_library`.
    pub fn file_name(self, c_library: &str) -> String {
        c_library.replace("kimberlite_ffi", &self.crates()[0].replace('-', "_"))
    }

    /// Cargo's subcommand and what it selects.
    pub fn arguments(self) -> Vec<&'static str> {
        let mut arguments = match self {
            // Cargo leaves out link-time optimisation if the crate is also built as an rlib.
            Artifact::AllInOne => vec!["rustc", "--lib", "--crate-type", "cdylib,staticlib"],
            Artifact::Engine => vec!["rustc", "--lib", "--crate-type", "cdylib"],
            Artifact::Library => vec!["rustc", "--lib", "--crate-type=cdylib", "--features=python"],
            Artifact::Addon | Artifact::Jni => vec!["build", "--lib"],
            Artifact::Programs => vec!["build", "--bins"],
        };
        let crates = match self {
            // Apart, each would compile what they share with other features.
            Artifact::Addon | Artifact::Jni => &["kimberlite-node", "kimberlite-jni"],
            _ => self.crates(),
        };
        arguments.extend(crates.iter().flat_map(|name| ["--package", name]));
        arguments
    }
}

/// Builds an artifact for this machine, the same way for packages and benchmarks; returns its
/// directory.
pub fn build_artifact(root: &Path, artifact: Artifact, profile: &str) -> Result<PathBuf, String> {
    if profile == PROFILE {
        return if artifact == Artifact::Programs { build_all(root) } else { build_library(root) };
    }
    let built = target(root).join(profile);
    if matches!(artifact, Artifact::AllInOne | Artifact::Engine) {
        // A plain `cargo build` leaves a library of the same name without link-time optimization,
        // which Cargo would consider up to date.
        let _ = std::fs::remove_file(built.join("deps").join(artifact.file_name(&library_name())));
    }
    let mut build = cargo(root, artifact.arguments());
    run(name_commit(root, &mut build).args(["--profile", profile]))?;
    Ok(built)
}

/// Makes the programs report the checkout's current commit. Otherwise they would keep the commit of
/// an earlier build of the same code, and a second build of a package would have other bytes.
pub fn name_commit<'a>(root: &Path, cargo: &'a mut Command) -> &'a mut Command {
    let mut git = cmd!("git --git-dir=.git describe --always --dirty --abbrev=40 --exclude=*");
    match quiet(git.current_dir(root)) {
        Ok(commit) => cargo.env("KIMBERLITE_COMMIT", commit.trim()),
        // An archive of the sources has no repository.
        Err(_) => cargo,
    }
}

/// The C library's file name on this platform.
pub fn library_name() -> String {
    format!("{}kimberlite_ffi{}", std::env::consts::DLL_PREFIX, std::env::consts::DLL_SUFFIX)
}

/// The C compiler: CC, else the first of the usual names.
pub fn cc() -> String {
    let usual = || ["cc", "gcc", "clang"].into_iter().find(|name| exists(name));
    std::env::var("CC").ok().or_else(|| usual().map(String::from)).unwrap_or_else(|| "cc".into())
}

/// Compiles a C program against the C library and returns its path.
pub fn compile_c(
    root: &Path,
    sources: &[PathBuf],
    name: &str,
    more: &[&str],
) -> Result<PathBuf, String> {
    compile(root, &cc(), sources, name, &[&["-std=c23", "-D_GNU_SOURCE"], more].concat())
}

/// Compiles a program against the C library unless it is up to date, and returns its path.
pub fn compile(
    root: &Path,
    compiler: &str,
    sources: &[PathBuf],
    name: &str,
    more: &[&str],
) -> Result<PathBuf, String> {
    let library = build_library(root)?;
    let folder = target(root).join("c");
    files::create(&folder)?;
    let program = folder.join(name);
    let inputs = &words!("-I {root}/crates/kimberlite-ffi {sources...}");
    let mut build = cmd!("{compiler} -Wall -Wextra -Wpedantic -Werror {inputs...} -o {program}");
    build.args(words!("-L {library} -lkimberlite_ffi -Wl,-rpath,{library} {more...}"));
    // Preprocessed source covers every header. The library is only loaded at run time.
    let recipe = shown(&build) + &quiet(cmd!("{compiler} -E {inputs...} {more...}"))?;
    let stamp = program.with_extension("recipe");
    if !program.exists() || !files::read(&stamp).is_ok_and(|last| last == recipe) {
        files::write(&stamp, "")?;
        run(build)?;
        files::write(&stamp, &recipe)?;
    }
    Ok(program)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value as Json;

    use super::*;

    /// The name and features of each crate that the command would compile. Nothing is compiled.
    fn crates(cargo: &mut Command) -> BTreeSet<(String, String)> {
        // The variable enables the unstable option on a stable toolchain.
        cargo.args(words!("--locked --unit-graph -Z unstable-options")).env("RUSTC_BOOTSTRAP", "1");
        let output = cargo.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let graph: Json = serde_json::from_slice(&output.stdout).unwrap();
        let describe = |unit: &Json| {
            let name = unit["target"]["name"].as_str().unwrap();
            (name.to_string(), format!("{} {}", unit["pkg_id"], unit["features"]))
        };
        graph["units"].as_array().unwrap().iter().map(describe).collect()
    }

    /// The client libraries of packages contain no engine, and the all-in-one library no loader.
    #[test]
    fn only_the_all_in_one_library_contains_the_engine() {
        for artifact in [Artifact::Library, Artifact::Addon, Artifact::Jni, Artifact::AllInOne] {
            let crates = crates(&mut cargo(&crate::root(), artifact.arguments()));
            let has = |name| crates.iter().any(|(found, _)| found == name);
            let is_whole = artifact == Artifact::AllInOne;
            assert_eq!(has("kimberlite_engine"), is_whole, "{artifact:?}");
            assert_eq!(has("libloading"), !is_whole, "{artifact:?}");
        }
    }

    /// With its feature `signal`, Tokio gives each runtime a copy of one process-wide socket, which
    /// a forked child would share with its parent.
    #[test]
    fn packaged_libraries_have_no_signal_socket() {
        for artifact in [Artifact::Library, Artifact::Addon, Artifact::AllInOne, Artifact::Engine] {
            let crates = crates(&mut cargo(&crate::root(), artifact.arguments()));
            let mut tokio = crates.iter().filter(|(name, _)| name == "tokio");
            assert!(!tokio.any(|(_, features)| features.contains("signal")), "{artifact:?}");
        }
    }

    /// The quickstart compiles only what it runs, and the tests need not compile any of it again.
    #[test] // slow
    fn the_quickstart_builds_a_subset_of_the_tests() {
        let root = &crate::root();
        let tests = crates(&mut cargo(root, words!("test --workspace --lib --bins --tests")));
        let mut quickstart = crates(&mut libraries_and_server(root));
        quickstart.extend(crates(build(root).args(words!("--bin quickstart --bin xtask"))));
        quickstart.retain(|(name, _)| name != "test-features");
        let different: Vec<_> = quickstart.difference(&tests).collect();
        assert!(different.is_empty(), "the tests select other features for {different:#?}");

        let has = |crates: &BTreeSet<(String, String)>, name| crates.iter().any(|c| c.0 == name);
        let libraries =
            ["kimberlite_embedded", "kimberlite_ffi", "kimberlite_jni", "kimberlite_node"];
        for name in libraries.into_iter().chain(["kimberlite-server"]) {
            assert!(has(&quickstart, name), "the quickstart needs {name}");
        }
        for name in ["kimberlite_fuzz", "object_store", "parquet"] {
            assert!(has(&tests, name) && !has(&quickstart, name), "only the tests need {name}");
        }
    }
}
