//! Streams as SQLite's virtual tables: one table for each stream, and `_streams` for their list.
//!
//! A statement registers a table when it names one. Invariant: a range of `id` or time reads only
//! the blocks in that range, and no panic reaches SQLite's frames.

mod access;
mod attribute_scan;
mod attributes;
mod audit;
mod block_reader;
mod bounds;
mod columns;
mod groups;
#[allow(unsafe_code)]
mod operands;
mod scan_plan;
mod stream;
mod stream_list;
#[allow(unsafe_code)]
pub(super) mod virtual_table;

pub(super) use self::access::{ACCESS_TABLE, AccessTable};
pub(super) use self::attribute_scan::has_row_in_list;
pub(super) use self::audit::AuditTable;
pub(super) use self::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
pub(super) use self::columns::{
    ATTRIBUTE_NAMES, ATTRIBUTE_PREFIX, AUDIT_FIELDS, INTEGER, NANOS, PATH_COLUMN_PREFIX,
    PATH_COLUMNS, is_column_of,
};
pub(super) use self::stream::StreamTable;
pub(super) use self::stream_list::StreamListTable;
