//! The C++ SDK: its presets for CMake, which build, check and test it, and single programs.

use std::path::{Path, PathBuf};

use crate::native;
use crate::process::{command, cores, run};

/// Builds a program of one file against the library of this build; returns its path.
pub fn build(root: &Path, source: &str, name: &str) -> Result<PathBuf, String> {
    let headers = format!("-I{}", root.join("sdks/cpp/include").display());
    let more = ["-std=c++17", "-pthread", &headers];
    native::compile(root, "c++", &[root.join(source)], name, &more)
}

fn step(root: &Path, program: &str, arguments: &[&str]) -> Result<(), String> {
    println!("--- {program} {}", arguments.join(" "));
    let mut step = command(program, arguments);
    step.env("CMAKE_BUILD_PARALLEL_LEVEL", cores().to_string());
    run(step.current_dir(root.join("sdks/cpp")))
}

fn test_preset(root: &Path, preset: &str) -> Result<(), String> {
    native::build_library(root)?;
    step(root, "cmake", &["--preset", preset])?;
    step(root, "cmake", &["--build", "--preset", preset])?;
    step(root, "ctest", &["--preset", preset])
}

/// Runs the tests and examples, unoptimized.
pub fn test(root: &Path) -> Result<(), String> {
    test_preset(root, "test")
}

/// Runs the tests optimized, which enables more compiler warnings, and under the sanitizers. These
/// presets compile each file separately, so a missing `#include` fails.
pub fn sanitizers(root: &Path) -> Result<(), String> {
    test_preset(root, "optimized")?;
    test_preset(root, "address")?;
    test_preset(root, "thread")
}

/// Runs Doxygen, clang-format and clang-tidy.
pub fn lint(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    step(root, "doxygen", &[])?;
    step(root, "cmake", &["--preset", "test"])?;
    step(root, "cmake", &["--build", "--preset", "lint"])
}
