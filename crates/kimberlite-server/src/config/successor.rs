//! The `[[successor]]` sections.

use kimberlite_engine::Successor;
use kimberlite_proof::PublicKey;
use serde::{Deserialize, Serialize};

use super::Problems;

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
    pub(super) fn to_successor(&self) -> Successor {
        let SuccessorConfig { tenant, addresses, public_keys } = self.clone();
        Successor { tenant_id: tenant, addresses, public_keys }
    }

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
