//! Decides when a subscription wants so much of the log that a scan is faster than the indexes.
//!
//! Costs are in bytes of a scan. Returning to the indexes takes a search in every stream, so both
//! decisions need evidence in proportion to the number of streams.

use kimberlite_log::BlockLocation;

/// The cost of finding and reading one block through the index.
const BLOCK_COST: usize = 4 << 10;
/// The cost of a stream's first search.
const STREAM_COST: usize = 8 << 10;
/// The smallest number of consecutive blocks that can start a scan.
const SAMPLE_BLOCKS: usize = 256;
/// With this many streams, trying a scan is cheaper than searching each for a sample.
pub(super) const MANY_STREAMS: usize = 64;

/// The blocks that the indexes have returned since the last decision.
#[derive(Default)]
pub(super) struct DensitySample {
    min_blocks: usize,
    last: Option<BlockLocation>,
    blocks: usize,
    /// The distance in the log from the first block to the last.
    span_bytes: i64,
}

impl DensitySample {
    pub(super) fn after_scan(streams: usize) -> DensitySample {
        DensitySample { min_blocks: streams, ..DensitySample::default() }
    }

    /// Adds the next block. If a scan should start at its entry, returns the previous block.
    pub(super) fn add(&mut self, next: &BlockLocation) -> Option<BlockLocation> {
        let last = self.last.replace(*next)?;
        self.blocks += 1;
        self.span_bytes += match next.segment.saturating_sub(last.segment) {
            0 => i64::from(next.start) - i64::from(last.start),
            1 => i64::from(next.start),
            _ => i64::from(u32::MAX),
        };
        let can_start = next.index != last.index && next.segment == last.segment;
        if !can_start || self.blocks < self.min_blocks.max(SAMPLE_BLOCKS) {
            return None;
        }
        let index_cost = std::mem::take(&mut self.blocks) * BLOCK_COST;
        (2 * std::mem::take(&mut self.span_bytes) <= index_cost as i64).then_some(last)
    }
}

/// How much more a scan may cost than the indexes would have.
pub(super) struct ScanAllowance {
    left: usize,
    max: usize,
}

impl ScanAllowance {
    pub(super) fn new(streams: usize) -> ScanAllowance {
        let max = streams.saturating_mul(STREAM_COST);
        ScanAllowance { left: max, max }
    }

    /// Accounts for a step that found so many matching blocks. Returns whether to continue.
    pub(super) fn charge(&mut self, cost: usize, blocks: usize) -> bool {
        self.left = (self.left + blocks * BLOCK_COST).saturating_sub(cost).min(self.max);
        self.left > 0
    }
}
