//! The types of result columns, and how their values are written.

use chrono::{DateTime, NaiveDate, SecondsFormat};
use kimberlite::{Column, ValueRef};
use kimberlite_sql::{DecimalType, Scalar};

/// A column's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ColumnType {
    Null,
    Int,
    Float,
    Text,
    Bytes,
    /// Unix seconds. They are stored as microseconds, because an average has a fraction.
    Time,
    /// Unix nanoseconds.
    TimeNs,
    /// Stored as days since 1970.
    Date,
    Bool,
    Json,
    /// Its cells stay strings until a file stores their [`decimal_units`].
    Decimal(DecimalType),
}

impl ColumnType {
    pub(super) fn of(value: ValueRef<'_>) -> ColumnType {
        match value {
            ValueRef::Null => ColumnType::Null,
            ValueRef::Int64(_) | ValueRef::Bool(_) => ColumnType::Int,
            ValueRef::Float64(_) => ColumnType::Float,
            ValueRef::String(_) => ColumnType::Text,
            ValueRef::Bytes(_) => ColumnType::Bytes,
        }
    }

    pub(super) fn declared(column: &Column) -> Option<ColumnType> {
        match column.declared_type.as_str() {
            "INTEGER" => Some(ColumnType::Int),
            // Any row of a NUMERIC column may have a fraction.
            "REAL" | "NUMERIC" => Some(ColumnType::Float),
            "TEXT" => Some(ColumnType::Text),
            "BLOB" => Some(ColumnType::Bytes),
            // Only views declare the following types.
            "TIMESTAMP" => Some(ColumnType::Time),
            "TIMESTAMP_NS" => Some(ColumnType::TimeNs),
            "DATE" => Some(ColumnType::Date),
            "BOOLEAN" => Some(ColumnType::Bool),
            "JSON" => Some(ColumnType::Json),
            name => DecimalType::named(name).map(ColumnType::Decimal),
        }
    }

    /// The type for a name from `DESCRIBE`, unless it depends on the values.
    pub(crate) fn described(name: &str) -> Option<ColumnType> {
        match name {
            "timestamp" => Some(ColumnType::Time),
            "timestamp_ns" => Some(ColumnType::TimeNs),
            "calendar_date" => Some(ColumnType::Date),
            "boolean" => Some(ColumnType::Bool),
            "real" => Some(ColumnType::Float),
            "text" | "json" | "date" | "time" | "datetime" => Some(ColumnType::Text),
            _ => None,
        }
    }

    /// The type that can hold both.
    pub(super) fn with(self, other: ColumnType) -> ColumnType {
        match (self, other) {
            (ColumnType::Null, column_type) | (column_type, ColumnType::Null) => column_type,
            (ColumnType::Int, ColumnType::Float) | (ColumnType::Float, ColumnType::Int) => {
                ColumnType::Float
            }
            (ColumnType::Text, ColumnType::Bytes) | (ColumnType::Bytes, ColumnType::Text) => {
                ColumnType::Bytes
            }
            // If there is none, the first type is kept, and the other cell is reported.
            (column_type, _) => column_type,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            ColumnType::Null => "NULL",
            ColumnType::Int => "INTEGER",
            ColumnType::Float => "REAL",
            ColumnType::Text => "TEXT",
            ColumnType::Bytes => "BLOB",
            ColumnType::Time | ColumnType::TimeNs => "TIMESTAMP",
            ColumnType::Date => "DATE",
            ColumnType::Bool => "BOOLEAN",
            ColumnType::Json => "JSON",
            ColumnType::Decimal(_) => "DECIMAL",
        }
    }

    /// Converts a value to the column's representation, or describes why it does not fit.
    pub(super) fn convert(self, value: ValueRef<'_>) -> Result<ValueRef<'_>, &'static str> {
        match (self, value) {
            (_, ValueRef::Null) => Ok(value),
            (_, ValueRef::Bool(v)) => self.convert(ValueRef::Int64(v.into())),
            (ColumnType::Float, ValueRef::Int64(v)) => match v as f64 as i128 == i128::from(v) {
                true => Ok(ValueRef::Float64(v as f64)),
                false => Err("an integer that REAL would round"),
            },
            (ColumnType::Bytes, ValueRef::String(v)) => Ok(ValueRef::Bytes(v.as_bytes())),
            (ColumnType::Time, _) => scaled_time(value, 1_000_000),
            (ColumnType::TimeNs, _) => scaled_time(value, 1),
            (ColumnType::Bool, ValueRef::Int64(0 | 1))
            | (ColumnType::Json, ValueRef::String(_)) => Ok(value),
            (ColumnType::Date, ValueRef::String(v)) => {
                let date: NaiveDate = v.parse().map_err(|_| "TEXT that is not a date")?;
                Ok(ValueRef::Int64(date.to_epoch_days().into()))
            }
            (ColumnType::Decimal(own), ValueRef::String(v)) => {
                let number = own.convert(Scalar::Text(v.as_bytes()), false);
                let is_valid = number.is_ok_and(|number| number.to_string() == v);
                is_valid.then_some(value).ok_or("TEXT that is not such a decimal")
            }
            _ if self == ColumnType::of(value) => Ok(value),
            _ => Err(ColumnType::of(value).name()),
        }
    }
}

/// Whether a string is a value of a decimal column. It is then also a number in JSON and CSV.
pub(super) fn is_decimal(column: &Column, text: &str) -> bool {
    let declared = DecimalType::named(&column.declared_type).map(ColumnType::Decimal);
    declared.is_some_and(|declared| declared.convert(ValueRef::String(text)).is_ok())
}

/// The digits, without the point, of a decimal that [`ColumnType::convert`] has accepted.
pub(super) fn decimal_units(text: &[u8]) -> i128 {
    let number = kimberlite_sql::Decimal::of(Scalar::Text(text), 0);
    debug_assert!(number.is_ok(), "the cell has been validated");
    number.map_or(0, |number| number.units())
}

/// A cell as the text formats show it, if its column is declared as a boolean or a timestamp.
pub(crate) fn displayed<'a>(
    value: ValueRef<'a>,
    column: &Column,
    buffer: &'a mut String,
) -> ValueRef<'a> {
    let Some(declared @ (ColumnType::Bool | ColumnType::Time | ColumnType::TimeNs)) =
        ColumnType::declared(column)
    else {
        return value;
    };
    let Ok(ValueRef::Int64(number)) = declared.convert(value) else { return value };
    let time = match declared {
        ColumnType::Bool => return ValueRef::Bool(number == 1),
        ColumnType::Time => DateTime::from_timestamp_micros(number),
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
        _ => return Err(ColumnType::of(value).name()),
    };
    scaled.map(ValueRef::Int64).ok_or("a time that is out of range")
}
