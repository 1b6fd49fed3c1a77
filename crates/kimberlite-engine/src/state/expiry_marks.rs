//! Which subjects of a stream have lost events to expiry.
//!
//! An expiry marks the oldest survivor of each subject that it affects. That event is the subject's
//! last one that a restore would drop, and when it expires, the next survivor gets the mark. A
//! subject therefore has at most one, which lasts exactly as long as it has a retained event.
//!
//! An event can also stay while later ones of its subject expire, for example in a block that it
//! shares with a held event. A second set marks the newest survivor before each such loss, which
//! *interrupts* the history: no summary up to that mark can be continued.

use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use kimberlite_wire::varint::{put_varint, take_varint};

use super::fields::{fields, put_list, take_list};

/// Ascending offsets, stored as the distances between them. A stream may have millions of marks,
/// and few of them are adjacent, so ranges would take several times the space.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SortedOffsets(Vec<u64>);

impl SortedOffsets {
    pub(crate) fn add(&mut self, offsets: impl IntoIterator<Item = u64>) {
        self.0.extend(offsets);
        // The stable sort merges ascending runs in linear time.
        self.0.sort();
        self.0.dedup();
    }

    pub(crate) fn as_slice(&self) -> &[u64] {
        &self.0
    }

    /// Takes one pass, however many ranges the set has.
    fn remove_all(&mut self, offsets: &OffsetSet) {
        let mut ranges = offsets.ranges().peekable();
        self.0.retain(|offset| {
            while ranges.next_if(|range| range.end <= *offset).is_some() {}
            ranges.peek().is_none_or(|range| *offset < range.start)
        });
    }

    pub(crate) fn remove(&mut self, offsets: Range<u64>) {
        let start = self.0.partition_point(|offset| *offset < offsets.start);
        let end = self.0.partition_point(|offset| *offset < offsets.end);
        self.0.drain(start..end.max(start));
        if self.0.len() < self.0.capacity() / 4 {
            self.0.shrink_to_fit();
        }
    }
}

impl Field for SortedOffsets {
    fn put(&self, out: &mut Vec<u8>) {
        let mut bytes = Vec::new();
        let mut next = 0;
        for offset in &self.0 {
            put_varint(offset - next, &mut bytes);
            next = offset + 1;
        }
        put_bytes(out, &bytes);
    }

    fn take(reader: &mut Reader<'_>) -> Result<SortedOffsets, DecodeError> {
        let mut bytes = reader.take_bytes()?;
        let mut offsets = Vec::new();
        let mut next = 0u64;
        while !bytes.is_empty() {
            let end = take_varint(&mut bytes).and_then(|gap| next.checked_add(gap)?.checked_add(1));
            next = end.ok_or(DecodeError::new("has an invalid mark"))?;
            offsets.push(next - 1);
        }
        Ok(SortedOffsets(offsets))
    }
}

/// The marks of one expiry record, which precede it in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpiryNote {
    pub(crate) stream_id: u64,
    /// The first offset that the record expires.
    pub(crate) first_offset: u64,
    /// The offset after the last one.
    pub(crate) end_offset: u64,
    pub(crate) survivors: SortedOffsets,
}

impl ExpiryNote {
    /// Its approximate size in the log.
    pub(crate) fn stored_bytes(&self) -> usize {
        4 * size_of::<u64>() + 2 * self.survivors.0.len()
    }
}

/// The expiry marks of one stream.
#[derive(Debug, Default)]
pub(crate) struct ExpiryMarks {
    marks: SortedOffsets,
    /// The position of the newest expiry that had no note; 0 for none. The subjects that had an
    /// event then may lack their marks.
    pub(crate) unmarked_at: u64,
    /// The notes that await their records, which a crash may have lost. Only a restore has several.
    pending: Vec<ExpiryNote>,
    /// The stream's next offset at those notes. A later event would need a mark that they lack.
    pending_end: u64,
}

impl ExpiryMarks {
    /// For a checkpoint without this state, whose newest expiry has this position.
    pub(super) fn unknown(position: u64) -> ExpiryMarks {
        ExpiryMarks { unmarked_at: position, ..ExpiryMarks::default() }
    }

    /// Whether [`ExpiryMarks::unknown`] describes this state.
    pub(super) fn is_unknown(&self, position: u64) -> bool {
        self.unmarked_at == position && self.marks.0.is_empty() && self.pending.is_empty()
    }

    pub(crate) fn contains(&self, offset: u64) -> bool {
        self.marks.0.binary_search(&offset).is_ok()
    }

    /// The first mark among these offsets.
    pub(crate) fn first_within(&self, offsets: Range<u64>) -> Option<u64> {
        let at = self.marks.0.partition_point(|mark| *mark < offsets.start);
        self.marks.0.get(at).copied().filter(|mark| *mark < offsets.end)
    }

    pub(super) fn note(&mut self, note: ExpiryNote, next_offset: u64) {
        self.drop_outdated(next_offset);
        self.pending.retain(|earlier| earlier.first_offset != note.first_offset);
        self.pending.push(note);
    }

    pub(super) fn expire(&mut self, position: u64, offsets: Range<u64>, next_offset: u64) {
        self.drop_outdated(next_offset);
        self.marks.remove(0..offsets.end);
        let describes = |note: &ExpiryNote| (note.first_offset..note.end_offset) == offsets;
        match self.pending.iter().position(describes) {
            Some(index) => self.marks.add(self.pending.remove(index).survivors.0),
            None => self.unmarked_at = position,
        }
        self.pending.retain(|note| note.first_offset >= offsets.end);
    }

    /// The note of these events spans them from the first to the last.
    pub(super) fn expire_ranges(&mut self, position: u64, offsets: &OffsetSet, next_offset: u64) {
        self.drop_outdated(next_offset);
        self.marks.remove_all(offsets);
        let first_offset = offsets.ranges().next().map(|range| range.start);
        let end_offset = offsets.last_within(0..u64::MAX).map(|range| range.end);
        let describes = |note: &ExpiryNote| {
            Some(note.first_offset) == first_offset && Some(note.end_offset) == end_offset
        };
        match self.pending.iter().position(describes) {
            Some(index) => self.marks.add(self.pending.remove(index).survivors.0),
            None => self.unmarked_at = position,
        }
    }

    /// The marks of the erasure replace those of the events that it takes.
    pub(super) fn erase(&mut self, offsets: Range<u64>) {
        self.marks.remove(offsets);
    }

    fn drop_outdated(&mut self, next_offset: u64) {
        if std::mem::replace(&mut self.pending_end, next_offset) != next_offset {
            self.pending.clear();
        }
    }
}

fields!(ExpiryNote: stream_id, first_offset, end_offset, survivors);
fields!(ExpiryMarks: marks, unmarked_at, pending_end; pending);

#[cfg(test)]
mod tests {
    use super::*;

    fn note(offsets: Range<u64>, marks: &[u64]) -> ExpiryNote {
        let survivors = SortedOffsets(marks.to_vec());
        ExpiryNote { stream_id: 1, first_offset: offsets.start, end_offset: offsets.end, survivors }
    }

    /// A note whose record was lost marks nothing, and does not vouch for another expiry.
    #[test]
    fn a_note_counts_only_with_its_own_record() {
        let mut state = ExpiryMarks::default();
        state.note(note(0..4, &[5]), 10);
        assert!(!state.contains(5));
        state.expire(20, 0..4, 11);
        assert_eq!((state.contains(5), state.unmarked_at), (false, 20));
        state.note(note(4..6, &[7]), 11);
        state.expire(30, 4..5, 11);
        assert_eq!((state.contains(7), state.unmarked_at), (false, 30));
        state.note(note(5..6, &[7, 9]), 11);
        state.expire(40, 5..6, 11);
        assert_eq!((&state.marks.0[..], state.unmarked_at), (&[7, 9][..], 30));
        assert!(state.pending.is_empty());
    }

    /// Nearby marks take one byte each.
    #[test]
    fn offsets_round_trip() {
        let offsets = SortedOffsets((0..1_000).map(|n| 100 * n).chain([u64::MAX - 1]).collect());
        let mut bytes = Vec::new();
        offsets.put(&mut bytes);
        assert!(bytes.len() < 1_020, "{}", bytes.len());
        assert_eq!(SortedOffsets::take(&mut Reader::new(&bytes)).unwrap(), offsets);
    }
}
