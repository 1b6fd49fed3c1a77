//! The part of an erasure request that one call has filed, and how far the database has taken it.
//!
//! A filing stays in the log permanently, so it never identifies a subject. It also lists no event
//! that may stay readable, because that event's subject would be linked to the erased offsets.

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::fields::{fields, put_list, take_optional};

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
    /// Another spelling of a subject has events, which a person must erase or accept.
    Similar,
    /// The last search waits for unmatched subjects, kept events, readers and workers.
    Waiting,
    /// The last search has found new events, which a person must erase or keep.
    Found,
    /// Its stored subjects and the keys of findings must be erased.
    Searched,
    Done,
}

/// The spellings that differ from a filing's subjects in case or spaces, and have events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Similar {
    /// The number of subjects that have such spellings.
    pub(crate) subjects: u64,
    pub(crate) spellings: u64,
    pub(crate) events: u64,
}

/// Something that happens to a filing. [`Filing::apply`] says in which stages it can happen.
#[derive(Debug)]
pub(crate) enum Transition {
    /// Its subjects are stored in this event of the stream `_requests`.
    Stored { stream_id: u64, offset: u64 },
    /// The subjects with these indexes have matched an event, or another filing counts them.
    Matched(OffsetSet),
    /// Every selected event is erased or listed as kept.
    Closed(Similar),
    /// The similar spellings were counted again.
    SimilarCounted(Similar),
    /// A person states that the similar spellings belong to other people, in the call with this id.
    AcceptSimilar { call: u64 },
    /// Nobody has to be waited for, and it has no subjects to search for.
    Passed,
    /// Nobody has to be waited for, and the last search ran at this position.
    Searched { position: u64, new_events: u64, similar: Similar },
    /// This many of the new events are still readable.
    NewCounted(u64),
    /// A person erases the new events, in the call with this id.
    EraseNew { call: u64 },
    /// A person keeps the new events.
    KeepNew,
    /// Its stored subjects and the keys of findings are erased.
    Forgotten,
    /// A person states that the subjects without events need no erasure.
    AcceptUnmatched,
    /// The log lacks the event with its subjects.
    SubjectsLost,
    /// A restore has undone it on purpose. Unless `is_lost`, nothing is left to settle.
    Withdrawn { is_lost: bool },
    /// A restore could not read some of the entries that were written while it was open.
    Broken,
    /// An operator has repeated the lost call.
    Settled,
    /// A restore has carried it over to a log that ends at `position`. That log may lack its
    /// subjects, and has only the selected offsets below `end_offset`.
    Restored { position: u64, has_subjects: bool, end_offset: u64 },
}

/// Only [`Filing::apply`] changes a filing that is in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filing {
    /// A resent call has the same id.
    pub(crate) id: u64,
    stage: Stage,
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
    /// Whether a log from which this one was restored has that event, or selected events that this
    /// log lacks. Its backups then have them too.
    pub(crate) is_carried_over: bool,
    /// The indexes of the subjects that have matched an event, or that another filing counts.
    pub(crate) matched: OffsetSet,
    /// Whether the other subjects still block the statement.
    pub(crate) must_match: bool,
    /// The number of events that the last search found. After `Found`, a person has kept them.
    pub(crate) new_events: u64,
    /// The id of the call that last erased new events or accepted similar spellings.
    pub(crate) decision: u64,
    /// Whether the database cannot finish it. Only an operator can settle it.
    pub(crate) is_lost: bool,
    /// `None` until a search has looked for similar spellings, which release 0.1.1 did not record.
    pub(crate) similar: Option<Similar>,
    /// The number of similar spellings that a person has accepted. One more needs a new decision.
    accepted_spellings: u64,
}

impl Filing {
    /// The filing of a new call. The call sets the position when its search begins.
    pub(crate) fn new(id: u64, selection: Selection, subjects: u64) -> Filing {
        Filing { id, selection, subjects, must_match: true, ..Filing::default() }
    }

    /// The filing of a decision to erase the request's kept events.
    pub(crate) fn of_kept(id: u64, position: u64) -> Filing {
        Filing { id, is_of_kept: true, position, ..Filing::default() }
    }

    /// Stands for calls of which a restore has found only the ledger records.
    pub(crate) fn unknown(id: u64) -> Filing {
        Filing { id, stage: Stage::Done, is_lost: true, ..Filing::default() }
    }

    pub(crate) fn is_unknown(&self) -> bool {
        *self == Filing::unknown(self.id)
    }

    /// The table of stages and events. docs/internals/removal.md shows the same table.
    pub(crate) fn apply(&mut self, transition: Transition) {
        use Stage::{Done, Erasing, Found, Searched, Similar, Waiting};
        self.stage = match (self.stage, transition) {
            (Erasing | Similar | Waiting | Found, Transition::Stored { stream_id, offset }) => {
                self.stored_in = stream_id;
                self.stored_at = offset;
                self.stage
            }
            (Erasing, Transition::Matched(indexes)) => {
                indexes.ranges().for_each(|range| self.matched.insert(range));
                Erasing
            }
            (Erasing, Transition::Closed(similar))
            | (Similar, Transition::SimilarCounted(similar)) => {
                self.similar = Some(similar);
                if self.has_undecided_spellings() { Similar } else { Waiting }
            }
            (Similar, Transition::AcceptSimilar { call }) => {
                self.decision = call;
                self.accepted_spellings = self.similar.unwrap_or_default().spellings;
                Waiting
            }
            (Waiting, Transition::Passed) => Searched,
            (Waiting, Transition::Searched { position, new_events, similar }) => {
                self.similar = Some(similar);
                if self.has_undecided_spellings() {
                    Similar
                } else {
                    self.searched = position;
                    self.new_events = new_events;
                    if new_events > 0 { Found } else { Searched }
                }
            }
            (Found, Transition::NewCounted(new_events)) => {
                self.new_events = new_events;
                if new_events > 0 { Found } else { Waiting }
            }
            (Found, Transition::EraseNew { call }) => {
                self.position = self.searched;
                self.new_events = 0;
                self.decision = call;
                Erasing
            }
            (Found, Transition::KeepNew) => Searched,
            (Searched, Transition::Forgotten) => Done,
            (Similar | Waiting | Found | Searched | Done, Transition::AcceptUnmatched) => {
                self.must_match = false;
                self.stage
            }
            (Erasing | Similar | Waiting | Found, Transition::SubjectsLost) => {
                self.stored_in = 0;
                self.abandon(true)
            }
            (Erasing, Transition::Withdrawn { is_lost }) => self.abandon(is_lost),
            (stage, Transition::Broken) => {
                self.is_lost = true;
                stage
            }
            (stage, Transition::Settled) => {
                self.is_lost = false;
                stage
            }
            (_, Transition::Restored { position, has_subjects, end_offset }) => {
                self.restrict(position, has_subjects, end_offset)
            }
            (stage, transition) => {
                debug_assert!(false, "{transition:?} cannot happen in the stage {stage:?}");
                stage
            }
        };
        self.check_invariants();
    }

    fn check_invariants(&self) {
        debug_assert!(self.matched.count() <= self.subjects, "{self:?}");
        debug_assert!(self.stage != Stage::Similar || self.has_undecided_spellings(), "{self:?}");
        debug_assert!(self.stage >= Stage::Found || self.new_events == 0, "{self:?}");
        if self.stage == Stage::Found {
            debug_assert!(self.new_events > 0 && self.searched >= self.position, "{self:?}");
        }
    }

    /// Gives up the filing, so that only its stored subjects are still erased.
    fn abandon(&mut self, is_lost: bool) -> Stage {
        let selection = Selection { offsets: OffsetSet::default(), ..self.selection.clone() };
        let Filing { id, stored_in, stored_at, .. } = *self;
        *self = Filing { id, selection, stored_in, stored_at, is_lost, ..Filing::default() };
        Stage::Searched
    }

    fn restrict(&mut self, position: u64, has_subjects: bool, end_offset: u64) -> Stage {
        // The restored log may lack the events that the last search has found.
        let must_search_again = self.stage == Stage::Found && self.searched > position;
        self.is_carried_over |= self.position > position;
        self.position = self.position.min(position);
        self.searched = self.searched.min(position);
        if !has_subjects && self.stored_in != 0 {
            self.stored_in = 0;
            self.is_carried_over = true;
        }
        if end_offset < u64::MAX {
            self.selection.offsets.remove(end_offset..u64::MAX);
        }
        if must_search_again {
            self.new_events = 0;
            return Stage::Waiting;
        }
        self.stage
    }

    fn has_undecided_spellings(&self) -> bool {
        self.similar.is_some_and(|similar| similar.spellings > self.accepted_spellings)
    }

    pub(crate) fn stage(&self) -> Stage {
        self.stage
    }

    /// The number of subjects that have matched no event.
    pub(crate) fn unmatched(&self) -> u64 {
        if self.stage == Stage::Erasing { 0 } else { self.subjects - self.matched.count() }
    }

    /// The number of unmatched subjects that await a confirmation.
    pub(crate) fn unconfirmed(&self) -> u64 {
        if self.must_match { self.unmatched() } else { 0 }
    }

    /// Whether its last search is the next step. That follows the decision on unmatched subjects,
    /// because their first events may arrive until then.
    pub(crate) fn awaits_search(&self) -> bool {
        self.stage == Stage::Waiting && self.unconfirmed() == 0
    }

    /// The similar spellings that await a decision.
    pub(crate) fn undecided_similar(&self) -> Similar {
        self.similar.filter(|_| self.stage == Stage::Similar).unwrap_or_default()
    }

    /// The number of new events that await a decision.
    pub(crate) fn undecided(&self) -> u64 {
        if self.stage == Stage::Found { self.new_events } else { 0 }
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.position == 0
    }

    /// Encodes the fields that follow those of release 0.1.1, whose members ignore them. A filing
    /// that has lost them is searched for similar spellings again.
    pub(super) fn put_extension(&self, out: &mut Vec<u8>) {
        put_list(self.similar.iter(), out);
        self.accepted_spellings.put(out);
    }

    pub(super) fn take_extension(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.similar = take_optional(reader)?;
        self.accepted_spellings = u64::take(reader)?;
        if self.stage == Stage::Waiting && self.has_undecided_spellings() {
            self.stage = Stage::Similar;
        }
        Ok(())
    }
}

fields!(Selection: stream_id, prefix, has_subject, offsets);
fields!(Similar: subjects, spellings, events);
fields!(Filing: id, stage, selection, is_of_kept, position, searched, subjects, stored_in,
    stored_at, is_carried_over, matched, must_match, new_events, decision, is_lost, ..);

/// The stages by number. `Similar` is stored as `Waiting`, and the extension tells them apart.
const STORED_STAGES: [Stage; 5] =
    [Stage::Erasing, Stage::Waiting, Stage::Found, Stage::Searched, Stage::Done];

impl Field for Stage {
    fn put(&self, out: &mut Vec<u8>) {
        let number: u8 = match self {
            Stage::Erasing => 0,
            Stage::Similar | Stage::Waiting => 1,
            Stage::Found => 2,
            Stage::Searched => 3,
            Stage::Done => 4,
        };
        number.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Stage, DecodeError> {
        let stage = STORED_STAGES.get(usize::from(u8::take(reader)?));
        stage.copied().ok_or(DecodeError::new("has an unknown stage of an erasure"))
    }
}
