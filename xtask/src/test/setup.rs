//! The tools that only tests need.

use std::path::Path;

use crate::needs::{CPP, DOTNET, GO, JAVA, NODE, Need, PYTHON, Toolchain, WASM, has_header, need};
use crate::process::{cmd, exists, quiet};
use crate::scenario::runners::Sdk;
use crate::{cross, wasm};

/// What an SDK's scenario runner needs.
pub fn of_runner(sdk: Sdk) -> Vec<&'static Need> {
    let toolchains: &[Toolchain] = match sdk {
        Sdk::Rust => &[],
        Sdk::C => &[CJSON],
        Sdk::Python | Sdk::PythonAsyncio => &[PYTHON],
        Sdk::Go => &[GO],
        Sdk::Typescript => &[NODE],
        Sdk::Java | Sdk::JavaAsync => &[JAVA],
        Sdk::Cpp => &[CPP, JSON],
        Sdk::Csharp => &[DOTNET],
        Sdk::Wasm => &[NODE, WASM],
    };
    toolchains.iter().copied().flatten().collect()
}

pub const JSON: Toolchain =
    &[need("JSON for Modern C++", "nlohmann-json3-dev", || has_header("nlohmann/json.hpp"))];
pub const POSTGRES: Toolchain = &[need("the PostgreSQL server", "postgresql", || {
    let versions = crate::files::inside("/usr/lib/postgresql".as_ref(), "").unwrap_or_default();
    exists("initdb") || versions.iter().any(|version| version.join("bin/initdb").exists())
})];
pub const PGXS: Toolchain =
    &[need("PostgreSQL's server headers, and make", "postgresql-server-dev-all make", || {
        let headers = quiet(cmd!("pg_config --includedir-server")).unwrap_or_default();
        exists("make") && Path::new(headers.trim()).join("postgres.h").exists()
    })];
pub const PGBOUNCER: Toolchain = &[need("PgBouncer", "pgbouncer", || {
    exists("pgbouncer") || Path::new("/usr/sbin/pgbouncer").exists()
})];
pub const POSTGRES_DRIVERS: Toolchain =
    &[need("pgjdbc and psqlODBC", "libpostgresql-jdbc-java odbc-postgresql unixodbc", || {
        let drivers = quiet(cmd!("odbcinst -q -d")).unwrap_or_default();
        Path::new("/usr/share/java/postgresql.jar").exists() && drivers.contains("PostgreSQL")
    })];
pub const GTEST: Toolchain =
    &[need("GoogleTest", "libgtest-dev libgmock-dev", || has_header("gmock/gmock.h"))];
pub const CPP_LINTERS: Toolchain =
    &[need("the C++ linters", "clang-format-22 clang-tidy-22 doxygen", || {
        ["clang-format-22", "clang-tidy-22", "doxygen"].into_iter().all(exists)
    })];
pub const BINUTILS: Toolchain =
    &[need("nm and objdump", "binutils", || exists("nm") && exists("objdump"))];
pub const CJSON: Toolchain =
    &[need("cJSON, for the scenarios in C", "libcjson-dev", || has_header("cjson/cJSON.h"))];
pub const SANITIZERS: Toolchain =
    &[need("Clang with its sanitizers", "clang-22 libclang-rt-22-dev", has_sanitizers)];
pub const VALGRIND: Toolchain =
    &[need("Valgrind", "valgrind", || !cfg!(target_os = "linux") || exists("valgrind"))];
pub const CHROMIUM: Toolchain =
    &[need("Chromium (KIMBERLITE_CHROMIUM may name it)", "chromium", || wasm::browser().is_some())];
pub const OPENSSL: Toolchain =
    &[need("OpenSSL's command, for certificates", "openssl", || exists("openssl"))];
pub const CURL: Toolchain =
    &[need("curl 7.82 or newer, and jq", "curl jq", || exists("curl") && exists("jq"))];
pub const RPM: Toolchain = &[need("the tools for .deb and .rpm packages", "dpkg rpm cpio", || {
    !cfg!(target_os = "linux")
        || ["dpkg-deb", "rpmbuild", "rpm2cpio", "cpio"].into_iter().all(exists)
})];
/// `--install` only has to update APT's package lists, which installing any package does.
pub const PROMTOOL: Toolchain = &[need("promtool, or APT's package lists", "dpkg", || {
    exists("promtool") || super::alerts::debian_package().is_some()
})
.enabled_by("sudo apt-get update    # or https://prometheus.io/download/")];
pub const SHELLCHECK: Toolchain = &[need("ShellCheck 0.9.0, or micromamba", "shellcheck", || {
    super::workflows::has_shellcheck() || exists("micromamba")
})];
pub const ARM64: Toolchain = &[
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
    quiet(cmd!("clang-22 -print-runtime-dir")).is_ok_and(|folder| {
        let entries = std::fs::read_dir(folder.trim()).into_iter().flatten().flatten();
        entries.into_iter().any(|entry| entry.file_name().to_string_lossy().contains("asan"))
    })
}
