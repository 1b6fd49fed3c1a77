//! `@kimberlite/wasm`: the client core as a WebAssembly module, and around it the sources of
//! `@kimberlite/client`, some of which sdks/wasm/src replaces.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cross;
use crate::files;
use crate::native::build_server;
use crate::process::{cmd, command, quiet, run, search_path, target, words};
use crate::server::{Server, Setup, Token};
use crate::typescript::{self, script};

pub const TARGET: &str = "wasm32-unknown-unknown";

/// The module's profile in Cargo.toml.
const PROFILE: &str = "small";

/// The token of the examples' servers.
const TOKEN: &str = "wasm-token";

/// The examples of `@kimberlite/client` that run with a server.
const EXAMPLES: [&str; 7] = [
    "crud",
    "audit_trail",
    "live_subscription",
    "multi_tenant",
    "attributes",
    "transactions",
    "read_models",
];

/// The package.json of a project of ES modules.
pub const MODULE_MANIFEST: &str = "{ \"private\": true, \"type\": \"module\" }\n";

fn package(root: &Path) -> PathBuf {
    root.join("sdks/wasm")
}

/// Whether Rust can compile and link for it here.
pub fn is_ready() -> bool {
    cross::is_ready(TARGET) && (cross::has_target(TARGET) || cross::lld().is_some())
}

/// The browser of the tests: Chromium, or what KIMBERLITE_CHROMIUM names.
pub fn browser() -> Option<PathBuf> {
    let named = std::env::var_os("KIMBERLITE_CHROMIUM").map(PathBuf::from);
    let names = ["chromium", "chromium-browser", "google-chrome"];
    let known = search_path().into_iter().flat_map(|folder| names.map(|name| folder.join(name)));
    named.into_iter().chain(known).find(|program| program.is_file())
}

/// Builds the module; returns its path.
fn build_module(root: &Path) -> Result<PathBuf, String> {
    let arguments = words!("build --locked --package kimberlite-wasm --target {TARGET}");
    let mut build = cross::cargo(root, TARGET, Vec::new(), arguments)?;
    build.env("CARGO_ENCODED_RUSTFLAGS", cross::portable_flags(root).join("\x1f"));
    run(build.args(["--profile", PROFILE]))?;
    Ok(cross::folder(root).join(TARGET).join(PROFILE).join("kimberlite_wasm.wasm"))
}

/// `cargo xtask wasm`: builds what the package's scripts need of Rust, and prints the module's
/// path.
pub fn prepare(root: &Path) -> Result<(), String> {
    build_server(root)?;
    println!("{}", build_module(root)?.display());
    Ok(())
}

/// Compiles the package around the module.
pub fn compile(root: &Path) -> Result<(), String> {
    typescript::install_tools(root)?;
    let module = build_module(root)?;
    typescript::compile_once(&package(root), "build", &[("KIMBERLITE_WASM_MODULE", &module)])
}

/// Copies programs that were written for `@kimberlite/client` to a place where they find this
/// package under that name; returns the folder.
pub fn stand_in(root: &Path, programs: &Path, end: &str) -> Result<PathBuf, String> {
    let all = target(root).join("wasm/typescript");
    let to = files::fresh(all.join(programs.file_name().unwrap_or_default()))?;
    for from in files::inside(programs, end)? {
        files::copy(&from, &to.join(from.file_name().unwrap_or_default()))?;
    }
    files::write(&all.join("package.json"), MODULE_MANIFEST)?;
    let client = files::fresh(all.join("node_modules/@kimberlite/client"))?;
    files::write(&client.join("package.json"), MODULE_MANIFEST)?;
    let own = package(root).join("dist/index.js").display().to_string();
    files::write(&client.join("index.js"), &format!("export * from {own:?};\n"))?;
    Ok(to)
}

/// Node as new as the package needs it: older ones have no WebSocket.
pub fn node(root: &Path) -> Result<PathBuf, String> {
    let printed =
        quiet(typescript::npm(&package(root), words!("run node -- -p process.execPath")))?;
    Ok(printed.lines().last().unwrap_or_default().into())
}

/// The runner of `@kimberlite/client`.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    compile(root)?;
    typescript::compile(root)?;
    let runner = stand_in(root, &root.join("sdks/typescript/build/scenarios"), ".mjs")?;
    Ok(command(node(root)?, [runner.join("run.mjs")]))
}

/// Compiles the tests, the page of examples/wasm, and the programs that open it in Chromium.
fn build_tests(root: &Path) -> Result<PathBuf, String> {
    typescript::install(&package(root))?;
    run(script(&package(root), "build:test"))?;
    Ok(package(root).join("build"))
}

/// What measures frames of the page, for `cargo xtask bench`.
pub fn page_program(root: &Path) -> Result<String, String> {
    compile(root)?;
    let program = build_tests(root)?.join("benches/frames.mjs");
    Ok(format!("{} {}", node(root)?.display(), program.display()))
}

/// The examples of `@kimberlite/client`, which run here as they are.
fn run_examples(root: &Path) -> Result<(), String> {
    typescript::compile(root)?;
    let examples = stand_in(root, &typescript::build_examples(root)?, ".js")?;
    let node = node(root)?;
    for name in EXAMPLES {
        println!("--- example {name}");
        let server = start_server(root)?;
        let program = examples.join(name).with_extension("js");
        quiet(cmd!("{node} {program}").args([&server.address, TOKEN]))?;
    }
    Ok(())
}

fn start_server(root: &Path) -> Result<Server, String> {
    let token = Token {
        name: "tests",
        text: TOKEN.into(),
        role: "admin",
        tenants: None,
        require_actor: false,
    };
    let setup = Setup { tokens: vec![token], tenants: vec![1], data_dir: None, certificate: None };
    Server::start(&build_server(root)?, &target(root).join("wasm/servers"), &setup)
}

/// The tests on every runtime, a browser among them; style, types, the reference without a warning.
pub fn test(root: &Path) -> Result<(), String> {
    build_server(root)?;
    let module = build_module(root)?;
    typescript::install_tools(root)?;
    typescript::install(&package(root))?;
    // The first one also compiles the package, which the others look at.
    for name in ["test"] {
        run(script(&package(root), name).env("KIMBERLITE_WASM_MODULE", &module))?;
    }
    run_examples(root)
}

/// Opens a page of a project in Chromium, with a server of its own.
pub fn open_page(root: &Path, project: &Path, page: &str) -> Result<(), String> {
    let tests = build_tests(root)?;
    let server = start_server(root)?;
    let (node, address) = (node(root)?, &server.address);
    run(cmd!("{node} {tests}/programs/open.mjs {project} {page}?address={address}&token={TOKEN}"))
}

pub fn lint(root: &Path) -> Result<(), String> {
    compile(root)?;
    ["format", "lint", "docs"].into_iter().try_for_each(|name| run(script(&package(root), name)))
}

pub fn versions(root: &Path) -> Result<(), String> {
    compile(root)?;
    ["test:bun", "test:deno"].into_iter().try_for_each(|name| run(script(&package(root), name)))
}
