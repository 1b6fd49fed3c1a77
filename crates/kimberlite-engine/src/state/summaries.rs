//! The summary types that keep a stream's histories from expiring in part. Commands register them
//! with a stream, and policies name them for a scope.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{SetPolicyRequest, limit};

use super::fields::fields;

/// The event types that contain a whole state. The lists of a stream ascend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct SummaryTypes {
    /// Those of aggregates that load one subject.
    pub(crate) of_subject: Vec<String>,
    /// Those of aggregates that load the whole stream.
    pub(crate) of_stream: Vec<String>,
}

impl SummaryTypes {
    /// Protects every event, because it names only a type that no stored event can have.
    pub(crate) fn unknown() -> SummaryTypes {
        SummaryTypes { of_subject: Vec::new(), of_stream: vec![REMOVAL.to_string()] }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.of_subject.is_empty() && self.of_stream.is_empty()
    }

    /// Whether [`SummaryTypes::add`] would change nothing.
    pub(crate) fn includes(&self, other: &SummaryTypes) -> bool {
        has_all(&self.of_subject, &other.of_subject) && has_all(&self.of_stream, &other.of_stream)
    }

    pub(crate) fn add(&mut self, other: &SummaryTypes) {
        add_types(&mut self.of_subject, &other.of_subject);
        add_types(&mut self.of_stream, &other.of_stream);
    }

    /// The types that protect a stream with these registered ones under a policy's rule.
    pub(crate) fn under(mut self, rule: &SummaryRule) -> SummaryTypes {
        if rule.expires {
            return SummaryTypes::default();
        }
        // Histories belong to subjects unless the stream's commands have shown otherwise.
        if self.of_stream.is_empty() || !self.of_subject.is_empty() {
            add_types(&mut self.of_subject, &rule.types);
        } else {
            add_types(&mut self.of_stream, &rule.types);
        }
        self
    }
}

fn is_full(types: &[String]) -> bool {
    types.len() as u64 >= limit::FILTER_VALUES
}

fn has_all(types: &[String], wanted: &[String]) -> bool {
    is_full(types) || wanted.iter().all(|name| types.binary_search(name).is_ok())
}

/// A full list takes no more types. Expiry then keeps more events, never fewer.
pub(crate) fn add_types(types: &mut Vec<String>, more: &[String]) {
    for name in more {
        if let Err(at) = types.binary_search(name)
            && !is_full(types)
        {
            types.insert(at, name.clone());
        }
    }
}

/// What a policy says about summaries. The default says nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SummaryRule {
    /// Ascending. Empty if `expires` is set.
    pub(crate) types: Vec<String>,
    /// Whether the policy's period applies to summaries and to the events after them.
    pub(crate) expires: bool,
}

impl SummaryRule {
    /// `given` has the request's own settings, either of which replaces the other.
    pub(crate) fn changed_by(mut self, request: &SetPolicyRequest, given: &SummaryRule) -> Self {
        if *given != SummaryRule::default() {
            return given.clone();
        }
        if !request.preserve_expire_after {
            self.expires &= request.is_merge && request.expire_after_ms > 0;
            if !request.is_merge {
                self.types.clear();
            }
        }
        self
    }
}

#[derive(Debug)]
struct Registration {
    /// The position of the last addition.
    position: u64,
    types: Arc<SummaryTypes>,
}

/// The types that commands have registered with existing streams.
#[derive(Debug, Default)]
pub(crate) struct RegisteredSummaries {
    by_stream: BTreeMap<u64, Registration>,
    /// A program with a stream for each aggregate registers the same types very often.
    distinct: HashSet<Arc<SummaryTypes>>,
}

impl RegisteredSummaries {
    pub(crate) fn of(&self, stream_id: u64) -> Option<&SummaryTypes> {
        self.by_stream.get(&stream_id).map(|it| &*it.types)
    }

    /// The position at which a stream has last gained a type; 0 if it has none.
    pub(crate) fn changed_at(&self, stream_id: u64) -> u64 {
        self.by_stream.get(&stream_id).map_or(0, |it| it.position)
    }

    pub(super) fn add(&mut self, stream_id: u64, more: &SummaryTypes, position: u64) {
        let mut all = self.of(stream_id).cloned().unwrap_or_default();
        all.add(more);
        self.remove(stream_id);
        let types = self.distinct.get(&all).cloned().unwrap_or_else(|| Arc::new(all));
        self.distinct.insert(types.clone());
        self.by_stream.insert(stream_id, Registration { position, types });
    }

    pub(super) fn remove(&mut self, stream_id: u64) {
        // The last stream with these types shares them only with `distinct`.
        if let Some(removed) = self.by_stream.remove(&stream_id)
            && Arc::strong_count(&removed.types) == 2
        {
            self.distinct.remove(&removed.types);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_stream.is_empty()
    }
}

fields!(SummaryTypes: of_subject, of_stream);
fields!(SummaryRule: types, expires);

impl Field for RegisteredSummaries {
    fn put(&self, out: &mut Vec<u8>) {
        (self.by_stream.len() as u64).put(out);
        for (stream_id, registration) in &self.by_stream {
            stream_id.put(out);
            registration.position.put(out);
            registration.types.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<RegisteredSummaries, DecodeError> {
        let mut all = RegisteredSummaries::default();
        for _ in 0..u64::take(reader)? {
            let stream_id = u64::take(reader)?;
            let position = u64::take(reader)?;
            all.add(stream_id, &SummaryTypes::take(reader)?, position);
        }
        Ok(all)
    }
}
