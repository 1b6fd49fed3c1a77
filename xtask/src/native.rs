//! Builds the native code that SDKs load and run, and programs that link the C library.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files;
use crate::process::{cargo, cmd, exists, run, target, words};

/// The profile of what other languages load: quick at run time, without the cost of a release.
pub const PROFILE: &str = "fast";

/// What is shipped, and what the tests load and run beside it.
const SHIPPED: [&str; 3] = ["kimberlite-ffi", "kimberlite-server", "kimberlite-cli"];
const TESTED: [&str; 4] =
    ["kimberlite-node", "kimberlite-jni", "kimberlite-scenarios", "kimberlite-reliability"];

/// Cargo, to build something of the workspace. Packages that are built together share the features
/// of what they depend on: as these are always named, nothing is compiled again with other features
/// for the next thing that is built. What is built of them, the caller adds: `--lib`, `--bin NAME`.
pub fn build(root: &Path, profile: &str) -> Command {
    let mut build = cargo(root, ["build", "--profile", profile]);
    // A release has the features that users need, and none for the sake of tests.
    let tested = if profile == PROFILE { &TESTED[..] } else { &[] };
    for package in SHIPPED.iter().chain(tested) {
        build.args(["--package", package]);
    }
    build
}

/// Builds the C library; returns the folder that it is in.
pub fn build_library(root: &Path) -> Result<PathBuf, String> {
    run(build(root, PROFILE).arg("--lib"))?;
    Ok(target(root).join(PROFILE))
}

/// Builds the server; returns its path.
pub fn build_server(root: &Path) -> Result<PathBuf, String> {
    build_program(root, "kimberlite-server")
}

/// Builds the program that is called like its package; returns its path.
pub fn build_program(root: &Path, package: &str) -> Result<PathBuf, String> {
    run(build(root, PROFILE).args(["--bin", package]))?;
    Ok(target(root).join(PROFILE).join(package))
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

/// Compiles a program against the C library and returns its path.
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
    let mut compiler = cmd!("{compiler} -O1 -g -Wall -Wextra -Wpedantic -Werror");
    compiler.args(words!("-I {root}/crates/kimberlite-ffi {sources...} -o {program}"));
    run(compiler.args(words!("-L {library} -lkimberlite_ffi -Wl,-rpath,{library} {more...}")))?;
    Ok(program)
}
