//! The blocks of many streams from a sequential read of the log.
//!
//! No index describes them. The scan compares each with its entry, and the caller must compare its
//! offset with the stream's previous block. After a failure, the caller uses the index, which
//! records the damage.

use bytes::Bytes;
use kimberlite_log::{BlockLocation, BlockScan, ScanOutcome, ScanVisitor};
use kimberlite_wire::block::{BlockHeader, BlockView};
use kimberlite_wire::stored_block::StoredBlock;

use super::loader::BlockLoader;
use crate::state::{AppliedState, Stream, parse_block};

/// A step reads about this much, which stays in the CPU's cache with the runs built from it.
const STEP_BYTES: usize = 192 << 10;
/// A scan stops at a larger entry, unless it can skip it.
pub(crate) const MAX_ENTRY_BYTES: usize = 2 << 20;
/// The costs of a read and of an index entry. The unit is the cost of scanning one byte.
const READ_COST: usize = 2 << 10;
const LOCATION_COST: usize = 32;

impl BlockLoader {
    /// Starts a scan of the log at or before a position, without searching any stream.
    pub(crate) fn start_scan_before(&self, position: u64) -> BlockScan {
        self.index().scan_segments(position)
    }
}

pub(crate) struct ScannedBlock {
    /// The index of its stream among the wanted ones.
    pub(crate) slot: usize,
    pub(crate) location: BlockLocation,
    header: BlockHeader,
    at: usize,
}

/// The wanted blocks of consecutive entries, in the order in which they are stored.
pub(crate) struct ScannedBlocks {
    pub(crate) blocks: Vec<ScannedBlock>,
    /// The work of finding them, in bytes.
    pub(crate) cost: usize,
    bytes: Bytes,
}

impl ScannedBlocks {
    /// Reads the next entries up to a position. `stream_ids` ascend. `None` if the scan has stopped.
    pub(crate) fn read(
        (loader, applied): (&BlockLoader, &AppliedState),
        scan: &mut BlockScan,
        stream_ids: &[u64],
        upto: u64,
    ) -> Option<ScannedBlocks> {
        loader.later_removals.refresh().ok()?;
        let blocks = Vec::with_capacity(STEP_BYTES / 192);
        let mut selector = Selector { loader, applied, stream_ids, blocks, cost: 0 };
        let mut step = |buffer_bytes| {
            let mut outcome = ScanOutcome::default();
            let bytes = loader.buffers.fill(buffer_bytes, |buffer| {
                outcome = scan.step(buffer, STEP_BYTES, upto, &mut selector);
                Ok(outcome.bytes)
            });
            Some((bytes.ok()?, outcome))
        };
        let (mut bytes, mut outcome) = step(2 * STEP_BYTES)?;
        if bytes.is_empty() && (1..=MAX_ENTRY_BYTES).contains(&outcome.oversized) {
            (bytes, outcome) = step(outcome.oversized)?;
        }
        let Selector { mut blocks, cost, .. } = selector;
        blocks.truncate(blocks.partition_point(|block| block.location.index < scan.next_index()));
        let cost = cost + bytes.len() + outcome.reads * READ_COST;
        (!bytes.is_empty()).then_some(ScannedBlocks { blocks, cost, bytes })
    }

    /// Validates a block, and returns it as readers get it. `tombstone` provides the memory if it
    /// has erased events.
    #[inline]
    pub(crate) fn visible<'a>(
        &'a self,
        loader: &BlockLoader,
        stream: &Stream,
        block: &ScannedBlock,
        tombstone: &'a mut Vec<u8>,
    ) -> Option<BlockView<'a>> {
        let (header, bytes) = (&block.header, &self.bytes[block.at..]);
        let offsets = header.first_offset..header.end_offset();
        (header.tenant_id == stream.identity.tenant_id).then_some(())?;
        loader.later_removals.check(header.stream_id, offsets.clone()).ok()?;
        if header.is_compacted() || (stream.has_removals() && stream.has_removed(offsets)) {
            let stored = StoredBlock::parse(bytes).ok()?;
            *tombstone = loader.tombstone(stream, &block.location, &stored).ok()?;
            return parse_block(tombstone).ok();
        }
        header.view(bytes).ok()
    }
}

struct Selector<'a> {
    loader: &'a BlockLoader,
    applied: &'a AppliedState,
    stream_ids: &'a [u64],
    blocks: Vec<ScannedBlock>,
    cost: usize,
}

impl Selector<'_> {
    #[inline]
    fn slot_of(&self, stream_id: u64) -> Option<usize> {
        let ids = self.stream_ids;
        (stream_id <= *ids.last()?).then_some(())?;
        // Consecutive ids need no search.
        let guess = stream_id.checked_sub(ids[0])? as usize;
        match ids.get(guess) {
            Some(id) if *id == stream_id => Some(guess),
            _ => ids.binary_search(&stream_id).ok(),
        }
    }
}

impl ScanVisitor for Selector<'_> {
    #[inline]
    fn visit(&mut self, header: &BlockHeader, location: BlockLocation, at: usize) {
        if let Some(slot) = self.slot_of(header.stream_id) {
            self.blocks.push(ScannedBlock { slot, location, header: *header, at });
        }
    }

    /// Skips a large append to another stream. Only the index can prove that the entry contains
    /// nothing else, because appends without a producer have no request row.
    fn skips(&mut self, first: &BlockHeader, index: u64, count: u32) -> bool {
        if self.slot_of(first.stream_id).is_some() {
            return false;
        }
        let stream = self.applied.catalogue().stream(first.stream_id).cloned();
        let (Some(stream), mut found) = (stream, 0) else { return false };
        let (from, end) = (first.first_offset, stream.head().0);
        let walked = stream.walk(self.loader.index(), &mut None, from, end, |block| {
            found += u32::from(block.index == index);
            block.index == index && found < count
        });
        self.cost += READ_COST + found as usize * LOCATION_COST;
        walked.is_ok() && found == count
    }
}
