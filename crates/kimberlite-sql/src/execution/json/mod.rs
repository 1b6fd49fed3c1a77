//! Reads JSON in events without building a document, and without calling SQLite.
//!
//! SQL functions use [`scan`], [`mod@path`] and [`long_integers`]; tables use [`PathColumn`] and
//! [`write_sort_key`]. Invariant: every result is the one that SQLite gives for the same text,
//! except that integers beyond 64 bits keep their digits. Text that is not strict JSON is left to
//! SQLite.

mod column;
pub(super) mod long_integers;
#[allow(unsafe_code)]
mod member_finder;
pub(super) mod path;
mod scalar;
pub(super) mod scan;
mod strict_blocks;

pub(crate) use self::column::PathColumn;
pub(crate) use self::scalar::{JsonScalar, write_sort_key, write_text_key};
pub(crate) use self::scan::FoundValue;
pub(crate) use self::strict_blocks::{is_strict_block, note_strict_block};
