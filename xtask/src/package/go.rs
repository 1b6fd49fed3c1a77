//! The Go module as users get it: the sources, with the native libraries inside.

use std::path::{Path, PathBuf};

use super::contents::{copy_stripped, readme};
use crate::cross;
use crate::files::{copy, fresh, write};
use crate::go::plain;
use crate::process::{cmd, command, quiet, run, target, words};
use crate::targets::{self, Target};

const MODULE: &str = "github.com/kimberlitedb/kimberlite-go";

/// The folder of a module proxy's files, which GOPROXY=file://… takes.
fn proxy(root: &Path) -> PathBuf {
    target(root).join("packages/go")
}

/// Puts the module together with the libraries of these platforms, and returns its archive, in the
/// place where a module proxy has it.
pub fn make(root: &Path, libraries: &[(Target, PathBuf)]) -> Result<PathBuf, String> {
    let version = concat!("v", env!("CARGO_PKG_VERSION"));
    let module = fresh(proxy(root))?.join("module");
    copy_sources(root, &module)?;
    copy(&root.join("LICENSE"), &module.join("LICENSE"))?;
    readme(&root.join("sdks/go"), &module)?;
    for (target, library) in libraries {
        embed(&module, target, library)?;
    }
    let folder = proxy(root).join(MODULE).join("@v");
    // The archive's program does not make its folder.
    write(&folder.join("list"), &format!("{version}\n"))?;
    let archive = folder.join(format!("{version}.zip"));
    let zip = words!("run zip.go {module} {MODULE}@{version} {archive}");
    run(plain(&root.join("packaging/go"), zip))?;
    copy(&module.join("go.mod"), &folder.join(format!("{version}.mod")))?;
    write(&folder.join(format!("{version}.info")), &format!("{{\"Version\":\"{version}\"}}\n"))?;
    Ok(archive)
}

/// What git knows of the SDK's folder, so that nothing else gets in.
fn copy_sources(root: &Path, module: &Path) -> Result<(), String> {
    let package = root.join("sdks/go");
    let mut list = cmd!("git ls-files --cached --others --exclude-standard");
    for name in quiet(list.current_dir(&package))?.lines() {
        if package.join(name).exists() {
            copy(&package.join(name), &module.join(name))?;
        }
    }
    Ok(())
}

/// Adds a platform's library, without the names that only debuggers read, and the file that embeds
/// it there.
fn embed(module: &Path, target: &Target, library: &Path) -> Result<(), String> {
    let platform = target.go.as_deref().ok_or("Go programs cannot load this library")?;
    let platform = platform.replace('/', "_");
    let folder = module.join("internal/native");
    let path = format!("libraries/{platform}/{}", target.library);
    copy_stripped(library, &folder.join(&path))?;
    let text = format!(
        "// Written by `cargo xtask package go`.\n\npackage native\n\nimport _ \"embed\"\n\n\
         //go:embed {path}\nvar library []byte\n\n\
         func init() {{ embedded, libraryName = library, {:?} }}\n",
        target.library
    );
    write(&folder.join(format!("embedded_{platform}.go")), &text)
}

/// Uses the module from a new one, through a proxy of files, and runs the quickstart there; the
/// same for `others`, whose programs an emulator runs.
pub fn test(root: &Path, folder: &Path, others: &[Target]) -> Result<(), String> {
    let project = folder.join("go");
    let source = root.join("examples/go/quickstart.go");
    copy(&source, &project.join("quickstart.go"))?;
    let usual = quiet(plain(&project, ["env", "GOPROXY"]))?;
    let go = |arguments: &[&str], target: &Target| {
        let platform = target.go.as_deref().and_then(|platform| platform.split_once('/'));
        let (system, architecture) = platform.ok_or("Go programs cannot load this library")?;
        run(plain(&project, arguments)
            .env("GOOS", system)
            .env("GOARCH", architecture)
            .env("GOPROXY", format!("file://{},{}", proxy(root).display(), usual.trim()))
            .env("GONOSUMDB", MODULE)
            // Its own cache: a module of the same version may be in the usual one, from an earlier
            // build.
            .env("GOMODCACHE", project.join("modules"))
            // Go remembers what files a version of a module has, and this one was just made again.
            .env("GODEBUG", "goindex=0")
            .env("GOFLAGS", "-modcacherw"))
    };
    let own = targets::here()?;
    go(&["mod", "init", "clinic"], &own)?;
    go(&["get", &format!("{MODULE}@v{}", env!("CARGO_PKG_VERSION"))], &own)?;
    let program = project.join("quickstart").display().to_string();
    for target in std::iter::once(&own).chain(others) {
        println!("--- {}", target.triple);
        let emulator = if target.triple == own.triple { &[][..] } else { &cross::EMULATOR };
        go(&["build", "-o", &program, "quickstart.go"], target)?;
        // The module's own tests of loading take the embedded library.
        let tests = format!("{MODULE}/internal/native");
        go(&["test", "-exec", &emulator.join(" "), &tests], target)?;
        let words = [emulator, &[&program, "memory:"]].concat();
        run(command(words[0], &words[1..]).env_remove("KIMBERLITE_LIBRARY"))?;
    }
    Ok(())
}
