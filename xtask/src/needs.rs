//! What is needed beside Rust: whether it is here, and which packages of Debian bring it.

use std::collections::HashSet;
use std::path::Path;

use crate::process::{cmd, command, exists, quiet, run};
use crate::{cross, csharp, go, native, wasm};

/// Something that must be installed.
pub struct Need {
    pub what: &'static str,
    /// The packages of Debian and its kin, separated by spaces.
    pub package: &'static str,
    pub present: fn() -> bool,
    /// How to get it, if there is a better way than Debian's packages.
    pub command: Option<&'static str>,
}

impl Need {
    pub const fn enabled_by(self, command: &'static str) -> Need {
        Need { command: Some(command), ..self }
    }
}

pub const fn need(what: &'static str, package: &'static str, present: fn() -> bool) -> Need {
    Need { what, package, present, command: None }
}

/// What a language's programs are built and run with.
pub type Toolchain = &'static [Need];

/// What is missing and the commands that install it; `None` if nothing is missing.
pub fn advice<'a>(needs: impl IntoIterator<Item = &'a Need>) -> Option<String> {
    let missing: Vec<&Need> = needs.into_iter().filter(|need| !(need.present)()).collect();
    let names: Vec<&str> = missing.iter().map(|need| need.what).collect();
    let mut text = format!("needs {}", names.join("; "));
    text.extend(missing.iter().filter_map(|need| Some(format!("\n    {}", need.command?))));
    let from_debian = missing.iter().filter(|need| need.command.is_none());
    let packages: Vec<&str> = from_debian.map(|need| need.package).collect();
    if !packages.is_empty() {
        text += &format!("\n    sudo apt-get install {}", packages.join(" "));
    }
    (!missing.is_empty()).then_some(text)
}

pub const C: Toolchain = &[
    need("a C23 compiler, such as GCC 16", "gcc", || accepts(&native::cc(), "c", "c23")),
    need("the C library's headers", "libc6-dev", || has_header("stdio.h")),
];

pub const CPP: Toolchain = &[need("a C++23 compiler, such as GCC 16", "g++", || {
    exists("g++") && accepts("c++", "c++", "c++23")
})];

pub const CMAKE: Toolchain = &[
    need("CMake 4.4 or newer", "", || has_version("cmake", [4, 4]))
        .enabled_by("see https://cmake.org/download"),
    need("make and pkg-config", "make pkg-config", || exists("make") && exists("pkg-config")),
];

pub const PYTHON: Toolchain = &[
    need("Python 3.15 or newer", "", || {
        ["python3", "python"].iter().any(|name| has_version(name, [3, 15]))
    })
    .enabled_by("see https://www.python.org/downloads"),
    need("Python's venv module", "python3-venv", || {
        let python = if exists("python3") { "python3" } else { "python" };
        quiet(command(python, ["-c", "import ensurepip, venv"])).is_ok()
    }),
];

pub const GO: Toolchain =
    &[need("Go 1.27 or newer", "", go::is_ready).enabled_by("see https://go.dev/dl")];

pub const NODE: Toolchain =
    &[need("Node 26 or newer, with npm", "", || exists("npm") && has_version("node", [26, 0]))
        .enabled_by("see https://nodejs.org/en/download")];

pub const JAVA: Toolchain = &[
    need("a JDK of Java 25 or newer", "", || has_version("javac", [25, 0]))
        .enabled_by("see https://adoptium.net/installation"),
    need("Maven 3.10 or newer", "", || has_version("mvn", [3, 10]))
        .enabled_by("see https://maven.apache.org/install.html"),
];

pub const DOTNET: Toolchain =
    &[need("the .NET SDK 8 or newer, or micromamba", "", csharp::is_ready)
        .enabled_by("sudo apt-get install dotnet-sdk-8.0    # Ubuntu; otherwise https://dot.net")];

pub const CONDA: Toolchain =
    &[need("micromamba", "", || exists("micromamba"))
        .enabled_by("see https://mamba.readthedocs.io")];

pub const WASM: Toolchain = &[need("Rust for WebAssembly", cross::DEBIAN, wasm::is_ready)
    .enabled_by("rustup target add wasm32-unknown-unknown")];

/// What a release is sent and signed with.
pub const RELEASE: Toolchain = &[
    need("curl", "curl", || exists("curl")),
    need("GnuPG", "gpg gpg-agent", || exists("gpg") && exists("gpg-agent")),
];

/// Whether a compiler knows this standard of its language.
fn accepts(compiler: &str, language: &str, standard: &str) -> bool {
    quiet(cmd!("{compiler} -std={standard} -E -x {language} -")).is_ok()
}

/// Whether `program --version` prints this major and minor version, or a later one.
pub fn has_version(program: &str, oldest: [u32; 2]) -> bool {
    let printed = quiet(cmd!("{program} --version")).unwrap_or_default();
    first_version(&printed).is_some_and(|version| version >= oldest)
}

/// The major and minor number of the first word that is a version, such as `v26.1.0` or `25`.
fn first_version(text: &str) -> Option<[u32; 2]> {
    text.split_whitespace().find_map(|word| {
        let mut numbers = word.trim_start_matches('v').split(['.', '-']).map(str::parse);
        let major = numbers.next()?.ok()?;
        Some([major, numbers.next().and_then(Result::ok).unwrap_or(0)])
    })
}

/// Whether a compiler finds this header.
pub fn has_header(name: &str) -> bool {
    // The preprocessor also takes C++ headers, if the language is given.
    let language = if name.ends_with(".hpp") || name.starts_with("gmock") { "c++" } else { "c" };
    quiet(command(native::cc(), ["-M", "-x", language, "-include", name, "-"])).is_ok()
}

/// The words before a command that changes the machine; none if this process may not change it.
fn as_root() -> Option<&'static [&'static str]> {
    if quiet(cmd!("id -u")).is_ok_and(|id| id.trim() == "0") {
        return Some(&[]);
    }
    // A hosted runner is thrown away after its job. Anywhere else, sudo is the user's decision.
    let hosted = std::env::var("RUNNER_ENVIRONMENT").is_ok_and(|kind| kind == "github-hosted");
    hosted.then_some(&["sudo", "--non-interactive", "--preserve-env=DEBIAN_FRONTEND"])
}

/// Installs what is missing of these, where apt-get is there and may; else the error lists it.
pub fn install(root: &Path, needs: impl IntoIterator<Item = &'static Need>) -> Result<(), String> {
    let mut seen = HashSet::new();
    let distinct = needs.into_iter().filter(|need| seen.insert(need.what));
    let missing: Vec<&Need> = distinct.filter(|need| !(need.present)()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let mut packages: Vec<&str> =
        missing.iter().flat_map(|need| need.package.split_whitespace()).collect();
    packages.sort_unstable();
    packages.dedup();
    let names = packages.join(" ");
    if let Some(before) = as_root().filter(|_| exists("apt-get") && !packages.is_empty()) {
        println!("installing {names}");
        let install = [&["install", "--yes", "--no-install-recommends"], &packages[..]].concat();
        for arguments in [&["update"], &install[..]] {
            let words = [before, &["apt-get", "--quiet=2"], arguments].concat();
            let mut apt = command(words[0], &words[1..]);
            run(apt.current_dir(root).env("DEBIAN_FRONTEND", "noninteractive"))?;
        }
    }
    advice(missing).map_or(Ok(()), |advice| Err(format!("this command {advice}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each tool's version is found and compared as numbers, so that 3.10 follows 3.9.
    #[test]
    fn reads_the_versions_of_tools() {
        assert_eq!(first_version("Apache Maven 3.10.3 (4234abd)\nJava version: 25"), Some([3, 10]));
        assert_eq!(first_version("cmake version 4.4.4"), Some([4, 4]));
        assert_eq!(first_version("v26.15.1"), Some([26, 15]));
        assert_eq!(first_version("javac 26-ea"), Some([26, 0]));
        assert_eq!(first_version("command not found"), None);
        assert!(!has_version("a-program-that-is-missing", [0, 0]));
    }
}
