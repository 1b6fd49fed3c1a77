//! Read-only SQL over one [`Snapshot`] of a tenant's streams.
//!
//! [`prepare`] compiles a statement and says which streams it reads, so that the caller can decide
//! whether to audit it. Invariant: SQLite runs the statement that `kimberlite-sql` generates, reads
//! only the snapshot and never changes anything.
//!
//! Each module uses only those before it: `snapshot`, `json`, `resources`, `running`, `functions`,
//! `tables`, `statement`.

mod erasure_rows;
mod field_keys;
mod functions;
mod json;
mod released;
mod resources;
mod running;
mod snapshot;
mod statement;
mod tables;

use rusqlite::ffi;

pub(crate) use erasure_rows::{Attestation, Blocker, ErasureRow, ErasureSource, ErasureSummary};
pub(crate) use field_keys::{DeclaredIndexes, IndexedPath, canonical_path};
pub use released::*;
pub use resources::limits::QueryLimits;
pub(crate) use resources::shared_memory::QueryMemory;
pub use resources::shared_memory::SharedMemory;
pub use resources::temporary_space::TemporarySpace;
pub(crate) use running::{Footprint, ScannedEvents};
pub use snapshot::{AuditedStreams, EventTable, RetentionRows, Snapshot, TableRead};
pub(crate) use snapshot::{
    BlockVisitor, FEW_STREAMS, HoldRow, IndexRow, NameRange, PolicyRow, PositionedTable,
    RemovalRow, StreamDirectory,
};
pub(crate) use statement::cache::StatementCache;
pub use statement::prepared::{PreparedStatement, prepare};

/// The encoding of every text that SQLite gets.
const UTF8: u8 = ffi::SQLITE_UTF8 as u8;
/// SQLite's name of the table with a tenant's streams.
const STREAM_LIST: &str = "_streams";
/// SQLite's name of the table with all of a tenant's events.
pub(crate) const ALL_EVENTS: &str = "_events";
/// SQLite's name of the access report.
pub(crate) const ACCESS_TABLE: &str = "_access";
