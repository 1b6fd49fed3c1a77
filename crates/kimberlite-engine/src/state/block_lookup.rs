//! Finds a stream's blocks: in memory for the newest segments, in the log's index for all others.

use std::cmp::Ordering;
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{BlockLocation, BlockPage, LogIndex};
use kimberlite_wire::{Error, ErrorCode, Place};

use super::stream::Stream;

/// The blocks of a range with at most this many events are added up. That takes fewer pages of the
/// index than the running totals at its ends.
const MAX_WALKED_EVENTS: u64 = 512;

/// The page of the index that was read last. The next block is likely to be on it or the next one.
pub(crate) type CachedPage = Option<BlockPage>;

/// The last block that was visible at a position.
#[derive(Clone, Copy, Debug)]
pub(super) enum LastBlock {
    /// It is still the stream's last.
    Newest { end_offset: u64 },
    /// The stream has grown since.
    Older(BlockLocation),
}

impl LastBlock {
    fn end_offset(&self) -> u64 {
        match self {
            LastBlock::Newest { end_offset } => *end_offset,
            LastBlock::Older(block) => block.end_offset(),
        }
    }
}

impl Stream {
    /// The next offset as it was at a position.
    pub(crate) fn end_at(&self, index: &LogIndex, position: u64) -> Result<u64, Error> {
        Ok(self.last_at(index, position)?.map_or(0, |last| last.end_offset()))
    }

    /// The offset of its first event that is not before a place.
    pub(crate) fn offset_at(&self, index: &LogIndex, place: Place) -> Result<u64, Error> {
        let before = || match place.position <= self.identity.created_at {
            true => Ok(0),
            false => self.end_at(index, place.position - 1),
        };
        match self.identity.stream_id.cmp(&place.stream_id) {
            Ordering::Greater => before(),
            Ordering::Equal => {
                Ok(self.end_at(index, place.position)?.min(place.offset).max(before()?))
            }
            Ordering::Less => self.end_at(index, place.position),
        }
    }

    /// The last block that was visible at a position.
    pub(super) fn last_at(
        &self,
        index: &LogIndex,
        position: u64,
    ) -> Result<Option<LastBlock>, Error> {
        {
            let blocks = self.blocks();
            if blocks.last_index <= position {
                let end_offset = blocks.next_offset;
                return Ok((end_offset > 0).then_some(LastBlock::Newest { end_offset }));
            }
            if let Some(found) = blocks.recent.last_where(|block| block.index <= position) {
                return Ok(Some(LastBlock::Older(found)));
            }
        }
        let found = index.last_at(self.identity.stream_id, position)?;
        Ok(found.map(LastBlock::Older))
    }

    /// The first offset before `end` whose timestamp is at or after this one; `end` if there is
    /// none.
    pub(crate) fn first_at_or_after(
        &self,
        index: &LogIndex,
        timestamp_ns: u64,
        end: u64,
    ) -> Result<u64, Error> {
        let is_before = |block: &BlockLocation| block.timestamp_ns < timestamp_ns;
        {
            let blocks = self.blocks();
            if blocks.last_timestamp_ns < timestamp_ns {
                return Ok(end);
            }
            if let Some(found) = blocks.recent.last_where(is_before) {
                return Ok(found.end_offset().min(end));
            }
        }
        let found = index.last_before(self.identity.stream_id, timestamp_ns)?;
        Ok(found.map_or(0, |block| block.end_offset()).min(end))
    }

    /// The bytes of all events before an offset at which a block begins.
    pub(crate) fn data_bytes_before(&self, index: &LogIndex, offset: u64) -> Result<u64, Error> {
        // The index counts up to the first block in memory.
        let (first, in_memory) = {
            let blocks = self.blocks();
            if offset >= blocks.next_offset {
                return Ok(blocks.data_bytes);
            }
            let first = blocks.recent.first().map_or(offset, |block| block.first_offset);
            (first, blocks.recent.data_bytes_before(offset))
        };
        let indexed = index.data_bytes_before(self.identity.stream_id, first.min(offset))?;
        Ok(indexed + in_memory)
    }

    /// The bytes of the events in a set of whole blocks.
    pub(crate) fn data_bytes_of(&self, index: &LogIndex, set: &OffsetSet) -> Result<u64, Error> {
        let mut page = None;
        let mut bytes = 0;
        for offsets in set.ranges() {
            if offsets.end - offsets.start > MAX_WALKED_EVENTS {
                bytes += self.data_bytes_in(index, offsets)?;
                continue;
            }
            self.walk(index, &mut page, offsets.start, offsets.end, |block| {
                bytes += block.data_bytes();
                true
            })?;
        }
        Ok(bytes)
    }

    fn data_bytes_in(&self, index: &LogIndex, offsets: Range<u64>) -> Result<u64, Error> {
        {
            // Memory has no running totals, so a difference would add up all earlier blocks twice.
            let blocks = self.blocks();
            if blocks.recent.first().is_some_and(|first| first.first_offset <= offsets.start) {
                let later = blocks.recent.from(offsets.start);
                let within = later.take_while(|block| block.first_offset < offsets.end);
                return Ok(within.map(|block| block.data_bytes()).sum());
            }
        }
        let before = self.data_bytes_before(index, offsets.start)?;
        Ok(self.data_bytes_before(index, offsets.end)?.saturating_sub(before))
    }

    /// Passes the blocks that hold the offsets from `from` to `end` to `take`, in order, until it
    /// returns `false`. The committer may have to wait for `take`.
    pub(crate) fn walk(
        &self,
        index: &LogIndex,
        cached_page: &mut CachedPage,
        from: u64,
        end: u64,
        mut take: impl FnMut(&BlockLocation) -> bool,
    ) -> Result<(), Error> {
        let mut at = from;
        while at < end {
            {
                let blocks = self.blocks();
                if blocks.recent.first().is_some_and(|first| first.first_offset <= at) {
                    let mut wanted = blocks.recent.from(at).take_while(|b| b.first_offset < end);
                    wanted.all(|block| take(&block));
                    return Ok(());
                }
            }
            let page = self.page(index, cached_page, at)?;
            let blocks = page.blocks();
            let first = blocks.partition_point(|block| block.end_offset() <= at);
            for block in &blocks[first..] {
                if block.first_offset >= end || !take(block) {
                    return Ok(());
                }
                at = block.end_offset();
            }
        }
        Ok(())
    }

    /// Passes the block that holds an offset and those before it to `take`, backwards, until it
    /// returns `false`.
    pub(crate) fn walk_back(
        &self,
        index: &LogIndex,
        cached_page: &mut CachedPage,
        from: u64,
        mut take: impl FnMut(&BlockLocation) -> bool,
    ) -> Result<(), Error> {
        let mut at = from;
        loop {
            let mut first_taken = None;
            {
                let blocks = self.blocks();
                for block in blocks.recent.back_from(at) {
                    if !take(&block) {
                        return Ok(());
                    }
                    first_taken = Some(block.first_offset);
                }
            }
            if first_taken.is_none() {
                let page = self.page(index, cached_page, at)?;
                let blocks = page.blocks();
                let count = blocks.partition_point(|block| block.first_offset <= at);
                for block in blocks[..count].iter().rev() {
                    if !take(block) {
                        return Ok(());
                    }
                    first_taken = Some(block.first_offset);
                }
            }
            match first_taken.and_then(|first| first.checked_sub(1)) {
                Some(before) => at = before,
                None => return Ok(()),
            }
        }
    }

    fn page(
        &self,
        index: &LogIndex,
        cached_page: &mut CachedPage,
        at: u64,
    ) -> Result<BlockPage, Error> {
        let stream_id = self.identity.stream_id;
        match index.page_of(stream_id, at, cached_page.as_ref())? {
            Some(page) => {
                *cached_page = Some(page.clone());
                Ok(page)
            }
            None => {
                let detail =
                    format!("the index lacks the block of stream {stream_id} with offset {at}");
                Err(Error::new(ErrorCode::Internal, detail).with_value(at))
            }
        }
    }
}
