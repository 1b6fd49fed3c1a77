//! Sequences the summary types that commands register, and those that policies name.

use kimberlite_wire::{Error, limit};
use serde_json::json;

use super::sequencer::CommitGroup;
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::state::{Command, PolicyScope, SummaryRule, SummaryTypes, stream_names};
use crate::sync::Ordering;

const FEATURE: &str = "a policy with summary_types or expire_summaries";

impl CommitGroup<'_> {
    /// Logs the types before the command's events, in the same group. While a member runs an
    /// earlier release, the command commits without them.
    pub(super) fn register_summaries(&mut self, tenant_id: u64, new: &[(u64, SummaryTypes)]) {
        for (stream_id, types) in new {
            let staged = self.staged.summaries.get(stream_id);
            let mut known = staged.into_iter().chain(self.catalogue.summaries.of(*stream_id));
            // Without space, the command fails too.
            if known.any(|known| known.includes(types)) || self.check_space().is_err() {
                continue;
            }
            let required = self.require_format_6("the protection of summaries");
            let has_skipped = &self.applied.has_skipped_summaries;
            let has_warned = has_skipped.swap(required.is_err(), Ordering::Relaxed);
            if let Err(error) = required {
                if !has_warned {
                    tracing::warn!(
                        tenant = tenant_id,
                        stream = *stream_id,
                        %error,
                        "commands commit without registering their summary types; place a hold on \
                         each expiring stream that has summaries, until a policy names the types"
                    );
                }
                continue;
            }
            self.staged.summaries.entry(*stream_id).or_default().add(types);
            let stream_id = *stream_id;
            let types = types.clone();
            self.push_command(&Command::RegisterSummaries { tenant_id, stream_id, types });
        }
    }

    /// A change of a rule ends its group, so the applied rules are current.
    pub(super) fn summary_rule(&self, tenant_id: u64, scope: &PolicyScope) -> SummaryRule {
        let tenant = self.catalogue.tenant(tenant_id);
        tenant.and_then(|it| it.retention.summary_rules.get(scope)).cloned().unwrap_or_default()
    }

    /// Fails unless a scope's rule can be changed.
    pub(super) fn check_summary_rule(
        &self,
        tenant_id: u64,
        scope: &PolicyScope,
    ) -> Result<(), Error> {
        if !self.catalogue.has_format_6 {
            self.applied.check_format_6(FEATURE)?;
        }
        let Some(tenant) = self.catalogue.tenant(tenant_id) else { return Ok(()) };
        let rules = &tenant.retention.summary_rules;
        let count = rules.len() as u64 + u64::from(!rules.contains_key(scope));
        if count > limit::RETENTION_RULES {
            let what = "the number of the tenant's policies with settings for summaries";
            return Err(Error::limit(what, count, limit::RETENTION_RULES));
        }
        Ok(())
    }

    pub(super) fn log_summary_rule(
        &mut self,
        caller: &Caller,
        scope: PolicyScope,
        rule: SummaryRule,
    ) -> Result<(), Error> {
        let tenant_id = caller.tenant_id();
        let fields = json!({
            "event": "summary_policy_set",
            "scope": { "stream_id": scope.stream_id, "prefix": scope.prefix },
            "summary_types": rule.types,
            "expire_summaries": rule.expires,
        });
        let audit = encode_record(caller.requester(), fields)?;
        self.require_format_6(FEATURE)?;
        // The record comes first, so that a crash cannot leave an unaudited change.
        self.audit(tenant_id, &audit)?;
        self.push_command(&Command::SetSummaryRule { tenant_id, scope, rule });
        self.is_ended = true;
        Ok(())
    }

    /// The rule of the deleted stream that had this name, if it had its own.
    pub(super) fn former_summary_rule(&self, tenant_id: u64, name: &str) -> Option<SummaryRule> {
        let tenant = self.catalogue.tenant(tenant_id)?;
        let retention = &tenant.retention;
        let rule = match tenant.by_name(name) {
            // This commit group has deleted it.
            Some(stream) => {
                retention.summary_rules.get(&PolicyScope::new(stream.identity.stream_id, ""))
            }
            None => retention.former_summary_rules.get(&stream_names::fold(name)),
        };
        rule.cloned()
    }
}
