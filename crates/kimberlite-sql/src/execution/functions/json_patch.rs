//! `json_patch` and `jsonb_patch` with bounded work.
//!
//! For every key of the patch SQLite searches the whole object, and for each one that changes it
//! moves what follows, within one step that nothing interrupts. Calls that could take long are
//! refused; SQLite's own function runs all others.

use kimberlite_wire::Error;
use memchr::memchr_iter;
use rusqlite::ffi;

use super::builtins::{BuiltinArgument, call_builtin};
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::json::malformed;

/// The largest product of the number of keys in a patch and the bytes of both documents: some
/// tenths of a second.
const MAX_WORK: u64 = 1 << 28;

pub(super) const FUNCTIONS: [FunctionDefinition; 2] =
    [function(c"json_patch", 2, patch), function(c"jsonb_patch", 2, patch)];

fn patch(call: &FunctionCall<'_>) -> FunctionResult {
    // Bytes are taken as text. NULL is left to SQLite, which checks the other document first.
    let document = |number| match call.kind(number) {
        ffi::SQLITE_BLOB => Some((call.blob(number), BuiltinArgument::Text(call.blob(number)))),
        ffi::SQLITE_NULL => Some((b"".as_slice(), BuiltinArgument::Value(call.values[number]))),
        _ => Some((call.text(number)?, BuiltinArgument::Value(call.values[number]))),
    };
    let (Some((target, first)), Some((patch, second))) = (document(0), document(1)) else {
        return FunctionResult::NoMemory;
    };
    // Every key has a colon.
    let keys = memchr_iter(b':', patch).count() as u64;
    let work = keys.saturating_mul((target.len() + patch.len()) as u64);
    if work > MAX_WORK {
        let what = "the number of a JSON patch's keys times the bytes of both documents";
        return FunctionResult::Failed(Error::limit(what, work, MAX_WORK));
    }
    // SAFETY: SQLite has called back, and the arguments are made of its values.
    unsafe { call_builtin(call, "json_patch", &[first, second], || malformed(call)) }
}
