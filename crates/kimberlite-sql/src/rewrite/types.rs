//! The type of an expression. It holds in every row, apart from NULL.

use kimberlite_value::{ColumnType, DecimalType, TimeForm, TimeScale};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Type {
    /// Numbers or strings, such as JSON values. SQLite's rules apply to them.
    #[default]
    Untyped,
    Null,
    Boolean,
    /// A table's integer column, whose index needs SQLite's own operators.
    StoredInteger,
    Integer,
    /// An integer, unless it has overflowed to a real.
    Whole,
    /// A real that is computed from a view's typed column.
    Real,
    /// An integer or a real.
    Number,
    /// A numeric literal or parameter, or arithmetic on those.
    Constant(Constant),
    /// A string with exactly the digits of its scale.
    Decimal(DecimalType),
    /// A number of seconds or nanoseconds.
    Time(Role, Unit),
    /// A timestamp divided by this constant.
    Periods(Unit, f64),
    JulianDay,
    /// A timestamp in some rows, and a value such as a JSON field in others.
    TimeOrUntyped(Unit),
    /// A string attribute, such as `subject`, or a choice among attributes and string constants.
    Label,
    /// A view's `text` column, or a string that is computed from one or from an attribute.
    Text,
    /// Text in some rows and another value in others, or text that may have been built as a time.
    TextOrUntyped,
    /// Unix time as a string.
    TimeDigits,
    /// The strings that the functions `date`, `datetime` and `time` return.
    Date,
    DateTime,
    Clock,
    /// JSON text, in which strings are quoted.
    Json,
    /// Bytes, at least in some rows.
    Blob,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Constant {
    pub(super) value: f64,
    pub(super) is_integer: bool,
    /// What it would mean as a time, as it is written.
    pub(super) form: TimeForm,
    /// Whether a literal in it is a Unix time, unlike in `7 * 86400`.
    pub(super) has_time: bool,
}

/// What a number of seconds or nanoseconds stands for. Drivers return only the first two as times.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Role {
    Timestamp,
    /// A timestamp that may have been rounded to a day, and can therefore equal a date.
    Computed,
    /// A timestamp that was cast to a number, or is a number in some rows.
    Numeric {
        is_integer: bool,
    },
    /// The difference of two timestamps, or a timestamp's remainder.
    Duration,
    /// Either of those: `time - n` is a duration if `n` holds Unix time.
    TimestampOrDuration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Unit {
    Seconds,
    Nanos,
}

use Type::*;

impl Role {
    pub(super) fn is_timestamp(self) -> bool {
        matches!(self, Role::Timestamp | Role::Computed)
    }

    /// Whether it counts from 1970.
    pub(super) fn is_point(self) -> bool {
        !matches!(self, Role::Duration | Role::TimestampOrDuration)
    }
}

impl Unit {
    pub(super) fn nanos(self) -> i64 {
        if self == Unit::Nanos { 1 } else { 1_000_000_000 }
    }

    pub(super) fn scale(self) -> TimeScale {
        TimeScale(1e9 / self.nanos() as f64)
    }

    pub(super) fn column_type(self) -> ColumnType {
        if self == Unit::Nanos { ColumnType::TimestampNs } else { ColumnType::Timestamp }
    }
}

impl Constant {
    pub(super) fn new(value: f64, is_integer: bool) -> Constant {
        let form = TimeForm::of(value);
        Constant { value, is_integer, form, has_time: form.unit_ns().is_some() }
    }
}

impl Type {
    pub(super) const TIMESTAMP: Type = Time(Role::Timestamp, Unit::Seconds);

    /// The type of a view's column.
    pub(super) fn of(declared: ColumnType) -> Type {
        match declared {
            ColumnType::Integer => Integer,
            ColumnType::Real => Real,
            ColumnType::Text => Text,
            ColumnType::Boolean => Boolean,
            ColumnType::Timestamp => Type::TIMESTAMP,
            ColumnType::TimestampNs => Time(Role::Timestamp, Unit::Nanos),
            ColumnType::Date => Date,
            ColumnType::Json => Json,
            ColumnType::Blob => Blob,
        }
    }

    /// The inverse of [`Type::of`]. A table's own column keeps its type in a view.
    pub(super) fn column_type(self) -> Option<ColumnType> {
        match self {
            StoredInteger => Some(ColumnType::Integer),
            Label => Some(ColumnType::Text),
            _ => ColumnType::ALL.into_iter().map(|it| it.0).find(|it| Type::of(*it) == self),
        }
    }

    /// The unit of a time that converts whatever it is compared with.
    pub(super) fn instant(self) -> Option<Unit> {
        match self {
            Time(Role::Timestamp | Role::Numeric { .. }, unit) => Some(unit),
            _ => None,
        }
    }

    /// Whether SQLite holds its values as integers or reals.
    pub(super) fn is_numeric(self) -> bool {
        matches!(self, StoredInteger | Time(..) | JulianDay) || self.is_plain_number()
    }

    /// Whether it is numeric, and is compared as a number whatever the other operand is.
    pub(super) fn is_plain_number(self) -> bool {
        match self {
            Boolean | Integer | Whole | Real | Number | Constant(_) | Periods(..) => true,
            Time(..) => self.instant().is_none(),
            _ => false,
        }
    }

    pub(super) fn is_integer(self) -> bool {
        match self {
            Boolean | StoredInteger | Integer => true,
            Constant(constant) => constant.is_integer,
            other => matches!(other, Time(Role::Numeric { is_integer: true }, _)),
        }
    }

    pub(super) fn is_whole(self) -> bool {
        self == Whole || self.is_integer()
    }

    /// Whether its values can be strings of any form, such as the digits of a JSON number.
    pub(super) fn is_open(self) -> bool {
        matches!(self, Untyped | TimeOrUntyped(_) | Text | TextOrUntyped)
    }

    /// Whether it comes from an attribute or a `text` column, at least in some rows.
    pub(super) fn has_text(self) -> bool {
        matches!(self, Label | Text | TextOrUntyped)
    }

    /// What a constant would mean as a time.
    pub(super) fn time_form(self) -> TimeForm {
        if let Constant(constant) = self { constant.form } else { TimeForm::Other }
    }

    /// The function whose format its strings have.
    pub(super) fn formatter(self) -> Option<&'static str> {
        match self {
            Date => Some("date"),
            DateTime => Some("datetime"),
            Clock => Some("time"),
            _ => None,
        }
    }

    /// The type of a value that comes from either of two expressions.
    pub(super) fn or(self, other: Type) -> Type {
        self.includes(other).or_else(|| other.includes(self)).unwrap_or(match () {
            () if self.is_integer() && other.is_integer() => Integer,
            () if self.is_whole() && other.is_whole() => Whole,
            () if self.is_numeric() && other.is_numeric() => Number,
            () if self.has_text() || other.has_text() => TextOrUntyped,
            () => Untyped,
        })
    }

    /// The result of [`Type::or`], if this type determines it.
    fn includes(self, other: Type) -> Option<Type> {
        let is_amount = other.is_numeric() && other.time_form() == TimeForm::Other;
        match (self, other) {
            (_, Null) | (Blob, _) | (Text, Label) => Some(self),
            _ if self == other => Some(self),
            (TimeOrUntyped(own), Time(role, unit)) if own == unit && role.is_point() => Some(self),
            (Time(_, own), Time(_, unit)) if own != unit => None,
            (Time(Role::Timestamp, _), Time(Role::Computed, _)) => Some(self),
            (Time(Role::Computed, _), Time(Role::Timestamp, _)) => None,
            (Time(_, unit), _) if is_amount && self.instant().or(other.instant()).is_some() => {
                let is_integer = self.is_integer() && other.is_integer();
                Some(Time(Role::Numeric { is_integer }, unit))
            }
            (Time(_, unit), _) if is_amount => Some(Time(Role::TimestampOrDuration, unit)),
            _ => None,
        }
    }
}
