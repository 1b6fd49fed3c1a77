//! The rows of the tables that show the engine's state.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_wire::Error;

use super::erasure_rows::{Attestation, ErasureRow};
use crate::audit::AuditedStreams;
use crate::state::{AppendRule, FieldIndex, Hold, Policy, Stream, View};

/// The rows of a query's snapshot. A table asks for each scan, because a cached statement may run
/// for another caller.
pub(super) fn system_rows(state: &QueryState) -> Result<Arc<dyn SystemRows>, Error> {
    match state.snapshot()?.system_rows().and_then(|rows| rows.downcast().ok()) {
        Some(rows) => Ok(*rows),
        None => Ok(Arc::new(NoRows)),
    }
}

/// The rows of a snapshot that the engine did not make.
struct NoRows;

impl SystemRows for NoRows {}

/// What a snapshot of the engine has in addition to its streams.
pub(crate) trait SystemRows: Send + Sync {
    /// The streams that `_access` searches, if the caller may read the audit stream. The caller
    /// need not be allowed to read their events.
    fn audited_streams(&self) -> Result<Option<AuditedStreams>, Error> {
        Ok(None)
    }

    /// The rows of `_views`.
    fn views(&self) -> Vec<Arc<View>> {
        Vec::new()
    }

    /// The rows of `_append_rules`, `_holds`, `_indexes` and `_policies`, or PERMISSION_DENIED.
    fn retention(&self) -> Result<RetentionRows, Error> {
        Ok(RetentionRows::default())
    }

    /// The rows of `_erasures`, for all requests or the one with this hash; or PERMISSION_DENIED.
    /// `check` fails once the query must stop.
    fn erasures(
        &self,
        _only: Option<[u8; 32]>,
        _check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<ErasureRow>, Error> {
        Ok(Vec::new())
    }

    /// Records a row of `_attestations`, and returns its id; or PERMISSION_DENIED.
    fn attest(&self, _: &Attestation, _: &dyn Fn() -> Result<(), Error>) -> Result<u64, Error> {
        Err(Error::invalid("this snapshot has no audit trail"))
    }

    /// The rows of `_removals` at the first of these positions that have any.
    fn removals(&self, _positions: Range<u64>) -> Result<Vec<RemovalRow>, Error> {
        Ok(Vec::new())
    }
}

/// A range of removed events.
pub(crate) struct RemovalRow {
    pub(crate) id: u64,
    pub(crate) position: u64,
    pub(crate) timestamp_ns: u64,
    pub(crate) stream: Option<Arc<Stream>>,
    pub(crate) stream_id: u64,
    pub(crate) offsets: Range<u64>,
    /// `None` for an expiry.
    pub(crate) reference: Option<[u8; 32]>,
}

/// A tenant's holds, policies, indexes and append rules, with the names of their streams.
#[derive(Default)]
pub struct RetentionRows {
    pub(crate) holds: Vec<HoldRow>,
    pub(crate) policies: Vec<PolicyRow>,
    pub(crate) indexes: Vec<IndexRow>,
    pub(crate) append_rules: Vec<AppendRule>,
}

pub(crate) struct IndexRow {
    pub(crate) index: Arc<FieldIndex>,
    pub(crate) is_ready: bool,
}

pub(crate) struct HoldRow {
    pub(crate) name: String,
    pub(crate) stream: String,
    pub(crate) hold: Hold,
}

pub(crate) struct PolicyRow {
    pub(crate) stream: String,
    pub(crate) prefix: String,
    pub(crate) policy: Policy,
    /// A JSON array; empty without types.
    pub(crate) summary_types: String,
    pub(crate) expire_summaries: bool,
}
