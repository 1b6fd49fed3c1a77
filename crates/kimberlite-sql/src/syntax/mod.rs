//! Tokenizes and parses a statement with `sqlite3-parser`.

mod parser;
mod tokens;

pub(crate) use parser::{LIMIT_COMMA, MAX_DEPTH, Statement, too_deep};
pub(crate) use tokens::{is_same_sql, quote};
