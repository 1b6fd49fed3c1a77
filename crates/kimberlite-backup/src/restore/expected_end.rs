//! Checks that a backup reaches as far as its user knows that it did. Nothing within a backup can
//! show that, because a backup without its newest objects equals an older one.

use kimberlite_engine::{LaterChanges, LedgerPrefixes};
use kimberlite_proof::Checkpoint;
use kimberlite_proof::tree::Frontier;
use kimberlite_wire::{Error, ErrorCode};

use crate::catalogue::Catalogue;

/// What a backup must contain, whichever point is restored. The default expects nothing.
#[derive(Clone, Debug, Default)]
pub struct ExpectedEnd {
    pub(super) position: u64,
    /// Each with its tenant.
    checkpoints: Vec<(u64, Checkpoint)>,
}

impl ExpectedEnd {
    /// Expects every entry up to a position, such as one that a backup run has returned.
    pub fn position(position: u64) -> ExpectedEnd {
        ExpectedEnd { position, checkpoints: Vec::new() }
    }

    /// Also expects the ledger records that a checkpoint signs. They follow the events that it
    /// covers. `public_key` has one key per line; PROOF_INVALID if none of them has signed.
    pub fn add_checkpoint(&mut self, signed: &str, public_key: &str) -> Result<(), Error> {
        let checkpoint = Checkpoint::parse_unverified(signed)?;
        kimberlite_proof::verify_checkpoint(signed, public_key, &checkpoint.origin)?;
        let tenant_id = checkpoint.origin.rsplit('/').next().and_then(|id| id.parse().ok());
        let no_tenant = || Error::invalid("the checkpoint's origin is not NAME/LOG_ID/TENANT");
        self.checkpoints.push((tenant_id.ok_or_else(no_tenant)?, checkpoint));
        Ok(())
    }

    /// The ledger prefixes to hash. A restore of one tenant reads no other tenant's ledger.
    pub(super) fn prefixes(&self, restored: Option<u64>) -> Result<LedgerPrefixes, Error> {
        let prefix = |(tenant_id, checkpoint): &(u64, Checkpoint)| {
            checkpoint.check_tenant(restored.unwrap_or(*tenant_id))?;
            Ok(((*tenant_id, checkpoint.size), Frontier::default()))
        };
        self.checkpoints.iter().map(prefix).collect::<Result<_, _>>().map(LedgerPrefixes)
    }

    /// Checks a backup that is intact up to `end`. `log` has seen all of its entries.
    pub(super) fn check(
        &self,
        backup: &Catalogue,
        end: u64,
        log: &LaterChanges,
    ) -> Result<(), Error> {
        let short = |expected: String| {
            let detail = format!(
                "the backup in {} is intact only up to position {end}, and does not reach \
                 {expected}. Its newest objects were deleted or damaged, or never written, so it \
                 may lack events and erasures; recover them, or use another backup",
                backup.store.location()
            );
            Err(Error::new(ErrorCode::Corruption, detail))
        };
        let log_id = &backup.generation.log_id;
        for (tenant_id, checkpoint) in &self.checkpoints {
            let mut logs = log.ancestors().iter().map(|old| &old.log_id).chain([log_id]);
            let tree = &log.prefixes.0[&(*tenant_id, checkpoint.size)];
            if !logs.any(|log_id| checkpoint.is_from(log_id, *tenant_id)) {
                return Err(checkpoint.foreign(log_id));
            } else if tree.size() < checkpoint.size {
                let (size, found) = (checkpoint.size, tree.size());
                let count = format!("{size} ledger records, of which it has {found}");
                return short(format!("the signed checkpoint of tenant {tenant_id} ({count})"));
            } else if tree.root() != checkpoint.root {
                return Err(checkpoint.not_extended(tree.size()));
            }
        }
        if end < self.position { short(format!("position {}", self.position)) } else { Ok(()) }
    }
}
