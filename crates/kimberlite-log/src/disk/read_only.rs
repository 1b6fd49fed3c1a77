//! A view of a disk through which nothing can be changed or locked.

use std::io;
use std::sync::Arc;

use super::{Disk, DiskFile, DiskLock, Preallocation};

#[derive(Debug)]
pub(crate) struct ReadOnlyDisk(pub Arc<dyn Disk>);

#[derive(Debug)]
struct ReadOnlyFile(Arc<dyn DiskFile>);

/// Keeps nobody out.
#[derive(Debug)]
pub(crate) struct NoLock;

impl DiskLock for NoLock {}

fn refused<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "the database is open read-only"))
}

impl Disk for ReadOnlyDisk {
    fn description(&self) -> String {
        self.0.description()
    }

    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        refused()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ReadOnlyFile(self.0.open_for_reading(name)?)))
    }

    fn create(&self, _name: &str) -> io::Result<Arc<dyn DiskFile>> {
        refused()
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        refused()
    }

    fn sync_names(&self) -> io::Result<()> {
        refused()
    }

    fn preallocation(&self) -> Preallocation {
        Preallocation::None
    }

    fn is_read_only(&self) -> bool {
        true
    }
}

impl DiskFile for ReadOnlyFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(position, buffer)
    }

    fn read_sparse_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_sparse_at(position, buffer)
    }

    fn prefetch(&self, range: std::ops::Range<u64>) {
        self.0.prefetch(range);
    }

    fn needs_padding(&self) -> bool {
        self.0.needs_padding()
    }

    fn is_damaged(&self, range: std::ops::Range<u64>) -> io::Result<bool> {
        self.0.is_damaged(range)
    }

    fn write_at(&self, _position: u64, _bytes: &[u8]) -> io::Result<()> {
        refused()
    }

    /// Waits for what another process has written. Media that cannot be written have nothing to
    /// wait for, and each kind says so in its own way.
    fn sync_data(&self) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
        self.0.sync_data().or_else(|e| match e.kind() {
            InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported => Ok(()),
            _ => Err(e),
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn allocate(&self, _len: u64) -> io::Result<()> {
        refused()
    }
}
