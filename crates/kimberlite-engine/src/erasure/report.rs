//! The rows of `_erasures` and `_attestations`.

use std::sync::Arc;

use kimberlite_proof::Hash;
use kimberlite_wire::Error;

use super::blockers::{Examined, examine};
use super::records;
use super::statement::attest;
use super::unnotified::unnotified_readers;
use crate::caller::Caller;
use crate::removal::removal_path::RemovalPath;
use crate::sql::{Attestation, Blocker, ErasureRow, ErasureSource, ErasureSummary};
use crate::state::RequestList;

/// The values of `request_stage`, each with its blockers. A request has the first that applies.
const STAGES: [(&str, &[&str]); 5] = [
    ("erasing", &["erasing"]),
    ("kept", &["hold", "period", "suspension", "repeat"]),
    ("undecided", &["new_events", "unmatched", "similar", "interrupted", "unknown"]),
    ("waiting", &["reader", "worker", "search"]),
    ("removing", &["member", "backup", "copy"]),
];

fn request_stage(blockers: &[Blocker]) -> &'static str {
    let applies = |kinds: &[&str]| blockers.iter().any(|blocker| kinds.contains(&blocker.kind));
    let stage = STAGES.iter().find(|(_, kinds)| applies(kinds));
    debug_assert_eq!(stage.is_none(), blockers.is_empty(), "every blocker belongs to a stage");
    stage.map_or("complete", |(name, _)| name)
}

impl ErasureSource for RemovalPath {
    fn rows(
        self: Arc<Self>,
        tenant_id: u64,
        only: Option<Hash>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<ErasureRow>, Error> {
        let mut rows = Vec::new();
        for Examined { hash, request, mut blockers } in examine(&self, tenant_id, only, check)? {
            check()?;
            let summary = Arc::new(ErasureSummary {
                reference: request.reference.clone(),
                reference_hash: hash,
                stage: request_stage(&blockers),
                requested_ns: request.started_ns,
                erased: request.erased,
                kept: request.kept_events(),
                unnotified: unnotified_readers(&self.reads, tenant_id, &request)?,
            });
            if blockers.is_empty() {
                blockers.push(Blocker::default());
            }
            let row = |blocker| ErasureRow { request: summary.clone(), blocker };
            rows.extend(blockers.into_iter().map(row));
        }
        Ok(rows)
    }

    fn requests(&self, tenant_id: u64) -> Result<RequestList, Error> {
        records::load_all(&self.reads, tenant_id)
    }

    fn attest(
        self: Arc<Self>,
        caller: &Caller,
        attestation: &Attestation,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<u64, Error> {
        attest(&self, caller, attestation, check)
    }
}
