//! A folder of the file system.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
#[cfg(any(target_os = "linux", target_os = "android"))]
use std::num::NonZeroU64;
#[cfg(any(target_os = "linux", target_os = "android"))]
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::descriptors::UninheritedFile;
use super::locked_directory::LockedDirectory;
use super::waits::{prefers_cache, wait_for_disk};
use super::{Disk, DiskFile, DiskLock, Preallocation, lock_owner};
use crate::format::file_names;
use crate::os::{self, allocate, create_private_folder, sync_folder};

/// A folder of the file system. Only its owner may access the folder and its files; programs that
/// this one starts do not inherit their descriptors.
#[derive(Clone, Debug)]
pub struct FsDisk {
    folder: PathBuf,
    /// Valid while this disk's lock is held.
    locked: Arc<Mutex<Weak<LockedDirectory>>>,
}

#[derive(Debug)]
pub(crate) struct FsFile {
    is_locked: Mutex<bool>,
    pub file: UninheritedFile,
}

impl FsFile {
    pub(crate) fn open(open: impl FnOnce() -> io::Result<File>) -> io::Result<FsFile> {
        Ok(FsFile { is_locked: Mutex::default(), file: UninheritedFile::open(open)? })
    }

    fn shared(options: &OpenOptions, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let opened = FsFile::open(|| options.open(path))?;
        // Otherwise, the first read after each commit journals a new access time. Only the file's
        // owner may set the flag, and it is not essential.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fcntl_setfl(&*opened.file, rustix::fs::OFlags::NOATIME);
        Ok(Arc::new(opened))
    }
}

/// A lock belongs to the open file, not to the process, so two logs in one process conflict.
#[derive(Debug)]
struct FsLock {
    file: UninheritedFile,
    directory: Arc<LockedDirectory>,
}

impl FsDisk {
    /// The disk for a folder. Opening a log creates the folder and its parents if necessary.
    pub fn new(folder: impl Into<PathBuf>) -> FsDisk {
        FsDisk { folder: folder.into(), locked: Arc::default() }
    }

    /// The folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Fails if the locked directory was replaced, because the path is another database's then.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let locked = self.locked.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        if locked.is_some_and(|directory| directory.is_replaced()) {
            let why = "the directory was replaced while the database was open";
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        Ok(self.folder.join(name))
    }

    /// Creates the folder and its parents if they are missing, accessible to their owner only, and
    /// makes their names durable from the top down.
    pub fn make_folder(&self) -> io::Result<()> {
        let mut missing = Vec::new();
        let mut at = self.folder.as_path();
        while !at.as_os_str().is_empty() && !at.exists() {
            missing.push(at);
            match at.parent() {
                Some(parent) => at = parent,
                None => break,
            }
        }
        for folder in missing.into_iter().rev() {
            match create_private_folder(folder) {
                Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
                _ => {}
            }
            let parent = folder.parent().filter(|p| !p.as_os_str().is_empty());
            sync_folder(parent.unwrap_or(Path::new(".")))?;
        }
        Ok(())
    }
}

impl Disk for FsDisk {
    fn description(&self) -> String {
        format!("the directory {}", self.folder.display())
    }

    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        // The caller knows the folder, so an error must name it.
        let with_folder =
            |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", self.folder.display()));
        self.make_folder().map_err(with_folder)?;
        if self.list().is_ok_and(|names| names.is_empty()) {
            disable_copy_on_write(&self.folder);
        }
        let mut options = private_options();
        let options = options.create(true).truncate(false);
        let path = self.path(file_names::LOCK)?;
        let file = UninheritedFile::open(|| options.open(path)).map_err(with_folder)?;
        match os::try_lock(&file) {
            Ok(()) => {
                lock_owner::write(&file);
                let directory = Arc::new(LockedDirectory::open(&self.folder).map_err(with_folder)?);
                *self.locked.lock().unwrap_or_else(PoisonError::into_inner) =
                    Arc::downgrade(&directory);
                Ok(Box::new(FsLock { directory, file }))
            }
            Err(TryLockError::WouldBlock) => {
                Err(io::Error::new(io::ErrorKind::WouldBlock, lock_owner::describe(&file)))
            }
            Err(TryLockError::Error(e)) => Err(e),
        }
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            // The log's own file names are ASCII, so a lossy name never equals one of them.
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        FsFile::shared(&private_options(), &self.path(name)?)
    }

    fn open_for_reading(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        FsFile::shared(OpenOptions::new().read(true), &self.path(name)?)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        FsFile::shared(private_options().create(true).truncate(true), &self.path(name)?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        os::rename(&self.path(from)?, &self.path(to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        os::remove_file(&self.path(name)?)
    }

    fn sync_names(&self) -> io::Result<()> {
        sync_folder(&self.folder)
    }

    fn free_bytes(&self) -> Option<u64> {
        // A FUSE file system without statistics reports a size of zero.
        let space = os::disk_space(&self.folder).ok().filter(|space| space.total_bytes > 0)?;
        Some(space.free_bytes)
    }

    fn preallocation(&self) -> Preallocation {
        Preallocation::Background
    }

    fn as_any(&self) -> Option<&dyn std::any::Any> {
        Some(self)
    }
}

impl DiskLock for FsLock {
    fn has_file(&self, name: &str) -> bool {
        // Any other error says nothing about the file.
        let found = fs::symlink_metadata(self.directory.path().join(name));
        !found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            && !self.directory.is_replaced()
    }
}

impl Drop for FsLock {
    fn drop(&mut self) {
        lock_owner::clear(&self.file);
        // Closing alone would not release the lock if a forked child has a copy of the descriptor.
        // If unlocking fails, closing still releases it otherwise.
        let _ = os::unlock(&self.file);
    }
}

impl DiskFile for FsFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        let mut fill = |read: ReadSome| {
            while done < buffer.len() {
                match read(&self.file, position + done as u64, &mut buffer[done..]) {
                    Ok(0) => break,
                    Ok(count) => done += count,
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(e) => return Err(e),
                }
            }
            Ok(done)
        };
        let cached = prefers_cache().then(|| fill(read_cached).ok()).flatten();
        cached.map_or_else(|| wait_for_disk(|| fill(read_some)), Ok)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match write_some(&self.file, position + done as u64, &bytes[done..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => done += count,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    #[cfg(any(target_os = "linux", target_os = "android"))]
    fn write_parts_at(&self, position: u64, parts: &[&[u8]]) -> io::Result<()> {
        /// The limit of the system for a single call.
        const MAX_PARTS: usize = 1024;
        let mut slices: Vec<io::IoSlice<'_>> = parts.iter().map(|p| io::IoSlice::new(p)).collect();
        let mut rest = &mut slices[..];
        let mut at = position;
        while !rest.is_empty() {
            let few = rest.len().min(MAX_PARTS);
            match rustix::io::pwritev(&*self.file, &rest[..few], at) {
                Ok(0) if rest[..few].iter().any(|part| !part.is_empty()) => {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                Ok(count) => {
                    at += count as u64;
                    io::IoSlice::advance_slices(&mut rest, count);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Linux sizes a cached page by the write that creates it, and each small commit then visits all
    /// disk blocks of its page.
    #[cfg(target_os = "linux")]
    fn clear(&self, range: Range<u64>) -> io::Result<()> {
        const STEP_BYTES: u64 = 64 << 10;
        let (zeroes, end) = (vec![0; STEP_BYTES as usize], range.end);
        let write = |at: u64| self.write_at(at, &zeroes[..STEP_BYTES.min(end - at) as usize]);
        range.step_by(STEP_BYTES as usize).try_for_each(write)
    }

    fn sync_data(&self) -> io::Result<()> {
        os::sync_data(&self.file)
    }

    #[cfg(any(target_os = "linux", target_os = "android"))]
    fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        /// The largest page of any system: pages that are only partly in the range stay cached.
        const PAGE_BYTES: u64 = 64 << 10;
        let start = range.start - range.start % PAGE_BYTES;
        let len = NonZeroU64::new(range.end.next_multiple_of(PAGE_BYTES) - start);
        Ok(rustix::fs::fadvise(&*self.file, start, len, rustix::fs::Advice::DontNeed)?)
    }

    #[cfg(any(target_os = "linux", target_os = "android"))]
    fn prefetch(&self, range: Range<u64>) {
        // A length of zero would select the rest of the file.
        if let len @ Some(_) = NonZeroU64::new(range.end.saturating_sub(range.start)) {
            let _ =
                rustix::fs::fadvise(&*self.file, range.start, len, rustix::fs::Advice::WillNeed);
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        allocate(&self.file, len)
    }

    fn lock(&self) -> io::Result<()> {
        let mut is_locked = self.is_locked.lock().unwrap_or_else(PoisonError::into_inner);
        if !*is_locked {
            match os::try_lock(&self.file) {
                Ok(()) => *is_locked = true,
                Err(TryLockError::WouldBlock) => {
                    let owner = "although the file `lock` is free: it was removed, or another \
                                 machine that shares the directory holds the locks now";
                    return Err(io::Error::new(io::ErrorKind::WouldBlock, owner));
                }
                Err(TryLockError::Error(e)) => return Err(e),
            }
        }
        Ok(())
    }

    fn unlock(&self) {
        let mut is_locked = self.is_locked.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::take(&mut *is_locked) {
            // If this fails, closing the file releases the lock.
            let _ = os::unlock(&self.file);
        }
    }
}

/// On Windows, files inherit the permissions of their folder.
fn private_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Disables copy-on-write for the files of a new folder on btrfs. With it, each commit would take
/// new space, and a full disk would stop even writes into preallocated files. The log has its own
/// checksums, so it does not need those of btrfs.
#[cfg(target_os = "linux")]
fn disable_copy_on_write(folder: &Path) {
    use rustix::fs::{IFlags, fstatfs, ioctl_getflags, ioctl_setflags};
    const BTRFS: u64 = 0x9123_683e;
    let Ok(folder) = File::open(folder) else { return };
    if !fstatfs(&folder).is_ok_and(|found| found.f_type as u64 == BTRFS) {
        return;
    }
    let set = ioctl_getflags(&folder).and_then(|now| ioctl_setflags(&folder, now | IFlags::NOCOW));
    if let Err(error) = set {
        tracing::warn!(%error, "cannot disable copy-on-write on btrfs; commits take new space");
    }
}

#[cfg(not(target_os = "linux"))]
fn disable_copy_on_write(_folder: &Path) {}

type ReadSome = fn(&File, u64, &mut [u8]) -> io::Result<usize>;

/// Fails unless the first bytes are in the system's cache, or if the file system cannot tell.
#[cfg(target_os = "linux")]
fn read_cached(file: &File, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let no_wait = rustix::io::ReadWriteFlags::NOWAIT;
    // Linux 5.9 and 5.10 can report a false end of the file, which a normal read then corrects.
    match rustix::io::preadv2(file, &mut [io::IoSliceMut::new(buffer)], position, no_wait)? {
        0 => Err(io::ErrorKind::WouldBlock.into()),
        count => Ok(count),
    }
}

#[cfg(not(target_os = "linux"))]
fn read_cached(_file: &File, _position: u64, _buffer: &mut [u8]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(unix)]
fn read_some(file: &File, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
    std::os::unix::fs::FileExt::read_at(file, buffer, position)
}

#[cfg(unix)]
fn write_some(file: &File, position: u64, bytes: &[u8]) -> io::Result<usize> {
    std::os::unix::fs::FileExt::write_at(file, bytes, position)
}

#[cfg(windows)]
fn read_some(file: &File, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_read(file, buffer, position)
}

#[cfg(windows)]
fn write_some(file: &File, position: u64, bytes: &[u8]) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_write(file, bytes, position)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// More parts than the system takes in a single call, some of them empty, are written without
    /// gaps.
    #[test]
    fn parts_are_written_one_after_the_other() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let disk = FsDisk::new(folder.path());
        let file = disk.create("file")?;
        let bytes: Vec<u8> = (0..50_000u32).map(|i| (i % 251) as u8).collect();
        let mut parts: Vec<&[u8]> = bytes.chunks(17).collect();
        parts.insert(0, &[]);
        parts.insert(1500, &[]);
        parts.push(&[]);
        file.write_parts_at(1000, &parts)?;
        let mut read = vec![1; 60_000];
        assert_eq!(file.read_at(0, &mut read)?, 51_000);
        assert!(read[..1000].iter().all(|byte| *byte == 0));
        assert_eq!(&read[1000..51_000], &bytes[..]);
        file.write_parts_at(0, &[&[], &[]])
    }
}
