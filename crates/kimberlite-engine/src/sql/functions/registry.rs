//! Registers the functions on a connection.

use std::ffi::{c_int, c_void};
use std::ptr;

use rusqlite::ffi;

use super::{compare, json, json_patch, text, times};
use crate::sql::running::QueryState;

/// Registers all our functions in place of SQLite's.
///
/// # Safety
/// The connection is open, this thread alone uses it, and the state outlives it.
pub(crate) unsafe fn register(db: *mut ffi::sqlite3, state: &QueryState) -> c_int {
    let state = ptr::from_ref(state).cast_mut().cast::<c_void>();
    let plain = ffi::SQLITE_UTF8 | ffi::SQLITE_DETERMINISTIC | ffi::SQLITE_INNOCUOUS;
    let of_json = plain | ffi::SQLITE_SUBTYPE | ffi::SQLITE_RESULT_SUBTYPE;
    let plain_functions =
        text::FUNCTIONS.iter().chain(&times::FUNCTIONS).chain(&compare::FUNCTIONS);
    let json_functions = json_patch::FUNCTIONS.iter().chain(&json::FUNCTIONS);
    let all = plain_functions
        .map(|function| (function, plain))
        .chain(json_functions.map(|function| (function, of_json)));
    for (function, flags) in all {
        // SAFETY: see above; the name is a C string, and the callback takes what SQLite passes.
        let code = unsafe {
            ffi::sqlite3_create_function_v2(
                db,
                function.name.as_ptr(),
                function.arguments,
                flags,
                state,
                Some(function.callback),
                None,
                None,
                None,
            )
        };
        if code != ffi::SQLITE_OK {
            return code;
        }
    }
    ffi::SQLITE_OK
}
