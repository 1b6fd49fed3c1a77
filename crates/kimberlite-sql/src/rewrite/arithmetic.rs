//! Arithmetic on times. SQLite reads a date string as its year, which is rarely intended.

use super::operand::{Kind, NUMBER, Operand};
use crate::errors::Result;
use crate::time::TimeForm;
use crate::tree::{Sql, call};

/// Makes a query fail if `value` is a date string at run time, unless `other` is a year.
pub(super) fn unless_date(value: &Operand, other: impl Into<Sql>) -> Sql {
    call!("kimberlite_not_date", &value.sql, other)
}

fn is_date(operand: &Operand) -> bool {
    matches!(operand.kind, Kind::Formatted("date" | "datetime"))
        || operand.time().is_some() && operand.string.iter().any(|text| text.contains('-'))
}

/// Adding 0 and subtracting a year are deliberate uses of a date's year.
fn is_days(operand: &Operand) -> bool {
    operand.kind == NUMBER && operand.is_constant && operand.sql.as_literal() != Some("0")
}

pub(super) fn sum(left: &Operand, is_plus: bool, right: &Operand) -> Result<Operand> {
    let is_time = |operand: &Operand| is_date(operand) || matches!(operand.kind, Kind::Time { .. });
    let misuses = |date, other| is_date(date) && (is_days(other) || is_time(other));
    if misuses(left, right) || misuses(right, left) {
        let advice =
            "write date(x, '-7 days'), or julianday(a) - julianday(b) for a number of days";
        return Err(right.rejected("would be combined with only the year of", "a date", advice));
    }
    let (mut a, mut b) = (left.sql.clone(), right.sql.clone());
    if left.kind == Kind::Any && (is_days(right) || is_time(right)) {
        a = unless_date(left, "0");
    } else if right.kind == Kind::Any && !is_plus && (is_time(left) || left.kind == Kind::Any) {
        b = unless_date(right, &left.sql);
    }
    // A time plus or minus a duration is a time.
    let kind = match (left.kind, right.kind) {
        (Kind::Time { nanos: false }, Kind::Number(TimeForm::Seconds)) => NUMBER,
        (Kind::Time { .. }, Kind::Number(TimeForm::Nanoseconds)) => NUMBER,
        (Kind::Time { .. } | Kind::JulianDay, Kind::Number(_)) if is_plus || right.is_constant => {
            left.kind
        }
        (Kind::Number(_), Kind::Time { .. }) if is_plus => right.kind,
        (Kind::Number(_), NUMBER) if right.is_constant => left.kind,
        _ => NUMBER,
    };
    let sql = a.infix(if is_plus { "+" } else { "-" }, b);
    Ok(Operand::new(sql, kind).scaled_like([left, right]))
}

/// Tracks the unit of a time through a multiplication, or a division if `exponent` is -1.
pub(super) fn product(sql: Sql, left: &Operand, exponent: i32, right: &Operand) -> Operand {
    let factor = if left.is_constant && exponent == 1 { left } else { right };
    let factor = factor.sql.as_literal().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN);
    let mut product = Operand::new(sql, NUMBER).scaled_like([left, right]);
    product.scale.iter_mut().for_each(|scale| scale.0 *= factor.powi(exponent));
    product
}
