//! The rule for values whose type only a row can show: a string becomes a number or a time only if
//! all of it spells one, and the query fails otherwise.
//!
//! The table of signatures says what each argument must become, and this module wraps the operand
//! in the engine's check. Operands whose type already guarantees that are left alone.

use kimberlite_value::{Scalar, is_one_of};

use super::call::{Call, direct, scaled, textual};
use super::decimals::as_number;
use super::digits::Need;
use super::operand::Operand;
use super::types::{Role, Type};
use crate::errors::Result;
use crate::interface::{PrintedAs, RankChecks};
use crate::tree::{Sql, call};

const NUMERIC: &str = "kimberlite_numeric";
const PRINTED: &str = "kimberlite_printed";
const INTEGRAL: &str = "kimberlite_integral";
pub(super) const UNMISTAKEN: &str = "kimberlite_unmistaken";
pub(super) const WORDED: &str = "kimberlite_worded";
pub(super) const DISTINGUISHED: &str = "kimberlite_distinguished";

impl Operand {
    /// Whether some row could hold a string or bytes that are no number.
    pub(super) fn may_be_no_number(&self) -> bool {
        match &self.string {
            Some(text) => {
                Scalar::Text(text.as_bytes()).number().is_none() || text.contains(['e', 'E'])
            }
            None => {
                let own = self.value_type;
                own.is_open() || matches!(own, Type::Label | Type::Json | Type::Blob)
            }
        }
    }

    /// Its SQL as a number or a condition. SQLite would take a string such as `$103` for 0.
    pub(super) fn checked(&self) -> Sql {
        if self.may_be_no_number() { call!(NUMERIC, self.spelling()) } else { self.sql.clone() }
    }

    /// Whether it is a number that is known to be within the range of integers.
    fn fits_integer(&self) -> bool {
        let own = self.value_type;
        let is_time = matches!(own, Type::Time(Role::Timestamp, _) | Type::Periods(..));
        let is_bounded = own.is_whole() || is_time || own == Type::JulianDay;
        self.declared_type == "INTEGER" || is_bounded && !self.sources.may_overflow
    }

    /// Its SQL where SQLite needs an integer, and would clamp a larger number to 64 bits.
    pub(super) fn checked_integer(&self) -> Sql {
        let needs_check = if self.value_type.is_numeric() {
            !self.fits_integer()
        } else {
            self.may_be_no_number() || self.string.is_some() || self.decimal_type().is_some()
        };
        match (self.sql.function(), self.sql.children()) {
            _ if !needs_check => self.sql.clone(),
            // One call does both checks.
            (Some(NUMERIC), [unchecked]) => call!(NUMERIC, unchecked, "1"),
            _ => call!(NUMERIC, self.spelling(), "1"),
        }
    }

    /// Its SQL where SQLite needs a string, and would turn the JSON values `true` and 2.50 into `1`
    /// and `2.5`.
    pub(super) fn as_string(&self) -> Sql {
        match self.digits.require(Need::Characters) {
            Some(written) => written.cast("TEXT"),
            None => self.sql.clone(),
        }
    }

    /// Makes `sql`, which stands for it in a test for equality with text, fail for a real whose
    /// written digits are unknown: 250.1 may have been the code 250.10.
    pub(super) fn without_reals(&self, sql: Sql) -> Sql {
        // A parameter has only the digits that its caller has passed.
        let is_supplied = self.is_constant || !self.labeled.is_empty();
        if self.may_be_real() && !is_supplied { self.collated(call!(INTEGRAL, sql)) } else { sql }
    }

    /// The string that text must be to equal it.
    pub(super) fn as_written(&self) -> Sql {
        match &self.spelling {
            Some(digits) => digits.clone(),
            None if self.declared_type == "TEXT" => self.sql.clone(),
            None => self.without_reals(self.sql.clone()).cast("TEXT"),
        }
    }

    /// The digits that JSON text holds, or any other value as it is.
    fn spelling(&self) -> Sql {
        match self.value_type {
            Type::Json => call!("kimberlite_digits", &self.sql, "0"),
            _ => self.sql.clone(),
        }
    }

    /// The SQL value that JSON text holds, or any other value as it is.
    pub(super) fn unquoted(&self) -> Sql {
        match self.value_type {
            Type::Json => self.sql.infix("->>", "'$'"),
            _ => self.sql.clone(),
        }
    }
}

/// The time argument of a date function. `others` are the arguments after it.
pub(super) fn time(value: &Operand, others: &[Operand]) -> Operand {
    let has_stated_unit = value.sql.function() == Some("kimberlite_moment");
    if value.is_constant || has_stated_unit || !value.may_be_no_number() {
        return value.clone();
    }
    let has = |words| others.iter().flat_map(|it| &it.string).any(|it| is_one_of(it, words));
    let sql = if has("unixepoch julianday") {
        value.checked()
    } else if has("auto") || value.time_scale().is_some() {
        value.unquoted()
    } else {
        call!("kimberlite_dated", value.unquoted())
    };
    let checked = Operand::new(sql, Type::Untyped).scaled_like([value]);
    Operand { label: value.label.clone(), at: value.at, ..checked }
}

/// A function that converts its first argument itself.
pub(super) fn parsed(call: &mut Call<'_>) -> Result<Operand> {
    if let Some(value) = call.arguments.first_mut() {
        value.sql = if call.name == "try_number" { value.spelling() } else { value.unquoted() };
    }
    scaled(call)
}

/// The operators on the bits of integers.
pub(super) fn bitwise(call: &mut Call<'_>) -> Result<Operand> {
    for value in &mut call.arguments {
        value.sql = value.checked_integer();
    }
    direct(call)
}

/// `printf` checks the arguments that it prints as numbers. `%.2f` would round a decimal as a real.
pub(super) fn formatted(call: &mut Call<'_>) -> Result<Operand> {
    let [format, values @ ..] = &mut call.arguments[..] else { return textual(call) };
    format.sql = format.as_string();
    let text = format.string.as_deref().unwrap_or_default();
    let conversions = Vec::from_iter(PrintedAs::all_in(text.as_bytes()).take(values.len()));
    for (index, value) in values.iter_mut().enumerate() {
        let is_decimal = value.decimal_type().is_some() && as_number(value).is_none();
        match conversions.get(index) {
            Some(PrintedAs::Integer) => {
                *value = Operand::new(value.checked_integer(), Type::Number);
            }
            Some(PrintedAs::Real) if is_decimal => {
                let advice = "use %s with round(x, 2)";
                return Err(value.rejected("would be rounded as a real by", "printf", advice));
            }
            Some(PrintedAs::Real) => *value = Operand::new(value.checked(), Type::Number),
            _ if format.string.is_some() || value.fits_integer() => value.sql = value.as_string(),
            // The check and printf would see different formats.
            _ if format.is_volatile() => {
                let advice = "choose among several calls with CASE";
                return Err(format.rejected(
                    "cannot call random as the format of",
                    "printf",
                    advice,
                ));
            }
            _ => {
                let number = value.spelling();
                let string = value.as_string();
                value.sql =
                    call!(PRINTED, number, string, &format.sql, index, u8::from(is_decimal));
            }
        }
    }
    textual(call)
}

/// `sum`, `avg` and `total`, which the engine also has with the check built in.
pub(super) fn summed(call: &mut Call<'_>) -> Result<Operand> {
    let mut result = scaled(call)?;
    let is_window = call.syntax.as_ref().is_some_and(|syntax| syntax.window.is_some());
    if let [value] = &call.arguments[..]
        && let (Some(NUMERIC), [unchecked]) = (value.sql.function(), value.sql.children())
        && !is_window
    {
        result.sql = call.sql_with(&format!("kimberlite_{}", call.name), vec![unchecked.clone()]);
    }
    Ok(result)
}

/// Makes `min` or `max` fail where the order of text would be a guess.
pub(super) fn check_extreme(call: &Call<'_>, result: &mut Operand) {
    let values = &call.arguments;
    let is_json_value = |it: &Operand| it.sources.has_json && !it.is_text();
    let is_in_doubt = matches!(result.value_type, Type::Untyped | Type::TextOrUntyped | Type::Json)
        && values.iter().any(|it| is_json_value(it) || it.value_type.is_numeric())
        && values.iter().any(Operand::may_be_ranked_as_text)
        && !values.iter().any(Operand::is_volatile);
    if !is_in_doubt {
        return;
    }
    let unquoted = Vec::from_iter(values.iter().map(Operand::unquoted));
    let extremes = match &call.syntax {
        _ if values.len() > 1 => Sql::call("kimberlite_extremes_of", unquoted),
        Some(syntax) if syntax.window.is_some() => {
            call.sql_with("kimberlite_frame_extremes", unquoted)
        }
        _ => call.sql_with("kimberlite_extremes", unquoted),
    };
    let is_max = u8::from(call.name == "max");
    let is_json = u8::from(values.iter().any(|it| it.value_type == Type::Json));
    for sql in result.digits.written.iter_mut().chain([&mut result.sql]) {
        *sql = call!("kimberlite_extreme", &*sql, &extremes, is_max, is_json);
    }
}

impl Operand {
    fn may_be_ranked_as_text(&self) -> bool {
        self.value_type != Type::Blob && (self.may_be_no_number() || self.string.is_some())
    }
}

/// What an ordering comparison by value checks if both operands turn out to be strings.
pub(super) fn rank_checks(left: &Operand, right: &Operand, has_date_prefix: bool) -> RankChecks {
    let any = |test: &dyn Fn(&Operand) -> bool| test(left) || test(right);
    let is_word = |text: &String| {
        let text = Scalar::Text(text.as_bytes());
        text.time().is_err() && !text.resembles_date()
    };
    let is_text = any(&Operand::is_text) && !any(&|it| it.value_type.formatter().is_some());
    RankChecks {
        quantities: !is_text && any(&|it| it.sources.has_json),
        dates: !is_text && !any(&|it| it.string.as_ref().is_some_and(is_word)),
        has_date_prefix,
    }
}

pub(super) fn is_boolean_word(text: &str) -> bool {
    is_one_of(text, "true false")
}

/// The SQL of a JSON value whose booleans are words, for a test against a string that may be one.
/// `->>` returns a boolean as 1 or 0, so only its written form can tell it from a number.
pub(super) fn with_boolean_words(value: &Operand, other: &Operand) -> Option<Operand> {
    let may_be_word = match &other.string {
        Some(text) => is_boolean_word(text),
        None => !other.is_constant && (other.is_text() || other.value_type.is_open()),
    };
    if !may_be_word || !value.sources.has_json || !value.value_type.is_open() {
        return None;
    }
    let written = value.digits.require(Need::Value(0))?;
    Some(Operand { sql: value.collated(call!(WORDED, written)), ..value.clone() })
}

/// Prepares a JSON value for a test for equality with another operand.
pub(super) fn for_equality(value: &Operand, other: &Operand) -> Option<Operand> {
    let mut prepared = with_boolean_words(value, other)?;
    if other.string.is_some() {
        return Some(prepared);
    }
    let written = value.written();
    if other.value_type.has_text() {
        prepared.sql = value.collated(value.without_reals(written).cast("TEXT"));
        prepared.declared_type = "TEXT";
    } else {
        // The other operand may be a boolean too, which the comparison gets as 1 or 0.
        prepared.sql = value.collated(call!(DISTINGUISHED, written));
    }
    Some(prepared)
}
