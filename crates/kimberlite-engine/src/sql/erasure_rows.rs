//! The rows of `_erasures` and `_attestations`, which the removal module computes.

use std::sync::Arc;

use kimberlite_wire::Error;

use crate::caller::Caller;
use crate::state::RequestList;

pub(crate) trait ErasureSource: Send + Sync {
    /// The rows of all requests, or of the one with this hash. It may block. `check` fails once
    /// the query must stop.
    fn rows(
        self: Arc<Self>,
        tenant_id: u64,
        only: Option<[u8; 32]>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<ErasureRow>, Error>;

    /// The records of a tenant's requests, by the hash of their references. It may block.
    fn requests(&self, tenant_id: u64) -> Result<RequestList, Error>;

    /// Writes an audit record, and returns its offset. It blocks until the record is durable.
    fn attest(
        self: Arc<Self>,
        caller: &Caller,
        attestation: &Attestation,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<u64, Error>;
}

/// What a caller asks the database to record in a form that can be proven.
pub enum Attestation {
    /// The caller has presented a file with this SHA-256 hash.
    Manifest(String),
    /// The erasure request with this reference is complete.
    Erasure(String),
}

/// An erasure request and one thing that blocks it.
pub struct ErasureRow {
    pub(crate) request: Arc<ErasureSummary>,
    pub(crate) blocker: Blocker,
}

pub(crate) struct ErasureSummary {
    pub(crate) reference: String,
    pub(crate) reference_hash: [u8; 32],
    pub(crate) stage: &'static str,
    pub(crate) requested_ns: u64,
    pub(crate) erased: u64,
    pub(crate) kept: u64,
    /// The readers that may have copies of its events, and take no removal notices.
    pub(crate) unnotified: Vec<String>,
}

/// Empty and zero fields are NULL. The default stands for a complete request.
#[derive(Default)]
pub(crate) struct Blocker {
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) stream: String,
    pub(crate) events: u64,
    pub(crate) until_ns: u64,
    pub(crate) detail: String,
}

impl Blocker {
    pub(crate) fn new(kind: &'static str, detail: impl Into<String>) -> Blocker {
        Blocker { kind, detail: detail.into(), ..Blocker::default() }
    }
}
