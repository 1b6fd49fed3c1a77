//! Tokenizes and parses a statement with `sqlite3-parser`.

mod declarations;
mod parser;
mod tokens;

pub(crate) use declarations::{Declaration, parse_declarations};
pub(crate) use parser::{LIMIT_COMMA, MAX_DEPTH, Statement, too_deep};
pub use tokens::{is_keyword, quote};
pub(crate) use tokens::{string_literal, unquote};
