//! Files on Windows.

mod private;

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::windows::ffi::{OsStrExt, OsStringExt};
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle};
use std::path::{Component, Path, PathBuf, Prefix};
use std::time::{Duration, Instant};

pub(super) use private::create_private_file;
pub(crate) use private::create_private_folder;
use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_LOCK_VIOLATION,
    ERROR_NOT_SUPPORTED, ERROR_SHARING_VIOLATION, HANDLE, INVALID_HANDLE_VALUE,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_ADD_FILE, FILE_ADD_SUBDIRECTORY, FILE_FLAG_BACKUP_SEMANTICS, FILE_GENERIC_WRITE,
    FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE, GetDiskFreeSpaceExW,
    LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx, MOVEFILE_REPLACE_EXISTING,
    MOVEFILE_WRITE_THROUGH, MoveFileExW, ReOpenFile, UnlockFile,
};
use windows_sys::Win32::System::IO::OVERLAPPED;

use super::DiskSpace;

/// Others may read, write, rename and remove an open file, as on Unix.
const SHARE_ALL: u32 = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;

/// The upper 32 bits of the position of the one byte that is locked. A lock keeps others from
/// reading the bytes that it covers, so this byte lies far behind the end of any file.
const LOCKED_BYTE_HIGH: u32 = 1 << 30;

/// How long a rename or a removal waits for another program to close the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The standard library calls `FlushFileBuffers`, which needs the right to write. A reader that
/// waits for another process's writes gets that right for this one call, if it may.
pub(super) fn sync(file: &File, full: impl Fn(&File) -> io::Result<()>) -> io::Result<()> {
    match full(file) {
        Err(denied) if is_one_of(&denied, &[ERROR_ACCESS_DENIED]) => {
            // SAFETY: the handle is open, and the result is a new handle or the invalid one.
            let writable =
                unsafe { own(ReOpenFile(file.as_raw_handle(), FILE_GENERIC_WRITE, SHARE_ALL, 0)) };
            full(&writable.map_err(|_| denied)?)
        }
        other => other,
    }
}

pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    // Network shares and some drivers cannot flush a folder. Renames ask them to write through.
    let unsupported = [ERROR_INVALID_FUNCTION, ERROR_NOT_SUPPORTED, ERROR_INVALID_PARAMETER];
    match open_folder(folder)?.sync_all() {
        Err(e) if is_one_of(&e, &unsupported) => Ok(()),
        other => other,
    }
}

pub(super) fn check_writable(folder: &Path) -> io::Result<()> {
    open_folder(folder).map(drop)
}

/// Opens a folder with the right to add a file or else a folder, either of which allows flushing
/// it. In the root of the system's drive, users have only the second.
fn open_folder(folder: &Path) -> io::Result<File> {
    let open = |right| {
        File::options().access_mode(right).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(folder)
    };
    open(FILE_ADD_FILE).or_else(|_| open(FILE_ADD_SUBDIRECTORY))
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let (old, new) = (wide(from)?, wide(to)?);
    let flags = MOVEFILE_REPLACE_EXISTING | MOVEFILE_WRITE_THROUGH;
    // SAFETY: both names end with a NUL.
    retry_while_busy(|| match checked(unsafe { MoveFileExW(old.as_ptr(), new.as_ptr(), flags) }) {
        // That call cannot replace a file that a reader has open. The standard library then renames
        // with the semantics of POSIX, which can.
        Err(e) if is_one_of(&e, &[ERROR_ACCESS_DENIED]) => fs::rename(from, to),
        other => other,
    })
}

pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    retry_while_busy(|| fs::remove_file(path))
}

/// Virus scanners and indexers open new files for a moment, and let nobody rename or remove them
/// meanwhile.
fn retry_while_busy(attempt: impl Fn() -> io::Result<()>) -> io::Result<()> {
    let is_busy = |e: &io::Error| is_one_of(e, &[ERROR_SHARING_VIOLATION, ERROR_ACCESS_DENIED]);
    let start = Instant::now();
    loop {
        match attempt() {
            Err(e) if is_busy(&e) && start.elapsed() < BUSY_TIMEOUT => {
                std::thread::sleep(BUSY_PAUSE);
            }
            other => return other,
        }
    }
}

pub(crate) fn try_lock(file: &File) -> Result<(), TryLockError> {
    let mut position = OVERLAPPED::default();
    position.Anonymous.Anonymous.OffsetHigh = LOCKED_BYTE_HIGH;
    let flags = LOCKFILE_EXCLUSIVE_LOCK | LOCKFILE_FAIL_IMMEDIATELY;
    // SAFETY: the handle is open and synchronous, so `position` is not used after the call.
    let locked = unsafe { LockFileEx(file.as_raw_handle(), flags, 0, 1, 0, &mut position) };
    checked(locked).map_err(|e| match is_one_of(&e, &[ERROR_LOCK_VIOLATION]) {
        true => TryLockError::WouldBlock,
        false => TryLockError::Error(e),
    })
}

pub(crate) fn unlock(file: &File) -> io::Result<()> {
    // SAFETY: the handle is open.
    checked(unsafe { UnlockFile(file.as_raw_handle(), 0, LOCKED_BYTE_HIGH, 1, 0) })
}

/// NTFS reserves the space for the length of a file, unless the file is sparse or compressed.
pub(crate) fn allocate(file: &File, len: u64) -> io::Result<()> {
    file.set_len(len)
}

pub(super) fn disk_space(folder: &Path) -> io::Result<DiskSpace> {
    // The name of a network share must end with a separator.
    let name = wide(&folder.join(""))?;
    let (mut free_bytes, mut total_bytes) = (0, 0);
    // SAFETY: the name ends with a NUL, there is room for two results, and the third is optional.
    checked(unsafe {
        GetDiskFreeSpaceExW(name.as_ptr(), &mut free_bytes, &mut total_bytes, std::ptr::null_mut())
    })?;
    Ok(DiskSpace { free_bytes, total_bytes })
}

/// The prefix `\\?\` lifts the limit of 260 characters. Windows then takes the path literally, so
/// it is made absolute and normal first.
pub(super) fn long_path(path: &Path) -> io::Result<PathBuf> {
    let absolute = std::path::absolute(path)?;
    let Some(Component::Prefix(prefix)) = absolute.components().next() else { return Ok(absolute) };
    let (start, skipped) = match prefix.kind() {
        Prefix::Disk(_) => (r"\\?\", 0),
        Prefix::UNC(..) => (r"\\?\UNC\", 2),
        _ => return Ok(absolute),
    };
    let rest = absolute.as_os_str().encode_wide().skip(skipped);
    let units: Vec<u16> = start.encode_utf16().chain(rest).collect();
    Ok(OsString::from_wide(&units).into())
}

/// A path as the functions of Windows take it.
fn wide(path: &Path) -> io::Result<Vec<u16>> {
    let mut units: Vec<u16> = long_path(path)?.as_os_str().encode_wide().collect();
    if units.contains(&0) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the path contains a NUL"));
    }
    units.push(0);
    Ok(units)
}

/// Takes over the handle that a function of Windows has just returned, or reports its error.
///
/// # Safety
///
/// The handle is invalid, or open and nobody else's.
unsafe fn own(handle: HANDLE) -> io::Result<File> {
    if handle == INVALID_HANDLE_VALUE {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the caller promises it.
    Ok(unsafe { File::from_raw_handle(handle) })
}

/// The result of a function of Windows that has just returned zero for a failure.
fn checked(succeeded: i32) -> io::Result<()> {
    if succeeded == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn is_one_of(error: &io::Error, codes: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Paths of drives and shares get the prefix that lifts the limit, once.
    #[test]
    fn paths_get_their_long_form() -> io::Result<()> {
        for (path, long) in [
            (r"C:\data/old\..\db", r"\\?\C:\data\db"),
            (r"\\host\share\db", r"\\?\UNC\host\share\db"),
            (r"\\?\C:\db", r"\\?\C:\db"),
        ] {
            assert_eq!(long_path(Path::new(path))?.as_os_str(), long);
        }
        Ok(())
    }

    /// A rename and a removal wait for a program that holds the file as a virus scanner does, and
    /// give up if it never lets go.
    #[test]
    fn busy_files_are_waited_for() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let (old, new) = (folder.path().join("old"), folder.path().join("new"));
        fs::write(&old, "x")?;
        let hold = |path: &Path| File::options().read(true).share_mode(FILE_SHARE_READ).open(path);
        let held = std::cell::Cell::new(Some(hold(&old)?));
        let start = Instant::now();
        assert!(rename(&old, &new).is_err() && remove_file(&old).is_err());
        assert!(start.elapsed() >= BUSY_TIMEOUT * 2, "each of them waits");
        // The file is released after the first attempt has failed.
        retry_while_busy(|| fs::rename(&old, &new).inspect_err(|_| held.set(None)))?;
        assert!(held.take().is_none());
        remove_file(&new)?;
        assert!(!old.exists() && !new.exists());
        Ok(())
    }
}
