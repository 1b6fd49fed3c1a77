//! The Java SDK: its native library, Maven, the JDKs, and what is tested with them.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::native::{self, PROFILE};
use crate::process::{cmd, command, quiet, run, target, words};

/// The first version of Java that the SDK runs on.
const LOWEST: u32 = 17;

pub fn package(root: &Path) -> PathBuf {
    root.join("sdks/java")
}

/// The virtual machine of JAVA_HOME, else the first in the path.
pub fn java() -> PathBuf {
    std::env::var_os("JAVA_HOME")
        .map_or_else(|| PathBuf::from("java"), |home| PathBuf::from(home).join("bin/java"))
}

/// Maven for the package, whose native library is built first.
pub fn maven(root: &Path, profile: &str) -> Result<Command, String> {
    native::build_package(root, "kimberlite-jni", profile)?;
    let mut maven = cmd!("mvn --batch-mode --no-transfer-progress");
    maven.current_dir(package(root));
    if profile != PROFILE {
        maven.arg(format!("-Dnative.folder={}", target(root).join(profile).display()));
    }
    Ok(maven)
}

/// Compiles the package and its tests, which hold the scenario runner.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    let (java, built) = (java(), package(root).join("target"));
    let goals = words!("test-compile dependency:copy-dependencies");
    run(maven(root, PROFILE)?
        .args(words!("--quiet {goals...} -DoutputDirectory={built}/dependency")))?;
    let parts = ["classes", "test-classes", "dependency/*"].map(|name| built.join(name));
    let path = std::env::join_paths(parts).map_err(|e| e.to_string())?;
    let mut runner = cmd!("{java} -cp {path} com.kimberlite.ScenarioRunner");
    runner.current_dir(root);
    Ok(runner)
}

/// The JDKs of this machine with their versions of Java.
fn installed() -> Vec<(u32, PathBuf)> {
    let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
    let folders = [
        PathBuf::from("/usr/lib/jvm"),
        PathBuf::from("/Library/Java/JavaVirtualMachines"),
        home.join(".sdkman/candidates/java"),
    ];
    let homes = folders.iter().filter_map(|folder| std::fs::read_dir(folder).ok()).flatten();
    let homes = homes.flatten().flat_map(|e| [e.path(), e.path().join("Contents/Home")]);
    let mut found: Vec<(u32, PathBuf)> = homes
        .filter_map(|home| {
            // A line such as JAVA_VERSION="17.0.15".
            let text = std::fs::read_to_string(home.join("release")).ok()?;
            let version = text.split("JAVA_VERSION=\"").nth(1)?.split(['.', '"', '-']).next()?;
            let java = home.join("bin/java");
            java.exists().then_some((version.parse().ok()?, java))
        })
        .collect();
    found.sort();
    found
}

/// The version of the Java that Maven runs on.
fn default_version() -> Result<u32, String> {
    let text = quiet(command(java(), ["--version"]))?;
    let number =
        text.split_whitespace().nth(1).and_then(|v| v.split(['.', '-']).next()?.parse().ok());
    number.ok_or_else(|| format!("java --version printed no version: {text}"))
}

/// Style, the compiler's and Error Prone's checks, the reference without a warning and the tests;
/// the tests once more on the lowest and the newest Java that are here.
pub fn test(root: &Path) -> Result<(), String> {
    run(maven(root, PROFILE)?.arg("test"))
}

pub fn lint(root: &Path) -> Result<(), String> {
    run(maven(root, PROFILE)?.args(["verify", "-DskipTests"]))
}

pub fn versions(root: &Path) -> Result<(), String> {
    let default = default_version()?;
    let others = installed();
    let lowest = others.iter().find(|(version, _)| *version == LOWEST);
    for (version, java) in [lowest, others.last()].into_iter().flatten() {
        if *version != default {
            println!("--- Java {version}: {}", java.display());
            run(maven(root, PROFILE)?.args(words!("surefire:test -Djvm={java}")))?;
        }
    }
    Ok(())
}

/// A program of examples/java, which Java starts from its source.
pub fn example(root: &Path, name: &str) -> Result<Command, String> {
    run(maven(root, PROFILE)?.args(["--quiet", "compile"]))?;
    let java = java();
    Ok(cmd!("{java} -cp {root}/sdks/java/target/classes {root}/examples/java/{name}.java"))
}

/// Compiles benches/Sdk.java against the release's library; returns the command that starts it. The
/// heap has a fixed size and is touched from the start, so that what grows is native memory. It
/// runs on the newest Java, because older ones cannot be lent pages.
pub fn bench_program(root: &Path, folder: &Path) -> Result<String, String> {
    run(maven(root, "release")?.args(["--quiet", "compile"]))?;
    let classes = package(root).join("target/classes");
    run(cmd!("javac --release 17 -cp {classes} -d {folder} {root}/benches/Sdk.java"))?;
    let path = format!("{}:{}", folder.display(), classes.display());
    let heap = "-Xms256m -Xmx256m -XX:+AlwaysPreTouch";
    let java = installed().pop().map_or_else(java, |(_, newest)| newest);
    Ok(format!("{} {heap} -cp {path} Sdk", java.display()))
}
