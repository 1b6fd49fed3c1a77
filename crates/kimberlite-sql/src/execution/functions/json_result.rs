//! Returns JSON values to SQLite, as the result of a function or the value of a column.

use kimberlite_wire::{Error, ErrorCode};
use rusqlite::ffi;

use super::builtins::{BuiltinArgument, JSON_SUBTYPE, WRITTEN, call_builtin};
use super::call::{FunctionCall, FunctionResult};
use super::lookups::return_field;
use crate::execution::json::scan::{self, is_real};
use crate::execution::json::{FoundValue, PathColumn};
use crate::execution::running::Field;

/// How a JSON value is returned.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ValueFormat {
    /// As JSON.
    Json,
    /// As a SQL value; objects and arrays as JSON, which an outer function recognises as such.
    SqlOrJson,
    /// As a SQL value; objects and arrays as texts.
    Sql,
    /// The same, but a real or a boolean as a blob with its JSON text.
    Written,
}

/// Returns a value of strict JSON.
pub(super) fn return_value(
    call: &FunctionCall<'_>,
    value: &[u8],
    format: ValueFormat,
) -> FunctionResult {
    let is_container = matches!(value.first(), Some(b'{' | b'['));
    if format == ValueFormat::Json || is_container {
        let result = call.return_written_text(value.len(), |out| scan::compact(value, out));
        if matches!(format, ValueFormat::Json | ValueFormat::SqlOrJson)
            && matches!(result, FunctionResult::Set)
        {
            call.set_subtype(JSON_SUBTYPE);
        }
        return result;
    }
    match value.first() {
        Some(b'"') => return_string(call, value),
        Some(b't' | b'f') if format == ValueFormat::Written => call.return_blob(value),
        Some(b't') => FunctionResult::Integer(1),
        Some(b'f') => FunctionResult::Integer(0),
        Some(b'n') | None => FunctionResult::Null,
        _ if format == ValueFormat::Written && is_real(value) => call.return_blob(value),
        _ => return_number(call, value),
    }
}

fn return_string(call: &FunctionCall<'_>, value: &[u8]) -> FunctionResult {
    let inner = &value[1..value.len() - 1];
    if memchr::memchr(b'\\', inner).is_none() {
        return call.return_text(inner);
    }
    match call.return_written_text(inner.len(), |out| scan::unescape(inner, out)) {
        // Half a surrogate pair or a NUL, which SQLite reads in its own way.
        FunctionResult::Null => {
            let path: &[u8] = b"$";
            let arguments = [BuiltinArgument::Text(value), BuiltinArgument::Text(path)];
            // SAFETY: SQLite has called back.
            unsafe { call_builtin(call, "->>", &arguments, || FunctionResult::Null) }
        }
        result => result,
    }
}

/// Returns a number. An integer that does not fit into 64 bits is returned as its text: as a real
/// it would equal its neighbours.
fn return_number(call: &FunctionCall<'_>, number: &[u8]) -> FunctionResult {
    if number.len() < 19 && number.iter().all(u8::is_ascii_digit) {
        return FunctionResult::Integer(
            number.iter().fold(0, |n, digit| n * 10 + i64::from(digit - b'0')),
        );
    }
    let Ok(text) = std::str::from_utf8(number) else { return FunctionResult::Null };
    if is_real(number) {
        return call.return_real(text.parse().unwrap_or(f64::NAN));
    }
    match text.parse() {
        Ok(integer) => FunctionResult::Integer(integer),
        Err(_) => call.return_text(number),
    }
}

/// Returns what was found as the column's value. In an event that is not strict JSON, SQLite
/// looks for it.
///
/// # Safety
/// SQLite asks for a column of a row with this context.
pub(crate) unsafe fn return_path_column(
    column: &PathColumn,
    context: *mut ffi::sqlite3_context,
    text: &[u8],
    found: Option<FoundValue>,
) -> Result<(), Error> {
    let call = FunctionCall { context, values: &[] };
    let (format, name) =
        if column.is_written { (ValueFormat::Written, WRITTEN) } else { (ValueFormat::Sql, "->>") };
    let result = match found {
        Some(Some(range)) => return_value(&call, &text[range], format),
        Some(None) => FunctionResult::Null,
        None => {
            let arguments = [BuiltinArgument::Text(text), BuiltinArgument::Text(column.path())];
            // SAFETY: see above.
            unsafe { call_builtin(&call, name, &arguments, || FunctionResult::Null) }
        }
    };
    // SAFETY: see above.
    unsafe { finish_column(context, result) }
}

/// Returns a lookup's field as the column's value.
///
/// # Safety
/// As for [`return_path_column`].
pub(crate) unsafe fn return_field_column(
    field: Field<'_>,
    context: *mut ffi::sqlite3_context,
) -> Result<(), Error> {
    // SAFETY: see above.
    unsafe { finish_column(context, return_field(&FunctionCall { context, values: &[] }, field)) }
}

/// # Safety
/// As for [`return_path_column`].
#[inline(always)]
unsafe fn finish_column(
    context: *mut ffi::sqlite3_context,
    result: FunctionResult,
) -> Result<(), Error> {
    // SAFETY: see above.
    unsafe {
        match result {
            FunctionResult::Set => {}
            FunctionResult::Null => ffi::sqlite3_result_null(context),
            FunctionResult::Integer(value) => ffi::sqlite3_result_int64(context, value),
            FunctionResult::NoMemory => ffi::sqlite3_result_error_nomem(context),
            FunctionResult::Failed(error) => return Err(error),
            FunctionResult::Rejected(why, _) => {
                return Err(Error::new(ErrorCode::QueryExecution, why));
            }
            FunctionResult::Interrupted => {
                return Err(Error::new(ErrorCode::Cancelled, "the query was cancelled"));
            }
        }
    }
    Ok(())
}
