//! The Java SDK: its native library, Maven, the JDKs, and what is tested with them.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files;
use crate::native::{self, Artifact, PROFILE};
use crate::once::once;
use crate::process::{cmd, run, target, words};

/// Lets the SDK load its library from the class path without a warning.
pub const NATIVE_ACCESS: &str = "--enable-native-access=ALL-UNNAMED";

/// Short runs end before the optimizing compiler and a concurrent collector pay off.
pub const QUICK_START: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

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
    native::build_artifact(root, Artifact::Jni, profile)?;
    native::build_artifact(root, Artifact::Engine, profile)?;
    let mut maven = cmd!("mvn --batch-mode --no-transfer-progress");
    maven.current_dir(package(root));
    if profile != PROFILE {
        maven.arg(format!("-Dnative.folder={}", target(root).join(profile).display()));
    }
    Ok(maven)
}

/// Compiles the package and its tests; returns their class path, with the optional dependencies.
pub fn test_class_path(root: &Path) -> Result<Vec<PathBuf>, String> {
    let built = package(root).join("target");
    let goals = words!("test-compile dependency:copy-dependencies");
    let build = words!("--quiet {goals...} -DoutputDirectory={built}/dependency");
    once("java-test-classes", || run(maven(root, PROFILE)?.args(build)))?;
    Ok(["classes", "test-classes", "dependency/*"].map(|name| built.join(name)).into())
}

/// The scenario runner, which is among the tests.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    let java = java();
    let path = std::env::join_paths(test_class_path(root)?).map_err(|e| e.to_string())?;
    let mut runner = cmd!("{java} {QUICK_START...} {NATIVE_ACCESS} -cp {path}");
    runner.arg("com.kimberlite.ScenarioDriver").current_dir(root);
    Ok(runner)
}

/// Runs the tests, which also run the examples.
pub fn test(root: &Path) -> Result<(), String> {
    let options = QUICK_START.join(" ");
    run(maven(root, PROFILE)?.args(words!("test -DargLine={options}")))
}

/// Runs the tests at full size and with the JVM's default options.
pub fn test_long(root: &Path) -> Result<(), String> {
    run(maven(root, PROFILE)?.arg("test").env("KIMBERLITE_LONG", "1"))
}

/// Compares the JDBC driver with PostgreSQL's on the same rows.
pub fn postgres(root: &Path) -> Result<(), String> {
    run(maven(root, PROFILE)?.args(["-Ppostgres", "test", "-Dtest=JdbcPostgresCheck"]))
}

/// Builds the SDK's jar, for the separate projects that test it.
fn jar(root: &Path) -> Result<PathBuf, String> {
    run(maven(root, PROFILE)?.args(["--quiet", "compile", "jar:jar", "-Djar.compress=false"]))?;
    let name = concat!("target/kimberlite-client-", env!("CARGO_PKG_VERSION"), ".jar");
    Ok(package(root).join(name))
}

/// Tests Spring Boot, Kotlin and Lombok, which Maven downloads, once with each version of Jackson.
pub fn hosts(root: &Path) -> Result<(), String> {
    let programs = native::build_all(root)?;
    let jar = jar(root)?;
    ["-Pboot3", "-Pboot4"].into_iter().try_for_each(|profile| {
        let paths =
            words!("-Dkimberlite.jar={jar} -Dkimberlite.server={programs}/kimberlite-server");
        run(maven(root, PROFILE)?.args(["--file", "hosts", profile, "test"]).args(paths))
    })
}

/// Tests the SDK's jar and the dialect with Spark, which Maven downloads.
pub fn spark(root: &Path) -> Result<(), String> {
    let programs = native::build_all(root)?;
    let jar = jar(root)?;
    let paths = words!("-Dkimberlite.jar={jar} -Dkimberlite.programs={programs}");
    let mut test = maven(root, PROFILE)?;
    run(test.args(["--file", "spark", "package"]).args(paths).env("SPARK_LOCAL_IP", "127.0.0.1"))
}

/// Checks the formatting of the SDK, its examples and its benchmarks.
pub fn check_format(root: &Path) -> Result<(), String> {
    let mut maven = cmd!("mvn --batch-mode --no-transfer-progress fmt:check");
    run(maven.current_dir(package(root)).env("JAVA_TOOL_OPTIONS", QUICK_START.join(" ")))
}

/// Runs Error Prone and Javadoc with warnings as errors.
pub fn lint(root: &Path) -> Result<(), String> {
    // Maven would skip the classes and pages that a failed run left behind.
    files::fresh(package(root).join("target/lint"))?;
    let lint = words!("-Plint verify -DskipTests -Dfmt.skip -Djar.compress=false");
    run(maven(root, PROFILE)?.args(lint))
}

/// A program of examples/java, which Java starts from its source.
pub fn example(root: &Path, name: &str) -> Result<Command, String> {
    let (java, classes) = (java(), classes(root)?);
    Ok(cmd!("{java} {NATIVE_ACCESS} -cp {classes} {root}/examples/java/{name}.java"))
}

/// Compiles the SDK; returns the directory of its classes.
pub fn classes(root: &Path) -> Result<PathBuf, String> {
    once("java-classes", || run(maven(root, PROFILE)?.args(["--quiet", "compile"])))?;
    Ok(package(root).join("target/classes"))
}
