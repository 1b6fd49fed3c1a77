//! Reads a stream's blocks in order, in chunks of any size.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::BlockLocation;
use kimberlite_wire::{Error, ErrorCode};

use crate::blocks::{BlockLoader, UnsentBytes};
use crate::errors;
use crate::state::{CachedPage, Stream};

/// A position in a stream's blocks.
#[derive(Debug)]
pub(super) struct BlockCursor {
    stream: Arc<Stream>,
    loader: BlockLoader,
    pub(super) cached_page: CachedPage,
    /// An offset in the next block to load.
    next: u64,
    /// What remains of blocks that exceed a chunk. They are validated before any part is sent.
    unsent: UnsentBytes,
    /// Their first offset. They end at `next`.
    unsent_from: u64,
    /// Their erased offsets when they were loaded.
    erased: Vec<Range<u64>>,
    /// Whether they are outlines, which no removal changes.
    are_outlines: bool,
    /// Whether it sends the outlines of the expired ranges instead of failing there.
    pub(super) sends_outlines: bool,
}

/// Bytes, and the offset after the blocks to which they belong.
pub(super) struct BlockChunk {
    pub(super) bytes: Bytes,
    pub(super) end_offset: u64,
}

impl BlockCursor {
    pub(super) fn new(stream: Arc<Stream>, loader: BlockLoader, from_offset: u64) -> BlockCursor {
        BlockCursor {
            stream,
            loader,
            cached_page: None,
            next: from_offset,
            unsent_from: from_offset,
            erased: Vec::new(),
            are_outlines: false,
            sends_outlines: false,
            unsent: UnsentBytes::default(),
        }
    }

    pub(super) fn stream(&self) -> &Arc<Stream> {
        &self.stream
    }

    pub(super) fn is_between_blocks(&self) -> bool {
        self.unsent.is_empty()
    }

    /// Whether there are events left before the offset `end`.
    pub(super) fn is_before(&self, end: u64) -> bool {
        self.next < end || !self.unsent.is_empty()
    }

    /// The next bytes, at most `max_bytes`, of the blocks that begin before the offset `end`;
    /// `None` after the last of them.
    pub(super) fn next(&mut self, end: u64, max_bytes: usize) -> Result<Option<BlockChunk>, Error> {
        let max_bytes = max_bytes.max(1);
        if self.is_before(end) {
            self.loader.later_removals.refresh()?;
        }
        if !self.unsent.is_empty() {
            self.loader
                .later_removals
                .check(self.stream.identity.stream_id, self.unsent_from..self.next)?;
            let offsets = self.unsent_from..self.next;
            if !self.are_outlines
                && (self.stream.first_expired(offsets.clone()).is_some()
                    || self.stream.erased(offsets) != self.erased)
            {
                return Err(errors::removed_meanwhile(&self.stream.identity.name));
            }
            return self.next_unsent(max_bytes).map(Some);
        }
        let mut range = self.next..end;
        self.are_outlines = false;
        match self.stream.first_expired(range.clone()) {
            None => {}
            Some(expired) if expired.start > self.next => range.end = expired.start,
            Some(expired) if self.sends_outlines => {
                self.stream.check_after_prefix(self.next)?;
                range = expired;
                self.are_outlines = true;
            }
            Some(_) => return Err(self.stream.expired(self.next)),
        }
        let blocks =
            self.loader.find_blocks(&self.stream, &mut self.cached_page, range, max_bytes)?;
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else {
            return Ok(None);
        };
        let mut end_offset = last.end_offset();
        self.unsent_from = first.first_offset;
        self.erased = self.stream.erased(first.first_offset..end_offset);
        let load = |blocks: &[BlockLocation]| match self.are_outlines {
            true => self.loader.load_outlines(&self.stream, blocks),
            false => self.loader.load_checked(&self.stream, blocks),
        };
        let bytes = match load(&blocks) {
            // The intact blocks before the damage are returned first.
            Err(error) if error.code == ErrorCode::Corruption && blocks.len() > 1 => {
                end_offset = first.end_offset();
                load(std::slice::from_ref(first))?
            }
            bytes => bytes?,
        };
        self.erased.retain_mut(|range| {
            range.end = range.end.min(end_offset);
            range.start < range.end
        });
        self.unsent = UnsentBytes::new(&self.loader, &self.stream, (first, bytes), max_bytes);
        self.next = end_offset;
        self.next_unsent(max_bytes).map(Some)
    }

    fn next_unsent(&mut self, max_bytes: usize) -> Result<BlockChunk, Error> {
        let bytes = self.unsent.take(&self.loader, &self.stream, max_bytes)?;
        Ok(BlockChunk { bytes, end_offset: self.next })
    }
}
