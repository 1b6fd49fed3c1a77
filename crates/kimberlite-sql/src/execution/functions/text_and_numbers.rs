//! The checks for a comparison of text with a number. Each returns its first argument, unless the
//! result would depend on whether the text is meant as a code or as the number that it spells.

use kimberlite_value::Scalar;

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::scalar;
use super::strict::{not_a_number, number_in};

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
    function(c"kimberlite_unmistaken", -1, unmistaken),
    function(c"kimberlite_in_order", 2, in_order),
    function(c"kimberlite_integral", 1, |call| match scalar(call, 0) {
        Some(real @ Scalar::Real(_)) => FunctionResult::rejected(UNKNOWN_DIGITS, real),
        _ => call.return_argument(0),
    }),
];

const UNKNOWN_DIGITS: &str = "text is tested for equality with a real whose written digits are \
    unknown (write try_number(x) to compare the text as a number, or use a string from the start, \
    such as '2.50' or CAST(data ->> 'code' AS TEXT))";
const OTHER_SPELLING: &str = "text spells a number in another way, as '01' does for 1 (write \
    try_number(x) to compare it as a number, or compare it with a string)";
const OTHER_ORDER: &str = "text has another order than the number that it spells (write \
    CAST(x AS NUMERIC) to compare it as a number, or compare it with a string)";

/// `kimberlite_unmistaken(text, written)` fails if the text has the value of a written number, but
/// other characters. Without the second argument, it fails for such a spelling of any integer.
fn unmistaken(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(Scalar::Text(text)) = scalar(call, 0) else { return call.return_argument(0) };
    let is_unclear = if call.values.len() > 1 {
        call.text(1).is_some_and(|written| respells(text, written))
    } else {
        respells_integer(text)
    };
    if is_unclear {
        return FunctionResult::rejected(OTHER_SPELLING, Scalar::Text(text));
    }
    call.return_argument(0)
}

fn respells(text: &[u8], written: &[u8]) -> bool {
    // Different integers beyond 64 bits can round to the same real.
    let is_integer = |digits: &[u8]| {
        matches!(digits, [b'1'..=b'9', ..]) && digits.iter().all(u8::is_ascii_digit)
    };
    if text == written || is_integer(text) && is_integer(written) {
        return false;
    }
    number_in(Scalar::Text(written))
        .is_some_and(|number| Scalar::Text(text).compare(number).is_eq())
}

fn respells_integer(text: &[u8]) -> bool {
    match number_in(Scalar::Text(text)) {
        Some(Scalar::Integer(number)) => number.to_string().as_bytes() != text,
        Some(Scalar::Real(number)) => number.fract() == 0.0 && number.abs() < i64::MAX as f64,
        _ => false,
    }
}

/// `kimberlite_in_order(text, other)` fails if `other` is a number, unless the text spells one
/// that has the same order with it as the two have as strings.
fn in_order(call: &FunctionCall<'_>) -> FunctionResult {
    let (Some(Scalar::Text(text)), Some(other @ (Scalar::Integer(_) | Scalar::Real(_)))) =
        (scalar(call, 0), scalar(call, 1))
    else {
        return call.return_argument(0);
    };
    let Some(number) = number_in(Scalar::Text(text)) else {
        return not_a_number(Scalar::Text(text));
    };
    if number.compare(other) != text.cmp(call.text(1).unwrap_or_default()) {
        return FunctionResult::rejected(OTHER_ORDER, Scalar::Text(text));
    }
    call.return_argument(0)
}
