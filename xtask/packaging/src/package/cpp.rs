//! The C++ package: the C package's tree with the headers and what CMake, pkg-config, Conan and
//! vcpkg need to find them.

use std::path::Path;
use std::process::Command;

use xtask::files::{self, copy};
use xtask::process::{cmd, path_with, quiet, run, target, words};
use xtask::targets::Target;
use xtask::{cross, native};

use super::VERSION;
use super::contents::readme;

/// Adds the C++ part to a C package's tree.
pub fn add(root: &Path, platform: &Target, staging: &Path) -> Result<(), String> {
    let build = staging.join("build");
    let _ = std::fs::remove_dir_all(&build);
    let prefixes = words!("-DCMAKE_PREFIX_PATH={staging} -DCMAKE_INSTALL_PREFIX={staging}");
    // Nothing is compiled, and the tree may have the library of another system than this one.
    let headers = words!("-DKIMBERLITE_HEADERS_ONLY=ON -DCMAKE_INSTALL_LIBDIR=lib");
    quiet(cmd!("cmake -S {root}/sdks/cpp -B {build} {prefixes...} {headers...}"))?;
    quiet(cmd!("cmake --install {build}"))?;
    let _ = std::fs::remove_dir_all(&build);
    readme(root, "packaging/cpp", staging)?;
    for name in ["conanfile.py", "vcpkg/portfile.cmake", "vcpkg/vcpkg.json"] {
        let text = files::read(&root.join("packaging/cpp").join(name))?;
        let text = text.replace("@VERSION@", VERSION).replace("@PLATFORM@", &platform.java);
        files::write(&staging.join(name), &text)?;
    }
    copy(&root.join("examples/cpp/quickstart.cpp"), &staging.join("quickstart.cpp"))
}

/// Uses an unpacked package as its README says, or on other platforms by an emulator.
pub fn test(root: &Path, unpacked: &Path, others: &[Target]) -> Result<(), String> {
    if !others.is_empty() {
        return others.iter().try_for_each(|target| test_device(root, unpacked, target));
    }
    let conan = xtask::python::install(root, &["conan==2.36.0"])?;
    run(cmd!("sh {root}/packaging/cpp/test.sh {unpacked}").env("PATH", path_with(&[conan])?))
}

/// Builds the quickstart with the sources of this repository, as CMake's FetchContent takes them.
pub fn test_sources(root: &Path, project: &Path) -> Result<(), String> {
    let (build, target) = (project.join("build"), target(root));
    copy(&root.join("packaging/cpp/fetch/CMakeLists.txt"), &project.join("CMakeLists.txt"))?;
    copy(&root.join("examples/cpp/quickstart.cpp"), &project.join("clinic.cpp"))?;
    let sources = words!("-DFETCHCONTENT_SOURCE_DIR_KIMBERLITE={root}");
    quiet(cmd!("cmake -S {project} -B {build} {sources...} -DKIMBERLITE_CARGO_TARGET={target}"))?;
    quiet(cmd!("cmake --build {build}"))?;
    run(Command::new(build.join("clinic")).arg("memory:"))
}

/// A device's program for Linux on arm64, run by an emulator.
fn test_device(root: &Path, unpacked: &Path, target: &Target) -> Result<(), String> {
    let library = cross::build(root, target, native::PROFILE, native::Artifact::AllInOne)?;
    let program = unpacked.join("infusion_pump");
    let mut compiler = cmd!("aarch64-linux-gnu-g++ -std=c++23 -O1 -fno-exceptions -fno-rtti");
    compiler.args(words!("{root}/examples/cpp/infusion_pump.cpp -I{unpacked}/include"));
    run(compiler.args(words!("-L{library} -lkimberlite_ffi -pthread -o {program}")))?;
    println!("--- {}", target.triple);
    let [emulator, system @ ..] = cross::EMULATOR;
    run(Command::new(emulator).args(words!("-E LD_LIBRARY_PATH={library} {system...} {program}")))
}
