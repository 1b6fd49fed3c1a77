//! The C++ SDK: its presets for CMake, which build, check and test it, and single programs.

use std::path::{Path, PathBuf};

use crate::process::{command, cores, run};
use crate::{files, native};

/// Builds a program of one file against the library of this build; returns its path.
pub fn build(root: &Path, source: &str, name: &str) -> Result<PathBuf, String> {
    let headers = format!("-I{}", root.join("sdks/cpp/include").display());
    let more = ["-std=c++23", "-pthread", &headers];
    native::compile(root, "c++", &[root.join(source)], name, &more)
}

/// The source of one program that runs the example which its argument names, as in the tests' unity
/// build. Most of an example's compile time goes to the SDK's headers.
pub fn combine(root: &Path, examples: &[PathBuf]) -> Result<String, String> {
    let (mut includes, mut namespaces, mut calls) = (String::new(), String::new(), String::new());
    for example in examples {
        let name = example.file_stem().unwrap_or_default().display();
        let text = files::read(example)?;
        includes.extend(text.split_inclusive('\n').filter(|line| line.starts_with("#include")));
        // Only the global `main` returns 0 implicitly. It is the last function of an example.
        let (body, _) = text.rsplit_once('}').ok_or(format!("{name}.cpp has no function"))?;
        namespaces += &format!("namespace example_{name} {{\n{body}  return 0;\n}}\n}}\n");
        calls +=
            &format!("if (name == \"{name}\") return start(example_{name}::main, argv + 1);\n");
    }
    Ok(files::read(&root.join("sdks/cpp/tests/examples.cpp.in"))?
        .replace("@example_includes@", &includes)
        .replace("@example_namespaces@", &namespaces)
        .replace("@example_calls@", &calls))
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

/// Checks the formatting of the SDK, its examples and the PostgreSQL wrapper.
pub fn check_format(root: &Path) -> Result<(), String> {
    let mut sources = Vec::new();
    for (directory, ends) in [
        ("sdks/cpp/include/kimberlite", &[".hpp"][..]),
        ("sdks/cpp/tests", &[".cpp", ".hpp"]),
        ("examples/cpp", &[".cpp", ".hpp"]),
        ("integrations/postgresql/src", &[".c", "kimberlite_fdw.h"]),
    ] {
        for end in ends {
            sources.extend(files::inside(&root.join(directory), end)?);
        }
    }
    // The version is pinned, because each release formats differently.
    run(command("clang-format-22", ["--dry-run", "--Werror"]).args(sources))
}

/// Runs Doxygen and clang-tidy.
pub fn lint(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    step(root, "doxygen", &[])?;
    step(root, "cmake", &["--preset", "test"])?;
    step(root, "cmake", &["--build", "--preset", "lint"])
}
