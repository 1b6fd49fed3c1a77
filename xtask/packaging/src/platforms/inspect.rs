//! Reads a library or a program as its system's loader would, and refuses what would not load on the
//! oldest system of its platform, or would clash with a program's own symbols.

use goblin::Object;
use goblin::elf::Elf;
use goblin::mach::load_command::CommandVariant;
use goblin::mach::{Mach, MachO};
use goblin::pe::PE;
use xtask::cross::{GLIBC, MACOS};
use xtask::targets::Target;

/// The libraries of glibc, and of musl.
const LINUX_LIBRARIES: [&str; 7] =
    ["libc.so", "libm.so", "libdl.so", "libpthread.so", "librt.so", "libutil.so", "ld-linux-"];
/// Runtimes of compilers, and Node's own library: Windows has none of them.
const NOT_IN_WINDOWS: [&str; 3] = ["lib", "vcruntime", "msvcp"];

/// What a file says of itself.
struct Facts {
    is_for_platform: bool,
    /// What it needs, although the platform's oldest system lacks it.
    lacking: Vec<String>,
    exports: Vec<String>,
    /// What a library calls itself.
    name: Option<String>,
}

/// Checks a file that was built under this name. If `prefix` is given, it must export functions
/// that begin so, and nothing else.
pub fn check(
    name: &str,
    bytes: &[u8],
    target: &Target,
    prefix: Option<&str>,
) -> Result<(), String> {
    let facts = match Object::parse(bytes).map_err(|error| error.to_string())? {
        Object::Elf(elf) => of_elf(&elf, target),
        Object::Mach(Mach::Binary(mach)) => of_mach(&mach, target)?,
        Object::PE(pe) => of_pe(&pe, target),
        _ => return Err("it is neither a library nor a program".into()),
    };
    if !facts.is_for_platform {
        return Err(format!("it is not for {}", target.triple));
    }
    if !facts.lacking.is_empty() {
        return Err(format!("it needs {}", facts.lacking.join(", ")));
    }
    // A loader takes it for any library of that name, and a folder would be the builder's.
    if let Some(own) = facts.name.filter(|own| own.trim_start_matches("@rpath/") != name) {
        return Err(format!("it calls itself {own}"));
    }
    let Some(prefix) = prefix else { return Ok(()) };
    let (own, others): (Vec<String>, Vec<String>) =
        facts.exports.into_iter().partition(|name| name.starts_with(prefix));
    match others.first() {
        Some(first) => Err(format!("it exports {} other names, such as {first}", others.len())),
        None if own.is_empty() => Err(format!("it exports no function {prefix}…")),
        None => Ok(()),
    }
}

fn of_elf(elf: &Elf<'_>, target: &Target) -> Facts {
    use goblin::elf::header::{EM_AARCH64, EM_X86_64};
    let is_foreign = |name: &&&str| {
        !LINUX_LIBRARIES.iter().any(|known| name.starts_with(known))
            || (**name == "libc.so") != target.is_musl()
    };
    let mut lacking: Vec<String> =
        elf.libraries.iter().filter(is_foreign).map(ToString::to_string).collect();
    for library in elf.verneed.iter().flatten() {
        let versions = library.iter().filter_map(|version| elf.dynstrtab.get_at(version.vna_name));
        let is_newer = |name: &&str| numbers(name.trim_start_matches("GLIBC_")) > numbers(GLIBC);
        lacking.extend(versions.filter(is_newer).map(String::from));
    }
    // An image has nothing but the program.
    if target.is_musl() {
        lacking.extend(elf.interpreter.map(String::from));
    }
    let defined = elf.dynsyms.iter().filter(|symbol| symbol.st_shndx != 0 && symbol.st_bind() != 0);
    let exports = defined.filter_map(|symbol| elf.dynstrtab.get_at(symbol.st_name));
    let machine = if target.is_arm() { EM_AARCH64 } else { EM_X86_64 };
    Facts {
        is_for_platform: target.is_linux() && elf.header.e_machine == machine,
        lacking,
        exports: exports.map(String::from).collect(),
        name: elf.soname.map(String::from),
    }
}

fn of_mach(mach: &MachO<'_>, target: &Target) -> Result<Facts, String> {
    use goblin::mach::cputype::{CPU_TYPE_ARM64, CPU_TYPE_X86_64};
    let is_foreign = |name: &&&str| !name.starts_with("/usr/lib/") && !name.starts_with("/System/");
    // The first one is the file itself.
    let mut lacking: Vec<String> =
        mach.libs.iter().skip(1).filter(is_foreign).map(ToString::to_string).collect();
    let mut is_signed = false;
    for command in &mach.load_commands {
        match command.command {
            CommandVariant::CodeSignature(_) => is_signed = true,
            CommandVariant::BuildVersion(version) => {
                let (major, minor) = (version.minos >> 16, (version.minos >> 8) & 0xff);
                if vec![major, minor] > numbers(MACOS) {
                    lacking.push(format!("macOS {major}.{minor}"));
                }
            }
            _ => {}
        }
    }
    if target.is_arm() && !is_signed {
        lacking.push("a signature".into());
    }
    let exports = mach.exports().map_err(|error| error.to_string())?;
    let names = exports.iter().map(|export| export.name.strip_prefix('_').unwrap_or(&export.name));
    let cpu = if target.is_arm() { CPU_TYPE_ARM64 } else { CPU_TYPE_X86_64 };
    Ok(Facts {
        is_for_platform: target.is_macos() && mach.header.cputype == cpu,
        lacking,
        exports: names.map(String::from).collect(),
        name: mach.name.map(String::from),
    })
}

fn of_pe(pe: &PE<'_>, target: &Target) -> Facts {
    use goblin::pe::header::{COFF_MACHINE_ARM64, COFF_MACHINE_X86_64};
    let is_foreign =
        |name: &&&str| NOT_IN_WINDOWS.iter().any(|start| name.to_lowercase().starts_with(start));
    let machine = if target.is_arm() { COFF_MACHINE_ARM64 } else { COFF_MACHINE_X86_64 };
    Facts {
        is_for_platform: target.is_windows() && pe.header.coff_header.machine == machine,
        lacking: pe.libraries.iter().filter(is_foreign).map(ToString::to_string).collect(),
        exports: pe.exports.iter().filter_map(|export| export.name).map(String::from).collect(),
        // Windows goes by the file's.
        name: None,
    }
}

/// The parts of a version, which compare as versions do.
fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map(|part| part.parse().unwrap_or(u32::MAX)).collect()
}

#[cfg(all(test, target_os = "linux", target_env = "gnu"))]
mod tests {
    use super::*;
    use xtask::process::{cmd, quiet};
    use xtask::{files, targets};

    /// This program was linked for this machine alone, so no package may hold it.
    #[test]
    fn refuses_what_old_systems_cannot_load() {
        let bytes = files::read_bytes(&std::env::current_exe().unwrap()).unwrap();
        let here = targets::here().unwrap();
        assert!(check("", &bytes, &here, None).unwrap_err().contains("GLIBC_2."));
        for target in targets::all().unwrap().iter().filter(|t| !t.is_linux()) {
            assert!(check("", &bytes, target, None).unwrap_err().contains("is not for"));
        }
        assert!(check("", b"#!/bin/sh\n# no program\n", &here, None).is_err());
        assert!(numbers("2.2.5") < numbers(GLIBC) && numbers("2.18") > numbers(GLIBC));
    }

    /// A library may have neither another's name nor functions beside its own.
    #[test]
    fn refuses_what_would_clash() {
        let folder = tempfile::tempdir().unwrap();
        let (source, library) = (folder.path().join("a.c"), folder.path().join("a.so"));
        files::write(&source, "void kmb_call(void) {}").unwrap();
        quiet(cmd!("cc -shared -nostdlib -Wl,-soname,liba.so {source} -o {library}")).unwrap();
        let (bytes, here) = (files::read_bytes(&library).unwrap(), targets::here().unwrap());
        assert_eq!(check("liba.so", &bytes, &here, Some("kmb_")), Ok(()));
        assert_eq!(check("libb.so", &bytes, &here, None).unwrap_err(), "it calls itself liba.so");
        assert!(check("liba.so", &bytes, &here, Some("x_")).unwrap_err().contains("kmb_call"));
    }
}
