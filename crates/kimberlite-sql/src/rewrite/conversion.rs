//! Gives a view's column its declared type. The conversion is part of each expression that uses
//! the column, so an invalid value cannot fail a query that does not need it.

use std::rc::Rc;

use super::decimals;
use super::operand::{Kind, NUMBER, Operand};
use super::types::ValueType;
use crate::column_type::ColumnType;
use crate::syntax::{Declaration, string_literal};
use crate::tree::{IndexedField, Shape, Sql, call};

#[derive(Clone, Debug)]
pub(super) struct Conversion {
    to: ColumnType,
    /// The SQL for the column's name in errors.
    label: String,
    declared: Rc<Declaration>,
}

impl Conversion {
    pub(super) fn new(view: &str, column: &Declaration) -> Conversion {
        let label = string_literal(&format!("{view}.{:.100}", column.name));
        Conversion { to: column.column_type, label, declared: Rc::new(column.clone()) }
    }

    /// Converts a branch of an expression to the type of the others.
    pub(super) fn of_branch(to: ColumnType) -> Conversion {
        let declared = Rc::new(Declaration::new(String::new(), to));
        Conversion { to, label: "''".into(), declared }
    }

    /// The call that converts a value. An expression's own unit overrides the declared one.
    fn call(&self, value: &Operand) -> Sql {
        let Declaration { unit_ns, format, zone, is_strict, or_null, .. } = &*self.declared;
        let (number, unit_ns) = (self.to as u8, time_unit_ns(value).or(*unit_ns).unwrap_or(0));
        let mut arguments =
            vec![value.sql.clone(), number.into(), unit_ns.into(), (&self.label).into()];
        if format.is_some() || zone.is_some() || *is_strict || *or_null {
            let [format, zone] =
                [format, zone].map(|text| text.as_deref().map_or("NULL".into(), string_literal));
            arguments.extend([format.into(), zone.into()]);
            arguments.extend([*is_strict, *or_null].map(|flag| u8::from(flag).into()));
        }
        Sql::call("kimberlite_convert", arguments)
    }

    pub(super) fn apply(&self, value: Operand) -> Operand {
        if let Some(to) = self.declared.decimal {
            let digits = decimals::digits(&value, to.scale).map_or(value.sql, |(digits, _)| digits);
            let label = if self.declared.or_null { "NULL" } else { &self.label };
            return decimals::converted(digits, to, Some((label, self.declared.is_strict)));
        }
        let value_type = ValueType::Declared(self.to);
        let (declared_type, kind) = match self.to {
            ColumnType::Integer | ColumnType::Boolean => ("INTEGER", NUMBER),
            ColumnType::Real => ("REAL", NUMBER),
            ColumnType::Text => ("TEXT", Kind::Any),
            ColumnType::Timestamp => ("INTEGER", Kind::Time { nanos: false }),
            ColumnType::TimestampNs => ("INTEGER", Kind::Time { nanos: true }),
            ColumnType::Date => ("", Kind::Formatted("date")),
            ColumnType::Json => ("", Kind::Json),
            ColumnType::Blob => ("BLOB", Kind::Bytes),
        };
        let has_type = match self.to {
            ColumnType::Integer => value.kind == Kind::Integer,
            ColumnType::Text => value.kind == Kind::Label,
            ColumnType::Timestamp | ColumnType::TimestampNs => value.kind == kind,
            _ => false,
        };
        // A stream's own column stays usable for its index.
        if has_type && value.declared_type == declared_type {
            return Operand { value_type, ..value };
        }
        let call = self.call(&value);
        let (sql, column_collation) = match self.to {
            ColumnType::Text if value.kind != Kind::Bytes => (text(&value), value.column_collation),
            ColumnType::Date => (call, None),
            // This marks the text as JSON for functions such as `json_object`.
            ColumnType::Json => (call!("json", call), None),
            _ => (call.cast(declared_type), None),
        };
        // A condition on the UTC date of a time column becomes a range of that column.
        let is_utc_date = self.to == ColumnType::Date && self.declared.zone.is_none();
        let precise = value.nanos().filter(|_| is_utc_date).cloned();
        let field = value.field.and_then(|field| match self.to {
            ColumnType::Text => Some(field),
            ColumnType::Integer => Some(IndexedField {
                is_integer: field.is_integer || !self.declared.or_null,
                ..field
            }),
            _ => None,
        });
        Operand {
            field,
            value_type,
            declared_type,
            column_collation,
            precise,
            ..Operand::new(sql, kind)
        }
    }
}

/// A value as text. A JSON number keeps its digits, because the codes 250.10 and 250.1 differ.
fn text(value: &Operand) -> Sql {
    match (value.as_written(), value.column_collation) {
        (None, _) => value.sql.cast("TEXT"),
        (Some(written), None | Some("BINARY")) => written.cast("TEXT"),
        (Some(written), Some(name)) => {
            written.cast("TEXT").within(Shape::Collate(name)).within(Shape::Row)
        }
    }
}

/// The unit of a number that is computed from a time, which its size does not reveal near 1970.
pub(super) fn time_unit_ns(value: &Operand) -> Option<i64> {
    let scale = Operand::default().scaled_like([value]).scale.filter(|_| value.kind.is_numeric());
    let per_second = scale.map(|scale| scale.0).filter(|rate| [1.0, 1e3, 1e6, 1e9].contains(rate));
    per_second.map(|per_second| (1e9 / per_second) as i64)
}
