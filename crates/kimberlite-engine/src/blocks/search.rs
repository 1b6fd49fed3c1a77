//! Searches a stream's blocks by event type and subject.

use std::ops::Range;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::Error;
use kimberlite_wire::block::BlockView;

use super::batch::BlockBatch;
use super::loader::BlockLoader;
use crate::state::Stream;

/// How much [`BlockSearch::visit_all`] reads at once.
const BATCH_BYTES: usize = 1 << 20;

/// Visits the blocks that may hold matching events, until the visitor returns a value. The index
/// stores only hashes, so visitors compare the actual attributes.
pub(crate) struct BlockSearch<'a> {
    filter: &'a AttributeFilter,
    /// The offsets that have not been searched.
    pub(crate) rest: Range<u64>,
    backwards: bool,
}

impl<'a> BlockSearch<'a> {
    pub(crate) fn new(filter: &'a AttributeFilter, offsets: Range<u64>) -> BlockSearch<'a> {
        BlockSearch { filter, rest: offsets, backwards: false }
    }

    pub(crate) fn backwards(self) -> BlockSearch<'a> {
        BlockSearch { backwards: true, ..self }
    }

    /// Makes one bounded index lookup, and visits the locations that it returns.
    pub(crate) fn step<T>(
        &mut self,
        loader: &BlockLoader,
        stream: &Stream,
        mut visit: impl FnMut(&BlockLocation) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let sources = (loader.index(), loader.cache.as_deref());
        let found = stream.candidates(sources, self.filter, self.rest.clone(), self.backwards)?;
        for block in &found.blocks {
            let value = visit(block)?;
            match self.backwards {
                true => self.rest.end = block.first_offset,
                false => self.rest.start = block.end_offset(),
            }
            if value.is_some() {
                return Ok(value);
            }
        }
        match (found.rest.is_empty(), self.backwards) {
            (false, _) => self.rest = found.rest,
            (true, false) => self.rest.start = self.rest.start.max(self.rest.end),
            (true, true) => self.rest.end = self.rest.end.min(self.rest.start),
        }
        Ok(None)
    }

    /// Visits all blocks in ascending order, as readers get them. Unlike [`BlockSearch::find`], it
    /// reads many at once, because it cannot stop early.
    pub(crate) fn visit_all(
        mut self,
        loader: &BlockLoader,
        stream: &Stream,
        mut visit: impl FnMut(BlockView<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        debug_assert!(!self.backwards);
        while !self.rest.is_empty() {
            let mut blocks = Vec::new();
            let mut bytes = 0;
            self.step(loader, stream, |block| {
                blocks.push(*block);
                bytes += block.len();
                Ok((bytes >= BATCH_BYTES).then_some(()))
            })?;
            loader.visit(stream, &blocks, &mut visit)?;
        }
        Ok(())
    }

    /// Searches to the end, and visits the blocks as readers get them.
    pub(crate) fn find<T>(
        self,
        loader: &BlockLoader,
        stream: &Stream,
        visit: impl FnMut(&BlockLocation, BlockView<'_>) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        self.find_while(loader, stream, &|| Ok(()), visit)
    }

    /// The same, but stops as soon as `check` fails.
    pub(crate) fn find_while<T>(
        mut self,
        loader: &BlockLoader,
        stream: &Stream,
        check: &dyn Fn() -> Result<(), Error>,
        mut visit: impl FnMut(&BlockLocation, BlockView<'_>) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let (mut found, mut tombstone) = (None, Vec::new());
        while found.is_none() && !self.rest.is_empty() {
            check()?;
            found = self.step(loader, stream, |block| {
                check()?;
                let batch = BlockBatch::read(loader, &[*block])?;
                visit(block, batch.visible(loader, stream, (0, block), &mut tombstone)?)
            })?;
        }
        Ok(found)
    }
}
