//! Compares each SDK's public API with the last release, by the language's usual tool.
//!
//! These tools accept an added field, although it breaks positional code. The contract and the
//! programs in test-fixtures/shapes guard against that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::last_release::{self, COMMIT};
use crate::process::{cmd, output, quiet, run, shown, target, words};
use crate::{compatibility, csharp, files, go, python, tools, typescript};

/// Lists each language's intended breaks, as the comparisons print them.
const INTENDED: &str = "spec/intended-breaks.toml";

const APIDIFF: &str = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f";
const JAPICMP: &str = "0.26.1";
const CARGO_SEMVER_CHECKS: &str = "0.52.0";

/// The public crate, and the one that it re-exports. The tool does not follow re-exports.
const CRATES: [&str; 2] = ["kimberlite", "kimberlite-client"];

/// One line for each change that can break a program.
type Breaks = BTreeSet<String>;

/// Takes the repository, and copies of the released and the current SDK.
type Comparison = fn(&Path, &Path, &Path) -> Result<Breaks, String>;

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
        println!("--- API of {COMMIT}: {name}");
        let sdk = format!("sdks/{name}");
        last_release::extract(root, &[&sdk], &released)?;
        files::copy_tracked(root, &[&sdk], &current)?;
        let breaks = compare(root, &released.join(&sdk), &current.join(&sdk));
        let result = breaks.and_then(|breaks| check_intended(root, name, &breaks));
        failures.extend(result.err().map(|error| format!("{name}: {error}")));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Compares the crates, which compiles the tool and the documentation of both versions.
pub fn test_rust(root: &Path) -> Result<(), String> {
    let tool =
        tools::installed(root, "cargo-semver-checks", CARGO_SEMVER_CHECKS, &tools::QUICKLY_BUILT)?;
    let mut breaks = Breaks::new();
    for name in CRATES {
        let mut check = cmd!("{tool} semver-checks --baseline-rev {COMMIT} --release-type minor");
        // The name of a failed rule precedes the indented items that break it.
        let mut rule = None;
        breaks.extend(breaks_in(check.args(["--package", name]).current_dir(root), |line| {
            if line.starts_with("---") {
                let failure = line.strip_prefix("--- failure ").and_then(|it| it.split_once(':'));
                rule = failure.map(|(name, _)| name.to_string());
            }
            // An item ends with its location, which differs between machines.
            let (item, _) = line.strip_prefix("  ")?.rsplit_once(" /")?;
            let item = item.trim_end_matches(", previously in file");
            Some(format!("{}: {item}", rule.as_ref()?))
        })?);
    }
    check_intended(root, "rust", &breaks)
}

/// Fails unless a language has exactly the breaks that [`INTENDED`] lists.
fn check_intended(root: &Path, language: &str, found: &Breaks) -> Result<(), String> {
    let mut lists: BTreeMap<String, Breaks> = toml::from_str(&files::read(&root.join(INTENDED))?)
        .map_err(|error| format!("{INTENDED}: {error}"))?;
    let intended = lists.remove(language).unwrap_or_default();
    if *found == intended {
        println!("{} breaks, all of them intended", found.len());
        return Ok(());
    }
    let unlisted = Vec::from_iter(found.difference(&intended));
    let absent = Vec::from_iter(intended.difference(found));
    Err(format!(
        "breaks that {INTENDED} does not list: {unlisted:#?}\nlisted, but not found: {absent:#?}"
    ))
}

/// Runs a tool that may fail because of the breaks that it prints. `parse` recognizes their lines.
fn breaks_in(
    tool: &mut Command,
    parse: impl FnMut(&str) -> Option<String>,
) -> Result<Breaks, String> {
    let (succeeded, printed) = output(tool)?;
    let breaks = Breaks::from_iter(printed.lines().filter_map(parse));
    if !succeeded && breaks.is_empty() {
        return Err(format!("{} failed:\n{printed}", shown(tool)));
    }
    Ok(breaks)
}

/// Recognizes the items of a list, which is how apidiff and our own scripts print breaks.
fn list_item(line: &str) -> Option<String> {
    line.strip_prefix("- ").map(String::from)
}

fn python(root: &Path, released: &Path, current: &Path) -> Result<Breaks, String> {
    python::install_pinned(root, &["griffe"])?;
    let compare = words!("{current}/tools/compare_api.py {released}/src {current}/src");
    breaks_in(python::plain(root)?.args(compare), list_item)
}

fn go(root: &Path, released: &Path, current: &Path) -> Result<Breaks, String> {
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
    let breaks = changes.lines().filter_map(list_item);
    Ok(breaks.filter(|change| !change.contains(": value changed from ")).collect())
}

fn typescript(root: &Path, released: &Path, current: &Path) -> Result<Breaks, String> {
    typescript::install_tools(root)?;
    let sdk = root.join("sdks/typescript");
    for copy in [released, current] {
        quiet(cmd!("ln -s {sdk}/node_modules {copy}"))?;
        let tsc = sdk.join("node_modules/typescript/bin/tsc");
        run(cmd!("node {tsc} --project {copy} --noCheck --emitDeclarationOnly"))?;
    }
    let mut compare = cmd!("node compare-api.mjs {released}/dist {current}/dist");
    breaks_in(compare.current_dir(sdk), list_item)
}

fn java(_root: &Path, released: &Path, current: &Path) -> Result<Breaks, String> {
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
    // Each incompatible class has an unindented line, and its incompatible members follow.
    let mut class = String::new();
    breaks_in(compare.arg("--error-on-source-incompatibility"), |line| {
        let change = line.trim_start().split_once(' ')?.1.trim();
        if line.starts_with('\t') {
            let is_incompatible = matches!(line.trim_start().get(3..4), Some("!" | "*"));
            return is_incompatible.then(|| format!("{class}: {change}"));
        }
        class = change.split(' ').find(|word| word.starts_with("com."))?.to_string();
        line.starts_with("---").then(|| format!("{class}: removed"))
    })
}

/// The .NET SDK includes ApiCompat as the validation of a package against an earlier one.
fn csharp(root: &Path, released: &Path, current: &Path) -> Result<Breaks, String> {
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
    let mut compare = pack(current)?;
    compare.args(validation).args(words!("-p:PackageValidationBaselinePath={baseline}"));
    breaks_in(&mut compare, |line| {
        // The message ends with the paths of the assemblies and the project.
        let message = line.split_once(" error CP")?.1;
        Some(format!("CP{}", message.split(" [").next()?))
    })
}
