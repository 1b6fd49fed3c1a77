//! Recognizes an intact block that a misdirected read or write has put into another entry.
//!
//! No checksum of an entry covers its blocks. Without this check, footers would index such a block,
//! compaction and backups would copy it, and the scrub would accept it.
//!
//! Entries of a group share their timestamp, and rows do not name every block. A row without a
//! stream therefore has a [`PlacementDigest`] as its first offset, which earlier releases ignore.

use std::collections::BTreeSet;

use kimberlite_wire::block::BlockHeader;

/// A checksum of the streams and first offsets of an entry's blocks. Compaction changes neither.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PlacementDigest(u32);

impl PlacementDigest {
    /// The upper half of a first offset that holds a digest.
    const TAG: u64 = 1;

    pub(crate) fn add(&mut self, block: &BlockHeader) {
        let words = [block.stream_id, block.first_offset].map(u64::to_le_bytes);
        self.0 = crc32c::crc32c_append(self.0, words.as_flattened());
    }

    pub(crate) fn encode(self) -> u64 {
        Self::TAG << 32 | u64::from(self.0)
    }
}

/// Compares an entry's blocks with its timestamp, with its request rows and with each other.
#[derive(Debug, Default)]
pub(crate) struct PlacementCheck {
    /// The stream id, first offset and end offset of each block.
    blocks: Vec<(u64, u64, u64)>,
    has_other_time: bool,
    digest: PlacementDigest,
}

impl PlacementCheck {
    pub(crate) fn add(&mut self, block: &BlockHeader, entry_timestamp_ns: u64) {
        self.has_other_time |= block.timestamp_ns != entry_timestamp_ns;
        self.digest.add(block);
        self.blocks.push((block.stream_id, block.first_offset, block.end_offset()));
    }

    pub(crate) fn clear(&mut self) {
        self.blocks.clear();
        (self.has_other_time, self.digest) = Default::default();
    }

    /// Whether the blocks can be those of an entry whose rows have these streams and offsets.
    pub(crate) fn passes(&mut self, mut rows: impl Iterator<Item = (u64, u64)>) -> bool {
        self.blocks.sort_unstable();
        let blocks = &self.blocks;
        let contains = |stream_id, offset| {
            let before = blocks.partition_point(|b| (b.0, b.1) <= (stream_id, offset));
            blocks[..before].last().is_some_and(|b| b.0 == stream_id && offset < b.2)
        };
        !self.has_other_time
            && blocks.windows(2).all(|pair| pair[0].0 != pair[1].0 || pair[0].2 == pair[1].1)
            && rows.all(|(stream_id, offset)| match stream_id {
                0 => offset >> 32 != PlacementDigest::TAG || offset == self.digest.encode(),
                _ => contains(stream_id, offset),
            })
    }
}

/// Finds a block that occurs in two entries with the same timestamp. [`PlacementCheck`] can miss
/// that in the entries of earlier releases, which have no digest.
#[derive(Debug, Default)]
pub(crate) struct RepeatCheck {
    timestamp_ns: u64,
    /// The stream id and first offset of each block with that timestamp.
    seen: BTreeSet<(u64, u64)>,
}

impl RepeatCheck {
    /// Adds the next block of a segment's effective entries.
    pub(crate) fn is_repeat(&mut self, block: &BlockHeader) -> bool {
        if std::mem::replace(&mut self.timestamp_ns, block.timestamp_ns) != block.timestamp_ns {
            self.seen.clear();
        }
        !self.seen.insert((block.stream_id, block.first_offset))
    }
}
