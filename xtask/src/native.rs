//! Builds the native code that SDKs load and run, and programs that link the C library.

use std::path::{Path, PathBuf};

pub use xtask_launcher::{build, built};

use crate::files;
use crate::once::once;
use crate::process::{cargo, cmd, exists, quiet, run, shown, target, words};

/// The profile of the development build, which the quickstart and all tests share.
pub const PROFILE: &str = "dev";

/// Builds everything that the SDKs' tests load or run.
pub fn build_all(root: &Path) -> Result<(), String> {
    let programs = words!("--bin kimberlite-server --bin kimberlite --bin kimberlite-scenarios");
    once("native", || run(build(root).arg("--lib").args(programs)))
}

/// Builds the C, Node and JNI libraries; returns their directory.
pub fn build_library(root: &Path) -> Result<PathBuf, String> {
    build_all(root).map(|()| built(root))
}

/// Builds the server; returns its path.
pub fn build_server(root: &Path) -> Result<PathBuf, String> {
    build_all(root).map(|()| built(root).join("kimberlite-server"))
}

/// Builds any program of the workspace; returns its path.
pub fn build_program(root: &Path, name: &str) -> Result<PathBuf, String> {
    once(name, || run(build(root).args(["--bin", name])))?;
    Ok(built(root).join(name))
}

/// A product of a platform's build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Artifact {
    /// The C library, shared and static.
    Library,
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
            Artifact::Library => &["kimberlite-ffi"],
            Artifact::Addon => &["kimberlite-node"],
            Artifact::Jni => &["kimberlite-jni"],
            Artifact::Programs => &["kimberlite-cli", "kimberlite-server"],
        }
    }

    /// Cargo's subcommand and what it selects.
    pub fn arguments(self) -> Vec<&'static str> {
        let mut arguments = match self {
            // Cargo leaves out link-time optimisation if the crate is also built as an rlib.
            Artifact::Library => vec!["rustc", "--lib", "--crate-type", "cdylib,staticlib"],
            Artifact::Addon | Artifact::Jni => vec!["build", "--lib"],
            Artifact::Programs => vec!["build", "--bins"],
        };
        let crates = match self {
            // Apart, each would compile what they share with other features.
            Artifact::Addon | Artifact::Jni => &["kimberlite-node", "kimberlite-jni"],
            _ => self.crates(),
        };
        arguments.extend(crates.iter().flat_map(|name| ["--package", name]));
        if self != Artifact::Programs {
            arguments.extend(["--config", "packaging/library-profile.toml"]);
        }
        arguments
    }
}

/// Builds an artifact for this machine, the same way for packages and benchmarks; returns its
/// directory.
pub fn build_artifact(root: &Path, artifact: Artifact, profile: &str) -> Result<PathBuf, String> {
    if profile == PROFILE {
        return build_library(root);
    }
    let built = target(root).join(profile);
    if artifact == Artifact::Library {
        // A plain `cargo build` leaves a library of the same name without link-time optimization,
        // which Cargo would consider up to date.
        let _ = std::fs::remove_file(built.join("deps").join(library_name()));
    }
    run(cargo(root, artifact.arguments()).args(["--profile", profile]))?;
    Ok(built)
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
    compile(root, &cc(), sources, name, &[&["-std=c11", "-D_GNU_SOURCE"], more].concat())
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
