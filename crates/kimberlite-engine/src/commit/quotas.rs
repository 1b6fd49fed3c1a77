//! Sequences changes to quotas, and checks appends against them.

use kimberlite_wire::block::BlockWriter;
use kimberlite_wire::{Error, ErrorCode, ErrorReason, Response, SetQuotaResponse};
use serde_json::json;

use super::sequencer::CommitGroup;
use crate::caller::Caller;
use crate::queue::{AppendEvents, CommitResult, MeasuredUsage, QuotaRequest, StreamEvents};
use crate::state::{Command, Quota, QuotaChange, block_usage};

impl CommitGroup<'_> {
    /// Returns no response if the caller must start over, because the state has changed.
    pub(super) fn change_quota(&mut self, tenant_id: u64, request: &QuotaRequest) -> CommitResult {
        self.check_tenant(tenant_id)?;
        let used_bytes = match request {
            QuotaRequest::Start if self.catalogue.quota(tenant_id).is_some() => None,
            QuotaRequest::Start => {
                self.check_space()?;
                self.push_quota_change(tenant_id, QuotaChange::Start);
                Some(0)
            }
            QuotaRequest::Set { caller, max_bytes, measured } => {
                self.set_quota(caller, tenant_id, *max_bytes, *measured)?
            }
        };
        let position = self.decided_position();
        let response = |used_bytes| Response::SetQuota(SetQuotaResponse { used_bytes, position });
        Ok(used_bytes.map(response))
    }

    /// Returns the usage, unless that is not known.
    fn set_quota(
        &mut self,
        caller: &Caller,
        tenant_id: u64,
        max_bytes: u64,
        measured: Option<MeasuredUsage>,
    ) -> Result<Option<u64>, Error> {
        let metered = self.catalogue.tenant(tenant_id).and_then(|tenant| tenant.metered.as_ref());
        let (previous, counted) = metered.map_or((0, 0), |q| (q.max_bytes, q.used_bytes()));
        let is_current = |measured: &MeasuredUsage| {
            metered.is_some_and(|quota| quota.started_at == measured.position)
                && self.catalogue.removals.last_of(tenant_id).any < measured.position
                && !self.staged.removing.contains(&tenant_id)
        };
        let earlier_bytes = match measured {
            _ if previous > 0 => 0,
            Some(measured) if max_bytes == 0 => return Ok(Some(measured.bytes)),
            Some(measured) if is_current(&measured) => measured.bytes,
            _ => return Ok(None),
        };
        if max_bytes != previous {
            let fields = json!({ "quota_bytes": max_bytes, "previous_quota_bytes": previous });
            // The record comes first, so that a crash cannot leave an unaudited change.
            self.audit_command("quota_set", caller, tenant_id, fields)?;
            self.push_quota_change(tenant_id, QuotaChange::Set { max_bytes, earlier_bytes });
        }
        Ok(Some(counted + earlier_bytes))
    }

    /// The change ends the group, so that later operations find it in the applied state.
    fn push_quota_change(&mut self, tenant_id: u64, change: QuotaChange) {
        self.push_command(&Command::ChangeQuota { tenant_id, change });
        self.is_ended = true;
    }

    /// What these appends and the group's earlier ones add to the usage; `None` without a quota.
    #[inline]
    pub(super) fn check_quota(
        &self,
        tenant_id: u64,
        appends: &[StreamEvents],
    ) -> Result<Option<u64>, Error> {
        let Some(quota) = self.catalogue.has_quotas.then(|| self.catalogue.quota(tenant_id)) else {
            return Ok(None);
        };
        let staged = self.staged.usage.get(&tenant_id).copied().unwrap_or(0);
        quota.map(|quota| add_within(quota, tenant_id, staged, appends)).transpose()
    }
}

fn add_within(
    quota: &Quota,
    tenant_id: u64,
    staged: u64,
    appends: &[StreamEvents],
) -> Result<u64, Error> {
    let (used, max) = (quota.used_bytes() + staged, quota.max_bytes);
    let needed: u64 = appends.iter().map(usage_of).sum();
    if used + needed <= max {
        return Ok(staged + needed);
    }
    // The usage would tell a writer about streams that its grants hide.
    let detail = format!(
        "the write to tenant {tenant_id} was rejected: its {needed} bytes would exceed the quota \
         of {max} bytes. Have the quota raised, or expire events"
    );
    let error = Error::new(ErrorCode::LimitExceeded, detail);
    Err(error.with_reason(ErrorReason::QuotaExceeded).with_value(max))
}

/// The usage of an append in blocks of its own. Sharing a block only lowers it.
fn usage_of(StreamEvents { events, writer, .. }: &StreamEvents) -> u64 {
    match events {
        AppendEvents::Small(batch) => {
            let trailer = writer.as_ref().map_or(0, BlockWriter::body_bytes);
            block_usage(batch.stored_bytes() + trailer, batch.count())
        }
        AppendEvents::Bodies(bodies) => bodies
            .iter()
            .map(|b| {
                block_usage(b.events.payload().len() + b.writer.body_bytes(), b.events.count())
            })
            .sum(),
        AppendEvents::Separate(bodies) => {
            let (blocks, mut start) = (bodies.blocks.iter(), 0);
            blocks
                .map(|&(end, count, _)| {
                    block_usage(end - std::mem::replace(&mut start, end), count)
                })
                .sum()
        }
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_log::StateMachine;

    use super::*;
    use crate::commit::tests::{TestLog, append, caller, codes, create_stream};
    use crate::queue::WriteOperation;

    /// One append of [`append`].
    const APPEND_BYTES: u64 = 264;

    fn start() -> WriteOperation {
        WriteOperation::Quota { tenant_id: 1, request: QuotaRequest::Start }
    }

    fn set(log: &TestLog, max_bytes: u64, bytes: u64) -> WriteOperation {
        let catalogue = log.machine.applied.catalogue();
        let position = catalogue.live(1).unwrap().metered.as_ref().unwrap().started_at;
        let measured = Some(MeasuredUsage { position, bytes });
        let request = QuotaRequest::Set { caller: caller(), max_bytes, measured };
        WriteOperation::Quota { tenant_id: 1, request }
    }

    /// Appends during the measurement count, and so do the earlier ones of a group.
    #[test]
    fn a_group_shares_the_remaining_space() {
        use ErrorCode::{LimitExceeded, Ok};
        let mut log = TestLog::new();
        log.commit(vec![create_stream(), append(0, 0), start()]);
        log.commit(vec![append(0, 0)]);
        log.commit(vec![set(&log, 4 * APPEND_BYTES, APPEND_BYTES)]);
        let results = log.commit(vec![append(0, 0), append(0, 0), append(0, 0)]);
        assert_eq!(codes(&results), [Ok, Ok, LimitExceeded]);
    }

    /// A measurement belongs to one start.
    #[test]
    fn quotas_survive_checkpoints() {
        let (mut log, mut restored) = (TestLog::new(), TestLog::new().machine);
        log.commit(vec![start()]);
        let outdated = set(&log, 9, 1);
        log.commit(vec![start()]);
        assert!(matches!(log.commit(vec![outdated])[..], [Ok(None)]));
        log.commit(vec![set(&log, 9, 2)]);
        restored.restore(&log.machine.encode(1)).unwrap();
        let catalogue = restored.applied.catalogue();
        let quota = catalogue.quota(1).unwrap();
        assert_eq!((catalogue.has_quotas, quota.max_bytes, quota.used_bytes()), (true, 9, 2));
    }
}
