//! What the engine supplies to the access report in addition to the trail.

use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::snapshot::StreamDirectory;
use kimberlite_wire::Error;

use super::erasures::PresentTenant;
use crate::state::{AppliedState, Stream};

/// Returns the streams of a query's snapshot, or `None` if its caller may not read the trail.
pub(crate) type StreamSource = fn(&QueryState) -> Result<Option<AuditedStreams>, Error>;

/// The streams of a tenant whose reads are audited.
pub(crate) struct AuditedStreams {
    pub(crate) tenant_id: u64,
    pub(crate) stream_ids: Vec<u64>,
    /// These and the other streams that the caller's grants allow.
    pub(crate) listed_ids: Vec<u64>,
    /// The assumed window of records that do not state theirs.
    pub(crate) window_ms: u64,
    /// Those with erased or expired events, and the time of the tenant's newest expiry. Removals
    /// also apply to a snapshot of the past.
    pub(crate) with_removals: Vec<Arc<Stream>>,
    pub(crate) last_expiry_ns: u64,
    pub(crate) present: Arc<dyn PresentTenant>,
    /// When the last one that had events was deleted; 0 if none was.
    pub(crate) last_deletion_ns: u64,
    /// The keys of findings that are not erased.
    pub(crate) findings_keys: Option<kimberlite_crypto::KeyRing>,
    pub(crate) applied: Arc<AppliedState>,
    pub(crate) directory: Arc<dyn StreamDirectory>,
}

/// The name under which the findings in audit records are encrypted.
pub(crate) const FINDINGS_NAME: &str = "the field findings";
