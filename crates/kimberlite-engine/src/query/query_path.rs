//! What all queries share: compiled statements, memory and temporary space.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::CommitClock;
use crate::commit::WritePath;
use crate::options::{EngineOptions, Storage};
use crate::pool::Trial;
use crate::read::ReadPath;
use crate::removal::RemovalPath;
use crate::sql::{
    QueryLimits, QueryMemory, StatementCache, TemporarySpace, TimeSlice, system_table,
};

/// What all queries share.
#[derive(Debug)]
pub(crate) struct QueryPath {
    pub(super) reads: Arc<ReadPath>,
    /// A query as of a time has the log pass that time first.
    pub(super) writes: Arc<WritePath>,
    /// A read-only log gets no later entries, so every time has passed for it.
    pub(super) is_read_only: bool,
    pub(super) clock: Arc<CommitClock>,
    pub(super) removals: Arc<RemovalPath>,
    pub(crate) statements: StatementCache,
    pub(crate) memory: QueryMemory,
    /// What one query may use at most.
    limits: QueryLimits,
    /// A trial gets no more memory than a query that runs alone.
    max_trial_bytes: u64,
}

impl QueryPath {
    pub(crate) fn new(
        options: &EngineOptions,
        reads: &Arc<ReadPath>,
        writes: &Arc<WritePath>,
        clock: &Arc<CommitClock>,
        removals: &Arc<RemovalPath>,
    ) -> QueryPath {
        QueryPath {
            reads: reads.clone(),
            writes: writes.clone(),
            is_read_only: options.read_only,
            clock: clock.clone(),
            removals: removals.clone(),
            statements: StatementCache::new(system_table),
            memory: QueryMemory::new(
                options.query_total_memory_bytes,
                options.query_tenant_memory_bytes,
            ),
            limits: QueryLimits {
                timeout_ms: options.query_timeout_ms,
                memory_bytes: options.query_memory_bytes,
                rows: options.query_rows,
                shared: None,
                temporary: temporary_space(options),
                time_slice: None,
            },
            max_trial_bytes: options
                .query_memory_bytes
                .min(options.query_tenant_memory_bytes)
                .min(options.query_total_memory_bytes),
        }
    }

    /// The longest time that a query may take.
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.limits.timeout_ms)
    }

    /// What a query of this tenant may use within this time.
    pub(super) fn limits(&self, tenant_id: u64, timeout: Duration) -> QueryLimits {
        QueryLimits {
            timeout_ms: (timeout.as_millis() as u64).max(1),
            shared: Some(self.memory.of(tenant_id)),
            ..self.limits.clone()
        }
    }

    /// What a query may use in a trial. It takes none of the memory that queries share.
    pub(super) fn trial_limits(&self, trial: &Arc<Trial>, timeout: Duration) -> QueryLimits {
        let time_slice: Arc<dyn TimeSlice> = trial.clone();
        QueryLimits {
            timeout_ms: (timeout.as_millis() as u64).max(1),
            memory_bytes: trial.memory_bytes().min(self.max_trial_bytes),
            time_slice: Some(time_slice),
            ..self.limits.clone()
        }
    }
}

/// Where queries sort what does not fit into their memory: in the database's folder, if it has one.
fn temporary_space(options: &EngineOptions) -> Option<Arc<TemporarySpace>> {
    let limit_bytes = options.query_temporary_bytes;
    match &options.storage {
        _ if limit_bytes == 0 || options.read_only => None,
        Storage::Folder(folder) => Some(TemporarySpace::new(folder, limit_bytes)),
        _ => Some(TemporarySpace::encrypted(options.encrypted_disk()?.path()?.into(), limit_bytes)),
    }
}
