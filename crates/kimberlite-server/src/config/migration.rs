//! The settings with which `kimberlite migrate` builds a server's database.

use kimberlite_engine::{EngineOptions, MigrationOptions};
use kimberlite_wire::Error;

use super::problems::Problems;
use super::{ServerConfig, data_dir};

impl ServerConfig {
    /// Loads the encryption keys. The caller chooses the storage, within `data_dir`.
    #[doc(hidden)]
    pub fn migration_options(&self) -> Result<MigrationOptions, Error> {
        if self.memory || self.read_only {
            let detail = "a migration needs a writable data_dir, not memory or read_only";
            return Err(Error::invalid(detail));
        }
        self.check_unambiguous()?;
        let mut problems = Problems::default();
        if let Some(problem) = data_dir::misread(&self.data_dir) {
            problems.add(problem);
        }
        self.encryption.find_problems(self, &mut problems);
        problems.into_result()?;
        #[cfg(unix)]
        super::founding::check_owner(&self.data_dir)?;
        Ok(MigrationOptions {
            engine: EngineOptions {
                segment_bytes: self.storage.segment_bytes,
                streams_per_tenant: self.limits.max_streams_per_tenant,
                ..EngineOptions::default()
            },
            keys: self.encryption.load(self)?,
            signs: self.signing.source()?.is_some(),
            index_copies: self.index.copies.enabled(),
        })
    }
}
