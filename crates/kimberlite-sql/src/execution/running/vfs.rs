//! The file system for SQLite's temporary files: on the disk if the query has room there, or else
//! in its memory.
//!
//! It is the only file system of a query's connection, and opens only files without a name. SQLite
//! itself asks for those when it sorts or keeps more than its caches hold; no statement can reach
//! any other file through it.

use std::ffi::{CStr, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr;
use std::slice;
use std::sync::OnceLock;

use kimberlite_wire::Error;
use rusqlite::ffi;

use super::current_query::{current_query, may_continue};
use super::query_state::QueryState;
use crate::execution::resources::temporary_space::TemporaryFile;

const NAME: &CStr = c"kimberlite";

/// SQLite's own file system in memory. It packs files, and the query is charged for them.
const MEMORY: &CStr = c"memdb";

type OpenFunction = unsafe extern "C" fn(
    *mut ffi::sqlite3_vfs,
    *const std::ffi::c_char,
    *mut ffi::sqlite3_file,
    c_int,
    *mut c_int,
) -> c_int;

/// How SQLite's own file system in memory opens files.
static OPEN_IN_MEMORY: OnceLock<OpenFunction> = OnceLock::new();

/// The name of the file system, which is registered first; that of SQLite's own if that fails.
pub(crate) fn file_system() -> &'static CStr {
    static REGISTERED: OnceLock<bool> = OnceLock::new();
    if *REGISTERED.get_or_init(register) { NAME } else { MEMORY }
}

fn register() -> bool {
    // SAFETY: the name is a C string; SQLite returns null or a structure that is never freed.
    let Some(memory) = (unsafe { ffi::sqlite3_vfs_find(MEMORY.as_ptr()).as_ref() }) else {
        return false;
    };
    let Some(open_in_memory) = memory.xOpen else { return false };
    if OPEN_IN_MEMORY.set(open_in_memory).is_err() {
        return false;
    }
    let own_bytes = c_int::try_from(size_of::<VfsFile>()).unwrap_or(c_int::MAX);
    // The other functions give time and randomness.
    let ours = Box::new(ffi::sqlite3_vfs {
        szOsFile: memory.szOsFile.max(own_bytes),
        pNext: ptr::null_mut(),
        zName: NAME.as_ptr(),
        xOpen: Some(open),
        ..*memory
    });
    // SAFETY: the structure is leaked, so that it lives as long as SQLite.
    unsafe { ffi::sqlite3_vfs_register(Box::into_raw(ours), 0) == ffi::SQLITE_OK }
}

/// A file on the disk, as SQLite holds it.
#[repr(C)]
struct VfsFile {
    base: ffi::sqlite3_file,
    file: *mut TemporaryFile,
}

const METHODS: &ffi::sqlite3_io_methods = &ffi::sqlite3_io_methods {
    iVersion: 1,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(file_size),
    xLock: Some(lock),
    xUnlock: Some(lock),
    xCheckReservedLock: Some(check_reserved_lock),
    xFileControl: Some(file_control),
    xSectorSize: Some(nothing),
    xDeviceCharacteristics: Some(nothing),
    xShmMap: None,
    xShmLock: None,
    xShmBarrier: None,
    xShmUnmap: None,
    xFetch: None,
    xUnfetch: None,
};

unsafe extern "C" fn open(
    vfs: *mut ffi::sqlite3_vfs,
    name: *const std::ffi::c_char,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    if !name.is_null() {
        return ffi::SQLITE_CANTOPEN;
    }
    let on_disk =
        catch_unwind(|| current_query().and_then(QueryState::temporary_file)).ok().flatten();
    let Some(on_disk) = on_disk else {
        let Some(open_in_memory) = OPEN_IN_MEMORY.get() else { return ffi::SQLITE_CANTOPEN };
        // SAFETY: SQLite's arguments go to SQLite's own function, whose file has room.
        return unsafe { open_in_memory(vfs, name, file, flags, out_flags) };
    };
    let object = VfsFile {
        base: ffi::sqlite3_file { pMethods: METHODS },
        file: Box::into_raw(Box::new(on_disk)),
    };
    // SAFETY: SQLite gives szOsFile bytes for the file, which hold a VfsFile.
    unsafe {
        file.cast::<VfsFile>().write(object);
        if !out_flags.is_null() {
            *out_flags = flags;
        }
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    // SAFETY: `open` made the file, and SQLite closes it once.
    unsafe {
        let object = file.cast::<VfsFile>();
        let inner = std::mem::replace(&mut (*object).file, ptr::null_mut());
        if !inner.is_null() {
            drop(Box::from_raw(inner));
        }
        (*object).base.pMethods = ptr::null();
    }
    ffi::SQLITE_OK
}

/// Works on a file. SQLite only gets an error code; the error itself goes to the query's state.
/// Merging many sorted files is one step of SQLite's machine, so that the clock is checked here as
/// well.
///
/// # Safety
/// `open` made the file, and SQLite uses it by one thread at a time.
unsafe fn with(
    file: *mut ffi::sqlite3_file,
    code: c_int,
    work: impl FnOnce(&mut TemporaryFile) -> Result<c_int, Error>,
) -> c_int {
    let Some(state) = current_query() else { return code };
    // SAFETY: SQLite has called this thread back while it works on the query.
    if !unsafe { may_continue(state) } {
        return code;
    }
    // SAFETY: see above; the file is not closed yet.
    let file = unsafe { &mut *(*file.cast::<VfsFile>()).file };
    match catch_unwind(AssertUnwindSafe(|| work(file))) {
        Ok(Ok(code)) => code,
        Ok(Err(error)) => {
            state.fail(error);
            code
        }
        Err(_panic) => code,
    }
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    buffer: *mut c_void,
    bytes: c_int,
    position: ffi::sqlite3_int64,
) -> c_int {
    let bytes = usize::try_from(bytes).unwrap_or(0);
    // SAFETY: SQLite's buffer has that many bytes.
    let buffer = unsafe {
        ptr::write_bytes(buffer.cast::<u8>(), 0, bytes);
        slice::from_raw_parts_mut(buffer.cast::<u8>(), bytes)
    };
    let work = |file: &mut TemporaryFile| {
        let filled = file.read_at(u64::try_from(position).unwrap_or(0), buffer)?;
        Ok(if filled < bytes { ffi::SQLITE_IOERR_SHORT_READ } else { ffi::SQLITE_OK })
    };
    // SAFETY: SQLite passes a file of this file system.
    unsafe { with(file, ffi::SQLITE_IOERR_READ, work) }
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    from: *const c_void,
    bytes: c_int,
    position: ffi::sqlite3_int64,
) -> c_int {
    // SAFETY: SQLite's buffer has that many bytes.
    let from =
        unsafe { slice::from_raw_parts(from.cast::<u8>(), usize::try_from(bytes).unwrap_or(0)) };
    let work = |file: &mut TemporaryFile| {
        file.write_at(u64::try_from(position).unwrap_or(0), from).map(|()| ffi::SQLITE_OK)
    };
    // SAFETY: SQLite passes a file of this file system.
    unsafe { with(file, ffi::SQLITE_IOERR_WRITE, work) }
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, size: ffi::sqlite3_int64) -> c_int {
    let work = |file: &mut TemporaryFile| {
        file.truncate(u64::try_from(size).unwrap_or(0)).map(|()| ffi::SQLITE_OK)
    };
    // SAFETY: SQLite passes a file of this file system.
    unsafe { with(file, ffi::SQLITE_IOERR_TRUNCATE, work) }
}

unsafe extern "C" fn file_size(
    file: *mut ffi::sqlite3_file,
    out: *mut ffi::sqlite3_int64,
) -> c_int {
    // SAFETY: SQLite passes a file of this file system and a place for the result.
    unsafe {
        let file = &*(*file.cast::<VfsFile>()).file;
        *out = i64::try_from(file.len()).unwrap_or(i64::MAX);
    }
    ffi::SQLITE_OK
}

/// Nothing outlives the statement, so nothing has to be durable.
unsafe extern "C" fn sync(_file: *mut ffi::sqlite3_file, _flags: c_int) -> c_int {
    ffi::SQLITE_OK
}

/// Nobody else can open the file.
unsafe extern "C" fn lock(_file: *mut ffi::sqlite3_file, _level: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn check_reserved_lock(_file: *mut ffi::sqlite3_file, out: *mut c_int) -> c_int {
    // SAFETY: SQLite passes a place for the result.
    unsafe { *out = 0 };
    ffi::SQLITE_OK
}

unsafe extern "C" fn file_control(
    _file: *mut ffi::sqlite3_file,
    _what: c_int,
    _value: *mut c_void,
) -> c_int {
    ffi::SQLITE_NOTFOUND
}

unsafe extern "C" fn nothing(_file: *mut ffi::sqlite3_file) -> c_int {
    0
}
