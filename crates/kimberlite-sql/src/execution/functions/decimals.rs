//! The functions that compute with [decimals](Decimal). Users' statements cannot name them.

use kimberlite_value::{
    ColumnType, Converted, Decimal, DecimalError, DecimalSum, DecimalType, Notation, Scalar,
};
use rusqlite::ffi;

use super::aggregate::{Aggregate, AggregateDefinition, aggregate};
use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::scalar;
use super::written::without_words;

/// An error is the result of the whole call.
type Result<T> = std::result::Result<T, FunctionResult>;

pub(super) const FUNCTIONS: &[FunctionDefinition] = &[
    function(c"kimberlite_digits", 2, digits),
    function(c"kimberlite_to_decimal", -1, convert),
    // Like the last, but a non-number stays as it is, or becomes the fourth argument.
    function(c"kimberlite_if_number", -1, |call| {
        let to = DecimalType::new(call.integer(1) as u8, call.integer(2) as u8);
        match without_words(call, 0).zip(to).map(|(value, to)| to.convert(value, true)) {
            Some(Err(DecimalError::NotANumber)) => {
                call.return_argument(if call.values.len() > 3 { 3 } else { 0 })
            }
            number => number.map_or(FunctionResult::Null, |number| returned(call, number)),
        }
    }),
    function(c"kimberlite_decimal", 4, |call| apply(call).unwrap_or_else(|result| result)),
    function(c"kimberlite_decimal_integer", 1, |call| {
        let integer = operand(call, 0, 0).and_then(|number| number.to_integer().map_err(failure));
        integer.map_or_else(|result| result, FunctionResult::Integer)
    }),
    function(c"kimberlite_from_decimal", 2, |call| {
        match operand(call, 0, 0).map(|number| number.to_number(call.integer(1) == 1)) {
            _ if call.kind(0) == ffi::SQLITE_BLOB => call.return_argument(0),
            Ok(Some(Scalar::Integer(integer))) => FunctionResult::Integer(integer),
            Ok(Some(Scalar::Real(real))) => call.return_real(real),
            Ok(_) => FunctionResult::refused(
                "a result has more digits than a number can return (write decimal(x, 38, 2) \
                 instead of CAST, which returns a decimal)",
            ),
            Err(_) => call.return_argument(0),
        }
    }),
    function(c"kimberlite_decimal_key", 1, |call| match operand(call, 0, 0) {
        Ok(number) => call.return_blob(&number.key()),
        Err(result) => result,
    }),
    function(c"kimberlite_from_key", 2, |call| match call.blob(0).try_into() {
        Ok(key) => returned(call, Decimal::from_key(key, call.integer(1) as u8)),
        Err(_) => FunctionResult::Null,
    }),
];

pub(super) const AGGREGATES: &[AggregateDefinition] = &[
    aggregate::<Sum<false>>(c"kimberlite_decimal_sum", 1),
    aggregate::<Sum<true>>(c"kimberlite_decimal_avg", 1),
];

fn failure(error: DecimalError) -> FunctionResult {
    FunctionResult::refused(&format!("a value in a decimal expression {}", error.advice()))
}

fn returned(
    call: &FunctionCall<'_>,
    number: std::result::Result<Decimal, DecimalError>,
) -> FunctionResult {
    number.map_or_else(failure, |number| call.return_text(number.write(&mut [0; 41])))
}

fn operand(call: &FunctionCall<'_>, at: usize, scale: u8) -> Result<Decimal> {
    Decimal::of(without_words(call, at).ok_or(FunctionResult::Null)?, scale).map_err(failure)
}

/// The digits of a JSON number or string, or the reliable ones of a computed real if they reach
/// the scale in the second argument.
fn digits(call: &FunctionCall<'_>) -> FunctionResult {
    match scalar(call, 0) {
        Some(Scalar::Real(real)) => match Decimal::certain_digits(real, call.integer(1) as u8) {
            Some(digits) => call.return_text(digits.as_bytes()),
            None => call.return_argument(0),
        },
        Some(Scalar::Text(b"null")) => FunctionResult::Null,
        Some(Scalar::Text([b'"', string @ .., b'"'])) => call.return_text(string),
        _ => call.return_argument(0),
    }
}

/// Takes a value, a precision and a scale, and for a view's column also its name. That is NULL if a
/// value that is not a number becomes NULL. A fifth argument makes the column strict.
fn convert(call: &FunctionCall<'_>) -> FunctionResult {
    let to = DecimalType::new(call.integer(1) as u8, call.integer(2) as u8);
    let Some((value, to)) = without_words(call, 0).zip(to) else { return FunctionResult::Null };
    let is_column = call.values.len() > 3;
    let strict = || Notation { is_strict: true, ..Notation::default() };
    if call.values.len() > 4
        && let Converted::Invalid(Some(advice)) = ColumnType::Real.convert(value, &strict())
    {
        let refused = |name| FunctionResult::refused(&format!("in {name}, {advice}"));
        return call.text(3).map(String::from_utf8_lossy).map_or(FunctionResult::Null, refused);
    }
    let error = match to.convert(value, !is_column) {
        Err(error) if is_column => error,
        result => return returned(call, result),
    };
    let advice = match (error, call.text(3)) {
        (DecimalError::NotANumber, None) => return FunctionResult::Null,
        (DecimalError::NotANumber, _) => "is not a number (add \"or null\" to ignore such values)",
        _ => error.advice(),
    };
    let column = String::from_utf8_lossy(call.text(3).unwrap_or(b"a column"));
    FunctionResult::refused(&format!("a value of {column}, which is a {to}, {advice}"))
}

/// `kimberlite_decimal(operation, left, right, scale)`
fn apply(call: &FunctionCall<'_>) -> Result<FunctionResult> {
    let scale = call.integer(3) as u8;
    let (left, right) = (operand(call, 1, scale)?, operand(call, 2, scale)?);
    let result = left.apply(call.text(0).unwrap_or_default(), right, scale).transpose();
    Ok(result.map_or(FunctionResult::Null, |result| returned(call, result)))
}

#[derive(Default)]
struct Sum<const IS_AVERAGE: bool>(DecimalSum);

impl<const IS_AVERAGE: bool> Sum<IS_AVERAGE> {
    fn update(&mut self, call: &FunctionCall<'_>, sign: i8) -> Result<()> {
        if let Some(value) = without_words(call, 0) {
            self.0.update(Decimal::of(value, 0).map_err(failure)?, sign);
        }
        Ok(())
    }
}

impl<const IS_AVERAGE: bool> Aggregate for Sum<IS_AVERAGE> {
    fn add(&mut self, call: &FunctionCall<'_>) -> Result<()> {
        self.update(call, 1)
    }

    fn remove(&mut self, call: &FunctionCall<'_>) -> Result<()> {
        self.update(call, -1)
    }

    fn value(&mut self, call: &FunctionCall<'_>) -> Option<FunctionResult> {
        Some(returned(call, self.0.result(IS_AVERAGE)?))
    }
}
