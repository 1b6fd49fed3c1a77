//! Numeric arguments.

use rusqlite::ffi;

use super::call::FunctionCall;

/// An SQL number.
#[derive(Clone, Copy)]
pub(super) enum Number {
    Integer(i64),
    Real(f64),
}

impl Number {
    /// An argument that is a number or consists entirely of one. Bytes are read as text, because
    /// `data` is a blob.
    pub(super) fn from_argument(call: &FunctionCall<'_>, at: usize) -> Option<Number> {
        match call.kind(at) {
            ffi::SQLITE_INTEGER => Some(Number::Integer(call.integer(at))),
            ffi::SQLITE_FLOAT => Some(Number::Real(call.real(at))),
            ffi::SQLITE_NULL => None,
            _ => Number::parse(call.blob(at)),
        }
    }

    fn parse(text: &[u8]) -> Option<Number> {
        let text = std::str::from_utf8(text.trim_ascii()).ok()?;
        // Rust also parses `inf` and `NaN`, which are not numbers in SQL.
        if text.ends_with(char::is_alphabetic) {
            return None;
        }
        text.parse().map(Number::Integer).or_else(|_| text.parse().map(Number::Real)).ok()
    }

    pub(super) fn to_real(self) -> f64 {
        match self {
            Number::Integer(value) => value as f64,
            Number::Real(value) => value,
        }
    }
}
