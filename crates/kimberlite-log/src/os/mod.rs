//! Durable and private files, which each operating system provides in its own way. The log, the
//! server, backups and the command share these functions.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) use system::{allocate, create_private_folder, remove_file, try_lock, unlock};
#[cfg(unix)]
use unix as system;
#[cfg(windows)]
use windows as system;

/// The size of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// What this process may still use.
    pub free_bytes: u64,
    /// What is used and what is free, together.
    pub total_bytes: u64,
}

/// Makes a file's bytes and length durable, through the drive's own cache.
#[inline]
pub fn sync_data(file: &File) -> io::Result<()> {
    system::sync(file, File::sync_data)
}

/// Like [`sync_data`], and also the file's times and permissions.
#[inline]
pub fn sync_all(file: &File) -> io::Result<()> {
    system::sync(file, File::sync_all)
}

/// Makes earlier creations, renames and removals in a folder durable.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    system::sync_folder(folder)
}

/// Renames a file or a folder in one step, replacing a file of that name. The new name is durable
/// after [`sync_folder`].
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    system::rename(from, to)
}

/// Renames a file, or fails with `AlreadyExists` if the new name is taken. On a file system without
/// hard links, such as SMB on macOS, the check and the rename are two separate steps.
pub fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    if std::fs::hard_link(from, to).is_ok() {
        // The file is in place, and a leftover second name does no harm.
        let _ = remove_file(from);
        return Ok(());
    }
    match to.symlink_metadata() {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => rename(from, to),
        Err(e) => Err(e),
    }
}

/// Creates a file for writing that other users cannot read. Fails if the file exists.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    system::create_private_file(path)
}

/// Fails unless this process may create files in a folder. It changes nothing.
pub fn check_writable(folder: &Path) -> io::Result<()> {
    system::check_writable(folder)
}

/// The size of the file system that holds a folder.
pub fn disk_space(folder: &Path) -> io::Result<DiskSpace> {
    system::disk_space(folder)
}

/// The form of a path that Windows accepts at any length; other systems get it back unchanged. The
/// standard library converts paths by itself, but libraries that call Windows directly do not.
pub fn long_path(path: &Path) -> io::Result<PathBuf> {
    system::long_path(path)
}

/// How many files this process may have open; `None` if there is no limit.
pub(crate) fn descriptor_limit() -> Option<u64> {
    #[cfg(unix)]
    return rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(not(unix))]
    None
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Every function works in a folder whose path is far longer than the 260 characters that
    /// Windows accepts by default, and has letters beyond ASCII.
    #[test]
    fn long_paths_work() -> io::Result<()> {
        let outer = tempfile::tempdir()?;
        let mut folder = outer.path().to_path_buf();
        for _ in 0..5 {
            folder.push("Größe-".repeat(15));
            create_private_folder(&folder)?;
        }
        check_writable(&folder)?;
        let (old, new) = (folder.join("old"), folder.join("new"));
        std::fs::write(&new, "replaced")?;
        let mut file = create_private_file(&old)?;
        let again = create_private_file(&old).map(drop).map_err(|e| e.kind());
        assert_eq!(again, Err(io::ErrorKind::AlreadyExists));
        file.write_all(b"kept")?;
        sync_all(&file)?;
        rename(&old, &new)?;
        sync_folder(&folder)?;
        assert_eq!((std::fs::read(&new)?, old.exists()), (b"kept".to_vec(), false));
        let space = disk_space(&folder)?;
        assert!(0 < space.free_bytes && space.free_bytes < space.total_bytes, "{space:?}");
        drop(file);
        remove_file(&new)?;
        assert_eq!(std::fs::read_dir(&folder)?.count(), 0);
        Ok(())
    }

    /// A lock keeps a second one out until it is released, but nobody from reading or syncing.
    #[test]
    fn locked_files_stay_readable() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("file");
        let mut first = File::create(&path)?;
        try_lock(&first)?;
        first.write_all(b"owner")?;
        let second = File::options().read(true).write(true).open(&path)?;
        assert!(matches!(try_lock(&second), Err(std::fs::TryLockError::WouldBlock)));
        assert_eq!(std::fs::read(&path)?, b"owner");
        sync_data(&File::open(&path)?)?;
        unlock(&first)?;
        Ok(try_lock(&second)?)
    }

    /// A missing folder is an error, not a folder with nothing to sync.
    #[test]
    fn missing_folders_are_reported() -> io::Result<()> {
        let outer = tempfile::tempdir()?;
        let gone = outer.path().join("gone");
        for result in [sync_folder(&gone), check_writable(&gone), disk_space(&gone).map(drop)] {
            assert_eq!(result.map_err(|e| e.kind()), Err(io::ErrorKind::NotFound));
        }
        Ok(())
    }
}
