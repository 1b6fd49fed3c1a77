//! The functions that give a value its declared type, or place a time in a zone.

use kimberlite_value::{
    ColumnType, Converted, Modifier, Notation, ParsedTime, Period, Scalar, TimeZone,
};
use kimberlite_wire::{Error, ErrorCode};

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::{not_a_time, scalar, time_value};
use super::strict::not_a_number;
use super::time_format::FormattedTime;
use crate::execution::json::scan::is_strict;

pub(super) const FUNCTIONS: [FunctionDefinition; 4] = [
    function(c"kimberlite_convert", -1, convert),
    function(c"kimberlite_number", 1, number),
    function(c"kimberlite_local", 3, |call| local(call).unwrap_or_else(|result| result)),
    function(c"date_trunc", 4, |call| truncate(call).unwrap_or_else(|result| result)),
];

/// The checks of arguments that only rows can show to be invalid.
pub(super) const CHECKS: &[FunctionDefinition] = &[
    function(c"kimberlite_modifier", 2, modifier),
    function(c"kimberlite_is_zone", 1, |call| {
        let name = call.text(0).and_then(|name| str::from_utf8(name).ok());
        FunctionResult::Integer(name.is_some_and(TimeZone::is_region).into())
    }),
];

/// Takes a value, its new type, the unit of a time, the column's name, and optionally the format,
/// the zone, whether it is strict, and whether an invalid value becomes NULL. The name is empty for
/// a branch of an expression.
fn convert(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = scalar(call, 0) else { return FunctionResult::Null };
    let (column_type, type_name) = ColumnType::ALL[call.integer(1) as usize];
    let has_options = call.values.len() > 4;
    if column_type == ColumnType::Date && !has_options && is_plain_date(value) {
        return call.return_argument(0);
    }
    let mut notation = Notation { unit_ns: call.integer(2), ..Notation::default() };
    if has_options {
        notation.format = call.text(4).and_then(|format| str::from_utf8(format).ok());
        notation.is_strict = call.integer(6) == 1;
        notation.zone = match zone(call, 5) {
            Ok(zone) => zone,
            Err(failure) => return failure,
        };
    }
    if let Some(units) = column_type.implied_units(value, &notation)
        && let Some(column @ [_, ..]) = call.text(3)
        && !call.state().admit_units(column, units)
    {
        let detail = format!(
            "in {}, the sizes of numbers suggest different units, as they do for dates near 1970 \
             (declare the unit, as in \"{type_name} unit ms\", with s, ms, us or ns)",
            String::from_utf8_lossy(column)
        );
        // The ambiguous number may be an earlier one, so a join must not defer this error.
        call.state().fail(Error::new(ErrorCode::QueryExecution, detail));
        return FunctionResult::Interrupted;
    }
    let (advice, may_be_null) = match column_type.convert(value, &notation) {
        Converted::Integer(number) => return FunctionResult::Integer(number),
        Converted::Real(number) => return call.return_real(number),
        Converted::Date(date) => return call.return_text(date.as_bytes()),
        Converted::IfJson if !is_strict(call.blob(0)) => (None, true),
        Converted::IfJson | Converted::Unchanged => return call.return_argument(0),
        Converted::Invalid(advice) => (advice, true),
        Converted::Undeclared(advice) => (Some(advice), false),
    };
    if may_be_null && has_options && call.integer(7) == 1 {
        return FunctionResult::Null;
    }
    let column = String::from_utf8_lossy(call.blob(3));
    FunctionResult::refused(&match advice {
        _ if column.is_empty() => format!(
            "a value does not convert to {type_name}, the type of the values that it is combined \
             with (convert it with parse_time, or declare it in a view)"
        ),
        Some(advice) => format!("in {column}, {advice}"),
        None => format!(
            "a value of {column} does not convert to {type_name} (declare \"{type_name} or null\" \
             to ignore such values)"
        ),
    })
}

/// Whether a value is a date as a date column returns it, on a day that every month has. Most dates
/// are, and so need not be parsed and formatted again.
pub(super) fn is_plain_date(value: Scalar<'_>) -> bool {
    let Scalar::Text(&[b'1'..=b'9', a, b, c, b'-', m, n, b'-', d, e]) = value else { return false };
    [a, b, c, n, e].iter().all(u8::is_ascii_digit)
        && (*b"01"..=*b"12").contains(&[m, n])
        && (*b"01"..=*b"28").contains(&[d, e])
}

/// Returns the number that a value spells. Any other string is an error, because SQLite would rank
/// it above all numbers.
fn number(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(value) = scalar(call, 0) else { return FunctionResult::Null };
    match (value.number(), value) {
        (Some(Scalar::Integer(number)), _) => FunctionResult::Integer(number),
        // A real would round an integer beyond 64 bits.
        (Some(_), Scalar::Text(text)) if !text.iter().any(|byte| b".eE".contains(byte)) => {
            call.return_argument(0)
        }
        (Some(Scalar::Real(number)), _) => call.return_real(number),
        _ => not_a_number(value),
    }
}

/// `kimberlite_modifier(modifier, is_utc)` checks a date modifier that differs between rows. If the
/// time is a timestamp in UTC, those that say so have no effect.
fn modifier(call: &FunctionCall<'_>) -> FunctionResult {
    let Some(text) = call.text(0) else { return FunctionResult::Null };
    match Modifier::of(&String::from_utf8_lossy(text)) {
        Some(Modifier::Unit | Modifier::Utc) if call.integer(1) == 1 => {
            call.return_text(b"+0 days")
        }
        Some(_) => call.return_argument(0),
        None => {
            FunctionResult::refused(&format!("a date modifier is not valid ({})", Modifier::ADVICE))
        }
    }
}

fn zone(call: &FunctionCall<'_>, at: usize) -> Result<Option<TimeZone>, FunctionResult> {
    let zone = call.text(at).map(|name| TimeZone::parse(&String::from_utf8_lossy(name)));
    zone.transpose()
        .map_err(|advice| FunctionResult::refused(&format!("a time zone is unknown ({advice})")))
}

/// Reads three arguments from `at` on: a time, a zone, and the time's unit or 0. An error is the
/// result of the whole call.
fn zoned_time(
    call: &FunctionCall<'_>,
    at: usize,
) -> Result<(ParsedTime, TimeZone), FunctionResult> {
    let zone = zone(call, at + 1)?.ok_or(FunctionResult::Null)?;
    let in_unit = |unit_ns| Notation { unit_ns, ..Notation::default() };
    let value = time_value(call, at).ok_or(FunctionResult::Null)?;
    let time = match value {
        Scalar::Text(text) if text.eq_ignore_ascii_case(b"now") => {
            in_unit(1_000_000_000).read(Scalar::Real(call.state().now_seconds()))
        }
        _ => in_unit(call.integer(at + 2)).read(value),
    };
    Ok((time.map_err(|error| not_a_time(value, error))?, zone))
}

/// `kimberlite_local(time, zone, unit_ns)` returns the zone's clock time as a string.
fn local(call: &FunctionCall<'_>) -> Result<FunctionResult, FunctionResult> {
    let (time, zone) = zoned_time(call, 0)?;
    let millis =
        zone.local_nanos(time).and_then(|nanos| nanos.div_euclid(1_000_000).try_into().ok());
    let text = millis.and_then(|millis| FormattedTime::new(b"%F %R:%f", millis));
    Ok(text.map_or(FunctionResult::Null, |text| call.return_text(text.as_bytes())))
}

/// `date_trunc(period, time, zone, unit_ns)`. The front end adds the default zone and the unit.
fn truncate(call: &FunctionCall<'_>) -> Result<FunctionResult, FunctionResult> {
    let unknown =
        || FunctionResult::refused(&format!("date_trunc has no such unit ({})", Period::ADVICE));
    let period = Period::named(call.text(0).ok_or(FunctionResult::Null)?).ok_or_else(unknown)?;
    let (time, zone) = zoned_time(call, 1)?;
    Ok(zone.truncate(time, period).map_or(FunctionResult::Null, FunctionResult::Integer))
}
