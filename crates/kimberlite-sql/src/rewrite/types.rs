//! The type rules of `DESCRIBE`. An expression's type depends only on those of its operands.
//!
//! A type holds in every row. In contrast, a [`Kind`](super::operand::Kind) says how to compare:
//! `coalesce(time, 0)` is compared as a time, but is not one.

use crate::column_type::ColumnType;
use crate::decimal::DecimalType;
use crate::errors::is_one_of;
use crate::time::TimeForm;

const INTEGER_FUNCTIONS: &str =
    "count dense_rank instr json_array_length length ntile octet_length rank row_number";
const TEXT_FUNCTIONS: &str = "lower ltrim replace rtrim substr substring trim upper";

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum ValueType {
    #[default]
    Unknown,
    Number,
    Integer,
    /// An integer, unless it has overflowed to a real.
    Whole,
    /// A real that is computed from a view's typed column.
    Real,
    /// A string that is computed from a view's `text` column.
    Text,
    Decimal(DecimalType),
    /// `has_time` is set if a literal in it is compared as a Unix time, unlike in `7 * 86400`.
    Constant {
        value: f64,
        has_time: bool,
        is_integer: bool,
    },
    /// The literal `true` or `false`.
    Truth,
    /// A time in some rows, and a value such as a JSON field in others.
    TimeOrUntyped {
        nanos: bool,
    },
    Time {
        nanos: bool,
    },
    /// The difference of two times, or a time's remainder.
    Duration,
    /// A time divided by a constant.
    Periods {
        nanos: bool,
        length: f64,
    },
    /// An unchanged value of a view's column.
    Declared(ColumnType),
}

use ValueType::*;

impl ValueType {
    pub(super) fn constant(value: f64, is_integer: bool) -> ValueType {
        Constant { value, has_time: TimeForm::of(value).unit_ns().is_some(), is_integer }
    }

    /// The type as an operand of arithmetic.
    pub(super) fn plain(self) -> ValueType {
        match self {
            Declared(ColumnType::Timestamp) => Time { nanos: false },
            Declared(ColumnType::TimestampNs) => Time { nanos: true },
            Declared(ColumnType::Integer | ColumnType::Boolean) | Truth => Integer,
            Declared(ColumnType::Real) => Real,
            Declared(ColumnType::Text) => Text,
            Declared(_) => Unknown,
            other => other,
        }
    }

    pub(super) fn is_whole(self) -> bool {
        matches!(self.plain(), Integer | Whole | Constant { is_integer: true, .. })
    }

    /// The type of a value that comes from either of two expressions.
    pub(super) fn or(self, other: ValueType) -> ValueType {
        let is_integer =
            |of: ValueType| matches!(of.plain(), Integer | Constant { is_integer: true, .. });
        let absorbs = |kept: ValueType, other: ValueType| match kept {
            Declared(ColumnType::Integer) => is_integer(other),
            Declared(ColumnType::Boolean) => other == Truth,
            TimeOrUntyped { nanos } => other.plain() == Time { nanos },
            _ => false,
        };
        match () {
            () if self == other || absorbs(self, other) => self,
            () if absorbs(other, self) => other,
            () if self.plain() == other.plain() => self.plain(),
            () if is_integer(self) && is_integer(other) => Integer,
            () if self.is_whole() && other.is_whole() => Whole,
            () => Unknown,
        }
    }

    /// The type of `self + other`, or with another of the operators `-`, `*`, `/` and `%`.
    pub(super) fn arithmetic(self, operator: &str, other: ValueType) -> ValueType {
        match (self.plain(), operator, other.plain()) {
            (
                Constant { value: a, has_time: x, is_integer: i },
                _,
                Constant { value: b, has_time: y, is_integer: j },
            ) => {
                let value = match operator {
                    "+" => a + b,
                    "-" => a - b,
                    "*" => a * b,
                    "/" => a / b,
                    _ => return if i && j { Whole } else { Number },
                };
                // SQLite continues with a real where an integer would overflow.
                Constant { value, has_time: x || y, is_integer: i && j && value.abs() < 9e18 }
            }
            (Time { nanos: a }, "-", Time { nanos: b }) if a == b => Duration,
            // A count of nanoseconds, such as 60 * 1000000000, may look like Unix seconds.
            (Time { nanos }, "-", Constant { value, has_time: true, .. })
                if !nanos || TimeForm::of(value) == TimeForm::Nanoseconds =>
            {
                Duration
            }
            (time @ Time { .. }, "-", Constant { .. } | Duration)
            | (
                time @ Time { .. },
                "+",
                Constant { .. } | Duration | Number | Real | Integer | Whole,
            )
            | (
                Constant { .. } | Duration | Number | Real | Integer | Whole,
                "+",
                time @ Time { .. },
            ) => time,
            (Time { .. }, "%", _) | (Duration, "*" | "/", Constant { .. }) => Duration,
            (Time { nanos }, "/", Constant { value, .. }) => Periods { nanos, length: value },
            (Periods { nanos, length }, "*", Constant { value, .. })
            | (Constant { value, .. }, "*", Periods { nanos, length })
                if value == length =>
            {
                Time { nanos }
            }
            (Real, _, _) | (_, _, Real) => Real,
            (a, _, b) if a.is_whole() && b.is_whole() => Whole,
            _ => Number,
        }
    }

    /// The type of a CAST to a number, which may round as in `CAST(time / 60.0 AS INTEGER) * 60`.
    pub(super) fn cast(self, is_to_real: bool) -> ValueType {
        match self {
            Real | Decimal(_) | Declared(ColumnType::Integer | ColumnType::Real) if is_to_real => {
                Real
            }
            Periods { .. } => self,
            Constant { value, has_time, .. } => Constant { value, has_time, is_integer: false },
            _ => Unknown,
        }
    }

    /// The type of a function's result, given that of its first argument.
    pub(super) fn of_call(name: &str, first: ValueType) -> ValueType {
        match (name, first.plain()) {
            (
                "avg" | "median" | "round" | "floor" | "ceil",
                kept @ (Time { .. } | Periods { .. }),
            ) => kept,
            // SQLite's sum fails instead of overflowing to a real.
            ("sum", Integer) => Integer,
            ("abs" | "sum", whole) if whole.is_whole() => Whole,
            ("abs" | "avg" | "ceil" | "floor" | "round" | "sum" | "trunc", Real) => Real,
            (_, Text) if is_one_of(name, TEXT_FUNCTIONS) => Text,
            _ if is_one_of(name, INTEGER_FUNCTIONS) => Integer,
            _ => Unknown,
        }
    }
}
