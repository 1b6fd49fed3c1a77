//! Gives a view's column its declared type. The conversion is part of each expression that uses
//! the column, so an invalid value cannot fail a query that does not need it.

use std::rc::Rc;

use kimberlite_value::ColumnType;

use super::decimals;
use super::digits::Need;
use super::operand::Operand;
use super::types::Type;
use crate::syntax::{Declaration, string_literal};
use crate::tree::{IndexedField, Sql, call};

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
        let (number, unit_ns) = (self.to as u8, value.unit_ns().or(*unit_ns).unwrap_or(0));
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
        let declared_type = match self.to {
            ColumnType::Real => "REAL",
            ColumnType::Text => "TEXT",
            ColumnType::Blob => "BLOB",
            ColumnType::Date | ColumnType::Json => "",
            _ => "INTEGER",
        };
        let value_type = match (value.value_type, Type::of(self.to)) {
            (own @ Type::StoredInteger, Type::Integer) | (own @ Type::Label, Type::Text) => own,
            (_, declared) => declared,
        };
        let is_stored = matches!(value_type, Type::StoredInteger | Type::Label);
        let has_type = is_stored
            || value_type.instant().is_some_and(|it| Some(it) == value.value_type.instant());
        // A stream's own column stays usable for its index.
        if has_type && value.declared_type == declared_type {
            return Operand { value_type, is_declared: true, ..value };
        }
        let call = self.call(&value);
        let (sql, column_collation) = match self.to {
            ColumnType::Text if value.value_type != Type::Blob => {
                (self.text(&value), value.column_collation)
            }
            ColumnType::Date => (call, None),
            // This marks the text as JSON for functions such as `json_object`.
            ColumnType::Json => (call!("json", call), None),
            _ => (call.cast(declared_type), None),
        };
        // A condition on the UTC date of a time column becomes a range of that column.
        let is_utc_date = self.to == ColumnType::Date && self.declared.zone.is_none();
        let nanos = value.nanos.filter(|_| is_utc_date);
        let field = value.field.and_then(|field| match self.to {
            ColumnType::Text => Some(field),
            ColumnType::Integer => Some(IndexedField {
                is_integer: field.is_integer || !self.declared.or_null,
                ..field
            }),
            _ => None,
        });
        let result = Operand::new(sql, Type::of(self.to));
        Operand { field, is_declared: true, declared_type, column_collation, nanos, ..result }
    }

    /// A value as text. A JSON number keeps its digits, because the codes 250.10 and 250.1 differ.
    fn text(&self, value: &Operand) -> Sql {
        let need = if self.declared.name.is_empty() { Need::Value(0) } else { Need::Text };
        match value.digits.require(need) {
            Some(written) => value.collated(written.cast("TEXT")),
            None => value.sql.cast("TEXT"),
        }
    }
}
