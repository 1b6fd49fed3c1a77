//! Computes from the index what blocks count toward a tenant's quota.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::LedgerEntry;
use kimberlite_wire::Error;

use super::read_path::ReadPath;
use crate::blocks::{missing_block, removed_ranges};
use crate::state::{Stream, block_usage};

/// One lookup lists blocks of up to this size in total, without reading them.
const LOOKUP_BYTES: usize = 4 << 20;

/// The lookups in one step of a measurement.
const STEP_LOOKUPS: usize = 64;

/// Sums the usage of a tenant's retained blocks up to a position, in bounded steps.
pub(crate) struct UsageMeasurement {
    streams: Vec<Arc<Stream>>,
    position: u64,
    /// Where the last of the streams continues.
    next_offset: u64,
    pub(crate) bytes: u64,
}

impl UsageMeasurement {
    pub(crate) fn new(reads: &ReadPath, tenant_id: u64, position: u64) -> Result<Self, Error> {
        let streams =
            reads.applied.catalogue().live(tenant_id)?.streams_after(0).cloned().collect();
        Ok(UsageMeasurement { streams, position, next_offset: 0, bytes: 0 })
    }

    pub(crate) fn is_done(&self) -> bool {
        self.streams.is_empty()
    }

    pub(crate) fn step(&mut self, reads: &ReadPath) -> Result<(), Error> {
        for _ in 0..STEP_LOOKUPS {
            let Some(stream) = self.streams.last() else { break };
            let end = stream.end_at(reads.loader.index(), self.position)?;
            let offsets = stream.first_retained(self.next_offset..end);
            if offsets.is_empty() {
                self.streams.pop();
                self.next_offset = 0;
                continue;
            }
            for block in first_blocks(reads, stream, offsets)? {
                self.bytes += usage(stream, &block, &OffsetSet::default());
                self.next_offset = block.end_offset();
            }
        }
        Ok(())
    }
}

/// How much a tenant's usage falls when these records are applied.
pub(crate) fn released_usage(reads: &ReadPath, records: &[LedgerEntry]) -> Result<u64, Error> {
    let mut removed: Vec<_> = records
        .iter()
        .flat_map(|record| {
            let is_expiry = record.is_expiry();
            removed_ranges(record).into_iter().map(move |(id, offsets)| (id, offsets, is_expiry))
        })
        .collect();
    removed.sort_by_key(|(stream_id, ..)| *stream_id);
    let mut bytes = 0;
    for ranges in removed.chunk_by(|a, b| a.0 == b.0) {
        let stream = reads.applied.catalogue().stream(ranges[0].0).cloned();
        let Some(stream) = stream.filter(|stream| !stream.is_internal()) else { continue };
        let expiring = ranges.iter().filter(|r| r.2).map(|r| r.1.clone()).collect();
        let offsets = ranges.iter().map(|r| r.1.clone()).collect();
        bytes += released_in(reads, &stream, &offsets, &expiring)?;
    }
    Ok(bytes)
}

/// `removed` includes the offsets that expire.
fn released_in(
    reads: &ReadPath,
    stream: &Stream,
    removed: &OffsetSet,
    expiring: &OffsetSet,
) -> Result<u64, Error> {
    let (mut rest, mut bytes) = (stream.first_offset()..stream.head().0, 0);
    while let Some(offsets) = removed.within(rest.clone()).next() {
        for block in first_blocks(reads, stream, offsets)? {
            rest.start = block.end_offset();
            if stream.has_expired(block.first_offset) {
                continue;
            }
            let expires = expiring.contains(block.first_offset);
            let after = if expires { 0 } else { usage(stream, &block, removed) };
            bytes += usage(stream, &block, &OffsetSet::default()) - after;
        }
    }
    Ok(bytes)
}

/// At least one of the first blocks of a range that is not empty.
fn first_blocks(
    reads: &ReadPath,
    stream: &Stream,
    offsets: Range<u64>,
) -> Result<Vec<BlockLocation>, Error> {
    let blocks = reads.loader.find_blocks(stream, &mut None, offsets.clone(), LOOKUP_BYTES)?;
    if blocks.is_empty() { Err(missing_block(stream, offsets.start)) } else { Ok(blocks) }
}

/// The usage of a retained block if more events were erased. The index has no sizes of events, so
/// a body counts until all of them are erased.
fn usage(stream: &Stream, block: &BlockLocation, more: &OffsetSet) -> u64 {
    let offsets = block.first_offset..block.end_offset();
    let erased = stream.erased(offsets.clone()).into_iter().chain(more.within(offsets.clone()));
    match erased.collect::<OffsetSet>().covers(offsets) {
        true => block_usage(0, 0),
        false => block_usage(block.body_len as usize, block.count),
    }
}
