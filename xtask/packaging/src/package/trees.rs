//! The archives for C, for C++, and of the command and the server: trees like /usr/local.

use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::Compression;
use xtask::cross;
use xtask::native::Artifact;
use xtask::process::{cmd, quiet, run, words};
use xtask::targets::Target;
use xtask::{console, files, native, wasm};

use super::builds::Builds;
use super::contents::{NOTICES, licences, readme};
use super::{VERSION, archive, cpp, notices, npm, static_library};

/// Where completions are looked for below a prefix such as /usr/local.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/kimberlite"),
    ("zsh", "share/zsh/site-functions/_kimberlite"),
    ("fish", "share/fish/vendor_completions.d/kimberlite.fish"),
];

/// The folder of a tree, which is called like its archive.
pub fn folder_of(name: &str, target: &Target, folder: &Path) -> PathBuf {
    folder.join(format!("{name}-{VERSION}-{}", target.java))
}

/// The archive of a tree.
pub fn archive_of(tree: &Path, target: &Target) -> PathBuf {
    let ending = if target.is_windows() { "zip" } else { "tar.gz" };
    PathBuf::from(format!("{}.{ending}", tree.display()))
}

pub fn pack(tree: &Path, target: &Target, level: Compression) -> Result<PathBuf, String> {
    let path = archive_of(tree, target);
    if target.is_windows() {
        archive::zip(tree, &path, level)
    } else {
        archive::tar_gz(tree, &path, level)
    }?;
    Ok(path)
}

/// Unpacks an archive in `folder`; returns its one folder.
pub fn unpack(archive: &Path, folder: &Path) -> Result<PathBuf, String> {
    let name = archive::file_name(archive)?;
    files::create(folder)?;
    if name.ends_with(".zip") {
        let file = std::fs::File::open(archive).map_err(files::named(archive))?;
        let unpacked = zip::ZipArchive::new(file).and_then(|mut zip| zip.extract(folder));
        unpacked.map_err(|error| format!("{}: {error}", archive.display()))?;
    } else {
        run(cmd!("tar -xzf {archive} -C {folder}"))?;
    }
    Ok(folder.join(name.trim_end_matches(".tar.gz").trim_end_matches(".zip")))
}

pub fn c(builds: &Builds<'_>, target: &Target, folder: &Path) -> Result<PathBuf, String> {
    let tree = with_library("kimberlite-c", builds, target, folder)?;
    files::copy(&builds.root.join("examples/c/quickstart.c"), &tree.join("quickstart.c"))?;
    readme(builds.root, "packaging/c", &tree)?;
    if target.is_linux() {
        let wrapper = builds.root.join("integrations/postgresql");
        let sources = ["Makefile", "kimberlite_fdw*", "src"];
        files::copy_tracked(&wrapper, &sources, &tree.join("postgresql"))?;
    }
    Ok(tree)
}

pub fn cpp(builds: &Builds<'_>, target: &Target, folder: &Path) -> Result<PathBuf, String> {
    let tree = with_library("kimberlite-cpp", builds, target, folder)?;
    cpp::add(builds.root, target, &tree)?;
    Ok(tree)
}

fn with_library(
    name: &str,
    builds: &Builds<'_>,
    target: &Target,
    folder: &Path,
) -> Result<PathBuf, String> {
    let (root, built) = (builds.root, builds.folder(target, Artifact::AllInOne)?);
    let tree = files::fresh(folder_of(name, target, folder))?;
    quiet(cmd!("sh {root}/packaging/c/install.sh {tree} {built}"))?;
    let shared = tree.join(if target.is_windows() { "bin" } else { "lib" }).join(&target.library);
    builds.copy_libraries(target, Artifact::Library, &shared)?;
    if !builds.is_shared_build(target) {
        let all_in_one = tree.join("lib/all-in-one").join(&target.library);
        builds.copy_library(target, Artifact::AllInOne, &all_in_one)?;
    }
    let can_strip = target.is_linux() && cross::rust_tool("rust-objcopy").is_some();
    for library in files::inside(&tree.join("lib"), "kimberlite_ffi.a")? {
        if can_strip || !builds.is_local(target) {
            static_library::strip(root, target, &library)?;
        }
        static_library::rename_sqlite(&library)?;
    }
    if target.is_windows() && !builds.is_local(target) {
        // MinGW's own, the .dll.a, is not made for Microsoft's linker.
        let library = files::read_bytes(&built.join(&target.library))?;
        let exports = goblin::pe::PE::parse(&library).map_err(|e| e.to_string())?.exports;
        let names: Vec<&str> = exports.iter().filter_map(|export| export.name).collect();
        cross::import_library(root, target, &names, &tree.join("lib/kimberlite_ffi.dll.lib"))?;
    }
    files::copy(&root.join("packaging/c/archive.cmake"), &tree.join("CMakeLists.txt"))?;
    licences(root, Artifact::AllInOne, target, &tree)?;
    Ok(tree)
}

pub fn programs(builds: &Builds<'_>, target: &Target, folder: &Path) -> Result<PathBuf, String> {
    let (root, built) = (builds.root, builds.folder(target, Artifact::Programs)?);
    let tree = files::fresh(folder_of("kimberlite", target, folder))?;
    for name in ["kimberlite", "kimberlite-server"].map(|name| target.program(name)) {
        builds.copy_stripped(target, &built.join(&name), &tree.join("bin").join(&name))?;
    }
    licences(root, Artifact::Programs, target, &tree)?;
    add_console(builds, &tree)?;
    files::copy(&root.join("packaging/cli/README.md"), &tree.join("README.md"))?;
    if target.is_linux() {
        for name in ["account.sh", "kimberlite.service", "kimberlite.toml"] {
            let source = root.join("packaging/server").join(name);
            files::copy(&source, &tree.join("systemd").join(name))?;
        }
    }
    // The command tells both itself, so that they fit it.
    let here = builds.here();
    let program = builds.folder(here, Artifact::Programs)?.join(here.program("kimberlite"));
    quiet(Command::new(&program).args(["man", "--output"]).arg(tree.join("share/man/man1")))?;
    for (shell, path) in COMPLETIONS {
        let text = quiet(Command::new(&program).args(["completions", shell]))?;
        files::write(&tree.join(path), &text)?;
    }
    Ok(tree)
}

/// Adds the web console, and appends the notices of its JavaScript and its module.
fn add_console(builds: &Builds<'_>, tree: &Path) -> Result<(), String> {
    let directory = console::build(builds.root, builds.profile, tree)?;
    let parts = [
        files::read(&tree.join(NOTICES))?,
        "The web console contains the following software.\n".into(),
        files::read(&directory.join("licenses.txt"))?,
        notices::text(builds.root, &[npm::WASM_CRATE], wasm::TARGET)?,
    ];
    files::write(&tree.join(NOTICES), &parts.join("\n"))
}

pub fn test_script(root: &Path, name: &str, unpacked: &Path) -> Result<(), String> {
    if cfg!(unix) { run(cmd!("sh {root}/packaging/{name}/test.sh {unpacked}")) } else { Ok(()) }
}

pub fn test_c(root: &Path, unpacked: &Path) -> Result<(), String> {
    test_script(root, "c", unpacked)?;
    let (cc, program) = (native::cc(), unpacked.join("quickstart"));
    let mut compiler = cmd!("{cc} -std=c23 -D_POSIX_C_SOURCE=200809L {unpacked}/quickstart.c");
    compiler.args(words!("-I{unpacked}/include -L{unpacked}/lib -lkimberlite_ffi -lpthread"));
    run(compiler.args(words!("-o {program} -Wl,-rpath,{unpacked}/lib")))?;
    run(Command::new(&program).arg("memory:"))
}
