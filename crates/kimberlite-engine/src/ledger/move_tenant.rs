//! The operation `move_tenant`. The committer decides on its steps, and this module signs them.

use std::sync::Arc;

use kimberlite_log::Ancestor;
use kimberlite_proof::{Checkpoint, MoveStep, PublicKey, tree};
use kimberlite_wire::MoveAction::{Check, Freeze, Release, Sign};
use kimberlite_wire::MoveEndAction::{Challenge, Confirm, Respond};
use kimberlite_wire::{
    Error, ErrorCode, MoveAction, MoveEndAction, MoveTenantRequest, MoveTenantResponse, Operation,
    Response, Tagged, Tags, limit, tag,
};

use super::ledger_path::LedgerPath;
use super::tree::TreeReader;
use crate::caller::Caller;
use crate::commit::{frozen_state, released_ledger, streams_hash};
use crate::permissions;
use crate::queue::MoveKind::{self, End, Step};
use crate::queue::{Deadline, MoveRequest, WriteOperation};
use crate::response::OperationResult;
use crate::state::{FrozenState, TenantMove, response_line};
use crate::sync::lock;

/// Every rejected call repeats the addresses.
const MAX_ADDRESS_BYTES: usize = 1 << 10;
/// Enough for the 32 keys of a key file, or for their signatures.
const MAX_SIGNED_BYTES: usize = 12 << 10;
/// A copy's name leaves room for the rest of its location.
const MAX_COPY_BYTES: usize = limit::BACKUP_LOCATION_BYTES as usize - 32;
/// A step must fit in a commit group with all of its copies.
const MAX_COPIES_BYTES: usize = 16 << 10;

pub(crate) async fn move_tenant(
    path: Arc<LedgerPath>,
    caller: Arc<Caller>,
    Tagged { body: request, tags }: Tagged<MoveTenantRequest>,
    (allows_deletions, now_ns): (bool, u64),
    mut deadline: Deadline,
) -> OperationResult {
    let (applied, tenant_id) = (&path.reads.applied, request.tenant_id);
    applied.check_open()?;
    caller.check_admin_of_all(Operation::MoveTenant)?;
    let action = validate(&request, &tags)?;
    if matches!(action, Step(Check | Freeze | Release) | End(Confirm)) {
        // A move ends with the tenant's removal, so it must not start unless that can follow.
        caller.check_removal(Operation::MoveTenant)?;
        permissions::check_removal_enabled(applied, "moving a tenant")?;
        permissions::check_deletions(allows_deletions, tenant_id)?;
        path.signer(tenant_id)?;
    }
    let challenge = request.source_checkpoint.clone();
    let step = MoveRequest {
        caller: caller.clone(),
        action,
        request,
        log_id: path.log_id,
        keys: lock(&path.keys).iter().map(|key| key.public_key().to_string()).collect(),
        successors: lock(&path.successors).clone(),
        tags,
        now_ns,
    };
    path.writes.run_on_commit_thread(WriteOperation::Move(Box::new(step)), deadline.at()).await??;
    let checkpoint = match action {
        Step(Sign) => sign(&path, tenant_id)?,
        End(Challenge) => sign_challenge(&path, tenant_id, now_ns)?,
        End(Respond) => {
            deadline.bound("signing", respond(&path, &caller, tenant_id, challenge)).await?
        }
        _ => String::new(),
    };
    let catalogue = applied.catalogue();
    let record = catalogue.moves.get(tenant_id).map(|moving| moving.record.encode());
    let response = Response::MoveTenant(MoveTenantResponse {
        record: record.unwrap_or_default(),
        is_deleted: catalogue.tenant(tenant_id).is_none(),
        checkpoint,
    });
    Ok(Tagged::from(response)
        .with(tag::COPIES, catalogue.removals.backups.copies(tenant_id))
        .into())
}

fn validate(request: &MoveTenantRequest, tags: &Tags) -> Result<MoveKind, Error> {
    let action = MoveAction::from_number(request.action).map(Step);
    let action = action
        .or(MoveEndAction::from_number(request.action).map(End))
        .ok_or_else(|| Error::invalid(format!("action is {}, not a MoveAction", request.action)))?;
    let copies = tags.or_default(tag::COPIES);
    if copies.iter().any(String::is_empty) {
        return Err(Error::invalid("a copy's name is empty"));
    }
    for (name, text, most) in [
        ("addresses", &request.addresses, MAX_ADDRESS_BYTES),
        ("successor_key", &request.successor_key, MAX_SIGNED_BYTES),
        ("successor_checkpoint", &request.successor_checkpoint, MAX_SIGNED_BYTES),
        ("source_checkpoint", &request.source_checkpoint, MAX_SIGNED_BYTES),
        ("all copies", &copies.concat(), MAX_COPIES_BYTES),
    ]
    .into_iter()
    .chain(copies.iter().map(|name| ("a copy's name", name, MAX_COPY_BYTES)))
    {
        if text.len() > most {
            let what = format!("the length of {name} in bytes");
            return Err(Error::limit(&what, text.len() as u64, most as u64));
        }
    }
    if matches!(action, Step(Check | Freeze)) {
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

/// A signature is unpredictable, so no successor can respond before this time.
fn sign_challenge(path: &LedgerPath, tenant_id: u64, now_ns: u64) -> Result<String, Error> {
    let signer = path.signer(tenant_id)?;
    let catalogue = path.reads.applied.catalogue();
    let frozen_ledger = &catalogue.moves.released(tenant_id)?.frozen_ledger;
    let line = frozen_state(&catalogue, tenant_id)?.challenge_line(now_ns);
    Ok(signer.sign_extended(frozen_ledger.size(), frozen_ledger.root(), &line))
}

/// Signs a challenge if this database serves the tenant, and continues the frozen ledger.
///
/// The replacement for a lost successor is restored from before the freeze, so it lacks that
/// record. It must have the frozen streams, holds, policies and removals instead.
async fn respond(
    path: &Arc<LedgerPath>,
    caller: &Caller,
    tenant_id: u64,
    challenge: String,
) -> Result<String, Error> {
    let (reads, signer) = (&path.reads, path.signer(tenant_id)?);
    let frozen = Checkpoint::parse_unverified(&challenge)?;
    frozen.check_tenant(tenant_id)?;
    let own = {
        let catalogue = reads.applied.catalogue();
        catalogue.check_not_frozen(tenant_id)?;
        let tenant = catalogue.live(tenant_id)?;
        FrozenState::new(&streams_hash(tenant), Some((&tenant.retention, 0)))
    };
    let wanted = FrozenState::parse(&Checkpoint::extension(&challenge)?).map(|(state, _)| state);
    let ledger = path.ledger(tenant_id).ok_or_else(|| other_history(tenant_id))?;
    let (size, loader) = (path.tree_size(&ledger, 0)?, reads.loader.clone());
    let path = path.clone();
    let signed = reads.on_pool(caller, move |_| {
        let mut hashes = TreeReader::new(&loader, &ledger);
        let mut root = |size| tree::root(size, |level, index| hashes.subtree(level, index));
        if !(1..=size).contains(&frozen.size) || root(frozen.size)? != frozen.root {
            let wanted = wanted.ok_or_else(|| other_history(tenant_id))?;
            let is_source = |old: &&Ancestor| frozen.is_from(&old.log_id, tenant_id);
            let restored_at = path.ancestors()?.iter().find(is_source).map(|old| old.position);
            check_replacement(tenant_id, &own, &wanted, restored_at.unwrap_or(0))?;
        }
        Ok(signer.sign_extended(size, root(size)?, &response_line(&challenge)))
    });
    signed.await
}

/// `restored_at` is the last position that this database shares with the source. Removals are
/// compared by position, because a replacement continues an interrupted erasure by itself.
fn check_replacement(
    tenant_id: u64,
    own: &FrozenState,
    frozen: &FrozenState,
    restored_at: u64,
) -> Result<(), Error> {
    if own.streams_hash != frozen.streams_hash {
        return Err(other_history(tenant_id));
    }
    let (Some(own), Some(frozen)) = (&own.protection, &frozen.protection) else { return Ok(()) };
    let difference = if own.rules_hash != frozen.rules_hash {
        "has other legal holds or policies than were frozen".to_string()
    } else if restored_at < frozen.last_removal {
        format!("was restored from before the removal at position {}", frozen.last_removal)
    } else {
        return Ok(());
    };
    let detail = format!(
        "tenant {tenant_id} in the database at the recorded address {difference}. Back up the old \
         database, and restore the tenant again at the position before the freeze, which \
         `kimberlite tenants status` shows"
    );
    Err(Error::new(ErrorCode::ProofInvalid, detail))
}

fn other_history(tenant_id: u64) -> Error {
    let detail = format!(
        "the database at the recorded address has another history of tenant {tenant_id}, or was \
         restored from before the freeze and written to since"
    );
    Error::new(ErrorCode::ProofInvalid, detail)
}
