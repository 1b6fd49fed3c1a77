//! The JSON functions, which replace SQLite's own.
//!
//! All of them take bytes as the text of an event. SQLite's own take some bytes for its binary
//! JSON, which turns 8.6 of an event into `98.6`. No function here returns binary JSON either:
//! those called `jsonb` return the same as those called `json`.
//!
//! [`scan`] looks up paths in strict JSON; SQLite's own functions do the rest, and read what `scan`
//! does not. A text that is not JSON has no values: the result is NULL once an event was read,
//! because events can never be corrected, and an error in a statement of constants.

use std::ffi::{c_int, c_void};
use std::ops::Range;

use rusqlite::ffi;

use super::builtins::{BuiltinArgument, JSON_SUBTYPE, WRITTEN, call_builtin};
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::json_result::{ValueFormat, return_value};
use crate::execution::json::long_integers;
use crate::execution::json::path::{self, PathStep};
use crate::execution::json::scan::{self, is_real};

/// What the arguments of a function are.
#[derive(Clone, Copy)]
enum Arguments {
    /// A document, then what describes a place in it.
    Document,
    /// A document, then alternating paths and values.
    Changes,
    /// Only values.
    Values,
    /// Alternating labels and values.
    Members,
}

use Arguments::{Changes, Document, Members, Values};

pub(super) const FUNCTIONS: [FunctionDefinition; 35] = [
    function(c"->", 2, |call| {
        look_up(call, "->", path::parse_short, |value| return_value(call, value, ValueFormat::Json))
    }),
    function(c"->>", 2, |call| {
        look_up(call, "->>", path::parse_short, |value| return_value(call, value, ValueFormat::Sql))
    }),
    function(c"kimberlite_written", 2, |call| {
        let return_written = |value: &[u8]| return_value(call, value, ValueFormat::Written);
        look_up(call, WRITTEN, path::parse_short, return_written)
    }),
    function(c"json_extract", -1, extract),
    function(c"jsonb_extract", -1, extract),
    function(c"json_type", 1, type_of),
    function(c"json_type", 2, type_of),
    function(c"json_valid", 1, valid),
    function(c"json_valid", 2, valid),
    function(c"json", 1, |call| builtin(call, "json", Document)),
    function(c"jsonb", 1, |call| builtin(call, "json", Document)),
    function(c"json_array", -1, |call| builtin(call, "json_array", Values)),
    function(c"jsonb_array", -1, |call| builtin(call, "json_array", Values)),
    function(c"json_array_insert", -1, |call| builtin(call, "json_array_insert", Changes)),
    function(c"jsonb_array_insert", -1, |call| builtin(call, "json_array_insert", Changes)),
    function(c"json_array_length", 1, |call| builtin(call, "json_array_length", Document)),
    function(c"json_array_length", 2, |call| builtin(call, "json_array_length", Document)),
    function(c"json_error_position", 1, |call| builtin(call, "json_error_position", Document)),
    function(c"json_insert", -1, |call| builtin(call, "json_insert", Changes)),
    function(c"jsonb_insert", -1, |call| builtin(call, "json_insert", Changes)),
    function(c"json_object", -1, |call| builtin(call, "json_object", Members)),
    function(c"jsonb_object", -1, |call| builtin(call, "json_object", Members)),
    function(c"json_pretty", 1, |call| builtin(call, "json_pretty", Document)),
    function(c"json_pretty", 2, |call| builtin(call, "json_pretty", Document)),
    function(c"json_quote", 1, |call| builtin(call, "json_quote", Values)),
    function(c"json_remove", -1, |call| builtin(call, "json_remove", Document)),
    function(c"jsonb_remove", -1, |call| builtin(call, "json_remove", Document)),
    function(c"json_replace", -1, |call| builtin(call, "json_replace", Changes)),
    function(c"jsonb_replace", -1, |call| builtin(call, "json_replace", Changes)),
    function(c"json_set", -1, |call| builtin(call, "json_set", Changes)),
    function(c"jsonb_set", -1, |call| builtin(call, "json_set", Changes)),
    function(c"kimberlite_document", 1, document),
    function(c"kimberlite_elements", 1, elements),
    function(c"kimberlite_elements", 2, elements),
    function(c"kimberlite_value", 1, value),
];

/// The bytes of an argument as text, also those of a blob. `None` for NULL, or if memory ran out.
fn text_of<'a>(call: &FunctionCall<'a>, number: usize) -> Option<&'a [u8]> {
    match call.kind(number) {
        ffi::SQLITE_NULL => None,
        ffi::SQLITE_BLOB => Some(call.blob(number)),
        _ => call.text(number),
    }
}

/// The result for a text that is not JSON.
pub(super) fn malformed(call: &FunctionCall<'_>) -> FunctionResult {
    if call.state().has_read_events() {
        FunctionResult::Null
    } else {
        FunctionResult::refused("malformed JSON")
    }
}

fn no_json_value() -> FunctionResult {
    FunctionResult::refused("JSON cannot hold bytes that are not JSON themselves")
}

/// Calls SQLite's own function, with bytes as text.
fn builtin(call: &FunctionCall<'_>, name: &str, kinds: Arguments) -> FunctionResult {
    let mut arguments = Vec::with_capacity(call.values.len());
    for at in 0..call.values.len() {
        let is_value = match kinds {
            Document => false,
            Changes => at > 0 && at % 2 == 0,
            Values => true,
            Members => at % 2 == 1,
        };
        let is_document = at == 0 && matches!(kinds, Document | Changes);
        arguments.push(match call.kind(at) {
            ffi::SQLITE_BLOB if is_value => BuiltinArgument::Json(call.blob(at)),
            ffi::SQLITE_BLOB if is_document => BuiltinArgument::Text(call.blob(at)),
            ffi::SQLITE_TEXT if is_value && call.subtype(at) == JSON_SUBTYPE => {
                match call.text(at) {
                    Some(text) => BuiltinArgument::Json(text),
                    None => return FunctionResult::NoMemory,
                }
            }
            _ => BuiltinArgument::Value(call.values[at]),
        });
    }
    // SAFETY: SQLite has called back, and the arguments are made of its values.
    unsafe {
        call_builtin(call, name, &arguments, || match kinds {
            Document => malformed(call),
            // Either the document or a value is not JSON.
            Changes if text_of(call, 0).is_some_and(|text| !scan::is_strict(text)) => {
                malformed(call)
            }
            _ => no_json_value(),
        })
    }
}

/// Calls SQLite's own function with a text as the document, and the other arguments as they are.
fn builtin_of_text(call: &FunctionCall<'_>, name: &str, text: &[u8]) -> FunctionResult {
    let others = call.values[1..].iter().map(|value| BuiltinArgument::Value(*value));
    let arguments: Vec<BuiltinArgument<'_>> =
        std::iter::once(BuiltinArgument::Text(text)).chain(others).collect();
    // SAFETY: SQLite has called back, and the arguments are made of its values.
    unsafe { call_builtin(call, name, &arguments, || malformed(call)) }
}

/// The steps of a constant path, kept with the call.
struct CachedSteps(Option<Vec<PathStep>>);

unsafe extern "C" fn drop_steps(steps: *mut c_void) {
    // SAFETY: it is the box that `with_steps` handed over, and SQLite drops it once.
    drop(unsafe { Box::from_raw(steps.cast::<CachedSteps>()) });
}

/// Passes the second argument on as steps. A constant one is parsed once.
fn with_steps<R>(
    call: &FunctionCall<'_>,
    parse: impl FnOnce(&[u8], c_int) -> Option<Vec<PathStep>>,
    work: impl FnOnce(Option<&[PathStep]>) -> R,
) -> R {
    // SAFETY: the context is that of this call, and what it holds for the argument are steps.
    let cached =
        unsafe { ffi::sqlite3_get_auxdata(call.context, 1).cast::<CachedSteps>().as_ref() };
    if let Some(steps) = cached {
        return work(steps.0.as_deref());
    }
    let kind = call.kind(1);
    let steps = CachedSteps(call.text(1).and_then(|path| parse(path, kind)));
    let result = work(steps.0.as_deref());
    let steps = Box::into_raw(Box::new(steps));
    // SAFETY: SQLite owns the box from here on and drops it, perhaps at once.
    unsafe { ffi::sqlite3_set_auxdata(call.context, 1, steps.cast(), Some(drop_steps)) };
    result
}

/// Returns the value at a path of the document, or what SQLite's own function returns for a
/// document or path that only SQLite reads.
fn look_up(
    call: &FunctionCall<'_>,
    name: &str,
    parse: impl FnOnce(&[u8], c_int) -> Option<Vec<PathStep>>,
    return_found: impl FnOnce(&[u8]) -> FunctionResult,
) -> FunctionResult {
    if call.kind(0) == ffi::SQLITE_NULL || call.kind(1) == ffi::SQLITE_NULL {
        return FunctionResult::Null;
    }
    let Some(text) = text_of(call, 0) else { return FunctionResult::NoMemory };
    let found = with_steps(call, parse, |steps| steps.and_then(|steps| scan::find(text, steps)));
    match found {
        Some(Some(range)) => return_found(&text[range]),
        Some(None) => FunctionResult::Null,
        None => builtin_of_text(call, name, text),
    }
}

fn extract(call: &FunctionCall<'_>) -> FunctionResult {
    match call.values.len() {
        0 | 1 => FunctionResult::Null,
        2 => look_up(
            call,
            "json_extract",
            |path, _| path::parse(path),
            |value| return_value(call, value, ValueFormat::SqlOrJson),
        ),
        _ => builtin(call, "json_extract", Document),
    }
}

fn type_of(call: &FunctionCall<'_>) -> FunctionResult {
    let return_type = |value: &[u8]| call.return_text(type_name(value));
    if call.values.len() == 2 {
        return look_up(call, "json_type", |path, _| path::parse(path), return_type);
    }
    match text_of(call, 0) {
        None => FunctionResult::Null,
        Some(text) if scan::is_strict(text) => return_type(&text[scan::space(text, 0)..]),
        Some(text) => builtin_of_text(call, "json_type", text),
    }
}

/// The type of a value by its first byte, and for numbers by the others.
fn type_name(value: &[u8]) -> &'static [u8] {
    match value.first() {
        Some(b'{') => b"object",
        Some(b'[') => b"array",
        Some(b'"') => b"text",
        Some(b't') => b"true",
        Some(b'f') => b"false",
        Some(b'n') => b"null",
        _ if is_real(value) => b"real",
        _ => b"integer",
    }
}

fn valid(call: &FunctionCall<'_>) -> FunctionResult {
    match text_of(call, 0) {
        None => FunctionResult::Null,
        Some(text) if call.values.len() == 1 && scan::is_strict(text) => FunctionResult::Integer(1),
        Some(text) if memchr::memchr(0, text).is_some() => FunctionResult::Integer(0),
        Some(text) => builtin_of_text(call, "json_valid", text),
    }
}

/// The argument of `json_tree`, which has no rows for a text that is not JSON. Integers that SQL
/// does not hold become strings, as `->>` returns them.
fn document(call: &FunctionCall<'_>) -> FunctionResult {
    match text_of(call, 0) {
        None => FunctionResult::Null,
        Some(text) if scan::is_strict(text) => quoted(call, text, 0..text.len(), usize::MAX),
        Some(text) => call_builtin_json(call, text),
    }
}

/// The same for `json_each`, whose second argument may be a path. Only the elements that it returns
/// change, so that objects among them stay as they are in the event.
fn elements(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(text) = text_of(call, 0) else { return FunctionResult::Null };
    let found = match call.values.len() {
        1 => scan::find(text, &[]),
        _ => with_steps(call, |path, _| path::parse(path), |steps| scan::find(text, steps?)),
    };
    match found {
        Some(Some(range)) => quoted(call, text, range, 1),
        Some(None) => call.return_text(text),
        None => call_builtin_json(call, text),
    }
}

fn quoted(
    call: &FunctionCall<'_>,
    text: &[u8],
    range: Range<usize>,
    depth: usize,
) -> FunctionResult {
    if !long_integers::may_have_some(&text[range.clone()]) {
        return call.return_text(text);
    }
    let max_bytes = long_integers::quoted_bytes(text.len());
    call.return_written_text(max_bytes, |out| long_integers::quote(text, range, depth, out))
}

/// A text as strict JSON, if SQLite reads it.
fn call_builtin_json(call: &FunctionCall<'_>, text: &[u8]) -> FunctionResult {
    // SAFETY: SQLite has called back.
    unsafe { call_builtin(call, "json", &[BuiltinArgument::Text(text)], || malformed(call)) }
}

/// A value for `json_group_array` and `json_group_object`: bytes as JSON, all else as it is.
fn value(call: &FunctionCall<'_>) -> FunctionResult {
    if call.kind(0) != ffi::SQLITE_BLOB {
        let result = call.return_argument(0);
        if call.subtype(0) == JSON_SUBTYPE {
            call.set_subtype(JSON_SUBTYPE);
        }
        return result;
    }
    let text = call.blob(0);
    if scan::is_strict(text) {
        return return_value(call, text, ValueFormat::Json);
    }
    // SAFETY: SQLite has called back.
    unsafe { call_builtin(call, "json", &[BuiltinArgument::Text(text)], no_json_value) }
}
