//! The site: builds what its pages need from other toolchains, runs the generator in site/, and
//! tests the result in a browser.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::needs::{self, JAVA, NODE, Need, PYTHON, WASM, need};
use crate::process::{DEFAULT_LIMIT, captured, cargo, cmd, exists, run, target, words};
use crate::server::{Server, Setup, Token};
use crate::typescript::{self, npm, script};
use crate::{files, native, python, wasm};

/// The token of the live example's server.
const TOKEN: &str = "site-token";

const DOXYGEN: &[Need] = &[need("Doxygen", "doxygen", || exists("doxygen"))];

/// Where GitHub Pages serves the site of the repository.
pub fn address() -> Result<String, String> {
    let repository = env!("CARGO_PKG_REPOSITORY");
    let path = repository.strip_prefix("https://github.com/").and_then(|it| it.split_once('/'));
    let (owner, name) =
        path.ok_or(format!("{repository} is not on GitHub; name its site in {}", file!()))?;
    Ok(format!("https://{owner}.github.io/{name}"))
}

/// `cargo xtask site`.
pub fn prepare_and_build(root: &Path, references: bool) -> Result<(), String> {
    let mut toolchains = vec![PYTHON, NODE, WASM];
    if references {
        toolchains.extend([JAVA, DOXYGEN]);
    }
    needs::install(root, toolchains.into_iter().flatten())?;
    println!("open {}", build(root, references)?.join("index.html").display());
    Ok(())
}

/// Builds the site, which fails on a dead link; returns its folder.
fn build(root: &Path, references: bool) -> Result<PathBuf, String> {
    let sources = root.join("site");
    let requirements = sources.join("requirements.txt");
    python::install(root, &["--requirement", &requirements.to_string_lossy()])?;
    typescript::install(&sources)?;
    compile_wasm(root)?;
    let work = files::fresh(target(root).join("site-work"))?;
    run(script(&sources, "live").args(words!("-- --outdir={work}")))?;
    if references {
        build_references(root, &work.join("api"))?;
    }
    let site = files::fresh(target(root).join("site"))?;
    run(python_module(root)?.args(words!("generator {work} {site}")))?;
    Ok(site)
}

/// Checks the links and anchors of every Markdown file, without building the site.
pub fn check_links(root: &Path) -> Result<(), String> {
    let paths = files::tracked(root)?.join("\0");
    let mut check = python_module(root)?;
    check.arg("generator.repository_links").arg(root);
    print!("{}", captured(&mut check, paths.as_bytes(), DEFAULT_LIMIT)?);
    Ok(())
}

/// Python in site/, about to be given a module's name.
fn python_module(root: &Path) -> Result<Command, String> {
    let mut python = python::plain(root)?;
    python.current_dir(root.join("site")).arg("-m");
    Ok(python)
}

/// Compiles `@kimberlite/wasm`. As for its own scripts, KIMBERLITE_WASM_MODULE may name a module
/// that is built already.
fn compile_wasm(root: &Path) -> Result<(), String> {
    match std::env::var_os("KIMBERLITE_WASM_MODULE") {
        Some(module) => wasm::compile_with(root, Path::new(&module)),
        None => wasm::compile(root),
    }
}

/// Builds each language's API reference into a folder of `api` that is named like the language.
fn build_references(root: &Path, api: &Path) -> Result<(), String> {
    let sdks = root.join("sdks");
    for language in ["typescript", "wasm"] {
        run(npm(&sdks.join(language), words!("run docs -- --out {api}/{language}")))?;
    }

    python::install_pinned(root, &["Sphinx"])?;
    let sphinx = words!("sphinx -q -b html {sdks}/python/docs {api}/python");
    // Sphinx imports the package, which loads the library.
    let library = named_or("KIMBERLITE_LIBRARY", || {
        Ok(native::build_library(root)?.join(native::library_name()))
    })?;
    run(python_module(root)?
        .args(sphinx)
        .env("PYTHONPATH", sdks.join("python/src"))
        .env("KIMBERLITE_LIBRARY", library))?;

    let java = sdks.join("java");
    let written = files::fresh(java.join("target/reports/apidocs"))?;
    // Javadoc needs the compiled module. Unlike Maven's phases, these goals need no native library.
    let goals =
        words!("build-helper:add-source@generated compiler:compile javadoc:javadoc-no-fork");
    run(cmd!("mvn --batch-mode --quiet {goals...}").current_dir(java))?;
    copy_folder(&written, &api.join("java"))?;

    for language in ["cpp", "csharp"] {
        let written = files::fresh(sdks.join(language).join("build/html"))?;
        run(cmd!("doxygen").current_dir(sdks.join(language)))?;
        copy_folder(&written, &api.join(language))?;
    }

    // The usual folder also holds the crates that only the project itself uses.
    let own = target(root).join("site-rustdoc");
    run(cargo(root, words!("doc --locked --no-deps --package kimberlite --target-dir {own}")))?;
    copy_folder(&own.join("doc"), &api.join("rust"))
}

fn copy_folder(from: &Path, to: &Path) -> Result<(), String> {
    files::below(from, "", &[]).iter().try_for_each(|file| {
        let name = file.strip_prefix(from).map_err(|e| format!("{}: {e}", file.display()))?;
        files::copy(file, &to.join(name))
    })
}

/// Builds the site, lints and tests its generator and scripts, and tests the tabs, the search and
/// the live example in Chromium.
pub fn test(root: &Path) -> Result<(), String> {
    let (site, sources) = (build(root, false)?, root.join("site"));
    python::install_pinned(root, &["mypy", "pytest"])?;
    for check in ["mypy", "pytest --quiet"] {
        println!("--- site: {check}");
        run(python_module(root)?.args(check.split(' ')))?;
    }
    for name in ["types", "lint", "emit:test"] {
        run(script(&sources, name))?;
    }
    let browser = wasm::browser().ok_or("install Chromium, or name it in KIMBERLITE_CHROMIUM")?;
    let server = start_server(root)?;
    run(cmd!("node build/browser.test.js {browser} {site}")
        .args([&server.address, TOKEN])
        .current_dir(sources))
}

/// The file that a variable names, so that work on the pages needs no compiler; else it is built.
fn named_or(
    variable: &str,
    build: impl FnOnce() -> Result<PathBuf, String>,
) -> Result<PathBuf, String> {
    std::env::var_os(variable).map_or_else(build, |path| Ok(path.into()))
}

/// Starts a server for the live example.
fn start_server(root: &Path) -> Result<Server, String> {
    let program = named_or("KIMBERLITE_SERVER", || native::build_server(root))?;
    let token = Token {
        name: "site",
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
    Server::start(&program, &target(root).join("site-work/server"), &setup)
}
