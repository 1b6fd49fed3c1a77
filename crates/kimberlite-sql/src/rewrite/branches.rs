//! Gives one type to the branches of an expression that returns one of several values: `CASE`,
//! `coalesce`, `min` and the like, and the columns of compound queries.
//!
//! SQLite ranks every string above every number, so a timestamp and a date string must not meet
//! unconverted. [`unify`] converts the branches, and [`Operand::one_of`] then infers the result.

use super::conversion::Conversion;
use super::decimals;
use super::operand::{Kind, NUMBER, Operand};
use super::types::ValueType::{self, Constant, Declared, Time, TimeOrUntyped};
use crate::column_type::{ColumnType, Converted, Notation};
use crate::errors::Result;
use crate::scalar::Scalar;
use crate::time::{NANOS_PER_DAY, TimeForm};
use crate::tree::{Sql, Trait, call, sql};

const DATE: Kind = Kind::Formatted("date");

/// How an expression chooses among its branches.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Choice {
    /// By their order, so every branch must convert.
    Ranked,
    /// By a condition. A branch of another type, as in `coalesce(time, 'never')`, keeps its value.
    Conditional,
    /// The first branch is the result, and the other is only tested for equality with it.
    First,
}

/// Converts all branches to the type of the most specific one.
pub(super) fn unify(branches: &mut [&mut Operand], choice: Choice) -> Result<()> {
    if branches.iter().any(|branch| branch.kind == Kind::Decimal) {
        decimals::unify(branches)?;
        if branches.iter().all(|branch| branch.value_type != ValueType::Real) {
            return Ok(());
        }
    }
    let candidates = branches.iter().take(if choice == Choice::First { 1 } else { usize::MAX });
    let Some(target) = candidates.filter_map(|it| Target::of(it)).max_by_key(Target::rank) else {
        return Ok(());
    };
    for branch in branches.iter_mut().filter(|branch| branch.kind != Kind::Null) {
        match target.convert(branch, choice) {
            Some(converted) => **branch = converted,
            None if choice == Choice::Ranked => {
                let advice = "convert both to the same type; write a time as '2026-01-31'";
                return Err(branch.rejected("has a different type from", &target.label, advice));
            }
            None => {}
        }
    }
    Ok(())
}

/// For a `result` that is chosen or composed from `branches`, its [`Operand::as_written`] form.
/// `choose` applies the same operation to the branches' own written forms.
pub(super) fn written_choice(
    result: &Operand,
    branches: &[Operand],
    choose: impl FnOnce(Vec<Sql>) -> Sql,
) -> Option<Sql> {
    let has_digits =
        result.kind == Kind::Any && branches.iter().any(|it| it.as_written().is_some());
    let may_repeat = !result.sql.has(Trait::Query) && !result.sql.has(Trait::Random);
    let written = branches.iter().map(|it| it.as_written().unwrap_or(&it.sql).clone());
    (has_digits && may_repeat).then(|| choose(written.collect()))
}

/// The SQL by which ORDER BY sorts a value, if that differs from the value itself.
pub(super) fn sort_key(value: &Operand) -> Option<Sql> {
    match value.value_type {
        TimeOrUntyped { nanos } => {
            Some(call!("kimberlite_time", &value.sql, if nanos { 1_i64 } else { 1_000_000_000 }))
        }
        ValueType::Decimal(_) => Some(decimals::key(&value.sql)),
        _ => None,
    }
}

/// The type to which branches convert.
struct Target {
    to: ColumnType,
    /// The type and the label of the branch that determines it.
    value_type: ValueType,
    label: String,
}

/// Whether a value is Unix time in nanoseconds or in seconds; `None` if it is neither.
fn is_in_nanos(value: &Operand) -> Option<bool> {
    match (value.value_type.plain(), value.kind) {
        (Time { nanos }, _) | (_, Kind::Time { nanos }) => Some(nanos),
        _ => None,
    }
}

/// Whether only the rows can tell a value's type, as for a JSON field.
pub(super) fn is_untyped(value: &Operand) -> bool {
    value.kind == Kind::Any && value.string.is_none() && !value.is_text()
}

/// Whether a string differs from how a number of the type is written, as '007' does.
fn may_be_label(text: &str, is_real: bool) -> bool {
    let whole = text.split_once('.').filter(|_| is_real).map_or(text, |(whole, _)| whole);
    !whole.parse().is_ok_and(|number: i64| number.to_string() == whole || text.starts_with("-0."))
}

impl Target {
    fn of(branch: &Operand) -> Option<Target> {
        use ColumnType::{Date, Integer, Real, Text, Timestamp, TimestampNs};
        let time = |nanos| if nanos { TimestampNs } else { Timestamp };
        let (to, value_type) = match (branch.value_type, is_in_nanos(branch)) {
            (own @ Declared(to @ (Integer | Real | Text | Date | Timestamp | TimestampNs)), _) => {
                (to, own)
            }
            (ValueType::Real, _) => (Real, ValueType::Real),
            (ValueType::Text, _) => (Text, ValueType::Text),
            (TimeOrUntyped { nanos }, _) | (_, Some(nanos)) => (time(nanos), Time { nanos }),
            _ if branch.kind == DATE => (Date, ValueType::Unknown),
            _ => return None,
        };
        Some(Target { to, value_type, label: branch.label.clone() })
    }

    /// A type outranks those that convert to it.
    fn rank(&self) -> (Option<usize>, bool) {
        use ColumnType::{Date, Integer, Real, Text, Timestamp, TimestampNs};
        let order = [Text, Integer, Real, Date, Timestamp, TimestampNs];
        (order.iter().position(|to| *to == self.to), matches!(self.value_type, Declared(_)))
    }

    /// The branch as a value of this type, or as one that ranks correctly with it.
    fn convert(&self, branch: &Operand, choice: Choice) -> Option<Operand> {
        let is_ranked = choice == Choice::Ranked;
        match self.to {
            ColumnType::Timestamp | ColumnType::TimestampNs => self.time(branch, is_ranked),
            ColumnType::Date => self.date(branch, is_ranked),
            ColumnType::Text if branch.string.is_some() || branch.is_text() => {
                Some(self.relabeled(branch))
            }
            ColumnType::Text => (is_ranked && is_untyped(branch)).then(|| self.converted(branch)),
            _ => self.number(branch, is_ranked),
        }
    }

    fn relabeled(&self, branch: &Operand) -> Operand {
        Operand { value_type: self.value_type, ..branch.clone() }
    }

    /// A branch that is converted in each row, where a value of another type is an error.
    fn converted(&self, branch: &Operand) -> Operand {
        let converted = Conversion::of_branch(self.to).apply(branch.clone());
        Operand { value_type: self.value_type, ..converted }
    }

    fn constant(&self, sql: Sql, kind: Kind) -> Operand {
        Operand { is_constant: true, value_type: self.value_type, ..Operand::new(sql, kind) }
    }

    fn time(&self, branch: &Operand, is_ranked: bool) -> Option<Operand> {
        let nanos = self.to == ColumnType::TimestampNs;
        let (kind, unit_ns) = (Kind::Time { nanos }, if nanos { 1 } else { 1_000_000_000 });
        if let Some(time) = branch.time() {
            let count = i64::try_from(time.nanos.div_euclid(unit_ns)).ok()?;
            return Some(self.constant(sql!("({})", count), kind));
        }
        match (is_in_nanos(branch), branch.kind) {
            (Some(own), _) if own == nanos => Some(branch.clone()),
            (Some(_), _) | (_, Kind::Formatted("date" | "datetime")) => {
                Some(self.converted(branch))
            }
            (_, Kind::Number(form)) if branch.is_constant && form != TimeForm::Other => {
                let is_time = form.unit_ns() == Some(unit_ns);
                is_time.then(|| Operand { kind, value_type: Time { nanos }, ..branch.clone() })
            }
            (_, Kind::Number(_) | Kind::Integer) => Some(branch.clone()),
            (_, Kind::Any | Kind::TimeDigits) if is_ranked && branch.string.is_none() => {
                Some(self.converted(branch))
            }
            // The value may not be a time, so it is converted only where it is ranked.
            _ => is_untyped(branch)
                .then(|| Operand { value_type: TimeOrUntyped { nanos }, ..branch.clone() }),
        }
    }

    fn date(&self, branch: &Operand, is_ranked: bool) -> Option<Operand> {
        let is_declared = self.value_type != ValueType::Unknown;
        let day = branch.time().filter(|time| time.is_date() && time.nanos % NANOS_PER_DAY == 0);
        if let (Some(_), Some(text)) = (day, &branch.string)
            && let Converted::Date(day) =
                self.to.convert(Scalar::Text(text.as_bytes()), &Notation::default())
            && (is_ranked || is_declared || day == *text)
        {
            return Some(self.constant(format!("'{day}'").into(), DATE));
        }
        match branch.kind {
            DATE => Some(self.relabeled(branch)),
            _ if is_ranked && is_declared && is_untyped(branch) => Some(self.converted(branch)),
            // Strings that begin with a date sort correctly with it.
            Kind::Formatted("datetime") => Some(branch.clone()),
            Kind::Any if !is_declared || branch.time().is_some() => Some(branch.clone()),
            _ => (!is_declared).then(|| branch.clone()),
        }
    }

    fn number(&self, branch: &Operand, is_ranked: bool) -> Option<Operand> {
        let is_real = self.to == ColumnType::Real;
        let real = |sql: &Sql| self.constant(sql.cast("REAL"), NUMBER);
        match &branch.string {
            None if is_real && matches!(branch.value_type, Constant { .. }) => {
                Some(real(&branch.sql))
            }
            // An integer would stay one, and a later division would truncate it.
            None if is_real
                && branch.kind.is_numeric()
                && branch.value_type.plain() != ValueType::Real =>
            {
                Some(Operand { is_constant: false, ..real(&branch.sql) })
            }
            None if branch.kind.is_numeric() => Some(branch.clone()),
            Some(text) if !is_ranked && may_be_label(text, is_real) => None,
            Some(text) => match Scalar::Text(text.as_bytes()).number()? {
                Scalar::Integer(number) if !is_real => {
                    Some(self.constant(sql!("({})", number), NUMBER))
                }
                _ if is_real => Some(real(&branch.sql)),
                _ => Some(Operand::new(real(&branch.sql).sql, NUMBER)),
            },
            None => (is_ranked && branch.kind == Kind::Any)
                .then(|| Operand::new(call!("kimberlite_number", &branch.sql), NUMBER)),
        }
    }
}
