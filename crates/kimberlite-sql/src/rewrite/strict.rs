//! The rule for values whose type only a row can show: a string becomes a number or a time only if
//! all of it spells one, and the query fails otherwise.
//!
//! The table of signatures says what each argument must become, and this module wraps the operand
//! in the engine's check. Operands whose type already guarantees that are left alone.

use kimberlite_value::{Scalar, is_one_of};

use super::call::{Call, scaled};
use super::operand::Operand;
use super::types::Type;
use crate::errors::Result;
use crate::interface::RankChecks;
use crate::tree::{Shape, Sql, call, sql};

const NUMERIC: &str = "kimberlite_numeric";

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

    /// Its SQL as the operand of a CAST to an integer, which SQLite would clamp to 64 bits.
    pub(super) fn checked_integer(&self) -> Sql {
        if self.may_be_no_number() || self.string.is_some() {
            return call!(NUMERIC, self.spelling(), "1");
        }
        self.sql.clone()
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
    let is_in_doubt = matches!(result.value_type, Type::Untyped | Type::Json)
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

/// Prepares a JSON value that is compared with 'true' or 'false'. `->>` returns a boolean as 1 or
/// 0, so the field's JSON text decides. Where that is out of reach, the ambiguous integer fails.
pub(super) fn with_boolean_words(value: &Operand, word: &Operand) -> Option<Operand> {
    let is_json_value = value.sources.has_json && value.value_type.is_open();
    if !is_json_value || !word.string.as_deref().is_some_and(is_boolean_word) {
        return None;
    }
    let sql = match &value.json {
        Some(json) => value.collated(sql!(
            "CASE {} WHEN 'true' THEN 'true' WHEN 'false' THEN 'false' ELSE {} END",
            json,
            &value.sql
        )),
        None => without_boolean(&value.sql, &word.sql),
    };
    Some(Operand { sql, ..value.clone() })
}

/// Prepares `lower(x) = lower(?)`, where a boolean has become the string `1` or `0` before the
/// comparison can see it.
pub(super) fn with_computed_word(value: &Operand, word: &Operand) -> Option<Operand> {
    let is_untyped = |it: &Operand| it.value_type == Type::Untyped;
    let is_converted = value.sources.has_json && is_untyped(value) && converts_to_text(&value.sql);
    // The check repeats the word next to the value, where a subquery's column is out of scope.
    let is_constant_call = word.has_constant_arguments
        && word.sql.function().is_some()
        && !word.is_exported
        && !word.is_volatile();
    (is_converted && is_constant_call && is_untyped(word))
        .then(|| Operand { sql: without_boolean(&value.sql, &word.sql), ..value.clone() })
}

fn converts_to_text(sql: &Sql) -> bool {
    match sql.shape() {
        Shape::Call(name) => is_one_of(name, "lower upper trim ltrim rtrim replace substr concat"),
        Shape::Infix(symbol) => symbol == "||",
        shape => *shape == Shape::Cast("TEXT"),
    }
}

/// Adds the check inside the conversions to text, where a boolean is still an integer.
fn without_boolean(sql: &Sql, word: &Sql) -> Sql {
    let mut children = sql.children().to_vec();
    let is_wrapper = matches!(sql.shape(), Shape::Collate(_) | Shape::Row)
        && matches!(&children[..], [inner] if *inner.shape() != Shape::Query);
    if children.is_empty() || !is_wrapper && !converts_to_text(sql) {
        return call!("kimberlite_not_boolean", sql, word);
    }
    let at = children.iter().position(Sql::has_mentions).unwrap_or(0);
    children[at] = without_boolean(&children[at], word);
    Sql::new(sql.shape().clone(), children)
}
