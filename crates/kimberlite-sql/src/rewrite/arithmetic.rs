//! Arithmetic on numbers and times. SQLite reads a date string as its year, which is rarely
//! intended, and knows nothing about units.

use kimberlite_value::{ColumnType, Decimal, TimeForm};

use super::call::Call;
use super::operand::Operand;
use super::types::{Constant, Role, Type, Unit};
use crate::errors::Result;
use crate::tree::{Shape, Sql, call};

/// Makes a query fail if `value` is a date string at run time, unless `other` is a year.
pub(super) fn unless_date(value: &Operand, other: impl Into<Sql>) -> Sql {
    call!("kimberlite_not_date", &value.sql, other)
}

/// Adding 0 and subtracting a year are deliberate uses of a date's year.
fn is_days(value: &Operand) -> bool {
    let is_amount =
        value.value_type.is_numeric() && value.value_type.time_form() == TimeForm::Other;
    is_amount && value.is_constant && value.sql.as_literal() != Some("0")
}

/// Rejects a sum that would use only a date's year, now or when a row shows it.
fn check_dates(call: &mut Call<'_>) -> Result<()> {
    let [left, right] = &mut call.arguments[..] else { return Ok(()) };
    let is_time = |value: &Operand| value.is_date() || value.value_type.instant().is_some();
    let is_zero = |value: &Operand| value.sql.as_literal() == Some("0");
    let misuses = |date: &Operand, other| match date.value_type {
        Type::Clock => !is_zero(other),
        _ => date.is_date() && (is_days(other) || is_time(other)),
    };
    if misuses(left, right) || misuses(right, left) {
        return Err(right.only_the_year());
    }
    let may_be_days = |date: &Operand, other: &Operand| date.is_date() && !other.is_constant;
    let (a, b) = (left.sql.clone(), right.sql.clone());
    if may_be_days(left, right) {
        left.sql = unless_date(left, b);
    }
    if may_be_days(right, left) {
        right.sql = unless_date(right, a);
    }
    Ok(())
}

/// Any of the operators `+`, `-`, `*`, `/` and `%`. The result keeps track of a time's unit.
pub(super) fn numbers(call: &mut Call<'_>) -> Result<Operand> {
    if matches!(call.name, "+" | "-") {
        check_dates(call)?;
        call.arguments[0].check_same_unit(&call.arguments[1])?;
    }
    let mut result = Operand::new(call.sql(), Type::Number).scaled_like(&call.arguments);
    let (left, right) = (&call.arguments[0], &call.arguments[1]);
    if call.name == "%" {
        result.sql = remainder_of(call);
    }
    let factor = if left.is_constant && call.name == "*" { left } else { right };
    let factor = factor.sql.as_literal().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN);
    match (call.name, &mut result.scale) {
        ("*", Some(scale)) => scale.0 *= factor,
        ("/", Some(scale)) => scale.0 /= factor,
        ("%", scale) => *scale = None,
        _ => {}
    }
    Ok(result)
}

/// SQLite's `%` would first truncate both operands to integers.
fn remainder_of(call: &Call<'_>) -> Sql {
    let is_whole = |value: &Operand| {
        let own = value.value_type;
        own.is_whole() || own.formatter().is_some() || value.declared_type == "INTEGER"
    };
    if call.arguments.iter().all(is_whole) {
        let operands = call.arguments.iter().map(Operand::checked_integer).collect();
        return call.sql_with(call.name, operands);
    }
    // A calendar value counts as its year or hour.
    let number = |value: &Operand| match value.value_type.formatter() {
        Some(_) => value.sql.cast("INTEGER"),
        None => value.sql.clone(),
    };
    Sql::call("kimberlite_remainder", call.arguments.iter().map(number).collect())
}

/// `time % n`, which has the unit of the time.
pub(super) fn remainder(call: &mut Call<'_>) -> Result<Operand> {
    Ok(Operand::new(remainder_of(call), Type::Number).scaled_like(&call.arguments))
}

fn constant_of(value: &Operand) -> Constant {
    if let Type::Constant(constant) = value.value_type {
        constant
    } else {
        Constant::new(0.0, true)
    }
}

pub(super) fn constants(call: &mut Call<'_>) -> Result<Operand> {
    let result = numbers(call)?;
    let (left, right) = (&call.arguments[0], &call.arguments[1]);
    let (a, b) = (constant_of(left), constant_of(right));
    let is_integer = a.is_integer && b.is_integer;
    let shifted =
        if right.is_constant && b.form == TimeForm::Other { a.form } else { TimeForm::Other };
    let (value, form) = match call.name {
        "+" => (a.value + b.value, shifted),
        "-" => (a.value - b.value, shifted),
        "*" => (a.value * b.value, TimeForm::Other),
        "/" => (a.value / b.value, TimeForm::Other),
        _ if is_integer => return Ok(Operand { value_type: Type::Whole, ..result }),
        _ => return Ok(result),
    };
    // SQLite continues with a real where an integer would overflow.
    let (is_integer, has_time) = (is_integer && value.abs() < 9e18, a.has_time || b.has_time);
    let exact = left.exact.zip(right.exact).filter(|_| call.name != "/").and_then(|(a, b)| {
        let scale = a.own_type().arithmetic(call.name, b.own_type())?.scale;
        a.apply(call.name.as_bytes(), b, scale).ok()?
    });
    let value_type = Type::Constant(Constant { value, is_integer, form, has_time });
    Ok(Operand { value_type, exact, ..result })
}

/// `-x` of a constant.
pub(super) fn negated(call: &mut Call<'_>) -> Result<Operand> {
    let (inner, own) = (&call.arguments[0], constant_of(&call.arguments[0]));
    let is_integer = own.is_integer && own.value.abs() < 9e18;
    let negated = Constant { value: -own.value, is_integer, form: TimeForm::Other, ..own };
    let (is_constant, exact) = (inner.is_constant, inner.exact.map(Decimal::negated));
    let spelling = inner.spelling.as_ref().map(|digits| Sql::from("'-'").infix("||", digits));
    let result = Operand::new(call.sql(), Type::Constant(negated));
    Ok(Operand { is_constant, exact, spelling, ..result })
}

/// `+` and `-` with a timestamp or a duration. If seconds meet nanoseconds, the result has
/// seconds, unless a duration shifts a timestamp, which keeps its unit.
pub(super) fn shift(call: &mut Call<'_>) -> Result<Operand> {
    let (mut result, is_plus) = (numbers(call)?, call.name == "+");
    let (left, right) = (&call.arguments[0], &call.arguments[1]);
    let is_point = |value: &Operand| matches!(value.value_type, Type::Time(it, _) if it.is_point());
    let is_left = matches!(left.value_type, Type::Time(..)) && (is_point(left) || !is_point(right));
    let (time, other) = if is_left { (left, right) } else { (right, left) };
    let Type::Time(role, mut unit) = time.value_type else { return Ok(result) };
    if time.unit().zip(other.unit()).is_some_and(|(a, b)| a != b) {
        let [a, b] = [left, right].map(|value| value.in_unit(Unit::Nanos).sql);
        result.sql = a.infix(call.name.to_string(), b);
        let is_shifted =
            role.is_point() && matches!(other.value_type, Type::Time(Role::Duration, _));
        if unit == Unit::Seconds || !is_shifted {
            (result.sql, unit) = (result.sql.infix("/", "1e9"), Unit::Seconds);
        }
    } else if (is_left, is_plus, unit) == (false, false, Unit::Nanos)
        && other.value_type.time_form().unit_ns() > Some(1)
    {
        let advice = "write unixepoch('2026-01-31'), or a number of nanoseconds";
        return Err(other.rejected("is not in nanoseconds, unlike", &time.label, advice));
    }
    // A view's author may not have chosen its unit, and nobody means 86,400 nanoseconds.
    let factor = literal_factor(&other.sql);
    if time.column_type() == Some(ColumnType::TimestampNs)
        && other.time_scale().is_none()
        && factor % 3600.0 == 0.0
        && (1.0..1e9).contains(&factor)
    {
        let advice = "multiply seconds by 1000000000, or declare the column as timestamp";
        return Err(other.rejected("is not in nanoseconds, unlike", &time.label, advice));
    }
    let role = if is_left || is_plus { shifted(role, unit, is_plus, other) } else { None };
    let value_type = Type::Time(role.unwrap_or(Role::TimestampOrDuration), unit);
    Ok(Operand { value_type, scale: time.unit().map(|_| unit.scale()).or(result.scale), ..result })
}

/// The product of the literals in `days * 24 * 3600`, without its sign; 0 if a parameter is among
/// the factors.
fn literal_factor(sql: &Sql) -> f64 {
    match (sql.shape(), sql.children()) {
        (Shape::Infix(symbol), [a, b]) if symbol == "*" => literal_factor(a) * literal_factor(b),
        (Shape::Syntax("({} {})"), [_, operand]) | (Shape::List(""), [operand]) => {
            literal_factor(operand)
        }
        (Shape::Literal(text), _) => text.replace('_', "").parse().unwrap_or(0.0),
        (Shape::Parameter(_), _) => 0.0,
        _ => 1.0,
    }
}

/// The role of `time + other` or `time - other`, if it is certain.
fn shifted(role: Role, unit: Unit, is_plus: bool, other: &Operand) -> Option<Role> {
    let (is_timestamp, is_amount) = match other.value_type {
        // A count of nanoseconds, such as 60 * 1000000000, may look like Unix seconds.
        Type::Constant(Constant { value, has_time: true, .. }) => {
            (unit == Unit::Seconds || TimeForm::of(value) == TimeForm::Nanoseconds, true)
        }
        Type::Time(own, _) => (own.is_timestamp(), !own.is_point()),
        Type::Periods(..) => (false, false),
        own => (false, own.is_numeric()),
    };
    let is_fixed = matches!(other.value_type, Type::Constant(_) | Type::Time(Role::Duration, _));
    let stays = other.value_type.is_plain_number() && (is_plus || other.is_constant);
    match role {
        _ if role.is_timestamp() && is_timestamp && !is_plus => Some(Role::Duration),
        _ if !is_amount => None,
        Role::Timestamp if stays && !is_timestamp => Some(role),
        Role::Numeric { .. } if stays && !is_timestamp => Some(Role::Numeric { is_integer: false }),
        _ => (role.is_timestamp() && (is_plus || is_fixed)).then_some(Role::Computed),
    }
}

/// `+` and `-` with a Julian day.
pub(super) fn shift_days(call: &mut Call<'_>) -> Result<Operand> {
    let (result, days) = (numbers(call)?, &call.arguments[1]);
    let stays = days.value_type.is_plain_number() && (call.name == "+" || days.is_constant);
    Ok(Operand { value_type: if stays { Type::JulianDay } else { Type::Number }, ..result })
}

/// `time / 3600`
pub(super) fn periods(call: &mut Call<'_>) -> Result<Operand> {
    let (result, length) = (numbers(call)?, constant_of(&call.arguments[1]).value);
    let Type::Time(_, unit) = call.arguments[0].value_type else { return Ok(result) };
    Ok(Operand { value_type: Type::Periods(unit, length), ..result })
}

/// `time / 3600 * 3600`
pub(super) fn from_periods(call: &mut Call<'_>) -> Result<Operand> {
    let result = numbers(call)?;
    let value_type = match [call.arguments[0].value_type, call.arguments[1].value_type] {
        [Type::Periods(unit, length), Type::Constant(factor)]
        | [Type::Constant(factor), Type::Periods(unit, length)]
            if factor.value == length =>
        {
            Type::Time(Role::Computed, unit)
        }
        _ => Type::Number,
    };
    Ok(Operand { value_type, ..result })
}
