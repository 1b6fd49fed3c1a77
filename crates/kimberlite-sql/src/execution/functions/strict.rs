//! The rule for values whose type only a row can show: a string becomes a number, a time or a
//! boolean only if all of it spells one. The front end wraps such operands in these functions.

use kimberlite_value::{Scalar, TimeError, boolean, parse_stored_duration};

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::{not_a_time, time_value};
use crate::interface::PrintedAs;

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
    function(c"kimberlite_numeric", -1, |call| numeric(call, call.values.len() > 1)),
    function(c"kimberlite_printed", 5, printed),
    function(c"kimberlite_dated", 1, dated),
    function(c"kimberlite_boolean", 1, to_boolean),
    function(c"try_number", 1, |call| match time_value(call, 0).and_then(number_in) {
        Some(Scalar::Integer(number)) => FunctionResult::Integer(number),
        Some(Scalar::Real(number)) => call.return_real(number),
        _ => FunctionResult::Null,
    }),
    function(c"parse_duration", 1, duration),
    function(c"parse_duration", 2, duration),
];

const NOT_A_NUMBER: &str = "a string that is not a number is used as a number (write \
    try_number(x) to ignore such strings, replace(x, '$', '') to remove other characters, \
    parse_duration(x) for a duration, or julianday(x) for a date)";
pub(super) const TOO_LARGE: &str =
    "a number is too large for an integer (write decimal(x, 38, 0), or use it as a real)";

/// The number that a value is or spells. A string that overflows a real spells none.
#[inline]
pub(super) fn number_in(value: Scalar<'_>) -> Option<Scalar<'static>> {
    match (value, value.number()?) {
        (Scalar::Text(_), Scalar::Real(number)) if number.is_infinite() => None,
        (_, number) => Some(number),
    }
}

#[cold]
pub(super) fn not_a_number(value: Scalar<'_>) -> FunctionResult {
    FunctionResult::rejected(NOT_A_NUMBER, value)
}

/// Returns the first argument in a form that SQLite reads as the number that it spells. If it
/// `becomes_integer`, that number must be within the range of integers.
#[inline]
fn numeric(call: &FunctionCall<'_>, becomes_integer: bool) -> FunctionResult {
    let Some(value) = time_value(call, 0) else { return FunctionResult::Null };
    match (number_in(value), value) {
        (None, _) => not_a_number(value),
        (_, Scalar::Integer(number)) => FunctionResult::Integer(number),
        (Some(Scalar::Real(number)), _) if becomes_integer && number.abs() >= i64::MAX as f64 => {
            FunctionResult::rejected(TOO_LARGE, value)
        }
        (_, Scalar::Real(number)) => call.return_real(number),
        // Where SQLite needs an integer, it stops reading at the exponent.
        (Some(Scalar::Real(number)), Scalar::Text(text))
            if text.iter().any(|byte| b"eE".contains(byte)) =>
        {
            call.return_real(number)
        }
        _ => call.return_argument(0),
    }
}

/// `kimberlite_printed(number, string, format, index, is_decimal)` returns the form of a value that
/// a format of `printf` needs for its argument at that index.
fn printed(call: &FunctionCall<'_>) -> FunctionResult {
    let format = call.text(2).unwrap_or_default();
    match PrintedAs::all_in(format).nth(call.integer(3) as usize) {
        None | Some(PrintedAs::String) => call.return_argument(1),
        Some(PrintedAs::Real) if call.integer(4) == 1 => FunctionResult::refused(
            "a decimal would be rounded as a real by printf (use %s with round(x, 2))",
        ),
        Some(conversion) => numeric(call, conversion == PrintedAs::Integer),
    }
}

/// Returns the argument of a date function, unless it is a number whose unit would be a guess. The
/// function itself rejects the strings that are no times, so that they are parsed only once.
fn dated(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = time_value(call, 0) else { return FunctionResult::Null };
    let Some(number) = value.number() else { return call.return_argument(0) };
    match value.certain_time() {
        Err(error) => not_a_time(value, error),
        // SQLite would take 0 for a Julian day.
        Ok(_) if number.compare(Scalar::Integer(0)).is_eq() => not_a_time(value, TimeError::Unit),
        Ok(_) => call.return_argument(0),
    }
}

/// The operand of `CAST(x AS BOOLEAN)`: 1 or 0 for a word such as `true`, or else a number.
fn to_boolean(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = time_value(call, 0) else { return FunctionResult::Null };
    match (number_in(value), boolean(value)) {
        (Some(_), _) => call.return_argument(0),
        (None, Some(flag)) => FunctionResult::Integer(flag.into()),
        (None, None) => FunctionResult::rejected(
            "a string that is not a boolean is cast to one (compare it with = or IN)",
            value,
        ),
    }
}

/// `parse_duration(x, unit)` returns seconds. Codecs differ in the unit of a number.
fn duration(call: &FunctionCall<'_>) -> FunctionResult {
    let per_second = match (call.values.len() > 1).then(|| call.text(1)) {
        None => None,
        Some(Some(b"s")) => Some(1.0),
        Some(Some(b"ms")) => Some(1e3),
        Some(Some(b"us")) => Some(1e6),
        Some(Some(b"ns")) => Some(1e9),
        Some(_) => {
            return FunctionResult::refused(
                "the unit of parse_duration is 's', 'ms', 'us' or 'ns'",
            );
        }
    };
    let Some(value) = time_value(call, 0) else { return FunctionResult::Null };
    if let Scalar::Text(text) = value
        && let Some(seconds) = duration_seconds(text)
    {
        return call.return_real(seconds);
    }
    let count = match number_in(value) {
        Some(Scalar::Integer(count)) => count as f64,
        Some(Scalar::Real(count)) => count,
        _ => {
            let why = "a value is not a duration such as PT5M or 00:05:00 (ignore a placeholder \
                with nullif(x, ''))";
            return FunctionResult::rejected(why, value);
        }
    };
    let why = "the unit of a duration that is stored as a number is unknown (write \
        parse_duration(x, 'ns') with 's', 'ms', 'us' or 'ns')";
    per_second.map_or_else(
        || FunctionResult::rejected(why, value),
        |per_second| call.return_real(count / per_second),
    )
}

/// The seconds of a duration that a codec has stored as a string or an object.
pub(super) fn duration_seconds(text: &[u8]) -> Option<f64> {
    let nanos = match text.first()? {
        b'{' => serde_nanos(text)?,
        b'P' | b'-' | b'0'..=b'9' => parse_stored_duration(str::from_utf8(text).ok()?)?,
        _ => return None,
    };
    Some(nanos as f64 / 1e9)
}

/// Reads Rust's `{"secs": 300, "nanos": 0}`.
fn serde_nanos(text: &[u8]) -> Option<i128> {
    serde_json::from_slice::<std::time::Duration>(text).ok()?.as_nanos().try_into().ok()
}
