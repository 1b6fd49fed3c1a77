//! Decides how two operands are compared.
//!
//! A typed operand, such as a time or an attribute, converts the other one, which keeps the
//! comparison usable for indexes. Otherwise, [`Scalar::compare`] decides for each row.
//!
//! Text is an operand whose type [has text](Type::has_text). It equals a number only as that is
//! written, and the query fails where the number that it spells may be meant instead.

use kimberlite_value::{
    ColumnType, NANOS_PER_DAY, ParsedTime, Scalar, TimeError, TimeForm, TimePrecision, TimeScale,
    boolean, time_of_day,
};

use super::arithmetic::unless_date;
use super::decimals;
use super::operand::Operand;
use super::strict::{UNMISTAKEN, for_equality, is_boolean_word};
use super::types::{Role, Type, Unit};
use crate::errors::Result;
use crate::interface::Comparison;
use crate::tree::{Sql, call, sql};

const USE_TIME: &str = "write '2026-01-31', '2026-01-31T12:00:00Z' or datetime('now', '-7 days')";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Method {
    /// SQLite's own operator gives the right result.
    Direct,
    ByValue,
    /// The left operand equals every integer from the right one to this one.
    Range(i128),
}

/// Two operands after conversion.
pub(super) struct Pair {
    pub(super) left: Sql,
    pub(super) right: Sql,
    pub(super) method: Method,
}

impl Pair {
    /// The SQL that compares them. Ordering comparisons by value need `kimberlite_rank` instead.
    pub(super) fn condition(&self, comparison: Comparison, has_booleans: bool) -> Sql {
        let Pair { left, right, method } = self;
        let symbol = comparison.symbol();
        let by_value = |name: &'static str| {
            if has_booleans { call!(name, left, right) } else { call!(name, left, right, "0") }
        };
        let between = |last: &i128| sql!("({} BETWEEN {} AND {})", left, right, *last);
        match (method, comparison) {
            (Method::Direct, _) => left.infix(symbol, right),
            (Method::ByValue, Comparison::Is | Comparison::IsNot) => {
                by_value("kimberlite_is").infix(symbol, "1")
            }
            (Method::ByValue, _) => by_value("kimberlite_order").infix(symbol, "0"),
            (Method::Range(last), Comparison::Equal) => between(last),
            (Method::Range(last), _) => between(last).infix(symbol, "1"),
        }
    }
}

fn direct(left: impl Into<Sql>, right: impl Into<Sql>) -> Pair {
    Pair { left: left.into(), right: right.into(), method: Method::Direct }
}

/// Of two operands, the one with the higher precedence converts the other.
fn precedence(operand: &Operand) -> u8 {
    match operand.value_type {
        Type::Null => 10,
        _ if operand.is_constant || operand.string.is_some() => 0,
        own if own.instant().is_some() => 9,
        Type::StoredInteger => 8,
        Type::Blob => 7,
        Type::Label => 6,
        Type::JulianDay | Type::TimeDigits => 5,
        Type::Date | Type::DateTime | Type::Clock | Type::Json => 4,
        Type::Text => 3,
        Type::TextOrUntyped => 2,
        _ => 1,
    }
}

/// Whether the left operand converts the right one. Stored text does not become a number to equal
/// an `id`, except in `id IN (…)`, which needs the index of `id`.
fn converts_right(left: &Operand, comparison: Comparison, right: &Operand) -> bool {
    if comparison.is_equality() && is_text_and_id(left, right) {
        true
    } else if comparison.is_equality() && is_text_and_id(right, left) {
        comparison == Comparison::Equal
    } else {
        precedence(left) >= precedence(right)
    }
}

/// Whether the operands are stored text and a table's integer column. Each may have an index.
pub(super) fn is_text_and_id(text: &Operand, id: &Operand) -> bool {
    text.is_stored_text() && id.value_type == Type::StoredInteger
}

pub(super) fn coerce(left: &Operand, comparison: Comparison, right: &Operand) -> Result<Pair> {
    let with_words =
        |value, other| comparison.is_equality().then(|| for_equality(value, other)).flatten();
    let [left_words, right_words] = [with_words(left, right), with_words(right, left)];
    let left = left_words.as_ref().unwrap_or(left);
    let right = right_words.as_ref().unwrap_or(right);
    let types = [left.value_type, right.value_type];
    if left.decimal_type().or(right.decimal_type()).is_some() && !types.contains(&Type::Null) {
        let [left, right] = decimals::comparable(left, comparison.is_equality(), right)?;
        return Ok(direct(left, right));
    } else if left.unit().zip(right.unit()).is_some_and(|(a, b)| a != b)
        && types.iter().any(|own| own.instant().is_none())
    {
        return Ok(direct(left.in_unit(Unit::Nanos).sql, right.in_unit(Unit::Nanos).sql));
    }
    let pair = if converts_right(left, comparison, right) {
        convert(left, comparison, right)?
    } else {
        match convert(right, comparison.mirrored(), left)? {
            range @ Pair { method: Method::Range(_), .. } => range,
            Pair { left, right, method } => Pair { left: right, right: left, method },
        }
    };
    Ok(if pair.method == Method::ByValue { collated(pair, left, right) } else { pair })
}

/// Whether the strings `true` and `false` equal 1 and 0 when these operands are compared by value.
/// They do unless an operand is known to be a number, or is JSON text, which spells its booleans.
pub(super) fn may_have_booleans(left: &Operand, right: &Operand) -> bool {
    let is_untyped = |it: &Operand| !it.value_type.is_numeric() && it.value_type != Type::Json;
    left.is_boolean() || right.is_boolean() || is_untyped(left) && is_untyped(right)
}

/// Applies the operands' collation, for a comparison that SQLite does not make itself.
pub(super) fn collated(pair: Pair, left: &Operand, right: &Operand) -> Pair {
    let explicit = left.explicit_collation.or(right.explicit_collation);
    match explicit.or(left.column_collation).or(right.column_collation) {
        None | Some("BINARY") => pair,
        Some(name) => {
            let fold = |sql: Sql| call!("kimberlite_collate", sql, format!("'{name}'"));
            Pair { left: fold(pair.left), right: fold(pair.right), ..pair }
        }
    }
}

fn cast(operand: &Operand, target: &'static str) -> Sql {
    match operand.declared_type == target {
        true => operand.sql.clone(),
        false => operand.sql.cast(target),
    }
}

/// Compares text with a number or an untyped value. Returns `None` if the general rules apply.
fn with_text(text: &Operand, comparison: Comparison, other: &Operand) -> Option<Pair> {
    if !text.value_type.has_text() || other.string.is_some() {
        None
    } else if comparison.is_equality() {
        equate_text(text, other)
    } else {
        order_text(text, other)
    }
}

fn equate_text(text: &Operand, other: &Operand) -> Option<Pair> {
    let its = other.value_type;
    let is_mixed = text.value_type == Type::TextOrUntyped;
    let by_value = |left, right| Pair { left, right, method: Method::ByValue };
    let is_number = its.is_plain_number() || its == Type::StoredInteger;
    if other.is_boolean() {
        // Text may have a boolean as its word or as its digit.
        return Some(by_value(text.sql.clone(), other.sql.clone()));
    } else if its.is_open() && is_mixed {
        // By value, two strings can be equal as times, but never as numbers. A number among mixed
        // values stays one, unless the other operand may be text too.
        let own = if its.has_text() { text.as_written() } else { text.sql.clone() };
        return Some(by_value(own, other.as_written()));
    } else if its.is_open() {
        return Some(direct(&text.sql, other.as_written()));
    } else if !is_number || other.time_scale().is_some() && !its.is_whole() {
        return None;
    }
    // Stored text is a code, so 007 is simply not 7. A column can also hold amounts, though, and
    // a function may have cut a number out of a code.
    let may_be_amount = text.value_type == Type::Text && other.is_constant && !its.is_whole();
    let checked = if text.is_stored_text() && !may_be_amount {
        text.sql.clone()
    } else if other.is_constant {
        call!(UNMISTAKEN, &text.sql, other.as_written())
    } else {
        call!(UNMISTAKEN, &text.sql)
    };
    Some(if is_mixed {
        by_value(checked, other.without_reals(unrounded(other)))
    } else {
        direct(checked, other.as_written())
    })
}

/// An attribute converts a number to a string, and computed text an untyped value. Either may be
/// meant as a number instead, so both orders must agree.
fn order_text(text: &Operand, other: &Operand) -> Option<Pair> {
    let is_in_doubt = match text.value_type {
        _ if text.is_declared => false,
        Type::Label => other.value_type.is_plain_number() && other.declared_type.is_empty(),
        Type::Text => other.value_type.is_open() && !other.is_text(),
        _ => false,
    };
    is_in_doubt.then(|| {
        let checked = call!("kimberlite_in_order", &text.sql, &other.sql);
        direct(text.collated(checked), cast(other, "TEXT"))
    })
}

fn convert(typed: &Operand, comparison: Comparison, other: &Operand) -> Result<Pair> {
    let string = other.string.as_deref();
    let (own, its) = (typed.value_type, other.value_type);
    let is_date = other.time().is_some() || its.formatter().is_some();
    let has_dash = string.is_some_and(|text| text.contains('-'));
    let is_ordering = !comparison.is_equality();
    let is_spelled = other.may_be_no_number() && !other.sources.has_bytes;
    let as_number = |it: &Operand| it.checked().cast("NUMERIC");
    let unchanged = || direct(&typed.sql, &other.sql);
    let by_value = |right: Sql| Pair { method: Method::ByValue, ..direct(&typed.sql, right) };
    if let Some(unit) = own.instant() {
        return to_time(typed, unit, comparison, other);
    } else if let Some(pair) = with_text(typed, comparison, other) {
        return Ok(pair);
    } else if own.is_open()
        && own != Type::Text
        && let Some(pair) = to_local_time(typed, comparison, other)
    {
        return Ok(pair);
    }
    Ok(match (own, its) {
        (Type::Null, _) => unchanged(),
        (Type::Boolean, _) if typed.is_declared && string.is_some() => {
            let flag = string.and_then(|text| boolean(Scalar::Text(text.as_bytes())));
            let rejected =
                || other.rejected("is not a boolean, unlike", &typed.label, "write true or false");
            direct(&typed.sql, u8::from(flag.ok_or_else(rejected)?))
        }
        (Type::StoredInteger, _) if !is_date && is_ordering && is_spelled => {
            direct(&typed.sql, as_number(other))
        }
        (Type::StoredInteger, _) if its.has_text() => {
            direct(&typed.sql, call!(UNMISTAKEN, &other.sql))
        }
        (Type::StoredInteger, _) if !is_date => unchanged(),
        (Type::Blob, _) if is_ordering && its.is_numeric() => direct(as_number(typed), &other.sql),
        (Type::Blob, _) if !typed.is_constant => direct(cast(typed, "BLOB"), cast(other, "BLOB")),
        (_, Type::Blob) if own.is_numeric() || typed.is_constant => unchanged(),
        (_, Type::Blob) => direct(&typed.sql, cast(other, "TEXT")),
        (Type::Label, _) if its == Type::Label || string.is_some() => unchanged(),
        _ if typed.is_stored_text() && its.is_plain_number() && is_ordering => {
            Pair { left: call!("kimberlite_number", &typed.sql), ..by_value(unrounded(other)) }
        }
        (Type::Label, _) => direct(&typed.sql, cast(other, "TEXT")),
        (Type::Text, _) if string.is_some() => unchanged(),
        (Type::Text, _) if its.is_open() => direct(&typed.sql, cast(other, "TEXT")),
        (Type::JulianDay | Type::TimeDigits, _) if is_date => {
            let advice = "compare timestamp itself, or date(timestamp)";
            let problem = "is a time in a different format from";
            return Err(other.rejected(problem, &typed.label, advice));
        }
        // By value, the size of a time near 1970 would not reveal its unit.
        (Type::Date | Type::DateTime, Type::Time(role, unit))
            if role != Role::Duration && other.unit().is_some() && !typed.is_constant =>
        {
            direct(call!("kimberlite_time", &typed.sql, unit.nanos()), &other.sql)
        }
        (Type::DateTime, _) if its.time_form().unit_ns().is_some() => by_value(other.sql.clone()),
        (Type::Date | Type::DateTime | Type::Clock, _) if other.is_constant => {
            direct(&typed.sql, to_formatted(typed, comparison, other)?)
        }
        _ if own.formatter().is_some() && its.formatter().is_some() => unchanged(),
        (Type::Json, _) if string.is_some_and(|text| !may_be_json(text)) => {
            let advice = "use ->>, which returns a string without its quotes";
            let problem = "is not JSON, so it never equals";
            return Err(other.rejected(problem, "the result of ->", advice));
        }
        (Type::Json, _) if is_ordering && string.is_some_and(|text| text.starts_with('"')) => {
            Pair { left: typed.unquoted(), ..by_value(other.sql.infix("->>", "'$'")) }
        }
        (Type::Json, _) if is_ordering || its.is_plain_number() => {
            Pair { left: typed.unquoted(), ..by_value(other.unquoted()) }
        }
        (_, Type::Json) if is_ordering => by_value(other.unquoted()),
        _ if (own.is_open() || own.formatter().is_some())
            && its.time_form() == TimeForm::DateDigits
            && !comparison.is_equality() =>
        {
            Pair { left: unless_date(typed, "0"), ..by_value(other.sql.clone()) }
        }
        // Other comparisons by value reject ambiguous times themselves.
        _ if own.is_open()
            && has_dash
            && (if comparison.is_equality() { is_date } else { is_date_prefix(other) }) =>
        {
            Pair { left: call!("kimberlite_certain", &typed.sql), ..by_value(other.sql.clone()) }
        }
        _ if own.is_plain_number() && has_dash && is_date => match in_unit_of(typed, other) {
            Some(number) => direct(&typed.sql, number),
            None => by_value(other.sql.clone()),
        },
        _ if own.is_numeric() && its.is_numeric() => unchanged(),
        _ if typed.declared_type == "TEXT" && other.declared_type == "TEXT" => unchanged(),
        // This string is neither a number nor a time, so it equals only itself.
        _ if string.is_some_and(is_plain) && (!is_ordering || typed.is_text()) => unchanged(),
        _ => by_value(unrounded(other)),
    })
}

/// Compares with a constant time outside UTC, in whose zone a date begins.
///
/// [`Scalar::compare`] cannot let a date equal its midnight in every zone, because equal values
/// need one [`Scalar::key`]. A date is therefore converted to the midnight that it may equal.
fn to_local_time(value: &Operand, comparison: Comparison, constant: &Operand) -> Option<Pair> {
    let time = constant.time()?;
    let text = time.local_text()?;
    let mut left = value.sql.clone();
    if comparison.is_equality() {
        left = call!("kimberlite_certain", left);
        if time.local_nanos() % NANOS_PER_DAY == 0 {
            left = call!("kimberlite_midnight", left, format!("'{}'", text.split_once(' ')?.1));
        }
    }
    Some(Pair { left, right: format!("'{text}'").into(), method: Method::ByValue })
}

/// An operand for a comparison by value. SQLite would round an integer beyond 64 bits.
fn unrounded(operand: &Operand) -> Sql {
    match operand.sql.as_literal().map(str::parse::<u128>) {
        Some(Ok(number)) if number > i64::MAX as u128 => format!("'{number}'").into(),
        _ => operand.sql.clone(),
    }
}

/// A constant time in the unit of a number that is computed from a time, if that is exact.
fn in_unit_of(number: &Operand, constant: &Operand) -> Option<i128> {
    let (scale, nanos) = (number.time_scale()?, constant.time()?.nanos);
    let is_unit = |unit_ns: &i128| scale.matches(TimeScale(1e9 / *unit_ns as f64));
    let unit_ns = [1, 1_000, 1_000_000, 1_000_000_000].into_iter().find(is_unit)?;
    (nanos % unit_ns == 0).then_some(nanos / unit_ns)
}

/// Whether it is a constant such as '2026-01', which precedes every date that begins with it.
pub(super) fn is_date_prefix(constant: &Operand) -> bool {
    let time = constant.string.as_ref().and_then(|text| Scalar::Text(text.as_bytes()).time().ok());
    time.is_some_and(|time| time.precision < TimePrecision::Day)
}

/// All that matters about a string when it is tested for equality with a JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StringForm {
    /// It is neither a number nor a time.
    Plain,
    /// It is `true` or `false`, in any case.
    Boolean,
    /// It is a time with a dash.
    Date,
    /// It is a time with an offset other than 0, and needs a plan of its own.
    LocalTime,
    /// Anything else, which is compared by value.
    Other,
}

impl StringForm {
    /// The form of a string.
    pub fn of(text: &str) -> StringForm {
        let time = ParsedTime::parse(text.as_bytes());
        match is_plain(text) {
            _ if time.is_some_and(|time| time.local_text().is_some()) => Self::LocalTime,
            _ if text.contains('-') && time.is_some() => Self::Date,
            _ if is_boolean_word(text) => Self::Boolean,
            true => Self::Plain,
            false => Self::Other,
        }
    }
}

fn is_plain(text: &str) -> bool {
    let text = Scalar::Text(text.as_bytes());
    text.number().is_none() && text.time() == Err(TimeError::NotATime)
}

fn may_be_json(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit() || "\"{[-".contains(c))
        || ["true", "false", "null"].contains(&text)
}

pub(super) fn whole_day(time: &Operand, day: &Operand) -> kimberlite_wire::Error {
    let advice = "use date(timestamp) = '2026-01-31', or >= that day and < the next";
    day.rejected("is a whole day, and never equals", &time.label, advice)
}

/// Converts to Unix time, and rejects what could only match everything or nothing.
fn to_time(time: &Operand, unit: Unit, comparison: Comparison, other: &Operand) -> Result<Pair> {
    let nanos = unit == Unit::Nanos;
    if let Some(constant) = other.time() {
        return to_instant(time, nanos, comparison, other, constant);
    }
    let number = other.string.as_ref().map(|text| Scalar::Text(text.as_bytes()).number());
    let (number, its) = (number.flatten(), other.value_type);
    let form = number.map_or(its.time_form(), Scalar::time_form);
    let is_column = !time.declared_type.is_empty();
    let (problem, advice) = match its {
        Type::Date if comparison.is_equality() => return Err(whole_day(time, other)),
        _ if its.instant().is_some_and(|own| own != unit) => (
            "is in a different unit from",
            "compare seconds with seconds, or nanoseconds with nanoseconds",
        ),
        _ if form == TimeForm::DateDigits && is_column => {
            ("would be a time in 1970 when compared with", "write a day, such as '2026-01-01'")
        }
        _ if nanos && is_column && form.unit_ns() > Some(1) => {
            ("is not in nanoseconds, unlike", "write '2026-01-31T12:00:00Z', or compare timestamp")
        }
        _ if !nanos && form != TimeForm::Seconds && form.unit_ns().is_some() => (
            "is not in seconds, unlike",
            "divide milliseconds by 1000, or write '2026-01-31T12:00:00Z'",
        ),
        Type::JulianDay | Type::Clock => ("is not a Unix time, unlike", USE_TIME),
        _ if its.is_numeric() => return Ok(direct(&time.sql, &other.sql)),
        _ if number.is_some() => return Ok(direct(&time.sql, cast(other, "NUMERIC"))),
        _ if other.is_constant => ("is not a time and cannot be compared with", USE_TIME),
        _ => {
            let mut arguments = vec![other.unquoted(), unit.nanos().into()];
            arguments.extend(comparison.is_equality().then(|| "1".into()));
            return Ok(direct(&time.sql, Sql::call("kimberlite_time", arguments)));
        }
    };
    Err(other.rejected(problem, &time.label, advice))
}

/// A fraction of a second means its whole unit, because programs truncate an event's time to it.
fn to_instant(
    time: &Operand,
    nanos: bool,
    comparison: Comparison,
    other: &Operand,
    constant: ParsedTime,
) -> Result<Pair> {
    if constant.is_date() && comparison.is_equality() {
        return Err(whole_day(time, other));
    }
    let exact = time.nanos.as_ref().filter(|_| constant.has_fraction());
    let Some(column) = exact.or(nanos.then_some(&time.sql)) else {
        return Ok(direct(&time.sql, constant.seconds()));
    };
    let (first, last) = (constant.nanos, constant.nanos + constant.unit_ns() - 1);
    Ok(match comparison {
        Comparison::LessOrEqual | Comparison::Greater => direct(column, last),
        _ if comparison.is_equality() && first < last => {
            Pair { method: Method::Range(last), ..direct(column, first) }
        }
        _ => direct(column, first),
    })
}

/// Converts a constant to the format of the function `date`, `time` or `datetime`.
fn to_formatted(formatted: &Operand, comparison: Comparison, constant: &Operand) -> Result<Sql> {
    let function = formatted.value_type.formatter().unwrap_or("datetime");
    // A day has no zone, so a comparison with one uses the constant's own clock.
    let time = constant.time().map(|time| match function == "date" || time.is_date() {
        true => ParsedTime { nanos: time.local_nanos(), offset_seconds: None, ..time },
        false => time,
    });
    let (example, seconds) = match function {
        "time" => ("08:00:00", constant.string.as_deref().and_then(time_of_day)),
        _ => ("2026-01-31 12:00:00", time.map(ParsedTime::seconds)),
    };
    if let Some(time) = time {
        let is_strict = matches!(comparison, Comparison::Less | Comparison::Greater);
        if function == "datetime" && time.is_date() && comparison.is_equality() {
            return Err(whole_day(formatted, constant));
        } else if function == "date" && is_strict && time.nanos % NANOS_PER_DAY != 0 {
            let advice = "use a day such as '2026-01-31', or compare timestamp itself";
            return Err(constant.rejected("has a time of day, unlike", &formatted.label, advice));
        } else if formatted.column_type() == Some(ColumnType::Date)
            && time.nanos % NANOS_PER_DAY != 0
        {
            // A local midnight that was converted to UTC may be on the previous day.
            let (problem, advice) = ("has a time of day, unlike", "use a day: '2026-01-31'");
            return Err(constant.rejected(problem, &formatted.label, advice));
        }
    }
    // A prefix such as '2026-12' sorts correctly, and so does '2026-02-31'.
    let sorts_correctly = |text: &str| {
        let matches = |(a, b): (u8, u8)| a == b || a.is_ascii_digit() && b.is_ascii_digit();
        (2..=example.len()).contains(&text.len()) && text.bytes().zip(example.bytes()).all(matches)
    };
    match (seconds, constant.string.as_deref()) {
        (Some(seconds), _) => Ok(call!(function, seconds, "'unixepoch'")),
        (_, Some(text))
            if text.is_empty() || !comparison.is_equality() && sorts_correctly(text) =>
        {
            Ok(constant.sql.clone())
        }
        _ => {
            let advice =
                format!("write '{}'", if function == "date" { &example[..10] } else { example });
            Err(constant.rejected("is not in the format of", &formatted.label, &advice))
        }
    }
}
