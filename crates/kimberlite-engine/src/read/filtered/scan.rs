//! Writes the runs of many streams from a sequential read of the log.
//!
//! A step takes effect as a whole or not at all. After a failure, the indexes continue at each
//! stream's next offset, and report the error at the right event.

use std::sync::Arc;

use kimberlite_log::BlockScan;
use kimberlite_wire::run_batch::RunBatchWriter;
use kimberlite_wire::runs::write_progress_at;
use kimberlite_wire::{Place, limit};

use super::density::ScanAllowance;
use super::runs::{RunWriter, WrittenRuns};
use crate::blocks::{MAX_ENTRY_BYTES, ScannedBlock, ScannedBlocks};
use crate::read::read_path::ReadPath;
use crate::state::Stream;

/// A stream, and the offset at which it continues if that has been looked up.
pub(super) type StreamOffset = (Arc<Stream>, Option<u64>);

pub(super) struct LogScan {
    log: BlockScan,
    /// All events before this place have been written.
    pub(super) place: Place,
    upto: u64,
    /// In the order of their ids.
    pub(super) streams: Vec<StreamOffset>,
    stream_ids: Vec<u64>,
    allowance: ScanAllowance,
    pub(super) has_ended: bool,
}

impl LogScan {
    /// The streams must have no block between the start of `log` and `place`.
    pub(super) fn new(
        log: BlockScan,
        (place, upto): (Place, u64),
        mut streams: Vec<StreamOffset>,
    ) -> LogScan {
        streams.sort_by_cached_key(|(stream, _)| stream.identity.stream_id);
        let stream_ids = streams.iter().map(|(stream, _)| stream.identity.stream_id).collect();
        let allowance = ScanAllowance::new(streams.len());
        LogScan { log, place, upto, streams, stream_ids, allowance, has_ended: false }
    }

    /// The first position that may have unwritten events.
    pub(super) fn next_position(&self) -> u64 {
        self.place.position.max(self.log.next_index())
    }

    /// The runs of the next entries before the position `barrier`, and a progress marker if the
    /// place has advanced.
    pub(super) fn step(
        &mut self,
        reads: &ReadPath,
        writer: &mut RunWriter,
        barrier: u64,
    ) -> WrittenRuns {
        let (upto, mut previous_offsets) = (self.upto.min(barrier - 1), Vec::new());
        self.try_step(reads, writer, upto, &mut previous_offsets).unwrap_or_else(|| {
            for (slot, offset) in previous_offsets.into_iter().rev() {
                self.streams[slot].1 = Some(offset);
            }
            self.has_ended = true;
            WrittenRuns::default()
        })
    }

    fn try_step(
        &mut self,
        reads: &ReadPath,
        writer: &mut RunWriter,
        upto: u64,
        previous_offsets: &mut Vec<(usize, u64)>,
    ) -> Option<WrittenRuns> {
        // The runs of a scan cannot be written again, so they must fit into the shared memory.
        (reads.loader.held.available_permits() >= MAX_ENTRY_BYTES).then_some(())?;
        let source = (&reads.loader, &*reads.applied);
        let scanned = ScannedBlocks::read(source, &mut self.log, &self.stream_ids, upto)?;
        self.prefetch(&scanned.blocks);
        let retained = self.advance(reads, &scanned.blocks, writer, previous_offsets)?;
        let (mut runs, mut tombstone) = (WrittenRuns::default(), Vec::new());
        let buffer = Vec::with_capacity(writer.estimate_bytes(scanned.cost));
        match writer.may_batch {
            true => runs.batch = Some(RunBatchWriter::new(buffer)),
            false => runs.bytes = buffer,
        }
        for block in retained {
            let stream = &self.streams[block.slot].0;
            let view = scanned.visible(&reads.loader, stream, block, &mut tombstone)?;
            writer.write_view(reads, (stream, &block.location, 0), &view, &mut runs).ok()?;
        }
        let (place, timestamp_ns) = (Place::before(self.log.next_index()), self.log.timestamp_ns());
        match runs.batch.take() {
            _ if place <= self.place => (runs.count == 0).then_some(())?,
            Some(batch) => runs.bytes = batch.finish(place.position, timestamp_ns),
            None => write_progress_at(&mut runs.bytes, place, timestamp_ns),
        }
        (runs.bytes.len() as u64 <= limit::BATCH_BYTES).then_some(())?;
        self.place = self.place.max(place);
        self.has_ended =
            !self.allowance.charge(scanned.cost, runs.count) || place.position > self.upto;
        Some(runs)
    }

    /// Thousands of streams do not fit the CPU's cache. In a loop this short, their misses overlap.
    fn prefetch(&self, blocks: &[ScannedBlock]) {
        for block in blocks {
            let stream = &self.streams[block.slot].0;
            let (tenant_id, name) = (stream.identity.tenant_id, stream.identity.name.as_bytes());
            std::hint::black_box((stream.has_removals(), tenant_id, name.first().copied()));
        }
    }

    /// Checks that each block continues its stream, and returns the retained ones in the order of
    /// their places.
    fn advance<'a>(
        &mut self,
        reads: &ReadPath,
        blocks: &'a [ScannedBlock],
        writer: &RunWriter,
        previous_offsets: &mut Vec<(usize, u64)>,
    ) -> Option<Vec<&'a ScannedBlock>> {
        let mut retained = Vec::with_capacity(blocks.len());
        previous_offsets.reserve(blocks.len());
        for block in blocks {
            let (stream, next) = &mut self.streams[block.slot];
            let expected =
                next.or_else(|| stream.offset_at(reads.loader.index(), self.place).ok())?;
            (block.location.first_offset == expected).then_some(())?;
            previous_offsets.push((block.slot, expected));
            *next = Some(block.location.end_offset());
            match !stream.has_expired(expected) {
                true => retained.push(block),
                false => writer.skips_expired.then_some(())?,
            }
        }
        for entry in retained.chunk_by_mut(|a, b| a.location.index == b.location.index) {
            entry.sort_unstable_by_key(|b| (b.slot as u64) << 32 | u64::from(b.location.start));
        }
        Some(retained)
    }
}
