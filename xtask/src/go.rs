//! The Go SDK: how its programs are run with the native library of this build, and what is tested.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{
    Arguments, DEFAULT_LIMIT, again, cmd, command, lines, output, quiet, run, shown, target, words,
};
use crate::{files, native, targets};

/// The lowest minor version of Go 1 that the modules accept.
const LOWEST: u32 = 27;

/// The directory of the nested module for OpenTelemetry, within sdks/go.
pub const OTEL_MODULE: &str = "otelkimberlite";

const STATICCHECK: &str = "honnef.co/go/tools/cmd/staticcheck@v0.8.2";

/// Whether the installed Go is new enough for the modules.
pub fn is_ready() -> bool {
    let version = quiet(cmd!("go env GOVERSION")).unwrap_or_default();
    let minor = version.trim().strip_prefix("go1.").and_then(|rest| rest.split('.').next());
    minor.and_then(|minor| minor.parse::<u32>().ok()).is_some_and(|minor| minor >= LOWEST)
}

/// The installed Go, without cgo and with nothing of ours.
pub fn plain(folder: &Path, arguments: impl Arguments) -> Command {
    let mut command = command("go", arguments);
    command.current_dir(folder).env("CGO_ENABLED", "0").env_remove("KIMBERLITE_LIBRARY");
    command.env("GOTOOLCHAIN", "local");
    command
}

/// Compiles one of the SDK's programs or the examples; returns its path.
pub fn build(root: &Path, folder: &str, source: &str, name: &str) -> Result<PathBuf, String> {
    let program = target(root).join("go").join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    run(plain(&root.join(folder), ["build", "-o"]).arg(&program).arg(source))?;
    Ok(program)
}

/// Checks the formatting of all Go files.
pub fn check_format(root: &Path) -> Result<(), String> {
    let mut sources = files::tracked(root)?;
    sources.retain(|path| path.ends_with(".go"));
    let unformatted = quiet(cmd!("gofmt -l {sources...}").current_dir(root))?;
    if unformatted.is_empty() {
        return Ok(());
    }
    Err(format!("not formatted; run gofmt -w on:\n{unformatted}"))
}

/// Runs vet and Staticcheck, and builds the module for every operating system.
pub fn lint(root: &Path) -> Result<(), String> {
    let package = root.join("sdks/go");
    let examples = root.join("examples/go");
    let check = |command: &mut Command| {
        println!("--- {}", shown(command));
        run(command)
    };
    let tools = target(root).join("tools/bin");
    check(plain(root, ["install", STATICCHECK]).env("GOBIN", &tools))?;
    let lint = |folder: &Path, what: &str| {
        check(&mut plain(folder, ["vet", what]))?;
        check(cmd!("{tools}/staticcheck -checks all {what}").current_dir(folder))
    };
    lint(&package, "./...")?;
    lint(&package.join(OTEL_MODULE), "./...")?;
    lint(&root.join("benches/go"), "./...")?;
    // Each is a program of its own.
    for source in files::inside(&examples, ".go")? {
        lint(&examples, &source.to_string_lossy())?;
    }
    // Some of the module's files are of one system.
    let platforms = targets::all()?.into_iter().map(|target| target.go);
    let systems = platforms.filter_map(|name| Some(name.split_once('/')?.0.to_string()));
    for system in systems.collect::<BTreeSet<String>>() {
        println!("--- {system}");
        run(plain(&package, ["build", "."]).env("GOOS", system))?;
    }
    Ok(())
}

/// Runs the tests on the installed Go, without cgo.
pub fn test(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    run_tests(root, &[], &[])
}

/// Runs each test in its own process, because Go's timeout applies to the whole process, and prints
/// the totals. Tests whose names contain one of `omitted` do not run.
fn run_tests(root: &Path, variables: &[(&str, &str)], omitted: &[&str]) -> Result<(), String> {
    let is_long = std::env::var("KIMBERLITE_LEAKS").is_ok_and(|size| size == "full");
    let timeout = if is_long { "25m" } else { "5m" };
    let program = target(root).join(format!("go/tests-{}.exe", std::process::id()));
    let format = "{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}";
    let (_, packages) = output(&mut plain(&root.join("sdks/go"), ["list", "-f", format, "./..."]))?;
    let (mut passed, mut skipped, mut failed) = (0, 0, Vec::new());
    let otel = root.join("sdks/go").join(OTEL_MODULE);
    for package in packages.lines().map(Path::new).chain([otel.as_path()]) {
        // `lint` runs vet.
        run(plain(package, words!("test -c -vet=off -o {program}")).envs(variables.to_vec()))?;
        let mut tests = cmd!("{program} -test.v -test.paniconexit0 -test.timeout={timeout}");
        tests.current_dir(package).env("CGO_ENABLED", "0").env_remove("KIMBERLITE_LIBRARY");
        let names = quiet(again(tests.envs(variables.to_vec())).arg("-test.list=^(Test|Example)"))?;
        for name in names.lines().filter(|name| !omitted.iter().any(|part| name.contains(part))) {
            let count = |line: &str| {
                passed += u32::from(line.trim_start().starts_with("--- PASS"));
                skipped += u32::from(line.trim_start().starts_with("--- SKIP"));
                if !line.starts_with("=== ") && line != "PASS" {
                    println!("{line}");
                }
            };
            if !lines(again(&tests).arg(format!("-test.run=^{name}$")), DEFAULT_LIMIT, count)? {
                failed.push(name.to_string());
            }
        }
        std::fs::remove_file(&program).map_err(files::named(&program))?;
    }
    println!("go: {passed} passed, {} failed, {skipped} skipped", failed.len());
    if failed.is_empty() && passed > 0 { Ok(()) } else { Err(format!("failed: {failed:?}")) }
}

/// Runs the tests with the race detector.
pub fn race(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    // The detector needs cgo; the library is called in the same way. It takes memory of its own.
    run_tests(root, &[("CGO_ENABLED", "1"), ("GOFLAGS", "-race")], &["Leaks", "Examples"])
}
