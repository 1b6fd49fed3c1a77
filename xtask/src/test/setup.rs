//! What each part of the tests needs beside Rust.

use super::parts::Part;
use crate::needs::{
    C, CPP, DOTNET, GO, JAVA, NODE, Need, PYTHON, RELEASE, Toolchain, WASM, has_header, need,
};
use crate::process::{cmd, exists, or_all, quiet};
use crate::scenario::runners::Sdk;
use crate::{cross, wasm, wine};

const LANGUAGES: &[Toolchain] = &[CPP, PYTHON, GO, NODE, JAVA, DOTNET, WASM];

/// Toolchains of other languages, and single tools.
type Needs = (&'static [Toolchain], &'static [Need]);

/// What a part needs, a C compiler included. The scenarios need what these SDKs need; without any,
/// what all of them need.
pub fn needs(part: Part, sdks: &[Sdk]) -> impl Iterator<Item = &'static Need> {
    let runs_scenarios = matches!(part, Part::Scenarios | Part::Mutants);
    let sdks = if runs_scenarios { or_all(sdks) } else { &[] };
    let lists = sdks.iter().map(|&sdk| of_runner(sdk)).chain([of_part(part)]);
    let own =
        lists.flat_map(|(toolchains, tools)| toolchains.iter().copied().flatten().chain(tools));
    C.iter().chain(own)
}

fn of_runner(sdk: Sdk) -> Needs {
    match sdk {
        Sdk::Rust => (&[], &[]),
        Sdk::C => (&[], &[CJSON]),
        Sdk::Python | Sdk::PythonAsyncio => (&[PYTHON], &[]),
        Sdk::Go => (&[GO], &[]),
        Sdk::Typescript => (&[NODE], &[]),
        Sdk::Java | Sdk::JavaAsync => (&[JAVA], &[]),
        Sdk::Cpp => (&[CPP], &[JSON]),
        Sdk::Csharp => (&[DOTNET], &[]),
        Sdk::Wasm => (&[NODE, WASM], &[]),
    }
}

fn of_part(part: Part) -> Needs {
    match part {
        Part::Fmt | Part::Deny | Part::Clippy | Part::Docs | Part::Rust => (&[], &[]),
        Part::C => (&[], &[CJSON, CLANG, SANITIZERS, VALGRIND]),
        Part::Codegen => (&[], &[BINUTILS]),
        Part::Workflows => (&[GO], &[SHELLCHECK]),
        Part::Release => (&[PYTHON, NODE, RELEASE], &[]),
        Part::Compatibility => (&[CPP, PYTHON, GO, NODE, JAVA, DOTNET], &[]),
        Part::Python => (&[PYTHON], &[]),
        Part::Go => (&[GO], &[]),
        Part::Typescript => (&[NODE], &[]),
        Part::Java => (&[JAVA], &[]),
        Part::Cpp => (&[CPP], &[JSON, GTEST, LINTERS, CMAKE, CLANG, SANITIZERS]),
        Part::Csharp => (&[DOTNET], &[]),
        Part::Wasm => (&[NODE, WASM], &[CHROMIUM, OPENSSL]),
        Part::Site => (&[PYTHON, NODE, WASM], &[CHROMIUM]),
        Part::Scenarios | Part::Mutants => (&[], &[]),
        Part::Prove => (&[PYTHON, GO, NODE], &[]),
        Part::Fuzz => (&[CPP], &[]),
        Part::Package => (LANGUAGES, &[CMAKE, BINUTILS, CHROMIUM]),
        Part::Arm64 => (&[CPP, PYTHON, GO, ARM64], &[CMAKE, BINUTILS]),
        Part::Wine => (&[wine::NEEDS], &[]),
        Part::Platforms => (LANGUAGES, &[CMAKE, BINUTILS]),
        Part::Quickstart => (LANGUAGES, &[]),
    }
}

const JSON: Need =
    need("JSON for Modern C++, for the scenarios in C++", "nlohmann-json3-dev", || {
        has_header("nlohmann/json.hpp")
    });
const GTEST: Need = need("GoogleTest", "libgtest-dev libgmock-dev", || has_header("gmock/gmock.h"));
const LINTERS: Need = need("the checkers of C++", "clang-format clang-tidy doxygen", || {
    ["clang-format", "clang-tidy", "doxygen"].into_iter().all(exists)
});
const CMAKE: Need = need("CMake, make and pkg-config", "cmake make pkg-config", || {
    ["cmake", "make", "pkg-config"].into_iter().all(exists)
});
const BINUTILS: Need = need("nm and objdump", "binutils", || exists("nm") && exists("objdump"));
const CJSON: Need =
    need("cJSON, for the scenarios in C", "libcjson-dev", || has_header("cjson/cJSON.h"));
const CLANG: Need =
    need("Clang, for the sanitizers", "clang", || exists("clang") || exists("clang-14"));
const SANITIZERS: Need = need("Clang's sanitizers", "libclang-rt-dev", has_sanitizers);
const VALGRIND: Need =
    need("Valgrind", "valgrind", || !cfg!(target_os = "linux") || exists("valgrind"));
const CHROMIUM: Need =
    need("Chromium (KIMBERLITE_CHROMIUM may name it)", "chromium", || wasm::browser().is_some());
const OPENSSL: Need = need("OpenSSL's command, for certificates", "openssl", || exists("openssl"));
const SHELLCHECK: Need = need("ShellCheck", "shellcheck", || exists("shellcheck"));
const ARM64: Toolchain = &[
    need("a C++ compiler for Linux on arm64", "g++-aarch64-linux-gnu", || {
        !cross::TESTS || exists("aarch64-linux-gnu-g++")
    }),
    need(
        "Rust for Linux on arm64 (or: rustup target add aarch64-unknown-linux-gnu)",
        cross::DEBIAN,
        || !cross::TESTS || cross::is_ready(cross::EMULATED),
    ),
    need(
        "an emulator of arm64 and its C library",
        "qemu-user-static libc6-arm64-cross libgcc-s1-arm64-cross",
        cross::can_emulate,
    ),
];

/// Whether Clang, where it is there at all, can link a program with its sanitizers.
fn has_sanitizers() -> bool {
    let Some(clang) = ["clang", "clang-14"].into_iter().find(|name| exists(name)) else {
        return false;
    };
    quiet(cmd!("{clang} -print-runtime-dir")).is_ok_and(|folder| {
        let entries = std::fs::read_dir(folder.trim()).into_iter().flatten().flatten();
        entries.into_iter().any(|entry| entry.file_name().to_string_lossy().contains("asan"))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The Debian packages beyond those of C.
    fn packages(part: Part, sdks: &[Sdk]) -> Vec<&'static str> {
        let all: BTreeSet<&str> = needs(part, sdks).map(|need| need.package).collect();
        all.into_iter().filter(|name| C.iter().all(|need| need.package != *name)).collect()
    }

    /// The scenarios of one SDK need the tools of that SDK alone.
    #[test]
    fn needs_follow_the_sdk() {
        for part in [Part::Scenarios, Part::Mutants] {
            assert_eq!(packages(part, &[Sdk::Go]), ["golang-go"]);
            assert_eq!(packages(part, &[Sdk::Rust]), [""; 0]);
            assert_eq!(packages(part, &[Sdk::C, Sdk::Typescript]), ["libcjson-dev", "nodejs npm"]);
        }
    }

    /// Without `--sdk` the scenarios need every language, and `--sdk` changes no other part.
    #[test]
    fn without_an_sdk_all_are_needed() {
        let all = packages(Part::Scenarios, &[]);
        for need in LANGUAGES.iter().copied().flatten() {
            assert!(all.contains(&need.package), "{}", need.what);
        }
        assert_eq!(packages(Part::Go, &[Sdk::Java]), ["golang-go"]);
    }
}
