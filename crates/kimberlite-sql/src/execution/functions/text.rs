//! `like`, `glob`, `unhex`, `instr`, `replace` and `trim`.
//!
//! SQLite's own take time in proportion to the product of their arguments' lengths, within one step
//! that nothing interrupts.

use rusqlite::ffi;

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::characters::{character_set, unhex_to};
use super::text_search::{Replacement, SET_BYTES, TrimSet, byte_position, character_position};
use super::wildcards::Wildcards;
use crate::execution::resources::limits::PATTERN_BYTES;
use crate::execution::running::may_continue;

pub(super) const FUNCTIONS: [FunctionDefinition; 12] = [
    function(c"like", 2, |call| matches(call, Wildcards::LIKE)),
    function(c"like", 3, |call| matches(call, Wildcards::LIKE)),
    function(c"glob", 2, |call| matches(call, Wildcards::GLOB)),
    function(c"unhex", 2, unhex),
    function(c"instr", 2, instr),
    function(c"replace", 3, replace),
    function(c"trim", 1, |call| trim(call, true, true)),
    function(c"trim", 2, |call| trim(call, true, true)),
    function(c"ltrim", 1, |call| trim(call, true, false)),
    function(c"ltrim", 2, |call| trim(call, true, false)),
    function(c"rtrim", 1, |call| trim(call, false, true)),
    function(c"rtrim", 2, |call| trim(call, false, true)),
];

/// Whether the second value matches the first. Errors come in SQLite's order.
fn matches(call: &FunctionCall<'_>, mut wildcards: Wildcards) -> FunctionResult {
    let pattern = call.text(0);
    if pattern.is_some_and(|pattern| pattern.len() as u64 > PATTERN_BYTES) {
        return FunctionResult::refused("LIKE or GLOB pattern too complex");
    }
    if call.values.len() == 3 {
        let Some(escape) = call.text(2) else { return without_text(call, 3) };
        let Some(escaped) = wildcards.escaped_by(escape) else {
            return FunctionResult::refused("ESCAPE expression must be a single character");
        };
        wildcards = escaped;
    }
    let (Some(pattern), Some(text)) = (pattern, call.text(1)) else {
        return without_text(call, 2);
    };
    // SAFETY: SQLite has called this function.
    let mut check = || unsafe { may_continue(call.state()) };
    match wildcards.matches(pattern, text, &mut check) {
        Some(matches) => FunctionResult::Integer(i64::from(matches)),
        None => FunctionResult::Interrupted,
    }
}

fn unhex(call: &FunctionCall<'_>) -> FunctionResult {
    let (Some(text), Some(ignored)) = (call.text(0), call.text(1)) else {
        return without_text(call, 2);
    };
    if ignored.len() > SET_BYTES {
        let bytes = ignored.len();
        let why = format!(
            "unhex got {bytes} bytes of characters to ignore; at most {SET_BYTES} are allowed"
        );
        return FunctionResult::refused(&why);
    }
    let ignored = character_set(ignored);
    call.return_written_blob(text.len() / 2, |out| unhex_to(text, &ignored, out))
}

fn instr(call: &FunctionCall<'_>) -> FunctionResult {
    let (haystack, needle) = (call.kind(0), call.kind(1));
    if haystack == ffi::SQLITE_NULL || needle == ffi::SQLITE_NULL {
        return FunctionResult::Null;
    }
    if haystack == ffi::SQLITE_BLOB && needle == ffi::SQLITE_BLOB {
        return FunctionResult::Integer(byte_position(call.blob(0), call.blob(1)) as i64);
    }
    // A blob beside a text is taken as text. SQLite's conversion would change the type of the
    // value, which the statement may use again.
    let text = |number, kind| match kind {
        ffi::SQLITE_BLOB => Some(call.blob(number)),
        _ => call.text(number),
    };
    match (text(0, haystack), text(1, needle)) {
        (Some(haystack), Some(needle)) => {
            FunctionResult::Integer(character_position(haystack, needle) as i64)
        }
        _ => FunctionResult::NoMemory,
    }
}

fn replace(call: &FunctionCall<'_>) -> FunctionResult {
    let (Some(text), Some(pattern)) = (call.text(0), call.text(1)) else {
        return without_text(call, 2);
    };
    // To SQLite a text that begins with NUL is an empty pattern.
    if pattern.first().is_none_or(|first| *first == 0) {
        return call.return_text(text);
    }
    let Some(replacement) = call.text(2) else { return without_text(call, 3) };
    let replacement = Replacement::new(text, pattern, replacement);
    // SAFETY: the context is that of this call, and its connection is open.
    let max_bytes = unsafe {
        let db = ffi::sqlite3_context_db_handle(call.context);
        ffi::sqlite3_limit(db, ffi::SQLITE_LIMIT_LENGTH, -1)
    };
    if usize::try_from(max_bytes).is_ok_and(|max_bytes| replacement.bytes > max_bytes) {
        // SAFETY: as above.
        unsafe { ffi::sqlite3_result_error_toobig(call.context) };
        return FunctionResult::Set;
    }
    call.return_written_text(replacement.bytes, |out| {
        replacement.write(out);
        Some(out.len())
    })
}

fn trim(call: &FunctionCall<'_>, at_start: bool, at_end: bool) -> FunctionResult {
    let Some(mut text) = call.text(0) else { return without_text(call, 1) };
    let characters = match call.values.len() {
        1 => b" ".as_slice(),
        _ => match call.text(1) {
            Some(characters) => characters,
            None => return without_text(call, 2),
        },
    };
    if characters.len() > SET_BYTES {
        let bytes = characters.len();
        let why = format!(
            "trim got {bytes} bytes of characters to remove; at most {SET_BYTES} are allowed"
        );
        return FunctionResult::refused(&why);
    }
    let Some(set) = TrimSet::new(characters) else {
        return FunctionResult::refused("the characters to trim are not UTF-8");
    };
    if at_start {
        text = set.trim_start(text);
    }
    if at_end {
        text = set.trim_end(text);
    }
    call.return_text(text)
}

/// The result if one of the first arguments has no text: one is NULL, or memory ran out.
fn without_text(call: &FunctionCall<'_>, arguments: usize) -> FunctionResult {
    let has_null = (0..arguments).any(|number| call.kind(number) == ffi::SQLITE_NULL);
    if has_null { FunctionResult::Null } else { FunctionResult::NoMemory }
}
