//! Checks the settings of the server that is to take over a moving tenant.

use std::path::{Path, PathBuf};

use kimberlite_crypto::KeySource;
use kimberlite_wire::Error;

use super::{Problems, ServerConfig};

impl ServerConfig {
    /// Checks that a server with these settings can take over a tenant that moves to `directory`.
    /// Returns the sources of its signing keys, and of its data keys if it has any.
    #[doc(hidden)]
    pub fn check_as_successor(
        &self,
        tenant_id: u64,
        directory: &Path,
    ) -> Result<(KeySource, Option<KeySource>), Error> {
        self.check()?;
        let signing =
            self.signing.source()?.ok_or_else(|| Error::invalid("[signing] has no key"))?;
        let mut problems = Problems::default();
        let has_token = self.tokens.iter().any(|token| token.tenants.contains(tenant_id));
        for (is_met, problem) in [
            (
                self.removal.enabled,
                "[removal] is not enabled, so nothing would expire or be erased",
            ),
            (!self.memory && !self.read_only, "the database is in memory or read-only"),
            (
                resolved(&self.data_dir) == resolved(directory),
                "data_dir is not the move's directory",
            ),
            (has_token || self.providers().next().is_some(), "no token has a role on the tenant"),
        ] {
            if !is_met {
                problems.add(problem);
            }
        }
        problems.into_result()?;
        Ok((signing, self.encryption.source()?))
    }
}

/// The directory need not exist yet.
fn resolved(directory: &Path) -> Option<PathBuf> {
    let directory = std::path::absolute(directory).ok()?;
    let in_parent = || Some(directory.parent()?.canonicalize().ok()?.join(directory.file_name()?));
    directory.canonicalize().ok().or_else(in_parent).or(Some(directory))
}
