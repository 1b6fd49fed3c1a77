//! Makes Cargo's static library fit for a package.

use std::collections::BTreeSet;
use std::path::Path;

use goblin::archive::Archive;

use crate::process::{cmd, quiet, words};
use crate::targets::Target;
use crate::{cross, files};

const THEIRS: &[u8; 7] = b"sqlite3";
/// It is as long, so nothing moves: that works in the object files of every system, without a tool
/// for each.
const OURS: &[u8; 7] = b"kmbsql3";

/// Removes what only debuggers read, which names the folders of the machine that compiled it.
pub fn strip(root: &Path, target: &Target, path: &Path) -> Result<(), String> {
    if !(target.is_windows() && target.is_arm()) {
        return objcopy(path);
    }
    // This one lists its imports in members that objcopy refuses, so each object is done alone.
    let members = quiet(cross::zig(root, words!("ar t {path}"))?)?;
    let objects = &Vec::from_iter(members.lines().filter(|name| name.ends_with(".o")));
    let folder = files::fresh(cross::folder(root).join("objects"))?;
    quiet(cross::zig(root, words!("ar x {path} {objects...}"))?.current_dir(&folder))?;
    objects.iter().try_for_each(|name| objcopy(&folder.join(name)))?;
    quiet(cross::zig(root, words!("ar rD {path} {objects...}"))?.current_dir(&folder)).map(drop)
}

fn objcopy(path: &Path) -> Result<(), String> {
    let objcopy = cross::rust_tool("rust-objcopy").ok_or("Rust's rust-objcopy was not found")?;
    // It needs the compiler's own LLVM.
    let libraries = Path::new(quiet(cmd!("rustc --print sysroot"))?.trim()).join("lib");
    quiet(cmd!("{objcopy} --strip-debug {path}").env("LD_LIBRARY_PATH", libraries)).map(drop)
}

/// Gives its SQLite names of its own. Otherwise a program that has a SQLite too would not link, or
/// one of the two would silently run the other's code.
pub fn rename_sqlite(path: &Path) -> Result<(), String> {
    let mut bytes = files::read_bytes(path)?;
    let names = sqlite_symbols(&bytes).map_err(|error| format!("{}: {error}", path.display()))?;
    if names.is_empty() {
        return Err(format!("the index of {} lists no symbol of SQLite", path.display()));
    }
    rename(&mut bytes, &names);
    std::fs::write(path, bytes).map_err(files::named(path))
}

/// Their names as C spells them; macOS puts an underscore before each.
fn sqlite_symbols(archive: &[u8]) -> goblin::error::Result<BTreeSet<Vec<u8>>> {
    let archive = Archive::parse(archive)?;
    let symbols = archive.summarize().into_iter().flat_map(|(_, _, symbols)| symbols);
    let names = symbols.map(|name| name.strip_prefix('_').unwrap_or(name).as_bytes());
    Ok(names.filter(|name| name.starts_with(THEIRS)).map(<[u8]>::to_vec).collect())
}

/// Tables of symbols end each name with a zero.
fn rename(bytes: &mut [u8], names: &BTreeSet<Vec<u8>>) {
    for text in bytes.split_mut(|byte| *byte == 0) {
        let start = text.windows(THEIRS.len()).rposition(|window| window == THEIRS);
        if let Some(start) = start.filter(|start| names.contains(&text[*start..])) {
            text[start..][..OURS.len()].copy_from_slice(OURS);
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
}
