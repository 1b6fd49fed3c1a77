//! Files and folders: errors name the path, and lists are in the order of the paths.

use std::path::{Path, PathBuf};

use crate::process::{cmd, quiet};

/// Puts the path before an error.
pub fn named(path: &Path) -> impl Fn(std::io::Error) -> String + '_ {
    move |error| format!("{}: {error}", path.display())
}

pub fn read(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(named(path))
}

pub fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(named(path))
}

pub fn size(path: &Path) -> Result<u64, String> {
    path.metadata().map(|metadata| metadata.len()).map_err(named(path))
}

/// Writes a file, and makes its folder.
pub fn write(path: &Path, text: &str) -> Result<(), String> {
    path.parent().map_or(Ok(()), create)?;
    std::fs::write(path, text).map_err(named(path))
}

/// Copies a file, and makes its folder.
pub fn copy(from: &Path, to: &Path) -> Result<(), String> {
    to.parent().map_or(Ok(()), create)?;
    std::fs::copy(from, to).map(|_| ()).map_err(named(from))
}

/// Copies what git knows of these paths in a folder, so that nothing that was built gets in.
pub fn copy_tracked(from: &Path, paths: &[&str], to: &Path) -> Result<(), String> {
    let mut list = cmd!("git ls-files -z --cached --others --exclude-standard -- {paths...}");
    for name in quiet(list.current_dir(from))?.split('\0') {
        if from.join(name).is_file() {
            copy(&from.join(name), &to.join(name))?;
        }
    }
    Ok(())
}

pub fn create(folder: &Path) -> Result<(), String> {
    std::fs::create_dir_all(folder).map_err(named(folder))
}

/// An empty folder: what an earlier run left there would be taken for this one's.
pub fn fresh(folder: PathBuf) -> Result<PathBuf, String> {
    let _ = std::fs::remove_dir_all(&folder);
    create(&folder)?;
    Ok(folder)
}

/// The files in a folder whose names end so.
pub fn inside(folder: &Path, end: &str) -> Result<Vec<PathBuf>, String> {
    let entries = std::fs::read_dir(folder).map_err(named(folder))?;
    let mut found: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    found.retain(|path| path.to_string_lossy().ends_with(end));
    found.sort();
    Ok(found)
}

/// The files in a folder and in those below it whose names end so; without hidden folders and those
/// that are `skipped` by name.
pub fn below(folder: &Path, end: &str, skipped: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            if !path.is_dir() {
                found.push(path);
            } else if !name.starts_with('.') && !skipped.contains(&name.as_str()) {
                folders.push(path);
            }
        }
    }
    found.retain(|path| path.to_string_lossy().ends_with(end));
    found.sort();
    found
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The files that Git knows, by their paths from the root.
pub fn tracked(root: &Path) -> Result<Vec<String>, String> {
    let listed = quiet(cmd!("git ls-files -z").current_dir(root))?;
    let paths = listed.split_terminator('\0').filter(|path| root.join(path).is_file());
    Ok(paths.map(String::from).collect())
}
