//! Disks: the trait that the log needs, the file system, memory and a simulated faulty disk, and
//! what works on any of them: open files and atomic writes. Users choose a disk; the log does the
//! rest. The trait has one folder and a few calls, so that a test can make each of them fail.

pub(crate) mod atomic_write;
mod chunk_decoder;
#[cfg(feature = "test-disk")]
pub(crate) mod cold;
pub mod descriptors;
#[cfg(any(test, feature = "test-disk"))]
pub(crate) mod faulty;
pub(crate) mod file_system;
mod lock_owner;
mod locked_directory;
pub(crate) mod memory;
pub(crate) mod open_files;
pub(crate) mod packed_reader;
pub(crate) mod packed_writer;
pub(crate) mod packing;
pub(crate) mod parity_file;
pub(crate) mod read_only;
pub(crate) mod replacement;
pub(crate) mod reserve;
pub(crate) mod waits;

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::maintenance::scheduler::Scheduler;

/// The most bytes of one write when a range is zeroed or written again.
const STEP_BYTES: u64 = 512 << 10;

/// See [`Disk::reopen`].
pub(crate) type FileMemo = Option<Arc<dyn std::any::Any + Send + Sync>>;

/// A folder of files.
pub trait Disk: Send + Sync + Debug {
    /// What error messages call it, such as "the directory /srv/clinic".
    fn description(&self) -> String {
        "this directory".to_owned()
    }

    /// Locks the folder for one log until the guard is dropped. Fails with `WouldBlock` if another
    /// log has locked it, in this process or another; the error says which.
    fn lock(&self) -> io::Result<Box<dyn DiskLock>>;

    /// The names of the files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file that will only be read, which needs no right to write it.
    fn open_for_reading(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.open(name)
    }

    /// Like [`Disk::open`], for a file that is opened repeatedly. The disk may leave what it has
    /// read of the file in `memo`, and rely on that the next time. Other disks keep the default.
    #[doc(hidden)]
    fn reopen(&self, name: &str, _memo: &mut FileMemo) -> io::Result<Arc<dyn DiskFile>> {
        self.open(name)
    }

    /// Creates an empty file; truncates an existing one.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file, which may be open; replaces an existing file with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes earlier creations, renames and removals durable.
    fn sync_names(&self) -> io::Result<()>;

    /// By how many bytes its files can still grow; `None` if that is unknown or unlimited.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// How segments are filled with zeroes before they are written to.
    fn preallocation(&self) -> Preallocation {
        Preallocation::Foreground
    }

    /// Whether this is the view through which [`crate::open_read_only`] sees a disk. Other disks
    /// keep the default.
    #[doc(hidden)]
    fn is_read_only(&self) -> bool {
        false
    }

    /// The scheduler of the disk's own jobs, which the log's jobs then share. Other disks keep the
    /// default.
    #[doc(hidden)]
    fn scheduler(&self) -> Option<Scheduler> {
        None
    }

    /// Lets this crate recognize its own disks. Other disks keep the default.
    #[doc(hidden)]
    fn as_any(&self) -> Option<&dyn std::any::Any> {
        None
    }
}

/// How segments are filled with zeroes before they are written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preallocation {
    /// Not at all, and no space is reserved: for memory, which gains nothing from it.
    None,
    /// Only when the writer needs the space: for tests that count operations.
    Foreground,
    /// Ahead of the writer, in a background thread.
    Background,
}

/// The lock of a folder, which is released when this is dropped.
pub trait DiskLock: Send + Sync + Debug {
    /// Whether the folder still has a file of this name. Nobody finds what is written to an open
    /// file once its folder was removed, moved, or covered by a mount.
    fn has_file(&self, _name: &str) -> bool {
        true
    }
}

/// An open file. Every method may be called from any thread; the log never writes the same bytes
/// from two threads at once.
#[allow(clippy::len_without_is_empty, reason = "the log never asks whether a file is empty")]
pub trait DiskFile: Send + Sync + Debug {
    /// Reads from a position until the buffer is full or the file ends; returns the number of
    /// bytes. In an encrypted file, damaged and unwritten sectors read as random bytes.
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Like [`DiskFile::read_at`], but unwritten space always reads as zeroes. They are not
    /// authenticated, so this is only for finding where the content ends.
    fn read_sparse_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_at(position, buffer)
    }

    /// The range around a position that any read within it has to decode, if there is one. Other
    /// disks keep the default.
    #[doc(hidden)]
    fn coded_chunk(&self, _position: u64) -> Option<Range<u64>> {
        None
    }

    /// Whether an interrupted write destroys the other content of its sectors. The log then starts
    /// each frame in a new sector.
    fn needs_padding(&self) -> bool {
        false
    }

    /// Whether a range has damage that an interrupted append at its start cannot explain. Only a
    /// file that authenticates each sector can tell.
    fn is_damaged(&self, _range: Range<u64>) -> io::Result<bool> {
        Ok(false)
    }

    /// Writes all of `bytes` at a position; the file grows as needed.
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()>;

    /// Writes all parts, one after the other, at a position; in a single system call if possible.
    fn write_parts_at(&self, position: u64, parts: &[&[u8]]) -> io::Result<()> {
        let mut at = position;
        for part in parts {
            self.write_at(at, part)?;
            at += part.len() as u64;
        }
        Ok(())
    }

    /// Overwrites a range with unwritten space; the file grows as needed.
    fn clear(&self, range: Range<u64>) -> io::Result<()> {
        let zeroes = vec![0; range.end.saturating_sub(range.start).min(STEP_BYTES) as usize];
        steps(range).try_for_each(|(at, len)| self.write_at(at, &zeroes[..len]))
    }

    /// Writes the stored bytes of a range again. They do not change, so an interruption is
    /// harmless.
    fn write_again(&self, range: Range<u64>) -> io::Result<()> {
        for (at, len) in steps(range) {
            let mut bytes = vec![0; len];
            if self.read_at(at, &mut bytes)? < len {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.write_at(at, &bytes)?;
        }
        Ok(())
    }

    /// Makes all earlier writes durable, and the length of the file.
    fn sync_data(&self) -> io::Result<()>;

    /// Has later reads of a range return what the disk stores: after a failed sync, the system may
    /// go on showing bytes that it did not store. Unsynced writes stay visible. Fails with
    /// `Unsupported` if the system cannot do so.
    fn drop_cache(&self, _range: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Starts reading a range into the system's cache without waiting, where that is supported.
    fn prefetch(&self, _range: Range<u64>) {}

    /// The length of the file, in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Makes the file `len` bytes long and reserves the space, so that later writes into it cannot
    /// run out of space. New bytes are unwritten. Fails with `Unsupported` if the file system
    /// cannot do so.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Frees the space after `len`, which must be less than the file's length. Fails with
    /// `Unsupported` if the disk cannot do so.
    fn truncate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Locks the file for its writer, until [`DiskFile::unlock`]. Fails with `WouldBlock` if
    /// another log has locked it.
    ///
    /// The folder's lock does not keep a second writer out after somebody has removed the lock
    /// file. Nor does it on NFS, where the server gives a lock away when its owner is out of reach:
    /// writes fail then only if the locked file is the one that is written.
    fn lock(&self) -> io::Result<()> {
        Ok(())
    }

    /// Unlocks the file, if it is locked.
    fn unlock(&self) {}
}

/// The position and length of each write to a range.
fn steps(range: Range<u64>) -> impl Iterator<Item = (u64, usize)> {
    let end = range.end;
    range.step_by(STEP_BYTES as usize).map(move |at| (at, STEP_BYTES.min(end - at) as usize))
}
