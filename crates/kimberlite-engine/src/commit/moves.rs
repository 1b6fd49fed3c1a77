//! Sequences the steps of a tenant's move, and rejects the writes of a frozen tenant.
//!
//! Invariant: at most one database serves the tenant. Only the source can cancel, and only before
//! its release. A release names one copy by its log id, and only that copy can be activated.
//!
//! The source keeps the tenant until a successor has proved that it serves it. If a hold or a
//! retention period protects an event, the source's configuration must list that successor.

use kimberlite_proof::tree::{Frontier, leaf_hash};
use kimberlite_proof::{Checkpoint, Hash, Move, MoveStep, verify_checkpoint};
use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::{Error, ErrorCode, EventBatch, MoveAction, MoveEndAction, NewEvent};
use serde_json::{Value, json};

use super::sequencer::CommitGroup;
use crate::queue::{MoveKind, MoveRequest, ReaderChange, RemovalChange, WriteOperation};
use crate::state::{
    Catalogue, Command, FrozenState, SOURCE_COPY, Tenant, TenantMove, response_line,
};

/// The audit records without which no event or audit record is returned.
const ACCESS_RECORDS: [&str; 5] =
    ["access_started", "query_started", "query_found", "query_logged", "trail_read"];
/// How long a challenge is valid. It also allows for the difference between members' clocks.
const CHALLENGE_NS: u64 = 300_000_000_000;

impl CommitGroup<'_> {
    /// TENANT_MOVED if the operation would change a frozen tenant, or let somebody read it.
    pub(super) fn check_not_frozen(&self, operation: &WriteOperation) -> Result<(), Error> {
        if !self.catalogue.moves.is_used || self.is_recovering {
            return Ok(());
        }
        let tenant_id = match operation {
            // These are checked after a repeat or a release has been ruled out.
            WriteOperation::Append(_)
            | WriteOperation::Transact(_)
            | WriteOperation::AppendIf(..)
            | WriteOperation::DeleteTenant { .. }
            | WriteOperation::Move(_) => return Ok(()),
            // These change nothing that the successor needs.
            WriteOperation::Reader { change: ReaderChange::Look(_), .. }
            | WriteOperation::Removal { change: RemovalChange::Begin, .. }
            | WriteOperation::CreateTenant { .. }
            | WriteOperation::OwnAudit { .. }
            | WriteOperation::LedgerRestore { .. }
            | WriteOperation::PassTime { .. }
            | WriteOperation::ExpireProducers => return Ok(()),
            WriteOperation::LedgerHeads { heads, .. } if heads.is_empty() => return Ok(()),
            WriteOperation::Removal { change: RemovalChange::Notes(notes), .. }
                if matches!(notes[..], [Command::SetBackup(_)]) =>
            {
                return Ok(());
            }
            // The trail stays open for backups of the whole log, and for denials.
            WriteOperation::Audit { tenant_id, events, .. } => {
                let checked = self.catalogue.check_not_frozen(*tenant_id);
                return checked
                    .or_else(|moved| if has_access(events) { Err(moved) } else { Ok(()) });
            }
            WriteOperation::Reader { caller, .. }
            | WriteOperation::SetView { caller, .. }
            | WriteOperation::SetIndex { caller, .. }
            | WriteOperation::SetAppendRule { caller, .. }
            | WriteOperation::Retention { caller, .. }
            | WriteOperation::CreateStream { caller, .. }
            | WriteOperation::OpenProducer { caller } => caller.tenant_id(),
            WriteOperation::Quota { tenant_id, .. }
            | WriteOperation::FindingsKey { tenant_id, .. }
            | WriteOperation::LedgerHeads { tenant_id, .. }
            | WriteOperation::Removal { tenant_id, .. } => *tenant_id,
        };
        self.catalogue.check_not_frozen(tenant_id)
    }

    /// Takes a step, unless it has been taken. The group has no other operation, so the catalogue
    /// is current.
    pub(super) fn move_tenant(&mut self, step: &MoveRequest) -> Result<(), Error> {
        let tenant_id = step.request.tenant_id;
        self.catalogue.audit(tenant_id)?;
        let current = self.catalogue.moves.get(tenant_id);
        let action = match step.action {
            MoveKind::Step(action) => action,
            MoveKind::End(MoveEndAction::Challenge | MoveEndAction::Respond) => return Ok(()),
            MoveKind::End(MoveEndAction::Confirm) => return self.confirm(step),
            MoveKind::End(MoveEndAction::Forget) => return self.forget_copies(step),
        };
        let (event, record) = match action {
            MoveAction::Describe | MoveAction::Sign => return Ok(()),
            MoveAction::Check => return self.freeze(step).and_then(|_| self.add_copies(step)),
            MoveAction::Freeze => ("tenant_frozen", self.freeze(step)?),
            MoveAction::Cancel => ("move_cancelled", cancel(step, current)?),
            MoveAction::Release => ("tenant_released", release(step, current)?),
            MoveAction::Activate => ("tenant_activated", activate(step, current)?),
        };
        let Some(mut record) = record else { return Ok(()) };
        if record.step == MoveStep::Released {
            self.check_listed(step, &record)?;
        }
        self.ledger(tenant_id, &[])?;
        self.check_space()?;
        match record.step {
            MoveStep::Frozen => record.position = self.entry_index(),
            MoveStep::Activated => self.adopt_copies(step, &record),
            _ => {}
        }
        self.add_to_ledger(tenant_id, &[NewEvent::new(record.encode())])?;
        let fields = json!({ "addresses": record.addresses, "position": record.position });
        self.audit_command(event, &step.caller, tenant_id, fields)
    }

    /// RETAINED if the tenant has protected events, and the configuration lacks this successor.
    fn check_listed(&mut self, step: &MoveRequest, terms: &Move) -> Result<(), Error> {
        let tenant_id = step.request.tenant_id;
        let Some(reason) = self.protection(tenant_id) else { return Ok(()) };
        let listed = step.successors.as_deref();
        if listed.is_none_or(|all| all.iter().any(|it| it.covers(tenant_id, terms))) {
            return Ok(());
        }
        let addresses = Vec::from_iter(terms.addresses.split(','));
        let keys = Vec::from_iter(terms.successor_key.lines());
        let detail = format!(
            "tenant {tenant_id} can move only to a listed successor, because {reason}. Its \
             operator must add [[successor]] to every server's configuration and reload it, with \
             tenant = {tenant_id}, addresses = {addresses:?} and public_keys = {keys:?}"
        );
        Err(Error::new(ErrorCode::Retained, detail))
    }

    /// Deletes the tenant in the same step, so that no confirmation can become stale.
    fn confirm(&mut self, step: &MoveRequest) -> Result<(), Error> {
        let (request, tenant_id) = (&step.request, step.request.tenant_id);
        let moving = self.catalogue.moves.released(tenant_id)?;
        if self.catalogue.tenant(tenant_id).is_none() {
            return Ok(());
        }
        check_response(step, moving, &frozen_state(&self.catalogue, tenant_id)?)?;
        let record = moving.record.clone();
        self.check_listed(step, &record)?;
        self.check_space()?;
        let fields = json!({
            "addresses": record.addresses,
            "challenge": request.source_checkpoint,
            "response": request.successor_checkpoint,
        });
        self.audit_command("move_confirmed", &step.caller, tenant_id, fields)?;
        self.log_deletion(&step.caller, tenant_id).map(drop)
    }

    fn freeze(&mut self, step: &MoveRequest) -> Result<Option<Move>, Error> {
        let MoveRequest { request, log_id, keys, .. } = step;
        let tenant = self.catalogue.live(request.tenant_id)?;
        if let Some(TenantMove { record, .. }) = self.catalogue.moves.get(request.tenant_id)
            && (record.step, &record.source_log_id) == (MoveStep::Frozen, log_id)
            && record.addresses == request.addresses
            && record.successor_key == request.successor_key
        {
            return Ok(None);
        }
        self.catalogue.check_not_frozen(request.tenant_id)?;
        // Only this database can confirm the previous move, and only while it serves the tenant.
        let copies = self.catalogue.removals.backups.copies(request.tenant_id);
        if copies.iter().any(|name| name.starts_with(SOURCE_COPY)) {
            let detail = format!(
                "tenant {} cannot move again before its previous move has ended. Run `kimberlite \
                 tenants finish-move` on the database that it came from",
                request.tenant_id
            );
            return Err(Error::new(ErrorCode::Retained, detail));
        }
        let mut record = Move::default();
        (record.source_log_id, record.source_key) = (*log_id, keys.join("\n"));
        record.successor_key.clone_from(&request.successor_key);
        record.addresses.clone_from(&request.addresses);
        record.streams_hash = streams_hash(tenant);
        self.check_listed(step, &record)?;
        Ok(Some(record))
    }
}

fn cancel(step: &MoveRequest, current: Option<&TenantMove>) -> Result<Option<Move>, Error> {
    let tenant_id = step.request.tenant_id;
    let Some(TenantMove { record, .. }) = current.filter(|it| it.record.is_frozen()) else {
        return Ok(None);
    };
    if record.step == MoveStep::Released {
        let detail = format!(
            "the move cannot be cancelled: tenant {tenant_id} was released to {}",
            record.addresses
        );
        return Err(Error::new(ErrorCode::TenantMoved, detail).with_value(record.position));
    }
    if record.source_log_id != step.log_id {
        return Err(Error::invalid(format!(
            "only the database that froze tenant {tenant_id} can cancel its move, and this is a \
             copy. If that database is lost, restore with --tenant {tenant_id} --at-position {}",
            record.position - 1
        )));
    }
    Ok(Some(with_step(record, MoveStep::Cancelled)))
}

/// A restored copy of the source may release too, because that activates nothing.
fn release(step: &MoveRequest, current: Option<&TenantMove>) -> Result<Option<Move>, Error> {
    let (tenant_id, signed) = (step.request.tenant_id, &step.request.successor_checkpoint);
    let moving = current.filter(|it| it.record.is_frozen()).ok_or_else(|| not_frozen(tenant_id))?;
    let TenantMove { record, frozen_ledger } = moving;
    let copy = check_signed("successor", signed, &record.successor_key, frozen_ledger)?;
    copy.check_tenant(tenant_id)?;
    if [&step.log_id, &record.source_log_id].iter().any(|id| copy.is_from(id, tenant_id)) {
        return Err(unproven("the successor's checkpoint does not come from another database"));
    }
    if record.step == MoveStep::Released {
        if Checkpoint::parse_unverified(&record.successor_checkpoint)? == copy {
            return Ok(None);
        }
        let detail = format!("tenant {tenant_id} was released to another copy; delete this one");
        return Err(Error::new(ErrorCode::TenantMoved, detail).with_value(record.position));
    }
    // Otherwise the successor could never be activated.
    if !record.source_key.lines().any(|key| step.keys.iter().any(|own| own == key)) {
        let detail = "the signing keys have been replaced since the freeze; cancel the move";
        return Err(Error::new(ErrorCode::KeyUnavailable, detail));
    }
    Ok(Some(as_release(record, signed)))
}

fn activate(step: &MoveRequest, current: Option<&TenantMove>) -> Result<Option<Move>, Error> {
    let (request, tenant_id) = (&step.request, step.request.tenant_id);
    let TenantMove { record, frozen_ledger } = match current {
        Some(moving) if moving.record.step == MoveStep::Activated => return Ok(None),
        Some(moving) if moving.record.step == MoveStep::Frozen => moving,
        _ => return Err(not_frozen(tenant_id)),
    };
    let release = as_release(record, &request.successor_checkpoint);
    let released = released_ledger(frozen_ledger, &release);
    let source = check_signed("source", &request.source_checkpoint, &record.source_key, &released)?;
    let copy = Checkpoint::parse_unverified(&release.successor_checkpoint)?;
    if !source.is_from(&record.source_log_id, tenant_id) || !copy.is_from(&step.log_id, tenant_id) {
        return Err(unproven("the source has not released the tenant to this copy"));
    }
    let mut activation = with_step(&release, MoveStep::Activated);
    activation.source_checkpoint.clone_from(&request.source_checkpoint);
    Ok(Some(activation))
}

/// Checks that the successor has signed a challenge that this database has issued recently.
fn check_response(
    step: &MoveRequest,
    moving: &TenantMove,
    state: &FrozenState,
) -> Result<(), Error> {
    let (request, TenantMove { record, frozen_ledger }) = (&step.request, moving);
    let (tenant_id, challenge) = (request.tenant_id, &request.source_checkpoint);
    let own = check_signed("source", challenge, &step.keys.join("\n"), frozen_ledger)?;
    let signed = FrozenState::parse(&Checkpoint::extension(challenge)?);
    let signed_ns = signed.filter(|(signed, _)| signed == state).map(|(_, signed_ns)| signed_ns);
    if !own.is_from(&step.log_id, tenant_id)
        || signed_ns.is_none_or(|ns| ns.abs_diff(step.now_ns) > CHALLENGE_NS)
    {
        return Err(unproven("the challenge is not a recent one of this database"));
    }
    let response = &request.successor_checkpoint;
    let origin = Checkpoint::parse_unverified(response)?.origin;
    verify_checkpoint(response, &record.successor_key, &origin)?;
    if Checkpoint::extension(response)? != response_line(challenge) {
        return Err(unproven("the successor has not signed this challenge"));
    }
    Ok(())
}

fn with_step(earlier: &Move, step: MoveStep) -> Move {
    let mut record = earlier.clone();
    record.step = step;
    record
}

fn as_release(freeze: &Move, successor_checkpoint: &str) -> Move {
    let mut release = with_step(freeze, MoveStep::Released);
    release.successor_checkpoint = successor_checkpoint.to_string();
    release
}

/// The source's ledger up to its release. A frozen ledger takes no other record.
pub(crate) fn released_ledger(frozen: &Frontier, release: &Move) -> Frontier {
    let mut ledger = frozen.clone();
    ledger.push(leaf_hash(&release.encode()));
    ledger
}

/// The state that the successor of a released tenant must have.
pub(crate) fn frozen_state(catalogue: &Catalogue, tenant_id: u64) -> Result<FrozenState, Error> {
    let record = &catalogue.moves.released(tenant_id)?.record;
    let last_removal = catalogue.removals.last_of(tenant_id).any;
    let protection = catalogue.tenant(tenant_id).map(|tenant| (&*tenant.retention, last_removal));
    Ok(FrozenState::new(&record.streams_hash, protection))
}

/// See [`Move::streams_hash`].
pub(crate) fn streams_hash(tenant: &Tenant) -> Hash {
    let mut hash = Sha256::new();
    for stream in tenant.streams_after(0) {
        let (next_offset, chain) = stream.head();
        hash.update([stream.identity.stream_id, next_offset].map(u64::to_le_bytes).as_flattened());
        hash.update(&chain);
    }
    hash.finish()
}

/// Checks that one of the keys has signed exactly this ledger. The caller checks the origin.
fn check_signed(
    whose: &str,
    signed: &str,
    key: &str,
    ledger: &Frontier,
) -> Result<Checkpoint, Error> {
    let checkpoint = Checkpoint::parse_unverified(signed)?;
    verify_checkpoint(signed, key, &checkpoint.origin)?;
    if (checkpoint.size, checkpoint.root) != (ledger.size(), ledger.root()) {
        return Err(unproven(&format!(
            "the {whose}'s checkpoint (size {}) does not match the ledger of this move (size {}); \
             it may belong to a cancelled move",
            checkpoint.size,
            ledger.size()
        )));
    }
    Ok(checkpoint)
}

fn has_access(records: &EventBatch) -> bool {
    records.iter().any(|record| {
        let fields = serde_json::from_slice::<Value>(record).unwrap_or_default();
        fields["event"].as_str().is_none_or(|event| ACCESS_RECORDS.contains(&event))
    })
}

fn unproven(detail: &str) -> Error {
    Error::new(ErrorCode::ProofInvalid, detail)
}

fn not_frozen(tenant_id: u64) -> Error {
    Error::invalid(format!("tenant {tenant_id} is not frozen; its move may have been cancelled"))
}
