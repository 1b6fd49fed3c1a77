//! Errors that refer to the user's statement.

use kimberlite_value::is_one_of;
use kimberlite_wire::{Error, ErrorCode, ErrorReason};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Messages may quote long names.
const MAX_MESSAGE_CHARS: usize = 220;

/// Words from other SQL dialects, and what to write instead.
const DIALECT_HINTS: [(&str, &str); 13] = [
    (":", "CAST(x AS INTEGER) or date(x)"),
    ("date timestamp", "a time as a plain string, such as '2026-01-31'"),
    ("interval dateadd date_add date_sub", "datetime(x, '-7 days')"),
    ("extract date_part datepart year month day", "CAST(strftime('%Y', x) AS INTEGER)"),
    ("datediff date_diff age", "julianday(a) - julianday(b)"),
    ("to_char date_format", "strftime('%Y-%m', x)"),
    ("now getdate", "datetime('now')"),
    ("ilike", "LIKE, which ignores the case of A to Z"),
    ("anti semi", "NOT EXISTS or EXISTS"),
    ("qualify asof", "a subquery with row_number()"),
    ("top fetch", "LIMIT"),
    ("within", "percentile_cont(x, 0.5)"),
    ("greatest least", "max(a, b) or min(a, b)"),
];

/// QUERY_SYNTAX, with the byte offset in the statement if it is known.
pub(crate) fn syntax_error(message: &str, at: Option<usize>) -> Error {
    let message = match message.char_indices().nth(MAX_MESSAGE_CHARS) {
        Some((end, _)) => format!("{}…", &message[..end]),
        None => message.to_string(),
    };
    let Some(at) = at else { return Error::new(ErrorCode::QuerySyntax, message) };
    let detail = format!("{message} (at byte {at} of the statement)");
    Error::new(ErrorCode::QuerySyntax, detail).with_value(at as u64)
}

pub(crate) fn unknown_table(name: &str, at: usize) -> Error {
    syntax_error(&format!("no such table: {name}"), Some(at)).with_reason(ErrorReason::UnknownTable)
}

/// The error for a statement that would do more than read.
pub fn not_allowed(what: &str) -> Error {
    let detail = format!("{what} is not allowed: a query only reads; use one SELECT statement");
    Error::new(ErrorCode::QueryExecution, detail)
}

/// The suffix for an error message about a word from another dialect.
pub(crate) fn dialect_hint(word: &str) -> Option<String> {
    let (_, hint) = DIALECT_HINTS.iter().find(|(words, _)| is_one_of(word, words))?;
    Some(format!("; write {hint}"))
}
