//! Parses a view's column declarations: `amount real, "born on" date unit days or null`.

use kimberlite_value::{
    ColumnType, DecimalType, NANOS_PER_DAY, Returned, TimeZone, is_one_of, is_time_pattern,
};
use kimberlite_wire::Error;

use super::tokens::{Token, tokenize, unquote};
use crate::errors::Result;

const UNITS: [(&str, i64); 5] = [
    ("days", NANOS_PER_DAY as i64),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    pub(crate) column_type: ColumnType,
    /// If set, this replaces the type.
    pub(crate) decimal: Option<DecimalType>,
    /// Whether a value that does not convert is NULL instead of an error.
    pub(crate) or_null: bool,
    /// The fields of its [`Notation`](crate::Notation).
    pub(crate) unit_ns: Option<i64>,
    pub(crate) format: Option<String>,
    pub(crate) zone: Option<String>,
    pub(crate) is_strict: bool,
}

impl Declaration {
    pub(crate) fn new(name: String, column_type: ColumnType) -> Declaration {
        let (decimal, or_null, unit_ns, format, zone, is_strict) = Default::default();
        Declaration { name, column_type, decimal, or_null, unit_ns, format, zone, is_strict }
    }

    /// Applies the option at the start of `words`, and returns the remaining words. An error says
    /// what to write instead.
    fn take_option<'w, 't>(
        &mut self,
        words: &'w [Token<'t>],
    ) -> std::result::Result<&'w [Token<'t>], &'static str> {
        use ColumnType::{Date, Integer, Real, Timestamp, TimestampNs};
        let is_time = matches!(self.column_type, Date | Timestamp | TimestampNs);
        let argument = words.get(1).map(|word| unquote(word.text));
        match (&*words[0].text.to_ascii_lowercase(), argument) {
            ("strict", _) if matches!(self.column_type, Integer | Real) => {
                self.is_strict = true;
                return Ok(&words[1..]);
            }
            ("or", Some(_)) if words.len() == 2 && is_one_of(words[1].text, "null") => {
                self.or_null = true;
            }
            ("unit", Some(name)) if is_time && self.unit_ns.is_none() => {
                let unit = UNITS.iter().find(|(unit, _)| is_one_of(&name, unit));
                self.unit_ns = Some(unit.ok_or("the units are days, s, ms, us and ns")?.1);
            }
            ("format", Some(format)) if is_time && self.format.is_none() => {
                let is_pattern = format.contains('%') && is_time_pattern(&format);
                if !is_pattern && !matches!(&*format, "dmy" | "mdy" | "ymd") {
                    return Err("a format is 'dmy', 'mdy', 'ymd' or a strftime pattern without %Z");
                }
                self.format = Some(format);
            }
            ("zone", Some(zone)) if is_time && self.zone.is_none() => {
                TimeZone::parse(&zone)?;
                self.zone = Some(zone);
            }
            _ => {
                return Err(
                    "a time can have a unit, a format and a zone, a number can be strict, \
                    and \"or null\" comes last",
                );
            }
        }
        Ok(&words[2..])
    }
}

/// Reads `(precision)` or `(precision, scale)`, and returns the remaining words.
fn decimal_size<'w, 't>(words: &'w [Token<'t>]) -> Option<(DecimalType, &'w [Token<'t>])> {
    let (size, rest) = words.split_at(words.iter().position(|word| word.text == ")")? + 1);
    let (precision, scale) = match Vec::from_iter(size.iter().map(|word| word.text))[..] {
        ["(", precision, ")"] => (precision, "0"),
        ["(", precision, ",", scale, ")"] => (precision, scale),
        _ => return None,
    };
    Some((DecimalType::new(precision.parse().ok()?, scale.parse().ok()?)?, rest))
}

pub(crate) fn parse_declarations(text: &str) -> Result<Vec<Declaration>> {
    let invalid = |at: usize| {
        let types = ColumnType::ALL.map(|(_, name)| name).join(", ");
        Error::invalid(format!(
            "columns is invalid at byte {at}; write \"amount real, born date or null\", with the \
             types {types} and decimal(12, 2)"
        ))
    };
    let (tokens, end) = tokenize(text).map_err(|error| invalid(error.value as usize))?;
    let mut declarations = Vec::new();
    let mut is_in_size = false;
    let ends_column = |token: &Token<'_>| {
        is_in_size = token.text == "(" || is_in_size && token.text != ")";
        token.text == "," && !is_in_size
    };
    for words in tokens.split(ends_column).filter(|_| !tokens.is_empty()) {
        let [name, type_name, rest @ ..] = words else {
            return Err(invalid(words.first().map_or(end, |word| word.at)));
        };
        let (mut declaration, mut rest) =
            (Declaration::new(unquote(name.text), ColumnType::Real), rest);
        if is_one_of(type_name.text, "decimal numeric") {
            let (size, options) = decimal_size(rest).ok_or_else(|| {
                let (at, advice) = (type_name.at, DecimalType::ADVICE);
                Error::invalid(format!("columns is invalid at byte {at}; {advice}"))
            })?;
            (declaration.decimal, rest) = (Some(size.at_least(Returned::AsDecimal)), options);
        } else {
            let known = ColumnType::ALL.iter().find(|(_, name)| is_one_of(type_name.text, name));
            declaration.column_type = known.ok_or_else(|| invalid(type_name.at))?.0;
        }
        while let Some(option) = rest.first() {
            rest = declaration.take_option(rest).map_err(|advice| {
                Error::invalid(format!("columns is invalid at byte {}; {advice}", option.at))
            })?;
        }
        declarations.push(declaration);
    }
    Ok(declarations)
}
