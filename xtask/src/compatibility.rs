//! Programs of the released commits keep working: their examples and public API tests are built
//! against the current SDKs and run with the development build.
//!
//! Each commit gets a directory with the repository's layout, so that its relative paths work.

mod selection;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use serde_json::Value as Json;

use self::selection::{DIFFERENCES, Differences, Suites};
use crate::native::{self, PROFILE};
use crate::process::{
    captured, cmd, cores, in_parallel, lock, path_with, quiet, run, run_within, target, words,
};
use crate::{cpp, csharp, files, go, java, python, typescript};

/// What is taken from a released commit, as Git pathspecs.
const RELEASED_FILES: &[&str] = &[
    "examples",
    "crates/kimberlite/tests",
    "sdks/go/*_test.go",
    "sdks/go/testdata",
    "sdks/java/src/test/java",
    "sdks/python/tests",
    "sdks/typescript/test",
    "test-fixtures",
];

/// The current SDKs that are copied, because their tools build them together with their tests.
const CURRENT_FILES: [&str; 4] = ["LICENSE", "sdks/go", "sdks/java", "sdks/python"];

/// The time limit of one example, or of one language's tests.
const LIMIT: Duration = Duration::from_secs(600);

/// The repository, and the directory with one commit's programs.
struct Tree<'a> {
    root: &'a Path,
    commit: &'a str,
    folder: PathBuf,
    library: &'a Path,
    suites: &'a Suites,
    /// The code of the examples that have been run, for any commit.
    seen: &'a Mutex<BTreeSet<String>>,
}

type Check = fn(&Tree<'_>) -> Result<(), String>;

/// The longest come first.
const CHECKS: [(&str, Check); 9] = [
    ("java", java),
    ("python", python),
    ("cpp", cpp),
    ("typescript", typescript),
    ("go", go),
    ("rust", rust),
    ("csharp", csharp),
    ("cli", cli),
    ("c", c),
];

/// The checks of all languages, or of those that KIMBERLITE_COMPATIBILITY lists, as in `go,java`.
pub fn selected<T: Copy>(checks: &[(&'static str, T)]) -> Result<Vec<(&'static str, T)>, String> {
    let named = |name: &str| {
        let found = checks.iter().copied().find(|(known, _)| *known == name);
        found.ok_or(format!("KIMBERLITE_COMPATIBILITY names an unknown language: {name:?}"))
    };
    match std::env::var("KIMBERLITE_COMPATIBILITY") {
        Ok(names) => names.split(',').map(named).collect(),
        Err(_) => Ok(checks.to_vec()),
    }
}

/// Runs the tests that the gate has time for, or with KIMBERLITE_LONG=1 those of [`test_long`].
pub fn test(root: &Path) -> Result<(), String> {
    test_commits(root, std::env::var_os("KIMBERLITE_LONG").is_some_and(|value| value == "1"))
}

/// Runs every released test file that has no identical copy among the tests that run.
pub fn test_long(root: &Path) -> Result<(), String> {
    test_commits(root, true)
}

/// Runs every language's programs, also after a failure.
fn test_commits(root: &Path, is_long: bool) -> Result<(), String> {
    let checks = selected(&CHECKS)?;
    let in_file = |error| format!("{DIFFERENCES}: {error}");
    let mut differences =
        Differences::parse(&files::read(&root.join(DIFFERENCES))?).map_err(in_file)?;
    let library = &native::build_all(root)?.join(native::library_name());
    let mut folders = BTreeMap::new();
    for commit in differences.commits.keys() {
        folders.insert(commit.clone(), assemble(root, commit)?);
    }
    differences.select(root, &folders, is_long).map_err(in_file)?;
    let (seen, mut trees) = (&Mutex::default(), Vec::new());
    for ((commit, suites), folder) in differences.commits.iter().zip(folders.into_values()) {
        trees.push(Tree { root, commit, folder, library, suites, seen });
    }
    // A language's commits share its build directories, so only the languages run concurrently.
    let failures = in_parallel(cores() + 1, checks.into_iter(), |(name, check)| {
        let mut failures = Vec::new();
        for tree @ Tree { commit, .. } in &trees {
            println!("--- programs of {commit}: {name}");
            failures.extend(check(tree).err().map(|error| format!("{commit} {name}: {error}")));
        }
        failures.extend(shapes(root, name).err().map(|error| format!("shapes {name}: {error}")));
        failures
    })
    .concat();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Runs a program that depends on the number and order of fields, in the languages that allow it.
fn shapes(root: &Path, language: &str) -> Result<(), String> {
    let folder = root.join("test-fixtures/shapes");
    match language {
        "go" => run(go::plain(&root.join("sdks/go"), words!("run {folder}/shapes.go"))),
        "cpp" => {
            let headers = format!("-I{}/sdks/cpp/include", root.display());
            let (source, flags) = (folder.join("shapes.cpp"), ["-std=c++20", "-pthread", &headers]);
            run(Command::new(native::compile(root, "c++", &[source], "shapes", &flags)?))
        }
        "java" => match java::at_least(21) {
            Some(java) => {
                let classes = java::classes(root)?;
                run(cmd!("{java} -XX:TieredStopAtLevel=1 -cp {classes} {folder}/Shapes.java"))
            }
            None => {
                println!("skipped the record patterns, which need Java 21");
                Ok(())
            }
        },
        _ => Ok(()),
    }
}

/// Writes these paths of a released commit into a directory.
pub fn extract(root: &Path, commit: &str, paths: &[&str], folder: &Path) -> Result<(), String> {
    let mut archive = cmd!("git archive --output {folder}/released.tar {commit} {paths...}");
    quiet(archive.current_dir(root))
        .map_err(|e| format!("{e}This part needs commit {commit}; run git fetch --unshallow"))?;
    quiet(cmd!("tar -xf {folder}/released.tar -C {folder}")).map(drop)
}

fn assemble(root: &Path, commit: &str) -> Result<PathBuf, String> {
    let folder = files::fresh(target(root).join("compatibility").join(commit))?;
    extract(root, commit, RELEASED_FILES, &folder)?;
    let replaced = Vec::from_iter(RELEASED_FILES.iter().map(|path| format!(":!{path}")));
    let current = CURRENT_FILES.into_iter().chain(replaced.iter().map(String::as_str));
    files::copy_tracked(root, &Vec::from_iter(current), &folder)?;
    // The tests of eb70ed3e and 792be703 have no variable for the server.
    files::copy(&native::build_server(root)?, &folder.join("target/fast/kimberlite-server"))?;
    let built = native::built(root);
    quiet(cmd!("ln -s {built} {folder}/target/debug"))?;
    Ok(folder)
}

/// A language's examples, divided by whether another commit has already run the same code.
struct Examples {
    distinct: Vec<PathBuf>,
    /// The file names without their extension.
    duplicates: Vec<String>,
}

fn examples(tree: &Tree<'_>, language: &str, extension: &str) -> Result<Examples, String> {
    let folder = tree.folder.join("examples").join(language);
    let headers = [files::inside(&folder, ".h")?, files::inside(&folder, ".hpp")?].concat();
    let headers: String = headers.iter().map(|path| files::read(path)).collect::<Result<_, _>>()?;
    let comment = if matches!(extension, ".py" | ".sh") { "#" } else { "//" };
    let mut examples = Examples { distinct: Vec::new(), duplicates: Vec::new() };
    for source in files::inside(&folder, extension)? {
        let text = files::read(&source)? + &headers;
        let code = text.lines().filter(|line| !line.trim_start().starts_with(comment)).collect();
        if lock(tree.seen).insert(code) {
            examples.distinct.push(source);
        } else {
            examples.duplicates.push(source.file_stem().unwrap_or_default().display().to_string());
        }
    }
    Ok(examples)
}

/// Runs a program in a new directory; it must succeed and print something.
fn run_example(tree: &Tree<'_>, program: &mut Command) -> Result<(), String> {
    let directory = tempfile::tempdir_in(&tree.folder).map_err(files::named(&tree.folder))?;
    let (folder, name) = (directory.path(), crate::process::shown(program));
    // The CLI examples create keys with these names.
    if program.get_program() != "sh" {
        for key in ["sign.key", "sign.pub"] {
            files::copy(&tree.root.join("test-fixtures/proofs").join(key), &folder.join(key))?;
        }
    }
    let printed = captured(program.current_dir(folder), b"", LIMIT)?;
    println!("{name}: {}", printed.lines().last().ok_or(format!("{name} printed nothing"))?);
    Ok(())
}

/// Runs released tests at their default sizes, because here KIMBERLITE_LONG selects files.
fn run_tests(tests: &mut Command) -> Result<(), String> {
    run_within(tests.env_remove("KIMBERLITE_LONG"), LIMIT)
}

fn cli(tree: &Tree<'_>) -> Result<(), String> {
    let path = path_with(&[native::built(tree.root)])?;
    let scripts = examples(tree, "cli", ".sh")?.distinct;
    // That one needs a Vault server.
    for script in scripts.iter().filter(|script| !script.ends_with("vault.sh")) {
        run_example(tree, cmd!("sh -e {script}").env("PATH", &path))?;
    }
    Ok(())
}

fn c(tree: &Tree<'_>) -> Result<(), String> {
    for source in examples(tree, "c", ".c")?.distinct {
        let name = format!("{}-{}", tree.commit, source.file_stem().unwrap_or_default().display());
        let program = native::compile_c(tree.root, &[source], &name, &["-pthread"])?;
        run_example(tree, Command::new(program).arg("memory:examples"))?;
    }
    Ok(())
}

fn cpp(tree: &Tree<'_>) -> Result<(), String> {
    let headers = format!("-I{}/sdks/cpp/include", tree.root.display());
    let compile = |source: &PathBuf, own: &[&str]| {
        let name =
            format!("{}-cpp-{}", tree.commit, source.file_stem().unwrap_or_default().display());
        let flags = [&["-std=c++17", "-O0", "-g0", "-pthread", &headers], own].concat();
        native::compile(tree.root, "c++", std::slice::from_ref(source), &name, &flags)
    };
    let (devices, others): (Vec<_>, Vec<_>) = (examples(tree, "cpp", ".cpp")?.distinct.into_iter())
        .partition(|source| source.ends_with("infusion_pump.cpp"));
    for source in &devices {
        run_example(tree, &mut Command::new(compile(source, &["-fno-exceptions", "-fno-rtti"])?))?;
    }
    if others.is_empty() {
        return Ok(());
    }
    let combined = tree.folder.join("examples.cpp");
    files::write(&combined, &cpp::combine(tree.root, &others)?)?;
    let program = compile(&combined, &[&format!("-I{}/examples/cpp", tree.folder.display())])?;
    for source in &others {
        run_example(tree, Command::new(&program).args(source.file_stem()))?;
    }
    Ok(())
}

fn python(tree: &Tree<'_>) -> Result<(), String> {
    let (suite, server) = (&tree.suites.python, native::build_server(tree.root)?);
    let folder = &tree.folder;
    python::install_tools(tree.root)?;
    for name in &suite.files {
        let path = folder.join(format!("sdks/python/tests/test_{name}.py"));
        for import in &suite.private_imports {
            files::write(&path, &files::read(&path)?.replace(import, ""))?;
        }
    }
    let mut tests = python::command(tree.root)?;
    tests.args(["-m", "pytest", "--quiet"]).current_dir(tree.folder.join("sdks/python"));
    tests.args(suite.files.iter().map(|name| format!("tests/test_{name}.py")));
    tests.args(suite.skipped().map(|test| format!("--deselect=tests/{test}")));
    for name in examples(tree, "python", ".py")?.duplicates {
        tests.arg(format!("--deselect=tests/test_examples.py::test_example[{name}.py"));
    }
    // Without this cache, every example would compile the SDK again.
    tests.env_remove("PYTHONDONTWRITEBYTECODE");
    run_tests(tests.env("KIMBERLITE_SERVER", server).env_remove("CARGO_TARGET_DIR"))
}

fn go(tree: &Tree<'_>) -> Result<(), String> {
    let (suite, package) = (&tree.suites.go, tree.folder.join("sdks/go"));
    let (mut excluded, mut duplicates) = (Vec::new(), examples(tree, "go", ".go")?.duplicates);
    for test in suite.skipped() {
        match test.strip_prefix("TestExamples/") {
            Some(example) => duplicates.push(example.to_string()),
            None => excluded.push(test.clone()),
        }
    }
    let is_main = |name: &&String| !name.contains('/');
    for name in suite.others.iter().filter(is_main) {
        let text = files::read(&package.join(format!("{name}_test.go")))?;
        let functions = text.lines().filter_map(|line| line.strip_prefix("func ")?.split_once('('));
        excluded.extend(functions.map(|(function, _)| function.to_string()));
    }
    let excluded = excluded.join("|");
    let skipped = format!("-skip=^({excluded})$|^TestExamples$/^({})$", duplicates.join("|"));
    let mut tests = go::plain(&package, ["test", "-count=1", "-vet=off", &skipped]);
    let names = suite.files.iter().chain(&suite.others).filter(is_main);
    tests.args(names.map(|name| format!("{name}_test.go")));
    run_tests(tests.env("KIMBERLITE_LIBRARY", tree.library))?;
    let folders = suite.files.iter().filter_map(|name| Some(name.rsplit_once('/')?.0));
    for folder in BTreeSet::from_iter(folders) {
        let mut tests =
            go::plain(&package.join(folder), ["test", "-count=1", "-vet=off", &skipped]);
        run_tests(tests.env("KIMBERLITE_LIBRARY", tree.library))?;
    }
    Ok(())
}

/// Replaces `node:test`, because Node 18 and 20 have no option to skip a test by name.
const FILTERED_TEST: &str = "
import { test as run } from 'node:test';
export const test = (name, ...rest) => (EXCLUDED.includes(name) ? run.skip : run)(name, ...rest);
";

fn typescript(tree: &Tree<'_>) -> Result<(), String> {
    let (Tree { root, folder, .. }, suite) = (tree, &tree.suites.typescript);
    let addon = typescript::build_addon(root, PROFILE)?;
    typescript::compile(root)?;
    let sdk = root.join("sdks/typescript");
    let installed = files::fresh(folder.join("node_modules/@kimberlite/client"))?;
    quiet(cmd!("cp -R {sdk}/package.json {sdk}/dist {installed}"))?;
    for package in ["@opentelemetry", "zod"] {
        quiet(cmd!("ln -s {sdk}/node_modules/{package} {folder}/node_modules"))?;
    }
    quiet(cmd!("ln -s {installed}/dist {folder}/sdks/typescript"))?;
    let node = |arguments| {
        let mut node = crate::process::command("node", arguments);
        node.env("KIMBERLITE_NODE_ADDON", &addon).current_dir(folder);
        node
    };
    let examples = examples(tree, "typescript", ".ts")?.distinct;
    let tests = folder.join("sdks/typescript/test");
    let named = |end| Vec::from_iter(suite.files.iter().map(|n| tests.join(format!("{n}{end}"))));
    let mut tsc = node(words!("--no-opt {sdk}/node_modules/typescript/bin/tsc"));
    tsc.args(words!("--strict --skipLibCheck"));
    tsc.args(words!("--exactOptionalPropertyTypes --noUncheckedIndexedAccess --module nodenext"));
    tsc.args(words!("--target es2022 --lib es2022,esnext.disposable --types node"));
    tsc.args(words!("--typeRoots {sdk}/node_modules/@types"));
    if suite.files.iter().any(|name| name == "hazards" || name == "event-loop") {
        tsc.args(files::inside(&tests.join("programs"), ".mts")?);
    }
    run(tsc.args(&examples).args(named(".test.mts")))?;
    for example in &examples {
        let mut program = node(vec![example.with_extension("js").into()]);
        // These print nothing: one is a module of the others, and one only asserts.
        match example.ends_with("arguments.ts") || example.ends_with("cluster.ts") {
            true => run_within(program, LIMIT)?,
            false => run_example(tree, &mut program)?,
        }
    }
    let excluded = Json::from_iter(suite.skipped().cloned()).to_string();
    files::write(&tests.join("filter.mjs"), &FILTERED_TEST.replace("EXCLUDED", &excluded))?;
    let programs = named(".test.mjs");
    let harness = Some(tests.join("harness.mjs")).filter(|harness| harness.exists());
    for program in programs.iter().chain(&harness) {
        files::write(program, &files::read(program)?.replace("'node:test'", "'./filter.mjs'"))?;
    }
    run_tests(&mut node(words!("--expose-gc --test --test-reporter=spec {programs...}")))
}

fn java(tree: &Tree<'_>) -> Result<(), String> {
    let suite = &tree.suites.java;
    let mut tests = format!("-Dtest={}Test", suite.files.join("Test,"));
    tests.extend(suite.skipped().map(|test| format!(",!{test}")));
    // Surefire cannot exclude the rows of a parameterized test.
    let table = tree.folder.join("sdks/java/src/test/java/com/kimberlite/ExamplesTest.java");
    let (text, duplicates) = (files::read(&table)?, examples(tree, "java", ".java")?.duplicates);
    let is_duplicate = |row: &str| match row.trim().trim_start_matches('"').split_once(" | ") {
        Some((name, rest)) => !rest.contains('|') && duplicates.iter().any(|known| known == name),
        None => false,
    };
    files::write(
        &table,
        &String::from_iter(text.split_inclusive('\n').filter(|r| !is_duplicate(r))),
    )?;
    // All commits share a build of the SDK.
    let (classes, built) = (java::classes(tree.root)?, tree.folder.join("sdks/java/target"));
    files::create(&built)?;
    quiet(cmd!("cp -R {classes} {built}"))?;
    let native = native::built(tree.root);
    let mut maven = java::maven(tree.root, PROFILE)?;
    maven.args(words!("test {tests} -Dmaven.main.skip=true -Dnative.folder={native}"));
    // Each example starts a JVM, which exits before the optimizing compiler pays off.
    let options = std::env::var("JAVA_TOOL_OPTIONS").unwrap_or_default();
    maven.env("JAVA_TOOL_OPTIONS", options + " -XX:TieredStopAtLevel=1");
    run_tests(maven.current_dir(tree.folder.join("sdks/java")))
}

fn csharp(tree: &Tree<'_>) -> Result<(), String> {
    let sources = examples(tree, "csharp", ".cs")?.distinct;
    if sources.is_empty() {
        return Ok(());
    }
    let (examples, built) = (tree.folder.join("examples/csharp"), tree.folder.join("target"));
    // The released project files target .NET Core 3.1, which is not installed.
    let sdk = tree.root.join("sdks/csharp").display().to_string();
    for name in ["Examples.csproj", "Directory.Build.props"] {
        let current = files::read(&tree.root.join("examples/csharp").join(name))?;
        files::write(&examples.join(name), &current.replace("../../sdks/csharp", &sdk))?;
    }
    let build = words!("build --nologo --verbosity quiet {examples} --output {built}/examples");
    // All commits share a build of the SDK. The usual directory has the current examples' build.
    let shared = tree.folder.with_file_name("shared");
    files::fresh(shared.join("csharp/obj/Examples"))?;
    run(csharp::dotnet(tree.root, build)?.env("CARGO_TARGET_DIR", shared))?;
    for source in sources {
        let name = source.file_stem().unwrap_or_default();
        if name != "Examples" {
            let mut example =
                csharp::dotnet(tree.root, words!("{built}/examples/Examples.dll {name}"))?;
            run_example(tree, example.env("KIMBERLITE_LIBRARY", tree.library))?;
        }
    }
    Ok(())
}

/// The crates that the released Rust programs use.
const RUST_CRATES: [&str; 12] = [
    "bytes",
    "kimberlite",
    "kimberlite_client",
    "kimberlite_engine",
    "kimberlite_log",
    "kimberlite_server",
    "kimberlite_testbed",
    "kimberlite_wire",
    "serde",
    "serde_json",
    "tempfile",
    "tracing_subscriber",
];

/// Links the development build's crates directly. A Cargo project would compile them again.
fn rust(tree: &Tree<'_>) -> Result<(), String> {
    let (suite, package) = (&tree.suites.rust, tree.folder.join("crates/kimberlite"));
    let nested = package.join("tests/api");
    let tests = if nested.exists() { nested } else { package.join("tests") };
    let modules: String = suite.files.iter().map(|name| format!("mod {name};\n")).collect();
    files::write(&tests.join("all.rs"), &modules)?;
    let built = native::built(tree.root);
    let mut rustc = cmd!("rustc --test --edition 2024 --cap-lints allow -Cstrip=debuginfo");
    rustc.args(["--cfg", "feature=\"embedded\""]);
    rustc.args(words!("-L dependency={built}/deps {tests}/all.rs -o {tests}/all"));
    let messages = quiet(native::build(tree.root).args(["--lib", "--message-format=json"]))?;
    for message in messages.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok()) {
        let name = message["target"]["name"].as_str().filter(|name| RUST_CRATES.contains(name));
        if let (Some(name), Some(path)) = (name, message["filenames"][0].as_str()) {
            rustc.arg(format!("--extern={name}={path}"));
        }
    }
    run(rustc.current_dir(tree.root).env("CARGO_MANIFEST_DIR", package))?;
    let skipped = suite.skipped().map(|test| format!("--skip={test}"));
    run_tests(cmd!("{tests}/all --quiet {skipped...}").current_dir(&tests))
}
