//! The functions that generated comparisons call. Users' statements cannot name them.

use kimberlite_value::{
    ColumnType, Converted, Notation, Scalar, TimeError, TimeForm, TimePrecision,
};
use kimberlite_wire::{Error, ErrorCode};
use rusqlite::ffi;

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use crate::execution::field_keys::wanted_keys;
use crate::execution::running::extend_key;

pub(super) const FUNCTIONS: [FunctionDefinition; 15] = [
    // Returns 0 if the values are equal.
    function(c"kimberlite_order", -1, |call| {
        integer(scalar(call, 0).zip(scalar(call, 1)).map(|(a, b)| !are_equal(call, a, b)))
    }),
    function(c"kimberlite_ordinal", 1, |call| match scalar(call, 0) {
        Some(text @ Scalar::Text(_)) if text.number().is_none() => FunctionResult::refused(
            "an enum or duration parameter meets a string, such as a name, where a number is \
             needed (test it with = or IN)",
        ),
        _ => call.return_argument(0),
    }),
    function(c"kimberlite_certain", 1, certain),
    function(c"kimberlite_midnight", 2, midnight),
    function(c"kimberlite_is", -1, |call| match (scalar(call, 0), scalar(call, 1)) {
        (Some(a), Some(b)) => integer(Some(are_equal(call, a, b))),
        (a, b) => integer(Some(a == b)),
    }),
    // Returns NULL if both arguments are the same number, even if one is a string such as '-999'.
    function(c"kimberlite_unless", 2, |call| match scalar(call, 0).zip(scalar(call, 1)) {
        Some((a, b)) if a.number().is_some() && a.compare(b).is_eq() => FunctionResult::Null,
        _ => call.return_argument(0),
    }),
    function(c"kimberlite_key", -1, |call| {
        integer(
            (0..call.values.len())
                .try_fold(0, |key, at| Some(extend_key(key, Some(scalar(call, at)?)))),
        )
    }),
    // Tables use these as hints; see `tables::field_probe` and `tables::grouped_scan`.
    function(c"kimberlite_seek", 2, |_| FunctionResult::Integer(1)),
    function(c"kimberlite_group", 2, |_| FunctionResult::Integer(1)),
    function(c"kimberlite_field_keys", 2, |call| {
        let keys = wanted_keys(scalar(call, 0), call.integer(1) == 1);
        call.return_text(Vec::from_iter(keys.map(|key| key.to_string())).join(",").as_bytes())
    }),
    function(c"kimberlite_collate", 2, collate),
    function(c"kimberlite_not_date", 2, not_date),
    function(c"kimberlite_time", -1, time),
    function(c"kimberlite_in", -1, |call| is_in_set(call, true)),
    function(c"kimberlite_has", -1, |call| is_in_set(call, false)),
];

/// These have side effects, so SQLite must neither skip nor move their calls.
pub(super) const STATEFUL_FUNCTIONS: [FunctionDefinition; 3] = [
    function(c"kimberlite_add", -1, |call| {
        let (state, row) = (call.state(), (1..call.values.len()).map(|at| scalar(call, at)));
        match state.sets().insert(call.integer(0), row, &state.account, || state.temporary_file()) {
            Ok(true) => FunctionResult::Null,
            Ok(false) => FunctionResult::Failed(state.memory_exceeded()),
            Err(error) => FunctionResult::Failed(error),
        }
    }),
    function(c"kimberlite_set", 2, |call| {
        let state = call.state();
        let finished = state.sets().finish(call.integer(0), &state.account, &|| check(call));
        finished.map_or_else(FunctionResult::Failed, |()| call.return_argument(0))
    }),
    function(c"kimberlite_fail", 1, |call| {
        let detail = String::from_utf8_lossy(call.text(0).unwrap_or_default());
        FunctionResult::Failed(Error::new(ErrorCode::QuerySyntax, detail))
    }),
];

/// These let a row pass a condition that fails for it; see `planner::guards`.
pub(super) const TRIAL_FUNCTIONS: [FunctionDefinition; 3] = [
    function(c"kimberlite_try", -1, |call| {
        call.state().trials.start();
        FunctionResult::Null
    }),
    function(c"kimberlite_tried", 2, |call| {
        integer(Some(call.state().trials.finish() || call.integer(1) == 1))
    }),
    function(c"kimberlite_has_failed", 0, |call| integer(Some(call.state().trials.has_failed()))),
];

#[inline]
pub(super) fn scalar<'a>(call: &FunctionCall<'a>, at: usize) -> Option<Scalar<'a>> {
    Some(match call.kind(at) {
        ffi::SQLITE_INTEGER => Scalar::Integer(call.integer(at)),
        ffi::SQLITE_FLOAT => Scalar::Real(call.real(at)),
        ffi::SQLITE_TEXT => Scalar::Text(call.text(at)?),
        ffi::SQLITE_BLOB => Scalar::Bytes(call.blob(at)),
        _ => return None,
    })
}

/// Reads a table's operand like a function's argument.
///
/// # Safety
/// The values are valid for as long as they are borrowed.
#[inline]
pub(crate) unsafe fn operand_scalar(
    values: &[*mut ffi::sqlite3_value],
    at: usize,
) -> Option<Scalar<'_>> {
    // Reading arguments does not use the context.
    scalar(&FunctionCall { context: std::ptr::null_mut(), values }, at)
}

/// Equality by value. A third argument of the call says that 1 and 0 are not booleans.
#[inline]
fn are_equal(call: &FunctionCall<'_>, a: Scalar<'_>, b: Scalar<'_>) -> bool {
    if call.values.len() > 2 { a.compare(b).is_eq() } else { a.equals_with_booleans(b) }
}

fn integer(value: Option<impl Into<i64>>) -> FunctionResult {
    value.map_or(FunctionResult::Null, |value| FunctionResult::Integer(value.into()))
}

/// Takes a row's fields and then the set's number. Telling NULL from false may take a scan.
fn is_in_set(call: &FunctionCall<'_>, may_be_null: bool) -> FunctionResult {
    let last = call.values.len() - 1;
    let row = (0..last).map(|at| scalar(call, at));
    let found = call.state().sets().contains(call.integer(last), row, may_be_null, &|| check(call));
    found.map_or_else(FunctionResult::Failed, integer)
}

/// Stops a query that may not continue. The reason that its state has noted takes precedence.
pub(super) fn check(call: &FunctionCall<'_>) -> Result<(), Error> {
    let cancelled = || Error::new(ErrorCode::Cancelled, "the query was cancelled");
    call.may_continue().then_some(()).ok_or_else(cancelled)
}

/// Returns the first argument, but fails for a date string unless the second is a year or NULL.
fn not_date(call: &FunctionCall<'_>) -> FunctionResult {
    if let Some(Scalar::Text(text)) = scalar(call, 0)
        && Scalar::Text(text).number().is_none()
        && Scalar::Text(text).time().is_ok_and(|time| time.precision >= TimePrecision::Day)
        && scalar(call, 1).is_some_and(|other| other.time_form() != TimeForm::DateDigits)
    {
        return FunctionResult::refused(
            "a date string is used as a number (write x > '2026-01-31', date(x, '-7 days') or \
             julianday(a) - julianday(b))",
        );
    }
    call.return_argument(0)
}

/// Removes from a string what the collation NOCASE or RTRIM ignores.
fn collate(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(Scalar::Text(text)) = scalar(call, 0) else { return call.return_argument(0) };
    if call.text(1) == Some(b"NOCASE") {
        return call.return_text(&text.to_ascii_lowercase());
    }
    call.return_text(&text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |at| at + 1)])
}

const NOT_A_TIME: &str = "a string that is not a valid time is used as a time (ignore a \
    placeholder with nullif(x, ''), or all such strings with a view's column of the type \
    \"timestamp or null\")";

#[cold]
pub(super) fn not_a_time(value: Scalar<'_>, error: TimeError) -> FunctionResult {
    FunctionResult::rejected(error.advice().unwrap_or(NOT_A_TIME), value)
}

/// An argument that should be a time. An event's `data` counts as a string.
pub(super) fn time_value<'a>(call: &FunctionCall<'a>, at: usize) -> Option<Scalar<'a>> {
    scalar(call, at)
        .map(|value| if let Scalar::Bytes(text) = value { Scalar::Text(text) } else { value })
}

/// Returns its argument, but fails for an ambiguous time, which may equal a date. Numbers count
/// only if they are multiples of 1,000, so that a search of all fields passes identifiers.
fn certain(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = scalar(call, 0) else { return FunctionResult::Null };
    match value.number().unwrap_or(value).time() {
        Err(TimeError::Unit) if call.integer(0) % 1_000 != 0 => call.return_argument(0),
        Err(error) if error != TimeError::NotATime => not_a_time(value, error),
        _ => call.return_argument(0),
    }
}

/// `kimberlite_midnight(value, '00:00 +01:00')` adds that time to a date, and keeps other values.
fn midnight(call: &FunctionCall<'_>) -> FunctionResult {
    if let Some((value, clock)) = scalar(call, 0).zip(call.text(1))
        && value.time().is_ok_and(|time| time.precision == TimePrecision::Day)
        && let Converted::Date(day) = ColumnType::Date.convert(value, &Notation::default())
    {
        return call.return_text(&[day.as_bytes(), b" ", clock].concat());
    }
    call.return_argument(0)
}

/// `kimberlite_time(value, unit_ns)` converts to Unix time in that unit. With a third argument,
/// which a test for equality passes, a string that is no time becomes NULL.
fn time(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = time_value(call, 0) else { return FunctionResult::Null };
    let unit_ns = i128::from(call.integer(1));
    let is_equality = call.values.len() > 2;
    // These are within days of 1970 in any unit, so they have that of the column.
    let is_small = value.number() == Some(value) && call.real(0).abs() < 1e6;
    let time =
        match (value, if is_small || is_equality { value.time() } else { value.certain_time() }) {
            // A counter may be meant as seconds.
            (Scalar::Integer(_) | Scalar::Real(_), Ok(time))
                if time.precision < TimePrecision::Day =>
            {
                return not_a_time(value, TimeError::DigitsOrUnix);
            }
            (_, Ok(time)) => time.nanos.div_euclid(unit_ns),
            (_, Err(TimeError::NotATime)) if is_equality => return FunctionResult::Null,
            (_, Err(error)) => return not_a_time(value, error),
        };
    match value.number() {
        Some(Scalar::Real(number)) if (number - time as f64).abs() < 1.0 => {
            call.return_real(number)
        }
        Some(Scalar::Integer(small)) if is_small => FunctionResult::Integer(small),
        // The nanoseconds of the year 9999 exceed an integer.
        _ => i64::try_from(time)
            .map_or_else(|_| call.return_real(time as f64), FunctionResult::Integer),
    }
}
