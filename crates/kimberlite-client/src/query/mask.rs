//! Removes the values from a statement, so that a trace can record it.

use kimberlite_wire::sql_text::mask;

const MAX_CHARACTERS: usize = 2048;

/// Returns the first 2,048 characters of a statement, with `?` for each literal, quoted name and
/// comment. This is reliable only for valid SQL. The result is never longer than the statement.
pub fn mask_sql(sql: &str) -> String {
    let start = sql.char_indices().nth(MAX_CHARACTERS).map_or(sql, |(end, _)| &sql[..end]);
    // A quoted name, such as an alias, can hold personal data too.
    mask(start, |name| !name.is_quoted)
}
