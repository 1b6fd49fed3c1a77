//! Validates and sequences changes to legal holds and retention policies.

use std::sync::Arc;

use kimberlite_proof::LedgerEntry;
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    Error, ErrorCode, Operation, PlaceHoldRequest, PlaceHoldResponse, ReleaseHoldResponse,
    Response, SetPolicyRequest, SetPolicyResponse, limit,
};
use serde_json::json;

use super::checks::check_caller;
use super::sequencer::CommitGroup;
use super::staged_retention::StagedRetention;
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::clock::format_utc;
use crate::permissions;
use crate::queue::{PolicyTags, RetentionChange, WriteOperation};
use crate::state::{
    AppliedState, Command, Hold, Policy, PolicyScope, Retention, SummaryRule, stream_not_found,
};

/// Checks a request on the caller's thread.
pub(crate) fn change_retention(
    applied: &AppliedState,
    caller: &Arc<Caller>,
    change: RetentionChange,
) -> Result<WriteOperation, Error> {
    match &change {
        RetentionChange::SetPolicy(request, tags) => {
            check_caller(applied, caller, Operation::SetPolicy)?;
            // The committer checks the other requests, because only it knows what they clear.
            if request.keep_for_ms > 0 || request.expire_after_ms > 0 || tags.delete_empty {
                caller.check_removal(Operation::SetPolicy)?;
            }
            check_policy(request, tags)?;
            if request.expire_after_ms > 0 {
                permissions::check_removal_enabled(applied, "expire_after")?;
            }
        }
        RetentionChange::PlaceHold(request) => {
            check_caller(applied, caller, Operation::PlaceHold)?;
            check_name("name", &request.name)?;
            if !request.subject.is_empty() {
                check_name("subject", &request.subject)?;
            }
        }
        RetentionChange::ReleaseHold(request) => {
            check_caller(applied, caller, Operation::ReleaseHold)?;
            caller.check_removal(Operation::ReleaseHold)?;
            check_name("name", &request.name)?;
        }
    }
    Ok(WriteOperation::Retention { caller: caller.clone(), change })
}

fn check_policy(request: &SetPolicyRequest, tags: &PolicyTags) -> Result<(), Error> {
    if !request.prefix.is_empty() {
        check_name("prefix", &request.prefix)?;
        if request.stream_id != 0 {
            return Err(Error::invalid("the policy has both a stream and a prefix; give only one"));
        }
    }
    for (name, ms) in [("keep_for", request.keep_for_ms), ("expire_after", request.expire_after_ms)]
    {
        let days = ms.div_ceil(86_400_000);
        if days > limit::KEEP_FOR_DAYS {
            return Err(Error::limit(&format!("{name} in days"), days, limit::KEEP_FOR_DAYS));
        }
    }
    if request.whole_stream && request.expire_after_ms == 0 {
        return Err(Error::invalid("whole_stream requires expire_after in the same call"));
    }
    let SummaryRule { types, expires } = &tags.summaries;
    for (name, is_set) in [("delete_empty", tags.delete_empty), ("expire_summaries", *expires)] {
        if is_set && (request.expire_after_ms == 0 || request.preserve_expire_after) {
            return Err(Error::invalid(format!("{name} requires expire_after in the same call")));
        }
    }
    if *expires && !types.is_empty() {
        let detail = "the policy has both summary_types and expire_summaries; give only one";
        return Err(Error::invalid(detail));
    }
    types.iter().try_for_each(|name| check_name("a summary type", name))?;
    if request.locked && request.keep_for_ms == 0 {
        return Err(Error::invalid("locked requires keep_for in the same call"));
    }
    Ok(())
}

impl CommitGroup<'_> {
    pub(super) fn change_retention(
        &mut self,
        caller: &Caller,
        change: &RetentionChange,
    ) -> Result<Response, Error> {
        self.check_tenant(caller.tenant_id())?;
        Ok(match change {
            RetentionChange::SetPolicy(request, tags) => {
                let scope = PolicyScope::new(request.stream_id, &request.prefix);
                let old = self.staged_retention(caller.tenant_id()).policy(&scope);
                let new = old.changed_by(request, tags.delete_empty);
                let old_rule = self.summary_rule(caller.tenant_id(), &scope);
                let rule = Some(old_rule.clone().changed_by(request, &tags.summaries));
                let rule = rule.filter(|rule| *rule != old_rule);
                let is_only_layout = (old.pack_blocks || new.pack_blocks)
                    && Policy { pack_blocks: old.pack_blocks, ..new } == old;
                if !is_only_layout || rule.is_some() {
                    caller.check_removal(Operation::SetPolicy)?;
                }
                let shortens_retention = new.keep_for_ms < old.keep_for_ms;
                self.check_exemption(caller.tenant_id(), request)?;
                let streams = self.set_policy(caller, request, new, rule)?;
                let position = self.decided_position();
                Response::SetPolicy(SetPolicyResponse {
                    streams,
                    position,
                    expiring: 0,
                    shortens_retention,
                })
            }
            RetentionChange::PlaceHold(request) => {
                let created = self.place_hold(caller, request)?;
                let position = self.decided_position();
                Response::PlaceHold(PlaceHoldResponse { created, position })
            }
            RetentionChange::ReleaseHold(request) => {
                let released = self.release_hold(caller, &request.name)?;
                let position = self.decided_position();
                Response::ReleaseHold(ReleaseHoldResponse { released, position })
            }
        })
    }

    fn staged_retention(&mut self, tenant_id: u64) -> &mut StagedRetention {
        let applied = self.catalogue.tenant(tenant_id).map(|tenant| &tenant.retention);
        let new = || StagedRetention::new(applied.cloned().unwrap_or_default());
        self.staged.retention.entry(tenant_id).or_insert_with(new)
    }

    /// A tenant's rules, including this group's changes.
    pub(super) fn retention(&mut self, tenant_id: u64) -> Arc<Retention> {
        let position = self.decided_position();
        let staged = self.staged_retention(tenant_id);
        let mut merged = staged.applied.clone();
        for (name, hold) in &staged.holds {
            Arc::make_mut(&mut merged).set_hold(name.clone(), hold.clone(), position);
        }
        for (scope, policy) in &staged.policies {
            Arc::make_mut(&mut merged).set_policy(scope.clone(), *policy, position);
        }
        merged
    }

    /// An expiry period of 0 looks like an exemption, but lets a broader policy apply.
    fn check_exemption(&mut self, tenant_id: u64, request: &SetPolicyRequest) -> Result<(), Error> {
        if !request.is_merge || request.preserve_expire_after || request.expire_after_ms > 0 {
            return Ok(());
        }
        let broader = match request.stream_id {
            0 => request.prefix.strip_suffix(|_: char| true).map(str::to_string),
            id => self.catalogue.client_stream(tenant_id, id).ok().map(|s| s.identity.name.clone()),
        };
        let inherited =
            broader.and_then(|name| self.retention(tenant_id).expiry_of(u64::MAX, &name));
        inherited.map_or(Ok(()), |policy| {
            Err(Error::invalid(format!(
                "expire_after is 0, but a broader policy would still expire these events after {}; \
                 give a longer period to keep them, or set replace to inherit that one",
                format_period(policy.expire_after_ms)
            )))
        })
    }

    /// Returns the number of existing streams in the policy's scope. `rule` is set if it changes.
    fn set_policy(
        &mut self,
        caller: &Caller,
        request: &SetPolicyRequest,
        new: Policy,
        mut rule: Option<SummaryRule>,
    ) -> Result<u64, Error> {
        let stream_id = request.stream_id;
        let (tenant_id, scope) = (caller.tenant_id(), PolicyScope::new(stream_id, &request.prefix));
        let streams = self.count_streams(tenant_id, &scope)?;
        let old = self.staged_retention(tenant_id).policy(&scope);
        if old.locked && (!new.locked || new.keep_for_ms < old.keep_for_ms) {
            let detail = format!(
                "the policy is locked with a keep_for of {}; it can only be replaced by a locked \
                 policy with at least that period",
                format_period(old.keep_for_ms)
            );
            return Err(Error::new(ErrorCode::Retained, detail));
        }
        if new != old && old == Policy::default() {
            self.staged_retention(tenant_id).check_room()?;
        }
        if rule.is_some() {
            self.check_summary_rule(tenant_id, &scope)?;
        }
        if request.dry_run {
            return Ok(streams);
        }
        // A crash between the entries must leave more events protected, not fewer.
        if let Some(rule) = rule.take_if(|rule| !rule.types.is_empty()) {
            self.log_summary_rule(caller, scope.clone(), rule)?;
        }
        if new != old {
            self.log_policy(caller, scope.clone(), new, false)?;
        }
        if let Some(rule) = rule {
            self.log_summary_rule(caller, scope, rule)?;
        }
        Ok(streams)
    }

    /// The policy of the deleted stream that had this name, if it had its own and the tenant has
    /// room for it.
    pub(super) fn former_policy(
        &mut self,
        tenant_id: u64,
        name: &str,
    ) -> Result<Option<Policy>, Error> {
        let Some(tenant) = self.catalogue.tenant(tenant_id) else { return Ok(None) };
        let policy = match tenant.by_name(name).map(|stream| stream.identity.stream_id) {
            // This commit group has deleted it.
            Some(id) => tenant.retention.policies.get(&PolicyScope::new(id, "")).copied(),
            None => tenant.former_stream(name).map(|former| former.policy),
        };
        let Some(policy) = policy.filter(|p| *p != Policy::default()) else { return Ok(None) };
        self.staged_retention(tenant_id).check_room().map(|()| Some(policy))
    }

    pub(super) fn log_policy(
        &mut self,
        caller: &Caller,
        scope: PolicyScope,
        new: Policy,
        is_inherited: bool,
    ) -> Result<(), Error> {
        let (tenant_id, stream_id, prefix) =
            (caller.tenant_id(), scope.stream_id, scope.prefix.clone());
        let Policy { keep_for_ms, locked, expire_after_ms, whole_stream, pack_blocks, .. } = new;
        let mut fields = json!({
            "event": "policy_set",
            "scope": { "stream_id": stream_id, "prefix": prefix },
            "keep_for_ms": keep_for_ms,
            "locked": locked,
            "expire_after_ms": expire_after_ms,
            "whole_stream": whole_stream,
            "pack_blocks": pack_blocks,
        });
        for (name, is_set) in [("delete_empty", new.delete_empty), ("inherited", is_inherited)] {
            if is_set {
                fields[name] = true.into();
            }
        }
        let audit = encode_record(caller.requester(), fields)?;
        let record = kimberlite_proof::Policy {
            stream_id,
            prefix,
            keep_for_ms,
            locked,
            pack_blocks,
            expire_after_ms,
            whole_stream,
        };
        let kind = if new.delete_empty { LedgerEntry::DeletingPolicy } else { LedgerEntry::Policy };
        self.ledger(tenant_id, &[kind(record)])?;
        self.audit(tenant_id, &audit)?;
        let staged = self.staged_retention(tenant_id);
        let [is_added, is_removed] = [staged.policy(&scope), new].map(|p| p == Policy::default());
        staged.rules = staged.rules + u64::from(is_added) - u64::from(is_removed);
        staged.policies.insert(scope, new);
        Ok(())
    }

    fn check_stream(&self, tenant_id: u64, stream_id: u64) -> Result<(), Error> {
        self.catalogue.client_stream(tenant_id, stream_id)?;
        if self.is_deleted(stream_id) {
            Err(stream_not_found(tenant_id, stream_id))
        } else {
            Ok(())
        }
    }

    fn count_streams(&self, tenant_id: u64, scope: &PolicyScope) -> Result<u64, Error> {
        if self.catalogue.audit(tenant_id).is_ok_and(|s| s.identity.stream_id == scope.stream_id) {
            return Ok(1);
        }
        if scope.stream_id != 0 {
            return self.check_stream(tenant_id, scope.stream_id).map(|()| 1);
        }
        let Some(tenant) = self.catalogue.tenant(tenant_id) else { return Ok(0) };
        let names = tenant.names_from(&scope.prefix);
        Ok(names.take_while(|(name, _)| name.starts_with(&scope.prefix)).count() as u64)
    }

    /// Returns whether the hold is new.
    fn place_hold(&mut self, caller: &Caller, request: &PlaceHoldRequest) -> Result<bool, Error> {
        let PlaceHoldRequest { name, stream_id, subject } = request.clone();
        if stream_id != 0 {
            self.check_stream(caller.tenant_id(), stream_id)?;
        }
        let staged = self.staged_retention(caller.tenant_id());
        match staged.hold(&name) {
            Some(old) if old.stream_id == stream_id && old.subject == subject => return Ok(false),
            Some(_) => {
                return Err(Error::invalid(format!(
                    "the hold {name:?} exists with a different stream or subject; use another name"
                )));
            }
            None => staged.check_room()?,
        }
        let (placed_by, placed_ns) = (caller.principal().to_string(), self.timestamp_ns());
        self.log_hold(caller, name, Hold { stream_id, subject, placed_by, placed_ns }, true)?;
        Ok(true)
    }

    /// Returns whether the hold existed.
    fn release_hold(&mut self, caller: &Caller, name: &str) -> Result<bool, Error> {
        let hold = self.staged_retention(caller.tenant_id()).hold(name).cloned();
        let Some(hold) = hold else { return Ok(false) };
        self.log_hold(caller, name.to_string(), hold, false)?;
        Ok(true)
    }

    fn log_hold(
        &mut self,
        caller: &Caller,
        name: String,
        hold: Hold,
        is_placed: bool,
    ) -> Result<(), Error> {
        let tenant_id = caller.tenant_id();
        let fields = json!({
            "event": if is_placed { "hold_placed" } else { "hold_released" },
            "hold": name,
            "scope": { "stream_id": hold.stream_id, "subject": hold.subject },
        });
        // The record comes first, so that a crash cannot leave an unaudited change.
        self.audit(tenant_id, &encode_record(caller.requester(), fields)?)?;
        let hold = is_placed.then_some(hold);
        self.push_command(&Command::SetHold { tenant_id, name: name.clone(), hold: hold.clone() });
        let staged = self.staged_retention(tenant_id);
        staged.rules = if is_placed { staged.rules + 1 } else { staged.rules - 1 };
        staged.holds.insert(name, hold);
        Ok(())
    }

    /// Describes a hold of the tenant, or else an event's retention period that has not ended.
    pub(super) fn protection(&mut self, tenant_id: u64) -> Option<String> {
        let retention = self.retention(tenant_id);
        let time = self.retention_time(tenant_id, &retention);
        let longest = self.kept_longest(tenant_id, &retention, |at, ns| time.end_ns(at, ns));
        let with_gaps = |at, ns| time.end_ns(at, time.with_gaps_ns(ns));
        Some(if let Some(name) = retention.holds.keys().next() {
            format!("it has the legal hold {name:?}")
        } else if let Some((until_ns, stream_id)) = longest
            && until_ns > time.now_ns
        {
            let until = format_utc(until_ns);
            format!("a retention policy keeps events of stream {stream_id} until {until}")
        } else if let Some(suspension) = time.suspension
            && let Some((until_ns, _)) = self.kept_longest(tenant_id, &retention, with_gaps)
            && until_ns > time.now_ns
        {
            suspension.to_string()
        } else {
            return None;
        })
    }

    /// RETAINED if the tenant has a [protection](Self::protection).
    pub(super) fn check_deletable(&mut self, tenant_id: u64) -> Result<(), Error> {
        let Some(reason) = self.protection(tenant_id) else { return Ok(()) };
        let advice = if !self.retention(tenant_id).holds.is_empty() {
            ". Release all holds listed in _holds first"
        } else {
            ""
        };
        let detail = format!("tenant {tenant_id} was not deleted: {reason}{advice}");
        Err(Error::new(ErrorCode::Retained, detail))
    }

    /// The end of the last retention period of any event, and that event's stream.
    fn kept_longest(
        &self,
        tenant_id: u64,
        retention: &Retention,
        end_ns: impl Fn(u64, u64) -> u64,
    ) -> Option<(u64, u64)> {
        if retention.policies.is_empty() {
            return None;
        }
        let existing = self.catalogue.tenant(tenant_id).into_iter().flat_map(|t| t.names_from(""));
        let existing = existing
            .map(|(name, s)| (name, s.identity.stream_id, s.head().0, s.last_timestamp_ns()));
        let created = self
            .staged
            .names
            .iter()
            .filter(|((tenant, name), _)| *tenant == tenant_id && !name.starts_with('_'));
        let created = created.map(|((_, name), stream)| (name, stream.stream_id, 0, 0));
        let ends = existing.chain(created).filter_map(|(name, stream_id, count, last_ns)| {
            let newest_ns = match self.staged.streams.get(&stream_id) {
                Some(staged) if staged.next_offset > count => self.timestamp_ns(),
                _ => (count > 0).then_some(last_ns)?,
            };
            let period_ns = retention.keep_for_ns(stream_id, name);
            (period_ns > 0).then(|| (end_ns(newest_ns, period_ns), stream_id))
        });
        ends.max()
    }
}

fn format_period(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    if ms.is_multiple_of(DAY_MS) { format!("{} d", ms / DAY_MS) } else { format!("{ms} ms") }
}
