//! The examples of the last release are built against the current SDKs, and run with the
//! development build.
//!
//! They get a directory with the repository's layout, so that their relative paths work.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value as Json;

use crate::native::{self, PROFILE};
use crate::process::{
    captured, cmd, cores, in_parallel, path_with, quiet, run, run_within, shown, target, words,
};
use crate::{cpp, csharp, files, go, java, last_release, python, typescript};

/// Python's and Rust's examples are started by one file each, which also checks their results.
const PYTHON_RUNNER: &str = "sdks/python/tests/test_examples.py";
const RUST_RUNNER: &str = "crates/kimberlite/tests/api/examples.rs";

/// The keys with which the examples sign.
const KEYS: &str = "test-fixtures/proofs";

/// The time limit of one example, or of one language's runner.
const LIMIT: Duration = Duration::from_secs(600);

/// The repository, and the directory with the release's examples.
struct Tree<'a> {
    root: &'a Path,
    folder: PathBuf,
    library: PathBuf,
}

impl Tree<'_> {
    fn examples(&self, language: &str, extension: &str) -> Result<Vec<PathBuf>, String> {
        let examples = files::inside(&self.folder.join("examples").join(language), extension)?;
        assert!(!examples.is_empty(), "the release has no examples in {language}");
        Ok(examples)
    }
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

/// Runs every language's examples, also after a failure.
pub fn test(root: &Path) -> Result<(), String> {
    let checks = selected(&CHECKS)?;
    let library = native::build_all(root)?.join(native::library_name());
    let folder = files::fresh(target(root).join("compatibility"))?;
    last_release::extract(root, &["examples", KEYS, PYTHON_RUNNER, RUST_RUNNER], &folder)?;
    let tree = Tree { root, folder, library };
    let failures = in_parallel(cores(), checks.into_iter(), |(name, check)| {
        println!("--- examples of {}: {name}", last_release::COMMIT);
        let result = check(&tree).and_then(|()| shapes(root, name));
        result.err().map(|error| format!("{name}: {error}"))
    });
    let failures = Vec::from_iter(failures.into_iter().flatten());
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Runs a program that depends on the number and order of fields, in the languages that allow it.
fn shapes(root: &Path, language: &str) -> Result<(), String> {
    let folder = root.join("test-fixtures/shapes");
    match language {
        "go" => run(go::plain(&root.join("sdks/go"), words!("run {folder}/shapes.go"))),
        "cpp" => {
            let headers = format!("-I{}/sdks/cpp/include", root.display());
            let (source, flags) = (folder.join("shapes.cpp"), ["-std=c++23", "-pthread", &headers]);
            run(Command::new(native::compile(root, "c++", &[source], "shapes", &flags)?))
        }
        "java" => {
            let java = java::java();
            let classes = java::classes(root)?;
            run(cmd!("{java} -XX:TieredStopAtLevel=1 -cp {classes} {folder}/Shapes.java"))
        }
        _ => Ok(()),
    }
}

/// Runs a program in a new directory; it must succeed and print something.
fn run_example(tree: &Tree<'_>, program: &mut Command) -> Result<(), String> {
    let directory = tempfile::tempdir_in(&tree.folder).map_err(files::named(&tree.folder))?;
    let folder = directory.path();
    let name = shown(program);
    // The CLI examples create keys with these names.
    if program.get_program() != "sh" {
        for key in ["sign.key", "sign.pub"] {
            files::copy(&tree.folder.join(KEYS).join(key), &folder.join(key))?;
        }
    }
    let printed = captured(program.current_dir(folder), b"", LIMIT)?;
    println!("{name}: {}", printed.lines().last().ok_or(format!("{name} printed nothing"))?);
    Ok(())
}

fn cli(tree: &Tree<'_>) -> Result<(), String> {
    let path = path_with(&[native::built(tree.root)])?;
    // These are the changelog's upgrade steps for commands that now need a confirmation.
    for (name, command, option) in [
        ("proofs.sh", "prove rooms 0", "--allow-other-subjects"),
        ("audit.sh", "audit --subject Patient/7", "--accept-unmatched"),
    ] {
        let script = tree.folder.join("examples/cli").join(name);
        let upgraded = files::read(&script)?.replace(command, &format!("{command} {option}"));
        files::write(&script, &upgraded)?;
    }
    let scripts = tree.examples("cli", ".sh")?;
    // These two need a Vault server, and a database that a Python program has filled.
    let needs_more =
        |script: &PathBuf| script.ends_with("vault.sh") || script.ends_with("duckdb.sh");
    for script in scripts.iter().filter(|script| !needs_more(script)) {
        files::write(script, &with_init(&files::read(script)?))?;
        run_example(tree, cmd!("sh -e {script}").env("PATH", &path))?;
    }
    Ok(())
}

/// Applies the upgrade step for scripts that create a database by starting a configured server.
fn with_init(script: &str) -> String {
    if script.contains("kimberlite-server init") {
        return script.to_string();
    }
    let starts = [
        ("\nkimberlite-server --config kimberlite.toml ", "kimberlite.toml"),
        ("\nserve shared\n", "shared.toml"),
    ];
    starts.into_iter().fold(script.to_string(), |script, (start, file)| {
        script.replacen(start, &format!("\nkimberlite-server init --config {file}{start}"), 1)
    })
}

fn c(tree: &Tree<'_>) -> Result<(), String> {
    for source in tree.examples("c", ".c")? {
        let name = format!("released-{}", source.file_stem().unwrap_or_default().display());
        let program = native::compile_c(tree.root, &[source], &name, &["-pthread"])?;
        run_example(tree, Command::new(program).arg("memory:examples"))?;
    }
    Ok(())
}

fn cpp(tree: &Tree<'_>) -> Result<(), String> {
    let headers = format!("-I{}/sdks/cpp/include", tree.root.display());
    let compile = |source: &PathBuf, own: &[&str]| {
        let name = format!("released-cpp-{}", source.file_stem().unwrap_or_default().display());
        // The newer standard is the changelog's upgrade step for C++.
        let flags = [&["-std=c++23", "-O0", "-g0", "-pthread", &headers], own].concat();
        native::compile(tree.root, "c++", std::slice::from_ref(source), &name, &flags)
    };
    let (devices, others): (Vec<_>, Vec<_>) = (tree.examples("cpp", ".cpp")?.into_iter())
        .partition(|source| source.ends_with("infusion_pump.cpp"));
    for source in &devices {
        run_example(tree, &mut Command::new(compile(source, &["-fno-exceptions", "-fno-rtti"])?))?;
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
    python::install_tools(tree.root)?;
    let mut tests = python::command(tree.root)?;
    // The directory may be inside the repository, whose settings for pytest must not apply.
    tests.args(words!("-m pytest --quiet --noconftest --config-file=/dev/null --rootdir=."));
    // Without this cache, every example would compile the SDK again.
    tests.arg(PYTHON_RUNNER).env_remove("PYTHONDONTWRITEBYTECODE");
    run_within(tests.current_dir(&tree.folder), LIMIT)
}

fn go(tree: &Tree<'_>) -> Result<(), String> {
    let module = tree.folder.join("examples/go");
    let sdk = tree.root.join("sdks/go");
    let replacement = format!("-replace=github.com/kimberlitedb/kimberlite-go={}", sdk.display());
    quiet(go::plain(&module, ["mod", "edit", &replacement]))?;
    for source in tree.examples("go", ".go")? {
        upgrade_go_filters(&source)?;
        let program = source.with_extension("exe");
        let mut build = go::plain(&module, words!("build -mod=mod -o {program}"));
        // Linking is faster without debug information.
        quiet(build.arg("-ldflags=-s -w").arg(&source))?;
        // That one serves until it is stopped.
        if !source.ends_with("web.go") {
            run_example(tree, Command::new(program).env("KIMBERLITE_LIBRARY", &tree.library))?;
        }
    }
    Ok(())
}

/// Applies the upgrade step for `Filter`, whose lists no longer accept slices.
fn upgrade_go_filters(source: &Path) -> Result<(), String> {
    let mut text = files::read(source)?;
    for subject in ["patient/7", "account/7"] {
        let released = format!("Subjects: []string{{{subject:?}}}");
        text = text.replace(&released, &format!("Subjects: kimberlite.Only({subject:?})"));
    }
    std::fs::write(source, text).map_err(files::named(source))
}

fn typescript(tree: &Tree<'_>) -> Result<(), String> {
    let Tree { root, folder, .. } = tree;
    let addon = typescript::build_addon(root, PROFILE)?;
    typescript::compile(root)?;
    let sdk = root.join("sdks/typescript");
    let installed = files::fresh(folder.join("node_modules/@kimberlite/client"))?;
    quiet(cmd!("cp -R {sdk}/package.json {sdk}/dist {installed}"))?;
    for package in ["@opentelemetry", "zod"] {
        quiet(cmd!("ln -s {sdk}/node_modules/{package} {folder}/node_modules"))?;
    }
    let node = |arguments| {
        let mut node = crate::process::command("node", arguments);
        node.env("KIMBERLITE_NODE_ADDON", &addon).current_dir(folder);
        node
    };
    // This is the changelog's upgrade step for `repeated`, which deep equality now compares.
    let consumers = folder.join("examples/typescript/consumers.ts");
    let upgraded = files::read(&consumers)?
        .replace("deepEqual(repeat, first)", "deepEqual(repeat, { ...first, repeated: true })");
    files::write(&consumers, &upgraded)?;
    let examples = tree.examples("typescript", ".ts")?;
    let mut tsc = node(words!("--no-opt {sdk}/node_modules/typescript/bin/tsc"));
    tsc.args(words!("--strict --skipLibCheck"));
    tsc.args(words!("--exactOptionalPropertyTypes --noUncheckedIndexedAccess --module nodenext"));
    tsc.args(words!("--target es2022 --lib es2022,esnext.disposable --types node"));
    tsc.args(words!("--typeRoots {sdk}/node_modules/@types"));
    run(tsc.args(&examples))?;
    for example in &examples {
        let mut program = node(vec![example.with_extension("js").into()]);
        // These print nothing: one is a module of the others, and one only asserts.
        if example.ends_with("arguments.ts") || example.ends_with("cluster.ts") {
            run_within(program, LIMIT)?;
        } else {
            run_example(tree, &mut program)?;
        }
    }
    Ok(())
}

fn java(tree: &Tree<'_>) -> Result<(), String> {
    let sources = &tree.examples("java", ".java")?;
    let classes = tree.folder.join("classes");
    let mut directories = java::test_class_path(tree.root)?;
    directories.push(classes.clone());
    let path = std::env::join_paths(directories).map_err(|e| e.to_string())?;
    let mut javac = cmd!("javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 -proc:none");
    quiet(javac.args(words!("-cp {path} -d {classes} {sources...}")))?;
    let java = java::java();
    let options = java::QUICK_START;
    for source in sources {
        let name = source.file_stem().unwrap_or_default();
        run_example(tree, &mut cmd!("{java} {options...} -cp {path} {name}"))?;
    }
    Ok(())
}

fn csharp(tree: &Tree<'_>) -> Result<(), String> {
    let examples = tree.folder.join("examples/csharp");
    let built = tree.folder.join("target");
    let sdk = tree.root.join("sdks/csharp").display().to_string();
    for name in ["Examples.csproj", "Directory.Build.props"] {
        let file = examples.join(name);
        files::write(&file, &files::read(&file)?.replace("../../sdks/csharp", &sdk))?;
    }
    let build = words!("build --nologo --verbosity quiet {examples} --output {built}/examples");
    // The usual directory has the build of the current examples.
    run(csharp::dotnet(tree.root, build)?.env("CARGO_TARGET_DIR", &built))?;
    for source in tree.examples("csharp", ".cs")? {
        let name = source.file_stem().unwrap_or_default();
        if name != "Examples" {
            let mut example =
                csharp::dotnet(tree.root, words!("{built}/examples/Examples.dll {name}"))?;
            run_example(tree, example.env("KIMBERLITE_LIBRARY", &tree.library))?;
        }
    }
    Ok(())
}

/// The crates that the Rust examples use.
const RUST_CRATES: [&str; 5] =
    ["kimberlite", "serde", "serde_json", "tempfile", "tracing_subscriber"];

/// Links the development build's crates directly. A Cargo project would compile them again.
fn rust(tree: &Tree<'_>) -> Result<(), String> {
    let source = tree.folder.join(RUST_RUNNER);
    let program = source.with_extension("exe");
    let mut rustc = cmd!("rustc --test --edition 2024 --cap-lints allow -Cstrip=debuginfo");
    rustc.args(["--cfg", "feature=\"embedded\""]);
    rustc.args(words!("{source} -o {program}"));
    let messages = quiet(native::build(tree.root).args(["--lib", "--message-format=json"]))?;
    for message in messages.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok()) {
        let name = message["target"]["name"].as_str().filter(|name| RUST_CRATES.contains(name));
        if let (Some(name), Some(path)) = (name, message["filenames"][0].as_str()) {
            rustc.arg(format!("--extern={name}={path}"));
        }
        // Each crate has its own output directory.
        let outputs = message["filenames"].as_array().into_iter().flatten();
        for directory in outputs.filter_map(|path| Path::new(path.as_str()?).parent()) {
            rustc.arg(format!("-Ldependency={}", directory.display()));
        }
    }
    let package = tree.folder.join("crates/kimberlite");
    run(rustc.current_dir(tree.root).env("CARGO_MANIFEST_DIR", &package))?;
    run_within(cmd!("{program} --quiet").current_dir(package), LIMIT)
}
