//! Read-only SQL over one [`Snapshot`] of a tenant's streams.
//!
//! [`prepare`] compiles a statement and says which streams it reads, so that the caller can decide
//! whether to audit it. `kimberlite-sql` plans and runs the statement. This module adds the tables
//! that show the engine's state, and registers the access report of `audit`.

mod erasure_rows;
mod indexed_path;
mod system_rows;
mod system_tables;

use std::sync::Arc;

pub(crate) use kimberlite_sql::execution::field_keys::{PathIndex, canonical_path};
pub(crate) use kimberlite_sql::execution::resources::limits::TimeSlice;
pub(crate) use kimberlite_sql::execution::resources::shared_memory::QueryMemory;
pub(crate) use kimberlite_sql::execution::running::{Footprint, ScannedEvents};
pub(crate) use kimberlite_sql::execution::snapshot::{
    BlockVisitor, FEW_STREAMS, NameRange, PositionedTable, SavedView, SpanVisitor, StreamAccess,
    StreamDirectory, StreamSpan, StreamWalk,
};
pub(crate) use kimberlite_sql::execution::statement::cache::StatementCache;
use kimberlite_sql::execution::statement::compiler::NewTable;
use kimberlite_sql::execution::statement::prepared;
pub(crate) use kimberlite_sql::execution::{ACCESS_TABLE, ALL_EVENTS};
pub use kimberlite_sql::{
    EventTable, PreparedStatement, QueryLimits, SharedMemory, Snapshot, TableRead, TemporarySpace,
};
use kimberlite_wire::{Error, Value};

pub(crate) use erasure_rows::{Attestation, Blocker, ErasureRow, ErasureSource, ErasureSummary};
pub(crate) use indexed_path::{DeclaredIndexes, IndexedPath};
pub use system_rows::RetentionRows;
pub(crate) use system_rows::{HoldRow, IndexRow, PolicyRow, RemovalRow, SystemRows};
pub(crate) use system_tables::system_table;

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
    prepared::prepare(snapshot, system_table, sql, params, limits)
}
