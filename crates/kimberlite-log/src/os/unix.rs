//! Files on Linux, macOS and other Unix systems.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::DiskSpace;

/// On macOS the standard library syncs with `F_FULLFSYNC`, because `fsync` leaves the bytes in the
/// drive's cache. File systems without it, such as SMB and WebDAV, get `fsync`, which is all that
/// they have. No other failure is followed by a second attempt, which could hide lost writes.
#[inline]
pub(super) fn sync(file: &File, full: impl Fn(&File) -> io::Result<()>) -> io::Result<()> {
    match full(file) {
        #[cfg(target_vendor = "apple")]
        Err(e) if rustix::io::Errno::from_io_error(&e).is_some_and(is_unsupported) => {
            Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        other => other,
    }
}

/// Whether an error says that the file system lacks an operation.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn is_unsupported(error: rustix::io::Errno) -> bool {
    use rustix::io::Errno;
    // On macOS ENOTSUP is not EOPNOTSUPP, and each file system refuses an `fcntl` in its own way.
    let on_macos = [Errno::NOTSUP, Errno::NOTTY, Errno::INVAL];
    matches!(error, Errno::OPNOTSUPP | Errno::NOSYS)
        || (cfg!(target_vendor = "apple") && on_macos.contains(&error))
}

pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    super::sync_all(&File::open(folder)?)
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

pub(crate) fn try_lock(file: &File) -> Result<(), TryLockError> {
    file.try_lock()
}

pub(crate) fn unlock(file: &File) -> io::Result<()> {
    file.unlock()
}

pub(crate) fn create_private_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(folder)
}

pub(super) fn create_private_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

pub(super) fn check_writable(folder: &Path) -> io::Result<()> {
    use rustix::fs::{Access, access};
    Ok(access(folder, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// On macOS, rustix reserves `len` bytes behind those that the file has (`F_PREALLOCATE`) and then
/// sets the length. That is the same as on Linux for an empty file, which is all that the log passes.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
pub(crate) fn allocate(file: &File, len: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, len) {
        Err(error) if is_unsupported(error) => Err(io::ErrorKind::Unsupported.into()),
        other => Ok(other?),
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
pub(crate) fn allocate(_file: &File, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) fn disk_space(folder: &Path) -> io::Result<DiskSpace> {
    // The `statvfs` of macOS counts blocks in 32 bits, which end at 16 TiB.
    #[cfg(target_vendor = "apple")]
    let (block_bytes, disk) = rustix::fs::statfs(folder).map(|s| (u64::from(s.f_bsize), s))?;
    #[cfg(not(target_vendor = "apple"))]
    let (block_bytes, disk) = rustix::fs::statvfs(folder).map(|s| (s.f_frsize, s))?;
    Ok(DiskSpace {
        free_bytes: disk.f_bavail.saturating_mul(block_bytes),
        total_bytes: disk.f_blocks.saturating_mul(block_bytes),
    })
}

pub(super) fn long_path(path: &Path) -> io::Result<PathBuf> {
    Ok(path.to_path_buf())
}
