//! Finds the retained blocks of many ranges of offsets, in batches.
//!
//! Expiry can leave a stream with a short range for each event that stays. Taken one at a time,
//! each would decode a page of the index, and a whole chunk of its compacted segment.

use std::ops::Range;

use kimberlite_log::BlockLocation;
use kimberlite_wire::{Error, ErrorCode};

use super::loader::BlockLoader;
use crate::state::{CachedPage, Stream};

/// The retained blocks that have any offset of some ascending ranges.
pub(crate) struct RetainedBlocks<'a, I> {
    loader: &'a BlockLoader,
    stream: &'a Stream,
    later_ranges: I,
    /// What remains of the current range.
    rest: Range<u64>,
    page: CachedPage,
}

impl<'a, I: Iterator<Item = Range<u64>>> RetainedBlocks<'a, I> {
    pub(crate) fn new(loader: &'a BlockLoader, stream: &'a Stream, ranges: I) -> Self {
        RetainedBlocks { loader, stream, later_ranges: ranges, rest: 0..0, page: None }
    }

    /// Returns the next blocks, which take about `max_bytes`. It is empty at the end.
    pub(crate) fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<BlockLocation>, Error> {
        let mut blocks = Vec::new();
        let mut bytes = 0;
        while bytes < max_bytes {
            let retained = self.stream.first_retained(self.rest.clone());
            if retained.is_empty() {
                let Some(next) = self.later_ranges.next() else { break };
                self.rest = next;
                continue;
            }
            let room = max_bytes - bytes;
            let found = match self.loader.find_blocks(self.stream, &mut self.page, retained, room) {
                // The blocks before a lost segment come first, and the next call fails.
                Err(error) if error.code == ErrorCode::Corruption && !blocks.is_empty() => break,
                found => found?,
            };
            self.rest.start = found.last().map_or(self.rest.end, BlockLocation::end_offset);
            bytes += found.iter().map(BlockLocation::len).sum::<usize>();
            blocks.extend(found);
        }
        Ok(blocks)
    }
}
