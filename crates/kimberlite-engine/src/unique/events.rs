//! Reads the retained events of a stream with their subjects.

use std::iter::once;
use std::ops::Range;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::{Error, ErrorCode};

use crate::blocks::{BlockBatch, BlockLoader, BlockSearch, RetainedBlocks};
use crate::state::{Stream, visit_stored_events};

/// How much a scan reads at once.
const SCAN_BYTES: usize = 1 << 20;
/// For more subjects, a scan is cheaper than the index, each of whose steps looks up all of them.
const MAX_SEARCHED_SUBJECTS: usize = 1_024;

/// Receives an event's offset, subject and data.
pub(super) type EventVisitor<'a> = &'a mut dyn FnMut(u64, &[u8], &[u8]);

#[derive(Clone, Copy)]
pub(super) struct StreamReader<'a> {
    pub(super) loader: &'a BlockLoader,
    pub(super) stream: &'a Stream,
}

impl StreamReader<'_> {
    /// Visits those events of the blocks that are within `offsets`. A restore and a lagging member
    /// may have blocks that are compacted before their records, so this accepts them.
    pub(super) fn visit(
        self,
        blocks: &[BlockLocation],
        offsets: &Range<u64>,
        visit: EventVisitor<'_>,
    ) -> Result<(), Error> {
        let StreamReader { loader, stream } = self;
        let is_removed = |offset: u64| stream.has_removed(offset..offset + 1);
        let mut blocks = blocks.to_vec();
        blocks.retain(|block| !(block.first_offset..block.end_offset()).all(is_removed));
        if blocks.is_empty() {
            return Ok(());
        }
        let batch = BlockBatch::read(loader, &blocks)?;
        let mut at = 0;
        for block in &blocks {
            let stored = batch.stored(loader, stream, (at, block))?;
            at += block.len();
            let has_removed = stream.has_removed(block.first_offset..block.end_offset());
            visit_stored_events(&stored, |offset, subject, data| {
                if offsets.contains(&offset) && !(has_removed && is_removed(offset)) {
                    visit(offset, subject, data);
                }
            })?;
        }
        Ok(())
    }

    /// Visits the first events of a range, and removes them from it.
    pub(super) fn scan_step(
        self,
        offsets: &mut Range<u64>,
        visit: EventVisitor<'_>,
    ) -> Result<(), Error> {
        let mut retained = RetainedBlocks::new(self.loader, self.stream, once(offsets.clone()));
        let blocks = retained.next_batch(SCAN_BYTES)?;
        self.visit(&blocks, offsets, visit)?;
        offsets.start = blocks.last().map_or(offsets.end, BlockLocation::end_offset);
        Ok(())
    }

    /// Visits all events of a range in order.
    pub(super) fn scan(
        self,
        mut offsets: Range<u64>,
        visit: EventVisitor<'_>,
    ) -> Result<(), Error> {
        while !offsets.is_empty() {
            self.scan_step(&mut offsets, visit)?;
        }
        Ok(())
    }

    /// Like [`StreamReader::scan`], but passes over damaged blocks. The events before such a block
    /// may be visited a second time, in the same order.
    pub(super) fn scan_intact(
        self,
        offsets: Range<u64>,
        visit: EventVisitor<'_>,
    ) -> Result<(), Error> {
        let mut retained = RetainedBlocks::new(self.loader, self.stream, once(offsets.clone()));
        loop {
            let blocks = retained.next_batch(SCAN_BYTES)?;
            if blocks.is_empty() {
                return Ok(());
            }
            if is_damaged(self.visit(&blocks, &offsets, visit))? {
                for block in &blocks {
                    is_damaged(self.visit(&[*block], &offsets, visit))?;
                }
            }
        }
    }

    /// Visits at least the events of these subjects in a range, in order.
    pub(super) fn scan_subjects(
        self,
        subjects: &[&[u8]],
        offsets: Range<u64>,
        visit: EventVisitor<'_>,
    ) -> Result<(), Error> {
        if subjects.len() > MAX_SEARCHED_SUBJECTS {
            return self.scan(offsets, visit);
        }
        let filter = AttributeFilter::new(&[""; 0], subjects);
        let mut search = BlockSearch::new(&filter, offsets.clone());
        while !subjects.is_empty() && !search.rest.is_empty() {
            search.step(self.loader, self.stream, |block| {
                self.visit(&[*block], &offsets, visit).map(|()| None::<()>)
            })?;
        }
        Ok(())
    }
}

/// Distinguishes damage from other failures of a read.
fn is_damaged(read: Result<(), Error>) -> Result<bool, Error> {
    match read {
        Err(error) if error.code != ErrorCode::Corruption => Err(error),
        read => Ok(read.is_err()),
    }
}
