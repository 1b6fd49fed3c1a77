//! Builds each SDK's scenario runner.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::name_of;
use crate::{cpp, csharp, files, go, java, native, python, typescript, wasm};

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

impl Sdk {
    pub fn name(self) -> String {
        name_of(&self)
    }

    /// Whether it can have its database in the same process.
    pub fn embeds(self) -> bool {
        self != Sdk::Wasm
    }

    /// Builds the runner; the command runs the scenarios that `file` will hold.
    pub fn scenario_runner(self, root: &Path, file: &Path) -> Result<Command, String> {
        let mut runner = match self {
            Sdk::Rust => Command::new(native::build_all(root)?.join("kimberlite-scenarios")),
            Sdk::C => {
                let sources = c_runner_sources(root)?;
                Command::new(native::compile_c(root, &sources, "c-scenarios", &["-lcjson", "-lm"])?)
            }
            Sdk::Python | Sdk::PythonAsyncio => {
                let mut python = python::command(root)?;
                python.arg(root.join("sdks/python/tests/run_scenarios.py"));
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
        runner.arg(file);
        runner.args((self == Sdk::PythonAsyncio).then_some("--asyncio"));
        runner.args((self == Sdk::JavaAsync).then_some("--async"));
        Ok(runner)
    }
}

/// The C runner's files: scenario*.c beside the C tests.
fn c_runner_sources(root: &Path) -> Result<Vec<PathBuf>, String> {
    let is_scenario = |path: &PathBuf| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("scenario"))
    };
    let mut sources = files::inside(&root.join("crates/kimberlite-ffi/tests/c"), ".c")?;
    sources.retain(is_scenario);
    Ok(sources)
}
