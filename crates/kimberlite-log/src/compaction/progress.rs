//! The file `.compacted`, which records what compaction has done in this directory.
//!
//! ```text
//! magic 4 "KMBC" | crc 4 (CRC-32C of the rest) | salt 4 | position of the last complete pass 8
//! for each compacted segment: number 8 | position of the pass 8
//! ```
//! Without it, all removals are pending again. A segment whose header has an earlier position than
//! this file is *stale*: a repair or an operator has replaced it, so it may contain removed events.

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_wire::Error;

use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::errors::storage;
use crate::format::bytes::u64_at;
use crate::format::file_names::COMPACTED;
use crate::index::segment_index::SegmentIndex;

const MAGIC: &[u8] = b"KMBC";
const MAX_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub through: u64,
    pub segments: BTreeMap<u64, u64>,
}

impl Progress {
    /// `None` if the file is missing, damaged, or from another directory.
    pub(super) fn read(index: &SegmentIndex) -> Option<Progress> {
        let file = index.files.disk().open_for_reading(COMPACTED).ok()?;
        let mut bytes = vec![0; file.len().ok()?.min(MAX_BYTES) as usize];
        file.read_at(0, &mut bytes).ok()?;
        let (through, rows) = bytes.get(12..)?.split_first_chunk()?;
        let segments = rows.chunks_exact(16).map(|row| (u64_at(row, 0), u64_at(row, 8))).collect();
        let progress = Progress { through: u64::from_le_bytes(*through), segments };
        (progress.encode(index.identity.salt) == bytes).then_some(progress)
    }

    fn encode(&self, salt: u32) -> Vec<u8> {
        let rows = self.segments.iter().flat_map(|(segment, position)| [*segment, *position]);
        let mut body = salt.to_le_bytes().to_vec();
        body.extend([self.through].into_iter().chain(rows).flat_map(u64::to_le_bytes));
        [MAGIC, &crc32c::crc32c(&body).to_le_bytes(), &body].concat()
    }

    pub(super) fn save(&self, index: &SegmentIndex) -> Result<(), Error> {
        let bytes = self.encode(index.identity.salt);
        let written = write_atomically(index.files.disk(), COMPACTED, &bytes, &mut unthrottled);
        written.map(drop).map_err(|e| storage("record the progress of compaction", &e))
    }

    /// The position of the newest pass, even if it is incomplete.
    pub(super) fn newest(&self) -> u64 {
        self.segments.values().copied().fold(self.through, u64::max)
    }

    pub(super) fn is_stale(&self, index: &SegmentIndex, segment: u64) -> bool {
        self.segments.get(&segment).is_some_and(|position| {
            let header = index.files.packing().packed_header(segment).ok().flatten();
            header.is_none_or(|header| header.compacted_through < *position)
        })
    }

    pub(super) fn stale(&self, index: &SegmentIndex) -> BTreeSet<u64> {
        self.segments.keys().copied().filter(|segment| self.is_stale(index, *segment)).collect()
    }
}
