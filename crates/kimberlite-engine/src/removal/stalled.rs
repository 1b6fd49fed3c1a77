//! Reports the work that a database leaves undone because removal is disabled. A restart, a move, a
//! restore or a new member can bring policies and requests to an engine that lacks the setting.

use std::collections::BTreeSet;

use super::removal_path::RemovalPath;
use crate::state::Policy;
use crate::sync::Ordering;

pub(crate) const STALLED: &str = "removal is disabled, so expiry policies are not applied and open \
    erasure requests do not continue; set enabled = true in the [removal] section of every server \
    and restart it, or add allow_removal=true to an embedded database's address";

impl RemovalPath {
    /// The tenants whose expiry policies or open erasure requests need removal to be enabled.
    /// Enabling it would change nothing for frozen tenants and read-only databases.
    pub(crate) fn stalled_tenants(&self) -> Vec<u64> {
        if self.reads.applied.is_removal_enabled() || self.ledgers.is_read_only {
            return Vec::new();
        }
        let catalogue = self.reads.applied.catalogue();
        let requests = catalogue.removals.requests().open(None);
        let erasing = BTreeSet::from_iter(requests.into_iter().map(|(tenant_id, _)| tenant_id));
        let expires = |policy: &Policy| policy.expire_after_ms > 0;
        let mut tenant_ids = catalogue.tenant_ids();
        tenant_ids.retain(|id| {
            erasing.contains(id)
                || catalogue.tenant(*id).is_some_and(|t| t.retention.policies.values().any(expires))
        });
        tenant_ids.retain(|id| catalogue.check_not_frozen(*id).is_ok());
        tenant_ids
    }

    /// Logs one warning each time that the condition begins.
    pub(crate) fn log_stalled_tenants(&self) {
        let stalled = self.stalled_tenants();
        if !self.is_stalled.swap(!stalled.is_empty(), Ordering::Relaxed)
            && let Some(first_tenant) = stalled.first()
        {
            tracing::warn!(tenants = stalled.len(), first_tenant, "{STALLED}");
        }
    }
}
