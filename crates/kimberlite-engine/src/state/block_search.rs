//! Finds the blocks of a stream that may hold events with certain types and subjects.

use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{AttributeFilter, BlockLocation, Candidates, LogIndex, RecentSearch};
use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::{Error, ErrorCode};

use super::block_cache::BlockCache;
use super::stream::Stream;

/// How many blocks a step returns that has no index to ask.
const UNFILTERED_BLOCKS: usize = 256;

impl Stream {
    /// One step of a search from the start of `offsets` or, if `backwards`, from their end, which
    /// is at most the stream's next offset. Returns the next blocks that may hold a matching event.
    /// A step does bounded work and may find nothing; the search continues with its `rest`.
    /// It omits the expired ranges, but not the events before the first offset.
    pub(crate) fn candidates(
        &self,
        sources: (&LogIndex, Option<&BlockCache>),
        filter: &AttributeFilter,
        offsets: Range<u64>,
        backwards: bool,
    ) -> Result<Candidates, Error> {
        let expired = self.expired_ranges();
        self.candidates_outside(expired.as_deref(), sources, filter, offsets, backwards)
    }

    /// The same with the expired ranges of an earlier moment.
    pub(crate) fn candidates_outside(
        &self,
        expired: Option<&OffsetSet>,
        (index, cache): (&LogIndex, Option<&BlockCache>),
        filter: &AttributeFilter,
        mut offsets: Range<u64>,
        backwards: bool,
    ) -> Result<Candidates, Error> {
        if let Some(expired) = expired.filter(|_| !offsets.is_empty()) {
            let first = expired.take_outside(&mut offsets.clone(), backwards);
            match backwards {
                true => offsets.end = first.end,
                false => offsets.start = first.start,
            }
        }
        let mut found =
            SearchStep { stream: self, index, cache, filter, offsets, backwards }.run()?;
        if let Some(expired) = expired {
            found.blocks.retain(|block| !expired.covers(block.first_offset..block.end_offset()));
        }
        Ok(found)
    }
}

struct SearchStep<'a> {
    stream: &'a Stream,
    index: &'a LogIndex,
    cache: Option<&'a BlockCache>,
    filter: &'a AttributeFilter,
    offsets: Range<u64>,
    backwards: bool,
}

impl SearchStep<'_> {
    fn run(&self) -> Result<Candidates, Error> {
        if self.offsets.is_empty() {
            return Ok(Candidates { blocks: Vec::new(), rest: self.offsets.clone() });
        }
        // The index does not list tombstones.
        let has_removed = self.stream.has_removed(self.offsets.clone());
        if self.filter.allows_all() || (has_removed && self.filter.has_type(ERASED_TYPE.as_bytes()))
        {
            return self.unfiltered();
        }
        if let Some(found) = self.in_recent_segment() {
            return Ok(found);
        }
        let stream_id = self.stream.identity.stream_id;
        match self.index.candidates(stream_id, self.filter, self.offsets.clone(), self.backwards) {
            Ok(Some(found)) => Ok(found),
            Err(error) if error.code != ErrorCode::Corruption => Err(error),
            // A plain read finds its way around lost segments, or says what is missing.
            _ => self.unfiltered(),
        }
    }

    /// `None` if the segment in which the step begins has a footer.
    fn in_recent_segment(&self) -> Option<Candidates> {
        let SearchStep { stream, filter, backwards, .. } = *self;
        let (stream_id, offsets) = (stream.identity.stream_id, self.offsets.clone());
        let at = if backwards { offsets.end - 1 } else { offsets.start };
        let (segment, numbers) = stream.blocks().recent.numbers(at, &offsets)?;
        // The lock is not held while blocks are read, because the committer waits for it.
        let locate = &|number| stream.blocks().recent.get(segment, number);
        let copy_cached = &|block: &BlockLocation, bytes: &mut [u8]| {
            self.cache.is_some_and(|cache| cache.copy_last(std::slice::from_ref(block), bytes) == 0)
        };
        let search =
            RecentSearch { stream_id, filter, offsets, backwards, numbers, locate, copy_cached };
        self.index.recent_candidates(&search)
    }

    /// Takes the next blocks, whatever they hold.
    fn unfiltered(&self) -> Result<Candidates, Error> {
        let (stream, Range { start, end }) = (self.stream, self.offsets.clone());
        let mut found = Vec::new();
        let take = |block: &BlockLocation| {
            found.push(*block);
            found.len() < UNFILTERED_BLOCKS && (!self.backwards || block.first_offset > start)
        };
        let walked = match self.backwards {
            false => stream.walk(self.index, &mut None, start, end, take),
            true => stream.walk_back(self.index, &mut None, end - 1, take),
        };
        let searched = match found.last() {
            // After an error the next step begins behind these blocks, and fails.
            Some(last) => last.first_offset..last.end_offset(),
            None => walked.map(|()| start..end)?,
        };
        Ok(Candidates::new(found, searched, &self.offsets, self.backwards))
    }
}
