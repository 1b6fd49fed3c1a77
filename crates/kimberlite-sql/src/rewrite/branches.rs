//! Gives one type to the branches of an expression that returns one of several values: `CASE`,
//! `coalesce`, `min` and the like, and the columns of compound queries.
//!
//! SQLite ranks every string above every number, so a timestamp and a date string must not meet
//! unconverted. [`unify`] converts the branches, and [`Operand::one_of`] then infers the result.

use kimberlite_value::{ColumnType, Converted, NANOS_PER_DAY, Notation, Scalar, TimeForm};

use super::conversion::Conversion;
use super::decimals;
use super::operand::Operand;
use super::types::{Role, Type, Unit};
use crate::errors::Result;
use crate::tree::{Sql, call, sql};

/// How an expression chooses among its branches.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Choice {
    /// By their order, so every branch must convert.
    Ranked,
    /// By a condition. A branch of another type, as in `coalesce(time, 'never')`, keeps its value.
    Conditional,
    /// The first branch is the result, and the other is only tested for equality with it.
    First,
    /// By equality with each other, as in `INTERSECT`. Text equals a JSON value or an integer as
    /// that is written, so those become text. Other branches keep their values.
    Matched,
}

/// Converts all branches to the type of the most specific one.
pub(super) fn unify(branches: &mut [&mut Operand], choice: Choice) -> Result<()> {
    if branches.iter().any(|branch| branch.decimal_type().is_some()) {
        decimals::unify(branches, choice == Choice::Ranked)?;
        if branches.iter().all(|branch| branch.value_type != Type::Real) {
            return Ok(());
        }
    }
    let has_date = branches.iter().any(|branch| branch.is_date());
    let candidates = branches.iter().take(if choice == Choice::First { 1 } else { usize::MAX });
    let target =
        candidates.filter_map(|it| Target::of(it, choice, has_date)).max_by_key(Target::rank);
    let has_unit = |unit| branches.iter().any(|branch| branch.unit() == Some(unit));
    // Durations in both units become seconds, unless a timestamp decides.
    if has_unit(Unit::Seconds) && has_unit(Unit::Nanos) {
        let unit = target.as_ref().and_then(|it| it.value_type.instant()).unwrap_or(Unit::Seconds);
        let is_amount =
            |it: &Operand| matches!(it.value_type, Type::Time(own, _) if !own.is_point());
        branches.iter_mut().filter(|it| is_amount(it)).for_each(|it| **it = it.in_unit(unit));
    }
    let Some(target) = target else { return Ok(()) };
    for branch in branches.iter_mut().filter(|branch| branch.value_type != Type::Null) {
        match target.convert(branch, choice) {
            Some(converted) => {
                let labeled = std::mem::take(&mut branch.labeled);
                **branch = Operand { labeled, sources: branch.sources, ..converted };
            }
            None if choice == Choice::Ranked => {
                let advice = "convert both to the same type; write a time as '2026-01-31'";
                return Err(branch.rejected("has a different type from", &target.label, advice));
            }
            None => {}
        }
    }
    Ok(())
}

/// The SQL by which ORDER BY sorts a value, if that differs from the value itself.
pub(super) fn sort_key(value: &Operand) -> Option<Sql> {
    match value.value_type {
        Type::TimeOrUntyped(unit) => Some(call!("kimberlite_time", &value.sql, unit.nanos())),
        Type::Decimal(_) => Some(decimals::key(&value.sql)),
        _ => None,
    }
}

/// The type to which branches convert, and what is known about the branch that determines it.
struct Target {
    value_type: Type,
    is_declared: bool,
    label: String,
}

/// Whether only the rows can tell a value's type, as for a JSON field.
pub(super) fn is_untyped(value: &Operand) -> bool {
    value.value_type.is_open() && value.string.is_none() && !value.is_text()
}

/// Whether a string differs from how a number of the type is written, as '007' does.
fn may_be_label(text: &str, is_real: bool) -> bool {
    let whole = text.split_once('.').filter(|_| is_real).map_or(text, |(whole, _)| whole);
    !whole.parse().is_ok_and(|number: i64| number.to_string() == whole || text.starts_with("-0."))
}

impl Target {
    /// `has_date` says whether any branch is a date, next to which `time - n` must be a time.
    fn of(branch: &Operand, choice: Choice, has_date: bool) -> Option<Target> {
        let value_type = match branch.value_type {
            Type::Time(role, unit) if role.is_point() => Type::Time(Role::Timestamp, unit),
            Type::Time(Role::TimestampOrDuration, unit) if has_date && branch.unit().is_some() => {
                Type::Time(Role::Timestamp, unit)
            }
            Type::TimeOrUntyped(unit) => Type::Time(Role::Timestamp, unit),
            own @ (Type::Real | Type::Date) => own,
            Type::Label if !branch.is_declared => Type::Label,
            Type::Label | Type::Text => Type::Text,
            _ if branch.column_type() == Some(ColumnType::Integer) => Type::Integer,
            // A constant has no type of its own that it could impose.
            Type::Constant(_) => return None,
            own if own.is_numeric() && choice == Choice::Ranked => {
                // No string sorts correctly with a number that is computed from a time.
                if branch.time_scale().is_some() { Type::Whole } else { Type::Number }
            }
            _ => return None,
        };
        Some(Target { value_type, is_declared: branch.is_declared, label: branch.label.clone() })
    }

    /// A type outranks those that convert to it.
    fn rank(&self) -> (u8, bool) {
        let rank = match self.value_type {
            Type::Label => 0,
            Type::Text => 1,
            Type::Number | Type::Whole => 2,
            Type::Integer => 3,
            Type::Real => 4,
            Type::Date => 5,
            Type::Time(_, Unit::Seconds) => 6,
            _ => 7,
        };
        (rank, self.is_declared)
    }

    /// The branch as a value of this type, or as one that ranks correctly with it.
    fn convert(&self, branch: &Operand, choice: Choice) -> Option<Operand> {
        let is_ranked = choice == Choice::Ranked;
        match self.value_type {
            Type::Time(_, unit) => self.time(branch, unit, is_ranked),
            Type::Date => self.date(branch, is_ranked),
            Type::Label | Type::Text => self.text(branch, choice),
            Type::Number if branch.string.is_some() => self.number(branch, is_ranked),
            Type::Number if branch.may_be_no_number() && branch.value_type != Type::Blob => {
                Some(Operand::new(call!("kimberlite_number", branch.unquoted()), Type::Untyped))
            }
            Type::Number => self.number(branch, is_ranked).or_else(|| Some(branch.clone())),
            _ => self.number(branch, is_ranked),
        }
    }

    fn relabeled(&self, branch: Operand) -> Operand {
        Operand { value_type: self.value_type, is_declared: self.is_declared, ..branch }
    }

    /// A branch that is converted in each row, where a value of another type is an error.
    fn converted(&self, branch: &Operand) -> Operand {
        let to = self.value_type.column_type().unwrap_or(ColumnType::Text);
        self.relabeled(Conversion::of_branch(to).apply(branch.clone()))
    }

    fn constant(&self, sql: Sql) -> Operand {
        self.relabeled(Operand { sql, is_constant: true, ..Operand::default() })
    }

    fn text(&self, branch: &Operand, choice: Choice) -> Option<Operand> {
        // An attribute keeps its type, so that its index applies to a compound query.
        if branch.value_type == Type::Label {
            return Some(Operand { is_declared: self.is_declared, ..branch.clone() });
        } else if branch.string.is_some() {
            return Some(self.relabeled(branch.clone()));
        } else if choice == Choice::Matched
            && (is_untyped(branch) || branch.value_type.is_integer())
        {
            return Some(Operand { value_type: Type::Text, ..self.converted(branch) });
        } else if self.value_type == Type::Label && is_untyped(branch) {
            // Either value may be meant as a number, which `min` and `max` check in each row.
            return Some(branch.clone());
        }
        let text = if branch.is_text() {
            self.relabeled(branch.clone())
        } else if choice == Choice::Ranked && is_untyped(branch) {
            self.converted(branch)
        } else {
            return None;
        };
        Some(Operand { value_type: Type::Text, ..text })
    }

    fn time(&self, branch: &Operand, unit: Unit, is_ranked: bool) -> Option<Operand> {
        let unit_ns = i128::from(unit.nanos());
        if let Some(time) = branch.time() {
            return Some(
                self.constant(sql!("({})", i64::try_from(time.nanos.div_euclid(unit_ns)).ok()?)),
            );
        }
        match branch.value_type {
            Type::Time(role, own) if role.is_point() && own != unit => Some(self.converted(branch)),
            Type::Date | Type::DateTime => Some(self.converted(branch)),
            Type::Constant(own) if branch.is_constant && own.form != TimeForm::Other => {
                let is_time = own.form.unit_ns() == Some(unit_ns);
                is_time.then(|| Operand { value_type: self.value_type, ..branch.clone() })
            }
            Type::JulianDay => None,
            own if own.is_numeric() => Some(branch.clone()),
            own if is_ranked
                && branch.string.is_none()
                && (own.is_open() || own == Type::TimeDigits) =>
            {
                Some(self.converted(branch))
            }
            // The value may not be a time, so it is converted only where it is ranked.
            _ => is_untyped(branch)
                .then(|| Operand { value_type: Type::TimeOrUntyped(unit), ..branch.clone() }),
        }
    }

    fn date(&self, branch: &Operand, is_ranked: bool) -> Option<Operand> {
        let day = branch.time().filter(|time| time.is_date() && time.nanos % NANOS_PER_DAY == 0);
        if let (Some(_), Some(text)) = (day, &branch.string)
            && let Converted::Date(day) =
                ColumnType::Date.convert(Scalar::Text(text.as_bytes()), &Notation::default())
            && (is_ranked || self.is_declared || day == *text)
        {
            return Some(self.constant(format!("'{day}'").into()));
        }
        match branch.value_type {
            Type::Date => Some(self.relabeled(branch.clone())),
            _ if is_ranked && self.is_declared && is_untyped(branch) => {
                Some(self.converted(branch))
            }
            // Strings that begin with a date sort correctly with it.
            Type::DateTime => Some(branch.clone()),
            _ if is_ranked && branch.time_scale().is_some() => None,
            _ => (!self.is_declared || branch.time().is_some()).then(|| branch.clone()),
        }
    }

    fn number(&self, branch: &Operand, is_ranked: bool) -> Option<Operand> {
        let (own, is_real) = (branch.value_type, self.value_type == Type::Real);
        let real = || self.constant(branch.sql.cast("REAL"));
        match &branch.string {
            None if is_real && matches!(own, Type::Constant(_)) => Some(real()),
            // An integer would stay one, and a later division would truncate it.
            None if is_real && own.is_numeric() && own != Type::Real => {
                Some(Operand { is_constant: false, ..real() })
            }
            None if own.is_numeric() => Some(branch.clone()),
            Some(text) if !is_ranked && may_be_label(text, is_real) => None,
            Some(text) => match Scalar::Text(text.as_bytes()).number()? {
                Scalar::Integer(number) if !is_real => Some(self.constant(sql!("({})", number))),
                _ if is_real => Some(real()),
                _ => Some(Operand::new(real().sql, Type::Number)),
            },
            None => (is_ranked && (own.is_open() || matches!(own, Type::Label | Type::TimeDigits)))
                .then(|| Operand::new(call!("kimberlite_number", &branch.sql), Type::Number)),
        }
    }
}
