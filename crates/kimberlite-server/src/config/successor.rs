//! The `[[successor]]` sections, and the settings that a successor itself needs.

use std::path::{Path, PathBuf};

use kimberlite_crypto::KeySource;
use kimberlite_engine::Successor;
use kimberlite_proof::PublicKey;
use kimberlite_wire::Error;
use serde::{Deserialize, Serialize};

use super::{Problems, ServerSettings};

/// A database to which a tenant may move despite its holds and retention periods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SuccessorConfig {
    /// The tenant that may move.
    pub tenant: u64,
    /// The successor's client addresses, as the move names them.
    pub addresses: Vec<String>,
    /// The successor's public signing keys.
    pub public_keys: Vec<String>,
}

impl SuccessorConfig {
    pub(super) fn find_problems(&self, problems: &mut Problems) {
        let is_key = |key: &String| PublicKey::parse_list(key).is_ok_and(|keys| keys.len() == 1);
        if self.tenant == 0 || self.addresses.is_empty() {
            problems.add("[[successor]] needs a tenant from 1, and at least one address");
        }
        if self.public_keys.is_empty() || !self.public_keys.iter().all(is_key) {
            problems.add(format!(
                "[[successor]] of tenant {}: public_keys must list the public keys that `kimberlite \
                 key new --signing` prints",
                self.tenant
            ));
        }
    }
}

impl ServerSettings {
    pub(crate) fn listed_successors(&self) -> Vec<Successor> {
        let listed = |SuccessorConfig { tenant, addresses, public_keys }| Successor {
            tenant_id: tenant,
            addresses,
            public_keys,
        };
        self.successors.iter().cloned().map(listed).collect()
    }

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
