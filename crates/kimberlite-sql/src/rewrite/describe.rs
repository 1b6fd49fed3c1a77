//! `DESCRIBE`: the names and types of a query's result columns.

use super::operand::{Kind, Operand};
use super::types::ValueType;
use crate::column_type::ColumnType;
use crate::syntax::string_literal;
use crate::tree::{Sql, sql};

/// A statement that returns one row per column and reads no table.
pub(super) fn describe<'a>(columns: impl Iterator<Item = (&'a str, &'a Operand)>) -> Sql {
    let rows = columns.map(|(name, value)| {
        let decimal = value.decimal_type().map(|own| own.to_string());
        let type_name = decimal.as_deref().or(type_name(value));
        sql!("({}, {})", string_literal(name), type_name.map_or("NULL".into(), string_literal))
    });
    sql!("SELECT column1 AS name, column2 AS type FROM (VALUES {})", Sql::list(", ", rows))
}

/// The type that results report for a column.
pub(super) fn declared_type(value: &Operand) -> String {
    match value.value_type {
        ValueType::Declared(declared) => declared.name().to_ascii_uppercase(),
        ValueType::Decimal(own) => own.to_string().to_ascii_uppercase(),
        _ => value.declared_type.to_string(),
    }
}

fn type_name(value: &Operand) -> Option<&'static str> {
    match value.value_type {
        // Drivers keep returning strings for the `date` of the function.
        ValueType::Declared(ColumnType::Date) => return Some("calendar_date"),
        ValueType::Declared(declared) => return Some(declared.name()),
        ValueType::Time { nanos } => return Some(if nanos { "timestamp_ns" } else { "timestamp" }),
        ValueType::Integer => return Some("integer"),
        ValueType::Text => return Some("text"),
        _ => {}
    }
    Some(match (value.kind, value.declared_type) {
        (Kind::Formatted(function), _) => function,
        (Kind::Integer, _) | (Kind::Number(_) | Kind::Time { .. }, "INTEGER") => "integer",
        (Kind::Number(_) | Kind::Time { .. } | Kind::JulianDay, _) => "number",
        (Kind::Label | Kind::TimeDigits | Kind::Json, _) | (Kind::Any, "TEXT") => "text",
        (Kind::Bytes, "BLOB") => "blob",
        // An expression that is a blob in only some rows also has the kind `Bytes`.
        (Kind::Bytes | Kind::Any | Kind::Null | Kind::Decimal, _) => return None,
    })
}
