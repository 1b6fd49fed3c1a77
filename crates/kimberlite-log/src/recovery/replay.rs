//! Applies what the log has after the checkpoint.

use std::sync::Arc;

use kimberlite_wire::Error;

use super::evidence::DurableExtent;
use super::{LastSegment, Recovery};
use crate::damage::SegmentDamage;
use crate::disk::Preallocation;
use crate::disk::atomic_write::unthrottled;
use crate::format::footer::FooterId;
use crate::format::segment::{LogIdentity, SEGMENT_HEADER_BYTES};
use crate::format::segment_summary::{LogCursor, SegmentSummary};
use crate::index::checkpoint_files;
use crate::index::footer_builder::{FooterBuilder, SegmentFiles};
use crate::index::segment_index::SegmentIndex;
use crate::index::state_machine::StateMachine;
use crate::scan::SegmentScanner;
use crate::uncommitted::UncommittedTail;

/// The footers of the last complete segments are left to the segment indexer, which makes them
/// after the log is open.
const SEGMENTS_LEFT_TO_INDEXER: u64 = 2;

pub(super) struct Replay<'a> {
    pub recovery: &'a Recovery<'a>,
    pub identity: LogIdentity,
    pub index: &'a Arc<SegmentIndex>,
    /// Whether to use footers, and to write them and a checkpoint where the disk allows it.
    pub uses_footers: bool,
    /// Advances with every entry.
    pub cursor: &'a mut LogCursor,
    /// Takes the entries that are not committed; the others are applied.
    pub tail: &'a mut UncommittedTail,
    pub machine: &'a mut dyn StateMachine,
}

impl Replay<'_> {
    /// Reads from a position in the first incomplete segment up to segment `last`, which may end
    /// anywhere. Stops with its damage in an earlier one that is not complete.
    pub(super) fn run(
        &mut self,
        mut position: u64,
        last: u64,
        extents: &[DurableExtent],
    ) -> Result<(LastSegment, Option<SegmentDamage>), Error> {
        let first = self.index.complete_count() + 1;
        let mut number = first;
        loop {
            self.machine.note_replay(number - first, last - first + 1);
            let proof = extents.iter().find(|extent| extent.complete >= number);
            let segment = self.replay_segment(number, position, last, proof.is_some())?;
            if number == last {
                return Ok((segment, None));
            }
            if !segment.end.sealed {
                let why = segment.end.damage.unwrap_or("it ends without a seal");
                let source = proof.map_or("a later segment", |extent| &extent.source);
                let why = format!("{why}; {source} proves that it was complete");
                let damage = SegmentDamage::new(number, segment.end.end, why);
                return Ok((segment, Some(damage)));
            }
            (number, position) = (number + 1, SEGMENT_HEADER_BYTES);
        }
    }

    fn replay_segment(
        &mut self,
        number: u64,
        position: u64,
        last: u64,
        is_proven_complete: bool,
    ) -> Result<LastSegment, Error> {
        let from_start = position <= SEGMENT_HEADER_BYTES;
        let recovery = self.recovery;
        let first_index = recovery.first_index(number, self.cursor.next_index, from_start)?;
        let file = recovery.open(number)?;
        let disk = recovery.files.disk();
        let builds_footer = self.uses_footers
            && disk.preallocation() != Preallocation::None
            && from_start
            && last - number > SEGMENTS_LEFT_TO_INDEXER
            && self.index.indexed() + 1 == number;
        let mut builder = builds_footer.then(|| self.index.footer_builder(number));
        let (machine, tail, mut before) = (&mut *self.machine, &mut *self.tail, *self.cursor);
        let mut scanner = SegmentScanner {
            identity: self.identity,
            cursor: self.cursor,
            visit: &mut |view, location| {
                let (header, is_uncommitted) = (view.header(), tail.add_entry(location, before));
                before.advance(header.kind, header.epoch, header.ordinal, header.timestamp_ns);
                if is_uncommitted {
                    return Ok(());
                }
                if let Some(builder) = &mut builder {
                    builder.add(view, location)?;
                }
                machine.apply(view, location)
            },
        };
        let end = scanner.scan(number, &file, position)?;
        let summary = self.cursor.summary(first_index, end.end);
        if end.sealed && (is_proven_complete || !self.tail.add_seal(number, summary, *self.cursor))
        {
            self.index.add_complete(summary);
            if let Some(builder) = builder {
                self.write_footer(number, builder, &summary);
                if last - number == SEGMENTS_LEFT_TO_INDEXER + 1 {
                    self.write_checkpoint(number);
                }
            } else if self.uses_footers && disk.is_read_only() {
                self.use_footer(number);
            }
        }
        Ok(LastSegment { number, file, first_index, end })
    }

    /// Writes the footer of a segment that was just read anyway, so that the blocks of a log
    /// without footers need not fit into memory. If this fails, the footer is made later.
    fn write_footer(&mut self, segment: u64, builder: FooterBuilder, summary: &SegmentSummary) {
        let SegmentFiles { footer: bytes, run } = builder.finish(summary);
        let footer = FooterId::of_segment(segment);
        if self.index.is_intact(footer) || self.index.write_footer(footer, &bytes, &mut unthrottled)
        {
            self.index.add_run(segment, run.as_deref(), &mut unthrottled);
            self.index.set_indexed(segment);
            self.machine.drop_block_locations(segment);
        }
    }

    /// Leaves the blocks of a segment to its footer, if it and all before it have one.
    fn use_footer(&mut self, segment: u64) {
        if self.index.indexed() + 1 == segment
            && self.index.is_intact(FooterId::of_segment(segment))
        {
            self.index.set_indexed(segment);
            self.machine.drop_block_locations(segment);
        }
    }

    fn write_checkpoint(&self, segment: u64) {
        if self.index.indexed() < segment {
            return;
        }
        let Some(header) = self.index.checkpoint_header(segment) else { return };
        let (disk, body) = (self.recovery.files.disk(), self.machine.encode(segment + 1));
        if let Err(error) = checkpoint_files::write(disk, &header, &body, &mut unthrottled) {
            tracing::warn!(%error, "cannot write a checkpoint; trying again later");
        }
    }
}
