//! `@kimberlite/wasm`: the client core as a WebAssembly module, and around it the sources of
//! `@kimberlite/client`, some of which sdks/wasm/src replaces.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cross;
use crate::files;
use crate::native::{PROFILE, build_server};
use crate::once::once;
use crate::process::{cmd, quiet, run, search_path, target, words};
use crate::server::{Server, Setup, Token};
use crate::typescript::{self, script};

pub const TARGET: &str = "wasm32-unknown-unknown";

/// The profile of the module that ships. The default tests use the unoptimized [`PROFILE`].
pub const SHIPPED: &str = "small";

/// The token of the examples' servers.
const TOKEN: &str = "wasm-token";

/// The examples of `@kimberlite/client` that run with a server.
const EXAMPLES: [&str; 8] = [
    "crud",
    "audit_trail",
    "live_subscription",
    "multi_tenant",
    "attributes",
    "transactions",
    "read_models",
    "consumers",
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
pub fn build_module(root: &Path, profile: &str) -> Result<PathBuf, String> {
    once(&format!("wasm module {profile}"), || {
        let arguments = words!("rustc --lib --locked --package kimberlite-wasm --target {TARGET}");
        let mut build = cross::cargo(root, TARGET, Vec::new(), arguments)?;
        build.args(["--profile", profile]);
        if profile == SHIPPED {
            // Otherwise, the linker pads every index and address to five bytes.
            build.args(["--", "-Clink-arg=--compress-relocations"]);
            // Static data follows the stack, and an address below 1 MiB takes one byte less.
            build.arg("-Clink-arg=-zstack-size=917504");
            build.env("CARGO_ENCODED_RUSTFLAGS", cross::portable_flags(root).join("\x1f"));
        }
        run(build)
    })?;
    let built = cross::folder(root).join(TARGET).join(cross::profile_folder(profile));
    Ok(built.join("kimberlite_wasm.wasm"))
}

/// `cargo xtask wasm`: builds what the package's scripts need of Rust, and prints the module's
/// path.
pub fn prepare(root: &Path) -> Result<(), String> {
    build_server(root)?;
    println!("{}", build_module(root, SHIPPED)?.display());
    Ok(())
}

/// Compiles the package with the module that ships.
pub fn compile(root: &Path) -> Result<(), String> {
    compile_with(root, &build_module(root, SHIPPED)?)
}

/// Compiles the package with the given module. Only [`lint`] checks types.
pub fn compile_with(root: &Path, module: &Path) -> Result<(), String> {
    typescript::install_tools(root)?;
    typescript::compile_once(&package(root), "emit", &[("KIMBERLITE_WASM_MODULE", module)])?;
    // The JavaScript may be up to date while the module is older or of another profile.
    files::copy(module, &package(root).join("dist/kimberlite.wasm"))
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
    let exports = r#"{".": "./index.js", "./typed": "./typed.js"}"#;
    let manifest = format!(r#"{{"type": "module", "exports": {exports}}}"#);
    files::write(&client.join("package.json"), &manifest)?;
    for name in ["index.js", "typed.js"] {
        let own = package(root).join("dist").join(name).display().to_string();
        files::write(&client.join(name), &format!("export * from {own:?};\n"))?;
    }
    Ok(to)
}

/// The runner of `@kimberlite/client`.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    compile_with(root, &build_module(root, PROFILE)?)?;
    typescript::compile(root)?;
    let runner = stand_in(root, &root.join("sdks/typescript/build/scenarios"), ".mjs")?;
    Ok(cmd!("node {runner}/run.mjs"))
}

/// Compiles the tests, the page of examples/wasm, and the programs that open it in Chromium.
fn build_tests(root: &Path) -> Result<PathBuf, String> {
    typescript::install(&package(root))?;
    typescript::compile_once(&package(root), "emit:test", &[])?;
    Ok(package(root).join("build"))
}

/// What measures frames of the page, for `cargo xtask bench`.
pub fn page_program(root: &Path, module: &Path) -> Result<String, String> {
    compile_with(root, module)?;
    let program = build_tests(root)?.join("benches/frames.mjs");
    Ok(format!("node {}", program.display()))
}

/// The examples of `@kimberlite/client`, which run here as they are.
fn run_examples(root: &Path) -> Result<(), String> {
    let examples = stand_in(root, &root.join("examples/typescript"), ".ts")?;
    for name in EXAMPLES {
        println!("--- example {name}");
        let server = start_server(root)?;
        let program = examples.join(name).with_extension("ts");
        quiet(cmd!("node {program}").args([&server.address, TOKEN]))?;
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
        allow_removal: false,
    };
    let setup = Setup {
        tokens: vec![token],
        tenants: vec![1],
        data_dir: None,
        certificate: None,
        settings: Default::default(),
    };
    Server::start(&build_server(root)?, &target(root).join("wasm/servers"), &setup)
}

/// Runs the tests on Node, in Chromium and in workerd, and the examples on Node.
pub fn test(root: &Path) -> Result<(), String> {
    compile_with(root, &build_module(root, PROFILE)?)?;
    run_tests(root)?;
    run_examples(root)
}

fn run_tests(root: &Path) -> Result<(), String> {
    build_server(root)?;
    let tests = files::inside(&build_tests(root)?, ".test.mjs")?;
    run(cmd!("node --test {tests...}").current_dir(package(root)))
}

/// The limit on the compressed size of the files that a page loads.
pub const DOWNLOAD_LIMIT_KB: usize = 440;

/// Checks how much a page downloads of the package that ships.
pub fn check_size(root: &Path) -> Result<(), String> {
    compile(root)?;
    let test = build_tests(root)?.join("shipped/size.test.mjs");
    run(cmd!("node --test {test}").env("DOWNLOAD_LIMIT_KB", DOWNLOAD_LIMIT_KB.to_string()))
}

/// Opens a page of a project in Chromium, with a server of its own.
pub fn open_page(root: &Path, project: &Path, page: &str) -> Result<(), String> {
    compile(root)?;
    let tests = build_tests(root)?;
    let server = start_server(root)?;
    let page = format!("{page}?address={}&token={TOKEN}", server.address);
    run(cmd!("node {tests}/programs/open.mjs {project} {page}"))
}

/// Checks the types and style of the package, its tests and examples, and the API reference.
pub fn lint(root: &Path) -> Result<(), String> {
    compile_with(root, &build_module(root, PROFILE)?)?;
    typescript::install(&package(root))?;
    ["types", "lint", "docs"].into_iter().try_for_each(|name| run(script(&package(root), name)))
}

/// Tests the module that ships: everything with Node, and the client on Bun and Deno.
pub fn versions(root: &Path) -> Result<(), String> {
    compile(root)?;
    run_tests(root)?;
    ["test:bun", "test:deno"].into_iter().try_for_each(|name| run(script(&package(root), name)))
}
