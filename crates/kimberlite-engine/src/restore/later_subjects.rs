//! Finds the subjects that no erasure after a restore's target can have concerned.
//!
//! An erasure cannot search expired events, so a restore repeats the expiries before it. But an
//! erasure of a subject takes, or lists as kept, all of its retained events. If a subject has had a
//! retained event ever since an expiry, and no erasure has selected one, it was not erased.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Attribute, Error};

use crate::state::{Filing, ValueHash, column_values, parse_block};

/// Stands for an event that has no subject, or that is removed.
const NO_SUBJECT: u32 = u32::MAX;

#[derive(Debug, Default)]
pub(super) struct LaterSubjects {
    streams: HashMap<u64, StreamSubjects>,
    /// The requests that have selected events by offset, and those that have named subjects.
    by_offset: HashSet<Hash>,
    by_subject: HashSet<Hash>,
    /// Whether entries are missing, so that nothing is certain.
    has_gap: bool,
}

#[derive(Debug, Default)]
struct StreamSubjects {
    first_offset: u64,
    /// For each offset from that one on, the number of its subject.
    events: Vec<u32>,
    numbers: HashMap<ValueHash, u32>,
    /// By number.
    subjects: Vec<LaterSubject>,
    /// The blocks that were compacted before they were copied, and so show no subjects.
    unseen: OffsetSet,
    /// Whether one of those has expired. It may have been any subject's first later event.
    has_unseen_expiry: bool,
}

/// What the later entries show about a subject.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// No erasure has concerned it.
    Spared,
    /// It was erased, or has ended without events.
    Lost,
    /// It has later events, but may have been erased before them.
    Unknown,
}

#[derive(Debug)]
struct LaterSubject {
    /// The position of its first later event.
    first_position: u64,
    retained_events: u64,
    /// The first position at which it may have been erased.
    lost_at: Option<u64>,
}

impl LaterSubjects {
    pub(super) fn skip(&mut self) {
        *self = LaterSubjects { has_gap: true, ..LaterSubjects::default() };
    }

    pub(super) fn add_block(
        &mut self,
        position: u64,
        header: &BlockHeader,
        bytes: &[u8],
    ) -> Result<(), Error> {
        if self.has_gap {
            return Ok(());
        }
        let first_offset = header.first_offset;
        let new = || StreamSubjects { first_offset, ..StreamSubjects::default() };
        if header.is_compacted() {
            let stream = self.streams.entry(header.stream_id).or_insert_with(new);
            stream.unseen.insert(first_offset..first_offset + u64::from(header.count));
            return Ok(());
        }
        let block = parse_block(bytes)?;
        let subjects = column_values(block.attributes(), Attribute::Subject, header.count)?;
        for (offset, subject) in (header.first_offset..).zip(subjects) {
            if !subject.is_empty() {
                let stream = self.streams.entry(header.stream_id).or_insert_with(new);
                stream.add(position, offset, ValueHash::of(subject));
            }
        }
        Ok(())
    }

    pub(super) fn add_filing(&mut self, reference: Hash, filing: &Filing) {
        match filing.selection.is_by_offset() {
            true => self.by_offset.insert(reference),
            false => self.by_subject.insert(reference),
        };
    }

    /// Notes events that an erasure has selected, but kept.
    pub(super) fn add_kept(&mut self, position: u64, stream_id: u64, offsets: Range<u64>) {
        if let Some(stream) = self.streams.get_mut(&stream_id) {
            stream.remove(position, offsets, true);
        }
    }

    pub(super) fn add_record(&mut self, position: u64, record: &LedgerEntry) {
        let (stream_id, ranges, takes_subjects) = match record {
            LedgerEntry::Erase(erase) => {
                let is_by_offset = self.by_offset.contains(&erase.reference)
                    && !self.by_subject.contains(&erase.reference);
                (erase.stream_id, &erase.ranges[..], !is_by_offset)
            }
            LedgerEntry::ExpireRanges(expiry) => (expiry.stream_id, &expiry.ranges[..], false),
            LedgerEntry::Expire(expiry) => (expiry.stream_id, &[][..], false),
            _ => return,
        };
        let Some(stream) = self.streams.get_mut(&stream_id) else { return };
        let ranges = ranges.iter().map(|range| range.first_offset..range.end_offset);
        let prefix = record.expired_prefix().map(|prefix| prefix.first_offset..prefix.end_offset);
        for offsets in ranges.chain(prefix) {
            let is_unseen = stream.unseen.within(offsets.clone()).next().is_some();
            stream.has_unseen_expiry |= is_unseen && record.is_expiry();
            stream.remove(position, offsets, takes_subjects);
        }
    }

    /// What has happened to a subject from the first of these positions to the last.
    pub(super) fn fate(&self, stream_id: u64, subject: &[u8], from: u64, to: u64) -> Fate {
        let Some(stream) = self.streams.get(&stream_id) else { return Fate::Lost };
        let Some(number) = stream.numbers.get(&ValueHash::of(subject)) else { return Fate::Lost };
        let subject = &stream.subjects[*number as usize];
        if subject.lost_at.is_some_and(|position| position <= to) {
            Fate::Lost
        } else if subject.first_position < from {
            Fate::Spared
        } else if stream.has_unseen_expiry {
            Fate::Unknown
        } else {
            Fate::Lost
        }
    }

    pub(super) fn has_stream(&self, stream_id: u64) -> bool {
        self.streams.contains_key(&stream_id)
    }
}

impl StreamSubjects {
    fn add(&mut self, position: u64, offset: u64, subject: ValueHash) {
        let number = *self.numbers.entry(subject).or_insert_with(|| {
            let new = LaterSubject { first_position: position, retained_events: 0, lost_at: None };
            self.subjects.push(new);
            self.subjects.len() as u32 - 1
        });
        self.subjects[number as usize].retained_events += 1;
        // An entry is added only if it follows the last one, and then so do its offsets.
        self.events.resize(offset.saturating_sub(self.first_offset) as usize, NO_SUBJECT);
        self.events.push(number);
    }

    fn remove(&mut self, position: u64, offsets: Range<u64>, takes_subjects: bool) {
        let index = |offset: u64| {
            offset.saturating_sub(self.first_offset).min(self.events.len() as u64) as usize
        };
        let indexes = index(offsets.start)..index(offsets.end);
        for event in self.events.get_mut(indexes).unwrap_or_default() {
            let number = std::mem::replace(event, NO_SUBJECT);
            let Some(subject) = self.subjects.get_mut(number as usize) else { continue };
            subject.retained_events -= 1;
            if takes_subjects || subject.retained_events == 0 {
                subject.lost_at.get_or_insert(position);
            }
        }
    }
}
