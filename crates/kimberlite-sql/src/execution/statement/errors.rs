//! Turns SQLite's errors into Kimberlite's.
//!
//! While it compiles, SQLite's messages consist only of the statement's text and are passed on.
//! While it runs, a message may quote a value, which could be event data or a parameter, so that
//! only known messages are passed on.

use std::ffi::c_int;

use kimberlite_wire::{Error, ErrorCode};
use rusqlite::ffi;

use super::connection::SqliteFailure;
use crate::Plan;
use crate::execution::functions::INVALID_PERCENTILE;
use crate::execution::running::QueryState;

/// Messages without values that depend on a row.
const ROW_MESSAGES: [&str; 7] = [
    "malformed JSON",
    "JSON cannot hold BLOB values",
    "json_object() labels must be TEXT",
    "integer overflow",
    "string or blob too big",
    "datatype mismatch",
    "recursion limit",
];

/// Messages without values that depend on the statement alone.
const STATEMENT_MESSAGES: [&str; 10] = [
    INVALID_PERCENTILE,
    "JSON path error",
    "bad JSON path",
    "json_object() requires an even number of arguments",
    "LIKE or GLOB pattern too complex",
    "ESCAPE expression must be a single character",
    "frame starting offset must be a non-negative integer",
    "frame ending offset must be a non-negative integer",
    "argument of ntile must be a positive integer",
    "second argument to nth_value must be a positive integer",
];

/// The error of a statement that does not compile.
pub(super) fn compile(state: &QueryState, plan: &Plan, failure: &SqliteFailure) -> Error {
    let offset = usize::try_from(failure.offset).ok();
    common(state, failure.code).unwrap_or_else(|| plan.error(&failure.message, offset))
}

/// The error of a statement that fails while it runs.
pub(crate) fn run(state: &QueryState, code: c_int, message: &str, value_bytes: u64) -> Error {
    if let Some(error) = common(state, code) {
        return error;
    }
    if code & 0xff == ffi::SQLITE_TOOBIG {
        let event = state.current_event().advice();
        let detail = format!("a value would be larger than {value_bytes} bytes{event}");
        return Error::new(ErrorCode::LimitExceeded, detail).with_value(value_bytes);
    }
    let find = |known: &[&str]| {
        let found = known.iter().find(|known| message.starts_with(*known));
        found.map(|found| (*found).to_string())
    };
    if let Some(mut detail) = find(&STATEMENT_MESSAGES) {
        if detail.ends_with("JSON path") {
            detail.push_str(": use a path like '$.name', '$.list[0]' or '$.\"a name\"'");
        }
        return Error::new(ErrorCode::QueryExecution, detail);
    }
    let unknown = || format!("SQLite stopped it with result code {code}");
    let detail = find(&ROW_MESSAGES).unwrap_or_else(unknown);
    Error::new(ErrorCode::QueryExecution, detail + &state.current_event().advice())
}

/// The errors that mean the same whenever they occur: one that a callback noted, or no memory.
fn common(state: &QueryState, code: c_int) -> Option<Error> {
    if let Some(mut noted) = state.take_failure() {
        if noted.code == ErrorCode::QueryExecution {
            noted.detail.push_str(&state.current_event().advice());
        }
        return Some(noted);
    }
    // To SQLite a temporary file in memory that may not grow is a full disk.
    if code & 0xff == ffi::SQLITE_FULL {
        return Some(state.memory_exceeded());
    }
    if code & 0xff != ffi::SQLITE_NOMEM {
        return None;
    }
    if state.account.exceeded() {
        return Some(state.memory_exceeded());
    }
    Some(Error::new(ErrorCode::QueryExecution, "the process has no memory left for the query"))
}
