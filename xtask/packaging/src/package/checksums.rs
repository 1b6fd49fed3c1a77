//! SHA-256 of files, and the list of them that `sha256sum -c` checks.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use sha2::{Digest, Sha256};
use xtask::files::{self, named};

/// Writes SHA256SUMS in `folder`, for files in it or below it.
pub fn write(folder: &Path, files: &[PathBuf]) -> Result<(), String> {
    let mut sums = BTreeMap::new();
    for file in files {
        let name = relative(folder, file).ok_or_else(|| {
            let (file, folder) = (file.display(), folder.display());
            format!("{file} must lie below {folder}, without line breaks or `\\` in its name")
        })?;
        sums.insert(name, sha256(file)?);
    }
    let lines: String = sums.iter().map(|(name, sum)| format!("{sum}  {name}\n")).collect();
    files::write(&folder.join("SHA256SUMS"), &lines)
}

/// The path from `folder`, with slashes on every system.
fn relative(folder: &Path, file: &Path) -> Option<String> {
    let parts = file.strip_prefix(folder).ok()?.components().map(|part| match part {
        Component::Normal(name) => name.to_str().filter(|n| !n.contains(['\n', '\r', '\\'])),
        _ => None,
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join("/"))
}

/// A file's hash in hexadecimal digits.
pub fn sha256(path: &Path) -> Result<String, String> {
    let mut file = File::open(path).map_err(named(path))?;
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 1 << 16]);
    loop {
        match file.read(&mut buffer).map_err(named(path))? {
            0 => return Ok(hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()),
            count => hash.update(&buffer[..count]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use xtask::process::{cmd, quiet};

    /// `sha256sum` accepts the list until a file changes, and a file elsewhere is refused.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs sha256sum")]
    fn sha256sum_checks_the_list() {
        let work = tempfile::tempdir().unwrap();
        let paths = ["npm/b c.tgz", "a.whl"].map(|name| work.path().join(name));
        paths.iter().for_each(|path| files::write(path, &"x".repeat(100_000)).unwrap());
        write(work.path(), &paths).unwrap();
        let check = || quiet(cmd!("sha256sum --strict -c SHA256SUMS").current_dir(work.path()));
        assert_eq!(check().unwrap().lines().count(), 2);
        files::write(&paths[0], "changed").unwrap();
        assert!(check().unwrap_err().contains("npm/b c.tgz"));
        let error = write(&work.path().join("npm"), &paths).unwrap_err();
        assert!(error.contains("a.whl must lie below"), "{error}");
    }
}
