//! The tenants that are moving or have moved, as their ledgers state it.

use std::collections::BTreeMap;
use std::fmt;

use kimberlite_proof::tree::Frontier;
use kimberlite_proof::{Hash, Move, MoveStep};
use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode};

/// A database to which the operator lets a tenant move despite its holds and retention periods.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Successor {
    pub tenant_id: u64,
    pub addresses: Vec<String>,
    pub public_keys: Vec<String>,
}

impl Successor {
    /// One unlisted key would be enough to sign for the successor, so all must be listed.
    pub(crate) fn covers(&self, tenant_id: u64, terms: &Move) -> bool {
        let has = |list: &[String], item: &str| list.iter().any(|it| it.trim() == item.trim());
        self.tenant_id == tenant_id
            && terms.addresses.split(',').all(|address| has(&self.addresses, address))
            && terms.successor_key.lines().all(|key| has(&self.public_keys, key))
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.tenant_id, self.addresses.join(","), self.public_keys.join(","))
    }
}

/// The start of every [`source_copy_name`].
pub(crate) const SOURCE_COPY: &str = "old-database#";

/// The name under which a successor knows the copy that its source still has.
#[doc(hidden)]
pub fn source_copy_name(record: &Move) -> String {
    format!("{SOURCE_COPY}{}", hex(&record.source_log_id[..4]))
}

/// The start of a challenge's extension line, which ends with the time in nanoseconds.
pub(crate) fn challenge_prefix(streams_hash: &Hash) -> String {
    format!("move-challenge {} ", hex(streams_hash))
}

/// The extension line of the response to a signed challenge.
pub(crate) fn response_line(challenge: &str) -> String {
    format!("move-response {}", hex(&content_hash(challenge.as_bytes())))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// By tenant, including deleted tenants.
    tenants: BTreeMap<u64, TenantMove>,
    /// Whether the log has a move or a restored writer's name, which need member format 4.
    pub(crate) is_used: bool,
}

#[derive(Debug)]
pub(crate) struct TenantMove {
    /// The newest record.
    pub(crate) record: Move,
    /// The ledger up to its newest freeze. Both databases check the other's checkpoint against it,
    /// so neither needs a proof or reads its log.
    pub(crate) frozen_ledger: Frontier,
}

impl Moves {
    pub(crate) fn get(&self, tenant_id: u64) -> Option<&TenantMove> {
        self.tenants.get(&tenant_id)
    }

    pub(crate) fn step(&self, tenant_id: u64) -> Option<MoveStep> {
        self.get(tenant_id).map(|moving| moving.record.step)
    }

    /// INVALID_ARGUMENT unless the newest step is a release.
    pub(crate) fn released(&self, tenant_id: u64) -> Result<&TenantMove, Error> {
        let moving = self.get(tenant_id).filter(|it| it.record.step == MoveStep::Released);
        moving.ok_or_else(|| Error::invalid(format!("tenant {tenant_id} has not been released")))
    }

    /// TENANT_MOVED if the tenant is frozen or released.
    pub(crate) fn check(&self, tenant_id: u64) -> Result<(), Error> {
        let record = self.get(tenant_id).map(|moving| &moving.record);
        let Some(record) = record.filter(|record| record.is_frozen()) else { return Ok(()) };
        let what =
            if record.step == MoveStep::Frozen { "is frozen for a move" } else { "has moved" };
        let detail = format!("tenant {tenant_id} {what} to {}", record.addresses);
        Err(Error::new(ErrorCode::TenantMoved, detail).with_value(record.position))
    }

    /// Applies a record. `ledger` ends with it.
    pub(super) fn apply(&mut self, tenant_id: u64, record: Move, ledger: Frontier) {
        let earlier = self.tenants.remove(&tenant_id).filter(|_| record.step != MoveStep::Frozen);
        let frozen_ledger = earlier.map_or(ledger, |earlier| earlier.frozen_ledger);
        self.tenants.insert(tenant_id, TenantMove { record, frozen_ledger });
        self.is_used = true;
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        if self.is_used {
            true.put(out);
        }
        for (tenant_id, TenantMove { record, frozen_ledger }) in &self.tenants {
            tenant_id.put(out);
            record.put(out);
            frozen_ledger.size().put(out);
            frozen_ledger.subtrees().to_vec().put(out);
        }
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.is_used = bool::take(reader)?;
        while !reader.is_empty() {
            let (tenant_id, record) = (u64::take(reader)?, Move::take(reader)?);
            let frozen_ledger = Frontier::from_parts(u64::take(reader)?, Vec::take(reader)?)
                .ok_or(DecodeError::new("has an invalid frozen ledger"))?;
            self.tenants.insert(tenant_id, TenantMove { record, frozen_ledger });
        }
        Ok(())
    }
}
