//! How the values of result columns are written, by type.

use chrono::{DateTime, NaiveDate, SecondsFormat};
use kimberlite::{Column, ValueRef};
use kimberlite_value::{ArrowType, DecimalType, Scalar};

/// The type of a cell. Programs rely on the booleans of listings being integers.
pub(super) fn type_of(value: ValueRef<'_>) -> ArrowType {
    match value {
        ValueRef::Null => ArrowType::Null,
        ValueRef::Int64(_) | ValueRef::Bool(_) => ArrowType::Int64,
        ValueRef::Float64(_) => ArrowType::Float64,
        ValueRef::String(_) => ArrowType::Utf8,
        ValueRef::Bytes(_) => ArrowType::Binary,
    }
}

/// The type for a name from `DESCRIBE`. Programs rely on the results of `date()` and `datetime()`
/// being strings.
pub(crate) fn described(name: &str) -> Option<ArrowType> {
    let found = ArrowType::named(name)?;
    Some(if matches!(name, "date" | "datetime") { found.plain() } else { found })
}

/// The type of a column with one more cell. If no type holds both, [`convert`] reports the cell.
pub(super) fn widened(column_type: ArrowType, value: ValueRef<'_>) -> ArrowType {
    // SQL returns the cells of a boolean column as integers.
    let wider = column_type.joined(type_of(value)).filter(|_| column_type != ArrowType::Bool);
    wider.unwrap_or(column_type)
}

/// Converts a value to the column's representation, or describes why it does not fit. A decimal
/// stays a string until a file stores its [`decimal_units`].
pub(super) fn convert(to: ArrowType, value: ValueRef<'_>) -> Result<ValueRef<'_>, &'static str> {
    match (to, value) {
        (_, ValueRef::Null) | (ArrowType::Bool, ValueRef::Int64(0 | 1)) => Ok(value),
        (_, ValueRef::Bool(v)) => convert(to, ValueRef::Int64(v.into())),
        (ArrowType::Float64, ValueRef::Int64(v)) => match v as f64 as i128 == i128::from(v) {
            true => Ok(ValueRef::Float64(v as f64)),
            false => Err("an integer that REAL would round"),
        },
        (ArrowType::Binary, ValueRef::String(v)) => Ok(ValueRef::Bytes(v.as_bytes())),
        (ArrowType::Timestamp, _) => scaled_time(value, 1_000_000),
        (ArrowType::TimestampNs, _) => scaled_time(value, 1),
        (ArrowType::Date, ValueRef::String(v)) => {
            let date: NaiveDate = v.parse().map_err(|_| "TEXT that is not a date")?;
            Ok(ValueRef::Int64(date.to_epoch_days().into()))
        }
        (ArrowType::Decimal(own), ValueRef::String(v)) => {
            let number = own.convert(Scalar::Text(v.as_bytes()), false);
            let is_valid = number.is_ok_and(|number| number.to_string() == v);
            is_valid.then_some(value).ok_or("TEXT that is not such a decimal")
        }
        _ if to == type_of(value) => Ok(value),
        _ => Err(type_of(value).sql_name()),
    }
}

/// Whether a string is a value of a decimal column. It is then also a number in JSON and CSV.
pub(super) fn is_decimal(column: &Column, text: &str) -> bool {
    let declared = DecimalType::named(&column.declared_type).map(ArrowType::Decimal);
    declared.is_some_and(|declared| convert(declared, ValueRef::String(text)).is_ok())
}

/// The digits, without the point, of a decimal that [`convert`] has accepted.
pub(super) fn decimal_units(text: &[u8]) -> i128 {
    let number = kimberlite_value::Decimal::of(Scalar::Text(text), 0);
    debug_assert!(number.is_ok(), "the cell has been validated");
    number.map_or(0, |number| number.units())
}

/// A cell as the text formats show it, if its column is declared as a boolean or a timestamp.
pub(crate) fn displayed<'a>(
    value: ValueRef<'a>,
    column: &Column,
    buffer: &'a mut String,
) -> ValueRef<'a> {
    let Some(declared @ (ArrowType::Bool | ArrowType::Timestamp | ArrowType::TimestampNs)) =
        ArrowType::named(&column.declared_type)
    else {
        return value;
    };
    let Ok(ValueRef::Int64(number)) = convert(declared, value) else { return value };
    let time = match declared {
        ArrowType::Bool => return ValueRef::Bool(number == 1),
        ArrowType::Timestamp => DateTime::from_timestamp_micros(number),
        _ => Some(DateTime::from_timestamp_nanos(number)),
    };
    let Some(time) = time else { return value };
    *buffer = time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
    ValueRef::String(buffer)
}

fn scaled_time(value: ValueRef<'_>, factor: i64) -> Result<ValueRef<'_>, &'static str> {
    let scaled = match value {
        ValueRef::Int64(v) => v.checked_mul(factor),
        ValueRef::Float64(v) => i64::try_from((v * factor as f64).round() as i128).ok(),
        _ => return Err(type_of(value).sql_name()),
    };
    scaled.map(ValueRef::Int64).ok_or("a time that is out of range")
}
