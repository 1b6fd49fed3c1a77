//! Comparisons of values with different types.
//!
//! SQLite orders a text and a number by their types alone. In the comparisons that
//! [`crate::sql::rewrite`] puts in place of a statement's, a number and a text that reads as a
//! number are compared as numbers, and the forms in which events hold a time as times.

use std::cmp::Ordering;
use std::str::FromStr;

use rusqlite::ffi;

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use crate::sql::values::{ParsedTime, TimeForm, number_of};

/// The functions that rewritten comparisons call.
pub(super) const FUNCTIONS: [FunctionDefinition; 3] = [
    function(c"kimberlite_order", 2, order),
    function(c"kimberlite_between", 3, between),
    function(c"kimberlite_number", 1, number),
];

fn integer_of<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// A value in a comparison, other than NULL.
#[derive(Clone, Copy)]
enum ComparedValue<'a> {
    Integer(i64),
    Real(f64),
    Text(&'a [u8]),
    Bytes(&'a [u8]),
}

impl<'a> ComparedValue<'a> {
    fn of(call: &FunctionCall<'a>, number: usize) -> Option<ComparedValue<'a>> {
        Some(match call.kind(number) {
            ffi::SQLITE_INTEGER => ComparedValue::Integer(call.integer(number)),
            ffi::SQLITE_FLOAT => ComparedValue::Real(call.real(number)),
            ffi::SQLITE_TEXT => ComparedValue::Text(call.text(number)?),
            ffi::SQLITE_BLOB => ComparedValue::Bytes(call.blob(number)),
            _ => return None,
        })
    }

    fn integer(self) -> Option<i64> {
        match self {
            ComparedValue::Integer(value) => Some(value),
            ComparedValue::Text(text) => integer_of(text),
            _ => None,
        }
    }

    fn real(self) -> Option<f64> {
        match self {
            ComparedValue::Integer(value) => Some(value as f64),
            ComparedValue::Real(value) => Some(value),
            ComparedValue::Text(text) => number_of(text),
            ComparedValue::Bytes(_) => None,
        }
    }

    /// A time with hours in nanoseconds since 1970; of a number, in the unit that its size implies.
    fn nanos(self) -> Option<i128> {
        match self {
            ComparedValue::Text(text) => {
                ParsedTime::parse(text).filter(|time| !time.is_day).map(|time| time.nanos)
            }
            ComparedValue::Integer(number) => {
                let unit_ns = TimeForm::of(number as f64).unit_ns()?;
                Some(i128::from(number) * i128::from(unit_ns))
            }
            ComparedValue::Real(number) => {
                // A real holds a recent time to the microsecond.
                let unit_ns = TimeForm::of(number).unit_ns()?;
                Some((number * (unit_ns as f64 / 1e3)).round() as i128 * 1_000)
            }
            ComparedValue::Bytes(_) => None,
        }
    }

    /// The order of its type: numbers, texts, bytes.
    fn type_order(self) -> u8 {
        match self {
            ComparedValue::Integer(_) | ComparedValue::Real(_) => 0,
            ComparedValue::Text(_) => 1,
            ComparedValue::Bytes(_) => 2,
        }
    }
}

/// Compares two texts by their bytes, but two integers by their size if 64 bits do not hold both:
/// in an event they may have been numbers.
fn compare_texts(left: &[u8], right: &[u8]) -> Ordering {
    const FEWEST_DIGITS: usize = 19;
    if left.len().max(right.len()) >= FEWEST_DIGITS
        && let (Some(a), Some(b)) = (integer_of::<i128>(left), integer_of::<i128>(right))
        && (i64::try_from(a).is_err() || i64::try_from(b).is_err())
    {
        return a.cmp(&b).then(left.cmp(right));
    }
    left.cmp(right)
}

/// Compares two times as such if one is a text, texts with texts and bytes with bytes as such, what
/// reads as a number by its size, and all else by type.
fn compare(left: ComparedValue<'_>, right: ComparedValue<'_>) -> Ordering {
    use ComparedValue::{Bytes, Text};
    let is_text = |value: ComparedValue<'_>| matches!(value, Text(text) if text.contains(&b':'));
    if (is_text(left) || is_text(right))
        && let (Some(left), Some(right)) = (left.nanos(), right.nanos())
    {
        return left.cmp(&right);
    }
    match (left, right) {
        (Text(left), Text(right)) => return compare_texts(left, right),
        (Bytes(left), Bytes(right)) => return left.cmp(right),
        _ => {}
    }
    if let (Some(left), Some(right)) = (left.integer(), right.integer()) {
        return left.cmp(&right);
    }
    match (left.real(), right.real()) {
        (Some(left), Some(right)) => left.partial_cmp(&right).unwrap_or(Ordering::Equal),
        _ => left.type_order().cmp(&right.type_order()),
    }
}

fn order(call: &FunctionCall<'_>) -> FunctionResult {
    match (ComparedValue::of(call, 0), ComparedValue::of(call, 1)) {
        (Some(left), Some(right)) => FunctionResult::Integer(compare(left, right) as i64),
        _ => FunctionResult::Null,
    }
}

fn between(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = ComparedValue::of(call, 0) else { return FunctionResult::Null };
    let above = ComparedValue::of(call, 1).map(|low| compare(value, low).is_ge());
    let below = ComparedValue::of(call, 2).map(|high| compare(value, high).is_le());
    match (above, below) {
        (Some(false), _) | (_, Some(false)) => FunctionResult::Integer(0),
        (Some(true), Some(true)) => FunctionResult::Integer(1),
        _ => FunctionResult::Null,
    }
}

/// The number that a text reads as; any other value as it is, and so is an integer that 64 bits do
/// not hold.
fn number(call: &FunctionCall<'_>) -> FunctionResult {
    if let Some(ComparedValue::Text(text)) = ComparedValue::of(call, 0) {
        if let Some(integer) = integer_of(text) {
            return FunctionResult::Integer(integer);
        }
        let is_integer = text.iter().all(u8::is_ascii_digit);
        if let Some(real) = number_of(text).filter(|_| !is_integer) {
            return call.return_real(real);
        }
    }
    call.return_argument(0)
}
