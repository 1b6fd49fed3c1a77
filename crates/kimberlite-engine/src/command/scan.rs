//! Visits the retained events of one history, through the index and its copies.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use crate::blocks::{BlockBatch, BlockSearch, NarrowedBlocks, expected_block_bytes};
use crate::pool::Pipe;
use crate::read::ReadPath;
use crate::state::Stream;

/// How many bytes of blocks are read at a time.
const STEP_BYTES: usize = 192 << 10;
/// How much a request may read on its connection's thread.
const INLINE_BYTES: usize = 2 << 20;
/// A lookup in the index takes about as long as reading this much.
const LOOKUP_BYTES: usize = 4 << 10;

/// Bounds the work of a request.
pub(super) enum Budget<'a> {
    /// The bytes that it may still read before it must move to another thread.
    Inline(Cell<usize>),
    /// It has its own thread until it is cancelled.
    Pooled(&'a Pipe),
}

impl Budget<'_> {
    pub(super) fn inline() -> Budget<'static> {
        Budget::Inline(Cell::new(INLINE_BYTES))
    }

    pub(super) fn is_spent(&self) -> bool {
        match self {
            Budget::Inline(left) => left.get() == 0,
            Budget::Pooled(pipe) => pipe.is_cancelled(),
        }
    }

    /// Fails on a connection's thread, so that the request moves to another one.
    pub(super) fn require_own_thread(&self) -> Result<(), Error> {
        self.spend(INLINE_BYTES)
    }

    fn spend(&self, bytes: usize) -> Result<(), Error> {
        if let Budget::Inline(left) = self {
            left.set(left.get().saturating_sub(bytes));
        }
        if self.is_spent() {
            return Err(Error::new(ErrorCode::Timeout, "reading a history was interrupted"));
        }
        Ok(())
    }
}

/// The events of one subject, or of a whole stream.
#[derive(Clone, Copy)]
pub(super) struct History<'a> {
    pub(super) reads: &'a ReadPath,
    pub(super) stream: &'a Stream,
    /// Empty for the whole stream.
    pub(super) subject: &'a String,
    pub(super) budget: &'a Budget<'a>,
}

/// A history's events in one block.
pub(super) struct Matches<'a> {
    /// It may describe an excerpt instead of the stored block.
    pub(super) block: &'a BlockLocation,
    pub(super) view: BlockView<'a>,
    /// Ascending, and never empty.
    pub(super) indexes: &'a [u32],
}

impl<'a> Matches<'a> {
    pub(super) fn offset(&self, index: u32) -> u64 {
        self.block.first_offset + u64::from(index)
    }

    pub(super) fn last_offset(&self) -> u64 {
        self.offset(self.indexes[self.indexes.len() - 1])
    }

    /// Each event's index, and its value of an attribute, which is empty if it has none.
    pub(super) fn values(&self, attribute: Attribute) -> impl Iterator<Item = (u32, &'a [u8])> {
        let mut column = self.view.attributes().column(attribute);
        let mut next = 0;
        self.indexes.iter().map(move |&index| {
            let passed = index - std::mem::replace(&mut next, index + 1);
            (index, column.as_mut().and_then(|it| it.nth(passed as usize)).unwrap_or_default())
        })
    }
}

/// Which events a scan visits, and in which order.
#[derive(Clone, Copy)]
pub(super) enum Order<'a> {
    OldestFirst,
    /// With any types, it visits only the events that have one of them.
    NewestFirst {
        types: &'a [String],
    },
}

impl<'a> History<'a> {
    pub(super) fn is_whole_stream(&self) -> bool {
        self.subject.is_empty()
    }

    /// The subjects of a filter for these events.
    pub(super) fn subjects(&self) -> &'a [String] {
        if self.is_whole_stream() { &[] } else { std::slice::from_ref(self.subject) }
    }

    /// The stream's next offset at a position.
    pub(super) fn end_at(&self, position: u64) -> Result<u64, Error> {
        self.stream.end_at(self.reads.loader.index(), position)
    }

    /// The commit time of an existing offset. `None` if the index shows another subject there.
    pub(super) fn commit_time(&self, offset: u64) -> Result<Option<u64>, Error> {
        let loader = &self.reads.cached_loader;
        if self.is_whole_stream() || offset >= self.stream.recent_start() {
            return Ok(Some(loader.block_at(self.stream, offset)?.timestamp_ns));
        }
        // A load has just read the subject's page of the index, but not the stream's.
        let filter = AttributeFilter::new(&[""; 0], self.subjects());
        let mut search = BlockSearch::new(&filter, offset..offset + 1);
        let mut time = None;
        while time.is_none() && !search.rest.is_empty() {
            time = search.step(loader, self.stream, |block| Ok(Some(block.timestamp_ns)))?;
        }
        Ok(time)
    }

    /// Visits the blocks that have events among these offsets, until the visitor returns a value.
    /// It skips erased and expired events.
    pub(super) fn scan<T>(
        &self,
        offsets: Range<u64>,
        order: Order<'_>,
        mut visit: impl FnMut(&Matches<'_>) -> Result<ControlFlow<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let offsets = offsets.start.max(self.stream.first_offset())..offsets.end;
        // A backward scan usually ends at its first block, so its steps start small.
        let (backwards, types, mut max_blocks) = match order {
            Order::OldestFirst => (false, &[][..], usize::MAX),
            Order::NewestFirst { types } => (true, types, 1),
        };
        let filter = AttributeFilter::new(types, self.subjects());
        let loader = &self.reads.cached_loader;
        let sources = (loader.index(), loader.cache.as_deref());
        let bytes_per_block = expected_block_bytes(self.subjects());
        let mut rest = offsets.clone();
        let mut found = VecDeque::new();
        loop {
            let mut step = Vec::new();
            let mut bytes = 0;
            while step.len() < max_blocks && bytes < STEP_BYTES {
                if let Some(block) = found.pop_front() {
                    bytes += BlockLocation::len(&block).min(bytes_per_block);
                    step.push(block);
                } else if rest.is_empty() {
                    break;
                } else {
                    self.budget.spend(LOOKUP_BYTES)?;
                    let next = self.stream.candidates(sources, &filter, rest, backwards)?;
                    found = VecDeque::from(next.blocks);
                    rest = next.rest;
                }
            }
            if step.is_empty() {
                return Ok(None);
            }
            let parts = loader.narrow(self.stream, self.subjects(), &step, backwards, STEP_BYTES);
            for postponed in step[parts.taken..].iter().rev() {
                found.push_front(*postponed);
            }
            if let Some(value) = self.visit_step(parts, (&offsets, types), backwards, &mut visit)? {
                return Ok(Some(value));
            }
            max_blocks = max_blocks.saturating_mul(4);
        }
    }

    /// Reads the blocks that are not loaded yet, and visits all that have matching events.
    fn visit_step<T>(
        &self,
        NarrowedBlocks { parts, loaded, .. }: NarrowedBlocks,
        (offsets, types): (&Range<u64>, &[String]),
        backwards: bool,
        visit: &mut impl FnMut(&Matches<'_>) -> Result<ControlFlow<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let History { reads, stream, .. } = *self;
        let unread = parts.iter().filter(|part| part.loaded_at.is_none());
        let mut ascending = Vec::from_iter(unread.map(|part| part.location));
        if backwards {
            ascending.reverse();
        }
        let stored_bytes: usize = ascending.iter().map(BlockLocation::len).sum();
        self.budget.spend(stored_bytes + loaded.as_ref().map_or(0, BlockBatch::len))?;
        let stored = BlockBatch::read_from(&reads.cached_loader, &ascending, Some(stream))?;
        let mut passed_bytes = 0;
        let mut tombstone = Vec::new();
        let mut indexes = Vec::new();
        for part in &parts {
            let block = &part.location;
            let (batch, at) = match loaded.as_ref().zip(part.loaded_at) {
                Some(place) => place,
                None => {
                    let before = passed_bytes;
                    passed_bytes += block.len();
                    (&stored, if backwards { stored_bytes - passed_bytes } else { before })
                }
            };
            let view = batch.visible(&reads.loader, stream, (at, block), &mut tombstone)?;
            self.pick(block, &view, (offsets, types), &mut indexes)?;
            if !indexes.is_empty()
                && let ControlFlow::Break(value) =
                    visit(&Matches { block, view, indexes: &indexes })?
            {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Sets `indexes` to those of a block's matching events.
    fn pick(
        &self,
        block: &BlockLocation,
        view: &BlockView<'_>,
        (offsets, types): (&Range<u64>, &[String]),
        indexes: &mut Vec<u32>,
    ) -> Result<(), Error> {
        let index_of = |offset: u64| {
            (offset.clamp(block.first_offset, block.end_offset()) - block.first_offset) as u32
        };
        indexes.clear();
        indexes.extend(index_of(offsets.start)..index_of(offsets.end));
        if let Some(erased) = view.erased() {
            let erased = Vec::from_iter(erased.offsets().map(index_of));
            indexes.retain(|index| erased.binary_search(index).is_err());
        }
        for (attribute, wanted) in [(Attribute::Subject, self.subjects()), (Attribute::Type, types)]
        {
            if wanted.is_empty() {
                continue;
            }
            let Some(mut column) = view.attributes().column(attribute) else {
                indexes.clear();
                break;
            };
            let mut next = 0;
            indexes.retain(|&index| {
                let passed = index - std::mem::replace(&mut next, index + 1);
                let value = column.nth(passed as usize).unwrap_or_default();
                wanted.iter().any(|wanted| wanted.as_bytes() == value)
            });
            column.by_ref().for_each(drop);
            if !column.is_complete() {
                let stream_id = self.stream.identity.stream_id;
                let damage = self.reads.loader.damage();
                return Err(damage.note(block, stream_id, "a column is malformed"));
            }
        }
        Ok(())
    }
}
