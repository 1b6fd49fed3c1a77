//! A tenant's legal holds and retention policies.

use std::collections::BTreeMap;

use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::stream_names::fold;

const NANOS_PER_MILLI: u64 = 1_000_000;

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
}

/// The rules that protect a tenant's events from removal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    pub(crate) holds: BTreeMap<String, Hold>,
    pub(crate) policies: BTreeMap<PolicyScope, Policy>,
    /// The position of the last change; 0 if there was none.
    pub(crate) changed_at: u64,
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

    /// The policies that apply to a stream, the most specific first.
    pub(crate) fn policies_of(&self, stream_id: u64, name: &str) -> Vec<Policy> {
        let own = self.policies.get(&PolicyScope::new(stream_id, ""));
        let (mut found, mut scope) = (Vec::from_iter(own.copied()), PolicyScope::new(0, name));
        loop {
            found.extend(self.policies.get(&scope));
            if scope.prefix.pop().is_none() {
                return found;
            }
        }
    }

    /// How long a stream's events must be kept after their commit. The longest period applies, so
    /// that a more specific policy cannot defeat a lock.
    pub(crate) fn keep_for_ns(&self, stream_id: u64, name: &str) -> u64 {
        let periods = self.policies_of(stream_id, name).into_iter().map(|p| p.keep_for_ms);
        periods.max().unwrap_or(0).saturating_mul(NANOS_PER_MILLI)
    }
}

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
                Policy { keep_for_ms: u64::take(reader)?, locked: bool::take(reader)? },
            );
        }
        Ok(retention)
    }
}
