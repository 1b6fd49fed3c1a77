//! A tenant's legal holds and retention policies.

use std::collections::BTreeMap;

use kimberlite_wire::SetPolicyRequest;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::fields::fields;
use super::stream_names::{AUDIT_STREAM, fold};
use super::summaries::{SummaryRule, add_types};
use crate::clock::ORDINARY_GAP_NS;

pub(crate) const NANOS_PER_MILLI: u64 = 1_000_000;
pub(crate) const DAY_NS: u64 = 86_400_000 * NANOS_PER_MILLI;

/// Protects the events that match both its stream and its subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    /// 0 for every stream.
    pub(crate) stream_id: u64,
    /// Empty for every event.
    pub(crate) subject: String,
    pub(crate) placed_by: String,
    pub(crate) placed_ns: u64,
}

/// The streams to which a policy applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PolicyScope {
    /// 0 for all streams with the prefix.
    pub(crate) stream_id: u64,
    /// Case-folded; empty for the whole tenant.
    pub(crate) prefix: String,
}

impl PolicyScope {
    pub(crate) fn new(stream_id: u64, prefix: &str) -> PolicyScope {
        PolicyScope { stream_id, prefix: fold(prefix) }
    }
}

/// The settings of one scope. The default is the same as no policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) keep_for_ms: u64,
    pub(crate) locked: bool,
    pub(crate) expire_after_ms: u64,
    pub(crate) whole_stream: bool,
    pub(crate) pack_blocks: bool,
    pub(crate) delete_empty: bool,
}

impl Policy {
    pub(crate) fn changed_by(mut self, request: &SetPolicyRequest, delete_empty: bool) -> Policy {
        if !request.preserve_keep_for {
            (self.keep_for_ms, self.locked) = (request.keep_for_ms, request.locked);
        }
        if !request.preserve_expire_after {
            self.expire_after_ms = request.expire_after_ms;
            let keeps_flags = request.is_merge && request.expire_after_ms > 0;
            self.whole_stream = request.whole_stream || (keeps_flags && self.whole_stream);
            self.delete_empty = delete_empty || (keeps_flags && self.delete_empty);
        }
        if !request.preserve_pack_blocks {
            self.pack_blocks = request.pack_blocks;
        }
        self
    }
}

/// Why expiry waits for an explicit call, whatever the clock shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExpiryPause {
    Restored,
    /// An earlier release's checkpoint has the same flag for a restore and a gap.
    Inherited,
}

/// The rules that protect a tenant's events from removal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    pub(crate) holds: BTreeMap<String, Hold>,
    pub(crate) policies: BTreeMap<PolicyScope, Policy>,
    /// The policies' settings for summaries. The ledger omits them, because they only keep events.
    pub(crate) summary_rules: BTreeMap<PolicyScope, SummaryRule>,
    /// By folded name: the rules that deleted streams leave to the next streams with their names.
    pub(crate) former_summary_rules: BTreeMap<String, SummaryRule>,
    /// The position of the last change; 0 if there was none.
    pub(crate) changed_at: u64,
    pub(super) pause: Option<ExpiryPause>,
    /// The log's time before the first unconfirmed gap during which the tenant had periods.
    pub(super) trusted_ns: Option<u64>,
    /// When each scope's policy last changed, for at least a day. This includes removed policies,
    /// which can expose a stream to a shorter period.
    changed_ns: BTreeMap<PolicyScope, u64>,
}

impl Retention {
    /// Places a hold or, with `None`, releases it.
    pub(crate) fn set_hold(&mut self, name: String, hold: Option<Hold>, position: u64) {
        match hold {
            Some(hold) => self.holds.insert(name, hold),
            None => self.holds.remove(&name),
        };
        self.changed_at = position;
    }

    pub(crate) fn set_policy(&mut self, scope: PolicyScope, policy: Policy, position: u64) {
        match policy == Policy::default() {
            true => self.policies.remove(&scope),
            false => self.policies.insert(scope, policy),
        };
        self.changed_at = position;
    }

    pub(crate) fn set_summary_rule(
        &mut self,
        scope: PolicyScope,
        rule: SummaryRule,
        position: u64,
    ) {
        match rule == SummaryRule::default() {
            true => self.summary_rules.remove(&scope),
            false => self.summary_rules.insert(scope, rule),
        };
        self.changed_at = position;
    }

    /// The types that any of a stream's policies names. Summaries expire only if the policy with
    /// the stream's period says so, and no more specific one names a type.
    pub(crate) fn summary_rule_of(&self, stream_id: u64, name: &str) -> SummaryRule {
        let mut combined = SummaryRule::default();
        if self.summary_rules.is_empty() {
            return combined;
        }
        let folded = fold(name);
        let prefixes = (0..=folded.len()).rev().filter_map(|end| folded.get(..end));
        let own = std::iter::once(PolicyScope::new(stream_id, ""));
        let mut has_period = false;
        for scope in own.chain(prefixes.map(|prefix| PolicyScope::new(0, prefix))) {
            if let Some(rule) = self.summary_rules.get(&scope) {
                if rule.expires && !has_period && combined.types.is_empty() {
                    return rule.clone();
                }
                add_types(&mut combined.types, &rule.types);
            }
            has_period |= self.policies.get(&scope).is_some_and(|it| it.expire_after_ms > 0);
        }
        combined
    }

    /// Moves the rule of a deleted stream to its name.
    pub(super) fn leave_summary_rule(&mut self, stream_id: u64, name: &str) {
        match self.summary_rules.remove(&PolicyScope::new(stream_id, "")) {
            Some(rule) => self.former_summary_rules.insert(fold(name), rule),
            None => self.former_summary_rules.remove(&fold(name)),
        };
    }

    pub(super) fn has_summary_rules(&self) -> bool {
        !self.summary_rules.is_empty() || !self.former_summary_rules.is_empty()
    }

    pub(super) fn put_summary_rules(&self, out: &mut Vec<u8>) {
        (self.summary_rules.len() as u64).put(out);
        for (scope, rule) in &self.summary_rules {
            scope.put(out);
            rule.put(out);
        }
        (self.former_summary_rules.len() as u64).put(out);
        for (name, rule) in &self.former_summary_rules {
            name.put(out);
            rule.put(out);
        }
    }

    pub(super) fn take_summary_rules(
        &mut self,
        reader: &mut Reader<'_>,
    ) -> Result<(), DecodeError> {
        for _ in 0..u64::take(reader)? {
            self.summary_rules.insert(Field::take(reader)?, Field::take(reader)?);
        }
        for _ in 0..u64::take(reader)? {
            self.former_summary_rules.insert(Field::take(reader)?, Field::take(reader)?);
        }
        Ok(())
    }

    /// The policy that names a stream by its id.
    pub(crate) fn own_policy(&self, stream_id: u64) -> Option<Policy> {
        self.policies.get(&PolicyScope::new(stream_id, "")).copied()
    }

    /// The policies that apply to a stream, the most specific first.
    pub(crate) fn policies_of(&self, stream_id: u64, name: &str) -> Vec<Policy> {
        matching(&self.policies, stream_id, name)
    }

    pub(crate) fn has_periods(&self) -> bool {
        self.policies.values().any(|policy| policy.keep_for_ms > 0 || policy.expire_after_ms > 0)
    }

    /// The most specific policy with an expiry period. Only its own applies to `_audit`.
    pub(crate) fn expiry_of(&self, stream_id: u64, name: &str) -> Option<Policy> {
        let expires = |policy: &Policy| policy.expire_after_ms > 0;
        match name {
            AUDIT_STREAM => self.own_policy(stream_id).filter(expires),
            _ => self.policies_of(stream_id, name).into_iter().find(expires),
        }
    }

    pub(super) fn note_change(&mut self, scope: PolicyScope, now_ns: u64) {
        // Pruning at powers of two keeps a series of changes linear. The margin keeps a wrong
        // clock from ending another change's waiting day.
        if self.changed_ns.len().is_power_of_two() {
            let trusted_ns = self.trusted_ns.unwrap_or(now_ns);
            let oldest_ns = trusted_ns.saturating_sub(ORDINARY_GAP_NS + DAY_NS);
            self.changed_ns.retain(|_, then_ns| *then_ns >= oldest_ns);
        }
        self.changed_ns.insert(scope, now_ns);
    }

    /// When a stream's policies last changed, if that was recent.
    pub(crate) fn last_change_ns(&self, stream_id: u64, name: &str) -> Option<u64> {
        matching(&self.changed_ns, stream_id, name).into_iter().max()
    }

    /// Encodes what the [`Field`] encoding omits, for a checkpoint section of its own.
    pub(super) fn put_expiry(&self, out: &mut Vec<u8>) {
        self.pause.is_some().put(out);
        for policy in self.policies.values() {
            policy.expire_after_ms.put(out);
            policy.whole_stream.put(out);
            policy.pack_blocks.put(out);
        }
        (self.changed_ns.len() as u64).put(out);
        for (scope, then_ns) in &self.changed_ns {
            scope.stream_id.put(out);
            scope.prefix.put(out);
            then_ns.put(out);
        }
    }

    pub(super) fn take_expiry(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.pause = bool::take(reader)?.then_some(ExpiryPause::Inherited);
        for policy in self.policies.values_mut() {
            policy.expire_after_ms = u64::take(reader)?;
            policy.whole_stream = bool::take(reader)?;
            policy.pack_blocks = bool::take(reader)?;
        }
        for _ in 0..u64::take(reader)? {
            let scope =
                PolicyScope { stream_id: u64::take(reader)?, prefix: String::take(reader)? };
            self.changed_ns.insert(scope, u64::take(reader)?);
        }
        Ok(())
    }

    /// How long a stream's events must be kept after their commit. The longest period applies, so
    /// that a more specific policy cannot defeat a lock.
    pub(crate) fn keep_for_ns(&self, stream_id: u64, name: &str) -> u64 {
        let periods = self.policies_of(stream_id, name).into_iter().map(|p| p.keep_for_ms);
        periods.max().unwrap_or(0).saturating_mul(NANOS_PER_MILLI)
    }
}

/// The values of the scopes that contain a stream, the most specific first.
fn matching<T: Copy>(scopes: &BTreeMap<PolicyScope, T>, stream_id: u64, name: &str) -> Vec<T> {
    if scopes.is_empty() {
        return Vec::new();
    }
    let own = scopes.get(&PolicyScope::new(stream_id, ""));
    let (mut found, mut scope) = (Vec::from_iter(own.copied()), PolicyScope::new(0, name));
    loop {
        found.extend(scopes.get(&scope));
        if scope.prefix.pop().is_none() {
            return found;
        }
    }
}

fields!(PolicyScope: stream_id, prefix);

impl Field for Hold {
    fn put(&self, out: &mut Vec<u8>) {
        self.stream_id.put(out);
        self.subject.put(out);
        self.placed_by.put(out);
        self.placed_ns.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Hold, DecodeError> {
        Ok(Hold {
            stream_id: u64::take(reader)?,
            subject: String::take(reader)?,
            placed_by: String::take(reader)?,
            placed_ns: u64::take(reader)?,
        })
    }
}

impl Field for Retention {
    fn put(&self, out: &mut Vec<u8>) {
        self.changed_at.put(out);
        (self.holds.len() as u64).put(out);
        for (name, hold) in &self.holds {
            name.put(out);
            hold.put(out);
        }
        (self.policies.len() as u64).put(out);
        for (scope, policy) in &self.policies {
            scope.stream_id.put(out);
            scope.prefix.put(out);
            policy.keep_for_ms.put(out);
            policy.locked.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Retention, DecodeError> {
        let mut retention = Retention { changed_at: u64::take(reader)?, ..Retention::default() };
        for _ in 0..u64::take(reader)? {
            retention.holds.insert(String::take(reader)?, Hold::take(reader)?);
        }
        for _ in 0..u64::take(reader)? {
            retention.policies.insert(
                PolicyScope { stream_id: u64::take(reader)?, prefix: String::take(reader)? },
                Policy {
                    keep_for_ms: u64::take(reader)?,
                    locked: bool::take(reader)?,
                    ..Policy::default()
                },
            );
        }
        Ok(retention)
    }
}
