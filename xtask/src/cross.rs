//! Builds for other platforms than this machine's: with rustup where it has the target, else with
//! Debian's rustc-web, which builds the standard library from its sources.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::native::Artifact;
use crate::process::{
    self, Arguments, cmd, exists, path_with, quiet, run, search_path, target, with_program, words,
};
use crate::targets::Target;
use crate::{files, frameworks, python};

const DEBIAN_CARGO: &str = "/usr/bin/cargo";
/// Its packages.
pub const DEBIAN: &str = "rustc-web cargo-web rust-web-src rust-web-llvm";
const DEBIAN_SOURCES: &str = "/usr/lib/rustlib/src/rust/library/std";

/// The C compiler for every platform and the linker for most, and Cargo's way to them.
const ZIG: [&str; 2] = ["ziglang==0.17.1", "cargo-zigbuild==0.24.0"];

/// The oldest glibc that the libraries run with.
pub const GLIBC: &str = "2.17";
/// The oldest macOS.
pub const MACOS: &str = "11.0";

/// The folder with the stubs of its frameworks and libraries.
pub const FRAMEWORKS: &str = "frameworks";

/// The platform that MinGW links for.
pub const MINGW_TARGET: &str = "x86_64-pc-windows-gnu";
pub const MINGW_COMPILER: &str = "x86_64-w64-mingw32-gcc";

/// The platform that is built for and tried on another: Linux on arm64, on x86-64.
pub const EMULATED: &str = "aarch64-unknown-linux-gnu";

/// What runs its programs, and where its C library lies.
pub const EMULATOR: [&str; 3] = ["qemu-aarch64-static", "-L", "/usr/aarch64-linux-gnu"];

/// Whether this machine is one where that is done.
pub const TESTS: bool = cfg!(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"));

/// Whether the emulator and its C library are there.
pub fn can_emulate() -> bool {
    !TESTS || (exists(EMULATOR[0]) && Path::new(EMULATOR[2]).exists())
}

/// Whether Rust can compile for a target here.
pub fn is_ready(triple: &str) -> bool {
    has_target(triple) || has_sources()
}

pub fn has_sources() -> bool {
    Path::new(DEBIAN_CARGO).exists() && Path::new(DEBIAN_SOURCES).exists()
}

pub fn has_target(triple: &str) -> bool {
    let installed = quiet(cmd!("rustup target list --installed"));
    installed.is_ok_and(|list| list.lines().any(|line| line == triple))
}

/// What links for WebAssembly and macOS.
pub fn lld() -> Option<PathBuf> {
    rust_tool("rust-lld")
}

/// A tool of LLVM. Rustup's toolchain brings it; Debian's rustc has none of its own, and its links
/// lead into a package that may be missing.
pub fn rust_tool(name: &str) -> Option<PathBuf> {
    let libraries = quiet(cmd!("rustc --print target-libdir")).ok()?;
    let own = Path::new(libraries.trim()).parent()?.join("bin").join(name);
    let on_path = search_path().into_iter().map(|folder| folder.join(name));
    std::iter::once(own).chain(on_path).find(|program| program.is_file())
}

/// Cargo for another target, with a folder of its own: another compiler's artifacts would be thrown
/// away at every change between the two. Programs are looked for in `tools` first.
pub fn cargo(
    root: &Path,
    triple: &str,
    mut tools: Vec<PathBuf>,
    arguments: impl Arguments,
) -> Result<Command, String> {
    let mut cargo = if has_target(triple) {
        process::cargo(root, arguments)
    } else {
        // Its rustc must come before rustup's, which would read rust-toolchain.toml.
        tools.push("/usr/bin".into());
        let mut debian = process::cargo_at(DEBIAN_CARGO, root, arguments);
        debian.env("RUSTC_BOOTSTRAP", "1");
        debian.arg("-Zbuild-std=std,panic_abort,panic_unwind");
        // Debian's compiler is a few releases behind the workspace's `rust-version`.
        debian.arg("--ignore-rust-version");
        if let Some(linker) = lld() {
            debian.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER", linker);
        }
        debian.env_remove("RUSTUP_TOOLCHAIN").env_remove("RUSTC").env("CARGO", DEBIAN_CARGO);
        debian
    };
    cargo.env("PATH", path_with(&tools)?).env("CARGO_TARGET_DIR", folder(root));
    Ok(cargo)
}

pub fn folder(root: &Path) -> PathBuf {
    target(root).join("cross")
}

/// The folder of a profile below a target folder.
pub fn profile_folder(profile: &str) -> &str {
    if profile == "dev" { "debug" } else { profile }
}

/// Builds an artifact for the oldest systems of a platform, without the names that only debuggers
/// read; returns its folder.
pub fn build(
    root: &Path,
    target: &Target,
    profile: &str,
    artifact: Artifact,
) -> Result<PathBuf, String> {
    let triple = target.triple.as_str();
    if !is_ready(triple) {
        return Err(format!(
            "Rust cannot compile for {triple} here: rustup target add {triple} (Debian: {DEBIAN})"
        ));
    }
    println!("building {} for {triple}, profile {profile}", artifact.crates().join(" and "));
    let tools = python::install(root, &ZIG)?;
    let mut build = cargo(root, triple, vec![tools.clone()], artifact.arguments())?;
    // Rust's library for this target is made for the linker of MinGW.
    if triple != MINGW_TARGET {
        build = with_program(&build, tools.join("cargo-zigbuild"));
    }
    let glibc = if target.has_glibc() { format!(".{GLIBC}") } else { String::new() };
    build.args(words!("--locked --profile {profile} --target {triple}{glibc}"));
    build.env(format!("CARGO_PROFILE_{}_STRIP", profile.to_uppercase()), "symbols");
    build.env("MACOSX_DEPLOYMENT_TARGET", MACOS);
    let linker = root.join("packaging/link-windows-arm64.sh");
    build.env("CARGO_TARGET_AARCH64_PC_WINDOWS_GNULLVM_LINKER", linker);
    // Linkers for Windows write the time into their output.
    build.env("SOURCE_DATE_EPOCH", "0");
    let (mut flags, name) = (rust_flags(root, target, artifact), triple.replace('-', "_"));
    if target.is_windows() {
        build.env(format!("CFLAGS_{name}"), "-fvisibility=hidden");
    } else if target.is_macos() {
        // Debug information names folders, and there its length shifts an object's addresses.
        build.env(format!("CFLAGS_{name}"), "-fvisibility=hidden -g0");
        let linker = root.join("packaging/link-macos.sh");
        build.env(format!("CARGO_TARGET_{}_LINKER", name.to_uppercase()), linker);
        build.env("KIMBERLITE_LLD", lld().ok_or("Rust's linker rust-lld was not found")?);
        flags.extend(macos_libraries(root)?);
    }
    build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    // Their flags differ from the libraries', and Cargo would throw away one build for the other.
    let is_static = target.is_musl() && artifact == Artifact::Programs;
    let folder = if is_static { folder(root).join("static") } else { folder(root) };
    run(crate::native::name_commit(root, &mut build).env("CARGO_TARGET_DIR", &folder))?;
    Ok(folder.join(triple).join(profile_folder(profile)))
}

/// Zig, which has C compilers, linkers and the systems' libraries for every platform.
pub fn zig(root: &Path, arguments: impl Arguments) -> Result<Command, String> {
    python::install(root, &ZIG)?;
    let mut zig = python::plain(root)?;
    zig.args(["-m", "ziglang"]).args(arguments);
    Ok(zig)
}

/// Writes the library by which any linker for Windows imports these functions from the C library.
pub fn import_library(
    root: &Path,
    target: &Target,
    exports: &[&str],
    to: &Path,
) -> Result<(), String> {
    let definitions = to.with_extension("def");
    files::write(
        &definitions,
        &format!("LIBRARY {}\nEXPORTS\n{}\n", target.library, exports.join("\n")),
    )?;
    let machine = if target.is_arm() { "arm64" } else { "i386:x86-64" };
    quiet(zig(root, words!("dlltool -m {machine} -d {definitions} -l {to}"))?).map(drop)
}

/// A C compiler for the oldest system of a platform.
pub fn zig_cc(root: &Path, target: &Target) -> Result<Command, String> {
    let processor = target.processor();
    let system = match target {
        _ if target.has_glibc() => format!("linux-gnu.{GLIBC}"),
        _ if target.is_musl() => "linux-musl".into(),
        _ if target.is_macos() => format!("macos.{MACOS}"),
        _ => "windows-gnu".into(),
    };
    zig(root, words!("cc -target {processor}-{system}"))
}

/// Messages of panics name source files; these flags leave out the folders, which differ from
/// machine to machine.
pub fn portable_flags(root: &Path) -> Vec<String> {
    let home = std::env::home_dir().unwrap_or_default().join(".cargo");
    let home = std::env::var_os("CARGO_HOME").map_or(home, PathBuf::from);
    let sources = files::inside(&home.join("registry/src"), "").unwrap_or_default();
    let folders = sources.into_iter().chain([folder(root)]);
    folders.map(|folder| format!("--remap-path-prefix={}=", folder.display())).collect()
}

fn rust_flags(root: &Path, target: &Target, artifact: Artifact) -> Vec<String> {
    let mut flags = portable_flags(root);
    if target.is_musl() && artifact == Artifact::Programs {
        // They are static, with Zig's start files: a library built from Rust's sources has none.
        flags.push("-Clink-self-contained=no".into());
    } else if target.is_musl() {
        // With the default, Cargo builds no shared library and only warns.
        flags.push("-Ctarget-feature=-crt-static".into());
    }
    flags
}

/// The flags by which rustc finds what stands in for Apple's SDK: our stubs, and Zig's of libSystem.
fn macos_libraries(root: &Path) -> Result<[String; 2], String> {
    let stubs = folder(root).join(FRAMEWORKS);
    frameworks::write_stubs(root, &stubs)?;
    let zig = quiet(python::plain(root)?.args(["-c", "import ziglang; print(*ziglang.__path__)"]))?;
    let system = files::read(&Path::new(zig.trim()).join("lib/libc/darwin/libSystem.tbd"))?;
    // LLD refuses a file that names a processor which is newer than itself.
    files::write(&stubs.join("libSystem.tbd"), &system.replace("arm64e.x1-", "arm64e-"))?;
    Ok(["framework", "native"].map(|kind| format!("-L{kind}={}", stubs.display())))
}

/// The N of the newest glibc 2.N among the symbols that objdump or readelf lists.
pub fn newest_glibc(symbols: &str) -> Option<u32> {
    let versions = symbols.split("GLIBC_2.").skip(1);
    versions.filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a build for Windows would miss it, and Git ignores other files of its kind.
    #[test]
    fn a_clone_has_what_stands_in_for_libnode() {
        let path = crate::root().join("sdks/typescript/native/no-libnode/libnode.a");
        assert_eq!(files::read(&path).unwrap(), "!<arch>\n");
    }

    /// The build script of ring looks at them, so it and all above it would be compiled again.
    #[test]
    fn no_cargo_sees_the_variables_of_this_package() {
        let build = cargo(&crate::root(), "a-target-that-rustup-lacks", Vec::new(), ["build"]);
        let build = build.unwrap();
        assert_eq!(build.get_program(), DEBIAN_CARGO);
        assert!(build.get_envs().any(|(name, value)| name == "CARGO_PKG_NAME" && value.is_none()));
    }

    /// Versions are compared as numbers, and other libraries do not count.
    #[test]
    fn finds_the_newest_glibc() {
        let symbols = "(GLIBC_2.2.5) free\nName: GLIBC_2.17  Flags\n0 (GLIBC_2.9) y\n";
        assert_eq!(newest_glibc(symbols), Some(17));
        assert_eq!(newest_glibc("Name: GCC_4.2.0  Flags"), None);
    }
}
