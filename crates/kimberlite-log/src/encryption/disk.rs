//! The public interface of encryption at rest.

use std::any::Any;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use kimberlite_crypto::KeyRing;
use kimberlite_wire::Error;

use super::converter::{ConversionGate, Converter, DEFAULT_BYTES_PER_SECOND, PendingConversion};
use super::directory::Directory;
use super::file::{DiskContext, FileHandle, lock};
use super::probe::check_decrypted;
use crate::disk::file_system::FsDisk;
use crate::disk::{Disk, DiskFile, DiskLock, FileMemo, Preallocation};
use crate::format::encryption_header::{CONTENT_BYTES, SECTOR_BYTES};
use crate::format::file_names::is_encrypted;
use crate::maintenance::scheduler::Scheduler;

/// The disk of a data directory, which need not exist yet. Writes nothing. Fails with
/// KEY_UNAVAILABLE if `keys` are missing or wrong.
pub fn open_directory(directory: &Path, keys: Option<&KeyRing>) -> Result<Arc<dyn Disk>, Error> {
    let disk: Arc<dyn Disk> = Arc::new(FsDisk::new(directory));
    match keys {
        Some(keys) => Ok(Arc::new(EncryptedDisk::new(disk, keys.clone())?)),
        None => check_decrypted(&*disk).map(|()| disk),
    }
}

/// Encrypts the segments, footers and checkpoints on another disk. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct EncryptedDisk {
    converter: Arc<Converter>,
}

/// A conversion may run only as long as the directory is locked.
#[derive(Debug)]
struct EncryptedLock {
    converter: Arc<Converter>,
    inner: Box<dyn DiskLock>,
}

impl EncryptedDisk {
    /// The default of [`EncryptedDisk::set_rate`].
    pub const DEFAULT_BYTES_PER_SECOND: u64 = DEFAULT_BYTES_PER_SECOND;

    /// Reads the header of every file, and writes nothing. Fails with KEY_UNAVAILABLE if a file
    /// needs another key, or is not encrypted and the keys lack the line `plaintext`.
    pub fn new(inner: Arc<dyn Disk>, keys: KeyRing) -> Result<EncryptedDisk, Error> {
        if EncryptedDisk::of(&*inner).is_some() {
            return Err(Error::invalid("the disk is already encrypted; replace its keys instead"));
        }
        let (is_locked, is_busy) = (AtomicBool::new(false), AtomicBool::new(false));
        let context = DiskContext { inner, keys: Mutex::new(keys), is_locked, is_busy };
        let (names, header_copies) = Default::default();
        let directory = Directory { context: Arc::new(context), names, header_copies };
        Ok(EncryptedDisk { converter: Arc::new(Converter::new(Arc::new(directory))?) })
    }

    /// The same disk, if it is encrypted.
    pub fn of(disk: &dyn Disk) -> Option<&EncryptedDisk> {
        disk.as_any()?.downcast_ref()
    }

    /// The directory, if the underlying disk is an [`FsDisk`].
    pub fn path(&self) -> Option<&Path> {
        self.inner().as_any()?.downcast_ref().map(FsDisk::folder)
    }

    /// The keys in use.
    pub fn keys(&self) -> KeyRing {
        self.directory().context.keys()
    }

    /// Returns the error that [`EncryptedDisk::set_keys`] would return, and changes nothing.
    pub fn check_keys(&self, keys: &KeyRing) -> Result<(), Error> {
        self.converter.check_keys(keys)
    }

    /// Replaces the keys; call [`EncryptedDisk::start_conversion`] afterwards. Fails with
    /// KEY_UNAVAILABLE if they lack a key, or the line `plaintext`, that is still needed.
    pub fn set_keys(&self, keys: KeyRing) -> Result<(), Error> {
        if keys == self.keys() { Ok(()) } else { self.converter.set_keys(keys) }
    }

    /// Converts the active segment of an open log to the first key, and then the other files in the
    /// background until the log closes. Failures are logged and retried. Does nothing unless the
    /// directory is locked, and starts no thread on a disk without [`Preallocation::Background`].
    pub fn start_conversion(&self) {
        self.converter.convert_active_segments();
        if self.preallocation() == Preallocation::Background {
            self.converter.start();
        }
    }

    /// Converts up to 1 MiB and returns the number of bytes, or `None` if every file uses the first
    /// key. The directory must be locked. A file that cannot be converted stays as it is; its error
    /// is returned after the other files are done, and the next call tries it again. It also
    /// fails while the remaining files wait for compaction.
    pub fn convert_step(&self) -> Result<Option<u64>, Error> {
        self.converter.step()
    }

    /// Limits the rate of the background conversion.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.converter.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// What remains to be converted. It does not access the disk.
    pub fn pending(&self) -> PendingConversion {
        *lock(&self.converter.pending)
    }

    pub(crate) fn set_gate(&self, gate: Box<dyn ConversionGate>) {
        *lock(&self.converter.gate) = Some(gate);
    }

    fn directory(&self) -> &Directory {
        &self.converter.directory
    }

    fn inner(&self) -> &dyn Disk {
        &*self.directory().context.inner
    }

    fn open_handle(&self, name: &str, writes: bool) -> io::Result<Arc<dyn DiskFile>> {
        let directory = self.directory();
        Ok(Arc::new(directory.open(&mut lock(&directory.names), name, writes)?))
    }
}

impl Disk for EncryptedDisk {
    fn description(&self) -> String {
        self.inner().description()
    }

    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        let inner = self.inner().lock()?;
        for name in self.inner().list()? {
            lock(&self.directory().names).note_new_header(&name);
        }
        self.directory().context.is_locked.store(true, Ordering::SeqCst);
        Ok(Box::new(EncryptedLock { converter: self.converter.clone(), inner }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        // Some file systems omit a name from a listing while it is being replaced.
        let _names = lock(&self.directory().names);
        self.inner().list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        if is_encrypted(name) { self.open_handle(name, true) } else { self.inner().open(name) }
    }

    fn open_for_reading(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        match is_encrypted(name) {
            true => self.open_handle(name, false),
            false => self.inner().open_for_reading(name),
        }
    }

    fn reopen(&self, name: &str, memo: &mut FileMemo) -> io::Result<Arc<dyn DiskFile>> {
        let directory = self.directory();
        // Without the lock, another process may have replaced the file.
        if !is_encrypted(name) || !directory.context.is_locked() {
            return self.open(name);
        }
        let names = &mut lock(&directory.names);
        let handle = match names.get(name).filter(|known| memo.is_some() && known.has_key()) {
            Some(known) => FileHandle::new(known, self.inner().open(name)?),
            None => directory.open(names, name, true)?,
        };
        *memo = Some(handle.shared.clone());
        Ok(Arc::new(handle))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        match is_encrypted(name) {
            true => Ok(Arc::new(self.directory().create(name)?)),
            false => self.inner().create(name),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if is_encrypted(from) != is_encrypted(to) {
            let why = format!("only one of {from} and {to} is the name of an encrypted file");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        self.directory().rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.directory().remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.directory().copy_headers();
        self.inner().sync_names()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.inner().free_bytes().map(|free| free / SECTOR_BYTES as u64 * CONTENT_BYTES as u64)
    }

    fn preallocation(&self) -> Preallocation {
        self.inner().preallocation()
    }

    fn scheduler(&self) -> Option<Scheduler> {
        Some(self.converter.scheduler.clone())
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }
}

impl DiskLock for EncryptedLock {
    fn has_file(&self, name: &str) -> bool {
        self.inner.has_file(name) || {
            // Replacing a file is not atomic on every file system.
            let _names = lock(&self.converter.directory.names);
            self.inner.has_file(name)
        }
    }
}

impl Drop for EncryptedLock {
    fn drop(&mut self) {
        self.converter.stop();
    }
}
