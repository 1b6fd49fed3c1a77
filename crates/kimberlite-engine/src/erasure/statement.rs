//! Writes the audit records of `_attestations`. A proof of such a record is a signed statement, so
//! the signing key never signs anything but checkpoints.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_proof::reference_hash;
use kimberlite_wire::{Error, ErrorCode, EventBatch};
use serde_json::{Value, json};

use super::blockers::{Examined, examine};
use super::scope::{scope, searched_streams};
use super::unnotified::{UNNOTIFIED, unnotified_readers};
use crate::audit::records::encode_record;
use crate::caller::{Caller, Requester};
use crate::clock::format_seconds;
use crate::queue::WriteOperation;
use crate::removal::count_without_subject;
use crate::removal::removal_path::RemovalPath;
use crate::sql::Attestation;
use crate::state::{Filing, parse_block};
use crate::wait::block_on;

/// The longest wait for the commit, during which the query cannot be cancelled.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

const SHA256_DIGITS: usize = 64;

/// Commits the record in a block of its own, and returns its offset in `_audit`.
pub(super) fn attest(
    path: &Arc<RemovalPath>,
    caller: &Caller,
    attestation: &Attestation,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<u64, Error> {
    let (reads, tenant_id) = (&path.reads, caller.tenant_id());
    let fields = match attestation {
        Attestation::Manifest(sha256) => manifest_record(sha256)?,
        Attestation::Erasure(reference) => erasure_record(path, tenant_id, reference, check)?,
    };
    // The proof leaves the organization, so the record omits the token and the address.
    let events = encode_record(Requester::new(caller.origin(), None), fields)?;
    let trail = reads.applied.catalogue().audit(tenant_id)?.clone();
    let mut offset = trail.head().0;
    let operation = WriteOperation::OwnAudit { tenant_id, events: events.clone() };
    block_on(path.writes.run_on_commit_thread(operation, Some(Instant::now() + COMMIT_TIMEOUT)))??;
    // A follower learns only that the leader has committed the record, not where.
    while offset < trail.head().0 {
        check()?;
        let block = reads.loader.block_at(&trail, offset)?;
        if block.count == 1 {
            let bytes = reads.loader.load_checked(&trail, &[block])?;
            if parse_block(&bytes)?.events().any(|stored| is_stored_as(&events, stored)) {
                return Ok(offset);
            }
        }
        offset = block.end_offset();
    }
    let detail = "the attestation shares a block with other audit records";
    Err(Error::new(ErrorCode::Internal, detail))
}

/// The sequencer may add a field at the end of a record.
fn is_stored_as(records: &EventBatch, stored: &[u8]) -> bool {
    records.iter().filter_map(|record| record.strip_suffix(b"}")).any(|own| stored.starts_with(own))
}

/// Only a hash is accepted, because a signed record must not carry a caller's own statement.
fn manifest_record(sha256: &str) -> Result<Value, Error> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if sha256.len() != SHA256_DIGITS || !sha256.bytes().all(is_digit) {
        return Err(Error::invalid(format!(
            "manifest is not a SHA-256 hash; give {SHA256_DIGITS} lowercase hexadecimal digits"
        )));
    }
    Ok(json!({ "event": "manifest_attested", "sha256": sha256 }))
}

fn erasure_record(
    path: &Arc<RemovalPath>,
    tenant_id: u64,
    reference: &str,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<Value, Error> {
    let found = examine(path, tenant_id, Some(reference_hash(reference)), check)?.pop();
    let Some(Examined { request, blockers, .. }) = found else {
        return Err(Error::invalid(format!("the tenant has no erasure {reference:?}")));
    };
    if let Some(blocker) = blockers.first() {
        let (kind, why) = (blocker.kind, &blocker.detail);
        let detail = format!("the erasure {reference:?} is still open (blocker {kind}): {why}");
        return Err(Error::new(ErrorCode::Retained, detail));
    }
    let (scope, is_truncated) = scope(&path.reads, tenant_id, &request)?;
    let is_unknown = scope.iter().all(|selection| selection["position"].is_null());
    if is_unknown && request.filings.iter().any(Filing::is_abandoned) {
        let detail = format!("the erasure {reference:?} was settled without a repeat; repeat it");
        return Err(Error::new(ErrorCode::Retained, detail));
    }
    let searched = searched_streams(&request);
    let mut record = json!({
        "event": "erasure_attested",
        "reference": reference,
        "state": "complete",
        "requested": format_seconds(request.started_ns),
        "scope": scope,
        "erased": request.erased,
        "kept": request.filings.iter().map(|filing| filing.new_events).sum::<u64>(),
        "unmatched": request.filings.iter().map(Filing::unmatched).sum::<u64>(),
        "without_subject": count_without_subject(&path.reads, tenant_id, &searched, check)?,
        UNNOTIFIED: unnotified_readers(&path.reads, tenant_id, &request)?,
    });
    if is_truncated {
        record["scope_truncated"] = json!(true);
    }
    Ok(record)
}
