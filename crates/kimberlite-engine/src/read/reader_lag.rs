//! Counts the events that a named reader or the partitions of a worker group have not passed.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::partition::partition_of;
use kimberlite_wire::{Attribute, Error, Place, ReaderInfo};

use super::read_path::ReadPath;
use crate::blocks::BlockSearch;
use crate::errors;
use crate::pool::Pipe;
use crate::state::{Stream, column_values, parse_block};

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
            let mut from = stream.first_retained(from..end).start;
            while budget > 0
                && !work.is_cancelled()
                && let Some(block) = self.block_lag(stream, from..end, partitions)
            {
                from = stream.first_retained(block.end_offset..end).start;
                budget = budget.saturating_sub(block.bytes);
                info.lag_events += block.events;
                if block.events > 0 {
                    oldest_ns = oldest_ns.min(block.timestamp_ns);
                }
            }
            info.lag_events += stream.count_retained(from..end);
            stream.walk(index, &mut None, from, end, |block| {
                oldest_ns = oldest_ns.min(block.timestamp_ns);
                false
            })?;
        }
        info.lag_ms = info.lag_ms.max((self.now_ns - oldest_ns) / 1_000_000);
        Ok(info)
    }

    /// Whether a partition has not passed an event of any of these types.
    pub(super) fn has_lag_in_types(
        &self,
        types: &[String],
        streams: &[Arc<Stream>],
        partitions: &[Place],
        work: &Pipe,
    ) -> Result<bool, Error> {
        let (loader, filter) = (&self.reads.loader, AttributeFilter::new(types, &[""; 0]));
        let slowest = partitions.iter().copied().min().unwrap_or_default();
        let check = || if work.is_cancelled() { Err(errors::closed()) } else { Ok(()) };
        for stream in streams {
            let (index, stream_id) = (loader.index(), stream.identity.stream_id);
            let offsets = stream.offset_at(index, slowest)?..stream.end_at(index, self.position)?;
            let search = BlockSearch::new(&filter, offsets);
            let lagging = search.find_while(loader, stream, &check, |block, view| {
                let column = |attribute| column_values(view.attributes(), attribute, block.count);
                let events = column(Attribute::Type)?.into_iter().zip(column(Attribute::Subject)?);
                let is_lagging = |((event_type, subject), offset): ((&[u8], &[u8]), u64)| {
                    let partition = partition_of(Some(subject), stream_id, partitions.len() as u32);
                    let place = Place { position: block.index, stream_id, offset };
                    place >= partitions[partition as usize]
                        && types.iter().any(|wanted| wanted.as_bytes() == event_type)
                };
                Ok(events.zip(block.first_offset..).any(is_lagging).then_some(()))
            });
            match lagging {
                Ok(None) => {}
                // As in `with_lag`, events that cannot be read count as lag.
                _ => return check().map(|()| true),
            }
        }
        Ok(false)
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
