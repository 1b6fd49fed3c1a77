//! The date functions: their time zones, modifiers and units.

use kimberlite_value::{Modifier, Period, TimeZone, is_one_of};

use super::call::Call;
use super::operand::{Operand, trees};
use super::types::{Role, Type, Unit};
use crate::errors::{Result, syntax_error};
use crate::tree::{Sql, call};

fn has_word(values: &[Operand], words: &str) -> bool {
    values.iter().flat_map(|value| &value.string).any(|text| is_one_of(text, words))
}

/// A call whose time is the argument at `index`, followed by modifiers.
fn modified(call: &Call<'_>, index: usize, value_type: Type) -> Result<Operand> {
    let build =
        |time: Vec<Sql>| call.sql_with(call.name, [trees(&call.arguments[..index]), time].concat());
    let sql = match call.arguments.get(index..).unwrap_or_default() {
        [] => call.sql(),
        [time, zone, rest @ ..] if zone.string.as_deref().is_some_and(TimeZone::is_region) => {
            check_zone(zone, call.name)?;
            build(arguments(call.name, &local(time, zone), rest)?)
        }
        // Each row shows whether this is a zone or another modifier.
        [time, first, rest @ ..] if !first.is_constant && first.string.is_none() => call!(
            "iif",
            call!("kimberlite_is_zone", &first.sql),
            build(arguments(call.name, &local(time, first), rest)?),
            build(arguments(call.name, time, &call.arguments[index + 1..])?)
        ),
        [time, modifiers @ ..] => build(arguments(call.name, time, modifiers)?),
    };
    Ok(Operand::new(sql, value_type))
}

/// A time on the clock of a zone.
fn local(time: &Operand, zone: &Operand) -> Operand {
    let sql = call!("kimberlite_local", &time.sql, &zone.sql, time.unit_ns().unwrap_or(0));
    Operand::new(sql, Type::Untyped)
}

/// A time and its modifiers, in the form that SQLite reads correctly.
fn arguments(name: &str, time: &Operand, modifiers: &[Operand]) -> Result<Vec<Sql>> {
    let unit = time.value_type.instant();
    let mut list = match unit {
        Some(Unit::Seconds) => vec![time.sql.clone(), "'unixepoch'".into()],
        None if has_word(modifiers, "unixepoch auto julianday") => vec![time.sql.clone()],
        _ => vec![moment(time)],
    };
    // A timestamp has a known unit, and is in UTC already.
    let is_utc = unit.is_some() && !has_word(modifiers, "localtime");
    for modifier in modifiers {
        match modifier.string.as_deref().map(Modifier::of) {
            Some(Some(Modifier::Unit)) if unit.is_some() => {}
            Some(Some(Modifier::Utc)) if is_utc => {}
            Some(Some(_)) => list.push(modifier.sql.clone()),
            // SQLite would return NULL, so that a condition matches nothing.
            Some(None) => {
                return Err(modifier.rejected(
                    "is not a valid modifier for",
                    name,
                    Modifier::ADVICE,
                ));
            }
            None => list.push(call!("kimberlite_modifier", &modifier.sql, u8::from(is_utc))),
        }
    }
    Ok(list)
}

/// States a time's unit, which its size does not reveal near 1970.
fn moment(time: &Operand) -> Sql {
    let Some(scale) = time.time_scale() else { return time.sql.clone() };
    let per_second = if scale.0.is_finite() { scale.0 } else { 0.0 };
    call!("kimberlite_moment", &time.sql, format!("{per_second:e}"))
}

fn check_zone(zone: &Operand, function: &str) -> Result<()> {
    match zone.string.as_deref().map(TimeZone::parse) {
        Some(Err(advice)) => Err(zone.rejected("is not a time zone for", function, advice)),
        _ => Ok(()),
    }
}

/// `date` and `julianday`. A condition on the date of a column becomes a range of that column.
pub(super) fn date(call: &mut Call<'_>) -> Result<Operand> {
    let is_plain = |modifier: &Operand| modifier.string.as_deref() == Some("unixepoch");
    let nanos = match &call.arguments[..] {
        [_, modifiers @ ..] if call.name != "date" || !modifiers.iter().all(is_plain) => None,
        [time, ..] if time.value_type.instant() == Some(Unit::Nanos) => {
            time.table_column.map(|_| time.sql.clone())
        }
        [time, ..] => time.nanos.clone().filter(|_| time.value_type.instant().is_some()),
        [] => None,
    };
    Ok(Operand { nanos, ..modified(call, 0, Type::Date)? })
}

/// A function whose result has a type only without a fraction of a second.
fn in_whole_seconds(call: &Call<'_>, value_type: Type) -> Result<Operand> {
    let has_fraction = has_word(&call.arguments, "subsec subsecond");
    modified(call, 0, if has_fraction { Type::Untyped } else { value_type })
}

pub(super) fn datetime(call: &mut Call<'_>) -> Result<Operand> {
    in_whole_seconds(call, Type::DateTime)
}

pub(super) fn time(call: &mut Call<'_>) -> Result<Operand> {
    in_whole_seconds(call, Type::Clock)
}

pub(super) fn unixepoch(call: &mut Call<'_>) -> Result<Operand> {
    in_whole_seconds(call, Type::Time(Role::Timestamp, Unit::Seconds))
}

pub(super) fn strftime(call: &mut Call<'_>) -> Result<Operand> {
    if let [_, format] = &call.arguments[..]
        && format.string.iter().any(|text| text.contains('%'))
    {
        return Err(format.rejected(
            "must be the first argument of",
            call.name,
            "strftime('%Y', x)",
        ));
    }
    modified(
        call,
        1,
        if has_word(&call.arguments, "%s") { Type::TimeDigits } else { Type::Untyped },
    )
}

/// `timediff(a, b)`
pub(super) fn difference(call: &mut Call<'_>) -> Result<Operand> {
    let times = call.arguments.iter().map(moment).collect();
    Ok(Operand::new(call.sql_with(call.name, times), Type::Untyped))
}

/// `date_trunc(unit, time, zone)`. The engine also takes the time's unit.
pub(super) fn truncated(call: &mut Call<'_>) -> Result<Operand> {
    if call.arguments.len() == 2 {
        call.arguments.push(Operand::new("'UTC'", Type::Untyped));
    }
    let [period, time, zone] = &call.arguments[..] else {
        let message = "date_trunc takes a unit, a time and optionally a zone";
        return Err(syntax_error(message, call.at()));
    };
    if period.string.iter().any(|name| Period::named(name.as_bytes()).is_none()) {
        return Err(period.rejected("is not a unit of", call.name, Period::ADVICE));
    }
    check_zone(zone, call.name)?;
    let unit_ns = time.unit_ns().unwrap_or(0).into();
    let list = vec![period.sql.clone(), time.sql.clone(), zone.sql.clone(), unit_ns];
    Ok(Operand::new(call.sql_with(call.name, list), Type::TIMESTAMP))
}
