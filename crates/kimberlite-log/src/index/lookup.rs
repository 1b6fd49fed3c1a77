//! Searches for blocks, from the roots down to the pages of block locations.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::Error;

use super::BlockPage;
use super::footer_cache::{CachedPart, FooterPart};
use super::footer_parts::FooterResult;
use super::segment_index::SegmentIndex;
use super::short_stream::{MAX_SHORT_BLOCKS, ShortStream};
use crate::format::block_location::BlockLocation;
use crate::format::footer::{BlockKey, FooterId, TIMESTAMPS_PER_PAGE};

/// Stands for all footers, in the cache and in pages. No footer has this id.
const ALL_FOOTERS: FooterId = FooterId { level: 0, number: 0 };

/// A block that was found.
pub(super) struct FoundBlock {
    pub(super) page: BlockPage,
    /// Its position in the page.
    at: usize,
}

impl FoundBlock {
    pub(super) fn location(&self) -> Option<BlockLocation> {
        self.page.blocks.get(self.at).copied()
    }
}

impl SegmentIndex {
    fn short_stream(&self, stream_id: u64) -> ShortStream {
        match self.cache.get(ALL_FOOTERS, FooterPart::ShortStream(stream_id)) {
            Some(CachedPart::ShortStream(stream)) => stream,
            _ => ShortStream::default(),
        }
    }

    /// The cached first blocks of a stream, if they hold the offset.
    pub(super) fn short_page(&self, stream_id: u64, offset: u64) -> Option<BlockPage> {
        let stream = Some(self.short_stream(stream_id)).filter(|s| offset < s.end_offset)?;
        let mut blocks =
            Vec::with_capacity(stream.end_offset.min(MAX_SHORT_BLOCKS as u64) as usize);
        blocks.extend(stream.blocks());
        let (blocks, page_refs) = (Arc::new(blocks), Arc::default());
        Some(BlockPage { blocks, stream_id, footer: ALL_FOOTERS, page_refs, number: 0 })
    }

    pub(super) fn extend_short_stream(&self, stream_id: u64, blocks: &[BlockLocation]) {
        if let Some(stream) = self.short_stream(stream_id).extended(blocks) {
            let part = FooterPart::ShortStream(stream_id);
            self.cache.insert(ALL_FOOTERS, part, CachedPart::ShortStream(stream));
        }
    }

    /// The page before or after `near` in the same segment, if it holds the offset.
    pub(super) fn neighbour(
        &self,
        near: &BlockPage,
        stream_id: u64,
        offset: u64,
    ) -> Option<BlockPage> {
        if near.stream_id != stream_id {
            return None;
        }
        let is_before = near.blocks.first().is_some_and(|first| offset < first.first_offset);
        let number = if is_before { near.number.checked_sub(1)? } else { near.number + 1 };
        let page_ref = near.page_refs.get(number)?;
        let blocks = self.blocks(near.footer, page_ref).ok()?;
        let page_refs = Arc::clone(&near.page_refs);
        let page = BlockPage { blocks, number, page_refs, ..near.clone() };
        page.holds(stream_id, offset).then_some(page)
    }

    /// The last block of a stream whose key fulfils a condition, which must hold for a prefix of
    /// the stream.
    pub(super) fn last_where(
        &self,
        stream_id: u64,
        holds: &dyn Fn(&BlockKey) -> bool,
    ) -> Result<Option<FoundBlock>, Error> {
        self.with_rebuilds(|| {
            for footer in self.roots().iter() {
                if let Some(found) = self.last_in(*footer, stream_id, holds)? {
                    return Ok(Some(found));
                }
            }
            Ok(None)
        })
    }

    /// The segments that hold these offsets of a stream; `None` if the footers cannot tell.
    pub(crate) fn segments_with(&self, stream_id: u64, offsets: Range<u64>) -> Option<Vec<u64>> {
        let (mut segments, mut offset) = (Vec::new(), offsets.start);
        while offset < offsets.end {
            let found = self.last_where(stream_id, &|key| key.first_offset <= offset).ok()??;
            let stream =
                self.with_rebuilds(|| self.stream(found.page.footer, stream_id)).ok()??;
            offset = Some(stream.end_offset).filter(|end| *end > offset)?;
            segments.push(found.page.footer.number);
        }
        Some(segments)
    }

    /// The page that holds an offset, from the footers of single segments, without those that are
    /// lost together with their segments.
    pub(super) fn page_beside_damage(&self, stream_id: u64, offset: u64) -> Option<BlockPage> {
        let mut footers = (1..=self.indexed()).rev().map(FooterId::of_segment);
        let found = footers.find_map(|footer| {
            let lookup = || self.last_in(footer, stream_id, &|key| key.first_offset <= offset);
            self.with_rebuilds(lookup).ok().flatten()
        });
        found.map(|found| found.page).filter(|page| page.holds(stream_id, offset))
    }

    fn last_in(
        &self,
        footer: FooterId,
        stream_id: u64,
        holds: &dyn Fn(&BlockKey) -> bool,
    ) -> FooterResult<Option<FoundBlock>> {
        let stream = self.stream(footer, stream_id)?;
        let Some(stream) = stream.filter(|stream| holds(&stream.first_block)) else {
            return Ok(None);
        };
        let page_refs = self.page_refs(footer, &stream)?;
        let after = page_refs.partition_point(|page| holds(&page.first_block));
        // The stream's first block is that of its first page, so otherwise the footer is damaged.
        let number = after.checked_sub(1).ok_or(footer)?;
        if footer.level > 0 {
            let child = FooterId { level: footer.level - 1, number: page_refs[number].at };
            return self.last_in(child, stream_id, holds);
        }
        let blocks = self.blocks(footer, &page_refs[number])?;
        let after = blocks.partition_point(|block| holds(&block.key()));
        let at = after.checked_sub(1).ok_or(footer)?;
        let page = BlockPage { blocks, stream_id, footer, page_refs, number };
        Ok(Some(FoundBlock { page, at }))
    }

    pub(super) fn data_bytes_before(&self, stream_id: u64, offset: u64) -> Result<u64, Error> {
        self.with_rebuilds(|| {
            let mut sum = 0;
            let mut is_newest = true;
            for footer in self.roots().iter() {
                let stream = self.stream(*footer, stream_id)?;
                match stream.filter(|stream| stream.first_block.first_offset < offset) {
                    Some(_) if is_newest => {
                        is_newest = false;
                        sum += self.data_bytes_in(*footer, stream_id, offset)?;
                    }
                    // All blocks in older footers are before the offset.
                    Some(stream) => sum += stream.data_bytes,
                    None => {}
                }
            }
            Ok(sum)
        })
    }

    fn data_bytes_in(&self, footer: FooterId, stream_id: u64, offset: u64) -> FooterResult<u64> {
        let Some(stream) = self.stream(footer, stream_id)? else { return Ok(0) };
        let page_refs = self.page_refs(footer, &stream)?;
        let after = page_refs.partition_point(|page| page.first_block.first_offset < offset);
        let Some(number) = after.checked_sub(1) else { return Ok(0) };
        let page_ref = &page_refs[number];
        if footer.level > 0 {
            let child = FooterId { level: footer.level - 1, number: page_ref.at };
            return Ok(page_ref.data_bytes_before + self.data_bytes_in(child, stream_id, offset)?);
        }
        let blocks = self.blocks(footer, page_ref)?;
        let within = blocks.iter().take_while(|block| block.first_offset < offset);
        Ok(page_ref.data_bytes_before + within.map(BlockLocation::data_bytes).sum::<u64>())
    }

    /// The number of entries in a segment that have at most this timestamp.
    pub(super) fn entries_until(&self, segment: u64, timestamp_ns: u64) -> Result<u64, Error> {
        let footer = FooterId::of_segment(segment);
        self.with_rebuilds(|| {
            let root = self.root(footer)?;
            let pages = &root.timestamp_pages;
            let after = pages.partition_point(|page| page.first_timestamp_ns <= timestamp_ns);
            let Some(page) = after.checked_sub(1) else { return Ok(0) };
            let timestamps = self.timestamps(footer, page)?;
            let within = timestamps.partition_point(|timestamp| *timestamp <= timestamp_ns);
            Ok((page * TIMESTAMPS_PER_PAGE + within) as u64)
        })
    }
}
