//! Space on the disk for what queries sort and keep beyond their memory.
//!
//! The files are in the database's folder but have no name, so that they go with the statement or
//! the process; on Windows they have a name until they are closed, when the system removes them.
//!
//! They never take what the log needs: with limits for each query and for all, and a reserve on the
//! disk, it is a query that fails, not the log.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_log::EncryptedTemporaryFile;
use kimberlite_log::descriptors::UninheritedFile;
use kimberlite_log::os::disk_space;
use kimberlite_wire::{Error, ErrorCode, overloaded};

/// How much of the disk stays free for the log.
const RESERVED_BYTES: u64 = 512 << 20;

/// How many bytes a file takes at a time.
const STEP_BYTES: u64 = 1 << 20;

/// All queries together may use this many times as much as one of them.
const TOTAL_FACTOR: u64 = 2;

/// How long a query without space is advised to wait.
const RETRY_AFTER_MS: u32 = 200;

/// The temporary files of a database's queries.
#[derive(Debug)]
pub struct TemporarySpace {
    folder: PathBuf,
    /// How much one query may use.
    limit_bytes: u64,
    /// How much of the disk stays free for the log.
    reserved_bytes: u64,
    is_encrypted: bool,
    used: AtomicU64,
}

impl TemporarySpace {
    /// Space in this folder, with a limit for each query.
    pub fn new(folder: impl Into<PathBuf>, limit_bytes: u64) -> Arc<TemporarySpace> {
        Arc::new(TemporarySpace::with_reserve(folder.into(), limit_bytes, RESERVED_BYTES))
    }

    /// The same for an encrypted database.
    #[doc(hidden)]
    pub fn encrypted(folder: PathBuf, limit_bytes: u64) -> Arc<TemporarySpace> {
        let space = TemporarySpace::with_reserve(folder, limit_bytes, RESERVED_BYTES);
        Arc::new(TemporarySpace { is_encrypted: true, ..space })
    }

    fn with_reserve(folder: PathBuf, limit_bytes: u64, reserved_bytes: u64) -> TemporarySpace {
        let used = AtomicU64::new(0);
        TemporarySpace { folder, limit_bytes, reserved_bytes, is_encrypted: false, used }
    }

    /// How many bytes the files of all queries use.
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    fn take(&self, bytes: u64) -> Result<(), Error> {
        let limit = self.limit_bytes.saturating_mul(TOTAL_FACTOR);
        let fits = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= limit);
        if self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_err() {
            let detail = format!(
                "the temporary files of all queries use {limit} bytes, their combined limit and \
                 twice the limit of one query (query_temporary_bytes); try again when others finish"
            );
            return Err(overloaded(detail, RETRY_AFTER_MS).with_value(limit));
        }
        self.check_disk(bytes).inspect_err(|_| self.give(bytes))
    }

    /// STORAGE if the disk would have less than the log's reserve after a file has taken so much.
    fn check_disk(&self, bytes: u64) -> Result<(), Error> {
        let free = disk_space(&self.folder).map_or(u64::MAX, |disk| disk.free_bytes);
        if free >= self.reserved_bytes.saturating_add(bytes) {
            return Ok(());
        }
        let reserved = self.reserved_bytes;
        let detail = format!(
            "the query has to sort on the disk, which has only {free} bytes free; {reserved} are \
             reserved for the log. Free some space, or narrow the query's range of id or timestamp"
        );
        Err(Error::new(ErrorCode::Storage, detail))
    }

    fn give(&self, bytes: u64) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The temporary files of one query.
#[derive(Debug)]
pub(crate) struct QuerySpace {
    space: Arc<TemporarySpace>,
    used: AtomicU64,
}

impl QuerySpace {
    /// No files yet.
    pub(crate) fn new(space: &Arc<TemporarySpace>) -> Arc<QuerySpace> {
        Arc::new(QuerySpace { space: Arc::clone(space), used: AtomicU64::new(0) })
    }

    /// Opens an empty file without a name. Fails if the disk has no room beyond the log's reserve,
    /// so that the query uses its memory instead.
    pub(crate) fn open(self: &Arc<QuerySpace>) -> io::Result<TemporaryFile> {
        self.space.check_disk(STEP_BYTES).map_err(io::Error::other)?;
        let create = || tempfile::tempfile_in(&self.space.folder);
        let file = match self.space.is_encrypted {
            true => StoredFile::Encrypted(EncryptedTemporaryFile::new(create()?)?),
            false => StoredFile::Plaintext(UninheritedFile::open(create)?),
        };
        Ok(TemporaryFile { file, share: Arc::clone(self), end: 0, taken: 0 })
    }

    fn take(&self, bytes: u64) -> Result<(), Error> {
        let limit = self.space.limit_bytes;
        // Only one thread works on a query.
        let wanted = self.used.load(Ordering::Relaxed).saturating_add(bytes);
        if wanted > limit {
            let detail = format!(
                "the query sorts or keeps more than the {limit} bytes that its temporary files may \
                 use (query_temporary_bytes; temporary_bytes under [query] in a server's \
                 configuration); narrow its range of id or timestamp, or select fewer columns"
            );
            return Err(Error::new(ErrorCode::LimitExceeded, detail).with_value(limit));
        }
        self.space.take(bytes)?;
        self.used.store(wanted, Ordering::Relaxed);
        Ok(())
    }
}

#[derive(Debug)]
enum StoredFile {
    Plaintext(UninheritedFile),
    Encrypted(EncryptedTemporaryFile),
}

/// A temporary file. Dropping it frees its space.
#[derive(Debug)]
pub(crate) struct TemporaryFile {
    file: StoredFile,
    share: Arc<QuerySpace>,
    end: u64,
    taken: u64,
}

impl TemporaryFile {
    /// The length up to the last byte that was written.
    pub(crate) fn len(&self) -> u64 {
        self.end
    }

    /// Reads at a position until the buffer is full or the file ends; returns how much was read.
    pub(crate) fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        let file = match &self.file {
            StoredFile::Plaintext(file) => file,
            StoredFile::Encrypted(file) => {
                return file.read_at(position, buffer).map_err(|error| failed("read", &error));
            }
        };
        let mut filled = 0;
        while filled < buffer.len() {
            match read_some(file, &mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed("read", &error)),
            }
        }
        Ok(filled)
    }

    /// Writes bytes at a position, if the limits and the disk allow it.
    pub(crate) fn write_at(&mut self, position: u64, bytes: &[u8]) -> Result<(), Error> {
        let end = position.saturating_add(bytes.len() as u64);
        if end > self.taken {
            let step = (end - self.taken).next_multiple_of(STEP_BYTES);
            self.share.take(step)?;
            self.taken += step;
        }
        let written = match &mut self.file {
            StoredFile::Plaintext(file) => write_all(file, bytes, position),
            StoredFile::Encrypted(file) => file.write_at(position, bytes),
        };
        written.map_err(|error| failed("written", &error))?;
        self.end = self.end.max(end);
        Ok(())
    }

    /// Shortens the file to this many bytes.
    pub(crate) fn truncate(&mut self, bytes: u64) -> Result<(), Error> {
        let truncated = match &mut self.file {
            StoredFile::Plaintext(file) => file.set_len(bytes),
            StoredFile::Encrypted(file) => file.set_len(bytes),
        };
        truncated.map_err(|error| failed("shortened", &error))?;
        self.end = bytes;
        Ok(())
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        self.share.used.fetch_sub(self.taken, Ordering::Relaxed);
        self.share.space.give(self.taken);
    }
}

fn failed(what: &str, error: &io::Error) -> Error {
    let detail = format!(
        "a temporary file of the query could not be {what}: {error}. The database itself is intact"
    );
    Error::new(ErrorCode::Storage, detail)
}

#[cfg(unix)]
fn read_some(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    std::os::unix::fs::FileExt::read_at(file, buffer, position)
}

#[cfg(windows)]
fn read_some(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_read(file, buffer, position)
}

#[cfg(unix)]
fn write_all(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, position)
}

#[cfg(windows)]
fn write_all(file: &File, mut bytes: &[u8], mut position: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match std::os::windows::fs::FileExt::seek_write(file, bytes, position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                bytes = &bytes[count..];
                position += count as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file has no name in the folder, holds what was written, counts towards both limits, and
    /// frees everything when it is dropped.
    #[test]
    fn files_are_limited_and_nameless() {
        let folder = tempfile::tempdir().unwrap();
        let space = TemporarySpace::new(folder.path(), 3 << 20);
        let (one, two) = (QuerySpace::new(&space), QuerySpace::new(&space));
        let mut file = one.open().unwrap();
        let names = || std::fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(names(), usize::from(cfg!(windows)));
        file.write_at(5, b"abc").unwrap();
        let mut buffer = [9; 10];
        assert_eq!(file.read_at(0, &mut buffer).unwrap(), 8);
        assert_eq!((&buffer[..8], file.len(), space.used()), (&b"\0\0\0\0\0abc"[..], 8, 1 << 20));
        file.write_at((3 << 20) - 1, b"x").unwrap();
        let beyond = file.write_at(3 << 20, b"x").unwrap_err();
        assert_eq!((beyond.code, beyond.value), (ErrorCode::LimitExceeded, 3 << 20));
        let mut other = two.open().unwrap();
        other.write_at((3 << 20) - 1, b"x").unwrap();
        let third = QuerySpace::new(&space).open().unwrap().write_at(0, b"x").unwrap_err();
        assert_eq!((third.code, third.is_retryable()), (ErrorCode::Overloaded, true));
        drop((file, other));
        assert_eq!((space.used(), names()), (0, 0));
        let full = TemporarySpace::with_reserve(folder.path().into(), 3 << 20, u64::MAX);
        assert!(QuerySpace::new(&Arc::new(full)).open().is_err());
    }
}
