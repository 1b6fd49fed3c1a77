//! The Go module as users get it: the sources, with the native libraries inside.

use std::path::{Path, PathBuf};

use xtask::cross;
use xtask::files::{copy, copy_tracked, fresh, inside, named, write};
use xtask::go::{OTEL_MODULE, plain};
use xtask::install::{GO_MODULE, GoProject};
use xtask::native::Artifact;
use xtask::process::{command, run, target, words};
use xtask::targets::{self, Target};

use super::PackageFile;
use super::builds::Builds;
use super::contents::{notices_of, readme};

pub const MODULE: &str = GO_MODULE;

/// The folder of a module proxy's files, which GOPROXY=file://… takes.
pub fn proxy(root: &Path) -> PathBuf {
    target(root).join("packages/go")
}

/// The module's archive, in the place where a module proxy has it.
pub fn archive(root: &Path) -> PathBuf {
    proxy(root).join(MODULE).join(format!("@v/v{}.zip", super::VERSION))
}

/// Puts the module together with the libraries, and returns its archive.
pub fn pack(builds: &Builds<'_>) -> Result<PackageFile, String> {
    let root = builds.root;
    let module = fresh(proxy(root))?.join("module");
    copy_tracked(&root.join("sdks/go"), &["."], &module)?;
    // A module's archive must not contain another module.
    let otel = proxy(root).join(OTEL_MODULE);
    std::fs::rename(module.join(OTEL_MODULE), &otel).map_err(named(&otel))?;
    add_to_proxy(root, &otel, &format!("{MODULE}/{OTEL_MODULE}"))?;
    readme(root, "sdks/go", &module)?;
    for target in &builds.targets {
        embed(builds, &module, target)?;
    }
    add_to_proxy(root, &module, MODULE)?;
    Ok(PackageFile::new(archive(root), &builds.targets))
}

/// Writes the proxy's files for the module in a directory.
fn add_to_proxy(root: &Path, module: &Path, name: &str) -> Result<(), String> {
    let version = concat!("v", env!("CARGO_PKG_VERSION"));
    copy(&root.join("LICENSE"), &module.join("LICENSE"))?;
    let folder = proxy(root).join(name).join("@v");
    // The archive's program does not make its folder.
    write(&folder.join("list"), &format!("{version}\n"))?;
    let zip = words!("run zip.go {module} {name}@{version} {folder}/{version}.zip");
    run(plain(&root.join("packaging/go"), zip))?;
    copy(&module.join("go.mod"), &folder.join(format!("{version}.mod")))?;
    write(&folder.join(format!("{version}.info")), &format!("{{\"Version\":\"{version}\"}}\n"))
}

/// Adds a platform's libraries, and the file that embeds them only in programs for that platform.
fn embed(builds: &Builds<'_>, module: &Path, target: &Target) -> Result<(), String> {
    // Go reads the system and the processor from the end of a file's name.
    let platform = target.go.replace('/', "_");
    let (platform, constraint) = match target {
        _ if target.is_musl() => (format!("musl_{platform}"), "//go:build musl\n\n"),
        _ if target.has_glibc() => (platform, "//go:build !musl\n\n"),
        _ => (platform, ""),
    };
    let folder = module.join("internal/native");
    let (directory, library, engine) =
        (format!("libraries/{platform}"), &target.library, target.engine());
    let file = folder.join(&directory).join(library);
    builds.copy_libraries(target, Artifact::Library, &file)?;
    // `go mod vendor` takes along the files of a package's folder whose names begin so.
    let notices = folder.join(format!("NOTICE-{platform}.txt"));
    write(&notices, &notices_of(builds.root, Artifact::Library, target)?)?;
    let text = format!(
        "// Written by `cargo xtask package go`.\n\n{constraint}package native\n\n\
         import _ \"embed\"\n\n//go:embed {directory}/{library}\nvar clientFile []byte\n\n\
         //go:embed {directory}/{engine}\nvar engineFile []byte\n\nfunc init() {{\n\
         \tclient = embedded{{{library:?}, clientFile}}\n\
         \tengine = embedded{{{engine:?}, engineFile}}\n}}\n"
    );
    write(&folder.join(format!("embedded_{platform}.go")), &text)
}

/// Creates a module with the quickstart.
pub fn quickstart_project(root: &Path, folder: PathBuf) -> Result<GoProject, String> {
    copy(&root.join("examples/go/quickstart.go"), &folder.join("quickstart.go"))?;
    GoProject::new(&proxy(root), folder)
}

/// Runs the quickstart in a new module; the same for `others`, whose programs an emulator runs.
pub fn test(root: &Path, folder: &Path, others: &[Target]) -> Result<(), String> {
    let project = quickstart_project(root, folder.join("go"))?;
    let own = targets::here()?;
    let program = folder.join("go/quickstart").display().to_string();
    for target in std::iter::once(&own).chain(others) {
        println!("--- {}", target.triple);
        let emulator = if target.triple == own.triple { &[][..] } else { &cross::EMULATOR };
        project.go(&["build", "-o", &program, "quickstart.go"], target)?;
        // The module's own tests of loading take the embedded library.
        let tests = format!("{MODULE}/internal/native");
        project.go(&["test", "-exec", &emulator.join(" "), &tests], target)?;
        let words = [emulator, &[&program, "memory:"]].concat();
        let mut quickstart = command(words[0], &words[1..]);
        if cfg!(target_os = "linux") && target.triple == own.triple {
            // Both libraries are loaded from memory, so no directory needs to be writable.
            let directories = ["HOME", "TMPDIR", "XDG_CACHE_HOME", "XDG_RUNTIME_DIR"];
            quickstart.envs(directories.map(|name| (name, "/dev/null")));
        }
        run(quickstart.env_remove("KIMBERLITE_LIBRARY"))?;
    }
    project.go(&["get", &format!("{MODULE}/{OTEL_MODULE}@v{}", super::VERSION)], &own)?;
    project.go(&["mod", "vendor"], &own)?;
    let vendored = folder.join("go/vendor").join(MODULE).join("internal/native");
    match inside(&vendored, ".txt")?.len() == 1 + others.len() {
        true => Ok(()),
        false => Err(format!("{} lacks the notices of a library", vendored.display())),
    }
}
