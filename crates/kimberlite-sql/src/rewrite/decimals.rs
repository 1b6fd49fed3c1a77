//! Expressions with a decimal operand. Their result is a decimal of a known scale, unless another
//! operand is declared or cast as a real.

use super::operand::{Kind, NUMBER, Operand};
use super::types::ValueType;
use crate::decimal::{Decimal, DecimalType, Returned};
use crate::errors::{Result, syntax_error};
use crate::scalar::Scalar;
use crate::tree::{Sql, call};

/// Up to this scale, the digits of a computed real are never taken for a rounding error.
const OPERAND_SCALE: u8 = 8;
const ADVICE: &str = "use a number such as 12.50, or convert the decimal with CAST(x AS TEXT)";

pub(super) fn decimal(sql: Sql, own: DecimalType) -> Operand {
    Operand { value_type: ValueType::Decimal(own), ..Operand::new(sql, Kind::Decimal) }
}

fn is_real(value: &Operand) -> bool {
    value.declared_type == "REAL" || value.value_type.plain() == ValueType::Real
}

fn real(sql: Sql) -> Operand {
    Operand { value_type: ValueType::Real, ..Operand::new(sql, NUMBER) }
}

/// A decimal as a real, or any other operand as it is.
fn to_real(value: &Operand) -> Operand {
    let cast = || Operand { declared_type: "REAL", ..real(value.sql.cast("REAL")) };
    if value.kind == Kind::Decimal { cast() } else { value.clone() }
}

/// The `value` at a path, with a real replaced by the digits that the JSON text has.
pub(super) fn as_written(json: &Operand, path: &Operand, value: &Sql) -> Sql {
    let is_real = call!("typeof", value).infix("=", "'real'");
    call!("iif", is_real, json.sql.infix("->", &path.sql), value)
}

/// An operand with all the digits that it has, and the type that holds them. `None` if it cannot
/// be a number. A computed real loses its rounding error, but no digit within `scale`.
pub(super) fn digits(value: &Operand, scale: u8) -> Option<(Sql, DecimalType)> {
    let spelled = value.string.as_ref().map(|text| Decimal::of(Scalar::Text(text.as_bytes()), 0));
    if let Some(constant) = value.exact.map(Ok).or(spelled) {
        let constant = constant.ok()?;
        return Some((format!("'{constant}'").into(), constant.own_type()));
    }
    Some(match value.kind {
        Kind::Decimal => (value.sql.clone(), value.decimal_type()?),
        Kind::Null => (value.sql.clone(), DecimalType::new(1, 0)?),
        _ if value.numeric_type().is_whole() => (value.sql.clone(), DecimalType::new(19, 0)?),
        Kind::Formatted(_) => return None,
        kind => {
            let is_computed = kind.is_numeric() && value.sql.as_parameter().is_none();
            let sql = match value.as_written() {
                Some(written) => written.clone(),
                None if is_computed || kind == Kind::Json => {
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
    Some((if own.is_rounded && value.kind.is_numeric() { sql.cast("TEXT") } else { sql }, own))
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
    let number = Operand { declared_type: "NUMERIC", ..Operand::new(sql, NUMBER) };
    (returned != Returned::AsDecimal).then_some(number)
}

/// The bytes by which a decimal is compared and sorted.
pub(super) fn key(digits: &Sql) -> Sql {
    call!("kimberlite_decimal_key", digits)
}

/// Both operands of a comparison, in a form that SQLite's operators compare correctly.
pub(super) fn comparable(left: &Operand, right: &Operand) -> Result<[Sql; 2]> {
    if is_real(left) || is_real(right) {
        return Ok([to_real(left).sql, to_real(right).sql]);
    }
    Ok([key(&number(left, right)?.0), key(&number(right, left)?.0)])
}

fn apply(operation: &str, left: impl Into<Sql>, right: impl Into<Sql>, to: DecimalType) -> Operand {
    decimal(call!("kimberlite_decimal", format!("'{operation}'"), left, right, to.scale), to)
}

/// `left + right`, or with another of the operators `-`, `*`, `/` and `%`.
pub(super) fn arithmetic(left: &Operand, symbol: &'static str, right: &Operand) -> Result<Operand> {
    if is_real(left) || is_real(right) {
        let [a, b] = [left, right].map(|operand| to_real(operand).sql);
        // SQLite's operator would first truncate both operands to integers.
        let sql = if symbol == "%" { call!("mod", a, b) } else { a.infix(symbol, b) };
        return Ok(real(sql));
    }
    let ((a, a_type), (b, b_type)) = (number(left, right)?, number(right, left)?);
    let Some(to) = a_type.arithmetic(symbol, b_type) else {
        let problem = "would give a product with over 38 digits after the point when multiplied by";
        return Err(right.rejected(problem, &left.label, "round one of them, as in round(x, 8)"));
    };
    Ok(apply(symbol, a, b, to))
}

pub(super) fn negated(value: &Operand, own: DecimalType) -> Operand {
    apply("-", 0_u8, &value.sql, own)
}

/// The exact value of arithmetic on constants, which SQLite computes with reals.
pub(super) fn folded(left: &Operand, symbol: &str, right: &Operand) -> Option<Decimal> {
    let (a, b) = left.exact.zip(right.exact).filter(|_| !matches!(symbol, "/" | "%"))?;
    a.apply(symbol.as_bytes(), b, a.own_type().arithmetic(symbol, b.own_type())?.scale).ok()?
}

/// Converts the branches of an expression, of which at least one is a decimal, to one type.
pub(super) fn unify(branches: &mut [&mut Operand]) -> Result<()> {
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
    let first = branches.iter().find(|branch| branch.kind == Kind::Decimal);
    let Some(first) = first.map(|first| Operand::clone(first)) else { return Ok(()) };
    let all = branches.iter().map(|it| number(it, &first)).collect::<Result<Vec<_>>>()?;
    let Some(to) = all.iter().map(|(_, own)| *own).reduce(DecimalType::or) else { return Ok(()) };
    for (branch, (sql, own)) in branches.iter_mut().zip(all) {
        match branch.kind {
            Kind::Null => {}
            Kind::Decimal if own.scale == to.scale => branch.value_type = ValueType::Decimal(to),
            _ => **branch = converted(sql, to, None),
        }
    }
    Ok(())
}

/// The result of a scalar function that must keep a decimal exact; `None` for other functions.
pub(super) fn scalar_call(name: &str, arguments: &[Operand]) -> Result<Option<Operand>> {
    if let ("mod", [left, right]) = (name, arguments) {
        return arithmetic(left, "%", right).map(Some);
    }
    if let ("printf" | "format", [Operand { string: Some(format), .. }, values @ ..]) =
        (name, arguments)
    {
        return check_format(format, values).map(|()| None);
    }
    let Some(own) = arguments[0].decimal_type() else { return Ok(None) };
    let (places, to) = match (name, &arguments[1..]) {
        ("abs", []) => (Sql::from(0_u8), own),
        ("round" | "ceil" | "ceiling" | "floor" | "trunc", []) => {
            (0_u8.into(), DecimalType::widest(0))
        }
        ("round" | "trunc", [places]) => match places.exact.map(Decimal::to_integer) {
            Some(Ok(count)) => (count.into(), DecimalType::widest(count.clamp(0, 38) as u8)),
            _ => (places.sql.clone(), DecimalType::widest(own.scale)),
        },
        _ => return Ok(None),
    };
    Ok(Some(apply(
        name.trim_end_matches("ing"),
        &arguments[0].sql,
        places,
        to.at_least(own.returned),
    )))
}

/// Rejects `printf('%.2f', x)` for a decimal, which it would first convert to a real.
fn check_format(format: &str, values: &[Operand]) -> Result<()> {
    let format = format.replace("%%", "");
    let conversions = format.split('%').skip(1).flat_map(|rest| {
        let end = rest.find(|c: char| c.is_ascii_alphabetic() && c != 'l').map_or(0, |at| at + 1);
        // A star takes the width or the precision from an argument.
        rest[..end].matches(|c: char| c == '*' || c.is_ascii_alphabetic() && c != 'l')
    });
    let is_exact = |value: &Operand| value.kind == Kind::Decimal && as_number(value).is_none();
    match conversions
        .zip(values)
        .find(|(letter, value)| "feEgG".contains(letter) && is_exact(value))
    {
        Some((_, value)) => Err(value.rejected(
            "would be rounded as a real by",
            "printf",
            "use %s with round(x, 2)",
        )),
        None => Ok(()),
    }
}

/// Adapts the name and the arguments of a function that ranks or sums decimals. Returns what turns
/// the whole call, with its window, into the result.
pub(super) fn aggregate_call(
    name: &mut String,
    arguments: &mut [Operand],
) -> Option<impl FnOnce(Sql) -> Operand + use<>> {
    let own = arguments.iter().find_map(Operand::decimal_type)?;
    let original = name.clone();
    match &**name {
        "min" | "max" => arguments.iter_mut().for_each(|value| value.sql = key(&value.sql)),
        "sum" | "total" => *name = "kimberlite_decimal_sum".into(),
        "avg" => *name = "kimberlite_decimal_avg".into(),
        _ => return None,
    }
    Some(move |call: Sql| match &*original {
        "sum" => decimal(call, DecimalType { precision: 38, ..own }),
        "avg" => decimal(call, own.or(DecimalType::UNSIZED)),
        "total" => Operand::new(call!("ifnull", call.cast("REAL"), "0.0"), NUMBER),
        _ => decimal(call!("kimberlite_from_key", call, own.scale), own),
    })
}
