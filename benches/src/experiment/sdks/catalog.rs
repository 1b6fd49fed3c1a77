//! The SDKs, and the programs that measure them.

use crate::Failure;
use crate::coprocess::Coprocess;
use crate::server::{Server, TOKEN};

/// What is measured for an SDK.
pub struct Sdk {
    /// Its name on the command line.
    pub name: &'static str,
    pub title: &'static str,
    /// Whether it loads a native library, which includes the `memory:` database.
    pub is_native: bool,
    /// Whether its default pages are copies, so that the commands `pages` and `zero` differ.
    pub copies_pages: bool,
    /// Whether it differs from another SDK only in single calls.
    pub latency_only: bool,
    /// Whether it has the command `reused`, which appends a batch that is already packed.
    pub reuses_batches: bool,
    /// The titles and commands of other ways to read a stream.
    pub other_reads: &'static [(&'static str, &'static str)],
}

const fn sdk(name: &'static str, title: &'static str) -> Sdk {
    Sdk {
        name,
        title,
        is_native: true,
        copies_pages: false,
        latency_only: false,
        reuses_batches: false,
        other_reads: &[],
    }
}

const EVENTS: &[(&str, &str)] = &[("reads, one object per event", "events")];
const PYTHON: &[(&str, &str)] =
    &[("reads, Arrow batches", "arrow"), ("reads, `bytes` per event", "payloads")];

/// In the order of the tables. The baseline comes first.
pub static SDKS: [Sdk; 11] = [
    sdk("rust", "Rust (control)"),
    sdk("c", "C"),
    sdk("cpp", "C++"),
    Sdk { other_reads: PYTHON, ..sdk("python", "Python") },
    sdk("python-asyncio", "Python asyncio"),
    Sdk {
        copies_pages: true,
        reuses_batches: true,
        other_reads: EVENTS,
        ..sdk("typescript", "TypeScript")
    },
    Sdk { copies_pages: true, other_reads: EVENTS, ..sdk("go", "Go") },
    Sdk { copies_pages: true, other_reads: EVENTS, ..sdk("java", "Java") },
    // Joining a future wakes two threads; its advantage is in many concurrent calls.
    Sdk { latency_only: true, ..sdk("java-async", "Java futures") },
    Sdk { copies_pages: true, other_reads: EVENTS, ..sdk("csharp", "C#") },
    Sdk { is_native: false, other_reads: EVENTS, ..sdk("wasm", "WebAssembly") },
];

/// An SDK's installed benchmark program.
pub struct Program {
    pub sdk: &'static Sdk,
    pub command: String,
    /// A program on the same runtime that does not use the SDK.
    pub empty: String,
    pub library_bytes: f64,
    /// The name and version of the runtime or compiler.
    pub runtime: String,
}

/// Parses the values of all `--sdk` options. Rust's program comes first in the result.
pub fn programs(values: &[String]) -> Result<Vec<Program>, Failure> {
    let mut programs = Vec::new();
    for [name, command, empty, library_bytes, runtime] in values.as_chunks().0.iter().cloned() {
        let sdk = SDKS.iter().find(|sdk| sdk.name == name);
        let sdk = sdk.ok_or_else(|| format!("unknown SDK {name:?}"))?;
        let library_bytes = library_bytes.parse()?;
        programs.push(Program { sdk, command, empty, library_bytes, runtime });
    }
    programs.sort_by_key(|program| SDKS.iter().position(|sdk| sdk.name == program.sdk.name));
    match programs.first() {
        Some(first) if first.sdk.name == "rust" => Ok(programs),
        _ => Err("--sdk rust is required as the baseline".into()),
    }
}

/// Connects a program to the server, or else to a new `memory:` database, and selects a stream.
pub fn open(process: &mut Coprocess, server: Option<&Server>, stream: &str) -> Result<(), Failure> {
    let (address, token) = server.map_or(("memory:", "-"), |server| (&server.address, TOKEN));
    process.request(&format!("open {address} {token} {stream}")).map(drop)
}
