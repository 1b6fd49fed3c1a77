//! The tenants that are moving or have moved, as their ledgers state it.

use std::collections::BTreeMap;

use kimberlite_proof::tree::Frontier;
use kimberlite_proof::{Move, MoveStep};
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode};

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
