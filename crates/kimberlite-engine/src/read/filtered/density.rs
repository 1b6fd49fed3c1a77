//! Decides when a subscription wants so much of the log that a scan is faster than the indexes.

use kimberlite_log::BlockLocation;

/// The number of consecutive blocks on which a decision is based.
const SAMPLE_BLOCKS: usize = 256;
/// The indexes cost little per byte of larger blocks.
const MAX_AVERAGE_BYTES: usize = 2 << 10;

/// Whether this share of a range justifies reading all of it. Frames, entry headers and request
/// rows alone can take more than half.
pub(super) fn is_dense(wanted_bytes: usize, range_bytes: usize) -> bool {
    wanted_bytes > range_bytes / 3
}

/// The blocks that the indexes have returned since the last decision.
#[derive(Default)]
pub(super) struct DensitySample {
    first_and_last: Option<(BlockLocation, BlockLocation)>,
    blocks: usize,
    bytes: usize,
}

impl DensitySample {
    /// Adds the next block. If a scan should start at its entry, returns the previous block.
    pub(super) fn add(&mut self, next: &BlockLocation) -> Option<BlockLocation> {
        let (first, last) = self.first_and_last.unwrap_or((*next, *next));
        if self.blocks < SAMPLE_BLOCKS || next.index == last.index {
            self.first_and_last = Some((first, *next));
            self.blocks += 1;
            self.bytes += next.len();
            return None;
        }
        let DensitySample { blocks, bytes, .. } = std::mem::take(self);
        let pays = first.segment == next.segment
            && bytes / blocks <= MAX_AVERAGE_BYTES
            && is_dense(bytes, next.start.saturating_sub(first.start) as usize);
        pays.then_some(last)
    }
}
