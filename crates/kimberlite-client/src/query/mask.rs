//! Removes the values from a statement, so that a trace can record it.

use super::params::token_length;

const MAX_CHARACTERS: usize = 2048;

/// Returns the first 2,048 characters of a statement, with `?` for each literal, quoted name and
/// comment. This is reliable only for valid SQL. The result is never longer than the statement.
pub fn mask_sql(sql: &str) -> String {
    let mut rest = sql.char_indices().nth(MAX_CHARACTERS).map_or(sql, |(end, _)| &sql[..end]);
    let mut masked = String::with_capacity(rest.len());
    let mut in_number = false;
    while let Some((token, after)) = token_length(rest).and_then(|at| rest.split_at_checked(at)) {
        let is_digit = |c: char| c.is_ascii_digit();
        in_number = token.starts_with(is_digit)
            || (token == "." && after.starts_with(is_digit))
            || (in_number && token.starts_with(['.', 'e', 'E']));
        if !in_number && !is_private(token, after) {
            masked.push_str(token);
        } else if !masked.ends_with('?') {
            // One value can have several tokens, such as a string with an escaped quote.
            masked.push('?');
        }
        if token.starts_with("--") && token.ends_with('\n') {
            masked.push('\n');
        }
        rest = after;
    }
    masked
}

/// Quoted names and comments can hold personal data too.
fn is_private(token: &str, after: &str) -> bool {
    match token.as_bytes() {
        [b'\'' | b'"' | b'`' | b'[', ..] | [b'-', b'-', ..] | [b'/', b'*', ..] => true,
        [b'x' | b'X'] => after.starts_with('\''),
        // A parameter such as `$a(b)` can have any text in its parentheses.
        [b':' | b'@' | b'$' | b'#', ..] => token.contains('('),
        _ => token.eq_ignore_ascii_case("true") || token.eq_ignore_ascii_case("false"),
    }
}
