//! The state of a running query, and the allocator and file system that hold SQLite to its limits.
//!
//! A statement begins and ends its [`QueryState`]; functions and tables read it, report errors to
//! it and call `may_continue`. Invariant: one thread at a time works on a query, and the query is
//! charged for what SQLite uses within its `QueryScope`.

#[allow(unsafe_code)]
pub(super) mod allocator;
mod current_event;
#[allow(unsafe_code)]
mod current_query;
mod fields;
mod footprint;
mod interval_ends;
mod join_feedback;
mod lookups;
mod query_state;
mod row_index;
mod sorted_file;
mod trials;
mod value_search;
mod value_sets;
#[allow(unsafe_code)]
pub(super) mod vfs;

pub(super) use self::current_query::{QueryScope, may_continue};
pub(super) use self::fields::{Field, extend_key};
pub(super) use self::footprint::StatementTraits;
pub use self::footprint::{ALL_OFFSETS, Footprint, ScanKey, ScannedEvents};
pub(super) use self::join_feedback::{Crowded, JoinFeedback};
pub use self::query_state::QueryState;
pub(super) use self::row_index::{RowCursor, RowIndex};
