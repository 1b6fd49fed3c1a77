//! A file that is written under a temporary name, in order to replace the only copy of a segment.

use std::io;
use std::sync::Arc;

use super::{Disk, DiskFile};

/// Dropping it removes the temporary file.
#[derive(Debug)]
pub(super) struct Replacement {
    /// Declared first, so that it is closed before it is removed.
    file: Arc<dyn DiskFile>,
    name: TemporaryName,
}

#[derive(Debug)]
struct TemporaryName {
    disk: Arc<dyn Disk>,
    name: &'static str,
    is_renamed: bool,
}

impl Drop for TemporaryName {
    fn drop(&mut self) {
        if !self.is_renamed {
            // If this fails, the next attempt or start removes it.
            let _ = self.disk.remove(self.name);
        }
    }
}

impl Replacement {
    pub(super) fn create(disk: Arc<dyn Disk>, name: &'static str) -> io::Result<Replacement> {
        // After a failed rename, readers may still use a file of this name.
        remove_if_present(&*disk, name)?;
        let file = disk.create(name)?;
        Ok(Replacement { file, name: TemporaryName { disk, name, is_renamed: false } })
    }

    /// Writes durably, and reads the bytes back. Leaves the log as much space as the file takes.
    pub(super) fn write(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let end = position + bytes.len() as u64;
        if self.name.disk.free_bytes().is_some_and(|free| free < end + bytes.len() as u64) {
            let why = "the disk is too full; rewriting a segment needs free space for two";
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        self.file.write_at(position, bytes)?;
        self.file.sync_data()?;
        // Where this is unsupported, the cached bytes are still worth comparing.
        let _ = self.file.drop_cache(position..end);
        let mut stored = vec![0; bytes.len()];
        if self.file.read_at(position, &mut stored)? < bytes.len() || stored != bytes {
            return Err(io::Error::other("the new file differs when it is read back"));
        }
        Ok(())
    }

    /// Gives the file its final name, durably.
    pub(super) fn commit(self, target: &str) -> io::Result<()> {
        let Replacement { file, mut name } = self;
        drop(file);
        name.disk.rename(name.name, target)?;
        name.is_renamed = true;
        name.disk.sync_names()
    }
}

pub(crate) fn remove_if_present(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.open_for_reading(name).map(drop).and_then(|()| disk.remove(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
