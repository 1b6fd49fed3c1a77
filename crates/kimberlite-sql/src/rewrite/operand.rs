//! A rewritten expression, and what is known about its values.

use std::rc::Rc;

use kimberlite_wire::{Error, ErrorCode};

use super::types::ValueType;
use crate::column_type::ColumnType;
use crate::decimal::{Decimal, DecimalType};
use crate::interface::SortType;
use crate::time::{ParsedTime, TimeForm, TimeScale};
use crate::tree::{IndexedField, Sql, Trait};

/// What an expression's values are, unless they are NULL.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Kind {
    /// Numbers or strings, such as JSON values.
    #[default]
    Any,
    Null,
    /// A table's integer column.
    Integer,
    /// A computed number, or a constant and what it would mean as a time.
    Number(TimeForm),
    /// A string with the digits of a [`ValueType::Decimal`].
    Decimal,
    /// A string attribute, such as `subject`.
    Label,
    Bytes,
    /// Unix time in seconds or nanoseconds.
    Time {
        nanos: bool,
    },
    /// The result of the function `date`, `time` or `datetime`.
    Formatted(&'static str),
    JulianDay,
    /// Unix time as a string.
    TimeDigits,
    /// The result of `->`, in which strings are quoted.
    Json,
}

pub(super) const NUMBER: Kind = Kind::Number(TimeForm::Other);

impl Kind {
    pub(super) fn is_numeric(self) -> bool {
        matches!(self, Kind::Integer | Kind::Number(_) | Kind::Time { .. } | Kind::JulianDay)
    }

    /// The type of a value that is not derived from others, such as a table's column.
    pub(super) fn own_type(self) -> ValueType {
        if let Kind::Time { nanos } = self { ValueType::Time { nanos } } else { ValueType::Unknown }
    }

    /// The kind of a value that comes from either of two expressions.
    pub(super) fn or(self, other: Kind) -> Kind {
        match (self, other) {
            _ if self == other => self,
            (kind, Kind::Null) | (Kind::Null, kind) => kind,
            (Kind::Bytes, _) | (_, Kind::Bytes) => Kind::Bytes,
            (time @ Kind::Time { .. }, NUMBER) | (NUMBER, time @ Kind::Time { .. }) => time,
            _ if self.is_numeric() && other.is_numeric() => NUMBER,
            _ => Kind::Any,
        }
    }
}

/// An expression's tree, and its type.
#[derive(Clone, Debug, Default)]
pub(super) struct Operand {
    /// Safe to use with any operator, without parentheses.
    pub(super) sql: Sql,
    pub(super) kind: Kind,
    /// The type of a table's column or a CAST.
    pub(super) declared_type: &'static str,
    pub(super) is_constant: bool,
    /// Whether it is a call such as `date('now')`.
    pub(super) has_constant_arguments: bool,
    /// The value of a string constant.
    pub(super) string: Option<String>,
    /// The value of a numeric literal, or of arithmetic on such literals.
    pub(super) exact: Option<Decimal>,
    /// The seconds east of UTC that the statement gives a parameter, in case it is used as a time.
    pub(super) utc_offset: Option<i32>,
    /// The collation from a COLLATE clause, and that of a column.
    pub(super) explicit_collation: Option<&'static str>,
    pub(super) column_collation: Option<&'static str>,
    /// The column's name, if this reads a table directly or through simple views.
    pub(super) table_column: Option<&'static str>,
    /// For a table's `data`, that column. The table also has columns for JSON paths.
    pub(super) paths_of: Option<Sql>,
    /// For the `data` of tables, also through subqueries, their names in lower case.
    pub(super) data_of: Option<Rc<[String]>>,
    /// Set if it has the key of an indexed JSON field.
    pub(super) field: Option<IndexedField>,
    /// The same value before it was rounded; see [`Operand::nanos`] and [`Operand::json`].
    pub(super) precise: Option<Sql>,
    /// Set if it is computed from a time.
    pub(super) scale: Option<TimeScale>,
    pub(super) value_type: ValueType,
    /// Whether it converts one column of a view, and is therefore NULL if that column is.
    pub(super) is_converted: bool,
    /// Whether it is a result column of a subquery.
    pub(super) is_exported: bool,
    /// The fields of a row value.
    pub(super) fields: Vec<Operand>,
    /// How errors refer to it, and its position in the statement.
    pub(super) label: String,
    pub(super) at: usize,
}

impl Operand {
    pub(super) fn new(sql: impl Into<Sql>, kind: Kind) -> Operand {
        Operand { sql: sql.into(), kind, ..Operand::default() }
    }

    /// An expression that returns one of several others.
    pub(super) fn one_of<'a>(sql: Sql, all: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let kind = match all.clone().fold(Kind::Null, |kind, choice| kind.or(choice.kind)) {
            Kind::Integer | Kind::Number(_) => NUMBER,
            kind => kind,
        };
        let types = all.clone().filter(|choice| choice.kind != Kind::Null).map(|choice| {
            match (choice.value_type, choice.declared_type) {
                (ValueType::Unknown, "INTEGER") => ValueType::Integer,
                (known, _) => known,
            }
        });
        let value_type = types.reduce(ValueType::or).unwrap_or_default();
        Operand { value_type, ..Operand::new(sql, kind).scaled_like(all) }
    }

    /// For a time in seconds or its `date`, the column with the same time in nanoseconds.
    pub(super) fn nanos(&self) -> Option<&Sql> {
        self.precise.as_ref().filter(|_| self.kind != Kind::Any)
    }

    /// For a value from JSON, the same value with a real replaced by its written digits.
    pub(super) fn as_written(&self) -> Option<&Sql> {
        self.precise.as_ref().filter(|_| self.kind == Kind::Any)
    }

    pub(super) fn decimal_type(&self) -> Option<DecimalType> {
        if let ValueType::Decimal(own) = self.value_type { Some(own) } else { None }
    }

    /// Whether a view has declared it as text.
    pub(super) fn is_declared_text(&self) -> bool {
        self.value_type == ValueType::Declared(ColumnType::Text)
    }

    /// Whether it is a view's `text` column, or a string that is computed from one.
    pub(super) fn is_from_text(&self) -> bool {
        self.value_type.plain() == ValueType::Text
    }

    /// Whether it is a column or a CAST whose values are strings.
    pub(super) fn is_text(&self) -> bool {
        self.is_from_text() || self.kind == Kind::Label || self.declared_type == "TEXT"
    }

    /// The type by which a lookup can sort it.
    pub(super) fn sort_type(&self) -> Option<SortType> {
        match (self.declared_type, self.value_type) {
            _ if self.explicit_collation.is_some() => None,
            ("INTEGER", _) => Some(SortType::Integer),
            ("REAL", _) => Some(SortType::Real),
            (_, ValueType::Declared(ColumnType::Date)) => Some(SortType::Date),
            _ => None,
        }
    }

    /// Notes that conditions on it cannot reach a table's index on a field.
    pub(super) fn forget_index(&mut self) {
        (self.data_of, self.field) = (None, None);
    }

    /// Its type as an operand of arithmetic.
    pub(super) fn numeric_type(&self) -> ValueType {
        match (self.value_type, self.kind) {
            (ValueType::Unknown, Kind::Integer | Kind::Number(_)) => {
                let is_whole = self.kind == Kind::Integer || self.declared_type == "INTEGER";
                if is_whole { ValueType::Whole } else { ValueType::Number }
            }
            (known, _) => known,
        }
    }

    pub(super) fn scaled_like<'a>(self, inputs: impl IntoIterator<Item = &'a Operand>) -> Operand {
        let scale = |input: &Operand| match input.kind {
            Kind::Time { nanos: true } => Some(TimeScale(1e9)),
            Kind::Time { .. } | Kind::TimeDigits => Some(TimeScale(1.0)),
            Kind::JulianDay => Some(TimeScale::DAYS),
            // The Julian day of 1970-01-01.
            _ if matches!(input.sql.as_literal(), Some("2440587.5" | "2440588")) => {
                Some(TimeScale::DAYS)
            }
            _ => input.scale,
        };
        Operand { scale: inputs.into_iter().filter_map(scale).reduce(TimeScale::or), ..self }
    }

    /// The time that a string constant spells.
    pub(super) fn time(&self) -> Option<ParsedTime> {
        let time = ParsedTime::parse(self.string.as_ref()?.as_bytes())?;
        Some(self.utc_offset.map_or(time, |offset| time.at_offset(offset)))
    }

    /// Whether evaluating it twice may give different values.
    pub(super) fn is_volatile(&self) -> bool {
        self.sql.has(Trait::Random)
    }

    /// The error for an operand that cannot be used with `other`. It never quotes a value.
    pub(super) fn rejected(&self, problem: &str, other: &str, advice: &str) -> Error {
        let other = if (1..100).contains(&other.len()) { other } else { "the other operand" };
        let rest = format!("{problem} {other}: {advice}");
        if let Some(number) = self.sql.as_parameter() {
            return Error::invalid(format!("parameter {number} {rest}")).with_value(number.into());
        }
        let detail = format!("the value at byte {} of the statement {rest}", self.at);
        Error::new(ErrorCode::QuerySyntax, detail).with_value(self.at as u64)
    }
}

pub(super) fn trees(operands: &[Operand]) -> Vec<Sql> {
    operands.iter().map(|operand| operand.sql.clone()).collect()
}
