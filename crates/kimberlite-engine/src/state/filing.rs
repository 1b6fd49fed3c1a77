//! The part of an erasure request that one call has filed, and how far the database has taken it.
//!
//! A filing stays in the log permanently, so it never identifies a subject. It also lists no event
//! that may stay readable, because that event's subject would be linked to the erased offsets.

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::fields::fields;

/// What one call selects, apart from the subject's value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    /// 0 for all streams with the prefix.
    pub(crate) stream_id: u64,
    /// Case-folded.
    pub(crate) prefix: String,
    pub(crate) has_subject: bool,
    pub(crate) offsets: OffsetSet,
}

impl Selection {
    pub(crate) fn is_by_offset(&self) -> bool {
        !self.offsets.covers(0..u64::MAX)
    }

    /// Whether this call does all the work of the other, provided that the subject is the same.
    pub(crate) fn covers(&self, other: &Selection) -> bool {
        [0, other.stream_id].contains(&self.stream_id)
            && other.prefix.starts_with(&self.prefix)
            && (other.has_subject || !self.has_subject)
            && other.offsets.ranges().all(|range| self.offsets.covers(range))
    }
}

/// What remains to be done for a filing. The stages are in their usual order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Its events must be erased, or listed as kept.
    #[default]
    Erasing,
    /// The last search waits for kept events, readers and workers.
    Waiting,
    /// The last search has found new events, which a person must erase or keep.
    Found,
    /// Its stored subjects and the keys of findings must be erased.
    Searched,
    Done,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filing {
    /// A resent call has the same id.
    pub(crate) id: u64,
    pub(crate) stage: Stage,
    /// It has no offsets if the filing is lost, or a restore has left it without a stream.
    pub(crate) selection: Selection,
    /// Whether it selects the request's kept events instead.
    pub(crate) is_of_kept: bool,
    /// It erases the events up to this position.
    pub(crate) position: u64,
    /// The position of its last search; 0 before that search.
    pub(crate) searched: u64,
    /// The number of its subjects.
    pub(crate) subjects: u64,
    /// The stream of the event that stores the subjects; 0 if this log has no such event.
    pub(crate) stored_in: u64,
    /// The offset of that event.
    pub(crate) stored_at: u64,
    /// Whether a log from which this one was restored has that event, and so have its backups.
    pub(crate) is_carried_over: bool,
    /// The indexes of the subjects that have matched an event, or that another filing counts.
    pub(crate) matched: OffsetSet,
    /// Whether the other subjects block the statement.
    pub(crate) must_match: bool,
    /// The number of events that the last search found. After `Found`, a person has kept them.
    pub(crate) new_events: u64,
    /// The id of the call that last decided to erase new events.
    pub(crate) decision: u64,
    /// Whether the database cannot finish it. Only an operator can settle it.
    pub(crate) is_lost: bool,
}

impl Filing {
    /// The number of subjects that have matched no event.
    pub(crate) fn unmatched(&self) -> u64 {
        if self.stage == Stage::Erasing { 0 } else { self.subjects - self.matched.count() }
    }

    /// The number of unmatched subjects that await a confirmation.
    pub(crate) fn unconfirmed(&self) -> u64 {
        if self.must_match { self.unmatched() } else { 0 }
    }

    /// The number of new events that await a decision.
    pub(crate) fn undecided(&self) -> u64 {
        if self.stage == Stage::Found { self.new_events } else { 0 }
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.position == 0
    }

    /// Gives up the filing. Only its stored subjects are still erased.
    pub(crate) fn abandoned(&self) -> Filing {
        let (id, stored_in, stored_at) = (self.id, self.stored_in, self.stored_at);
        let selection = Selection { offsets: OffsetSet::default(), ..self.selection.clone() };
        let stage = Stage::Searched;
        Filing { id, stage, selection, stored_in, stored_at, is_lost: true, ..Filing::default() }
    }
}

fields!(Selection: stream_id, prefix, has_subject, offsets);
fields!(Filing: id, stage, selection, is_of_kept, position, searched, subjects, stored_in,
    stored_at, is_carried_over, matched, must_match, new_events, decision, is_lost);

impl Field for Stage {
    fn put(&self, out: &mut Vec<u8>) {
        (*self as u8).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Stage, DecodeError> {
        let all = [Stage::Erasing, Stage::Waiting, Stage::Found, Stage::Searched, Stage::Done];
        let stage = all.get(usize::from(u8::take(reader)?));
        stage.copied().ok_or(DecodeError::new("has an unknown stage of an erasure"))
    }
}
