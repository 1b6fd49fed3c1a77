//! The operation `move_tenant`. The committer decides on its steps, and this module signs them.

use std::sync::Arc;

use kimberlite_proof::{MoveStep, PublicKey};
use kimberlite_wire::{
    Error, ErrorCode, MoveAction, MoveTenantRequest, MoveTenantResponse, Operation, Response,
};

use super::ledger_path::LedgerPath;
use crate::caller::Caller;
use crate::commit::{released_ledger, streams_hash};
use crate::permissions;
use crate::queue::{Deadline, MoveRequest, WriteOperation};
use crate::response::{OperationResult, TaggedResponse};
use crate::state::TenantMove;
use crate::sync::lock;

/// Every rejected call repeats the addresses.
const MAX_ADDRESS_BYTES: usize = 1 << 10;
/// Enough for the 32 keys of a key file, or for their signatures.
const MAX_SIGNED_BYTES: usize = 12 << 10;

pub(crate) async fn move_tenant(
    path: Arc<LedgerPath>,
    caller: Arc<Caller>,
    request: MoveTenantRequest,
    allows_deletions: bool,
    deadline: Deadline,
) -> OperationResult {
    let (applied, tenant_id) = (&path.reads.applied, request.tenant_id);
    applied.check_open()?;
    caller.check_admin_of_all(Operation::MoveTenant)?;
    let action = validate(&request)?;
    if matches!(action, MoveAction::Check | MoveAction::Freeze | MoveAction::Release) {
        // A move ends with the tenant's removal, so it must not start unless that can follow.
        caller.check_removal(Operation::MoveTenant)?;
        permissions::check_removal_enabled(applied, "moving a tenant")?;
        permissions::check_deletions(allows_deletions, tenant_id)?;
        path.signer(tenant_id)?;
    }
    let keys = lock(&path.keys).iter().map(|key| key.public_key().to_string()).collect();
    let step = MoveRequest { caller, action, request, log_id: path.log_id, keys };
    path.writes.run_on_commit_thread(WriteOperation::Move(Box::new(step)), deadline.at()).await??;
    let checkpoint =
        if action == MoveAction::Sign { sign(&path, tenant_id)? } else { String::new() };
    let catalogue = applied.catalogue();
    let record = catalogue.moves.get(tenant_id).map(|moving| moving.record.encode());
    Ok(TaggedResponse::new(Response::MoveTenant(MoveTenantResponse {
        record: record.unwrap_or_default(),
        is_deleted: catalogue.tenant(tenant_id).is_none(),
        checkpoint,
    })))
}

fn validate(request: &MoveTenantRequest) -> Result<MoveAction, Error> {
    let action = MoveAction::from_number(request.action)
        .ok_or_else(|| Error::invalid(format!("action is {}, not a MoveAction", request.action)))?;
    for (name, text, most) in [
        ("addresses", &request.addresses, MAX_ADDRESS_BYTES),
        ("successor_key", &request.successor_key, MAX_SIGNED_BYTES),
        ("successor_checkpoint", &request.successor_checkpoint, MAX_SIGNED_BYTES),
        ("source_checkpoint", &request.source_checkpoint, MAX_SIGNED_BYTES),
    ] {
        if text.len() > most {
            let what = format!("the length of {name} in bytes");
            return Err(Error::limit(&what, text.len() as u64, most as u64));
        }
    }
    if matches!(action, MoveAction::Check | MoveAction::Freeze) {
        if request.addresses.trim().is_empty() || request.addresses.contains(char::is_control) {
            return Err(Error::invalid("addresses is empty or has a control character"));
        }
        if PublicKey::parse_list(&request.successor_key)?.iter().any(PublicKey::is_witness) {
            return Err(Error::invalid("successor_key has a witness's key; give only its own"));
        }
    }
    Ok(action)
}

/// Signs what the other database needs for its next step.
fn sign(path: &LedgerPath, tenant_id: u64) -> Result<String, Error> {
    let signer = path.signer(tenant_id)?;
    let catalogue = path.reads.applied.catalogue();
    let state = |it: &TenantMove| (it.record.step, it.record.source_log_id == path.log_id);
    let ledger = match catalogue.moves.get(tenant_id) {
        Some(source) if state(source) == (MoveStep::Released, true) => {
            released_ledger(&source.frozen_ledger, &source.record)
        }
        Some(copy) if state(copy) == (MoveStep::Frozen, false) => {
            if streams_hash(catalogue.live(tenant_id)?) != copy.record.streams_hash {
                let detail = "this copy's streams differ from those that were frozen";
                return Err(Error::new(ErrorCode::Corruption, detail));
            }
            copy.frozen_ledger.clone()
        }
        _ => {
            return Err(Error::invalid(format!(
                "this database has neither released tenant {tenant_id} nor a frozen copy of it"
            )));
        }
    };
    drop(catalogue);
    Ok(signer.sign(ledger.size(), ledger.root()))
}
