//! Builds each SDK's scenario driver.

use std::path::Path;
use std::process::Command;

use crate::process::name_of;
use crate::{cpp, csharp, go, java, native, python, typescript, wasm};

/// The SDKs that run here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Sdk {
    Rust,
    C,
    Python,
    PythonAsyncio,
    Go,
    Typescript,
    Java,
    JavaAsync,
    Cpp,
    Csharp,
    Wasm,
}

/// Where an SDK accepts stream names. Each includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameSupport {
    /// In options. A parameter of Go or Rust cannot gain a type without breaking programs.
    Options,
    /// In arguments and in a transaction's appends. Java's conditions are released records.
    Arguments,
    Conditions,
}

impl Sdk {
    pub fn name(self) -> String {
        name_of(&self)
    }

    /// Whether it can have its database in the same process.
    pub fn embeds(self) -> bool {
        self != Sdk::Wasm
    }

    pub fn has_aggregates(self) -> bool {
        !matches!(self, Sdk::C | Sdk::Cpp)
    }

    pub fn name_support(self) -> NameSupport {
        match self {
            Sdk::Go | Sdk::Rust => NameSupport::Options,
            Sdk::Java | Sdk::JavaAsync => NameSupport::Arguments,
            _ => NameSupport::Conditions,
        }
    }

    /// Whether its JSON library reads every number as a float.
    pub fn rounds_integers(self) -> bool {
        matches!(self, Sdk::C | Sdk::Typescript | Sdk::Wasm)
    }

    /// Builds the driver, and returns the command that starts it.
    pub fn scenario_runner(self, root: &Path) -> Result<Command, String> {
        let mut runner = match self {
            Sdk::Rust => Command::new(native::build_all(root)?.join("kimberlite-scenarios")),
            Sdk::C => {
                let sources = [root.join("crates/kimberlite-ffi/tests/c/scenarios.c")];
                Command::new(native::compile_c(root, &sources, "c-scenarios", &["-lcjson", "-lm"])?)
            }
            Sdk::Python | Sdk::PythonAsyncio => {
                let mut python = python::command(root)?;
                python.arg(root.join("sdks/python/tests/scenario_driver.py"));
                python
            }
            Sdk::Go => {
                let program = go::build(root, "sdks/go", "./internal/scenarios", "scenarios")?;
                let mut go = Command::new(program);
                go.env(
                    "KIMBERLITE_LIBRARY",
                    native::build_library(root)?.join(native::library_name()),
                );
                go
            }
            Sdk::Typescript => typescript::scenario_runner(root)?,
            Sdk::Cpp => {
                Command::new(cpp::build(root, "sdks/cpp/tests/scenarios.cpp", "cpp-scenarios")?)
            }
            Sdk::Java | Sdk::JavaAsync => java::scenario_runner(root)?,
            Sdk::Csharp => csharp::scenario_runner(root)?,
            Sdk::Wasm => wasm::scenario_runner(root)?,
        };
        runner.args((self == Sdk::PythonAsyncio).then_some("--asyncio"));
        runner.args((self == Sdk::JavaAsync).then_some("--async"));
        Ok(runner)
    }
}
