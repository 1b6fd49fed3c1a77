//! Streams as SQLite's virtual tables: one table for each stream, `_events` for all of them, and
//! `_streams` for their list.
//!
//! A statement registers a table when it names one. Invariant: a range of `id` or time reads only
//! the blocks in that range, and no panic reaches SQLite's frames.

mod all_events;
mod all_events_scan;
pub(super) mod attribute_scan;
mod attributes;
mod audit;
pub(super) mod block_reader;
pub(super) mod bounds;
pub(super) mod cell;
mod columns;
mod event_scan;
mod field_probe;
mod groups;
mod join_scan;
mod join_table;
mod lookup;
mod name_conditions;
#[allow(unsafe_code)]
pub(super) mod operands;
mod position_merge;
mod scan_audit;
pub(super) mod scan_plan;
mod stream;
mod stream_list;
mod time_plan;
#[allow(unsafe_code)]
pub(super) mod virtual_table;
mod wanted;

pub(super) use self::all_events::{ASSUMED_EVENTS, AllEventsTable};
pub(super) use self::audit::AuditTable;
pub(super) use self::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
pub(super) use self::columns::MAX_PATHS;
pub(super) use self::lookup::LookupTable;
pub(super) use self::stream::StreamTable;
pub(super) use self::stream_list::StreamListTable;
