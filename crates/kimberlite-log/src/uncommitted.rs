//! The frames at the end of a member's log that a new leader may still replace.
//!
//! A seal is final only when an entry after it is committed. Until then a new leader may put its
//! next entry into the sealed segment, so no footer or checkpoint may rely on the seal.

use std::collections::VecDeque;
use std::ops::Range;

use crate::format::bytes::padded;
use crate::format::entry::EntryLocation;
use crate::format::segment::{FRAME_BYTES, SEAL_BYTES};
use crate::format::segment_summary::{LogCursor, SegmentSummary};

/// The frame of one entry or of a seal.
#[derive(Debug)]
pub(crate) struct UncommittedFrame {
    pub segment: u64,
    pub bytes: Range<u64>,
    /// The end of the log without this frame.
    pub before: LogCursor,
    pub seal: Option<SegmentSummary>,
}

#[derive(Debug)]
pub(crate) struct UncommittedTail {
    committed: u64,
    frames: VecDeque<UncommittedFrame>,
}

impl UncommittedTail {
    /// The tail of a single node stays empty: whatever is durable there is committed.
    pub(crate) const ALONE: UncommittedTail = UncommittedTail::after(u64::MAX);

    pub(crate) const fn after(committed: u64) -> UncommittedTail {
        UncommittedTail { committed, frames: VecDeque::new() }
    }

    pub(crate) fn is_member(&self) -> bool {
        self.committed != UncommittedTail::ALONE.committed
    }

    /// Entries up to this index are committed.
    pub(crate) fn committed(&self) -> u64 {
        self.committed
    }

    pub(crate) fn first(&self) -> Option<&UncommittedFrame> {
        self.frames.front()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Adds a durable entry unless it is committed; returns whether it was added.
    pub(crate) fn add_entry(&mut self, location: EntryLocation, before: LogCursor) -> bool {
        let EntryLocation { segment, position, entry_len, .. } = location;
        let bytes = position - FRAME_BYTES..position + padded(entry_len.into());
        self.add(UncommittedFrame { segment, bytes, before, seal: None })
    }

    /// Adds a durable seal unless it is final; returns whether it was added.
    pub(crate) fn add_seal(
        &mut self,
        segment: u64,
        seal: SegmentSummary,
        before: LogCursor,
    ) -> bool {
        let bytes = seal.end - SEAL_BYTES..seal.end;
        self.add(UncommittedFrame { segment, bytes, before, seal: Some(seal) })
    }

    fn add(&mut self, frame: UncommittedFrame) -> bool {
        let is_uncommitted = frame.before.next_index > self.committed;
        if is_uncommitted {
            self.frames.push_back(frame);
        }
        is_uncommitted
    }

    /// Commits the entries up to a higher index; returns the segments that this completes.
    pub(crate) fn commit(&mut self, index: u64) -> Vec<SegmentSummary> {
        self.committed = index;
        let count = self.frames.partition_point(|frame| frame.before.next_index <= index);
        self.frames.drain(..count).filter_map(|frame| frame.seal).collect()
    }

    /// Takes the last frame, if it follows the entry with this index.
    pub(crate) fn pop_after(&mut self, index: u64) -> Option<UncommittedFrame> {
        self.frames.back().filter(|frame| frame.before.next_index > index)?;
        self.frames.pop_back()
    }

    /// The segment of the last uncommitted entry.
    pub(crate) fn last_segment(&self) -> Option<u64> {
        self.frames.iter().rfind(|frame| frame.seal.is_none()).map(|frame| frame.segment)
    }
}
