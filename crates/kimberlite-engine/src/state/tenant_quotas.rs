//! Applies changes to the tenants' quotas, and keeps them in checkpoints.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::catalogue::{Catalogue, Tenant};
use super::quota::{Quota, QuotaChange};
use crate::sync::{AtomicU64, Ordering};

impl Catalogue {
    /// The quota in force, if the tenant exists and has one.
    pub(crate) fn quota(&self, tenant_id: u64) -> Option<&Quota> {
        self.tenant(tenant_id)?.metered.as_ref().filter(|quota| quota.max_bytes > 0)
    }

    pub(super) fn change_quota(&mut self, tenant_id: u64, change: QuotaChange, position: u64) {
        self.has_quotas = true;
        let Some(Tenant { metered, .. }) = self.live_mut(tenant_id) else { return };
        match (change, metered.as_mut()) {
            (QuotaChange::Start, _) => {
                *metered = Some(Quota { started_at: position, ..Quota::default() });
            }
            (QuotaChange::Set { max_bytes: 0, .. }, _) => *metered = None,
            (QuotaChange::Set { max_bytes, earlier_bytes }, Some(quota)) => {
                quota.max_bytes = max_bytes;
                quota.add(earlier_bytes);
            }
            (QuotaChange::Release { bytes }, Some(quota)) => quota.releasing_bytes = bytes,
            (QuotaChange::Set { .. } | QuotaChange::Release { .. }, None) => {}
        }
    }

    /// Subtracts what the removal that is being applied frees.
    pub(super) fn release_usage(&mut self, tenant_id: u64) {
        if let Some(quota) = self.live_mut(tenant_id).and_then(|tenant| tenant.metered.as_mut()) {
            let bytes = std::mem::take(&mut quota.releasing_bytes);
            quota.used_bytes.store(quota.used_bytes().saturating_sub(bytes), Ordering::Relaxed);
        }
    }
}

pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_quotas {
        true.put(out);
    }
    for tenant_id in catalogue.tenant_ids() {
        if let Some(quota) = catalogue.tenant(tenant_id).and_then(|t| t.metered.as_ref()) {
            let Quota { max_bytes, started_at, releasing_bytes, .. } = *quota;
            let words = [tenant_id, max_bytes, started_at, quota.used_bytes(), releasing_bytes];
            words.iter().for_each(|word| word.put(out));
        }
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    catalogue.has_quotas = bool::take(reader)?;
    while !reader.is_empty() {
        let tenant = catalogue.live_mut(u64::take(reader)?);
        tenant.ok_or(DecodeError::new("has a quota of an unknown tenant"))?.metered = Some(Quota {
            max_bytes: u64::take(reader)?,
            started_at: u64::take(reader)?,
            used_bytes: AtomicU64::new(u64::take(reader)?),
            releasing_bytes: u64::take(reader)?,
        });
    }
    Ok(())
}
