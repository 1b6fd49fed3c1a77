//! Expressions with a decimal operand. Their result is a decimal of a known scale, unless another
//! operand is declared or cast as a real.

use kimberlite_value::{Decimal, DecimalType, Returned, Scalar};

use super::call::{Call, scaled};
use super::digits::Need;
use super::operand::{Operand, trees};
use super::types::Type;
use crate::errors::{Result, syntax_error};
use crate::tree::{Sql, call};

/// Up to this scale, the digits of a computed real are never taken for a rounding error.
const OPERAND_SCALE: u8 = 8;
const ADVICE: &str = "use a number such as 12.50, or convert the decimal with CAST(x AS TEXT)";

pub(super) fn decimal(sql: Sql, own: DecimalType) -> Operand {
    Operand::new(sql, Type::Decimal(own))
}

fn is_real(value: &Operand) -> bool {
    value.declared_type == "REAL" || value.value_type == Type::Real
}

fn real(sql: Sql) -> Operand {
    Operand::new(sql, Type::Real)
}

/// A decimal as a real, or any other operand as it is.
fn to_real(value: &Operand) -> Operand {
    let cast = || Operand { declared_type: "REAL", ..real(value.sql.cast("REAL")) };
    if value.decimal_type().is_some() { cast() } else { value.clone() }
}

/// An operand with all the digits that it has, and the type that holds them. `None` if it cannot
/// be a number. A computed real loses its rounding error, but no digit within `scale`.
pub(super) fn digits(value: &Operand, scale: u8) -> Option<(Sql, DecimalType)> {
    let spelled = value.string.as_ref().map(|text| Decimal::of(Scalar::Text(text.as_bytes()), 0));
    if let Some(constant) = value.exact.map(Ok).or(spelled) {
        let constant = constant.ok()?;
        return Some((format!("'{constant}'").into(), constant.own_type()));
    }
    Some(match value.value_type {
        Type::Decimal(own) => (value.sql.clone(), own),
        Type::Null => (value.sql.clone(), DecimalType::new(1, 0)?),
        own if own.is_whole() => (value.sql.clone(), DecimalType::new(19, 0)?),
        Type::Date | Type::DateTime | Type::Clock => return None,
        own => {
            let is_computed = own.is_numeric() && value.sql.as_parameter().is_none();
            let sql = match value.digits.require(Need::Value(scale)) {
                Some(written) => written.clone(),
                None if is_computed || own == Type::Json => {
                    call!("kimberlite_digits", &value.sql, scale)
                }
                None => value.sql.clone(),
            };
            (sql, DecimalType::UNSIZED)
        }
    })
}

/// Like [`digits`], but a computed real that is too long for `scale` keeps whatever digits it has,
/// instead of being an error.
fn lenient_digits(value: &Operand, scale: u8) -> Option<(Sql, DecimalType)> {
    let (sql, own) = digits(value, scale)?;
    Some((
        if own.is_rounded && value.value_type.is_numeric() { sql.cast("TEXT") } else { sql },
        own,
    ))
}

/// The digits of an operand that is used with `other`.
fn number(value: &Operand, other: &Operand) -> Result<(Sql, DecimalType)> {
    let rejected = || value.rejected("is not a number, unlike", &other.label, ADVICE);
    lenient_digits(value, OPERAND_SCALE).ok_or_else(rejected)
}

/// Converts digits to a type. For a view's `column`, given by its label and whether it is strict, a
/// value that would be rounded is an error. If the label is NULL, a non-number becomes NULL.
pub(super) fn converted(digits: Sql, to: DecimalType, column: Option<(&str, bool)>) -> Operand {
    let mut arguments = vec![digits, to.precision.into(), to.scale.into()];
    if let Some((label, is_strict)) = column {
        arguments.push(label.into());
        arguments.extend(is_strict.then(|| 1_u8.into()));
    }
    decimal(Sql::call("kimberlite_to_decimal", arguments), to)
}

/// `CAST(value AS DECIMAL(…))`
pub(super) fn cast(value: &Operand, to: DecimalType) -> Result<Operand> {
    let rejected = || value.rejected("is not a number, unlike", "a decimal", "write '12.50'");
    let stays = value.decimal_type().is_some_and(|own| own.returned == Returned::AsDecimal);
    let to = if stays { to.at_least(Returned::AsDecimal) } else { to };
    let read = if to.returned == Returned::AsDecimal { digits } else { lenient_digits };
    Ok(converted(read(value, to.scale).ok_or_else(rejected)?.0, to, None))
}

/// `decimal(value, precision, scale)`
pub(super) fn conversion(call: &mut Call<'_>) -> Result<Operand> {
    match &call.arguments[..] {
        [value, precision, scale @ ..] if scale.len() < 2 && call.is_plain() => {
            cast(value, sized(precision, scale.first())?.at_least(Returned::AsDecimal))
        }
        _ => Err(syntax_error("write decimal(x, precision, scale)", call.at())),
    }
}

/// The type that a precision and an optional scale denote.
pub(super) fn sized(precision: &Operand, scale: Option<&Operand>) -> Result<DecimalType> {
    let digits = |size: &Operand| size.sql.as_literal()?.parse::<u8>().ok();
    let size = digits(precision).zip(scale.map_or(Some(0), digits));
    // Other dialects allow more digits. A value that needs them overflows.
    size.and_then(|(precision, scale)| DecimalType::new(precision.min(38), scale))
        .ok_or_else(|| syntax_error(DecimalType::ADVICE, Some(precision.at)))
}

/// The number that stands for a decimal which only a CAST has made one; see [`Returned`].
pub(super) fn as_number(value: &Operand) -> Option<Operand> {
    let returned = value.decimal_type()?.returned;
    let may_round = u8::from(returned == Returned::AsNearestReal);
    let sql = call!("kimberlite_from_decimal", &value.sql, may_round);
    let number = Operand { declared_type: "NUMERIC", ..Operand::new(sql, Type::Number) };
    (returned != Returned::AsDecimal).then_some(number)
}

/// A function that depends on its argument's storage class, and sees the one that a query returns.
pub(super) fn as_returned(call: &mut Call<'_>) -> Result<Operand> {
    as_number(&call.arguments[0]).into_iter().for_each(|number| call.arguments[0] = number);
    scaled(call)
}

/// The bytes by which a decimal is compared and sorted.
pub(super) fn key(digits: &Sql) -> Sql {
    call!("kimberlite_decimal_key", digits)
}

/// Both operands of a comparison, in a form that SQLite's operators compare correctly.
pub(super) fn comparable(left: &Operand, is_equality: bool, right: &Operand) -> Result<[Sql; 2]> {
    left.check_same_unit(right)?;
    if is_real(left) || is_real(right) {
        let reals = [left, right].map(to_real);
        return Ok(reals.map(|it| if is_equality { it.sql } else { it.checked() }));
    }
    Ok([key(&number(left, right)?.0), key(&number(right, left)?.0)])
}

fn apply(operation: &str, left: impl Into<Sql>, right: impl Into<Sql>, to: DecimalType) -> Operand {
    decimal(call!("kimberlite_decimal", format!("'{operation}'"), left, right, to.scale), to)
}

/// `left + right`, the same with `-`, `*`, `/` or `%`, or `mod(left, right)`.
pub(super) fn arithmetic(call: &mut Call<'_>) -> Result<Operand> {
    let ([left, right], true) = (&call.arguments[..], call.is_plain()) else {
        return invalid(call);
    };
    let symbol = if call.name == "mod" { "%" } else { call.name };
    // A time stays recognizable, so that it is never combined with one in another unit.
    let times = if matches!(symbol, "+" | "-") { &call.arguments[..] } else { &[] };
    times.iter().try_for_each(|time| left.check_same_unit(time))?;
    if is_real(left) || is_real(right) {
        let (a, b) = (to_real(left).checked(), to_real(right).checked());
        // SQLite's operator would first truncate both operands to integers.
        let sql = if symbol == "%" { call!("mod", a, b) } else { a.infix(symbol.to_string(), b) };
        return Ok(real(sql).scaled_like(times));
    }
    let ((a, a_type), (b, b_type)) = (number(left, right)?, number(right, left)?);
    let Some(to) = a_type.arithmetic(symbol, b_type) else {
        let problem = "would give a product with over 38 digits after the point when multiplied by";
        return Err(right.rejected(problem, &left.label, "round one of them, as in round(x, 8)"));
    };
    Ok(apply(symbol, a, b, to).scaled_like(times))
}

/// A call with the wrong syntax or number of arguments, which SQLite reports.
fn invalid(call: &Call<'_>) -> Result<Operand> {
    Ok(Operand::new(call.sql(), Type::Number))
}

/// `-x`
pub(super) fn negated(call: &mut Call<'_>) -> Result<Operand> {
    let value = &call.arguments[0];
    value.decimal_type().map_or_else(|| invalid(call), |own| Ok(apply("-", 0_u8, &value.sql, own)))
}

/// Converts the branches of an expression, of which at least one is a decimal, to one type. If
/// that comes only from a CAST, and the branches are not ranked, a non-number keeps its value.
pub(super) fn unify(branches: &mut [&mut Operand], is_ranked: bool) -> Result<()> {
    if branches.iter().any(|branch| is_real(branch)) {
        branches.iter_mut().for_each(|branch| **branch = to_real(branch));
        return Ok(());
    }
    if branches.iter().any(|branch| branch.is_text() || digits(branch, 0).is_none()) {
        // With a branch such as 'none', the result has no type.
        for branch in branches.iter_mut() {
            as_number(branch).into_iter().for_each(|number| **branch = number);
        }
    }
    let first = branches.iter().find(|branch| branch.decimal_type().is_some());
    let Some(first) = first.map(|first| Operand::clone(first)) else { return Ok(()) };
    let all = branches.iter().map(|it| number(it, &first)).collect::<Result<Vec<_>>>()?;
    let Some(to) = all.iter().map(|(_, own)| *own).reduce(DecimalType::or) else { return Ok(()) };
    let keeps_others = !is_ranked && to.returned != Returned::AsDecimal;
    for (branch, (sql, own)) in branches.iter_mut().zip(all) {
        match branch.value_type {
            Type::Null => {}
            Type::Decimal(_) if own.scale == to.scale => branch.value_type = Type::Decimal(to),
            Type::Blob if keeps_others => branch.value_type = Type::Decimal(to),
            _ if own.is_rounded && keeps_others => {
                let json = (branch.value_type == Type::Json).then(|| branch.sql.clone());
                let arguments = [sql, to.precision.into(), to.scale.into()].into_iter().chain(json);
                **branch = decimal(Sql::call("kimberlite_if_number", arguments.collect()), to);
            }
            _ => **branch = converted(sql, to, None),
        }
    }
    Ok(())
}

/// `abs`, `round`, `ceil`, `floor` and `trunc`.
pub(super) fn rounded(call: &mut Call<'_>) -> Result<Operand> {
    let (value, name) = (&call.arguments[0], call.name.trim_end_matches("ing"));
    let Some(own) = value.decimal_type().filter(|_| call.is_plain()) else { return invalid(call) };
    let (places, to) = match (name, &call.arguments[1..]) {
        ("abs", []) => (Sql::from(0_u8), own),
        (_, []) => (0_u8.into(), DecimalType::widest(0)),
        ("round" | "trunc", [places]) => match places.exact.map(Decimal::to_integer) {
            Some(Ok(count)) => (count.into(), DecimalType::widest(count.clamp(0, 38) as u8)),
            _ => (places.sql.clone(), DecimalType::widest(own.scale)),
        },
        _ => return invalid(call),
    };
    Ok(apply(name, &value.sql, places, to.at_least(own.returned)))
}

/// `sum`, `avg` and `total`.
pub(super) fn summed(call: &mut Call<'_>) -> Result<Operand> {
    let Some(own) = call.arguments[0].decimal_type() else { return invalid(call) };
    let name = if call.name == "avg" { "kimberlite_decimal_avg" } else { "kimberlite_decimal_sum" };
    let sql = call.sql_with(name, trees(&call.arguments));
    Ok(match call.name {
        "sum" => decimal(sql, DecimalType { precision: 38, ..own }),
        "avg" => decimal(sql, own.or(DecimalType::UNSIZED)),
        _ => Operand::new(call!("ifnull", sql.cast("REAL"), "0.0"), Type::Number),
    })
}
