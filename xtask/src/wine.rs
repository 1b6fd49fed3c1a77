//! Runs programs for Windows under Wine, in a Windows of their own below the target folder.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::cross::{self, MINGW_COMPILER, MINGW_TARGET};
use crate::files;
use crate::needs::{Toolchain, need};
use crate::process::{self, cmd, exists, quiet, run, target, words};
use crate::rust;

pub const SHELL: &str = "cmd.exe";

const OVERRIDES: &str = "WINEDLLOVERRIDES";
/// Wine must not offer to download a browser, or add to the user's menus.
const DISABLED: &str = "mshtml,winemenubuilder.exe=";

/// What builds and runs them.
pub const NEEDS: Toolchain = &[
    need("Wine", "wine wine64", || !cross::TESTS || exists("wine")),
    // Without the preloader, the randomly placed heap sometimes covers an address that Windows
    // reserves, and the program exits with status 1. Debian packages the preloader separately.
    need("Wine's preloader", "wine64-preloader", || {
        let has = |name: &str| Path::new("/usr/lib/wine").join(name).exists();
        !cross::TESTS || exists("wine") && (!has("wine64") || has("wine64-preloader"))
    }),
    need("a C compiler for Windows", "gcc-mingw-w64-x86-64-posix", || {
        !cross::TESTS || exists(MINGW_COMPILER)
    }),
    need("Rust for Windows (or: rustup target add x86_64-pc-windows-gnu)", cross::DEBIAN, || {
        !cross::TESTS || cross::is_ready(MINGW_TARGET)
    }),
];

/// Rust and Go take random numbers from this library of Windows 10, which Wine 8 lacks.
const RANDOM_LIBRARY: &str = "bcryptprimitives.dll";
const RANDOM_SOURCE: &str = "\
#include <windows.h>
#include <ntsecapi.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE bytes, SIZE_T count) {
  return RtlGenRandom(bytes, (ULONG)count);
}
";

/// A command that runs this program under Wine: a path of this machine, or a name such as `sc.exe`.
/// The first call sets Wine up.
pub fn command(root: &Path, program: &Path) -> Result<Command, String> {
    let mut wine = cmd!("wine {program}");
    configure(&mut wine, &prefix(root)?);
    Ok(wine)
}

/// An absolute path of this machine, as programs under Wine spell it.
pub fn path_inside(path: &Path) -> String {
    format!("Z:{}", path.display()).replace('/', "\\")
}

/// The folder that holds Wine's drive C: and its registry.
fn prefix(root: &Path) -> Result<PathBuf, String> {
    let folder = root.join(target(root)).join("wine");
    let (prefix, done) = (folder.join("prefix"), folder.join("done"));
    if done.exists() {
        return Ok(prefix);
    }
    files::create(&folder)?;
    // Wine 8 calls itself Windows 7, on which today's runtimes refuse to start.
    for mut step in [cmd!("wine wineboot --init"), cmd!("wine winecfg -v win10")] {
        configure(&mut step, &prefix);
        // With mscoree, the setup offers to download .NET; without it, .NET's programs fail later.
        step.env(OVERRIDES, format!("mscoree,{DISABLED}"));
        run(step.stdout(Stdio::null()))?;
    }
    let library = prefix.join("drive_c/windows/system32").join(RANDOM_LIBRARY);
    if !library.exists() {
        let source = folder.join("random.c");
        files::write(&source, RANDOM_SOURCE)?;
        quiet(process::command(
            MINGW_COMPILER,
            words!("-shared -O2 -o {library} {source} -ladvapi32"),
        ))?;
    }
    files::write(&done, "")?;
    Ok(prefix)
}

fn configure(command: &mut Command, prefix: &Path) {
    command.env("WINEPREFIX", prefix).env("WINEDEBUG", "-all");
    command.env(OVERRIDES, DISABLED);
    // It must not open windows.
    command.env_remove("DISPLAY").env_remove("WAYLAND_DISPLAY");
    // It stores the names of files in the locale's encoding.
    command.env("LC_ALL", "C.UTF-8");
}

/// Runs the tests of the log and the engine, and those of the code that only Windows has.
pub fn test(root: &Path) -> Result<(), String> {
    if !cross::TESTS {
        println!("left out: Wine is tried on Linux for x86-64");
        return Ok(());
    }
    let server = |flag: &str| {
        let mut server = cmd!("wineserver {flag}");
        configure(&mut server, &prefix(root)?);
        run(server.stdout(Stdio::null()).stderr(Stdio::null()))
    };
    // Debian's server ends with each program, and takes along one that is just starting. This one
    // stays for a while. Ending it fails where none runs.
    let _ = server("--kill");
    server("--wait")?;
    server("--persistent=3600")?;
    run(command(root, Path::new(SHELL))?.args(words!("/c ver")))?;
    let tests = |selection: &str, filter: &[&str]| {
        let selection = selection.split(' ');
        let arguments = words!("test --locked --target {MINGW_TARGET} {selection...}");
        let mut cargo = cross::cargo(root, MINGW_TARGET, Vec::new(), arguments)?;
        rust::run(&rust::compile(&mut cargo, |program| command(root, program))?, filter)
    };
    let results = [
        tests("-p kimberlite-log -p kimberlite-sql -p kimberlite-engine --tests", &[]),
        tests("-p kimberlite-ffi --tests", &[]),
        tests("-p kimberlite-server --test windows", &["--include-ignored"]),
    ];
    let _ = server("--kill");
    let errors: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}
