//! The operation `sign_ledger`.

use std::sync::Arc;

use kimberlite_proof::{Head, tree};
use kimberlite_wire::{
    Error, ErrorCode, Operation, Response, SignLedgerRequest, SignLedgerResponse,
};

use super::heads::HeadSearch;
use super::ledger_path::{LedgerPath, beyond_ledger};
use super::tree::TreeReader;
use crate::caller::Caller;
use crate::queue::{Deadline, WriteOperation};
use crate::response::{OperationResult, TaggedResponse};
use crate::sync::Ordering;

/// Completes the TIMEOUT message.
const ACTIVITY: &str = "signing, which continues where it stopped if you retry,";

pub(crate) async fn sign(
    path: Arc<LedgerPath>,
    caller: Arc<Caller>,
    request: SignLedgerRequest,
    mut deadline: Deadline,
) -> OperationResult {
    let (reads, tenant_id) = (&path.reads, caller.tenant_id());
    reads.check(&caller, Operation::SignLedger)?;
    let signer = path.signer(tenant_id)?;
    // This creates the ledger if necessary. It also confirms that this member leads, so the applied
    // state includes every acknowledged append.
    commit_heads(&path, tenant_id, Vec::new(), false, &deadline).await?;
    let ledger = path.ledger(tenant_id).ok_or_else(|| beyond_ledger(request.tree_size, 0))?;
    let position = reads.applied.position();
    if request.tree_size == 0 {
        let search = HeadSearch::new(&reads.applied.catalogue(), ledger.clone(), position)?;
        cover(&path, &caller, search, &mut deadline).await?;
        ledger.covered_position.fetch_max(position, Ordering::SeqCst);
    }
    let (size, loader) = (path.tree_size(&ledger, request.tree_size)?, reads.loader.clone());
    let signed = reads.on_pool(&caller, move |_| {
        let mut hashes = TreeReader::new(&loader, &ledger);
        let mut subtree = |level, index| hashes.subtree(level, index);
        // A ledger that is too short is signed anyway: the checkpoint is evidence of the rollback.
        let consistency =
            tree::consistency_proof(request.since_size.min(size), size, &mut subtree)?;
        let checkpoint = signer.sign(size, tree::root(size, subtree)?);
        Ok(SignLedgerResponse { checkpoint, consistency, position })
    });
    Ok(TaggedResponse::new(Response::SignLedger(deadline.bound(ACTIVITY, signed).await?)))
}

/// Makes the tenant's audit records provable. Returns `false` if the database cannot sign.
pub(crate) async fn cover_audit(
    path: &LedgerPath,
    caller: &Caller,
    deadline: &mut Deadline,
) -> Result<bool, Error> {
    let (applied, tenant_id) = (&path.reads.applied, caller.tenant_id());
    let (Ok(_), Some(ledger)) = (path.signer(tenant_id), path.ledger(tenant_id)) else {
        return Ok(false);
    };
    let search = HeadSearch::new(&applied.catalogue(), ledger, applied.position())?;
    cover(path, caller, search.for_receipt(), deadline).await.map(|()| true)
}

/// Commits the heads that a search finds. The ledger itself records the progress, so a
/// retry on any leader does only the remaining work.
async fn cover(
    path: &LedgerPath,
    caller: &Caller,
    mut search: HeadSearch,
    deadline: &mut Deadline,
) -> Result<(), Error> {
    let reads = &path.reads;

    while !search.is_done() {
        let loader = reads.loader.clone();
        let step = reads.on_pool(caller, move |_| Ok((search.step(&loader)?, search)));
        let (heads, rest) = deadline.bound(ACTIVITY, step).await?;
        if !heads.is_empty() {
            commit_heads(path, caller.tenant_id(), heads, rest.is_for_receipt, deadline).await?;
        }
        search = rest;
    }
    Ok(())
}

async fn commit_heads(
    path: &LedgerPath,
    tenant_id: u64,
    heads: Vec<Head>,
    is_for_receipt: bool,
    deadline: &Deadline,
) -> Result<(), Error> {
    let operation = WriteOperation::LedgerHeads { tenant_id, heads, is_for_receipt };
    match path.writes.run_on_commit_thread(operation, deadline.at()).await? {
        Err(error) if error.code == ErrorCode::Timeout => Err(deadline.error(ACTIVITY)),
        result => result.map(drop),
    }
}
