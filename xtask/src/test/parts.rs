//! The parts of the tests, in the order in which they run: what is quick to fail comes first.

use std::path::Path;
use std::process::Command;

use clap::ValueEnum;

use super::{deny, workflows};
use crate::process::{cargo, name_of, run, target, words};
use crate::scenario::run::ScenarioOptions;
use crate::{codegen, cpp, csharp, go, java, python, scenario, typescript, wasm};

/// A part of the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Rust is formatted.
    Fmt,
    /// The hosted workflows and their scripts pass actionlint and ShellCheck.
    Workflows,
    /// Dependencies' licences and sources are allowed.
    Deny,
    /// Clippy finds nothing in any crate.
    Clippy,
    /// Rust's documentation builds without a warning.
    Docs,
    /// The crates' own tests.
    Rust,
    /// The C programs, plain and under Valgrind.
    C,
    /// Generated files are up to date, and nothing that was released has changed.
    Codegen,
    /// The Python package: types, style, tests.
    Python,
    /// The Go module: style, checkers, every platform, tests, old and new Go.
    Go,
    /// The TypeScript package: types, style, tests on Node and Bun.
    Typescript,
    /// The Java package: types, style, reference, tests.
    Java,
    /// The C++ headers: style, reference, checkers, tests, sanitizers.
    Cpp,
    /// The C# package: style, the compiler, tests, examples.
    Csharp,
    /// The WebAssembly package: types, style, tests on Node, Deno and Bun, and in Chromium.
    Wasm,
    /// The site: no dead link; tabs, search and the live example in Chromium.
    Site,
    /// The shared scenarios in every SDK, embedded, on a server and on a cluster.
    Scenarios,
    /// Scenarios made false: every runner must notice.
    Mutants,
    /// Kills, cuts and pauses of a real server under load; histories of its clients, judged.
    Prove,
    /// The fuzz targets: their seeds on stable Rust, then each for a minute.
    Fuzz,
    /// The packages, installed in a clean place.
    Package,
    /// A release: its dry run, and one to stand-ins of the registries, interrupted and taken up.
    Release,
    /// The examples and public tests of the released commit, against today's SDKs.
    Compatibility,
    /// The library for Linux on arm64, in Go and in a device's program in C++, by an emulator.
    Arm64,
    /// The log, the engine and the service for Windows, under Wine.
    Wine,
    /// The releases of every platform, inspected and run in clean rooms; takes hours, and needs root.
    Platforms,
    /// The quickstart, as a newcomer runs it.
    Quickstart,
}

impl Part {
    /// The name on the command line.
    pub fn name(self) -> String {
        name_of(&self)
    }

    /// Whether it may run beside the others, which share a Python environment, npm's folders and
    /// Maven's. With these, both halves take about as long.
    pub const fn runs_beside(self) -> bool {
        use Part::*;
        matches!(self, Fmt | Deny | Clippy | Docs | Rust | C | Codegen | Cpp | Prove | Fuzz)
    }

    /// What it shows.
    pub fn about(self) -> String {
        let value = self.to_possible_value();
        value.and_then(|v| v.get_help().map(ToString::to_string)).unwrap_or_default()
    }

    /// The command that runs just this part.
    pub fn again(self, options: &ScenarioOptions) -> String {
        let mut text = format!("cargo xtask test {}", self.name());
        if self == Part::Scenarios || self == Part::Mutants {
            if let Some(file) = &options.file {
                text += &format!(" --file {}", file.display());
            }
            if options.mutate {
                text += " --mutate";
            }
            for sdk in &options.sdks {
                text += &format!(" --sdk {}", sdk.name());
            }
        }
        text
    }

    pub fn run(self, root: &Path, options: &ScenarioOptions) -> Result<(), String> {
        match self {
            Part::Fmt => {
                run(cargo(root, words!("fmt --all --check")))?;
                run(cargo(root, words!("fmt --manifest-path fuzz/Cargo.toml --check")))
            }
            Part::Workflows => workflows::check(root),
            Part::Release => crate::release::test(root),
            Part::Compatibility => crate::compatibility::test(root),
            Part::Deny => deny::check(root),
            Part::Codegen => codegen::check(root),
            Part::Clippy => {
                let (clippy, target) =
                    (words!("clippy --quiet --all-targets --locked"), target(root));
                run(cargo(root, &clippy).args(words!("--workspace -- -D warnings")))?;
                // The fuzz targets are a workspace of their own, which no other quick part
                // compiles.
                let fuzz = words!("--manifest-path fuzz/Cargo.toml --no-default-features");
                run(cargo(root, &clippy)
                    .args(words!("--target-dir {target} {fuzz...} -- -D warnings")))
            }
            Part::Docs => {
                let mut doc = cargo(root, words!("doc --quiet --workspace --no-deps --locked"));
                run(doc.env("RUSTDOCFLAGS", "-D warnings"))
            }
            Part::Rust => {
                let mut tests = cargo(root, words!("test --workspace --locked --no-fail-fast"));
                // The same cases in every run. `cargo test` by itself looks at others each time.
                let seed = std::env::var("PROPTEST_RNG_SEED").unwrap_or_else(|_| "1".into());
                tests.env("PROPTEST_RNG_SEED", seed);
                // This one is for those who run `cargo test`: the part for C does the same, and
                // more.
                run(tests.args(["--", "--skip", "c_tests_pass"]))
            }
            Part::Wasm => wasm::test(root),
            Part::Site => crate::site::test(root),
            // A development build keeps its debug assertions.
            Part::C => {
                run(Command::new(root.join("crates/kimberlite-ffi/tests/c/run.sh")).arg("dev"))
            }
            Part::Python => python::test(root),
            Part::Go => go::test(root),
            Part::Typescript => typescript::test(root),
            Part::Java => java::test(root),
            Part::Cpp => cpp::test(root),
            Part::Csharp => csharp::test(root),
            Part::Scenarios => scenario::run::run(root, options, options.mutate),
            Part::Mutants => scenario::run::run(root, options, true),
            Part::Prove => crate::prove::test(root),
            Part::Fuzz => crate::fuzz::test(root),
            Part::Package => crate::package::test(root),
            Part::Arm64 => crate::package::test_emulated(root),
            Part::Wine => crate::wine::test(root),
            Part::Platforms => crate::platforms::test(root),
            Part::Quickstart => {
                let all = crate::quickstart::Language::value_variants();
                crate::quickstart::run_programs(root, all, true)
            }
        }
    }
}
