//! The subcommands of `cargo xtask` that build, inspect and publish packages.

mod names;
mod package;
mod platforms;
mod release;
mod version;

use std::process::ExitCode;

use clap::{Parser, ValueEnum};

#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Command {
    /// Build the packages that users install, in target/packages.
    Package(package::Options),
    /// Inspect the output of `package --all-targets` and test it in clean environments; needs root.
    Platforms(platforms::Options),
    /// Set the version of every package, in manifests, lock files, pages and generated files.
    Version {
        /// The new version, as X.Y.Z.
        version: version::Version,
    },
    /// Publish the packages in target/packages, except those that a registry already has.
    Release(release::Options),
    /// Run a part of `cargo xtask test`.
    #[command(hide = true)]
    Test { part: Part },
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    Package,
    SourceInstalls,
    Installers,
    TypescriptHosts,
    Upgrades,
    Release,
    Arm64,
    Platforms,
}

fn main() -> ExitCode {
    let command = Command::parse();
    xtask::main_with(|root| match command {
        Command::Package(options) => package::prepare_and_make(root, &options),
        Command::Platforms(options) => platforms::run(root, &options),
        Command::Version { version } => version::set(root, version),
        Command::Release(options) => release::run(root, &options),
        Command::Test { part: Part::Package } => package::test(root),
        Command::Test { part: Part::SourceInstalls } => package::test_source_installs(root),
        Command::Test { part: Part::Installers } => package::test_installers(root),
        Command::Test { part: Part::TypescriptHosts } => package::test_typescript_hosts(root),
        Command::Test { part: Part::Upgrades } => package::upgrades::test(root),
        Command::Test { part: Part::Release } => release::test(root),
        Command::Test { part: Part::Arm64 } => package::test_emulated(root),
        Command::Test { part: Part::Platforms } => platforms::test(root),
    })
}
