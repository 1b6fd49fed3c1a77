//! A file that is written under a temporary name and verified, in order to replace the only copy of
//! some data. Compaction, compression, re-encryption and repairs all replace files this way.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::{Disk, DiskFile};

/// Dropping it removes the temporary file.
#[derive(Debug)]
pub(crate) struct Replacement {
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

impl TemporaryName {
    fn rename(&mut self, target: &str) -> io::Result<()> {
        self.disk.rename(self.name, target).inspect(|()| self.is_renamed = true)
    }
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
    pub(crate) fn create(disk: Arc<dyn Disk>, name: &'static str) -> io::Result<Replacement> {
        // After a failed rename, readers may still use a file of this name.
        remove_if_present(&*disk, name)?;
        let file = disk.create(name)?;
        Ok(Replacement { file, name: TemporaryName { disk, name, is_renamed: false } })
    }

    /// The file, for a caller that writes it in a format of its own.
    pub(crate) fn file(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    /// Fails unless the file can grow from `written` to `len` bytes, and leave the log as much space
    /// as it then takes.
    pub(crate) fn check_space(&self, written: u64, len: u64) -> io::Result<()> {
        let needed = (2 * len).saturating_sub(written);
        match self.name.disk.free_bytes() {
            Some(free) if free < needed => {
                let why = format!(
                    "the disk is too full; the copy needs {needed} bytes of free space, but the disk \
                     has {free}"
                );
                Err(io::Error::new(io::ErrorKind::StorageFull, why))
            }
            _ => Ok(()),
        }
    }

    /// Makes the writes durable. `matches` must then read `range` back, and compare it.
    pub(crate) fn verify(
        &self,
        range: Range<u64>,
        matches: &mut dyn FnMut() -> io::Result<bool>,
    ) -> io::Result<()> {
        self.file.sync_data()?;
        // Where this is unsupported, the cached bytes are still worth comparing.
        let _ = self.file.drop_cache(range);
        match matches()? {
            true => Ok(()),
            false => Err(io::Error::other("the copy differs when it is read back")),
        }
    }

    /// Writes and verifies bytes.
    pub(super) fn write(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let (end, mut stored) = (position + bytes.len() as u64, vec![0; bytes.len()]);
        self.check_space(position, end)?;
        self.file.write_at(position, bytes)?;
        self.verify(position..end, &mut || {
            Ok(self.file.read_at(position, &mut stored)? == bytes.len() && stored == bytes)
        })
    }

    /// Gives the file its final name, which is durable once the caller has synced the names. A
    /// rename that reports an error may have happened.
    pub(crate) fn rename(&mut self, target: &str) -> io::Result<()> {
        self.name.rename(target)
    }

    /// Closes the file and gives it its final name, durably.
    pub(crate) fn commit(self, target: &str) -> io::Result<()> {
        let Replacement { file, mut name } = self;
        drop(file);
        name.rename(target)?;
        name.disk.sync_names()
    }
}

pub(crate) fn remove_if_present(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.open_for_reading(name).map(drop).and_then(|()| disk.remove(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
