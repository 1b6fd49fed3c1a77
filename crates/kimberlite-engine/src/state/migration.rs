//! The migration that has built the database, if any.

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Error, ErrorCode};

use super::catalogue::{Catalogue, MigrationState};

impl Catalogue {
    pub(super) fn start_migration(&mut self, tenant_id: u64, started_ns: u64) {
        self.migration = Some(MigrationState { tenant_id, started_ns, sealed_at: 0 });
    }

    /// Applies the ledger record. The gaps in the history are no sign of a wrong clock, so they
    /// count as confirmed.
    pub(super) fn seal_migration(&mut self, position: u64, timestamp_ns: u64) -> Result<(), Error> {
        let Some(migration) = self.migration.as_mut().filter(|it| it.sealed_at == 0) else {
            let detail = format!("entry {position} seals a migration, but none is in progress");
            return Err(Error::new(ErrorCode::Corruption, detail));
        };
        migration.sealed_at = position;
        let tenant_id = migration.tenant_id;
        self.confirm_clock(tenant_id, timestamp_ns)
    }

    /// Whether a migration has started and is not sealed.
    pub(crate) fn is_migrating(&self) -> bool {
        self.migration.is_some_and(|it| it.sealed_at == 0)
    }

    /// The position after the last migrated event, if the database has any.
    pub(crate) fn migration_end(&self) -> Option<u64> {
        self.migration.map(|it| it.sealed_at).filter(|position| *position > 0)
    }

    /// Keeps everything but the migration itself from using an unsealed database.
    pub(crate) fn check_sealed(&self) -> Result<(), Error> {
        if !self.is_migrating() {
            return Ok(());
        }
        let detail = "the log ends within a migration that is not sealed; run `kimberlite migrate \
                      seal`. For a restore, choose a target after the seal";
        Err(Error::new(ErrorCode::Storage, detail))
    }
}

pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if let Some(MigrationState { tenant_id, started_ns, sealed_at }) = catalogue.migration {
        [tenant_id, started_ns, sealed_at].iter().for_each(|number| number.put(out));
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    catalogue.migration = Some(MigrationState {
        tenant_id: u64::take(reader)?,
        started_ns: u64::take(reader)?,
        sealed_at: u64::take(reader)?,
    });
    Ok(())
}
