//! A statement's tokens, with their positions and constant values.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use kimberlite_value::{is_one_of, parse_offset};
use kimberlite_wire::{Error, Value, limit};
use sqlite3_parser::dialect::keyword_token;
use sqlite3_parser::lexer::Splitter;
use sqlite3_parser::lexer::sql::TokenType::{self, *};
use sqlite3_parser::lexer::sql::{self, Tokenizer};

use crate::errors::{Result, dialect_hint, not_allowed, syntax_error};
use crate::interface::{Constant, starts_with_found_mark};

const OTHER_STATEMENTS: &str = "ALTER ANALYZE ATTACH BEGIN COMMIT CREATE DELETE DETACH DROP END \
    INSERT PRAGMA REINDEX RELEASE REPLACE ROLLBACK SAVEPOINT TRUNCATE UPDATE VACUUM";

pub(crate) struct Token<'a> {
    pub(crate) kind: TokenType,
    pub(crate) text: &'a str,
    pub(crate) at: usize,
    /// The parameter's number, from 1; 0 for other tokens.
    pub(crate) parameter: u16,
    /// Whether the comment `/*found*/` follows it.
    pub(crate) is_found: bool,
}

impl Token<'_> {
    /// The value of a literal or parameter.
    pub(crate) fn constant(&self) -> Constant {
        Constant::Literal(match self.kind {
            TK_VARIABLE => return Constant::Parameter(usize::from(self.parameter) - 1),
            TK_STRING => Value::String(unquote(self.text)),
            TK_BLOB => Value::Bytes(Vec::new()),
            _ => {
                let digits = self.text.replace('_', "").to_ascii_lowercase();
                let integer = match digits.strip_prefix("0x") {
                    Some(hex) => u64::from_str_radix(hex, 16).map(u64::cast_signed),
                    None => digits.parse(),
                };
                integer.map_or(Value::Float64(digits.parse().unwrap_or(f64::MAX)), Value::Int64)
            }
        })
    }
}

/// Returns the tokens of the only statement in `sql`, and the offset of its end.
pub(super) fn tokenize(sql: &str) -> Result<(Vec<Token<'_>>, usize)> {
    let (mut tokens, mut at, mut end) = (Vec::new(), 0, None);
    while at < sql.len() {
        let rest = &sql[at..];
        let (token, length) = match rest.starts_with('\u{feff}') {
            // Unlike this tokenizer, SQLite skips byte order marks and an unterminated comment.
            true => (None, 3),
            false => match Tokenizer::new().split(rest.as_bytes()) {
                Ok(found) => found,
                Err(sql::Error::UnterminatedBlockComment(_)) => break,
                Err(_) => {
                    let hint = rest.get(..1).and_then(dialect_hint).unwrap_or_default();
                    let word = rest.split_whitespace().next().unwrap_or(rest);
                    let message = format!("unrecognized token: \"{word}\"{hint}");
                    return Err(syntax_error(&message, Some(at)));
                }
            },
        };
        match token {
            Some((_, TK_SEMI)) if !tokens.is_empty() => end = end.or(Some(at)),
            None | Some((_, TK_SEMI)) => {}
            Some(_) if end.is_some() => {
                let message = "something follows the statement; a query is one statement";
                return Err(syntax_error(message, Some(at)));
            }
            Some(_)
                if tokens.len() < 4
                    && rest.as_bytes()[0].is_ascii_alphabetic()
                    && tokens
                        .iter()
                        .all(|t: &Token<'_>| is_one_of(t.text, "EXPLAIN QUERY PLAN"))
                    && is_one_of(&rest[..length], OTHER_STATEMENTS) =>
            {
                return Err(not_allowed(&rest[..length].to_ascii_uppercase()));
            }
            Some((_, kind)) => {
                let (text, is_found) = (&rest[..length], starts_with_found_mark(&rest[length..]));
                tokens.push(Token { kind, text, at, parameter: 0, is_found });
            }
        }
        at += length;
    }
    Ok((tokens, end.unwrap_or(sql.len())))
}

/// Numbers the parameters as SQLite does, and returns how many the statement takes.
pub(super) fn number_parameters(tokens: &mut [Token<'_>]) -> Result<usize> {
    let (mut count, mut named) = (0, HashMap::new());
    for token in tokens.iter_mut().filter(|token| token.kind == TK_VARIABLE) {
        token.parameter = match token.text.strip_prefix('?') {
            Some("") => count + 1,
            Some(digits) => digits.parse().unwrap_or(0),
            None => *named.entry(token.text).or_insert(count + 1),
        };
        if !(1..=limit::QUERY_PARAMS).contains(&token.parameter.into()) {
            let message = format!("parameters must be between ?1 and ?{}", limit::QUERY_PARAMS);
            return Err(syntax_error(&message, Some(token.at)));
        }
        // Names are numbered by first appearance, so `$2, $1` would swap two values.
        if token.text[1..].parse().is_ok_and(|number: u16| number != token.parameter) {
            let advice = "is out of order; use ?1, ?2 and so on";
            return Err(Error::invalid(format!("the parameter {:.20} {advice}", token.text)));
        }
        count = count.max(token.parameter);
    }
    Ok(count.into())
}

/// Reads the UTC offsets of parameters from the comment `-- utc_offsets: 1=-05:00 3=+09:00` after
/// the statement's end. Unlike an offset in the value, this leaves the parameter's text unchanged,
/// and earlier servers ignore it.
pub(super) fn parameter_offsets(sql: &str, end: usize) -> Result<HashMap<u16, i32>> {
    let entries = comment_entries(&sql[end..], "-- utc_offsets:").map(|entry| {
        let (number, offset) = entry.split_once('=')?;
        Some((number.parse().ok().filter(|number| *number > 0)?, parse_offset(offset.as_bytes())?))
    });
    let message = "utc_offsets lists parameter numbers with offsets, as in 1=-05:00 3=+09:00";
    entries.collect::<Option<_>>().ok_or_else(|| syntax_error(message, Some(end)))
}

/// Reads the comment `-- param_labels: 1=2 3=1` after the statement's end, which says that the two
/// values after its own `parameters` are labels of the first, and the next is one of the third.
pub(super) fn parameter_labels(
    sql: &str,
    end: usize,
    parameters: usize,
) -> Result<HashMap<u16, RangeInclusive<u16>>> {
    let (mut previous, mut last) = (0, parameters as u16);
    let entries = comment_entries(&sql[end..], "-- param_labels:").map(|entry| {
        let (number, count) = entry.split_once('=')?;
        previous = number.parse::<u16>().ok().filter(|number| *number > previous)?;
        let first = last + 1;
        last = last.checked_add(count.parse().ok()?)?;
        (first <= last && u64::from(last) <= limit::QUERY_PARAMS)
            .then_some((previous, first..=last))
    });
    let message = "param_labels lists ascending parameter numbers with counts, as in 1=2 3=1";
    entries.collect::<Option<_>>().ok_or_else(|| syntax_error(message, Some(end)))
}

/// The words that follow `start` on its line.
fn comment_entries<'a>(comments: &'a str, start: &str) -> impl Iterator<Item = &'a str> {
    let list = comments.split_once(start).and_then(|(_, rest)| rest.lines().next());
    list.unwrap_or_default().split_ascii_whitespace()
}

pub(crate) fn unquote(text: &str) -> String {
    match text.get(..1) {
        Some("[") => text[1..text.len() - 1].to_string(),
        Some(mark @ ("'" | "\"" | "`")) => text[1..text.len() - 1].replace(&mark.repeat(2), mark),
        _ => text.to_string(),
    }
}

pub(crate) fn string_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Whether a word is a keyword, in any case.
pub fn is_keyword(word: &str) -> bool {
    // The library's lookup panics for a shorter word.
    word.len() >= 2 && (keyword_token(word.as_bytes()).is_some() || is_one_of(word, "describe"))
}

/// Quotes an identifier.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
