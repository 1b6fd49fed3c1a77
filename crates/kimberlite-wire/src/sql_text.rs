//! Splits SQL text into tokens, and removes the values from it for traces and the audit trail.
//!
//! Clients do not link the SQL parser, so this distinguishes only what placeholders and values
//! need. It accepts any text.

/// A keyword, identifier or named parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SqlName<'a> {
    /// The name without its quotes.
    pub text: &'a str,
    /// Whether it is written in double quotes, backticks or brackets.
    pub is_quoted: bool,
}

/// Returns the tokens of a text, including its white space and comments.
pub fn tokens(mut sql: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (token, rest) = sql.split_at_checked(token_length(sql)?)?;
        sql = rest;
        Some(token)
    })
}

/// Returns the names in a text, in order.
pub fn names(sql: &str) -> impl Iterator<Item = SqlName<'_>> {
    tokens(sql).filter_map(name_of)
}

/// Returns a statement with `?` for each literal, each comment, and each name that `keeps` rejects.
/// The result is never longer than the statement.
///
/// In invalid SQL, a stray quote can turn a value into names.
pub fn mask(sql: &str, keeps: impl Fn(SqlName<'_>) -> bool) -> String {
    let mut masked = String::with_capacity(sql.len());
    let mut in_number = false;
    let mut rest = sql;
    for token in tokens(sql) {
        rest = &rest[token.len()..];
        let is_digit = |c: char| c.is_ascii_digit();
        in_number = token.starts_with(is_digit)
            || (token == "." && rest.starts_with(is_digit))
            || (in_number && token.starts_with(['.', 'e', 'E']));
        if !in_number && !is_value(token, rest) && name_of(token).is_none_or(&keeps) {
            masked.push_str(token);
        } else if !masked.ends_with('?') {
            // One value can have several tokens, such as a string with an escaped quote.
            masked.push('?');
        }
        if token.starts_with("--") && token.ends_with('\n') {
            masked.push('\n');
        }
    }
    masked
}

/// Whether a token, which `after` follows, is a comment or a literal other than a number.
fn is_value(token: &str, after: &str) -> bool {
    match token.as_bytes() {
        [b'\'', ..] | [b'-', b'-', ..] | [b'/', b'*', ..] => true,
        [b'x' | b'X'] => after.starts_with('\''),
        // A parameter such as `$a(b)` can have any text in its parentheses.
        [b':' | b'@' | b'$' | b'#', ..] => token.contains('('),
        _ => token.eq_ignore_ascii_case("true") || token.eq_ignore_ascii_case("false"),
    }
}

fn name_of(token: &str) -> Option<SqlName<'_>> {
    let closing = match token.as_bytes().first()? {
        b'"' => '"',
        b'`' => '`',
        b'[' => ']',
        b'\'' | b'-' | b'/' => return None,
        _ => {
            return token.bytes().any(in_name).then_some(SqlName { text: token, is_quoted: false });
        }
    };
    let text = &token[1..];
    Some(SqlName { text: text.strip_suffix(closing).unwrap_or(text), is_quoted: true })
}

/// The length of the first token. An escaped quote reads as two adjacent strings.
fn token_length(sql: &str) -> Option<usize> {
    let through = |start: usize, end: &str| {
        let mut windows = sql.as_bytes()[start..].windows(end.len());
        windows
            .position(|bytes| bytes == end.as_bytes())
            .map_or(sql.len(), |at| start + at + end.len())
    };
    Some(match sql.as_bytes() {
        [] => return None,
        [b'\'' | b'"' | b'`', ..] => through(1, &sql[..1]),
        [b'[', ..] => through(1, "]"),
        [b'-', b'-', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        // A byte order mark between tokens is white space.
        [0xef, 0xbb, 0xbf, ..] => 3,
        // PostgreSQL's cast is left to the database, which reports the syntax error.
        [b':', b':', next, ..] if *next != b':' => 2,
        [b':' | b'@' | b'$' | b'#', ..] => {
            let mut end = 1;
            loop {
                match &sql.as_bytes()[end..] {
                    [byte, ..] if in_name(*byte) => end += 1,
                    // SQLite accepts Tcl's variables, such as `$a::b(c)`.
                    [b':', b':', ..] => end += 2,
                    [b'(', ..] => break through(end, ")"),
                    _ => break end,
                }
            }
        }
        bytes => bytes.iter().take_while(|byte| in_name(**byte)).count().max(1),
    })
}

/// Whether a byte can be part of a name that is not quoted.
pub fn in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}
