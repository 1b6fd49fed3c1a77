//! Streams as SQLite's virtual tables: one table for each stream, and `_streams` for their list.
//!
//! A statement registers a table when it names one. Invariant: a range of `id` or time reads only
//! the blocks in that range, and no panic reaches SQLite's frames.

mod attributes;
mod block_reader;
mod bounds;
mod columns;
mod groups;
mod scan_plan;
mod stream;
mod stream_list;
#[allow(unsafe_code)]
pub(super) mod virtual_table;

pub(super) use self::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
pub(super) use self::columns::{
    ATTRIBUTE_NAMES, ATTRIBUTE_PREFIX, PATH_COLUMN_PREFIX, PATH_COLUMNS,
};
pub(super) use self::stream::StreamTable;
pub(super) use self::stream_list::StreamListTable;
