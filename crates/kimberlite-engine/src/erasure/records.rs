//! Loads the records of erasure requests from the applied state.

use std::sync::Arc;

use kimberlite_proof::{Hash, reference_hash};
use kimberlite_wire::Error;

use super::conversion::{convert_calls, convert_ledger};
use crate::read::ReadPath;
use crate::state::{ErasureRequest, Filing, RequestList};

/// The request with this hash; an empty record if there is none. It may block on the disk.
pub(crate) fn load(
    reads: &ReadPath,
    tenant_id: u64,
    hash: Hash,
) -> Result<Arc<ErasureRequest>, Error> {
    convert_ledger(reads, tenant_id)?;
    let request = convert_calls(reads, tenant_id, hash)?;
    Ok(request.filter(|request| request.exists()).unwrap_or_default())
}

/// INVALID_ARGUMENT if there is no such request.
pub(crate) fn find(
    reads: &ReadPath,
    tenant_id: u64,
    reference: &str,
) -> Result<Arc<ErasureRequest>, Error> {
    let request = load(reads, tenant_id, reference_hash(reference))?;
    if !request.exists() {
        return Err(Error::invalid(format!(
            "reference is {reference:?}, but tenant {tenant_id} has no such erasure"
        )));
    }
    Ok(request)
}

/// All requests of a tenant with their hashes, oldest first.
pub(crate) fn load_all(reads: &ReadPath, tenant_id: u64) -> Result<RequestList, Error> {
    convert_ledger(reads, tenant_id)?;
    let hashes = reads.applied.catalogue().removals.requests().hashes(tenant_id);
    let mut all = Vec::new();
    for hash in hashes {
        let request = load(reads, tenant_id, hash)?;
        if request.exists() {
            all.push((hash, request));
        }
    }
    all.sort_by_key(|(_, request)| request.first_position);
    Ok(all)
}

/// A request's filings. They need no conversion, so this never blocks.
pub(crate) fn filings(reads: &ReadPath, tenant_id: u64, reference: &str) -> Vec<Filing> {
    let hash = reference_hash(reference);
    let request = reads.applied.catalogue().removals.requests().get(tenant_id, &hash);
    request.map(|request| request.filings.clone()).unwrap_or_default()
}
