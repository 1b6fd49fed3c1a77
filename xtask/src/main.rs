//! The subcommands of `cargo xtask` that build and test. The launcher sends the others to the code
//! generator, the packaging commands or the server.

use std::process::ExitCode;

use clap::Parser;
use xtask::{bench, console, demo, fuzz, native, prove, quickstart, site, test, wasm};

const OTHER_COMMANDS: &str = "\
More commands, each with its own --help:
  server      Run the development build of kimberlite-server with the given arguments
  codegen     Regenerate bindings and reference pages from spec/api.toml and the C ABI
  package     Build the packages that users install, in target/packages
  platforms   Inspect the packages of every platform and test them in clean environments
  version     Set the version of every package
  release     Publish the packages";

/// Build, test and release Kimberlite.
#[derive(Parser)]
#[command(bin_name = "cargo xtask", after_help = OTHER_COMMANDS)]
enum Command {
    /// Show a working database, then run the same program in each installed language, embedded and
    /// over TLS.
    Quickstart {
        /// The languages to run; by default, all that are installed.
        languages: Vec<quickstart::Language>,
        /// Also run each program against a three-member cluster whose leader is restarted.
        #[arg(long)]
        cluster: bool,
    },
    /// Check everything that only needs the text: formatting, line length, module cycles, links and
    /// generated files.
    Check(test::ToolOptions),
    /// Run the Rust and C ABI tests, and the tests and scenarios of each installed language.
    Test(test::Options),
    /// Open the web console with a synthetic clinic; needs Node and Rust's WebAssembly target.
    Demo(demo::Options),
    /// Build the native libraries, the server and the CLI for development, in target/debug.
    Build,
    /// Build the web console for the server and `kimberlite dev`; needs Node.
    Console {
        /// Use the optimized WebAssembly module, which is much smaller.
        #[arg(long)]
        release: bool,
    },
    /// Build the documentation site in target/site; fails on a dead link.
    Site {
        /// Also build the API references; needs Maven and Doxygen.
        #[arg(long)]
        references: bool,
    },
    /// Run benchmarks on a release build.
    Bench(bench::Options),
    /// Inject faults into servers under load, and check that nothing is lost or duplicated.
    Prove {
        #[command(subcommand)]
        proof: prove::Proof,
    },
    /// Fuzz decoders, state machines and the engine; needs a nightly toolchain.
    Fuzz(fuzz::Options),
    /// Build the server and the WebAssembly module for the npm scripts; prints the module's path.
    Wasm,
}

fn main() -> ExitCode {
    let command = Command::parse();
    xtask::main_with(|root| match command {
        Command::Quickstart { languages, cluster } => {
            quickstart::run_programs(root, &languages, cluster)
        }
        Command::Check(tools) => test::check(root, tools),
        Command::Test(options) => test::run(root, &options),
        Command::Demo(options) => demo::run(root, &options),
        Command::Build => native::build_all(root).map(drop),
        Command::Console { release } => {
            console::install(root, if release { "release" } else { native::PROFILE })
        }
        Command::Site { references } => site::prepare_and_build(root, references),
        Command::Bench(options) => bench::run_all(root, &options),
        Command::Prove { proof } => prove::run_proof(root, &proof),
        Command::Fuzz(options) => fuzz::run_all(root, &options),
        Command::Wasm => wasm::prepare(root),
    })
}
