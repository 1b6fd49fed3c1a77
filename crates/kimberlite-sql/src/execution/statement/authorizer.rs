//! What a statement may do: select, read tables, and call functions without outside effects.

use std::ffi::{CStr, c_char, c_int, c_void};

use kimberlite_wire::{Error, ErrorCode};
use rusqlite::ffi;

use crate::execution::running::QueryState;
use crate::{function_names, not_allowed};

/// SQLite asks this for everything that a statement would do.
///
/// # Safety
/// `state` points to the query's state for as long as this is the connection's authorizer; the
/// names are C strings or null for the length of the call.
pub(crate) unsafe extern "C" fn authorize(
    state: *mut c_void,
    action: c_int,
    first: *const c_char,
    second: *const c_char,
    _database: *const c_char,
    _trigger: *const c_char,
) -> c_int {
    // SAFETY: see above.
    let (state, first, second) =
        unsafe { (&*state.cast::<QueryState>(), text(first), text(second)) };
    let refusal = match action {
        ffi::SQLITE_SELECT => {
            state.note_select();
            None
        }
        ffi::SQLITE_RECURSIVE => None,
        ffi::SQLITE_READ => refuse_table(first),
        ffi::SQLITE_FUNCTION => refuse_function(second),
        action => Some(not_allowed(action_name(action))),
    };
    match refusal {
        None => ffi::SQLITE_OK,
        Some(error) => {
            state.fail(error);
            ffi::SQLITE_DENY
        }
    }
}

/// # Safety
/// `name` is null or a C string that lives as long as the result is used.
unsafe fn text<'a>(name: *const c_char) -> &'a [u8] {
    if name.is_null() {
        return b"";
    }
    // SAFETY: see above.
    unsafe { CStr::from_ptr(name) }.to_bytes()
}

/// SQLite's own tables cannot be read. Streams cannot have such names.
pub(super) fn refuse_table(name: &[u8]) -> Option<Error> {
    let has_prefix = |prefix: &[u8]| {
        name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    if has_prefix(b"sqlite_") || has_prefix(b"pragma_") {
        let name = String::from_utf8_lossy(name);
        let detail = format!("the table {name:?} cannot be read; `_streams` lists the streams");
        return Some(Error::new(ErrorCode::QueryExecution, detail));
    }
    None
}

/// The table of functions omits those that load code, reach the internals of full-text or R-tree
/// tables, write to a log, or describe how this library was built.
fn refuse_function(name: &[u8]) -> Option<Error> {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    // Only the front end generates the calls with this prefix.
    let is_allowed = name.starts_with("kimberlite_") || function_names().any(|own| own == name);
    (!is_allowed).then(|| {
        let detail = format!("the function {name:?} is not allowed in queries");
        Error::new(ErrorCode::QueryExecution, detail)
    })
}

fn action_name(action: c_int) -> &'static str {
    match action {
        ffi::SQLITE_INSERT => "INSERT",
        ffi::SQLITE_UPDATE => "UPDATE",
        ffi::SQLITE_DELETE => "DELETE",
        ffi::SQLITE_PRAGMA => "PRAGMA",
        ffi::SQLITE_ATTACH => "ATTACH",
        ffi::SQLITE_DETACH => "DETACH",
        ffi::SQLITE_TRANSACTION | ffi::SQLITE_SAVEPOINT => "a transaction",
        _ => "this statement",
    }
}

#[cfg(test)]
mod tests {
    use super::{refuse_function, refuse_table};

    /// Names are compared as a whole and without case.
    #[test]
    fn names_are_compared_without_case() {
        assert!(refuse_function(b"COUNT").is_none());
        assert!(refuse_function(b"Load_Extension").is_some());
        assert!(refuse_function(b"").is_some());
        assert!(refuse_table(b"SQLite_Schema").is_some());
        assert!(refuse_table(b"pragma_table_info").is_some());
        assert!(refuse_table(b"orders").is_none());
    }
}
