//! Sequences changes to append rules, and checks events against them.
//!
//! The thread that receives an append parses its events, which keeps that work off the committer.
//! Only the committer rejects them, because a rule may change meanwhile, and because the retry of
//! an append from before a rule must get its original result.

use kimberlite_wire::{
    Attribute, Error, ErrorReason, EventBatch, Response, SetAppendRuleResponse, limit,
};
use serde_json::json;
use serde_json::value::RawValue;

use super::sequencer::CommitGroup;
use crate::audit::records::encode_record;
use crate::caller::Caller;
use crate::queue::StreamEvents;
use crate::state::{AppendRule, AppliedState, Command, Requirements, stream_names};

/// The current requirements of a stream, if the batch meets them; otherwise none.
pub(super) fn verify(
    applied: &AppliedState,
    tenant_id: u64,
    stream_id: u64,
    batch: &EventBatch,
) -> Requirements {
    let mut required = Requirements::default();
    let catalogue = applied.catalogue();
    let rules = catalogue.append_rules(tenant_id);
    if !rules.is_empty()
        && let Some(stream) = catalogue.stream(stream_id)
    {
        let own =
            rules.iter().filter(|it| stream_names::matches(&it.streams, &stream.identity.name));
        required = own.fold(required, |all, rule| all.union(rule.requires));
    }
    drop(catalogue);
    if first_violation(required, [batch]).is_none() { required } else { Requirements::default() }
}

/// The index of the first event that lacks something, and what it lacks.
fn first_violation<'a>(
    required: Requirements,
    batches: impl IntoIterator<Item = &'a EventBatch>,
) -> Option<(u64, Violation)> {
    if required.is_empty() {
        return None;
    }
    let mut index = 0;
    for batch in batches {
        let mut subjects = batch.attributes().column(Attribute::Subject).into_iter().flatten();
        for data in batch.iter() {
            if required.subject && subjects.next().is_none_or(<[u8]>::is_empty) {
                return Some((index, Violation::NoSubject));
            }
            if required.json && serde_json::from_slice::<&RawValue>(data).is_err() {
                return Some((index, Violation::InvalidJson));
            }
            index += 1;
        }
    }
    None
}

#[derive(Clone, Copy)]
enum Violation {
    NoSubject,
    InvalidJson,
}

impl Violation {
    /// The parser's message is omitted, because it can quote the data.
    fn error(self, index: u64, stream: &str, rule: &AppendRule) -> Error {
        let (problem, option) = match self {
            Violation::NoSubject => ("has no subject", "require_subject"),
            Violation::InvalidJson => ("is not valid JSON", "require_json"),
        };
        let detail = format!(
            "the append to stream {stream:?} was rejected: its event {index} {problem}, but the \
             append rule for {:?} has {option}",
            rule.streams
        );
        Error::invalid(detail).with_reason(ErrorReason::RuleViolated).with_value(index)
    }
}

impl CommitGroup<'_> {
    pub(super) fn set_append_rule(
        &mut self,
        caller: &Caller,
        rule: &AppendRule,
    ) -> Result<Response, Error> {
        let tenant_id = caller.tenant_id();
        self.check_tenant(tenant_id)?;
        let rules = self.catalogue.append_rules(tenant_id);
        self.check_pattern_spelling(tenant_id, &rule.streams, rules.iter().map(|it| &it.streams))?;
        let old = rules.iter().find(|old| old.has_scope_of(rule)).map(|old| old.requires);
        let changed = old.unwrap_or_default() != rule.requires;
        if changed {
            if old.is_none() {
                self.check_new_rule(tenant_id, rule, rules.len() as u64)?;
            }
            let fields = json!({
                "event": "append_rule_set",
                "rule": rule.streams,
                "require_json": rule.requires.json,
                "require_subject": rule.requires.subject,
            });
            // The record comes first, so that a crash cannot leave an unaudited change.
            self.audit(tenant_id, &encode_record(caller.requester(), fields)?)?;
            let rule = AppendRule { created_ns: self.timestamp_ns(), ..rule.clone() };
            self.push_command(&Command::SetAppendRule { tenant_id, rule });
            // Later operations must find the rule in the applied state.
            self.is_ended = true;
        }
        let position = self.decided_position();
        Ok(Response::SetAppendRule(SetAppendRuleResponse { position, changed }))
    }

    fn check_new_rule(&self, tenant_id: u64, rule: &AppendRule, count: u64) -> Result<(), Error> {
        let most = limit::APPEND_RULES_PER_TENANT;
        if count >= most {
            Err(Error::limit("the number of the tenant's append rules", count + 1, most))
        } else {
            self.check_pattern_exists(tenant_id, &rule.streams)
        }
    }

    /// Rejects a write if one of its events violates a rule of its stream.
    #[inline]
    pub(super) fn check_rules(
        &self,
        tenant_id: u64,
        appends: &[StreamEvents],
    ) -> Result<(), Error> {
        let rules = self.catalogue.append_rules(tenant_id);
        if rules.is_empty() {
            return Ok(());
        }
        for append in appends {
            let name = self.stream_name(append.stream_id);
            let mut verified = append.verified;
            for rule in rules.iter().filter(|rule| stream_names::matches(&rule.streams, name)) {
                let unverified = rule.requires.without(verified);
                if let Some((index, violation)) =
                    first_violation(unverified, append.events.batches())
                {
                    return Err(violation.error(index, name, rule));
                }
                verified = verified.union(unverified);
            }
        }
        Ok(())
    }

    /// The name of a stream that exists, or that this group creates.
    pub(super) fn stream_name(&self, stream_id: u64) -> &str {
        let staged = || {
            let mut names = self.staged.names.values();
            names.find(|staged| staged.stream_id == stream_id).map(|staged| &staged.name)
        };
        let applied = self.catalogue.stream(stream_id).map(|stream| &stream.identity.name);
        applied.or_else(staged).map_or("", String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_log::StateMachine;
    use kimberlite_wire::ErrorCode;

    use super::*;
    use crate::commit::tests::{TestLog, append, caller, codes, create_stream};
    use crate::queue::WriteOperation;

    fn require_json() -> WriteOperation {
        let requires = Requirements { json: true, subject: false };
        let rule = AppendRule { streams: "*".into(), requires, ..AppendRule::default() };
        WriteOperation::SetAppendRule { caller: caller(), rule: Box::new(rule) }
    }

    /// The committer checks events that were queued before their rule or their stream existed.
    #[test]
    fn unverified_events_are_checked() {
        let mut log = TestLog::new();
        log.commit(vec![require_json()]);
        let results = log.commit(vec![create_stream(), append(0, 0)]);
        assert_eq!(codes(&results), [ErrorCode::Ok, ErrorCode::InvalidArgument]);
    }

    #[test]
    fn rules_survive_checkpoints() {
        let (mut log, mut restored) = (TestLog::new(), TestLog::new().machine);
        assert_eq!(codes(&log.commit(vec![require_json()])), [ErrorCode::Ok]);
        restored.restore(&log.machine.encode(1)).unwrap();
        let (original, catalogue) = (log.machine.applied.catalogue(), restored.applied.catalogue());
        assert_eq!(catalogue.append_rules(1).len(), 1);
        assert_eq!(catalogue.append_rules(1), original.append_rules(1));
    }
}
