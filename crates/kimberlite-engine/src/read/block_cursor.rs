//! Reads a stream's blocks in order, in chunks of any size.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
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
            if self.unsent_from < self.stream.first_offset()
                || self.stream.erased(self.unsent_from..self.next) != self.erased
            {
                return Err(errors::removed_meanwhile(&self.stream.identity.name));
            }
            return self.next_unsent(max_bytes).map(Some);
        }
        if self.next < end {
            self.stream.check_retained(self.next)?;
        }
        let range = self.next..end;
        let blocks =
            self.loader.find_blocks(&self.stream, &mut self.cached_page, range, max_bytes)?;
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else {
            return Ok(None);
        };
        let mut end_offset = last.end_offset();
        self.unsent_from = first.first_offset;
        self.erased = self.stream.erased(first.first_offset..end_offset);
        let bytes = match self.loader.load_checked(&self.stream, &blocks) {
            // The intact blocks before the damage are returned first.
            Err(error) if error.code == ErrorCode::Corruption && blocks.len() > 1 => {
                end_offset = first.end_offset();
                self.loader.load_checked(&self.stream, std::slice::from_ref(first))?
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
