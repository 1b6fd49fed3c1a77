//! Detects that a database's path now leads to a different directory, such as a restored backup
//! or a mounted disk. Its files can have the same names, so looking for those is not enough.

use std::io;
use std::path::{Path, PathBuf};

/// The directory that a lock was taken in.
#[derive(Debug)]
pub(super) struct LockedDirectory {
    /// Absolute, because the process may change its working directory.
    path: PathBuf,
    /// Some file systems renumber their inodes, so the number is read again for each comparison.
    #[cfg(unix)]
    handle: std::fs::File,
}

impl LockedDirectory {
    pub(super) fn open(path: &Path) -> io::Result<LockedDirectory> {
        Ok(LockedDirectory {
            path: std::fs::canonicalize(path)?,
            #[cfg(unix)]
            handle: std::fs::File::open(path)?,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    #[cfg(unix)]
    pub(super) fn is_replaced(&self) -> bool {
        use std::os::unix::fs::MetadataExt;
        let (Ok(locked), Ok(found)) = (self.handle.metadata(), self.path.metadata()) else {
            return false;
        };
        (locked.dev(), locked.ino()) != (found.dev(), found.ino())
    }

    /// Windows cannot rename or remove a directory that has open files.
    #[cfg(not(unix))]
    pub(super) fn is_replaced(&self) -> bool {
        false
    }
}
