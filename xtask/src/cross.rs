//! Builds for other platforms than this machine's: with rustup where it has the target, else with
//! Debian's rustc-web, which builds the standard library from its sources.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{
    self, Arguments, cmd, command, exists, path_with, quiet, run, search_path, target, words,
};
use crate::python;
use crate::targets::Target;

const DEBIAN_CARGO: &str = "/usr/bin/cargo";
/// Its packages.
pub const DEBIAN: &str = "rustc-web cargo-web rust-web-src";
const DEBIAN_SOURCES: &str = "/usr/lib/rustlib/src/rust/library/std";

/// The C compiler and the linker for every platform, and Cargo's way to them.
const ZIG: [&str; 2] = ["ziglang==0.17.1", "cargo-zigbuild==0.24.0"];

/// The oldest glibc that the libraries run with.
const GLIBC: &str = "2.17";

/// The platform that is built for and tried on another: Linux on arm64, on x86-64.
pub const EMULATED: &str = "aarch64-unknown-linux-gnu";

/// What runs its programs, and where its C library lies.
pub const EMULATOR: [&str; 3] = ["qemu-aarch64-static", "-L", "/usr/aarch64-linux-gnu"];

/// Whether this machine is one where that is done.
pub const TESTS: bool = cfg!(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"));

/// Whether the emulator and its C library are there.
pub fn can_emulate() -> bool {
    !TESTS || (exists(EMULATOR[0]) && Path::new(EMULATOR[2]).exists())
}

/// Whether Rust can compile for a target here.
pub fn is_ready(triple: &str) -> bool {
    has_target(triple) || (Path::new(DEBIAN_CARGO).exists() && Path::new(DEBIAN_SOURCES).exists())
}

pub fn has_target(triple: &str) -> bool {
    let installed = quiet(cmd!("rustup target list --installed"));
    installed.is_ok_and(|list| list.lines().any(|line| line == triple))
}

/// What links for WebAssembly. Rustup's toolchain brings one; Debian's rustc has none of its own,
/// and its /usr/bin/rust-lld leads into a package that may be missing.
pub fn wasm_linker() -> Option<PathBuf> {
    let libraries = quiet(cmd!("rustc --print target-libdir")).ok()?;
    let own = Path::new(libraries.trim()).parent()?.join("bin/rust-lld");
    let on_path = search_path().into_iter().map(|folder| folder.join("rust-lld"));
    std::iter::once(own).chain(on_path).find(|program| program.is_file())
}

/// Cargo for another target, with a folder of its own: another compiler's artifacts would be thrown
/// away at every change between the two. Programs are looked for in `tools` first.
pub fn cargo(
    root: &Path,
    triple: &str,
    mut tools: Vec<PathBuf>,
    arguments: impl Arguments,
) -> Result<Command, String> {
    let mut cargo = if has_target(triple) {
        process::cargo(root, arguments)
    } else {
        // Its rustc must come before rustup's, which would read rust-toolchain.toml.
        tools.push("/usr/bin".into());
        let mut debian = command(DEBIAN_CARGO, arguments);
        debian.current_dir(root).env("RUSTC_BOOTSTRAP", "1");
        debian.arg("-Zbuild-std=std,panic_abort,panic_unwind");
        if let Some(linker) = wasm_linker() {
            debian.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER", linker);
        }
        debian.env_remove("RUSTUP_TOOLCHAIN").env_remove("RUSTC").env_remove("CARGO");
        debian
    };
    cargo.env("PATH", path_with(&tools, &[])?).env("CARGO_TARGET_DIR", folder(root));
    Ok(cargo)
}

pub fn folder(root: &Path) -> PathBuf {
    target(root).join("cross")
}

/// Builds the C library for another Linux with glibc, without the names that only debuggers read;
/// returns its path.
pub fn library(root: &Path, target: &Target, profile: &str) -> Result<PathBuf, String> {
    let triple = target.triple.as_str();
    if !triple.ends_with("-linux-gnu") {
        return Err(format!("{triple}: only libraries for Linux with glibc are built elsewhere"));
    }
    if !is_ready(triple) {
        return Err(format!(
            "Rust cannot compile for {triple} here: rustup target add {triple} (Debian: {DEBIAN})"
        ));
    }
    println!("building the C library for {triple}, profile {profile}");
    let tools = python::install(root, &ZIG)?;
    let arguments = words!("zigbuild --locked --profile {profile} --package kimberlite-ffi --lib");
    let mut build = cargo(root, triple, vec![tools], arguments)?;
    build.env(format!("CARGO_PROFILE_{}_STRIP", profile.to_uppercase()), "symbols");
    run(build.args(words!("--target {triple}.{GLIBC}")))?;
    Ok(folder(root).join(triple).join(profile).join(&target.library))
}
