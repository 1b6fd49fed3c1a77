//! The operation `expire`, the daily pass, and the dry run of a policy.

use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite_proof::LedgerEntry;
use kimberlite_wire::{
    Error, ErrorCode, ExpireRequest, ExpireResponse, KeptEvents, Operation, Response,
    SetPolicyRequest, Tagged, Tags, tag,
};
use serde_json::json;

use super::delete_stream::record_deletions;
use super::deleted_tenant::{RemainingEvents, remaining_events};
use super::expire_search::{ExpireSearch, ExpiryBatch, STEP_STREAMS};
use super::kept::{add_kept, total_kept};
use super::removal_path::RemovalPath;
use super::resent::CallStart;
use super::rules::Rules;
use super::task::{Tally, Task};
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::clock::PLAUSIBLE_GAP_NS;
use crate::queue::{Deadline, RemovalChange};
use crate::response::OperationResult;
use crate::state::{PolicyScope, Retention, SummaryRule, TenantState, tenant_not_found};
use crate::sync::{Ordering, lock};

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpiryMode {
    DryRun,
    Explicit,
    Automatic,
}

/// One tenant's expiry, and its totals so far.
struct Expiry {
    task: Task,
    mode: ExpiryMode,
    /// Taken once the earlier attempts have been counted.
    start: Option<CallStart>,
    expired: Tally,
    bytes: u64,
    kept: KeptEvents,
    deleted: u64,
    readers: BTreeSet<String>,
}

pub(crate) async fn expire(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: ExpireRequest,
    tags: Tags,
    deadline: Deadline,
) -> OperationResult {
    let mode = if request.dry_run { ExpiryMode::DryRun } else { ExpiryMode::Explicit };
    let mut expiry = Expiry::new(Task::new(path.clone(), caller, deadline), mode);
    expiry.task.authorize(Operation::Expire)?;
    expiry.start = Some(CallStart::of(&tags));
    if !request.dry_run {
        // The time is logged even if nothing is due, so that regular calls leave no long gap.
        path.clock.accept(path.reads.applied.last_timestamp_ns(), PLAUSIBLE_GAP_NS);
    }
    match request.deleted_tenant {
        0 => expiry.apply_policies().await?,
        tenant_id => expiry.purge(tenant_id).await?,
    }
    let Expiry { task, expired, bytes, kept, deleted, readers, .. } = expiry;
    if !request.dry_run {
        task.finish().await?;
    }
    let body = Response::Expire(ExpireResponse {
        expired: expired.events,
        bytes,
        kept: total_kept(&kept),
        ranges: expired.ranges,
        truncated: expired.is_truncated,
        readers: readers.into_iter().collect(),
        position: path.reads.applied.position(),
    });
    Ok(Tagged::from(body).with(tag::DELETED_STREAMS, deleted).with(tag::KEPT_EVENTS, kept).into())
}

/// One automatic pass. It writes nothing but the time unless events are due. A failure in one
/// tenant does not stop the others.
pub(crate) async fn expire_automatically(path: Arc<RemovalPath>) -> Result<(), Error> {
    expire_due(path, 1).await
}

/// An automatic pass over the tenants with events that were due at the last multiple of `step_ns`.
/// However often it is called, and by whichever process, a tenant gets one pass in each step.
pub(crate) async fn expire_due(path: Arc<RemovalPath>, step_ns: u64) -> Result<(), Error> {
    let (applied, mut result) = (&path.reads.applied, Ok(()));
    applied.check_open()?;
    let mut tenant_ids = applied.catalogue().tenant_ids();
    tenant_ids
        .retain(|id| applied.catalogue().tenant(*id).is_some_and(|t| t.retention.has_periods()));
    tenant_ids.retain(|id| applied.catalogue().check_not_frozen(*id).is_ok());
    let Some(first) = tenant_ids.first() else { return Ok(()) };
    // Logging the time lets an idle database expire, and keeps idleness from looking like a gap.
    // On a member, it also establishes who leads.
    let (log_ns, now_ns) = (applied.last_timestamp_ns(), path.maintenance_ns());
    if now_ns / step_ns > log_ns / step_ns || applied.may_lag {
        Task::local(&path, *first).commit(RemovalChange::Begin).await?;
    }
    for tenant_id in tenant_ids.into_iter().filter(|_| applied.is_removal_enabled()) {
        let mut expiry = Expiry::new(Task::local(&path, tenant_id), ExpiryMode::Automatic);
        match expiry.apply_if_due(step_ns).await {
            Ok(()) => {}
            // This member does not lead, or is shutting down.
            Err(e) if matches!(e.code, ErrorCode::ClusterUnavailable | ErrorCode::Closed) => {
                return Err(e);
            }
            Err(error) => {
                tracing::error!(tenant = tenant_id, %error, "automatic expiry failed");
                path.expiry_failures.fetch_add(1, Ordering::Relaxed);
                result = Err(error);
            }
        }
    }
    result
}

/// Whether any event has reached its `expire_after` by the clock, even a protected one.
fn has_due_events(path: &RemovalPath, tenant_id: u64) -> Result<bool, Error> {
    let mut search = ExpireSearch::new(tenant_id, path.rules(tenant_id));
    while !search.is_done() {
        let batch = search.step(&path.reads)?;
        if total_kept(&batch.kept) > 0 || !batch.records.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The number of events up to a position that would be due under a changed policy.
pub(crate) async fn count_expiring(
    task: Task,
    request: &SetPolicyRequest,
    summaries: &SummaryRule,
    position: u64,
) -> Result<u64, Error> {
    let Rules { retention, mut time, .. } = task.path.rules(task.tenant_id);
    // The count is a warning, so it includes what expires once a suspension has ended.
    (time.suspension, time.gaps) = (None, Vec::new());
    let mut retention = Retention::clone(&retention);
    let scope = PolicyScope::new(request.stream_id, &request.prefix);
    let policy =
        retention.policies.get(&scope).copied().unwrap_or_default().changed_by(request, false);
    retention.set_policy(scope.clone(), policy, position);
    let rule = retention.summary_rules.get(&scope).cloned().unwrap_or_default();
    retention.set_summary_rule(scope.clone(), rule.changed_by(request, summaries), position);
    let rules = Rules::new(retention.into(), position, time);
    let mut search = ExpireSearch::new(task.tenant_id, rules);
    search.scope = scope;
    let mut expiry = Expiry::new(task, ExpiryMode::DryRun);
    expiry.run(search).await?;
    Ok(expiry.expired.events)
}

impl Expiry {
    fn new(mut task: Task, mode: ExpiryMode) -> Expiry {
        task.is_automatic = mode == ExpiryMode::Automatic;
        Expiry {
            task,
            mode,
            start: None,
            expired: Tally::default(),
            bytes: 0,
            kept: KeptEvents::default(),
            deleted: 0,
            readers: BTreeSet::new(),
        }
    }

    /// Starts a search. By then, any earlier attempt of the call has stopped committing.
    async fn begin(&mut self) -> Result<Rules, Error> {
        let rules = self.task.begin().await?;
        if let Some(start) = self.start.take() {
            let (tenant, caller) = (self.task.tenant_id, self.task.caller.tenant_id());
            let earlier = self.task.run(move |reads| start.expired(reads, tenant, caller)).await?;
            self.count(earlier);
        }
        Ok(rules)
    }

    async fn apply_if_due(&mut self, step_ns: u64) -> Result<(), Error> {
        let (path, tenant) = (self.task.path.clone(), self.task.tenant_id);
        let clock = path.read_clock();
        let mut rules = path.rules_at(tenant, &clock, clock.log_ns);
        if let Some(suspension) = rules.time.suspension.take() {
            if has_due_events(&path, tenant)? {
                tracing::warn!(tenant, "{suspension}");
            }
            if suspension.stops_automatic_expiry() {
                return Ok(());
            }
        }
        rules.time.now_ns -= rules.time.now_ns % step_ns;
        let mut search = ExpireSearch::new(tenant, rules);
        search.is_automatic = true;
        while !search.is_done() {
            let batch = search.step(&path.reads)?;
            if !batch.records.is_empty() || !batch.deletions.is_empty() {
                return self.apply_policies().await;
            }
            add_kept(&mut self.kept, &batch.kept);
        }
        self.publish_kept();
        search.damage.map_or(Ok(()), Err)
    }

    async fn apply_policies(&mut self) -> Result<(), Error> {
        loop {
            let (tenant, mut rules) = (self.task.tenant_id, self.begin().await?);
            match (rules.time.suspension.take(), self.mode) {
                (Some(suspension), ExpiryMode::Automatic)
                    if suspension.stops_automatic_expiry() =>
                {
                    return Ok(());
                }
                (Some(suspension), _) if suspension.stops_explicit_expiry() => {
                    return Err(Error::new(ErrorCode::Retained, suspension.to_string()));
                }
                (Some(suspension), ExpiryMode::Explicit) if suspension.is_paused() => {
                    resume(&self.task, None).await?;
                }
                _ => {}
            }
            let mut search = ExpireSearch::new(tenant, rules);
            search.is_automatic = self.mode == ExpiryMode::Automatic;
            search.finds_survivors = self.mode != ExpiryMode::DryRun;
            if self.run(search).await? {
                self.publish_kept();
                return Ok(());
            }
        }
    }

    /// Gives the counts of a complete search to the metrics.
    fn publish_kept(&self) {
        let mut by_tenant = lock(&self.task.path.kept);
        by_tenant.entry(self.task.tenant_id).or_default().clone_from(&self.kept);
    }

    /// Returns `false` if the search must restart.
    async fn run(&mut self, mut search: ExpireSearch) -> Result<bool, Error> {
        self.kept = KeptEvents::default();
        while !search.is_done() {
            let (batch, rest) =
                self.task.run(move |reads| Ok((search.step(reads)?, search))).await?;
            search = rest;
            if !self.add(batch).await? {
                return Ok(false);
            }
        }
        search.damage.map_or(Ok(true), Err)
    }

    /// Commits and counts a batch, unless it is outdated.
    async fn add(&mut self, mut batch: ExpiryBatch) -> Result<bool, Error> {
        let events: u64 = batch.expired.iter().map(|(_, range)| range.end - range.start).sum();
        if !batch.records.is_empty() && self.mode != ExpiryMode::DryRun {
            let audit = json!({
                "event": "events_expired",
                "tenant_id": self.task.tenant_id,
                "events": events,
                "bytes": batch.bytes,
                "readers": batch.readers,
                "automatic": self.mode == ExpiryMode::Automatic,
            });
            let records = std::mem::take(&mut batch.records);
            let unchanged = std::mem::take(&mut batch.unchanged);
            self.task.survivors = std::mem::take(&mut batch.survivors);
            self.task.lapsing_owners = std::mem::take(&mut batch.lapsing_owners);
            self.task.notes.append(&mut batch.notes);
            if self.task.record(records, unchanged, audit).await?.is_none() {
                return Ok(false);
            }
        }
        let deletions = std::mem::take(&mut batch.deletions);
        self.count(batch);
        let streams = deletions.len() as u64;
        if streams > 0
            && self.mode != ExpiryMode::DryRun
            && !record_deletions(&mut self.task, None, deletions).await?
        {
            return Ok(false);
        }
        self.deleted += streams;
        Ok(true)
    }

    fn count(&mut self, batch: ExpiryBatch) {
        for (stream_id, offsets) in batch.expired {
            self.expired.add(stream_id, offsets.start, offsets.end);
        }
        self.bytes += batch.bytes;
        add_kept(&mut self.kept, &batch.kept);
        self.readers.extend(batch.readers);
    }

    /// Expires all events of a deleted tenant. Its deletion has checked its holds and policies.
    async fn purge(&mut self, tenant_id: u64) -> Result<(), Error> {
        self.task.caller.check_admin_of_all(Operation::Expire)?;
        let lifetime = match self.task.path.reads.applied.catalogue().state(tenant_id) {
            Some(TenantState::Deleted { position, audit }) => audit.identity.created_at..*position,
            Some(TenantState::Live(_)) => {
                return Err(Error::invalid(format!(
                    "deleted_tenant is {tenant_id}, but that tenant exists; delete it first"
                )));
            }
            None => return Err(tenant_not_found(tenant_id)),
        };
        self.task.tenant_id = tenant_id;
        'search: loop {
            self.begin().await?;
            let (log, lifetime) = (self.task.path.log.clone(), lifetime.clone());
            let found =
                self.task.run(move |r| remaining_events(r, &log, tenant_id, lifetime)).await?;
            for streams in found.chunks(STEP_STREAMS) {
                let mut batch = ExpiryBatch::default();
                for RemainingEvents { record, offsets, bytes } in streams {
                    batch.records.push(LedgerEntry::Expire(*record));
                    batch.expired.extend(offsets.ranges().map(|range| (record.stream_id, range)));
                    batch.bytes += bytes;
                }
                if !self.add(batch).await? {
                    continue 'search;
                }
            }
            return Ok(());
        }
    }
}

/// Ends the suspension after a restore, and confirms the gaps up to `confirmed_ns`.
pub(crate) async fn resume(task: &Task, confirmed_ns: Option<u64>) -> Result<(), Error> {
    let mut fields = json!({ "event": "expiry_resumed" });
    if let Some(confirmed_ns) = confirmed_ns {
        fields["confirmed_ns"] = json!(confirmed_ns);
    }
    let audit = encode_record(task.caller.requester(), fields)?;
    task.commit(RemovalChange::Resume { audit, confirmed_ns }).await.map(drop)
}
