//! The functions for the written form of a JSON value, in which a real or a boolean is a blob with
//! its JSON text.

use kimberlite_value::{Decimal, Scalar};

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::scalar;

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
    function(c"kimberlite_from_written", 1, opened),
    function(c"kimberlite_worded", 1, |call| match written_boolean(call) {
        Some(_) => call.return_text(call.blob(0)),
        None => opened(call),
    }),
    // Only integers equal the words `true` and `false`, so the numbers 1 and 0 become reals.
    function(c"kimberlite_distinguished", 1, |call| match scalar(call, 0) {
        Some(Scalar::Integer(number @ (0 | 1))) => call.return_real(number as f64),
        _ => opened(call),
    }),
    function(c"kimberlite_shortest", 2, shortest),
    function(c"kimberlite_ranked", 1, ranked),
    function(c"kimberlite_unranked", 1, unranked),
];

/// The first byte of a key, in SQLite's order.
const NUMBER: u8 = 0;
const TEXT: u8 = 1;
/// In a number's key, its digits follow the first byte, a real and a decimal.
const DIGITS_AT: usize = 1 + 8 + 32;

fn opened(call: &FunctionCall<'_>) -> FunctionResult {
    match (written_boolean(call), written_real(call)) {
        (Some(number), _) => FunctionResult::Integer(number),
        (_, Some((real, _))) => call.return_real(real),
        _ => call.return_argument(0),
    }
}

/// An argument that may be a written form, with a boolean as 1 or 0.
pub(super) fn without_words<'a>(call: &FunctionCall<'a>, at: usize) -> Option<Scalar<'a>> {
    match scalar(call, at)? {
        Scalar::Bytes(b"true") => Some(Scalar::Integer(1)),
        Scalar::Bytes(b"false") => Some(Scalar::Integer(0)),
        other => Some(other),
    }
}

/// The value of an argument that is a written boolean.
fn written_boolean(call: &FunctionCall<'_>) -> Option<i64> {
    match scalar(call, 0)? {
        Scalar::Bytes(b"true") => Some(1),
        Scalar::Bytes(b"false") => Some(0),
        _ => None,
    }
}

/// The value and the digits of an argument that is a written real.
fn written_real<'a>(call: &FunctionCall<'a>) -> Option<(f64, &'a [u8])> {
    let Scalar::Bytes(digits) = scalar(call, 0)? else { return None };
    Some((str::from_utf8(digits).ok()?.parse().ok()?, digits))
}

/// Returns one form for all the ways to write a number: a real if that has all its digits, and
/// converts to a decimal with the scale in the second argument.
fn shortest(call: &FunctionCall<'_>) -> FunctionResult {
    let Some((real, digits)) = written_real(call) else { return call.return_argument(0) };
    let Ok(exact) = Decimal::of(Scalar::Bytes(digits), 0) else { return call.return_argument(0) };
    let certain = Decimal::certain_digits(real, call.integer(1) as u8);
    let certain = certain.and_then(|digits| Decimal::of(Scalar::Text(digits.as_bytes()), 0).ok());
    if certain.is_some_and(|certain| certain.key() == exact.key()) {
        return call.return_real(real);
    }
    let text = exact.to_string();
    let short =
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    short.parse().map_or_else(|_| call.return_blob(short.as_bytes()), FunctionResult::Integer)
}

/// Returns a blob that sorts like the argument's value, and from which [`unranked`] restores it.
fn ranked(call: &FunctionCall<'_>) -> FunctionResult {
    let boolean = written_boolean(call).map(|number| (number as f64, call.blob(0)));
    let (real, kind, digits) = match (scalar(call, 0), boolean.or_else(|| written_real(call))) {
        (_, Some((real, digits))) => (real, b'w', digits.to_vec()),
        (Some(Scalar::Integer(number)), _) => (number as f64, b'i', number.to_string().into()),
        (Some(Scalar::Real(real)), _) => (real, b'r', format!("{real:e}").into()),
        (Some(Scalar::Text(text) | Scalar::Bytes(text)), _) => {
            return call.return_blob(&[&[TEXT], text].concat());
        }
        (None, _) => return FunctionResult::Null,
    };
    let bits = real.to_bits() ^ if real.is_sign_negative() { u64::MAX } else { 1 << 63 };
    let exact = written_boolean(call).map_or(Scalar::Text(&digits), Scalar::Integer);
    let exact = Decimal::of(exact, 0).map_or([0; 32], Decimal::key);
    call.return_blob(&[&[NUMBER][..], &bits.to_be_bytes(), &exact, &[kind], &digits].concat())
}

fn unranked(call: &FunctionCall<'_>) -> FunctionResult {
    let key = call.blob(0);
    let digits = || str::from_utf8(&key[DIGITS_AT + 1..]).unwrap_or_default();
    match (key.first(), key.get(DIGITS_AT)) {
        (Some(&TEXT), _) => call.return_text(&key[1..]),
        (_, Some(b'w')) => call.return_blob(digits().as_bytes()),
        (_, Some(b'i')) => digits().parse().map_or(FunctionResult::Null, FunctionResult::Integer),
        (_, Some(_)) => call.return_real(digits().parse().unwrap_or(f64::NAN)),
        (_, None) => FunctionResult::Null,
    }
}
