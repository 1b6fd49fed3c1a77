//! Programs of the released commit keep working: its examples and the tests of its public API are
//! built against today's SDKs and run.
//!
//! They lie in a folder with the repository's layout, around a copy of today's SDKs, so that they
//! find everything where they found it then. Tests of the SDKs' internals are left out.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::native::{self, PROFILE};
use crate::process::{cargo, cmd, output, path_with, quiet, run, target, words};
use crate::{csharp, files, go, python, typescript};

const RELEASED: &str = "2dc948e";

/// What is taken from that commit, as Git's patterns. The rest of sdks/ is today's.
const RELEASED_FILES: &[&str] = &[
    "examples",
    "crates/kimberlite/tests/examples.rs",
    "crates/kimberlite/tests/friendly.rs",
    "sdks/go/*_test.go",
    "sdks/go/testdata",
    "sdks/java/src/test",
    "sdks/python/tests",
    "sdks/typescript/test",
    "test-fixtures/events.ndjson",
];

/// The released tests that no longer hold, each with its reason.
const DIFFERENCES: &str = "test-fixtures/released-differences.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Differences {
    python: Vec<String>,
    go: Vec<String>,
    typescript: Vec<String>,
    java: Vec<String>,
}

/// The repository, and the folder with the released programs.
struct Tree<'a> {
    root: &'a Path,
    folder: PathBuf,
    library: PathBuf,
    differences: Differences,
}

/// Runs every language's programs, also after a failure.
pub fn test(root: &Path) -> Result<(), String> {
    let library = native::build_library(root)?.join(native::library_name());
    let differences = toml::from_str(&files::read(&root.join(DIFFERENCES))?)
        .map_err(|e| format!("{DIFFERENCES}: {e}"))?;
    let tree = Tree { root, folder: assemble(root)?, library, differences };
    type Check = fn(&Tree<'_>) -> Result<(), String>;
    let checks: [(&str, Check); 9] = [
        ("command", command),
        ("c", c),
        ("cpp", cpp),
        ("python", python),
        ("go", go),
        ("typescript", typescript),
        ("java", java),
        ("csharp", csharp),
        ("rust", rust),
    ];
    let mut failures = Vec::new();
    for (name, check) in checks {
        println!("--- the programs of {RELEASED}: {name}");
        failures.extend(check(&tree).err().map(|error| format!("{name}: {error}")));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn assemble(root: &Path) -> Result<PathBuf, String> {
    let folder = files::fresh(target(root).join("compatibility"))?;
    let mut archive =
        cmd!("git archive --output {folder}/released.tar {RELEASED} {RELEASED_FILES...}");
    quiet(archive.current_dir(root)).map_err(|e| {
        format!("{e}A clone needs the commit {RELEASED} for this part: git fetch --unshallow")
    })?;
    quiet(cmd!("tar -xf {folder}/released.tar -C {folder}"))?;
    let replaced = quiet(cmd!("git ls-files {RELEASED_FILES...}").current_dir(root))?;
    for path in files::tracked(root)? {
        if path.starts_with("sdks/") && !replaced.lines().any(|line| line == path) {
            files::copy(&root.join(&path), &folder.join(&path))?;
        }
    }
    Ok(folder)
}

/// Runs a program in an empty folder; it must succeed and print something.
fn run_example(tree: &Tree<'_>, program: &mut Command) -> Result<(), String> {
    let printed = quiet(program.current_dir(files::fresh(tree.folder.join("run"))?))?;
    let name = crate::process::shown(program);
    println!("{name}: {}", printed.lines().last().ok_or(format!("{name} printed nothing"))?);
    Ok(())
}

fn command(tree: &Tree<'_>) -> Result<(), String> {
    let Tree { root, folder, .. } = tree;
    run(native::build(root, PROFILE).args(["--bin", "kimberlite"]))?;
    let path = path_with(&[native::built(root)], &[])?;
    run_example(tree, cmd!("sh -e {folder}/examples/cli/tour.sh").env("PATH", path))
}

fn c(tree: &Tree<'_>) -> Result<(), String> {
    for source in files::inside(&tree.folder.join("examples/c"), ".c")? {
        let name = format!("released-{}", source.file_stem().unwrap_or_default().display());
        let program = native::compile_c(tree.root, &[source], &name, &["-pthread"])?;
        run_example(tree, Command::new(program).arg("memory:examples"))?;
    }
    Ok(())
}

fn cpp(tree: &Tree<'_>) -> Result<(), String> {
    let headers = format!("-I{}/sdks/cpp/include", tree.root.display());
    for source in files::inside(&tree.folder.join("examples/cpp"), ".cpp")? {
        let name = format!("released-cpp-{}", source.file_stem().unwrap_or_default().display());
        let mut more = vec!["-std=c++17", "-O0", "-g0", "-pthread", &headers];
        if source.ends_with("infusion_pump.cpp") {
            more.extend(["-fno-exceptions", "-fno-rtti"]);
        }
        let program = native::compile(tree.root, "c++", &[source], &name, &more)?;
        run_example(tree, &mut Command::new(program))?;
    }
    Ok(())
}

fn python(tree: &Tree<'_>) -> Result<(), String> {
    python::install_tools(tree.root)?;
    let mut tests = python::command(tree.root)?;
    tests.args(["-m", "pytest", "--quiet"]).current_dir(tree.folder.join("sdks/python"));
    for name in ["examples", "client", "aio", "arrow", "server", "transfers"] {
        tests.arg(format!("tests/test_{name}.py"));
    }
    tests.args(tree.differences.python.iter().map(|test| format!("--deselect=tests/{test}")));
    run(tests.env("KIMBERLITE_SERVER", native::build_server(tree.root)?))
}

fn go(tree: &Tree<'_>) -> Result<(), String> {
    // Memory and threads are no part of the API, and today's tests count them.
    let skipped = format!("-skip=Leaks|TakeNoThreads|^({})$", tree.differences.go.join("|"));
    let mut tests = go::plain(&tree.folder.join("sdks/go"), ["test", "-count=1", &skipped, "."]);
    run(tests.env("KIMBERLITE_LIBRARY", &tree.library))
}

fn typescript(tree: &Tree<'_>) -> Result<(), String> {
    let addon = typescript::build_addon(tree.root, PROFILE)?;
    let package = tree.folder.join("sdks/typescript");
    typescript::install(&package)?;
    run(typescript::script(&package, "build"))?;
    run(typescript::script(&package, "examples"))?;
    let node = |arguments| {
        let mut node = crate::process::command("node", arguments);
        node.env("KIMBERLITE_NODE_ADDON", &addon);
        node
    };
    for program in files::inside(&tree.folder.join("examples/typescript/dist"), ".js")? {
        // That one is a module of the others.
        if !program.ends_with("arguments.js") {
            run_example(tree, &mut node(words!("{program}")))?;
        }
    }
    // Not every Node can leave out a test by its name, so that the failures are compared.
    let tests = words!("--expose-gc --test --test-reporter=tap {package}/build/client.test.mjs");
    let (_, report) = output(&mut node(tests))?;
    let failures = report.lines().filter_map(|line| line.trim().strip_prefix("not ok "));
    let failed: Vec<&str> = failures.filter_map(|line| Some(line.split_once(" - ")?.1)).collect();
    let passed = report.lines().filter(|line| line.trim().starts_with("ok ")).count();
    println!("{passed} tests passed");
    if passed > 0 && failed == tree.differences.typescript {
        return Ok(());
    }
    println!("{report}");
    Err(format!("the tests that failed, {failed:?}, are not those of {DIFFERENCES}"))
}

fn java(tree: &Tree<'_>) -> Result<(), String> {
    let mut tests = "-Dtest=ExamplesTest,ClientTest,AsyncTest,TypesTest,ExtensionTest".to_string();
    tests.extend(tree.differences.java.iter().map(|test| format!(",!{test}")));
    let native = native::built(tree.root);
    let mut maven = crate::java::maven(tree.root, PROFILE)?;
    maven.args(words!("test {tests} -Dnative.folder={native}"));
    run(maven.current_dir(tree.folder.join("sdks/java")))
}

fn csharp(tree: &Tree<'_>) -> Result<(), String> {
    let (examples, built) = (tree.folder.join("examples/csharp"), tree.folder.join("target"));
    let mut build =
        csharp::dotnet(tree.root, words!("build --nologo --verbosity quiet {examples}"))?;
    // Today's projects have the same names, and their builds must stay.
    run(build.env("CARGO_TARGET_DIR", &built))?;
    let program = built.join("csharp/bin/Examples/Release/netcoreapp3.1/Examples.dll");
    for source in files::inside(&examples, ".cs")? {
        let name = source.file_stem().unwrap_or_default();
        if name != "Examples" {
            let mut example = csharp::dotnet(tree.root, words!("{program} {name}"))?;
            run_example(tree, example.env("KIMBERLITE_LIBRARY", &tree.library))?;
        }
    }
    Ok(())
}

/// A crate that depends on today's, as a user's does.
const RUST_MANIFEST: &str = r#"
[package]
name = "released"
edition = "2024"

[dependencies]
kimberlite.path = 'ROOT/crates/kimberlite'
tracing-subscriber = { version = "0.3", default-features = false, features = ["fmt", "std"] }

[profile.dev]
debug = false

[workspace]
"#;

fn rust(tree: &Tree<'_>) -> Result<(), String> {
    let project = tree.folder.join("crates/kimberlite");
    let manifest = RUST_MANIFEST.replace("ROOT", &tree.root.to_string_lossy());
    files::write(&project.join("Cargo.toml"), &manifest)?;
    files::copy(&tree.root.join("Cargo.lock"), &project.join("Cargo.lock"))?;
    // A folder of its own, which outlives this run: a user's build has other flags than ours.
    let built = target(tree.root).join("compatibility-rust");
    run(cargo(&project, words!("test --quiet --target-dir {built}")))
}
