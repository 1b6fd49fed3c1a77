//! The functions that return one of their arguments.

use kimberlite_value::Scalar;

use super::branches::{Choice, is_untyped, unify};
use super::bytes;
use super::call::Call;
use super::coercion::{coerce, may_have_booleans};
use super::decimals;
use super::labels;
use super::operand::{Operand, trees};
use super::strict;
use super::types::Type;
use crate::errors::Result;
use crate::interface::Comparison::Equal;
use crate::tree::{Sql, call};

/// Converts the arguments at the indexes that `is_branch` selects to one type, and chooses one.
fn choose(
    call: &mut Call<'_>,
    choice: Choice,
    is_branch: impl Fn(usize) -> bool,
) -> Result<Operand> {
    let branches = call.arguments.iter_mut().enumerate().filter(|(index, _)| is_branch(*index));
    unify(&mut Vec::from_iter(branches.map(|(_, branch)| branch)), choice)?;
    let all = || call.arguments.iter().enumerate();
    let written =
        |(at, it): (usize, &Operand)| if is_branch(at) { it.written() } else { it.sql.clone() };
    let write = || call.sql_with(call.name, all().map(written).collect());
    let branches = Vec::from_iter(all().filter(|(index, _)| is_branch(*index)).map(|it| it.1));
    Ok(Operand::one_of(call.sql(), branches.into_iter(), write))
}

/// `coalesce(a, b, …)`
pub(super) fn first_value(call: &mut Call<'_>) -> Result<Operand> {
    choose(call, Choice::Conditional, |_| true)
}

/// `lag(value, offset, default)`, and others whose second argument is not a branch.
pub(super) fn with_option(call: &mut Call<'_>) -> Result<Operand> {
    choose(call, Choice::Conditional, |index| index != 1)
}

/// `iif(condition, value, …, otherwise)`
pub(super) fn conditional(call: &mut Call<'_>) -> Result<Operand> {
    let count = call.arguments.len();
    for condition in call.arguments.iter_mut().take(count.saturating_sub(1)).step_by(2) {
        condition.sql = condition.checked();
    }
    choose(call, Choice::Conditional, |index| index % 2 == 1 || index + 1 == count)
}

/// `nullif(value, marker)`
pub(super) fn unless(call: &mut Call<'_>) -> Result<Operand> {
    unify(&mut Vec::from_iter(&mut call.arguments), Choice::First)?;
    let mut list = trees(&call.arguments);
    if let [value, marker] = &call.arguments[..]
        && let Some((tested, forms)) = labels::forms(value, marker)
    {
        list[0] = call!("iif", tested.infix("IN", Sql::row(forms)), "NULL", &value.sql);
    } else if let [value, marker] = &call.arguments[..]
        && let Some(pairs) = bytes::alternatives(value, marker)?
    {
        let test = |[a, b]: &[Operand; 2]| a.sql.cast("BLOB").infix("=", b.sql.cast("BLOB"));
        let tests = Vec::from_iter(pairs.iter().map(test));
        list[0] = call!("iif", Sql::balanced(&tests, "OR"), "NULL", &value.sql);
    } else if let [value, marker] = &call.arguments[..]
        && (needs_conversion(value, marker) || needs_conversion(marker, value))
    {
        let has_booleans = may_have_booleans(value, marker);
        let is_equal = coerce(value, Equal, marker)?.condition(Equal, has_booleans);
        list[0] = call!("iif", is_equal, "NULL", &value.sql);
    } else if let [value, marker] = &call.arguments[..]
        && is_numeric_marker(value, marker)
    {
        list[0] = call!("kimberlite_unless", &value.sql, &marker.sql);
    } else if let [value, marker] = &call.arguments[..]
        && let Some(tested) = strict::with_boolean_words(value, marker)
    {
        list[0] = call!("iif", tested.sql.infix("=", &marker.sql), "NULL", &value.sql);
    }
    let sql = call.sql_with(call.name, list);
    let write = || match &call.arguments[0] {
        value if value.is_volatile() => sql.clone(),
        value => call!("iif", sql.infix("IS", "NULL"), "NULL", value.written()),
    };
    Ok(Operand::one_of(sql.clone(), call.arguments.iter().take(1), write))
}

/// Whether `nullif` compares text with what may be a number, which SQLite would never find equal.
fn needs_conversion(text: &Operand, other: &Operand) -> bool {
    let its = other.value_type;
    let is_json_value = other.sources.has_json && is_untyped(other);
    text.value_type.has_text()
        && text.string.is_none()
        && (its.is_plain_number() || its == Type::StoredInteger || is_json_value)
}

/// Whether `nullif` compares an untyped value with a constant such as -999 or '-999'. SQLite would
/// find only one of these spellings, although `=` finds both.
fn is_numeric_marker(value: &Operand, marker: &Operand) -> bool {
    let is_number = match &marker.string {
        Some(text) => Scalar::Text(text.as_bytes()).number().is_some(),
        None => marker.is_constant && marker.value_type.is_numeric(),
    };
    is_number && is_untyped(value)
}

/// `min` and `max`, of rows or of arguments. Decimals and written forms are ranked by a key.
pub(super) fn extreme(call: &mut Call<'_>) -> Result<Operand> {
    let mut result = choose(call, Choice::Ranked, |_| true)?;
    let by = |key: &dyn Fn(&Operand) -> Sql| {
        call.sql_with(call.name, call.arguments.iter().map(key).collect())
    };
    if let Some(own) = result.decimal_type() {
        result.sql = call!("kimberlite_from_key", by(&|it| decimals::key(&it.sql)), own.scale);
    }
    if let Some(written) = &mut result.digits.written {
        *written = call!("kimberlite_unranked", by(&|it| call!("kimberlite_ranked", it.written())));
        // The key ranks strings by their bytes.
        if call.arguments.iter().any(|it| it.collation().is_some_and(|name| name != "BINARY")) {
            let is_real = call!("typeof", &result.sql).infix("=", "'real'");
            *written = call!("iif", is_real, &*written, &result.sql);
        }
    }
    strict::check_extreme(call, &mut result);
    Ok(result)
}
