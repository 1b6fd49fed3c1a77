//! Loads blocks, picks the events that pass a filter, and writes them as runs.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::run_batch::RunBatchWriter;
use kimberlite_wire::runs::{RunSource, write_run};
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{Attribute, DataClass, Error, ErrorCode, EventFilter, Origin};

use super::partition_set::PartitionSet;
use crate::blocks::BlockBatch;
use crate::read::read_path::ReadPath;
use crate::state::Stream;

/// A block that may have events which pass, from an offset on.
#[derive(Clone)]
pub(super) struct MergedBlock {
    pub(super) stream: Arc<Stream>,
    pub(super) location: BlockLocation,
    pub(super) from_offset: u64,
    /// Its position in [`MergedBlocks::loaded`], unless it has yet to be read.
    pub(super) loaded_at: Option<usize>,
}

/// The blocks of one step.
#[derive(Default)]
pub(super) struct MergedBlocks {
    pub(super) queue: VecDeque<MergedBlock>,
    /// The copies and excerpts among them.
    pub(super) loaded: Option<BlockBatch>,
}

/// How much may still be sent.
#[derive(Clone, Copy)]
pub(super) struct RunBounds {
    pub(super) events: u64,
    pub(super) bytes: u64,
}

/// Runs that are ready to be sent.
#[derive(Default)]
pub(super) struct WrittenRuns {
    pub(super) bytes: Vec<u8>,
    /// If it is set, it takes the runs instead of `bytes`.
    pub(super) batch: Option<RunBatchWriter>,
    pub(super) count: usize,
    /// The offsets in them that belong to streams of health data, and the number of events, run by run.
    pub(super) audited: Vec<(Arc<Stream>, std::ops::Range<u64>, u64)>,
    /// The timestamp of the first of them.
    pub(super) audited_ns: u64,
    /// The last block that was looked at, and the offset up to which.
    pub(super) last: Option<(MergedBlock, u64)>,
}

impl WrittenRuns {
    /// See [`RunBatchWriter::push`].
    #[inline]
    fn push(
        &mut self,
        (position, stream): (u64, &str),
        principal: Option<&str>,
        view: &BlockView<'_>,
        indexes: Option<&[u32]>,
    ) -> bool {
        self.count += 1;
        if let Some(batch) = &mut self.batch {
            return batch.push((position, stream), principal, view, indexes);
        }
        let origin = |principal| view.attributes().origin().unwrap_or(Origin::new(principal, None));
        let origin = principal.map(origin).unwrap_or_default();
        write_run(&mut self.bytes, &RunSource { position, stream, origin }, view, indexes)
    }
}

/// One comparison costs much less than a hash.
enum WantedValues {
    One(Box<[u8]>),
    Many(HashSet<Box<[u8]>>),
}

impl WantedValues {
    fn new(values: &[String]) -> WantedValues {
        match values {
            [only] => WantedValues::One(only.as_bytes().into()),
            _ => WantedValues::Many(values.iter().map(|value| value.as_bytes().into()).collect()),
        }
    }

    #[inline]
    fn contains(&self, value: &[u8]) -> bool {
        match self {
            WantedValues::One(only) => **only == *value,
            WantedValues::Many(all) => all.contains(value),
        }
    }
}

pub(super) struct RunWriter {
    pub(super) filter: EventFilter,
    /// For types and for subjects, if the filter has any: those that pass.
    wanted: Vec<(Attribute, WantedValues)>,
    pub(super) partitions: Option<PartitionSet>,
    bounds: RunBounds,
    /// The exclusive upper bound of a backward read, which prefers the newest events of a block.
    pub(super) before_offset: Option<u64>,
    pub(super) skips_expired: bool,
    /// Whether it passes the expired tombstones of erased events.
    pub(super) skips_erased: bool,
    /// Whether the client can read run batches.
    pub(super) may_batch: bool,
    /// Whether the client takes every event of their type for a removal notice.
    pub(super) has_notices: bool,
    has_written: bool,
    /// The offset of the first event that it has written.
    pub(super) first_offset: Option<u64>,
    /// The last principal that a block named by its number.
    principal: (u32, Arc<str>),
}

impl RunWriter {
    pub(super) fn new(filter: EventFilter, bounds: RunBounds) -> RunWriter {
        let lists = [(Attribute::Type, &filter.types), (Attribute::Subject, &filter.subjects)];
        let wanted = lists.into_iter().filter(|(_, values)| !values.is_empty());
        let wanted =
            wanted.map(|(attribute, values)| (attribute, WantedValues::new(values))).collect();
        let principal = (0, "".into());
        RunWriter {
            filter,
            wanted,
            partitions: None,
            bounds,
            before_offset: None,
            skips_expired: false,
            skips_erased: false,
            may_batch: false,
            has_notices: false,
            has_written: false,
            first_offset: None,
            principal,
        }
    }

    pub(super) fn backwards(self, before_offset: u64) -> RunWriter {
        RunWriter { before_offset: Some(before_offset), ..self }
    }

    /// Whether a bound is reached.
    pub(super) fn is_full(&self) -> bool {
        self.bounds.events == 0 || self.bounds.bytes == 0
    }

    /// How many events may still be sent.
    pub(super) fn events_left(&self) -> u64 {
        self.bounds.events
    }

    pub(super) fn has_written(&self) -> bool {
        self.has_written
    }

    /// What writing changes. With the same progress, the same blocks give the same runs.
    pub(super) fn progress(&self) -> (RunBounds, bool) {
        (self.bounds, self.has_written)
    }

    pub(super) fn set_progress(&mut self, progress: (RunBounds, bool)) {
        (self.bounds, self.has_written) = progress;
    }

    /// The memory to reserve for the runs of so many stored bytes.
    pub(super) fn estimate_bytes(&self, stored_bytes: usize) -> usize {
        if self.wanted.is_empty() && self.partitions.is_none() { stored_bytes } else { 0 }
    }

    /// Takes blocks from the front, at least one, and writes their runs. Those before an error are
    /// written all the same.
    pub(super) fn write(
        &mut self,
        reads: &ReadPath,
        found: &mut MergedBlocks,
        runs: &mut WrittenRuns,
    ) -> Result<(), Error> {
        reads.loader.later_removals.refresh()?;
        let (blocks, loaded) = (&mut found.queue, found.loaded.take());
        // The blocks of one position are stored in another order, in which they are read at once.
        let mut stored =
            Vec::from_iter((0..blocks.len()).filter(|at| blocks[*at].loaded_at.is_none()));
        stored.sort_by_key(|at| (blocks[*at].location.segment, blocks[*at].location.start));
        let locations: Vec<_> = stored.iter().map(|at| blocks[*at].location).collect();
        let is_only = |stream: &&Arc<Stream>| blocks.iter().all(|b| Arc::ptr_eq(&b.stream, stream));
        let stream = blocks.front().map(|block| &block.stream).filter(is_only);
        let bytes = BlockBatch::read_from(&reads.cached_loader, &locations, stream.map(|s| &**s))?;
        let (mut starts, mut start) = (vec![0; blocks.len()], 0);
        for (at, location) in stored.into_iter().zip(&locations) {
            starts[at] = start;
            start += location.len();
        }
        // The index selects a block of one event only if that is likely to match.
        let likely = blocks.iter().filter(|b| b.location.count == 1).map(|b| b.location.len());
        runs.bytes.reserve(self.estimate_bytes(bytes.len()).max(likely.sum()));
        for start in starts {
            let Some(block) = blocks.front().filter(|_| !self.is_full()) else { break };
            let place = loaded.as_ref().zip(block.loaded_at).unwrap_or((&bytes, start));
            let upto = self.write_block(reads, block, place, runs)?;
            runs.last = blocks.pop_front().map(|block| (block, upto));
        }
        Ok(())
    }

    /// Returns the offset up to which it has looked.
    fn write_block(
        &mut self,
        reads: &ReadPath,
        block: &MergedBlock,
        (batch, at): (&BlockBatch, usize),
        runs: &mut WrittenRuns,
    ) -> Result<u64, Error> {
        let location = &block.location;
        let (retained, mut tombstone) =
            (block.stream.check_retained(location.first_offset), Vec::new());
        let visible = retained.and_then(|()| {
            batch.visible(&reads.loader, &block.stream, (at, location), &mut tombstone)
        });
        let offsets = block.from_offset.max(location.first_offset)..location.end_offset();
        let may_skip =
            || self.skips_expired || (self.skips_erased && block.stream.was_erased(offsets));
        match visible {
            Err(error) if error.code == ErrorCode::Removed && may_skip() => {
                Ok(location.end_offset())
            }
            view => {
                self.write_view(reads, (&block.stream, location, block.from_offset), &view?, runs)
            }
        }
    }

    /// Writes the run of a validated block from an offset on, and returns the offset up to which it
    /// has looked.
    #[inline]
    pub(super) fn write_view(
        &mut self,
        reads: &ReadPath,
        (stream, location, from_offset): (&Arc<Stream>, &BlockLocation, u64),
        view: &BlockView<'_>,
        runs: &mut WrittenRuns,
    ) -> Result<u64, Error> {
        let identity = &stream.identity;
        let damaged = |why| reads.loader.damage().note(location, identity.stream_id, why);
        let header = &view.header;
        let skipped = from_offset.saturating_sub(header.first_offset) as u32;
        let fits = u64::from(header.count) <= self.bounds.events
            && u64::from(header.body_len) <= self.bounds.bytes
            && self.before_offset.is_none_or(|before| view.end_offset() <= before);
        let (indexes, looked) = match skipped == 0 && fits && self.wants_whole(view) {
            true => (None, header.count),
            false => {
                let picked = self.pick(view, skipped);
                let (indexes, looked) = picked.ok_or_else(|| damaged("a column is malformed"))?;
                (Some(indexes), looked)
            }
        };
        let (first, last) = match indexes.as_deref() {
            None => (0, header.count - 1),
            Some([]) => return Ok(header.first_offset + u64::from(looked)),
            Some(indexes) => (indexes[0], indexes[indexes.len() - 1]),
        };
        let count = indexes.as_ref().map_or(header.count as usize, Vec::len);
        let is_erased = stream.has_removals()
            && indexes.as_deref().is_some_and(|indexes| are_erased(view, indexes));
        let before = runs.bytes.len();
        let principal = (!is_erased).then(|| self.principal(reads, view.writer_number()));
        let picked = indexes.as_deref().filter(|_| count < header.count as usize);
        if !runs.push((location.index, &identity.name), principal, view, picked) {
            return Err(damaged("a column is malformed"));
        }
        self.has_written = true;
        self.first_offset.get_or_insert(header.first_offset + u64::from(first));
        self.bounds.events -= count as u64;
        self.bounds.bytes = self.bounds.bytes.saturating_sub((runs.bytes.len() - before) as u64);
        if identity.data_class == DataClass::Phi {
            let offset = |index: u32| header.first_offset + u64::from(index);
            if runs.audited.is_empty() {
                runs.audited_ns = location.timestamp_ns;
            }
            runs.audited.push((stream.clone(), offset(first)..offset(last) + 1, count as u64));
        }
        Ok(header.first_offset + u64::from(looked))
    }

    /// Whether all events evidently pass: there is no filter, or the only event matches.
    #[inline]
    fn wants_whole(&self, view: &BlockView<'_>) -> bool {
        if self.partitions.is_some() || (self.has_notices && !false_notices(view).is_empty()) {
            return false;
        }
        self.wanted.iter().all(|(attribute, wanted)| {
            view.header.count == 1
                && view.erased().is_none()
                && view.attributes().column(*attribute).is_some_and(|mut column| {
                    column.next().is_some_and(|value| wanted.contains(value))
                        && column.is_complete()
                })
        })
    }

    /// The indexes of the events that pass and fit, and how many of the block's were looked at.
    fn pick(&mut self, view: &BlockView<'_>, skipped: u32) -> Option<(Vec<u32>, u32)> {
        let count = view.header.count;
        let mut indexes: Vec<u32> = (skipped..count).collect();
        for (attribute, wanted) in &self.wanted {
            let Some(mut column) = view.attributes().column(*attribute) else {
                return Some((Vec::new(), count));
            };
            let mut next = 0;
            indexes.retain(|index| {
                let passed = index - std::mem::replace(&mut next, index + 1);
                column.nth(passed as usize).is_some_and(|value| wanted.contains(value))
            });
            column.by_ref().for_each(drop);
            column.is_complete().then_some(())?;
        }
        if self.has_notices
            && let hidden @ [_, ..] = &false_notices(view)[..]
        {
            let stream = view.header.stream_id;
            tracing::warn!(stream, "skipping stored events of the reserved type {REMOVAL}");
            indexes.retain(|index| hidden.binary_search(index).is_err());
        }
        if let Some(partitions) = &self.partitions {
            partitions.retain(view, &mut indexes)?;
        }
        if let Some(before) = self.before_offset {
            indexes.retain(|index| view.header.first_offset + u64::from(*index) < before);
            indexes.reverse();
        }
        let mut bytes = 0;
        let beyond = indexes.iter().enumerate().position(|(taken, index)| {
            bytes += view.event(*index as usize).map_or(0, |data| data.len() as u64);
            let is_first = taken == 0 && !self.has_written;
            taken as u64 >= self.bounds.events || (bytes > self.bounds.bytes && !is_first)
        });
        let looked = beyond.map_or(count, |beyond| indexes[beyond]);
        if let Some(beyond) = beyond {
            self.bounds.bytes = 0;
            indexes.truncate(beyond);
        }
        if self.before_offset.is_some() {
            indexes.reverse();
        }
        Some((indexes, looked))
    }

    #[inline]
    fn principal(&mut self, reads: &ReadPath, number: u32) -> &str {
        if number != self.principal.0 {
            let name = reads.applied.catalogue().principals.name(number).cloned();
            self.principal = (number, name.unwrap_or_default());
        }
        &self.principal.1
    }
}

/// The indexes of the events with the type of a notice, which earlier releases did not reserve.
fn false_notices(view: &BlockView<'_>) -> Vec<u32> {
    let types = view.attributes().column(Attribute::Type).into_iter().flatten();
    (0..).zip(types).filter(|(_, name)| *name == REMOVAL.as_bytes()).map(|(at, _)| at).collect()
}

/// Whether all events at these ascending indexes are tombstones.
fn are_erased(view: &BlockView<'_>, indexes: &[u32]) -> bool {
    let mut erased = view.erased().into_iter().flat_map(|erased| erased.offsets());
    indexes.iter().all(|index| erased.any(|at| at == view.header.first_offset + u64::from(*index)))
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::block::{BlockDraft, write_block};
    use kimberlite_wire::{EventBatch, NewEvent};

    use super::*;
    use crate::state::parse_block;

    /// An event that an earlier release stored cannot pass for a notice, and others still get it.
    #[test]
    fn stored_events_are_not_notices() {
        let events = ["a", REMOVAL, "b"].map(|name| NewEvent::new("{}").event_type(name));
        let (batch, mut block) = (EventBatch::from_events(events).unwrap(), Vec::new());
        let draft = BlockDraft {
            tenant_id: 1,
            stream_id: 2,
            first_offset: 0,
            timestamp_ns: 1,
            count: 3,
            content: [0; 32],
            body_crc: batch.crc(),
        };
        write_block(&mut block, &[0; 32], &draft, batch.payload());
        let view = parse_block(&block).unwrap();
        let mut writer =
            RunWriter::new(EventFilter::default(), RunBounds { events: 9, bytes: 999 });
        assert!(writer.wants_whole(&view));
        writer.has_notices = true;
        assert!(!writer.wants_whole(&view));
        assert_eq!(writer.pick(&view, 0), Some((vec![0, 2], 3)));
    }
}
