//! How a leader chooses the segments of its entries.

use crate::format::bytes::padded;
use crate::format::entry::{EntryDraft, EntryLocation};
use crate::format::log_entry::LogEntry;
use crate::format::segment::{FRAME_BYTES, SEAL_BYTES, SEGMENT_HEADER_BYTES};
use crate::options::LogOptions;
use crate::space::planned_segment_size;

/// Where a member's log ends once an entry is written, which is known before it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    segment: u64,
    position: u64,
}

impl LogEnd {
    /// The end of a log without entries.
    pub const START: LogEnd = LogEnd { segment: 1, position: SEGMENT_HEADER_BYTES };

    /// The end of a written entry.
    pub fn of(location: EntryLocation) -> LogEnd {
        let position = location.position.saturating_add(padded(location.entry_len.into()));
        LogEnd { segment: location.segment, position }
    }

    /// The end after one more entry.
    pub fn after(self, entry: &LogEntry) -> LogEnd {
        let start =
            if entry.segment == self.segment { self.position } else { SEGMENT_HEADER_BYTES };
        LogEnd { segment: entry.segment, position: start.saturating_add(frame_bytes(&entry.draft)) }
    }

    /// The segment for the next entry: this one for as long as the entry fits into what the members
    /// have filled with zeroes ahead.
    pub fn segment_for(self, draft: &EntryDraft, segment_bytes: u64) -> u64 {
        let options = LogOptions { segment_bytes, ..LogOptions::DEFAULT };
        let end = self.position.saturating_add(frame_bytes(draft) + SEAL_BYTES);
        let fits = end <= planned_segment_size(&options, self.segment);
        self.segment.saturating_add(u64::from(!fits && self.position > SEGMENT_HEADER_BYTES))
    }
}

fn frame_bytes(draft: &EntryDraft) -> u64 {
    FRAME_BYTES + padded(draft.entry_len())
}
