//! Applies and stores the reasons to doubt the log's time: gaps, stalls and restores.

use std::ops::Range;

use kimberlite_wire::Error;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::applied::AppliedState;
use super::catalogue::Catalogue;
use super::retention::ExpiryPause;
use crate::clock::ORDINARY_GAP_NS;

/// Notes that the log's time has advanced.
pub(super) fn note_step(applied: &AppliedState, step: Range<u64>) {
    let step_ns = step.end - step.start;
    // Checkpoints of version 1 and 2 have no stalls, and a replay must reach the same state. A long
    // stall still ends with a gap.
    let changes_stall = {
        let catalogue = applied.catalogue();
        // Supplied times can differ by any step, which then says nothing about a clock.
        catalogue.has_format_2
            && !catalogue.is_migrating()
            && catalogue.stalls.is_changed_by(step_ns)
    };
    if changes_stall {
        applied.catalogue_mut().stalls.toggle(step.end);
    }
    if step_ns > ORDINARY_GAP_NS {
        let mut catalogue = applied.catalogue_mut();
        for tenant_id in catalogue.tenant_ids() {
            if let Ok(retention) = catalogue.retention_mut(tenant_id)
                && retention.has_periods()
            {
                retention.trusted_ns.get_or_insert(step.start);
            }
        }
        catalogue.gaps.later.push(step);
    }
}

impl Catalogue {
    /// Suspends expiry after a restore, if the tenant exists and has periods.
    pub(super) fn suspend_expiry(&mut self, tenant_id: u64) {
        if let Ok(retention) = self.retention_mut(tenant_id)
            && retention.has_periods()
        {
            retention.pause = Some(ExpiryPause::Restored);
        }
    }

    pub(super) fn confirm_clock(&mut self, tenant_id: u64, clock_ns: u64) -> Result<(), Error> {
        self.retention_mut(tenant_id)?.trusted_ns = None;
        self.gaps.confirmed_ns.insert(tenant_id, clock_ns);
        Ok(())
    }
}

/// Encodes the checkpoint section, which is empty unless there was a doubt.
pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    let mut tenants = Vec::new();
    for tenant_id in catalogue.tenant_ids() {
        let Some(retention) = catalogue.tenant(tenant_id).map(|t| &t.retention) else { continue };
        let is_restored = retention.pause == Some(ExpiryPause::Restored);
        if is_restored || retention.trusted_ns.is_some() {
            tenant_id.put(&mut tenants);
            retention.trusted_ns.unwrap_or(0).put(&mut tenants);
            is_restored.put(&mut tenants);
        }
    }
    let confirmed = &catalogue.gaps.confirmed_ns;
    if !tenants.is_empty() || !catalogue.stalls.is_empty() || !confirmed.is_empty() {
        catalogue.stalls.put(out);
        (confirmed.len() as u64).put(out);
        confirmed.iter().flat_map(|(id, ns)| [id, ns]).for_each(|number| number.put(out));
        out.extend(tenants);
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    catalogue.stalls = Field::take(reader)?;
    for _ in 0..u64::take(reader)? {
        catalogue.gaps.confirmed_ns.insert(u64::take(reader)?, u64::take(reader)?);
    }
    while !reader.is_empty() {
        let retention = catalogue.retention_mut(u64::take(reader)?);
        let retention = retention.map_err(|_| DecodeError::new("suspends an unknown tenant"))?;
        retention.trusted_ns = Some(u64::take(reader)?).filter(|ns| *ns > 0);
        if bool::take(reader)? {
            retention.pause = Some(ExpiryPause::Restored);
        }
    }
    Ok(())
}
