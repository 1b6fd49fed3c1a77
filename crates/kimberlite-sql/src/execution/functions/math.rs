//! SQLite's math functions, which the bundled library is compiled without, and those of its core
//! functions that would round an integer.
//!
//! The front end checks that their arguments are numbers. The result is NULL outside a function's
//! domain, because SQLite stores NaN as NULL.

use std::f64::consts::PI;
use std::ffi::{CStr, c_int};

use rusqlite::ffi;

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::number::Number;
use super::strict::TOO_LARGE;

// Rust computes these with formulas that overflow or lose digits at the ends of their domains.
// SAFETY: these are the C99 prototypes, and the functions accept every value.
unsafe extern "C" {
    safe fn acosh(x: f64) -> f64;
    safe fn asinh(x: f64) -> f64;
    safe fn atanh(x: f64) -> f64;
}

/// A real of greater magnitude has no fraction.
const MAX_FRACTIONAL: f64 = (1_u64 << 52) as f64;
/// Beyond this magnitude, reals are more than 1 apart.
const MAX_EXACT_INTEGER: u64 = 1 << 53;
/// SQLite's limit for the second argument of `round`.
const MAX_PLACES: i64 = 30;

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
    function(c"abs", 1, absolute),
    function(c"acos", 1, |call| unary(call, f64::acos)),
    function(c"acosh", 1, |call| unary(call, |x| acosh(x))),
    function(c"asin", 1, |call| unary(call, f64::asin)),
    function(c"asinh", 1, |call| unary(call, |x| asinh(x))),
    function(c"atan", 1, |call| unary(call, f64::atan)),
    function(c"atan2", 2, |call| binary(call, f64::atan2)),
    function(c"atanh", 1, |call| unary(call, |x| atanh(x))),
    function(c"ceil", 1, |call| rounded(call, f64::ceil)),
    function(c"ceiling", 1, |call| rounded(call, f64::ceil)),
    function(c"cos", 1, |call| unary(call, f64::cos)),
    function(c"cosh", 1, |call| unary(call, f64::cosh)),
    function(c"degrees", 1, |call| unary(call, f64::to_degrees)),
    function(c"exp", 1, |call| unary(call, f64::exp)),
    function(c"floor", 1, |call| rounded(call, f64::floor)),
    function(c"kimberlite_remainder", 2, remainder),
    function(c"ln", 1, |call| unary(call, |x| positive(x).ln())),
    function(c"log", 1, |call| unary(call, |x| positive(x).log10())),
    function(c"log", 2, |call| binary(call, |base, x| positive(x).ln() / positive(base.ln()))),
    function(c"log10", 1, |call| unary(call, |x| positive(x).log10())),
    function(c"log2", 1, |call| unary(call, |x| positive(x).log2())),
    function(c"mod", 2, modulo),
    function(c"pi", 0, |call| call.return_real(PI)),
    function(c"pow", 2, |call| binary(call, f64::powf)),
    function(c"power", 2, |call| binary(call, f64::powf)),
    function(c"radians", 1, |call| unary(call, f64::to_radians)),
    function(c"round", 1, round),
    function(c"round", 2, round),
    // SQLite's own function does not read bytes.
    function(c"sign", 1, |call| match Number::from_argument(call, 0).map(Number::to_real) {
        Some(x) => FunctionResult::Integer(i64::from(x > 0.0) - i64::from(x < 0.0)),
        None => FunctionResult::Null,
    }),
    function(c"sin", 1, |call| unary(call, f64::sin)),
    function(c"sinh", 1, |call| unary(call, f64::sinh)),
    function(c"sqrt", 1, |call| unary(call, f64::sqrt)),
    function(c"tan", 1, |call| unary(call, f64::tan)),
    function(c"tanh", 1, |call| unary(call, f64::tanh)),
    function(c"trunc", 1, |call| rounded(call, f64::trunc)),
];

fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

fn unary(call: &FunctionCall<'_>, apply: fn(f64) -> f64) -> FunctionResult {
    match Number::from_argument(call, 0) {
        Some(x) => call.return_real(apply(x.to_real())),
        None => FunctionResult::Null,
    }
}

fn binary(call: &FunctionCall<'_>, apply: fn(f64, f64) -> f64) -> FunctionResult {
    match (Number::from_argument(call, 0), Number::from_argument(call, 1)) {
        (Some(x), Some(y)) => call.return_real(apply(x.to_real(), y.to_real())),
        _ => FunctionResult::Null,
    }
}

/// `%`, which keeps fractions. Only two integers give an integer.
fn remainder(call: &FunctionCall<'_>) -> FunctionResult {
    match (Number::from_argument(call, 0), Number::from_argument(call, 1)) {
        (Some(Number::Integer(_)), Some(Number::Integer(0))) => FunctionResult::Null,
        (Some(Number::Integer(x)), Some(Number::Integer(y))) => {
            FunctionResult::Integer(x.wrapping_rem(y))
        }
        // The number may have been rounded, which changes exactly the digits that a remainder has.
        (Some(Number::Real(x)), Some(_)) if x.abs() >= i64::MAX as f64 => {
            FunctionResult::refused(TOO_LARGE)
        }
        (Some(Number::Integer(x)), Some(Number::Real(y))) if is_long(x) && y.is_normal() => {
            call.return_real(long_remainder(x, y))
        }
        _ => binary(call, |x, y| x % y),
    }
}

/// Whether arithmetic with a real may round an integer, even if a real can hold this very one.
fn is_long(x: i64) -> bool {
    x.unsigned_abs() > MAX_EXACT_INTEGER
}

/// Computes `x % y` without rounding `x` first. `y` is finite and not 0.
fn long_remainder(x: i64, y: f64) -> f64 {
    // Doubling both operands until `y` is an integer doubles the remainder as often.
    let mut scaled = y;
    let mut doublings = 0;
    while scaled.fract() != 0.0 {
        scaled *= 2.0;
        doublings += 1;
    }
    let divisor = scaled as i128;
    let rest = (0..doublings).fold(i128::from(x) % divisor, |rest, _| rest * 2 % divisor);
    (0..doublings).fold(rest as f64, |rest, _| rest / 2.0)
}

/// `mod`, which has the value of `%`. As in SQLite, that is a real. The remainder of a long integer
/// stays an integer, because `x - mod(x, n)` would otherwise round `x`.
fn modulo(call: &FunctionCall<'_>) -> FunctionResult {
    match remainder(call) {
        // A real remainder of 0 has the sign of the dividend.
        FunctionResult::Integer(rest) if long_integer(call).is_none() => {
            call.return_real((rest as f64).copysign(call.real(0)))
        }
        result => result,
    }
}

/// The first argument, if it is or spells a long integer.
fn long_integer(call: &FunctionCall<'_>) -> Option<i64> {
    match Number::from_argument(call, 0) {
        Some(Number::Integer(x)) if is_long(x) => Some(x),
        _ => None,
    }
}

/// SQLite's `abs`, except that the digits of a long integer in a string are kept.
fn absolute(call: &FunctionCall<'_>) -> FunctionResult {
    let integer = match call.kind(0) {
        ffi::SQLITE_NULL => return FunctionResult::Null,
        ffi::SQLITE_INTEGER => Some(call.integer(0)),
        _ => long_integer(call),
    };
    match integer.map(i64::checked_abs) {
        Some(Some(magnitude)) => FunctionResult::Integer(magnitude),
        Some(None) => {
            // This is SQLite's own error, which stops the statement at once.
            // SAFETY: the context is that of this call, and the message is a C string.
            unsafe { ffi::sqlite3_result_error(call.context, c"integer overflow".as_ptr(), -1) };
            FunctionResult::Set
        }
        None => {
            let x = call.real(0);
            call.return_real(if x < 0.0 { -x } else { x })
        }
    }
}

/// SQLite's `round`, except that a long integer stays an integer.
fn round(call: &FunctionCall<'_>) -> FunctionResult {
    if (0..call.values.len()).any(|at| call.kind(at) == ffi::SQLITE_NULL) {
        return FunctionResult::Null;
    }
    if let Some(x) = long_integer(call) {
        return FunctionResult::Integer(x);
    }
    let x = call.real(0);
    if x.abs() > MAX_FRACTIONAL {
        return call.return_real(x);
    }
    let places = if call.values.len() > 1 { call.integer(1).clamp(0, MAX_PLACES) } else { 0 };
    // Rust's formatting would round a half to even, so the digits come from SQLite's.
    // SAFETY: the format takes an int and a double. The result is null, or a C string that is not
    // used after it is freed.
    let parsed: Option<f64> = unsafe {
        let digits = ffi::sqlite3_mprintf(c"%#!.*f".as_ptr(), places as c_int, x);
        if digits.is_null() {
            return FunctionResult::NoMemory;
        }
        let parsed = CStr::from_ptr(digits).to_str().ok().and_then(|text| text.parse().ok());
        ffi::sqlite3_free(digits.cast());
        parsed
    };
    parsed.map_or(FunctionResult::Null, |rounded| call.return_real(rounded))
}

/// Integers keep their type and all their digits.
fn rounded(call: &FunctionCall<'_>, round: fn(f64) -> f64) -> FunctionResult {
    match Number::from_argument(call, 0) {
        Some(Number::Integer(x)) => FunctionResult::Integer(x),
        Some(Number::Real(x)) => call.return_real(round(x)),
        None => FunctionResult::Null,
    }
}
