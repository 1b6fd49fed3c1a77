//! What each part of the tests needs beside Rust.

use super::parts::Part;
use crate::needs::{
    C, CPP, DOTNET, GO, JAVA, NODE, Need, PYTHON, Toolchain, WASM, has_header, need,
};
use crate::process::{cmd, exists, quiet};
use crate::{cross, wasm};

const LANGUAGES: &[Toolchain] = &[CPP, PYTHON, GO, NODE, JAVA, DOTNET, WASM];

/// What a part needs: a C compiler, the toolchains of its other languages, and single tools.
pub fn needs(part: &Part) -> impl Iterator<Item = &'static Need> {
    let (toolchains, tools): (&[Toolchain], &[Need]) = match part {
        Part::Fmt | Part::Deny | Part::Clippy | Part::Docs | Part::Rust => (&[], &[]),
        Part::C => (&[], &[CJSON, CLANG, SANITIZERS, VALGRIND]),
        Part::Codegen => (&[], &[BINUTILS]),
        Part::Python => (&[PYTHON], &[]),
        Part::Go => (&[GO], &[]),
        Part::Typescript => (&[NODE], &[]),
        Part::Java => (&[JAVA], &[]),
        Part::Cpp => (&[CPP], &[JSON, GTEST, LINTERS, CMAKE, CLANG, SANITIZERS]),
        Part::Csharp => (&[DOTNET], &[]),
        Part::Wasm => (&[NODE, WASM], &[CHROMIUM, OPENSSL]),
        Part::Scenarios | Part::Mutants => (LANGUAGES, &[JSON, CJSON]),
        Part::Prove => (&[PYTHON, GO, NODE], &[]),
        Part::Fuzz => (&[CPP], &[]),
        Part::Package => (LANGUAGES, &[CMAKE, BINUTILS, CHROMIUM]),
        Part::Arm64 => (&[CPP, PYTHON, GO, ARM64], &[CMAKE, BINUTILS]),
        Part::Quickstart => (LANGUAGES, &[]),
    };
    C.iter().chain(toolchains.iter().copied().flatten()).chain(tools)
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
