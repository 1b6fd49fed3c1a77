//! The C++ SDK: its presets for CMake, which build, check and test it, and single programs.

use std::path::{Path, PathBuf};

use crate::native;
use crate::process::{command, run};

/// Builds a program of one file against the library of this build; returns its path.
pub fn build(root: &Path, source: &str, name: &str) -> Result<PathBuf, String> {
    let headers = format!("-I{}", root.join("sdks/cpp/include").display());
    let more = ["-std=c++17", "-pthread", &headers];
    native::compile(root, "c++", &[root.join(source)], name, &more)
}

/// The reference, style and clang-tidy; the tests with each compiler and sanitizer, and the
/// examples.
pub fn test(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    let step = |program: &str, arguments: &[&str]| {
        println!("--- {program} {}", arguments.join(" "));
        run(command(program, arguments).current_dir(root.join("sdks/cpp")))
    };
    step("doxygen", &[])?;
    // The checks run beside the compilers, so that no core is idle.
    let builds = [("test", &["--target", "all", "lint"][..]), ("address", &[]), ("thread", &[])];
    for (preset, more) in builds {
        step("cmake", &["--preset", preset])?;
        step("cmake", &[&["--build", "--preset", preset], more].concat())?;
        step("ctest", &["--preset", preset])?;
    }
    Ok(())
}
