//! Streams as SQLite's virtual tables: one table for each stream, `_events` for all of them, and
//! `_streams` for their list.
//!
//! A statement registers a table when it names one. Invariant: a range of `id` or time reads only
//! the blocks in that range, and no panic reaches SQLite's frames.

mod access;
mod all_events;
mod all_events_scan;
mod attribute_scan;
mod attributes;
mod audit;
mod block_reader;
mod bounds;
mod cell;
mod columns;
mod event_scan;
mod groups;
mod join_scan;
mod join_table;
mod name_conditions;
#[allow(unsafe_code)]
mod operands;
mod removals;
mod retention;
mod scan_plan;
mod stream;
mod stream_list;
#[allow(unsafe_code)]
pub(super) mod virtual_table;
mod wanted;

pub(super) use self::access::{ACCESS_TABLE, AccessTable};
pub(super) use self::all_events::AllEventsTable;
pub(super) use self::audit::AuditTable;
pub(super) use self::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
pub(super) use self::columns::PATH_COLUMNS;
pub(super) use self::removals::{REMOVALS_TABLE, RemovalsTable};
pub(super) use self::retention::{RetentionRow, RetentionTable};
pub(super) use self::stream::StreamTable;
pub(super) use self::stream_list::StreamListTable;
