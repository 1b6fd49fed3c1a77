//! Runs planned statements in SQLite, over one [`Snapshot`] of a tenant's streams.
//!
//! Invariant: SQLite runs the statement that the front end generates, reads only the snapshot and
//! never changes anything.
//!
//! Each module uses only those before it: `json`, `field_keys`, `snapshot`, `resources`, `running`,
//! `functions`, `tables`, `statement`. Their public items are for the engine and its system tables.

pub mod field_keys;
mod functions;
mod json;
pub mod resources;
pub mod running;
pub mod snapshot;
pub mod statement;
pub mod tables;

use rusqlite::ffi;

use field_keys::PathIndex;
use resources::limits::QueryLimits;
use snapshot::{
    EventTable, FEW_STREAMS, NameRange, PositionedTable, SavedView, Snapshot, StreamAccess,
    StreamDirectory, StreamSpan, StreamWalk, TableRead,
};

/// The encoding of every text that SQLite gets.
const UTF8: u8 = ffi::SQLITE_UTF8 as u8;
/// SQLite's name of the table with a tenant's streams.
const STREAM_LIST: &str = "_streams";
/// SQLite's name of the table with all of a tenant's events.
pub const ALL_EVENTS: &str = "_events";
/// SQLite's name of the access report.
pub const ACCESS_TABLE: &str = "_access";
