//! Counts the events that a named reader or the partitions of a worker group have not passed.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::partition::partition_of;
use kimberlite_wire::{Attribute, Error, Place, ReaderInfo};

use super::read_path::ReadPath;
use crate::errors;
use crate::pool::Pipe;
use crate::state::{Stream, parse_block};

/// Each block uses at least this much of `examined_bytes`, which limits the number of small reads.
const MIN_BLOCK_BYTES: usize = 4 << 10;

/// What lags are measured against.
pub(super) struct LagMoment {
    pub(super) reads: Arc<ReadPath>,
    pub(super) position: u64,
    pub(super) now_ns: u64,
    /// About how much it reads per group to find out which events the faster partitions have passed.
    pub(super) examined_bytes: usize,
}

impl LagMoment {
    pub(super) fn with_lag(
        &self,
        mut info: ReaderInfo,
        streams: &[Arc<Stream>],
        partitions: &[Place],
        work: &Pipe,
    ) -> Result<ReaderInfo, Error> {
        let (index, mut oldest_ns) = (self.reads.loader.index(), self.now_ns);
        let mut budget = self.examined_bytes;
        for stream in streams {
            if work.is_cancelled() {
                return Err(errors::closed());
            }
            let (from, end) =
                (stream.offset_at(index, info.place)?, stream.end_at(index, self.position)?);
            let mut from = from.max(stream.first_offset());
            while budget > 0
                && !work.is_cancelled()
                && let Some(block) = self.block_lag(stream, from..end, partitions)
            {
                (from, budget) = (block.end_offset, budget.saturating_sub(block.bytes));
                info.lag_events += block.events;
                if block.events > 0 {
                    oldest_ns = oldest_ns.min(block.timestamp_ns);
                }
            }
            info.lag_events += end.saturating_sub(from);
            stream.walk(index, &mut None, from, end, |block| {
                oldest_ns = oldest_ns.min(block.timestamp_ns);
                false
            })?;
        }
        info.lag_ms = info.lag_ms.max((self.now_ns - oldest_ns) / 1_000_000);
        Ok(info)
    }

    /// Examines the first block of some offsets. `None` if no partition has reached it, or if it
    /// cannot be read; all of the offsets then count as lag.
    fn block_lag(
        &self,
        stream: &Stream,
        offsets: Range<u64>,
        partitions: &[Place],
    ) -> Option<BlockLag> {
        let (furthest, loader, mut first) = (partitions.iter().max()?, &self.reads.loader, None);
        let walked = stream.walk(loader.index(), &mut None, offsets.start, offsets.end, |block| {
            first = Some(*block);
            false
        });
        let (block, stream_id) = (walked.ok().and(first)?, stream.identity.stream_id);
        let place = |offset| Place { position: block.index, stream_id, offset };
        if place(offsets.start) >= *furthest {
            return None;
        }
        let loaded = loader.load_checked(stream, &[block]).ok()?;
        let view = parse_block(&loaded).ok()?;
        let (mut subjects, mut events) = (view.attributes().column(Attribute::Subject), 0);
        for offset in block.first_offset..block.end_offset() {
            let subject = subjects.as_mut().and_then(|column| column.next());
            let partition = partition_of(subject, stream_id, partitions.len() as u32) as usize;
            events +=
                u64::from(offsets.contains(&offset) && place(offset) >= partitions[partition]);
        }
        let (end_offset, bytes) = (block.end_offset(), loaded.len().max(MIN_BLOCK_BYTES));
        Some(BlockLag { events, timestamp_ns: block.timestamp_ns, end_offset, bytes })
    }
}

/// One block's part of a group's lag.
struct BlockLag {
    /// The events that their own partitions have not passed.
    events: u64,
    timestamp_ns: u64,
    end_offset: u64,
    bytes: usize,
}
