//! The event ids and subjects that must be absent for a conditional write to commit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::{Attribute, EventBatch, SubjectCondition, Tags, tag};

use crate::state::{AppliedState, SummaryTypes, ValueHash};
use crate::sync::{Mutex, lock};

/// The event ids of one append.
#[derive(Debug)]
pub(crate) struct IdGuard {
    pub(crate) stream_id: u64,
    pub(crate) ids: Vec<ValueHash>,
    /// Erased ids have another hash, which is computed only if the stream remembers any.
    pub(crate) batch: EventBatch,
    /// The stream's tail has the events from this offset on.
    pub(crate) tail_start: u64,
    /// The number of ids whose search has ended.
    pub(crate) searched_ids: usize,
    /// The offsets before `tail_start` that remain to be searched for the next ids.
    pub(crate) unsearched: Range<u64>,
    /// The index of each id that the search has found, and the offset at which it has.
    pub(crate) found: Vec<(usize, u64)>,
}

#[derive(Debug)]
pub(crate) struct SubjectGuard {
    pub(crate) condition: SubjectCondition,
    pub(crate) hash: ValueHash,
    /// The offsets before the stream's tail that remain to be searched.
    pub(crate) unsearched: Range<u64>,
    /// The offset of an event that the search has found.
    pub(crate) found: Option<u64>,
}

/// The version of one loaded part of a command.
#[derive(Debug)]
pub(crate) struct VersionGuard {
    /// The part's index in its command.
    pub(crate) part: usize,
    pub(crate) stream_id: u64,
    /// The index of its [`SubjectGuard`]; `None` for a whole stream.
    pub(crate) condition: Option<usize>,
    /// The offset of the state's last event.
    pub(crate) last: Option<u64>,
    /// Whether the subject's guard has searched back to that event.
    pub(crate) must_find_last: bool,
    /// The stream's stamp for that event when the version was compared.
    pub(crate) erasure_stamp: u64,
    /// An expiry up to this offset leaves the version as it is.
    pub(crate) retained_from: u64,
    /// Any later expiry around retained events may have changed the version.
    pub(crate) ranges_expired_at: u64,
    /// Whether the comparison has failed already.
    pub(crate) is_outdated: bool,
}

/// Replaces the usual meaning of a write's subject conditions.
#[derive(Debug, Default)]
pub(crate) struct CommandGuard {
    pub(crate) versions: Vec<VersionGuard>,
    /// Audit records that commit with the events.
    pub(crate) access_records: Vec<EventBatch>,
    /// The summary types that streams with new events may still lack, with the streams' ids.
    pub(crate) summaries: Vec<(u64, SummaryTypes)>,
}

/// The stored event because of which a write was rejected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MatchedEvent {
    pub(crate) stream_id: u64,
    pub(crate) offset: u64,
    /// The index of the condition, or of the event within its append.
    pub(crate) index: usize,
}

/// The offset at which each id of an append is in use, by the index of its event. An id that was
/// erased from a deleted stream of the same name has no offset.
pub(crate) type UsedIds = BTreeMap<usize, Option<u64>>;

/// The stored events that a rejected write has matched.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    /// The event that the error names.
    pub(crate) cause: Option<MatchedEvent>,
    /// Empty unless the write `lists_used_ids`.
    pub(crate) used_ids: UsedIds,
}

/// Pins the tails that the committer needs for a write, until it is dropped.
#[derive(Debug)]
pub(crate) struct WriteGuards {
    pub(crate) applied: Arc<AppliedState>,
    /// Empty unless the write is idempotent.
    pub(crate) ids: Vec<IdGuard>,
    pub(crate) subjects: Vec<SubjectGuard>,
    /// The append's stream must have no erasure after this position.
    pub(crate) read_position: Option<u64>,
    /// The same for every stream of the write, but only for the subjects if a stream has any.
    pub(crate) history_position: Option<u64>,
    pub(crate) command: Option<CommandGuard>,
    /// Whether the writer wants to know all of its ids that are in use.
    pub(crate) lists_used_ids: bool,
    /// The committer sets it whenever it validates the write, which may happen more than once.
    pub(crate) matched: Arc<Mutex<Matches>>,
}

impl WriteGuards {
    pub(crate) fn pin(
        applied: &Arc<AppliedState>,
        mut ids: Vec<IdGuard>,
        conditions: Vec<SubjectCondition>,
        tags: &Tags,
    ) -> WriteGuards {
        let catalogue = applied.catalogue();
        let mut tails = lock(&applied.tails);
        // A lagging member may not have the stream yet. Its tail then receives all of its events.
        let end = |stream_id| catalogue.stream(stream_id).map_or(0, |stream| stream.head().0);
        for guard in &mut ids {
            let key = (guard.stream_id, Attribute::EventId);
            guard.tail_start = tails.hold(key, end(guard.stream_id));
            guard.unsearched = 0..guard.tail_start;
        }
        let mut subjects = Vec::with_capacity(conditions.len());
        for condition in conditions {
            let (stream_id, hash) =
                (condition.stream_id, ValueHash::of(condition.subject.as_bytes()));
            let tail = tails.pin((stream_id, Attribute::Subject), Some(hash), end(stream_id));
            // After an erasure, the committer also looks at the event before `since_offset`.
            let since = condition.since_offset;
            let stream = catalogue.stream(stream_id);
            let back = u64::from(stream.is_some_and(|stream| stream.has_removed(since..u64::MAX)));
            // If the subject's newest event is known, older ones do not matter.
            let unsearched = match tail.newest(hash) {
                Some(_) => 0..0,
                None => since.saturating_sub(back)..tail.window().start(),
            };
            subjects.push(SubjectGuard { condition, hash, unsearched, found: None });
        }
        WriteGuards {
            applied: applied.clone(),
            ids,
            subjects,
            read_position: tags.get(tag::READ_POSITION),
            history_position: tags.get(tag::HISTORY_POSITION),
            command: None,
            lists_used_ids: tags.or_default(tag::LISTS_USED_IDS),
            matched: Arc::default(),
        }
    }

    /// Whether the log must be read before the committer can check them.
    pub(crate) fn needs_lookup(&self) -> bool {
        self.ids.iter().any(|guard| !guard.unsearched.is_empty())
            || self.subjects.iter().any(|guard| !guard.unsearched.is_empty())
    }

    /// Approximately how much memory they use.
    pub(super) fn bytes(&self) -> usize {
        let ids = self.ids.iter().map(|guard| size_of_val(guard.ids.as_slice()));
        let subjects = self.subjects.iter().map(|s| size_of_val(s) + s.condition.subject.len());
        let records = self.command.iter().flat_map(|command| &command.access_records);
        let summaries = self.command.iter().flat_map(|command| &command.summaries);
        let types =
            summaries.flat_map(|(_, types)| types.of_subject.iter().chain(&types.of_stream));
        let names = types.map(|name| size_of_val(name) + name.len());
        ids.chain(subjects).chain(names).chain(records.map(|record| record.payload().len())).sum()
    }
}

impl Drop for WriteGuards {
    fn drop(&mut self) {
        let mut tails = lock(&self.applied.tails);
        for guard in &self.ids {
            tails.release((guard.stream_id, Attribute::EventId), guard.tail_start);
        }
        for guard in &self.subjects {
            tails.unpin((guard.condition.stream_id, Attribute::Subject), Some(guard.hash));
        }
    }
}
