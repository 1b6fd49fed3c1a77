//! Registers the functions on a connection.

use std::collections::BTreeSet;
use std::ffi::{CStr, c_int, c_void};
use std::ptr;

use rusqlite::ffi;

use super::call::FunctionDefinition;
use super::{
    compare, convert, decimals, encodings, json, json_patch, lookups, math, percentile, ranking,
    strict, sums, text, text_and_numbers, times, variance, written,
};
use crate::execution::running::QueryState;

const PLAIN: c_int = ffi::SQLITE_UTF8 | ffi::SQLITE_DETERMINISTIC | ffi::SQLITE_INNOCUOUS;

/// Registers the functions that every connection has.
///
/// # Safety
/// The connection is open, this thread alone uses it, and the state outlives it.
pub(crate) unsafe fn register(db: *mut ffi::sqlite3, state: &QueryState) -> c_int {
    let of_json = PLAIN | ffi::SQLITE_SUBTYPE | ffi::SQLITE_RESULT_SUBTYPE;
    let plain_functions =
        text::FUNCTIONS.iter().chain(&times::FUNCTIONS).chain(&compare::FUNCTIONS);
    let json_functions = json_patch::FUNCTIONS.iter().chain(&json::FUNCTIONS);
    let all = plain_functions
        .chain(&convert::FUNCTIONS)
        .map(|function| (function, PLAIN))
        .chain(compare::STATEFUL_FUNCTIONS.iter().map(|function| (function, ffi::SQLITE_UTF8)))
        .chain(json_functions.map(|function| (function, of_json)));
    // SAFETY: see above.
    unsafe { register_scalars(db, state, all) }
}

/// Registers the functions that only statements with lookups need.
///
/// # Safety
/// As for [`register`].
pub(crate) unsafe fn register_lookups(db: *mut ffi::sqlite3, state: &QueryState) -> c_int {
    let flags = ffi::SQLITE_UTF8 | ffi::SQLITE_SUBTYPE | ffi::SQLITE_RESULT_SUBTYPE;
    // SAFETY: see above.
    unsafe {
        register_scalars(db, state, lookups::FUNCTIONS.iter().map(|function| (function, flags)))
    }
}

/// Registers those of the less common functions that are `called`. Every statement has
/// its own connection, so registering all of them would slow down small queries.
///
/// # Safety
/// As for [`register`].
pub(crate) unsafe fn register_called(
    db: *mut ffi::sqlite3,
    state: &QueryState,
    called: &BTreeSet<String>,
) -> c_int {
    let is_called = |name: &CStr| name.to_str().is_ok_and(|name| called.contains(name));
    let aggregates = [
        percentile::FUNCTIONS,
        variance::FUNCTIONS,
        decimals::AGGREGATES,
        ranking::AGGREGATES,
        sums::AGGREGATES,
    ];
    for function in aggregates.into_iter().flatten().filter(|it| is_called(it.name)) {
        // SAFETY: see above; the name is a C string, and the callbacks take what SQLite passes.
        let code = unsafe {
            ffi::sqlite3_create_window_function(
                db,
                function.name.as_ptr(),
                function.arguments,
                PLAIN,
                ptr::from_ref(state).cast_mut().cast(),
                Some(function.step),
                Some(function.finalize),
                Some(function.value),
                Some(function.inverse),
                None,
            )
        };
        if code != ffi::SQLITE_OK {
            return code;
        }
    }
    let scalars = math::FUNCTIONS
        .iter()
        .chain(decimals::FUNCTIONS)
        .chain(written::FUNCTIONS)
        .chain(&encodings::FUNCTIONS)
        .chain(convert::CHECKS)
        .chain(ranking::FUNCTIONS)
        .chain(strict::FUNCTIONS)
        .chain(text_and_numbers::FUNCTIONS)
        .map(|function| (function, PLAIN))
        .chain(compare::TRIAL_FUNCTIONS.iter().map(|function| (function, ffi::SQLITE_UTF8)))
        .filter(|(function, _)| is_called(function.name));
    // SAFETY: see above.
    unsafe { register_scalars(db, state, scalars) }
}

/// # Safety
/// As for [`register`].
unsafe fn register_scalars<'a>(
    db: *mut ffi::sqlite3,
    state: &QueryState,
    functions: impl Iterator<Item = (&'a FunctionDefinition, c_int)>,
) -> c_int {
    let state = ptr::from_ref(state).cast_mut().cast::<c_void>();
    for (function, flags) in functions {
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
