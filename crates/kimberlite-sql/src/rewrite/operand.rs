//! A rewritten expression, and what is known about its values.

use std::ops::RangeInclusive;
use std::rc::Rc;

use kimberlite_value::{ColumnType, Decimal, DecimalType, ParsedTime, TimeScale};
use kimberlite_wire::{Error, ErrorCode};

use super::digits::{self, Digits};
use super::types::{Type, Unit};
use crate::interface::SortType;
use crate::tree::{IndexedField, Shape, Sql, Trait};

/// Units that differ by this many digits are seconds and nanoseconds, even if one has been scaled.
const OTHER_UNIT_DIGITS: f64 = 7.0;
const USE_DATES: &str =
    "write date(x, '-7 days'), or julianday(a) - julianday(b) for a number of days";

/// An expression's tree, and its type.
#[derive(Clone, Debug, Default)]
pub(super) struct Operand {
    /// Safe to use with any operator, without parentheses.
    pub(super) sql: Sql,
    pub(super) value_type: Type,
    /// Whether it is an unchanged value of a view's typed column.
    pub(super) is_declared: bool,
    /// The affinity that SQLite gives a table's column or a CAST.
    pub(super) declared_type: &'static str,
    pub(super) is_constant: bool,
    /// Whether it is a parameter whose value is a boolean, which has the type of 1 or 0.
    pub(super) is_boolean_parameter: bool,
    /// Whether it is a call such as `date('now')`.
    pub(super) has_constant_arguments: bool,
    /// The value of a string constant.
    pub(super) string: Option<String>,
    /// The value of a numeric literal, or of arithmetic on such literals.
    pub(super) exact: Option<Decimal>,
    /// The digits of a constant real as written, because the codes 250.10 and 250.1 differ.
    pub(super) spelling: Option<Sql>,
    /// The seconds east of UTC that the statement gives a parameter, in case it is used as a time.
    pub(super) utc_offset: Option<i32>,
    /// The parameters with labels whose value it has, at least in some rows.
    pub(super) labeled: Vec<Labeled>,
    pub(super) sources: Sources,
    /// The collation from a COLLATE clause, and that of a column.
    pub(super) explicit_collation: Option<&'static str>,
    pub(super) column_collation: Option<&'static str>,
    /// The column's name, if this reads a table directly or through simple views.
    pub(super) table_column: Option<&'static str>,
    /// For a table's `data`, that column. The table also has columns for JSON paths.
    pub(super) paths_of: Option<Sql>,
    /// For the `data` of tables, also through subqueries, their names in lower case.
    pub(super) data_of: Option<Rc<[String]>>,
    /// For `x ->> path`, the path if it is a constant.
    pub(super) json_path: Option<String>,
    /// Set if it has the key of an indexed JSON field.
    pub(super) field: Option<IndexedField>,
    /// The column `X_ns`, if this operand is the time column `X` or `date(X)`. Comparisons use it
    /// for fractions of a second, and to turn a day into a range.
    pub(super) nanos: Option<Sql>,
    pub(super) digits: Digits,
    /// Set if it is computed from a time; see [`Operand::time_scale`].
    pub(super) scale: Option<TimeScale>,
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

/// What an operand is computed from, at least in some rows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sources {
    /// A value inside a JSON document.
    pub(super) has_json: bool,
    /// A blob that is a parameter or a literal.
    pub(super) has_bytes: bool,
    /// A real that no longer has the digits with which it was written.
    pub(super) has_real: bool,
    /// Arithmetic whose result can exceed 64 bits, in which case SQLite continues with a real.
    pub(super) may_overflow: bool,
}

impl Sources {
    pub(super) fn of<'a>(inputs: impl IntoIterator<Item = &'a Operand>) -> Sources {
        inputs.into_iter().fold(Sources::default(), |all, input| Sources {
            has_json: all.has_json || input.sources.has_json,
            has_bytes: all.has_bytes || input.sources.has_bytes,
            has_real: all.has_real || input.may_be_real(),
            may_overflow: all.may_overflow || input.sources.may_overflow,
        })
    }
}

/// A parameter, and the later parameters that are its labels.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Labeled {
    pub(super) parameter: u16,
    pub(super) labels: RangeInclusive<u16>,
    /// Whether the parameter is a time of day. Its strings sort by time, so `<` can compare them.
    pub(super) is_ordered: bool,
}

/// The labeled parameters whose value one of the operands may have, each once.
pub(super) fn labeled_in<'a>(operands: impl IntoIterator<Item = &'a Operand>) -> Vec<Labeled> {
    let mut all = Vec::from_iter(operands.into_iter().flat_map(|it| &it.labeled).cloned());
    all.sort_by_key(|it| it.parameter);
    all.dedup();
    all
}

impl Operand {
    pub(super) fn new(sql: impl Into<Sql>, value_type: Type) -> Operand {
        Operand { sql: sql.into(), value_type, ..Operand::default() }
    }

    /// An expression that returns one of several others. `write` builds the same expression from
    /// their [written](Operand::written) forms.
    pub(super) fn one_of<'a>(
        sql: Sql,
        all: impl Iterator<Item = &'a Self> + Clone,
        write: impl FnOnce() -> Sql,
    ) -> Self {
        let values = all.clone().filter(|choice| choice.value_type != Type::Null);
        let types = values.clone().map(|choice| match choice.value_type {
            Type::StoredInteger => Type::Integer,
            Type::Whole if choice.declared_type == "INTEGER" => Type::Integer,
            own => own,
        });
        let value_type = types.fold(Type::Null, Type::or);
        let has_type = |it: &Self| it.is_declared && it.column_type() == value_type.column_type();
        // Any integer is a valid value of an integer column, and `true` of a boolean one.
        let is_declared = values.clone().any(has_type)
            && (matches!(value_type, Type::Integer | Type::Boolean)
                || values.clone().all(has_type));
        let inputs = all.clone().filter(|_| value_type.is_open()).map(|choice| &choice.digits);
        let digits = Digits::from(inputs, write);
        let (labeled, sources) = (labeled_in(all.clone()), Sources::of(all.clone()));
        let chosen = Operand::new(sql, value_type).scaled_like(all);
        Operand { is_declared, digits, labeled, sources, ..chosen }
    }

    /// Its written form if it has one, and otherwise its value; see [`digits`].
    pub(super) fn written(&self) -> Sql {
        self.digits.written.as_ref().unwrap_or(&self.sql).clone()
    }

    /// Turns a column that holds a written form into the value that it stands for.
    pub(super) fn open(&mut self) {
        let Some(written) = &mut self.digits.written else { return };
        *written = self.sql.clone();
        // Text contains no blob, and keeps its column's affinity this way.
        if !self.is_text() {
            self.sql = self.collated(digits::opened(&self.sql));
        }
    }

    pub(super) fn collation(&self) -> Option<&'static str> {
        self.explicit_collation.or(self.column_collation)
    }

    /// Gives its column's collation to `sql`, which stands for it.
    pub(super) fn collated(&self, sql: Sql) -> Sql {
        match self.column_collation {
            None | Some("BINARY") => sql,
            Some(name) => sql.within(Shape::Collate(name)).within(Shape::Row),
        }
    }

    pub(super) fn decimal_type(&self) -> Option<DecimalType> {
        if let Type::Decimal(own) = self.value_type { Some(own) } else { None }
    }

    /// The type with which a view has declared it.
    pub(super) fn column_type(&self) -> Option<ColumnType> {
        self.value_type.column_type().filter(|_| self.is_declared)
    }

    /// Whether it is an attribute or a view's `text` column, or a string that is computed from one.
    pub(super) fn is_from_text(&self) -> bool {
        matches!(self.value_type, Type::Text | Type::Label)
    }

    /// Whether it is an unchanged value of an attribute or a view's `text` column.
    pub(super) fn is_stored_text(&self) -> bool {
        self.value_type == Type::Label || self.value_type == Type::Text && self.is_declared
    }

    /// Whether some row could hold a real, other than a JSON number that can keep its digits.
    pub(super) fn may_be_real(&self) -> bool {
        match self.value_type {
            own if own.is_numeric() => !own.is_whole() && self.declared_type != "INTEGER",
            _ => self.sources.has_real && !self.is_text(),
        }
    }

    /// Whether its values 1 and 0 are known to stand for `true` and `false`.
    pub(super) fn is_boolean(&self) -> bool {
        self.value_type == Type::Boolean || self.is_boolean_parameter
    }

    /// Whether it is a column or a CAST whose values are strings.
    pub(super) fn is_text(&self) -> bool {
        self.is_from_text() || self.declared_type == "TEXT"
    }

    /// Whether it is a string that begins with a date.
    pub(super) fn is_date(&self) -> bool {
        matches!(self.value_type, Type::Date | Type::DateTime)
            || self.string.iter().any(|text| text.contains('-')) && self.time().is_some()
    }

    /// The type by which a lookup can sort it.
    pub(super) fn sort_type(&self) -> Option<SortType> {
        match self.declared_type {
            _ if self.explicit_collation.is_some() => None,
            "INTEGER" => Some(SortType::Integer),
            "REAL" => Some(SortType::Real),
            _ => (self.column_type() == Some(ColumnType::Date)).then_some(SortType::Date),
        }
    }

    /// Notes that conditions on it cannot reach a table's index on a field.
    pub(super) fn forget_index(&mut self) {
        (self.data_of, self.field) = (None, None);
    }

    /// Its units per second, if it is computed from a time.
    pub(super) fn time_scale(&self) -> Option<TimeScale> {
        match self.value_type {
            own if own.instant().is_some() => own.instant().map(Unit::scale),
            Type::TimeDigits => Some(TimeScale(1.0)),
            Type::JulianDay => Some(TimeScale::DAYS),
            // The Julian day of 1970-01-01.
            _ if matches!(self.sql.as_literal(), Some("2440587.5" | "2440588")) => {
                Some(TimeScale::DAYS)
            }
            _ => self.scale,
        }
    }

    pub(super) fn scaled_like<'a>(self, inputs: impl IntoIterator<Item = &'a Operand>) -> Operand {
        let scale = inputs.into_iter().filter_map(Operand::time_scale).reduce(TimeScale::or);
        Operand { scale, ..self }
    }

    /// The nanoseconds in each of its units, which its size does not reveal near 1970.
    pub(super) fn unit_ns(&self) -> Option<i64> {
        let per_second = self.time_scale().filter(|_| self.value_type.is_numeric())?.0;
        [1.0, 1e3, 1e6, 1e9].contains(&per_second).then(|| (1e9 / per_second) as i64)
    }

    /// The unit of a time, unless it has been scaled, or depends on the value of a parameter.
    pub(super) fn unit(&self) -> Option<Unit> {
        let Type::Time(_, unit) = self.value_type else { return None };
        self.time_scale()?.matches(unit.scale()).then_some(unit)
    }

    /// Rejects a sum or a comparison of seconds and nanoseconds that cannot be converted, because
    /// one side has been scaled, or is not typed as a time.
    pub(super) fn check_same_unit(&self, other: &Operand) -> Result<(), Error> {
        let ratio = self.time_scale().zip(other.time_scale()).map_or(1.0, |(a, b)| a.0 / b.0);
        let is_far = ratio.is_normal() && ratio.abs().log10().abs() >= OTHER_UNIT_DIGITS;
        // Other numbers may be combined on purpose, as in a key of two parts.
        let is_time = |it: &Operand| match it.value_type {
            Type::Time(role, _) => role.is_point(),
            own => own.is_open() || it.decimal_type().is_some(),
        };
        if is_far && (is_time(self) || is_time(other)) && self.unit().and(other.unit()).is_none() {
            let advice = "convert one of them, as in unixepoch(x) or x / 1e9";
            return Err(other.rejected("is in a different unit from", &self.label, advice));
        }
        Ok(())
    }

    /// A timestamp or a duration in another unit, or any other value as it is.
    pub(super) fn in_unit(&self, to: Unit) -> Operand {
        let (Type::Time(role, _), true) = (self.value_type, self.unit().is_some_and(|it| it != to))
        else {
            return self.clone();
        };
        let sql = match to {
            Unit::Nanos => self.sql.infix("*", "1000000000"),
            Unit::Seconds => self.sql.infix("/", "1e9"),
        };
        Operand { scale: Some(to.scale()), ..Operand::new(sql, Type::Time(role, to)) }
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

    /// The error for a date that is used as a number, or for a number that is added to one.
    pub(super) fn only_the_year(&self) -> Error {
        self.rejected("would be combined with only the year of", "a date", USE_DATES)
    }

    /// The error for a date as an argument that must be a number.
    pub(super) fn not_a_number(&self, operation: &str) -> Error {
        self.rejected("would count as only the year or the hour of a date in", operation, USE_DATES)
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
