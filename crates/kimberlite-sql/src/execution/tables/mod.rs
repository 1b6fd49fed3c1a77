//! Streams as SQLite's virtual tables: one table for each stream, `_events` for all of them, and
//! `_streams` for their list.
//!
//! A statement registers a table when it names one. Invariant: a range of `id` or time reads only
//! the blocks in that range, and no panic reaches SQLite's frames.

mod all_events;
mod all_events_scan;
pub mod attribute_scan;
mod attributes;
mod audit;
pub mod block_reader;
pub mod bounds;
pub mod cell;
mod columns;
mod directed;
mod event_scan;
mod field_probe;
mod grouped_scan;
mod groups;
mod join_scan;
mod join_table;
mod lookup;
mod name_conditions;
#[allow(unsafe_code)]
pub mod operands;
mod position_merge;
mod scan_audit;
pub mod scan_plan;
mod stream;
mod stream_list;
mod stream_listing;
mod time_plan;
#[allow(unsafe_code)]
pub mod virtual_table;
mod wanted;

pub(super) use self::all_events::ASSUMED_EVENTS;
pub use self::all_events::AllEventsTable;
pub use self::audit::AuditTable;
pub(super) use self::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
pub(super) use self::columns::MAX_PATHS;
pub(super) use self::lookup::LookupTable;
pub use self::stream::StreamTable;
pub use self::stream_list::StreamListTable;
