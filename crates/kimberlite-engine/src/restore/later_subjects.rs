//! Finds the subjects that no erasure after a restore's target can have concerned.
//!
//! An erasure cannot search expired events, so a restore repeats the expiries before it. But an
//! erasure of a subject takes, or lists as kept, all of its retained events. If a subject has had a
//! retained event ever since an expiry, and no erasure has selected one, it was not erased.

use std::collections::{HashMap, HashSet};
use std::ops::{Range, RangeInclusive};

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::Error;
use kimberlite_wire::stored_block::StoredBlock;

use crate::state::{Filing, ValueHash, visit_stored_events};

/// Stands for an event that has no subject, or that is removed.
const NO_SUBJECT: u32 = u32::MAX;

#[derive(Debug, Default)]
pub(super) struct LaterSubjects {
    streams: HashMap<u64, StreamSubjects>,
    /// The requests that have selected events by offset, and those that have named subjects.
    by_offset: HashSet<Hash>,
    by_subject: HashSet<Hash>,
    /// The position of the last removal that precedes every missing entry.
    last_removal: u64,
    /// Whether entries are missing, so that the following ones prove nothing.
    has_gap: bool,
}

#[derive(Debug, Default)]
struct StreamSubjects {
    first_offset: u64,
    /// For each offset from that one on, the number of its subject.
    events: Vec<u32>,
    numbers: HashMap<ValueHash, u32>,
    /// By number: what has happened to the subject's later events.
    subjects: Vec<Lifetime>,
    /// In the order of their positions. They also show what has happened to the restored events.
    changes: Vec<Change>,
    /// The events that erasures have selected by offset or with their whole stream, each after the
    /// position of the search.
    selections: Vec<(u64, OffsetSet)>,
    /// The events that were compacted before they were copied, and so show no subjects.
    unseen: OffsetSet,
    /// Whether one of those was removed without its subject, whose only event it may have been.
    has_unseen_loss: bool,
}

/// What the later entries show about a subject.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// No erasure has concerned it.
    Spared,
    /// An erasure has taken its events, or those that one had kept are gone.
    Erased,
    /// It was left without events in the original too, so an erasure would have left no trace.
    Ended,
    /// It may still have a history in the original, but an erasure may concern it or waits for it.
    Unknown,
}

#[derive(Debug)]
struct Change {
    position: u64,
    effect: Effect,
    offsets: OffsetSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// An erasure of the events' subject has selected them, but kept them.
    Kept,
    /// An erasure of the events' subject has taken them.
    Erased,
    /// The events have expired, or were erased by offset.
    Removed,
}

/// The positions at which something first happened to some events of one subject.
#[derive(Clone, Copy, Debug, Default)]
struct Lifetime {
    /// The position of the first event; 0 for a restored one.
    first_position: u64,
    retained_events: u64,
    kept_at: Option<u64>,
    erased_at: Option<u64>,
    /// The first position at which none of the events was left.
    ended_at: Option<u64>,
}

impl Lifetime {
    /// Notes what has happened to one of the retained events.
    fn apply(&mut self, position: u64, effect: Effect) {
        if effect == Effect::Kept {
            self.kept_at.get_or_insert(position);
            return;
        }
        if effect == Effect::Erased || self.kept_at.is_some() {
            self.erased_at.get_or_insert(position);
        }
        self.retained_events -= 1;
        if self.retained_events == 0 {
            self.ended_at.get_or_insert(position);
        }
    }
}

impl LaterSubjects {
    pub(super) fn skip(&mut self) {
        self.has_gap = true;
    }

    pub(super) fn add_block(&mut self, position: u64, bytes: &[u8]) -> Result<(), Error> {
        if self.has_gap {
            return Ok(());
        }
        let block = StoredBlock::parse(bytes)?;
        let header = &block.header;
        let stream = self.streams.entry(header.stream_id).or_default();
        if header.is_expired() {
            stream.unseen.insert(header.first_offset..header.end_offset());
        } else {
            block.erased().into_iter().for_each(|offsets| stream.unseen.insert(offsets));
        }
        visit_stored_events(&block, |offset, subject, _| {
            if !subject.is_empty() {
                stream.add(position, offset, ValueHash::of(subject));
            }
        })
    }

    pub(super) fn add_filing(&mut self, reference: Hash, filing: &Filing) {
        let selection = &filing.selection;
        match selection.is_by_offset() {
            true => self.by_offset.insert(reference),
            false => self.by_subject.insert(reference),
        };
        if selection.is_by_offset() || !selection.has_subject {
            let stream = self.streams.entry(selection.stream_id).or_default();
            stream.selections.push((filing.position, selection.offsets.clone()));
        }
    }

    /// Notes events that an erasure of their subject has selected, but kept.
    pub(super) fn add_kept(&mut self, position: u64, stream_id: u64, offsets: &OffsetSet) {
        if !self.has_gap && !offsets.is_empty() {
            let change = Change { position, effect: Effect::Kept, offsets: offsets.clone() };
            self.streams.entry(stream_id).or_default().change(change);
        }
    }

    pub(super) fn add_record(&mut self, position: u64, record: &LedgerEntry) {
        let (stream_id, ranges, effect) = match record {
            _ if self.has_gap => return,
            LedgerEntry::Erase(erase) => {
                let is_by_offset = self.by_offset.contains(&erase.reference)
                    && !self.by_subject.contains(&erase.reference);
                let effect = if is_by_offset { Effect::Removed } else { Effect::Erased };
                (erase.stream_id, &erase.ranges[..], effect)
            }
            LedgerEntry::ExpireRanges(it) => (it.stream_id, &it.ranges[..], Effect::Removed),
            LedgerEntry::Expire(it) => (it.stream_id, &[][..], Effect::Removed),
            _ => return,
        };
        self.last_removal = position;
        let ranges = ranges.iter().map(|range| range.first_offset..range.end_offset);
        let prefix = record.expired_prefix().map(|prefix| prefix.first_offset..prefix.end_offset);
        let offsets = OffsetSet::from_iter(ranges.chain(prefix));
        self.streams.entry(stream_id).or_default().change(Change { position, effect, offsets });
    }

    /// The events that erasures between these positions have selected regardless of their subjects,
    /// even if they had expired by then.
    pub(super) fn selected(&self, stream_id: u64, positions: RangeInclusive<u64>) -> OffsetSet {
        let all = self.streams.get(&stream_id).into_iter().flat_map(|stream| &stream.selections);
        let between = all.filter(|(position, _)| positions.contains(position));
        between.flat_map(|(_, offsets)| offsets.ranges()).collect()
    }

    /// What has happened to a subject between these positions. `restored` is the offset of one of
    /// its restored events, which then counts in addition to its later ones.
    pub(super) fn fate(
        &self,
        stream_id: u64,
        subject: &[u8],
        restored: Option<u64>,
        positions: RangeInclusive<u64>,
    ) -> Fate {
        let (from, to) = positions.into_inner();
        let stream = self.streams.get(&stream_id).filter(|_| self.last_removal >= to);
        let Some(stream) = stream else { return Fate::Unknown };
        if subject.is_empty() {
            // Only the erasures that `selected` reports can take such an event.
            return Fate::Spared;
        }
        let restored = restored.map(|offset| stream.lifetime_of(offset));
        let number = stream.numbers.get(&ValueHash::of(subject));
        let later = number.map(|number| stream.subjects[*number as usize]);
        let lifetimes = || restored.iter().chain(&later);
        let has_happened = |at: Option<u64>| at.is_some_and(|position| position <= to);
        if lifetimes().any(|it| has_happened(it.erased_at)) {
            return Fate::Erased;
        } else if lifetimes().any(|it| has_happened(it.kept_at)) {
            return Fate::Unknown;
        }
        // The expiry's own events last until its position.
        let mut has_events_until = from;
        for lifetime in lifetimes() {
            if lifetime.first_position < has_events_until {
                has_events_until = has_events_until.max(lifetime.ended_at.unwrap_or(u64::MAX));
            }
        }
        if has_events_until > to {
            Fate::Spared
        } else if stream.has_unseen_loss && later.is_some_and(|it| it.retained_events > 0) {
            Fate::Unknown
        } else {
            Fate::Ended
        }
    }
}

impl StreamSubjects {
    fn add(&mut self, position: u64, offset: u64, subject: ValueHash) {
        if self.events.is_empty() {
            self.first_offset = offset;
        }
        let number = *self.numbers.entry(subject).or_insert_with(|| {
            self.subjects.push(Lifetime { first_position: position, ..Lifetime::default() });
            self.subjects.len() as u32 - 1
        });
        self.subjects[number as usize].retained_events += 1;
        // An entry is added only if it follows the last one, and then so do its offsets.
        self.events.resize(offset.saturating_sub(self.first_offset) as usize, NO_SUBJECT);
        self.events.push(number);
    }

    fn change(&mut self, change: Change) {
        let Change { position, effect, .. } = change;
        for offsets in change.offsets.ranges() {
            let is_unseen = self.unseen.within(offsets.clone()).next().is_some();
            self.has_unseen_loss |= is_unseen && effect == Effect::Removed;
            let indexes = self.indexes_of(offsets);
            for event in &mut self.events[indexes] {
                let Some(subject) = self.subjects.get_mut(*event as usize) else { continue };
                subject.apply(position, effect);
                if effect != Effect::Kept {
                    *event = NO_SUBJECT;
                }
            }
        }
        self.changes.push(change);
    }

    /// The part of `events` that has these offsets.
    fn indexes_of(&self, offsets: Range<u64>) -> Range<usize> {
        let index = |offset: u64| {
            offset.saturating_sub(self.first_offset).min(self.events.len() as u64) as usize
        };
        index(offsets.start)..index(offsets.end)
    }

    /// What has happened to one restored event.
    fn lifetime_of(&self, offset: u64) -> Lifetime {
        let mut lifetime = Lifetime { retained_events: 1, ..Lifetime::default() };
        for change in &self.changes {
            if lifetime.retained_events > 0 && change.offsets.contains(offset) {
                lifetime.apply(change.position, change.effect);
            }
        }
        lifetime
    }
}
