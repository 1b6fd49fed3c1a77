//! `cargo xtask`: the commands that build, test and explain Kimberlite.

mod bench;
mod cluster;
mod codegen;
mod compatibility;
mod contract;
mod cpp;
mod cross;
mod csharp;
mod files;
mod frameworks;
mod fuzz;
mod go;
mod java;
mod names;
mod native;
mod needs;
mod package;
mod platforms;
mod process;
mod prove;
mod python;
mod quickstart;
mod release;
mod scenario;
mod server;
mod site;
mod targets;
mod test;
mod tools;
mod typescript;
mod version;
mod wasm;
mod wine;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Builds, tests and explains Kimberlite")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Writes the generated files from spec/api.toml and the source of kimberlite-ffi.
    Codegen {
        /// Writes nothing; fails if a file is out of date, a released number, function or struct
        /// was changed, or a test of an operation or error is missing.
        #[arg(long)]
        check: bool,
        /// Records this version's numbers, functions and structs in spec/abi; later ones keep them.
        #[arg(long, conflicts_with = "check")]
        freeze: bool,
    },
    /// Shows a first database working, then the same program in each language that is installed
    /// here, embedded and over TLS.
    Quickstart {
        /// The languages to run; by default all whose tools are installed.
        languages: Vec<quickstart::Language>,
        /// Also runs each against three members, whose leader is killed and started again
        /// meanwhile.
        #[arg(long)]
        cluster: bool,
    },
    /// Sets up what the tests need and runs them; without a part, all but `platforms`.
    Test(test::Options),
    /// Builds the packages that users install, below target/packages.
    Package(package::Options),
    /// Inspects what `package --all-targets` has made, and tries it in clean rooms; needs root.
    Platforms(platforms::Options),
    /// Builds the documentation's site in target/site; fails on a dead link.
    Site {
        /// Also builds the languages' API references into it; needs Maven and Doxygen.
        #[arg(long)]
        references: bool,
    },
    /// Sets the version of every package, in manifests, lock files, pages and generated files.
    Version {
        /// The new version, as X.Y.Z.
        version: version::Version,
    },
    /// Publishes the packages of target/packages, except those that a registry already has.
    Release(release::Options),
    /// Measures experiment by experiment; building the releases takes minutes the first time.
    Bench(bench::Options),
    /// Breaks real servers and networks under load, and checks that nothing was lost or duplicated.
    Prove {
        #[command(subcommand)]
        proof: prove::Proof,
    },
    /// Fuzzes decoders, state machines and the engine; requires a nightly toolchain.
    Fuzz(fuzz::Options),
    /// Builds what the npm scripts of sdks/wasm need of Rust: the server, and the module, whose
    /// path it prints.
    Wasm,
    /// Writes the scenarios, on embedded databases only, for a runner that you start yourself.
    Scenarios {
        /// The JSON file to write.
        out: PathBuf,
        /// The scenarios; test-fixtures/scenarios.yaml by default.
        #[arg(long)]
        file: Option<PathBuf>,
        /// Writes the mutants instead.
        #[arg(long)]
        mutate: bool,
    },
}

fn main() -> ExitCode {
    if let Some(path) = process::library_path() {
        // SAFETY: no other thread runs yet.
        unsafe { std::env::set_var("LD_LIBRARY_PATH", path) };
    }
    let root = root();
    let result = match Arguments::parse().command {
        Command::Codegen { check: true, .. } => codegen::check(&root),
        Command::Codegen { freeze: true, .. } => codegen::freeze(&root),
        Command::Codegen { .. } => codegen::write(&root),
        Command::Quickstart { languages, cluster } => {
            quickstart::run_programs(&root, &languages, cluster)
        }
        Command::Test(options) => test::run(&root, &options),
        Command::Package(options) => package::prepare_and_make(&root, &options),
        Command::Platforms(options) => platforms::run(&root, &options),
        Command::Site { references } => site::prepare_and_build(&root, references),
        Command::Version { version } => version::set(&root, version),
        Command::Release(options) => release::run(&root, &options),
        Command::Bench(options) => bench::run_all(&root, &options),
        Command::Prove { proof } => prove::run_proof(&root, &proof),
        Command::Fuzz(options) => fuzz::run_all(&root, &options),
        Command::Wasm => wasm::prepare(&root),
        Command::Scenarios { out, file, mutate } => {
            scenario::render_to(&root, file.as_deref(), &out, mutate)
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("error: {message}");
            ExitCode::FAILURE
        }
    }
}

/// The repository's folder: the parent of xtask's.
fn root() -> PathBuf {
    // Cargo says where it runs xtask, which another clone with the same target folder may have
    // built.
    let folder = std::env::var_os("CARGO_MANIFEST_DIR");
    let folder = folder.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    folder.parent().map(Path::to_path_buf).unwrap_or_default()
}
