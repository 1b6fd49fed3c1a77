//! `DESCRIBE`: the names and types of a query's result columns.

use super::operand::Operand;
use super::types::{Role, Type};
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
    match (value.column_type(), value.decimal_type()) {
        (Some(declared), _) => declared.name().to_ascii_uppercase(),
        (_, Some(own)) => own.to_string().to_ascii_uppercase(),
        _ => value.declared_type.to_string(),
    }
}

pub(super) fn type_name(value: &Operand) -> Option<&'static str> {
    let own = value.value_type;
    Some(match (own, value.column_type()) {
        // Drivers keep returning strings for the `date` of the function.
        (Type::Date, Some(_)) => "calendar_date",
        (_, Some(declared)) => declared.name(),
        (Type::Time(role, unit), _) if role.is_timestamp() => unit.column_type().name(),
        (Type::Integer | Type::StoredInteger, _) => "integer",
        (Type::Time(Role::Numeric { is_integer: true }, _), _) => "integer",
        _ if own.is_numeric() && value.declared_type == "INTEGER" => "integer",
        _ if own.is_numeric() => "number",
        _ if value.is_text() || matches!(own, Type::TimeDigits | Type::Json) => "text",
        (Type::Blob, _) if value.declared_type == "BLOB" => "blob",
        _ => own.formatter()?,
    })
}
