//! SQLite's math functions, which the bundled library is compiled without.
//!
//! The front end checks that their arguments are numbers. The result is NULL outside a function's
//! domain, because SQLite stores NaN as NULL.

use std::f64::consts::PI;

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

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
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
    function(c"mod", 2, |call| binary(call, |x, y| x % y)),
    function(c"pi", 0, |call| call.return_real(PI)),
    function(c"pow", 2, |call| binary(call, f64::powf)),
    function(c"power", 2, |call| binary(call, f64::powf)),
    function(c"radians", 1, |call| unary(call, f64::to_radians)),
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
        _ => binary(call, |x, y| x % y),
    }
}

/// Integers keep their type and all their digits.
fn rounded(call: &FunctionCall<'_>, round: fn(f64) -> f64) -> FunctionResult {
    match Number::from_argument(call, 0) {
        Some(Number::Integer(x)) => FunctionResult::Integer(x),
        Some(Number::Real(x)) => call.return_real(round(x)),
        None => FunctionResult::Null,
    }
}
