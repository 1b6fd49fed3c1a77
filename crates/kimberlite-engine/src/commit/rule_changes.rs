//! Decides whether the holds and policies that were set during a removal's search cover its batch.

use std::collections::HashSet;

use kimberlite_proof::LedgerEntry;

use crate::queue::{BatchContents, RemovalBatch};
use crate::state::{Catalogue, Hold, Retention, RetentionTime, Stream};

/// The difference between the rules that a batch's search followed and the current ones.
pub(super) struct RuleChanges<'a> {
    batch: &'a RemovalBatch,
    current: &'a Retention,
    time: &'a RetentionTime,
    new_holds: Vec<&'a Hold>,
    /// The streams in which a new hold covers an event of the batch; 0 stands for any of them.
    held_streams: HashSet<u64>,
}

impl<'a> RuleChanges<'a> {
    pub(super) fn new(
        batch: &'a RemovalBatch,
        current: &'a Retention,
        time: &'a RetentionTime,
    ) -> RuleChanges<'a> {
        let is_new = |(name, hold): &(&String, &Hold)| batch.rules.holds.get(*name) != Some(*hold);
        let new_holds = Vec::from_iter(current.holds.iter().filter(is_new).map(|(_, hold)| hold));
        let covers = |hold: &&&Hold| {
            let has_subject = |contents: &BatchContents| {
                contents.has_subject(hold.stream_id, hold.subject.as_bytes())
            };
            hold.subject.is_empty() || batch.contents.as_ref().is_none_or(has_subject)
        };
        let held_streams = new_holds.iter().filter(covers).map(|hold| hold.stream_id).collect();
        RuleChanges { batch, current, time, new_holds, held_streams }
    }

    /// Whether a change covers any record. Without the batch's contents, that includes every change
    /// that may cover one.
    pub(super) fn cover_batch(&self, catalogue: &Catalogue, tenant_id: u64) -> bool {
        if self.new_holds.is_empty()
            && self.batch.rules.policies == self.current.policies
            && self.batch.rules.summary_rules == self.current.summary_rules
        {
            return false;
        }
        let in_stream = |stream_id, covers: fn(&Self, &Stream) -> bool| {
            catalogue.stream(stream_id).is_none_or(|stream| covers(self, stream))
        };
        self.batch.records.iter().any(|record| match record {
            LedgerEntry::Erase(erase) if erase.is_closing() || erase.is_of_requests(tenant_id) => {
                false
            }
            LedgerEntry::Erase(erase) => in_stream(erase.stream_id, Self::cover_erasure),
            LedgerEntry::Expire(expire) => in_stream(expire.stream_id, Self::cover_expiry),
            LedgerEntry::ExpireRanges(expiry) => in_stream(expiry.stream_id, Self::cover_expiry),
            LedgerEntry::Delete(deletion) => in_stream(deletion.stream_id, Self::cover_deletion),
            _ => true,
        })
    }

    fn cover_erasure(&self, stream: &Stream) -> bool {
        let (stream_id, name) = (stream.identity.stream_id, &stream.identity.name);
        let period_ns = self.current.keep_for_ns(stream_id, name);
        let has_young_events = |contents: &BatchContents| {
            contents.has_events_from(stream_id, self.time.kept_from_ns(period_ns))
        };
        let is_kept = period_ns > self.batch.rules.keep_for_ns(stream_id, name)
            && self.batch.contents.as_ref().is_none_or(has_young_events);
        is_kept || self.hold_events(stream)
    }

    fn cover_expiry(&self, stream: &Stream) -> bool {
        // Any hold keeps the whole audit trail.
        let holds_trail = stream.is_audit() && !self.new_holds.is_empty();
        holds_trail || self.hold_events(stream) || self.change_policies(stream)
    }

    /// A hold that names a stream keeps it even without events.
    fn cover_deletion(&self, stream: &Stream) -> bool {
        let keeps_stream = |hold: &&Hold| match hold.stream_id {
            0 => hold.subject.is_empty(),
            stream_id => stream_id == stream.identity.stream_id,
        };
        self.new_holds.iter().any(keeps_stream) || self.change_policies(stream)
    }

    fn hold_events(&self, stream: &Stream) -> bool {
        self.held_streams.contains(&0) || self.held_streams.contains(&stream.identity.stream_id)
    }

    fn change_policies(&self, stream: &Stream) -> bool {
        let (stream_id, name) = (stream.identity.stream_id, &stream.identity.name);
        let before = &self.batch.rules;
        // The same settings mean something else in the stream's own policy than in a broader one.
        before.own_policy(stream_id) != self.current.own_policy(stream_id)
            || before.policies_of(stream_id, name) != self.current.policies_of(stream_id, name)
            || before.summary_rule_of(stream_id, name)
                != self.current.summary_rule_of(stream_id, name)
    }
}
