//! Makes Cargo's static library fit for a package.

use std::collections::BTreeSet;
use std::path::Path;

use goblin::archive::Archive;
use xtask::process::{cmd, quiet, words};
use xtask::targets::Target;
use xtask::{cross, files};

const THEIRS: &[u8; 7] = b"sqlite3";
/// It is as long, so nothing moves: that works in the object files of every system, without a tool
/// for each.
const OURS: &[u8; 7] = b"kmbsql3";

/// Removes what only debuggers read, which names the folders of the machine that compiled it.
pub fn strip(root: &Path, target: &Target, path: &Path) -> Result<(), String> {
    if !target.is_windows() {
        return objcopy(path, &[]);
    }
    if !target.is_arm() {
        let names = cross::folder(root).join("names-of-imports.txt");
        files::write(&names, &steady_import_names(&symbols(path)?))?;
        return objcopy(path, &[format!("--redefine-syms={}", names.display())]);
    }
    // This one lists its imports in members that objcopy refuses, so each object is done alone.
    let members = quiet(cross::zig(root, words!("ar t {path}"))?)?;
    let objects = &Vec::from_iter(members.lines().filter(|name| name.ends_with(".o")));
    let folder = files::fresh(cross::folder(root).join("objects"))?;
    quiet(cross::zig(root, words!("ar x {path} {objects...}"))?.current_dir(&folder))?;
    objects.iter().try_for_each(|name| objcopy(&folder.join(name), &[]))?;
    quiet(cross::zig(root, words!("ar rD {path} {objects...}"))?.current_dir(&folder)).map(drop)
}

/// MinGW's dlltool names the start and the end of each table of imports after its output, which is
/// in a temporary folder. Returns a line for each, with that name and one that never differs. Linkers
/// know the two kinds by `_head_` and `_iname`.
fn steady_import_names(symbols: &[String]) -> String {
    let starts = symbols.iter().filter(|name| name.ends_with("_imports_lib")).zip(0..);
    let ends = symbols.iter().filter(|name| name.ends_with("_imports_lib_iname")).zip(0..);
    let starts = starts.map(|(name, number)| format!("{name} _head_kimberlite_{number}\n"));
    starts.chain(ends.map(|(name, number)| format!("{name} kimberlite_{number}_iname\n"))).collect()
}

fn objcopy(path: &Path, options: &[String]) -> Result<(), String> {
    let objcopy = cross::rust_tool("rust-objcopy").ok_or("Rust's rust-objcopy was not found")?;
    // It needs the compiler's own LLVM.
    let libraries = Path::new(quiet(cmd!("rustc --print sysroot"))?.trim()).join("lib");
    quiet(cmd!("{objcopy} --strip-debug {options...} {path}").env("LD_LIBRARY_PATH", libraries))
        .map(drop)
}

/// Gives its SQLite names of its own. Otherwise a program that has a SQLite too would not link, or
/// one of the two would silently run the other's code.
pub fn rename_sqlite(path: &Path) -> Result<(), String> {
    let names = sqlite_names(&symbols(path)?);
    if names.is_empty() {
        return Err(format!("the index of {} lists no symbol of SQLite", path.display()));
    }
    let mut bytes = files::read_bytes(path)?;
    rename(&mut bytes, &names);
    std::fs::write(path, bytes).map_err(files::named(path))
}

/// What a library defines, in the order of its members.
fn symbols(path: &Path) -> Result<Vec<String>, String> {
    let bytes = files::read_bytes(path)?;
    let archive = Archive::parse(&bytes).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(archive.summarize().into_iter().flat_map(|(_, _, names)| names).map(String::from).collect())
}

/// SQLite's symbols as C spells them; macOS puts an underscore before each.
fn sqlite_names(symbols: &[String]) -> BTreeSet<Vec<u8>> {
    let names = symbols.iter().map(|name| name.strip_prefix('_').unwrap_or(name).as_bytes());
    names.filter(|name| name.starts_with(THEIRS)).map(<[u8]>::to_vec).collect()
}

/// Tables of symbols end each name with a zero.
fn rename(bytes: &mut [u8], names: &BTreeSet<Vec<u8>>) {
    for start in Vec::from_iter(memchr::memmem::find_iter(bytes, THEIRS)) {
        let rest = &mut bytes[start..];
        if memchr::memchr(0, rest).is_some_and(|end| names.contains(&rest[..end])) {
            rest[..OURS.len()].copy_from_slice(OURS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages that mention a function, and names that are not SQLite's own, stay as they are.
    #[test]
    fn only_whole_names_change() {
        let mut bytes = *b"\0sqlite3_open\0_sqlite3_open\0sqlite3_open failed\0sqlite3_other\0";
        rename(&mut bytes, &BTreeSet::from([b"sqlite3_open".to_vec()]));
        assert_eq!(&bytes, b"\0kmbsql3_open\0_kmbsql3_open\0sqlite3_open failed\0sqlite3_other\0");
    }

    /// Two crates import from one library, and their tables must stay apart.
    #[test]
    fn tables_of_imports_are_numbered() {
        let symbols = [
            "_a_rustcXY_ntdll_dll_imports_lib_iname",
            "_head_a_rustcXY_ntdll_dll_imports_lib",
            "__imp_NtReadFile",
            "_head_a_rustcAB_ntdll_dll_imports_lib",
        ];
        assert_eq!(
            steady_import_names(&symbols.map(String::from)),
            "_head_a_rustcXY_ntdll_dll_imports_lib _head_kimberlite_0\n\
             _head_a_rustcAB_ntdll_dll_imports_lib _head_kimberlite_1\n\
             _a_rustcXY_ntdll_dll_imports_lib_iname kimberlite_0_iname\n"
        );
    }
}
