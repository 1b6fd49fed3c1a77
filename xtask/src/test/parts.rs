//! The parts of the tests. Within a tier they start in this order, which keeps the cores busy.

use std::path::Path;
use std::time::Duration;

use super::setup::{
    ARM64, BINUTILS, CHROMIUM, CPP_LINTERS, CURL, GTEST, JSON, OPENSSL, PGBOUNCER, PGXS, POSTGRES,
    POSTGRES_DRIVERS, PROMTOOL, RPM, SANITIZERS, SHELLCHECK, VALGRIND,
};
use super::{alerts, cycles, deny, http, line_length, oidc, postgresql, proofs, vault, workflows};
use crate::needs::{
    C, CMAKE, CONDA, CPP, DOTNET, GO, JAVA, NODE, Need, PYTHON, RELEASE, Toolchain, WASM, need,
};
use crate::process::{cargo, cmd, run, run_within, words};
use crate::scenario::Selection;
use crate::scenario::run::ScenarioOptions;
use crate::{api, compatibility, console, cpp, csharp, fuzz, go, java, native, once, prove};
use crate::{previous_release, python, quickstart, rust, scenario, site, typescript, wasm, wine};

/// When a part runs without being named.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tier {
    /// In `cargo xtask check`, and with `--all`. These parts only read text.
    Text,
    /// In `cargo xtask test`.
    Default,
    /// With `--checks` or `--all`.
    Check,
    /// With `--all`.
    Long,
    /// Never.
    Manual,
}

impl Tier {
    /// The time limit of a part, including a cold build on a busy machine.
    pub fn limit(self) -> Duration {
        let minutes = match self {
            Tier::Text | Tier::Default | Tier::Check => 60,
            Tier::Long => 180,
            Tier::Manual => 24 * 60,
        };
        Duration::from_secs(minutes * 60)
    }
}

type Test = fn(&Path) -> Result<(), String>;

#[derive(Clone, Copy)]
enum Action {
    Run(Test),
    Scenarios(Selection),
}

/// A unit of testing that can be named on the command line.
#[derive(Clone, Copy)]
pub struct Part {
    pub name: &'static str,
    pub about: &'static str,
    pub tier: Tier,
    toolchains: &'static [Toolchain],
    action: Action,
}

const fn part(tier: Tier, name: &'static str, about: &'static str, test: Test) -> Part {
    Part { name, about, tier, toolchains: &[], action: Action::Run(test) }
}

const fn scenarios(tier: Tier, name: &'static str, about: &'static str, which: Selection) -> Part {
    Part { name, about, tier, toolchains: &[], action: Action::Scenarios(which) }
}

/// Marks parts that would otherwise occupy a job while they wait minutes for Cargo's build lock.
const CARGO: Toolchain = &[need("Cargo", "", || true)];

/// Toolchains that build in a shared directory, such as node_modules. One part uses each at a time.
const EXCLUSIVE: [Toolchain; 6] = [CARGO, PYTHON, NODE, JAVA, DOTNET, GTEST];

const SDKS: &[Toolchain] = &[CARGO, CPP, PYTHON, GO, NODE, JAVA, DOTNET];

/// Without `CARGO`: packaging needs the lock only at its start, and then keeps just one core busy.
const PACKAGES: &[Toolchain] =
    &[CPP, PYTHON, GO, NODE, JAVA, DOTNET, RPM, WASM, CMAKE, BINUTILS, CHROMIUM];

pub static PARTS: &[Part] = {
    use Tier::{Check, Default, Long, Manual, Text};
    &[
        part(Text, "cycles", "modules that import each other", cycles::check),
        part(Text, "generated", "generated files and the frozen ABI", generated),
        part(Text, "java-format", "Java formatting", java::check_format).needing(&[JAVA]),
        part(Text, "typescript-format", "Prettier, in every package", typescript::check_format)
            .needing(&[NODE]),
        part(Text, "fmt", "Rust formatting", |root| run(cargo(root, ["fmt", "--all", "--check"]))),
        part(Text, "python-format", "Ruff", python::check_format).needing(&[PYTHON]),
        part(Text, "links", "links and anchors in Markdown", site::check_links).needing(&[PYTHON]),
        part(Text, "cpp-format", "clang-format", cpp::check_format).needing(&[CPP_LINTERS]),
        part(Text, "go-format", "gofmt", go::check_format).needing(&[GO]),
        part(Text, "csharp-format", "C# line length and blanks", csharp::check_format),
        part(Text, "line-length", "lines added since the last release", line_length::check),
        part(Default, "rust", "quick Rust tests and doctests", rust::test),
        part(Default, "wasm", "WebAssembly tests on Node and in Chromium", wasm::test)
            .needing(&[NODE, WASM, CHROMIUM, OPENSSL]),
        part(Default, "oidc", "single sign-on with a local provider", oidc::test).needing(&[NODE]),
        part(Default, "java", "Java tests", java::test).needing(&[JAVA]),
        part(Default, "python", "Python tests", python::test).needing(&[PYTHON, OPENSSL]),
        part(Default, "typescript", "TypeScript tests", typescript::test).needing(&[NODE]),
        part(Default, "csharp", "C# tests", csharp::test).needing(&[DOTNET]),
        scenarios(Default, "scenarios", "shared scenarios in every SDK", Selection::Standalone),
        part(Default, "cpp", "C++ tests", cpp::test).needing(&[CPP, CMAKE, GTEST, JSON]),
        part(Default, "go", "Go tests", go::test).needing(&[GO]),
        part(Default, "c", "C ABI tests", |root| c(root, &["header", "symbols", "plain", "panic"]))
            .needing(&[BINUTILS]),
        part(Check, "codegen", "the code generator's tests", codegen),
        // These need every toolchain, so only parts that need none can run beside them.
        part(Check, "package", "packages, installed in clean projects", package).needing(PACKAGES),
        part(Check, "rust-slow", "simulations, crash tests and seeded fuzzing", rust::test_slow),
        part(Check, "schedules", "concurrent code under many schedules", prove::test_schedules),
        scenarios(Check, "scenarios-cluster", "failovers in every SDK", Selection::Cluster),
        part(Check, "quickstart", "the quickstart in every language", quickstart::test)
            .needing(SDKS),
        part(Check, "api", "the SDKs' APIs compared with the last release", api::test)
            .needing(&[PYTHON, GO, NODE, JAVA, DOTNET]),
        // This mostly waits, and needs two toolchains. Started later, it would end up alone.
        part(Check, "site", "the site, in Chromium", site::test)
            .needing(&[PYTHON, NODE, WASM, CHROMIUM]),
        part(Check, "clippy", "Rust lints", clippy).needing(&[CARGO]),
        part(Check, "console", "the web console in Chromium", |root| console::test(root, false))
            .needing(&[NODE, WASM, CHROMIUM, OPENSSL]),
        part(Check, "python-lint", "types, reference and coverage", python::lint)
            .needing(&[PYTHON, OPENSSL]),
        part(Check, "java-lint", "Error Prone and reference", java::lint).needing(&[JAVA]),
        part(Check, "cpp-lint", "clang-tidy and reference", cpp::lint).needing(&[
            CPP,
            CMAKE,
            GTEST,
            JSON,
            CPP_LINTERS,
        ]),
        part(Check, "docs", "Rust reference", docs).needing(&[CARGO]),
        part(Check, "python-postgres", "guides that use PostgreSQL", python::postgres)
            .needing(&[PYTHON, POSTGRES]),
        part(Check, "postgresql", "the foreign data wrapper", postgresql::test)
            .needing(&[PYTHON, POSTGRES, PGXS, PGBOUNCER, OPENSSL, CURL]),
        part(Check, "postgresql-lint", "clang-tidy and types", postgresql::lint).needing(&[
            PYTHON,
            PGXS,
            CPP_LINTERS,
        ]),
        part(Check, "sql-postgres", "SQL results compared with PostgreSQL's", python::sql_postgres)
            .needing(&[PYTHON, POSTGRES]),
        part(Check, "http", "the HTTP API with curl, PHP, Chromium and schemathesis", http::test)
            .needing(&[PYTHON, CURL, http::PHP, CHROMIUM]),
        part(Check, "typescript-lint", "style, types and reference", typescript::lint)
            .needing(&[NODE]),
        part(Check, "wasm-lint", "style, types and reference", wasm::lint).needing(&[NODE, WASM]),
        part(Check, "oidc-lint", "types of the test provider", oidc::lint).needing(&[NODE]),
        part(Check, "console-lint", "style and types", console::lint).needing(&[NODE, WASM]),
        part(Check, "go-lint", "vet and Staticcheck", go::lint).needing(&[GO]),
        part(Check, "csharp-lint", "analyzers, netstandard2.1", csharp::lint).needing(&[DOTNET]),
        part(Check, "proofs", "proofs verified by Go's note and tlog", proofs::test)
            .needing(&[CARGO, GO]),
        // This needs every toolchain, but keeps the cores busy by itself.
        part(Check, "compatibility", "the examples of the last release", compatibility::test)
            .needing(SDKS),
        part(Check, "deny", "licenses and sources of dependencies", deny::check),
        part(Check, "workflows", "actionlint and ShellCheck", workflows::check)
            .needing(&[GO, SHELLCHECK]),
        part(Check, "alerts", "Prometheus alerts and dashboard", alerts::check)
            .needing(&[PROMTOOL]),
        part(Long, "vault", "key_command with a local Vault", vault::test).needing(&[CONDA]),
        part(Long, "release", "a release to mock registries", |root| packaging(root, "release"))
            .needing(&[PYTHON, NODE, RELEASE]),
        part(Long, "source-installs", "pip and CMake builds from the repository", |root| {
            packaging(root, "source-installs")
        })
        .needing(&[CPP, CMAKE, PYTHON]),
        part(Long, "installers", "uv, pex, PyInstaller, pnpm, Yarn and Bun", |root| {
            packaging(root, "installers")
        })
        .needing(&[PYTHON, NODE]),
        part(Long, "upgrades", "pip, npm and Maven upgrade the last release", |root| {
            packaging(root, "upgrades")
        })
        .needing(&[PYTHON, NODE, JAVA]),
        part(Long, "prove", "real servers under faults", prove::test).needing(&[PYTHON, GO, NODE]),
        part(Long, "fuzz", "coverage-guided fuzzing on nightly Rust", fuzz::test).needing(&[CPP]),
        part(Long, "http-clients", "clients generated from OpenAPI", http::test_clients)
            .needing(&[PYTHON, GO, JAVA]),
        part(Long, "witnesses", "cosigning with local litewitnesses", proofs::witnesses)
            .needing(&[CARGO, GO]),
        part(Long, "wine", "Windows tests under Wine", wine::test).needing(&[wine::NEEDS]),
        part(Long, "arm64", "Go and C++ on emulated arm64", |root| packaging(root, "arm64"))
            .needing(&[CPP, PYTHON, GO, ARM64, CMAKE, BINUTILS]),
        part(Long, "previous-release", "changed results and costs", previous_release::test)
            .needing(&[CARGO, PYTHON, OPENSSL]),
        part(Long, "rust-api", "the crate's API compared with the last release", api::test_rust)
            .needing(&[CARGO]),
        part(Long, "rust-long", "Rust tests with larger inputs and more seeds", rust::test_long),
        part(Long, "console-long", "the console on large data", |root| console::test(root, true))
            .needing(&[NODE, WASM, CHROMIUM, OPENSSL]),
        scenarios(Long, "mutants", "falsified scenarios, which must all fail", Selection::Mutants),
        part(Long, "c-sanitizers", "Valgrind and sanitizers", |root| {
            c(root, &["valgrind", "asan"])
        })
        .needing(&[SANITIZERS, VALGRIND]),
        part(Long, "cpp-sanitizers", "sanitizers and -O2", cpp::sanitizers)
            .needing(&[CPP, CMAKE, GTEST, JSON, SANITIZERS]),
        part(Long, "python-hosts", "full size, web servers and free threading", python::hosts)
            .needing(&[PYTHON, CONDA, OPENSSL]),
        part(Long, "go-race", "Go tests with the race detector", go::race).needing(&[GO]),
        part(Long, "typescript-bun", "tests on Bun, and at full size on Node", typescript::bun)
            .needing(&[NODE]),
        part(Long, "typescript-hosts", "Next.js, Jest, Vitest and jsdom", |root| {
            packaging(root, "typescript-hosts")
        })
        .needing(&[NODE, WASM, CHROMIUM]),
        part(Long, "wasm-versions", "the optimized module on every runtime", wasm::versions)
            .needing(&[NODE, WASM, CHROMIUM, OPENSSL]),
        part(Long, "java-long", "Java tests at full size", java::test_long).needing(&[JAVA]),
        part(Long, "java-hosts", "Spring Boot 3 and 4, Kotlin and Lombok", java::hosts)
            .needing(&[JAVA]),
        part(Long, "java-postgres", "the JDBC driver compared with PostgreSQL's", java::postgres)
            .needing(&[JAVA, POSTGRES]),
        part(Long, "postgresql-long", "JDBC, ODBC and the newest PostgreSQL", postgresql::long)
            .needing(&[
                PYTHON,
                POSTGRES,
                PGXS,
                PGBOUNCER,
                OPENSSL,
                CURL,
                JAVA,
                POSTGRES_DRIVERS,
                CONDA,
            ]),
        part(Long, "csharp-hosts", "an ASP.NET Core application", csharp::hosts).needing(&[DOTNET]),
        part(Long, "csharp-versions", "oldest and newest .NET", csharp::versions)
            .needing(&[DOTNET, CONDA]),
        part(Manual, "spark", "Spark reads through JDBC and from Parquet", java::spark)
            .needing(&[JAVA]),
        part(Manual, "platforms", "all eight platforms; takes hours and needs root", |root| {
            packaging(root, "platforms")
        })
        .needing(PACKAGES),
    ]
};

impl Part {
    pub const fn needing(self, toolchains: &'static [Toolchain]) -> Part {
        Part { toolchains, ..self }
    }

    /// The tools that it needs, except those of scenario runners.
    pub fn needs(&self) -> Vec<&'static Need> {
        C.iter().chain(self.toolchains.iter().copied().flatten()).collect()
    }

    pub fn runs_scenarios(&self) -> bool {
        matches!(self.action, Action::Scenarios(_))
    }

    /// Whether the two parts write to the same directories.
    pub fn conflicts(&self, other: &Part) -> bool {
        let uses = |part: &Part, toolchain: Toolchain| {
            let used = if part.runs_scenarios() { SDKS } else { part.toolchains };
            used.iter().any(|used| used[0].what == toolchain[0].what)
        };
        EXCLUSIVE.into_iter().any(|toolchain| uses(self, toolchain) && uses(other, toolchain))
    }

    pub fn run(&self, root: &Path, options: &ScenarioOptions) -> Result<(), String> {
        match self.action {
            Action::Run(test) => test(root),
            Action::Scenarios(selection) => scenario::run::run(root, options, selection),
        }
    }
}

pub fn named(name: &str) -> Result<&'static Part, String> {
    let found = PARTS.iter().find(|part| part.name == name);
    found.ok_or_else(|| format!("there is no such part\n\n{}", help()))
}

/// The list of parts for `--help`.
pub fn help() -> String {
    let sections = PARTS.chunk_by(|a, b| a.tier == b.tier).map(|parts| {
        let heading = match parts[0].tier {
            Tier::Text => "Parts of `cargo xtask check` and --all:",
            Tier::Default => "Default parts:",
            Tier::Check => "Parts of --checks and --all:",
            Tier::Long => "Parts of --all:",
            Tier::Manual => "Only by name:",
        };
        let rows = parts.iter().map(|part| format!("\n  {:21}{}", part.name, part.about));
        rows.fold(heading.to_string(), |text, row| text + &row)
    });
    sections.collect::<Vec<_>>().join("\n\n")
}

fn c(root: &Path, modes: &[&str]) -> Result<(), String> {
    let library = native::build_library(root)?.join(native::library_name());
    let mut tests = cmd!("{root}/crates/kimberlite-ffi/tests/c/run.sh dev {modes...}");
    run(tests
        .env("KIMBERLITE_LIBRARY", library)
        .env("KIMBERLITE_SERVER", native::build_server(root)?))
}

fn clippy(root: &Path) -> Result<(), String> {
    let mut clippy = cargo(root, words!("clippy --workspace --all-targets --all-features"));
    // Clippy links nothing, so libfuzzer-sys need not compile libFuzzer.
    clippy.env("CUSTOM_LIBFUZZER_PATH", "/unused/libfuzzer.a");
    run(clippy.args(words!("--locked --keep-going -- -D warnings")))
}

fn docs(root: &Path) -> Result<(), String> {
    let mut doc = cargo(root, words!("doc --workspace --no-deps --locked"));
    run(doc.env("RUSTDOCFLAGS", "-D warnings"))
}

fn generated(root: &Path) -> Result<(), String> {
    let program = native::build_program(root, "xtask-codegen")?;
    run(cmd!("{program} --check"))
}

fn codegen(root: &Path) -> Result<(), String> {
    rust::run(&rust::build(root, &["--bin", "xtask-codegen"])?, &[])
}

fn package(root: &Path) -> Result<(), String> {
    let unit_tests = rust::run(&rust::build(root, &["--bin", "xtask-packaging"])?, &[]);
    packaging(root, "package").and(unit_tests)
}

fn packaging(root: &Path, part: &str) -> Result<(), String> {
    let program = native::build_program(root, "xtask-packaging")?;
    let mut test = cmd!("{program} test {part}");
    once::share_with(&mut test);
    run_within(test, named(part)?.tier.limit())
}
