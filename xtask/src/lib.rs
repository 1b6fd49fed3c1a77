//! Builds and tests Kimberlite. The code generator and the packaging commands use this library from
//! crates of their own, so that tests need not compile their dependencies.

// The items are public only for those two crates.
#![allow(missing_docs)]

pub mod api;
pub mod bench;
pub mod calls;
pub mod cluster;
pub mod compatibility;
pub mod console;
pub mod contract;
pub mod counts;
pub mod cpp;
pub mod cross;
pub mod csharp;
pub mod demo;
pub mod files;
pub mod frameworks;
pub mod fuzz;
pub mod go;
pub mod install;
pub mod java;
pub mod last_release;
pub mod native;
pub mod needs;
pub mod once;
pub mod operations;
pub mod previous_release;
pub mod process;
pub mod prove;
pub mod python;
pub mod quickstart;
pub mod request_options;
pub mod rust;
pub mod scenario;
pub mod server;
pub mod site;
pub mod stamp;
pub mod targets;
pub mod test;
pub mod tools;
pub mod typescript;
pub mod typescript_hosts;
pub mod wasm;
pub mod wine;

use std::path::Path;
use std::process::ExitCode;

pub use xtask_launcher::root;

/// Runs a command in the repository and reports its error.
pub fn main_with(command: impl FnOnce(&Path) -> Result<(), String>) -> ExitCode {
    let root = root();
    match once::begin(&root).and_then(|_run| command(&root)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("error: {message}");
            ExitCode::FAILURE
        }
    }
}
