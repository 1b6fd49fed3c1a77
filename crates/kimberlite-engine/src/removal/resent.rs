//! The work of a call's earlier attempts, which belongs in the result of a resent removal.

use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::{Error, Tags, tag};

use super::expire_search::ExpiryBatch;
use super::random::random;
use crate::read::audit_record;
use crate::read::{LoggedRemoval, ReadPath, visit_removals};

/// What the client sends with every attempt of a call.
#[derive(Clone, Copy, Default)]
pub(crate) struct CallStart {
    /// The position before the first attempt.
    position: Option<u64>,
    /// A random number that tells the call from others.
    token: Option<u32>,
}

impl CallStart {
    pub(crate) fn of(tags: &Tags) -> CallStart {
        CallStart { position: tags.get(tag::START_POSITION), token: tags.get(tag::CALL_TOKEN) }
    }

    /// The id of the call's filing, which is the same in every attempt if the client sends a token.
    pub(crate) fn id(self) -> Result<u64, Error> {
        match self.position.zip(self.token) {
            Some((position, token)) => Ok(position << 32 | u64::from(token)),
            None => random().map(u64::from_le_bytes),
        }
    }

    /// The number of events erased under a reference since then.
    pub(crate) fn erased(
        self,
        reads: &ReadPath,
        tenant_id: u64,
        reference: Hash,
    ) -> Result<u64, Error> {
        let mut events = 0;
        self.visit(reads, tenant_id, Some(reference), &mut |removal| {
            if !matches!(&removal.record, LedgerEntry::Erase(e) if e.is_of_requests(tenant_id)) {
                events += removal.ranges().iter().map(|(_, it)| it.end - it.start).sum::<u64>();
            }
        })?;
        Ok(events)
    }

    /// What explicit calls from the tenant `caller_tenant_id` have expired since then.
    pub(crate) fn expired(
        self,
        reads: &ReadPath,
        tenant_id: u64,
        caller_tenant_id: u64,
    ) -> Result<ExpiryBatch, Error> {
        let (mut found, mut total) = (Vec::new(), ExpiryBatch::default());
        self.visit(reads, tenant_id, None, &mut |removal| {
            if removal.record.is_expiry() {
                found.push((removal.position, removal.ranges()));
            }
        })?;
        for batch in found.chunk_by(|a, b| a.0 == b.0) {
            let audit = audit_record(reads, caller_tenant_id, batch[0].0)?;
            if audit["automatic"] == false {
                total.expired.extend(batch.iter().flat_map(|(_, ranges)| ranges.iter().cloned()));
                total.bytes += audit["bytes"].as_u64().unwrap_or(0);
                let readers = audit["readers"].as_array().into_iter().flatten();
                total.readers.extend(readers.filter_map(|name| name.as_str().map(String::from)));
            }
        }
        Ok(total)
    }

    fn visit(
        self,
        reads: &ReadPath,
        tenant_id: u64,
        reference: Option<Hash>,
        visit: &mut dyn FnMut(LoggedRemoval),
    ) -> Result<(), Error> {
        let newest = reads.applied.position();
        let ledger = reads.applied.catalogue().ledger(tenant_id).cloned();
        let Some((start, ledger)) = self.position.filter(|start| *start < newest).zip(ledger)
        else {
            return Ok(());
        };
        visit_removals(&reads.loader, &ledger, start + 1..newest + 1, reference, |removal| {
            visit(removal);
            true
        })
    }
}
