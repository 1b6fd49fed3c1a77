//! The state that all ledger operations share.

use std::sync::Arc;

use kimberlite_log::{Ancestor, Disk, Lineage};
use kimberlite_proof::{Checkpoint, Signer, origin};
use kimberlite_wire::block::Hash;
use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use crate::commit::WritePath;
use crate::queue::WriteOperation;
use crate::read::ReadPath;
use crate::state::{Ledger, Successor};
use crate::sync::{Mutex, Ordering, lock};

#[derive(Debug)]
pub(crate) struct LedgerPath {
    pub(crate) reads: Arc<ReadPath>,
    pub(crate) writes: Arc<WritePath>,
    pub(crate) log_id: [u8; 16],
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) is_read_only: bool,
    pub(crate) keys: Mutex<Arc<[Signer]>>,
    /// See [`crate::Engine::set_successors`].
    pub(crate) successors: Mutex<Option<Arc<[Successor]>>>,
}

/// Signs for one tenant, with the keys that were configured when the call began.
pub(super) struct TenantSigner {
    origin: String,
    keys: Arc<[Signer]>,
}

impl TenantSigner {
    pub(super) fn sign(self, size: u64, root: Hash) -> String {
        self.sign_extended(size, root, "")
    }

    pub(super) fn sign_extended(self, size: u64, root: Hash, extension: &str) -> String {
        Checkpoint { origin: self.origin, size, root }.sign_extended(extension, &self.keys)
    }
}

impl LedgerPath {
    pub(crate) fn set_keys(&self, keys: Vec<Signer>) {
        let mut current = lock(&self.keys);
        self.reads.applied.has_signing_key.store(!keys.is_empty(), Ordering::Relaxed);
        *current = keys.into();
    }

    /// The logs that this one continues. It blocks.
    pub(crate) fn ancestors(&self) -> Result<Vec<Ancestor>, Error> {
        Ok(Lineage::read(&*self.disk)?.map(|lineage| lineage.ancestors).unwrap_or_default())
    }

    pub(super) fn signer(&self, tenant_id: u64) -> Result<TenantSigner, Error> {
        // A copy of a running database can contain entries that the original never commits.
        if self.is_read_only {
            let detail = "a read-only database does not sign checkpoints or proofs; \
                          use the writable database";
            return Err(
                Error::new(ErrorCode::PermissionDenied, detail).with_reason(ErrorReason::ReadOnly)
            );
        }
        self.reads.applied.check_complete()?;
        if self.ledger(tenant_id).is_some_and(|l| l.state().restored_from == self.log_id) {
            let detail = "the database has an origin that it has retired, because its directory \
                          lacks the file lineage; take that from a copy, or run `kimberlite repair \
                          DIRECTORY --new-origin`";
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        let keys = lock(&self.keys).clone();
        let Some(first) = keys.first() else {
            let detail = "the database has no signing key; create one with `kimberlite key new \
                          --signing NAME FILE`, and set signing.key_file on every server or \
                          signing_key_file in the embedded address";
            return Err(Error::new(ErrorCode::KeyUnavailable, detail));
        };
        Ok(TenantSigner { origin: origin(first.name(), &self.log_id, tenant_id), keys })
    }

    pub(super) fn ledger(&self, tenant_id: u64) -> Option<Arc<Ledger>> {
        self.reads.applied.catalogue().ledger(tenant_id).cloned()
    }

    /// Validates a requested tree size; 0 selects all records that are visible to readers.
    pub(super) fn tree_size(&self, ledger: &Ledger, requested: u64) -> Result<u64, Error> {
        let size =
            ledger.stream.end_at(self.reads.loader.index(), self.reads.applied.position())?;
        match requested {
            0 => Ok(size),
            _ if requested <= size => Ok(requested),
            _ => Err(beyond_ledger(requested, size)),
        }
    }

    pub(crate) async fn record_restore(&self, previous_log_id: [u8; 16]) -> Result<(), Error> {
        self.reads.applied.check_open()?;
        if [self.log_id, [0; 16]].contains(&previous_log_id) {
            return Err(Error::invalid("previous_log_id must be the id of another log"));
        }
        self.record_ancestors(&[Ancestor { log_id: previous_log_id, position: u64::MAX }]).await
    }

    /// Gives each ledger the `restore` records that it lacks, one for each earlier log in which it
    /// existed. They are written in order, so a ledger's newest record shows how far it has come.
    pub(crate) async fn record_ancestors(&self, ancestors: &[Ancestor]) -> Result<(), Error> {
        let ledgers: Vec<Arc<Ledger>> = self.reads.applied.catalogue().ledgers().cloned().collect();
        for (at, &Ancestor { log_id: previous_log_id, position }) in ancestors.iter().enumerate() {
            for ledger in ledgers.iter().filter(|l| l.stream.identity.created_at <= position) {
                let newest = ledger.state().restored_from;
                if ancestors[at..].iter().all(|ancestor| ancestor.log_id != newest) {
                    let tenant_id = ledger.stream.identity.tenant_id;
                    let restore = WriteOperation::LedgerRestore { tenant_id, previous_log_id };
                    self.writes.run_on_commit_thread(restore, None).await??;
                }
            }
        }
        Ok(())
    }
}

pub(super) fn beyond_ledger(tree_size: u64, size: u64) -> Error {
    let detail = format!(
        "tree_size is {tree_size}, but the ledger has {size} records; the checkpoint belongs to \
         another ledger, or this one was rolled back"
    );
    Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(size)
}
