//! Rust's tools that are not part of it: subcommands of Cargo, which are built once and kept below
//! target/tools, and the nightly toolchain.

use std::path::{Path, PathBuf};

use crate::files;
use crate::once::once;
use crate::process::{cargo, cmd, command, exists, quiet, run, target, words};

/// The settings of a build without optimization, for tools that run only briefly.
pub const QUICKLY_BUILT: [(&str, &str); 3] = [
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"),
    ("CARGO_PROFILE_RELEASE_LTO", "off"),
    ("CARGO_PROFILE_RELEASE_DEBUG", "false"),
];

/// The program of exactly this version, installed where it is not there; `settings` are the
/// environment that it is built with.
pub fn installed(
    root: &Path,
    name: &str,
    version: &str,
    settings: &[(&str, &str)],
) -> Result<PathBuf, String> {
    let folder = target(root).join("tools");
    let program = folder.join("bin").join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    let word = name.trim_start_matches("cargo-");
    let found = quiet(cmd!("{program} {word} --version")).unwrap_or_default();
    if found.split_whitespace().nth(1) == Some(version) {
        return Ok(program);
    }
    println!("installing {name} {version} below {}", folder.display());
    let mut install = cargo(root, words!("install {name} --locked --force --quiet"));
    install.args(["--version", version, "--root"]).arg(&folder);
    run(install.envs(settings.iter().copied()))?;
    Ok(program)
}

/// The nightly toolchain's name.
pub fn nightly() -> String {
    std::env::var("KIMBERLITE_NIGHTLY").unwrap_or_else(|_| "nightly".to_string())
}

/// The target of the nightly compiler, such as x86_64-unknown-linux-gnu. The toolchain is installed
/// where it is missing.
pub fn host() -> Result<String, String> {
    let name = nightly();
    let missing = |e: String| {
        format!(
            "this needs the Rust toolchain {name:?}, which is not there:\n  rustup toolchain \
             install {name} --profile minimal\n(KIMBERLITE_NIGHTLY names another one.)\n{e}"
        )
    };
    if !exists("rustup") {
        return Err(missing("rustup is not in the path".to_string()));
    }
    let ask = || quiet(cmd!("rustup run {name} rustc -vV"));
    let about = ask().or_else(|_| {
        let install = words!("toolchain install {name} --profile minimal");
        run(command("rustup", install)).and_then(|()| ask()).map_err(missing)
    })?;
    let host = about.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_string).ok_or_else(|| "rustc -vV does not name its host".to_string())
}

/// Installs conda-forge packages under target/tools if they are missing; returns their prefix.
pub fn from_conda(root: &Path, packages: &[&str]) -> Result<PathBuf, String> {
    let name = packages.join("-").replace('=', "-");
    let prefix = target(root).join("tools").join(&name);
    let complete = prefix.join("complete");
    once(&name, || {
        if complete.exists() {
            return Ok(());
        }
        install_from_conda(&prefix, packages)?;
        files::write(&complete, "")
    })?;
    Ok(prefix)
}

/// Installs conda-forge packages in `prefix`, and replaces whatever was there.
pub fn install_from_conda(prefix: &Path, packages: &[&str]) -> Result<(), String> {
    println!("installing {} from conda-forge in {}", packages.join(" "), prefix.display());
    let _ = std::fs::remove_dir_all(prefix);
    let mut create = cmd!("micromamba create --yes --override-channels --channel conda-forge");
    quiet(create.args(words!("--prefix {prefix} {packages...}"))).map(drop)
}
