//! Read-only SQL over one [`Snapshot`] of a tenant's streams.
//!
//! [`prepare`] compiles a statement and says which streams it reads, so that the caller can decide
//! whether to audit it. Invariant: SQLite runs the statement that `kimberlite-sql` generates, reads
//! only the snapshot and never changes anything.
//!
//! Each module uses only those before it: `snapshot`, `json`, `resources`, `running`, `functions`,
//! `tables`, `statement`, `system_rows`, `system_tables`.

mod erasure_rows;
mod field_keys;
mod functions;
mod indexed_path;
mod json;
mod released;
mod resources;
mod running;
mod snapshot;
mod statement;
mod system_rows;
mod system_tables;
mod tables;

use std::sync::Arc;

use kimberlite_wire::{Error, Value};
use rusqlite::ffi;

pub(crate) use erasure_rows::{Attestation, Blocker, ErasureRow, ErasureSource, ErasureSummary};
pub(crate) use field_keys::{PathIndex, canonical_path};
pub(crate) use indexed_path::{DeclaredIndexes, IndexedPath};
pub use released::*;
pub use resources::limits::QueryLimits;
pub(crate) use resources::shared_memory::QueryMemory;
pub use resources::shared_memory::SharedMemory;
pub use resources::temporary_space::TemporarySpace;
pub(crate) use running::{Footprint, ScannedEvents};
pub(crate) use snapshot::{
    BlockVisitor, FEW_STREAMS, NameRange, PositionedTable, SavedView, StreamDirectory,
};
pub use snapshot::{EventTable, Snapshot, TableRead};
pub(crate) use statement::cache::StatementCache;
use statement::compiler::NewTable;
pub use statement::prepared::PreparedStatement;
pub use system_rows::{AuditedStreams, RetentionRows};
pub(crate) use system_rows::{HoldRow, IndexRow, PolicyRow, RemovalRow, SystemRows};
pub(crate) use system_tables::system_table;

/// The encoding of every text that SQLite gets.
const UTF8: u8 = ffi::SQLITE_UTF8 as u8;
/// SQLite's name of the table with a tenant's streams.
const STREAM_LIST: &str = "_streams";
/// SQLite's name of the table with all of a tenant's events.
pub(crate) const ALL_EVENTS: &str = "_events";
/// SQLite's name of the access report.
pub(crate) const ACCESS_TABLE: &str = "_access";

/// Compiles the one statement in `sql`, which may only read, and binds its parameters.
///
/// QUERY_SYNTAX, with the byte in the statement, if it is invalid or names what the snapshot does
/// not have; QUERY_EXECUTION if it would do more than read; INVALID_ARGUMENT if the parameters do
/// not fit; PERMISSION_DENIED for `_audit` if the snapshot withholds it; LIMIT_EXCEEDED.
pub fn prepare(
    snapshot: Arc<dyn Snapshot>,
    sql: &str,
    params: &[Value],
    limits: &QueryLimits,
) -> Result<PreparedStatement, Error> {
    statement::prepared::prepare(snapshot, system_table, sql, params, limits)
}
