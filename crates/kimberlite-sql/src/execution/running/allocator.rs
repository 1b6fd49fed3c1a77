//! Charges queries for the memory that SQLite allocates.
//!
//! SQLite bounds memory only for the whole process. So its allocator is wrapped once, before SQLite
//! starts: while a thread works on a query, the query's [`MemoryAccount`] is charged for every
//! allocation, and one that would exceed the limit fails as if memory had run out, which SQLite
//! handles. Allocations of other threads, and of other users of SQLite in the process, pass
//! through.

use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::OnceLock;

use rusqlite::ffi;

use super::current_query::current_query;
use crate::execution::resources::MemoryAccount;

/// SQLite's own allocator, which the wrapper calls.
struct SqliteAllocator {
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    free: unsafe extern "C" fn(*mut c_void),
    realloc: unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void,
    size: unsafe extern "C" fn(*mut c_void) -> c_int,
}

static SQLITE_ALLOCATOR: OnceLock<SqliteAllocator> = OnceLock::new();

/// Wraps SQLite's allocator, once per process. False if somebody else in the process has started
/// SQLite before: queries then measure the memory of the whole process instead.
pub(crate) fn install() -> bool {
    static INSTALLED: OnceLock<bool> = OnceLock::new();
    *INSTALLED.get_or_init(wrap_allocator)
}

fn wrap_allocator() -> bool {
    // SAFETY: a zeroed sqlite3_mem_methods is valid: its members are nullable pointers.
    let mut methods: ffi::sqlite3_mem_methods = unsafe { std::mem::zeroed() };
    // SAFETY: GETMALLOC takes a pointer to the structure that it fills.
    let got =
        unsafe { ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETMALLOC, ptr::from_mut(&mut methods)) };
    let (Some(malloc), Some(free), Some(realloc), Some(size)) =
        (methods.xMalloc, methods.xFree, methods.xRealloc, methods.xSize)
    else {
        return false;
    };
    let own = SqliteAllocator { malloc, free, realloc, size };
    if got != ffi::SQLITE_OK || SQLITE_ALLOCATOR.set(own).is_err() {
        return false;
    }
    methods.xMalloc = Some(charged_malloc);
    methods.xFree = Some(charged_free);
    methods.xRealloc = Some(charged_realloc);
    // SAFETY: MALLOC takes a pointer to a structure that SQLite copies; its functions are those of
    // SQLite's own allocator, or call them.
    let set =
        unsafe { ffi::sqlite3_config(ffi::SQLITE_CONFIG_MALLOC, ptr::from_mut(&mut methods)) };
    if set != ffi::SQLITE_OK {
        return false;
    }
    // To count the memory of the process, SQLite takes a mutex at every allocation, which costs a
    // JSON query a third of its time. The accounts replace that.
    let off: c_int = 0;
    // SQLite would limit temporary files in memory to 1 GiB. The accounts bound them, too.
    let file_bytes: ffi::sqlite3_int64 = 1 << 40;
    // SAFETY: MEMSTATUS takes an int, MEMDB_MAXSIZE a 64-bit integer.
    unsafe {
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_MEMSTATUS, off);
        ffi::sqlite3_config(ffi::SQLITE_CONFIG_MEMDB_MAXSIZE, file_bytes);
    }
    true
}

/// The account of the query on which this thread works, if any.
fn current_account<'a>() -> Option<&'a MemoryAccount> {
    current_query().map(|query| &query.account)
}

unsafe extern "C" fn charged_malloc(bytes: c_int) -> *mut c_void {
    let Some(allocator) = SQLITE_ALLOCATOR.get() else { return ptr::null_mut() };
    let account = current_account();
    if account.is_some_and(|account| !account.has_room(i64::from(bytes))) {
        return ptr::null_mut();
    }
    // SAFETY: SQLite's arguments go to SQLite's own function.
    let block = unsafe { (allocator.malloc)(bytes) };
    if let Some(account) = account {
        // The allocator may return more than was requested, which `free` will subtract.
        account.change(size_of_block(allocator, block));
    }
    block
}

unsafe extern "C" fn charged_free(block: *mut c_void) {
    let Some(allocator) = SQLITE_ALLOCATOR.get() else { return };
    if let Some(account) = current_account() {
        account.change(-size_of_block(allocator, block));
    }
    // SAFETY: SQLite's arguments go to SQLite's own function.
    unsafe { (allocator.free)(block) }
}

unsafe extern "C" fn charged_realloc(block: *mut c_void, bytes: c_int) -> *mut c_void {
    let Some(allocator) = SQLITE_ALLOCATOR.get() else { return ptr::null_mut() };
    let account = current_account();
    let before = account.map_or(0, |_| size_of_block(allocator, block));
    if account.is_some_and(|account| !account.has_room(i64::from(bytes) - before)) {
        return ptr::null_mut();
    }
    // SAFETY: SQLite's arguments go to SQLite's own function.
    let moved = unsafe { (allocator.realloc)(block, bytes) };
    if let Some(account) = account
        && !moved.is_null()
    {
        account.change(size_of_block(allocator, moved) - before);
    }
    moved
}

fn size_of_block(allocator: &SqliteAllocator, block: *mut c_void) -> i64 {
    if block.is_null() {
        return 0;
    }
    // SAFETY: the block came from this allocator and is not freed yet.
    i64::from(unsafe { (allocator.size)(block) })
}
