//! `cargo xtask package`: what users install, made from this machine's build.
//!
//! Each language's file packs its package and tries it in a project that knows nothing of our
//! sources; the archives for C and the command are made here. Others call only the functions of
//! this file.

mod contents;
mod cpp;
mod csharp;
mod go;
mod java;
mod npm;
mod python;

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::ValueEnum;

use crate::needs::{self, C, DOTNET, GO, JAVA, NODE, Need, PYTHON, Toolchain, WASM};
use crate::process::{cmd, or_all, quiet, run, target, words};
use crate::targets::{self, Target};
use crate::{cross, files, native};

/// A package that can be made here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Package {
    /// The header and the libraries, as an archive.
    C,
    /// A wheel with the library inside.
    Python,
    /// The Go module with the library inside, in the files of a module proxy.
    Go,
    /// The npm package and the one with the addon of this platform.
    Typescript,
    /// The C archive's tree with the headers for C++.
    Cpp,
    /// The jars: classes with the library inside, sources, reference.
    Java,
    /// The NuGet package with the libraries inside.
    Csharp,
    /// The npm package with the WebAssembly module inside.
    Wasm,
    /// The command and the server, as an archive.
    Cli,
}

impl Package {
    /// The tools that it is made with.
    fn needs(&self) -> impl Iterator<Item = &'static Need> {
        let own: &[Toolchain] = match self {
            Package::C | Package::Cli | Package::Cpp => &[],
            Package::Python => &[PYTHON],
            Package::Go => &[GO],
            Package::Typescript => &[NODE],
            Package::Java => &[JAVA],
            Package::Csharp => &[DOTNET],
            Package::Wasm => &[NODE, WASM],
        };
        C.iter().chain(own.iter().copied().flatten())
    }
}

/// What the library may come to in a package, with the names of its functions in it.
const MAX_LIBRARY_BYTES: u64 = 10_000_000;

/// Installs what the packages are made with, makes them, all where none is named, and ends with
/// those for which something is missing.
pub fn prepare_and_make(
    root: &Path,
    packages: &[Package],
    profile: &str,
    others: &[Target],
) -> Result<(), String> {
    let wanted = or_all(packages);
    if let Err(error) = needs::install(root, wanted.iter().flat_map(Package::needs)) {
        println!("{error}");
    }
    let (possible, left_out): (Vec<Package>, Vec<Package>) =
        wanted.iter().partition(|package| needs::missing(package.needs()).is_empty());
    if !possible.is_empty() {
        make(root, &possible, profile, others)?;
    }
    let errors = left_out.iter().map(|package| {
        let needs = needs::missing(package.needs()).join(", ");
        format!("the package {package:?} was not made; it needs {needs}")
    });
    let errors: Vec<String> = errors.collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

/// Makes the packages, and returns the files of each below target/packages. Those of
/// Go and C# get the libraries of `others` beside this machine's.
fn make(
    root: &Path,
    packages: &[Package],
    profile: &str,
    others: &[Target],
) -> Result<Vec<Vec<PathBuf>>, String> {
    // The one profile whose folder has another name.
    let built = target(root).join(if profile == "dev" { "debug" } else { profile });
    let with_library = [Package::C, Package::Cpp, Package::Python, Package::Go, Package::Csharp];
    if packages.iter().any(|package| with_library.contains(package)) {
        println!("building the C library, profile {profile}");
        run(native::build(root, profile).arg("--lib"))?;
        check_size(&built.join(native::library_name()))?;
    }
    let folder = target(root).join("packages");
    files::create(&folder)?;
    let libraries = || {
        let mut libraries = vec![(targets::here()?, built.join(native::library_name()))];
        for target in others {
            libraries.push((target.clone(), cross::library(root, target, profile)?));
        }
        Ok::<_, String>(libraries)
    };
    let mut made = Vec::new();
    for package in packages {
        let paths = match package {
            Package::C => vec![archive("kimberlite-c", &folder, |to| {
                c_tree(root, &built, to)?;
                files::copy(&root.join("examples/c/quickstart.c"), &to.join("quickstart.c"))
            })?],
            Package::Cpp => vec![archive("kimberlite-cpp", &folder, |to| {
                c_tree(root, &built, to)?;
                cpp::add(root, to)
            })?],
            Package::Python => vec![python::pack(root, &built, &folder)?],
            Package::Go => vec![go::make(root, &libraries()?)?],
            Package::Csharp => vec![csharp::pack(root, &libraries()?, &folder)?],
            Package::Typescript => npm::pack(root, profile, &folder)?,
            Package::Java => vec![java::pack(root, profile, &folder)?],
            Package::Wasm => vec![npm::pack_wasm(root, &folder)?],
            Package::Cli => {
                println!("building the programs, profile {profile}");
                let programs = words!("--bin kimberlite --bin kimberlite-server");
                run(native::build(root, profile).args(programs))?;
                vec![archive("kimberlite", &folder, |to| cli_tree(root, &built, to))?]
            }
        };
        if let Some(path) = paths.last() {
            let bytes = std::fs::metadata(path).map(|m| m.len()).unwrap_or_default();
            println!("{} ({:.1} MB)", path.display(), bytes as f64 / 1e6);
        }
        made.push(paths);
    }
    Ok(made)
}

fn check_size(library: &Path) -> Result<(), String> {
    let metadata = std::fs::metadata(library).map_err(|e| format!("{}: {e}", library.display()))?;
    let bytes = metadata.len();
    println!("{}: {bytes} of at most {MAX_LIBRARY_BYTES} bytes", library.display());
    if bytes <= MAX_LIBRARY_BYTES {
        return Ok(());
    }
    Err(format!("{} has grown beyond {MAX_LIBRARY_BYTES} bytes: {bytes}", library.display()))
}

/// Packs what `fill` puts into the archive's one folder, which is called like the archive.
fn archive(
    name: &str,
    folder: &Path,
    fill: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<PathBuf, String> {
    let (os, arch) = (std::env::consts::OS, std::env::consts::ARCH);
    let name = format!("{name}-{}-{arch}-{os}", env!("CARGO_PKG_VERSION"));
    fill(&files::fresh(folder.join(&name))?)?;
    let archive = folder.join(format!("{name}.tar.gz"));
    run(cmd!("tar -czf {archive} -C {folder} {name}"))?;
    Ok(archive)
}

/// Unpacks an archive in `folder`; returns its one folder.
fn unpack(archive: &Path, folder: &Path) -> Result<PathBuf, String> {
    run(cmd!("tar -xzf {archive} -C {folder}"))?;
    let name = archive.file_name().unwrap_or_default().to_string_lossy();
    Ok(folder.join(name.trim_end_matches(".tar.gz")))
}

fn c_tree(root: &Path, built: &Path, staging: &Path) -> Result<(), String> {
    quiet(cmd!("sh {root}/packaging/c/install.sh {staging} {built}"))?;
    files::copy(&root.join("LICENSE"), &staging.join("LICENSE"))
}

/// Where completions are looked for below a prefix such as /usr/local.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/kimberlite"),
    ("zsh", "share/zsh/site-functions/_kimberlite"),
    ("fish", "share/fish/vendor_completions.d/kimberlite.fish"),
];

fn cli_tree(root: &Path, built: &Path, staging: &Path) -> Result<(), String> {
    let bin = staging.join("bin");
    let program = |name: &str| format!("{name}{}", std::env::consts::EXE_SUFFIX);
    for name in ["kimberlite", "kimberlite-server"].map(program) {
        files::copy(&built.join(&name), &bin.join(&name))?;
    }
    files::copy(&root.join("LICENSE"), &staging.join("LICENSE"))?;
    files::copy(&root.join("packaging/cli/README.md"), &staging.join("README.md"))?;
    // The command tells both itself, so that they fit it.
    let program = bin.join(program("kimberlite"));
    quiet(Command::new(&program).args(["man", "--dir"]).arg(staging.join("share/man/man1")))?;
    for (shell, path) in COMPLETIONS {
        let text = quiet(Command::new(&program).args(["completions", shell]))?;
        files::write(&staging.join(path), &text)?;
    }
    Ok(())
}

/// Installs the packages in a clean place and runs the quickstart, or the programs, from there.
pub fn test(root: &Path) -> Result<(), String> {
    test_some(root, Package::value_variants(), &[])
}

/// Tries the library for another platform with an emulator: in the module of Go, and in a device's
/// program in C++.
pub fn test_emulated(root: &Path) -> Result<(), String> {
    if !cross::TESTS {
        println!("only tried on Linux on x86-64");
        return Ok(());
    }
    test_some(root, &[Package::Go, Package::Cpp], &[targets::named(cross::EMULATED)?])
}

fn test_some(root: &Path, packages: &[Package], others: &[Target]) -> Result<(), String> {
    // The profile that the other tests built already; what is packed is the same.
    let made = make(root, packages, native::PROFILE, others)?;
    let folder = files::fresh(target(root).join("package-test"))?;
    for (package, paths) in packages.iter().zip(&made) {
        let path = paths.last().ok_or("a package has no file")?;
        println!("--- what {} holds", path.display());
        match package {
            Package::C => test_c(root, &unpack(path, &folder)?)?,
            Package::Cpp => cpp::test(root, &unpack(path, &folder)?, others)?,
            Package::Cli => test_script(root, "cli", &unpack(path, &folder)?)?,
            Package::Python => python::test(root, path, &folder)?,
            Package::Go => go::test(root, &folder, others)?,
            Package::Typescript => npm::test(root, paths, &folder)?,
            Package::Java => java::test(root, path, &folder)?,
            Package::Csharp => csharp::test(root, path, &folder)?,
            Package::Wasm => npm::test_wasm(root, paths, &folder)?,
        }
    }
    Ok(())
}

fn test_script(root: &Path, name: &str, unpacked: &Path) -> Result<(), String> {
    if cfg!(unix) { run(cmd!("sh {root}/packaging/{name}/test.sh {unpacked}")) } else { Ok(()) }
}

fn test_c(root: &Path, unpacked: &Path) -> Result<(), String> {
    test_script(root, "c", unpacked)?;
    let (cc, program) = (native::cc(), unpacked.join("quickstart"));
    let mut compiler = cmd!("{cc} -std=c11 -D_POSIX_C_SOURCE=200809L {unpacked}/quickstart.c");
    compiler.args(words!("-I{unpacked}/include -L{unpacked}/lib -lkimberlite_ffi -lpthread"));
    run(compiler.args(words!("-o {program} -Wl,-rpath,{unpacked}/lib")))?;
    run(Command::new(&program).arg("memory:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A library of the greatest size is packed, and one more byte is too much.
    #[test]
    fn a_library_has_a_greatest_size() {
        let (file, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
        file.set_len(MAX_LIBRARY_BYTES).unwrap();
        check_size(&path).unwrap();
        file.set_len(MAX_LIBRARY_BYTES + 1).unwrap();
        assert!(check_size(&path).unwrap_err().contains("grown beyond 10000000 bytes"));
    }
}
