//! Repeats later legal holds and locked policies in a restored database.

use std::sync::Arc;

use kimberlite_proof::Policy;
use kimberlite_wire::{Error, ErrorCode, PlaceHoldRequest, SetPolicyRequest};
use serde_json::json;

use super::later_changes::{LaterChanges, LaterHold};
use crate::commit::change_retention;
use crate::queue::{PolicyTags, RetentionChange};
use crate::removal::removal_path::RemovalPath;
use crate::removal::task::Task;
use crate::state::{Command, Hold, PolicyScope, Retention, SummaryRule};

/// A hold, policy or tenant's move from after a restore's target.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LaterRule {
    /// The tenant.
    pub tenant_id: u64,
    /// Its position in the original database.
    pub position: u64,
    /// What it is, with all that is needed to set it again. A hold's can name a subject.
    pub description: String,
    /// Why the restored database lacks it; `None` if it was carried over.
    pub obstacle: Option<String>,
}

/// See [`crate::Engine::carry_over`].
pub(crate) async fn carry_over(
    path: &Arc<RemovalPath>,
    later: &LaterChanges,
) -> Result<Vec<LaterRule>, Error> {
    let mut carrier = Carrier { path, later, rules: Vec::new() };
    for ((tenant_id, name), hold) in &later.holds {
        carrier.hold(*tenant_id, name, hold).await?;
    }
    for ((tenant_id, scope), (position, policy)) in &later.policies {
        carrier.policy((*tenant_id, *position), scope, policy).await?;
    }
    for ((tenant_id, scope), (position, rule)) in &later.summary_rules {
        carrier.summary_rule((*tenant_id, *position), scope, rule).await?;
    }
    register_summaries(path, later).await?;
    for (&tenant_id, step) in later.moves.iter().filter(|(_, step)| step.is_frozen()) {
        let is_served = path.reads.applied.catalogue().moves.check(tenant_id).is_ok();
        if is_served && carrier.retention(tenant_id).is_some() {
            let obstacle = "this database serves the tenant, and its successor may too".to_string();
            let description = format!("move to {}", step.addresses);
            carrier.apply((tenant_id, step.position), "move", description, Err(obstacle)).await?;
        }
    }
    name_writers(path, later).await?;
    carrier.rules.sort_by_key(|rule| rule.position);
    Ok(carrier.rules)
}

/// Otherwise, an expiry before a stream's next command could take the summaries.
async fn register_summaries(path: &Arc<RemovalPath>, later: &LaterChanges) -> Result<(), Error> {
    for (&(tenant_id, stream_id), types) in &later.summaries {
        let is_writable = {
            let catalogue = path.reads.applied.catalogue();
            catalogue.client_stream(tenant_id, stream_id).is_ok()
                && catalogue.check_not_frozen(tenant_id).is_ok()
        };
        if is_writable {
            let mut task = Task::local(path, tenant_id);
            let types = types.clone();
            task.notes.push(Command::RegisterSummaries { tenant_id, stream_id, types });
            task.commit_notes().await?;
        }
    }
    Ok(())
}

async fn name_writers(path: &Arc<RemovalPath>, later: &LaterChanges) -> Result<(), Error> {
    // The names belong to no tenant.
    let mut task = Task::local(path, 0);
    for (&number, name) in later.writer_names.iter().filter(|(_, name)| !name.is_empty()) {
        if path.reads.applied.catalogue().principals.name(number).is_some_and(|n| n.is_empty()) {
            task.notes.push(Command::NamePrincipal { number, principal: name.clone() });
        }
    }
    task.commit_notes().await
}

struct Carrier<'a> {
    path: &'a Arc<RemovalPath>,
    later: &'a LaterChanges,
    rules: Vec<LaterRule>,
}

impl Carrier<'_> {
    async fn hold(&mut self, tenant_id: u64, name: &str, later: &LaterHold) -> Result<(), Error> {
        let (position, Hold { stream_id, subject, .. }) = (later.position, later.hold.clone());
        let name = match self.retention(tenant_id).unwrap_or_default().holds.get(name) {
            Some(old) if old.stream_id == stream_id && old.subject == subject => return Ok(()),
            // The name was released and reused. The restored hold stays, so both must coexist.
            Some(_) => format!("{name}@{position}"),
            None => name.to_string(),
        };
        let mut description = format!("legal hold {name:?} on {}", self.streams(stream_id, ""));
        if !subject.is_empty() {
            description += &format!(", subject {subject:?}");
        }
        let change = match later.released_at {
            Some(at) => Err(format!("it was released at position {at}")),
            None => Ok(RetentionChange::PlaceHold(PlaceHoldRequest { name, stream_id, subject })),
        };
        self.apply((tenant_id, position), "hold", description, change).await
    }

    /// A later expiry period is only listed, because it may be the mistake that the restore undoes.
    async fn policy(
        &mut self,
        at: (u64, u64),
        scope: &PolicyScope,
        policy: &Policy,
    ) -> Result<(), Error> {
        let Policy { stream_id, keep_for_ms, locked, expire_after_ms, whole_stream, .. } = *policy;
        let old = self.retention(at.0).and_then(|rules| rules.policies.get(scope).copied());
        let (old, streams) = (old.unwrap_or_default(), self.streams(stream_id, &scope.prefix));
        if (old.keep_for_ms, old.locked) != (keep_for_ms, locked) {
            let request = SetPolicyRequest {
                stream_id,
                prefix: scope.prefix.clone(),
                keep_for_ms,
                locked,
                preserve_expire_after: true,
                preserve_pack_blocks: true,
                ..SetPolicyRequest::default()
            };
            let (kind, change) = match locked {
                true => (
                    "locked policy",
                    Ok(RetentionChange::SetPolicy(request, PolicyTags::default())),
                ),
                false => ("policy", Err("it is not locked".to_string())),
            };
            let description = format!("{kind} on {streams}, keep_for {}", period(keep_for_ms));
            self.apply(at, "keep_for", description, change).await?;
        }
        if (old.expire_after_ms, old.whole_stream) != (expire_after_ms, whole_stream) {
            let (after, whole) =
                (period(expire_after_ms), if whole_stream { ", whole_stream" } else { "" });
            let description = format!("policy on {streams}, expire_after {after}{whole}");
            let obstacle = "expiry settings stay as they were at the target".to_string();
            self.apply(at, "expire_after", description, Err(obstacle)).await?;
        }
        Ok(())
    }

    /// Later summary types only keep events, so they are carried over.
    async fn summary_rule(
        &mut self,
        at: (u64, u64),
        scope: &PolicyScope,
        rule: &SummaryRule,
    ) -> Result<(), Error> {
        let old = self.retention(at.0).and_then(|rules| rules.summary_rules.get(scope).cloned());
        if old.unwrap_or_default() == *rule {
            return Ok(());
        }
        let request = SetPolicyRequest {
            stream_id: scope.stream_id,
            prefix: scope.prefix.clone(),
            preserve_keep_for: true,
            preserve_expire_after: true,
            preserve_pack_blocks: true,
            ..SetPolicyRequest::default()
        };
        let tags = PolicyTags { summaries: rule.clone(), ..PolicyTags::default() };
        let change = match rule.types.is_empty() {
            true => Err("expiry settings stay as they were at the target".to_string()),
            false => Ok(RetentionChange::SetPolicy(request, tags)),
        };
        let setting = match rule.expires {
            true => "expire_summaries".to_string(),
            false => format!("summary_types {:?}", rule.types),
        };
        let streams = self.streams(scope.stream_id, &scope.prefix);
        self.apply(at, "summary_types", format!("policy on {streams}, {setting}"), change).await
    }

    /// Makes the change unless there is an obstacle, and records the result.
    async fn apply(
        &mut self,
        (tenant_id, position): (u64, u64),
        kind: &str,
        description: String,
        change: Result<RetentionChange, String>,
    ) -> Result<(), Error> {
        let mut obstacle = Some("its tenant did not exist yet".to_string());
        if self.retention(tenant_id).is_some() {
            let mut task = Task::local(self.path, tenant_id);
            obstacle = match change {
                Ok(change) => commit(&task, change).await.err().map(as_obstacle).transpose()?,
                Err(obstacle) => Some(obstacle),
            };
            let event = if obstacle.is_none() { "rule_carried_over" } else { "rule_dropped" };
            let audit = json!({ "event": event, "rule": kind, "position": position });
            task.record(Vec::new(), Vec::new(), audit).await?;
        }
        self.rules.push(LaterRule { tenant_id, position, description, obstacle });
        Ok(())
    }

    fn retention(&self, tenant_id: u64) -> Option<Arc<Retention>> {
        self.path.reads.applied.catalogue().tenant(tenant_id).map(|t| t.retention.clone())
    }

    fn streams(&self, stream_id: u64, prefix: &str) -> String {
        let catalogue = self.path.reads.applied.catalogue();
        // An internal stream that the restore creates can take the id of a later stream.
        let restored =
            catalogue.stream(stream_id).filter(|stream| stream.is_audit() || !stream.is_internal());
        match self.later.streams.get(&stream_id).or(restored.map(|s| &s.identity.name)) {
            Some(name) => format!("stream {name:?}"),
            None if stream_id != 0 => format!("stream {stream_id}"),
            None if prefix.is_empty() => "all streams".to_string(),
            None => format!("prefix {prefix:?}"),
        }
    }
}

async fn commit(task: &Task, change: RetentionChange) -> Result<(), Error> {
    let caller = Arc::new(task.caller.allowing_removal(true));
    let operation = change_retention(&task.path.reads.applied, &caller, change)?;
    task.path.writes.run_on_commit_thread(operation, None).await?.map(drop)
}

/// A rejection concerns one rule. Any other error fails the restore.
fn as_obstacle(error: Error) -> Result<String, Error> {
    match error.code {
        ErrorCode::StreamNotFound => Ok("its stream did not exist yet".to_string()),
        ErrorCode::InvalidArgument | ErrorCode::LimitExceeded | ErrorCode::Retained => {
            Ok(error.detail)
        }
        _ => Err(error),
    }
}

fn period(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    if ms.is_multiple_of(DAY_MS) { format!("{}d", ms / DAY_MS) } else { format!("{ms}ms") }
}
