//! What the log keeps in memory for each complete segment: 48 bytes for about 64 MiB.

use super::bytes::u64_at;
use super::entry::EntryKind;
use super::sequencer::SequencerPosition;

/// The end of the log so far, while it is read or written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogCursor {
    /// The index of the next entry; the first is 1.
    pub next_index: u64,
    /// The timestamp of the last entry; 0 before the first.
    pub last_timestamp_ns: u64,
    pub sequencer: SequencerPosition,
}

impl LogCursor {
    /// The start of a log.
    pub(crate) const START: LogCursor = LogCursor {
        next_index: 1,
        last_timestamp_ns: 0,
        sequencer: SequencerPosition { epoch: 0, ordinal: 0 },
    };

    /// Moves past the next entry.
    pub(crate) fn advance(&mut self, kind: EntryKind, epoch: u64, ordinal: u64, timestamp_ns: u64) {
        self.sequencer.admit(kind, self.next_index, epoch, ordinal);
        self.next_index += 1;
        self.last_timestamp_ns = timestamp_ns;
    }

    /// The summary of the segment that ends here, `end` being the byte after its seal.
    pub(crate) fn summary(&self, first_index: u64, end: u64) -> SegmentSummary {
        SegmentSummary {
            first_index,
            last_index: self.next_index - 1,
            last_timestamp_ns: self.last_timestamp_ns,
            end,
            sequencer: self.sequencer,
        }
    }
}

/// A complete segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSummary {
    pub first_index: u64,
    /// One less than `first_index` if the segment has no entries.
    pub last_index: u64,
    /// The timestamp of the last entry in this segment or before.
    pub last_timestamp_ns: u64,
    /// The byte after the seal.
    pub end: u64,
    /// The sequencer's position at the end of the segment.
    pub sequencer: SequencerPosition,
}

impl SegmentSummary {
    pub(crate) const BYTES: usize = 48;

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let words = [
            self.first_index,
            self.last_index,
            self.last_timestamp_ns,
            self.end,
            self.sequencer.epoch,
            self.sequencer.ordinal,
        ];
        words.into_iter().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
    }

    /// Decodes 48 bytes.
    pub(crate) fn decode(bytes: &[u8]) -> SegmentSummary {
        SegmentSummary {
            first_index: u64_at(bytes, 0),
            last_index: u64_at(bytes, 8),
            last_timestamp_ns: u64_at(bytes, 16),
            end: u64_at(bytes, 24),
            sequencer: SequencerPosition { epoch: u64_at(bytes, 32), ordinal: u64_at(bytes, 40) },
        }
    }
}
