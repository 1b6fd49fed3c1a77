//! Compares each SDK's public API with the last release, by the language's usual tool.
//!
//! These tools accept an added field, although it breaks positional code. The contract and the
//! programs in test-fixtures/shapes guard against that.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::process::{cmd, lines, quiet, run, target, words};
use crate::{compatibility, csharp, files, go, python, tools, typescript};

/// The last released commit.
pub const RELEASED: &str = "30f790eb";

const APIDIFF: &str = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5";
const JAPICMP: &str = "0.26.1";
const CARGO_SEMVER_CHECKS: &str = "0.51.0";

const RUST_LIMIT: Duration = Duration::from_secs(2 * 60 * 60);

/// The crates whose types programs use. The tool does not follow re-exports to another crate.
const CRATES: [&str; 6] = [
    "kimberlite",
    "kimberlite-client",
    "kimberlite-engine",
    "kimberlite-log",
    "kimberlite-server",
    "kimberlite-wire",
];

/// The starts of accepted findings. The structs and traits are re-exported from other crates.
/// The three enums list the protocol's operations, and the public crate does not export them.
const ACCEPTED: [&str; 12] = [
    "struct kimberlite_client::LogSubscriber, previously",
    "struct kimberlite_engine::sql::Prepared, previously",
    "struct kimberlite_engine::sql::PreparedStatement, previously",
    "struct kimberlite_engine::sql::QueryLimits, previously",
    "struct kimberlite_engine::sql::SharedMemory, previously",
    "struct kimberlite_engine::sql::TableRead, previously",
    "struct kimberlite_engine::sql::TemporarySpace, previously",
    "trait kimberlite_engine::sql::EventTable, previously",
    "trait kimberlite_engine::sql::Snapshot, previously",
    "variant Operation:",
    "variant Request:",
    "variant Response:",
];

/// Takes the repository, and copies of the released and the current SDK.
type Comparison = fn(&Path, &Path, &Path) -> Result<(), String>;

const COMPARISONS: [(&str, Comparison); 5] = [
    ("python", python),
    ("go", go),
    ("typescript", typescript),
    ("java", java),
    ("csharp", csharp),
];

/// Compares every language except Rust, also after a failure.
pub fn test(root: &Path) -> Result<(), String> {
    let folder = files::fresh(target(root).join("api"))?;
    let (released, current) = (files::fresh(folder.join("released"))?, folder.join("current"));
    let mut failures = Vec::new();
    for (name, compare) in compatibility::selected(&COMPARISONS)? {
        println!("--- API of {RELEASED}: {name}");
        let sdk = format!("sdks/{name}");
        compatibility::extract(root, RELEASED, &[&sdk], &released)?;
        files::copy_tracked(root, &[&sdk], &current)?;
        let result = compare(root, &released.join(&sdk), &current.join(&sdk));
        failures.extend(result.err().map(|error| format!("{name}: {error}")));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Compares the crates, which compiles the tool and the documentation of both versions.
pub fn test_rust(root: &Path) -> Result<(), String> {
    let tool =
        tools::installed(root, "cargo-semver-checks", CARGO_SEMVER_CHECKS, &tools::QUICKLY_BUILT)?;
    let mut failed = Vec::new();
    for name in CRATES {
        let mut check = cmd!("{tool} semver-checks --baseline-rev {RELEASED} --release-type minor");
        let (mut findings, mut is_finding, mut is_failure) = (Vec::new(), false, false);
        let passed =
            lines(check.args(["--package", name]).current_dir(root), RUST_LIMIT, |line| {
                println!("{line}");
                is_finding &= !line.is_empty();
                findings.extend(is_finding.then(|| line.trim().to_string()));
                is_failure =
                    line.starts_with("--- failure") || is_failure && !line.starts_with("---");
                is_finding |= is_failure && line == "Failed in:";
            })?;
        let is_accepted = |finding: &String| ACCEPTED.iter().any(|it| finding.starts_with(it));
        if !passed && (findings.is_empty() || !findings.iter().all(is_accepted)) {
            failed.push(name);
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("the API of {failed:?} is incompatible")) }
}

fn python(root: &Path, released: &Path, current: &Path) -> Result<(), String> {
    python::install_pinned(root, &["griffe"])?;
    let compare = words!("{current}/tools/compare_api.py {released}/src {current}/src");
    run(python::plain(root)?.args(compare))
}

fn go(root: &Path, released: &Path, current: &Path) -> Result<(), String> {
    let tools = target(root).join("tools/bin");
    run(go::plain(root, ["install", APIDIFF]).env("GOBIN", &tools))?;
    let mut changes = String::new();
    for module in [".", go::OTEL_MODULE] {
        for sdk in [released, current] {
            let folder = sdk.join(module);
            let name = quiet(go::plain(&folder, ["list", "-m"]))?;
            let mut export = cmd!("{tools}/apidiff -m -w {sdk}/api");
            quiet(export.arg(name.trim()).current_dir(folder).env("CGO_ENABLED", "0"))?;
        }
        changes += &quiet(cmd!("{tools}/apidiff -m -incompatible {released}/api {current}/api"))?;
    }
    // The contract guards the values of constants, and the version and limits may increase.
    let is_break = |line: &&str| line.starts_with("- ") && !line.contains(": value changed from ");
    let breaks = Vec::from_iter(changes.lines().filter(is_break));
    if breaks.is_empty() { Ok(()) } else { Err(breaks.join("\n")) }
}

fn typescript(root: &Path, released: &Path, current: &Path) -> Result<(), String> {
    typescript::install_tools(root)?;
    let sdk = root.join("sdks/typescript");
    for copy in [released, current] {
        quiet(cmd!("ln -s {sdk}/node_modules {copy}"))?;
        let tsc = sdk.join("node_modules/typescript/bin/tsc");
        run(cmd!("node {tsc} --project {copy} --noCheck --emitDeclarationOnly"))?;
    }
    run(cmd!("node compare-api.mjs {released}/dist {current}/dist").current_dir(sdk))
}

fn java(_root: &Path, released: &Path, current: &Path) -> Result<(), String> {
    let tool = format!("com.github.siom79.japicmp:japicmp:{JAPICMP}:jar:jar-with-dependencies");
    let mut fetch = cmd!("mvn --batch-mode --quiet dependency:copy -Dartifact={tool}");
    fetch.args(words!("dependency:copy-dependencies -DincludeScope=provided"));
    let jars = current.join("jars");
    run(fetch.args(words!("-DoutputDirectory={jars}")).current_dir(current))?;
    let path = std::env::join_paths(files::inside(&jars, ".jar")?).map_err(|e| e.to_string())?;
    for sdk in [released, current] {
        let sources: Vec<PathBuf> = ["main/java/com", "generated"]
            .iter()
            .flat_map(|part| files::below(&sdk.join("src").join(part), ".java", &[]))
            .collect();
        let mut javac = cmd!("javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 -proc:none");
        quiet(javac.args(words!("-cp {path} -d {sdk}/classes {sources...}")))?;
        quiet(cmd!("jar --create --file {sdk}/api.jar -C {sdk}/classes ."))?;
    }
    let tool = jars.join(format!("japicmp-{JAPICMP}-jar-with-dependencies.jar"));
    let mut compare = cmd!("java -jar {tool} --old {released}/api.jar --new {current}/api.jar");
    compare.args(words!("--old-classpath {path} --new-classpath {path} --only-incompatible"));
    // The clients inherit most methods from package-private classes, through synthetic bridges.
    compare.args(words!("--include-synthetic --error-on-binary-incompatibility"));
    run(compare.arg("--error-on-source-incompatibility"))
}

/// The .NET SDK includes ApiCompat as the validation of a package against an earlier one.
fn csharp(root: &Path, released: &Path, current: &Path) -> Result<(), String> {
    let pack = |sdk: &Path| {
        // The package needs no native libraries, but takes its license from their directory.
        files::copy(&root.join("LICENSE"), &sdk.join("target/csharp/native/LICENSE"))?;
        let mut pack = csharp::dotnet(root, words!("pack {sdk}/src --output {sdk}/package"))?;
        pack.args(words!("--verbosity quiet")).env("CARGO_TARGET_DIR", sdk.join("target"));
        Ok::<_, String>(pack)
    };
    run(pack(released)?)?;
    let baseline = files::inside(&released.join("package"), ".nupkg")?.pop();
    let baseline = baseline.ok_or("dotnet pack created no package")?;
    let validation = words!("-p:EnablePackageValidation=true");
    run(pack(current)?.args(validation).args(words!("-p:PackageValidationBaselinePath={baseline}")))
}
