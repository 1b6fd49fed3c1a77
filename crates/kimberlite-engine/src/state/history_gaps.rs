//! What removals have done to the histories that readers load from one stream.
//!
//! An erased event has no subject, so a read by subject cannot see that it is missing. An erasure
//! therefore marks surviving events of the subjects that it affects. A mark is only an offset: it
//! names neither a request nor a position, which would link its subject to erased offsets. Expiry
//! marks survivors too, in a separate set, because it does not break a history that has a summary.

use std::collections::BTreeMap;
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::expiry_marks::ExpiryMarks;
use super::fields::{fields, put_list, put_pairs, take_list, take_pairs};

/// The longest list of changes that the erasure marks keep. A longer list merges its oldest
/// changes, so that they cover more but never less.
const MAX_CHANGES: usize = 4_096;

/// The count of a mark from a checkpoint without counts. Another member may know the true count, so
/// this one must never reach a number that the other has put into a version.
const UNKNOWN_COUNT: u64 = 1 << 31;

/// The marks that precede an erasure's record for one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GapMarks {
    pub(crate) stream_id: u64,
    pub(crate) offsets: OffsetSet,
    /// Events from this offset on were not searched, so they may lack a mark.
    pub(crate) searched_end: u64,
}

#[derive(Clone, Copy, Debug)]
struct Change {
    position: u64,
    first_offset: u64,
    end_offset: u64,
}

/// Ranges of offsets, each with the position at which something happened to it, oldest first.
#[derive(Debug, Default)]
struct Changes(Vec<Change>);

impl Changes {
    fn add(&mut self, position: u64, Range { start, end }: Range<u64>) {
        if start >= end {
            return;
        }
        while self.0.pop_if(|last| start <= last.first_offset && last.end_offset <= end).is_some() {
        }
        self.0.push(Change { position, first_offset: start, end_offset: end });
        if self.0.len() > MAX_CHANGES {
            let (oldest, next) = (self.0.remove(0), &mut self.0[0]);
            next.first_offset = next.first_offset.min(oldest.first_offset);
            next.end_offset = next.end_offset.max(oldest.end_offset);
        }
    }

    /// The position of the newest change after `position` that covers an offset.
    fn newest(&self, offset: u64, position: u64) -> Option<u64> {
        let mut later = self.0.iter().rev().take_while(|change| change.position > position);
        later.find(|it| (it.first_offset..it.end_offset).contains(&offset)).map(|it| it.position)
    }
}

/// The gaps of one stream.
#[derive(Debug, Default)]
pub(crate) struct HistoryGaps {
    /// Events whose subject has lost another event.
    pub(crate) marks: OffsetSet,
    /// By marked offset: how many erasure records have marked it.
    counts: BTreeMap<u64, u64>,
    /// The marks of the erasure whose record comes next.
    next_marks: OffsetSet,
    pub(crate) expiry: ExpiryMarks,
    /// Events after which their subject has lost one to expiry.
    pub(crate) interruptions: ExpiryMarks,
    /// Each erasure covers the offsets from its first one on.
    erasures: Changes,
    /// The events that an erasure did not search for marks.
    unsearched: Changes,
    /// Those of the erasure whose record comes next.
    next_unsearched: Range<u64>,
    /// The position of the newest expiry.
    pub(crate) expired_at: u64,
}

impl HistoryGaps {
    /// For a checkpoint without this state, whose newest removal has this position.
    pub(super) fn unknown(position: u64, has_erased: bool, has_expired: bool) -> HistoryGaps {
        let expired_at = if has_expired { position } else { 0 };
        let expiry = ExpiryMarks::unknown(expired_at);
        let mut gaps = HistoryGaps { expired_at, expiry, ..HistoryGaps::default() };
        if has_erased {
            gaps.erase(position, 0, false);
        }
        gaps
    }

    pub(super) fn mark(&mut self, marks: &GapMarks, next_offset: u64) {
        for range in marks.offsets.ranges() {
            for offset in range.clone() {
                self.counts.insert(offset, self.count(offset));
            }
            self.marks.insert(range.clone());
            self.next_marks.insert(range);
        }
        self.next_unsearched = marks.searched_end..next_offset;
    }

    /// `has_marks` is false for an erasure by a release that sets none.
    pub(super) fn erase(&mut self, position: u64, first_offset: u64, has_marks: bool) {
        self.erasures.add(position, first_offset..u64::MAX);
        let unsearched = std::mem::take(&mut self.next_unsearched);
        self.unsearched.add(position, if has_marks { unsearched } else { 0..u64::MAX });
        // A load between the marks and their record still gets the events, so only now may the
        // versions change.
        for range in std::mem::take(&mut self.next_marks).ranges() {
            self.counts.range_mut(range).for_each(|(_, count)| *count += 1);
        }
    }

    /// Drops the erasure marks of removed events.
    pub(super) fn unmark(&mut self, offsets: Range<u64>) {
        for offset in self.marks.within(offsets.clone()).flatten() {
            self.counts.remove(&offset);
        }
        self.marks.remove(offsets);
    }

    fn count(&self, offset: u64) -> u64 {
        match self.counts.get(&offset) {
            Some(count) => *count,
            None if self.marks.contains(offset) => UNKNOWN_COUNT,
            None => 0,
        }
    }

    /// A number that changes with every erasure that affects the subject whose newest event is at
    /// this offset, or that could not search that event. It is 0 until then. It also changes when
    /// the subject's later events expire, because a state up to this offset lacks them.
    pub(super) fn erasure_stamp(&self, newest: u64) -> u64 {
        let unsearched_at = self.unsearched.newest(newest, 0).unwrap_or(0);
        let is_interrupted = self.interruptions.contains(newest);
        unsearched_at.rotate_left(32) ^ self.count(newest) ^ (u64::from(is_interrupted) << 30)
    }

    /// The position of the newest erasure or expiry; 0 for none.
    pub(super) fn last_removal(&self) -> u64 {
        self.erasures.0.last().map_or(0, |last| last.position).max(self.expired_at)
    }

    /// The newest erasure after a position that took an event at or before this offset.
    pub(crate) fn erasure_up_to(&self, offset: u64, position: u64) -> Option<u64> {
        self.erasures.newest(offset, position)
    }

    /// Whether any event was erased after a position.
    pub(crate) fn has_erasure_after(&self, position: u64) -> bool {
        self.erasures.0.last().is_some_and(|last| last.position > position)
    }

    pub(crate) fn may_lack_mark(&self, offset: u64, position: u64) -> bool {
        self.unsearched.newest(offset, position).is_some()
    }

    /// Whether it has any of the state that [`HistoryGaps::put_extension`] writes.
    pub(super) fn has_extension(&self) -> bool {
        !self.counts.is_empty() || !self.expiry.is_unknown(self.expired_at)
    }

    /// Writes the state that checkpoints of 0.1.1 lack.
    pub(super) fn put_extension(&self, out: &mut Vec<u8>) {
        put_pairs(self.counts.iter(), out);
        self.next_marks.put(out);
        self.expiry.put(out);
    }

    pub(super) fn take_extension(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.counts = take_pairs(reader)?;
        self.next_marks = Field::take(reader)?;
        self.expiry = Field::take(reader)?;
        Ok(())
    }
}

fields!(GapMarks: stream_id, offsets, searched_end);
fields!(Change: position, first_offset, end_offset);

impl Field for HistoryGaps {
    fn put(&self, out: &mut Vec<u8>) {
        self.marks.put(out);
        put_list(self.erasures.0.iter(), out);
        put_list(self.unsearched.0.iter(), out);
        let Range { start, end } = self.next_unsearched;
        [start, end, self.expired_at].iter().for_each(|number| number.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<HistoryGaps, DecodeError> {
        let mut gaps = HistoryGaps {
            marks: Field::take(reader)?,
            erasures: Changes(take_list(reader)?),
            unsearched: Changes(take_list(reader)?),
            next_unsearched: u64::take(reader)?..u64::take(reader)?,
            expired_at: Field::take(reader)?,
            ..HistoryGaps::default()
        };
        gaps.expiry = ExpiryMarks::unknown(gaps.expired_at);
        Ok(gaps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list that has merged its oldest changes still reports every change, and stays bounded.
    #[test]
    fn merging_forgets_no_change() {
        let (mut changes, count) = (Changes::default(), MAX_CHANGES as u64 + 100);
        (1..=count).for_each(|n| changes.add(n, 10 * n..10 * n + 1));
        assert_eq!(changes.0.len(), MAX_CHANGES);
        assert!((1..=count).all(|n| changes.newest(10 * n, n - 1).is_some()));
        assert_eq!(changes.newest(10 * count - 1, 0), None);
        assert_eq!(changes.newest(10 * count, count), None);
    }
}
