//! Searches for blocks, from the roots down to the pages of block locations.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::Error;

use super::BlockPage;
use super::footer_parts::FooterResult;
use super::rebuild::IndexResult;
use super::runs::reader::{RunReader, postings_in, prefetch_pages};
use super::segment_index::{IndexPart, SegmentIndex};
use crate::disk::waits::read_together;
use crate::format::block_location::BlockLocation;
use crate::format::footer::{BlockKey, FooterId, TIMESTAMPS_PER_PAGE};
use crate::format::run_key::RunKey;

/// A shorter page is continued from later runs, so that one lookup finds all of a short stream.
const SHORT_PAGE_BLOCKS: usize = 128;

impl SegmentIndex {
    /// Runs a lookup that needs the page of a stream's offset in many runs.
    fn in_stream<T>(
        &self,
        (stream_id, offset): (u64, u64),
        lookup: impl Fn() -> IndexResult<T>,
    ) -> Result<T, Error> {
        let prefetch = || {
            let (roots, key) = (self.roots(), RunKey::of_stream(stream_id));
            let runs = roots.iter().filter_map(|part| part.reader(self));
            prefetch_pages(&Vec::from_iter(runs.map(|run| (run, key, offset))));
        };
        read_together(|| self.with_rebuilds(&lookup), prefetch)
    }

    /// The page with the block that holds an offset.
    pub(crate) fn page_of(&self, stream_id: u64, offset: u64) -> Result<Option<BlockPage>, Error> {
        let blocks =
            self.in_stream((stream_id, offset), || self.blocks_around(stream_id, offset))?;
        let page = BlockPage { blocks: Arc::new(blocks), stream_id };
        Ok(page.holds(stream_id, offset).then_some(page))
    }

    /// Consecutive blocks, among them the last one that begins at or before an offset.
    fn blocks_around(&self, stream_id: u64, offset: u64) -> IndexResult<Vec<BlockLocation>> {
        let (key, mut blocks, mut later) = (RunKey::of_stream(stream_id), Vec::new(), Vec::new());
        for part in self.roots().iter() {
            match part {
                IndexPart::Run(run) => {
                    let reader = RunReader { index: self, run };
                    let Some(at) = reader.seek(key, offset)? else { continue };
                    let page = reader.page(at)?;
                    let Some(found) = postings_in(&page, key) else { continue };
                    match found.clone().next().is_some_and(|first| first.first_offset <= offset) {
                        true => blocks.extend(found),
                        false => later.push(page),
                    }
                }
                IndexPart::Footer(footer) => {
                    let page =
                        self.page_in(*footer, stream_id, &|key| key.first_offset <= offset)?;
                    blocks.extend(page.iter().flat_map(|page| page.iter().copied()));
                }
            }
            if !blocks.is_empty() {
                break;
            }
        }
        for next in later.iter().rev().filter_map(|page| postings_in(page, key)) {
            let start = next.clone().next().map(|first| first.first_offset);
            let end = blocks.last().map(BlockLocation::end_offset);
            if blocks.len() >= SHORT_PAGE_BLOCKS || start != end {
                break;
            }
            blocks.extend(next);
        }
        Ok(blocks)
    }

    /// The last block of a stream whose key fulfils a condition, which must hold for a prefix of
    /// the stream.
    pub(super) fn last_where(
        &self,
        stream_id: u64,
        holds: &dyn Fn(&BlockKey) -> bool,
    ) -> Result<Option<BlockLocation>, Error> {
        let block_holds = |block: &BlockLocation| holds(&block.key());
        self.in_stream((stream_id, 0), || {
            for part in self.roots().iter() {
                let found = match part {
                    IndexPart::Run(run) => {
                        RunReader { index: self, run }.last_where(stream_id, &block_holds)?
                    }
                    IndexPart::Footer(footer) => (self.page_in(*footer, stream_id, holds)?)
                        .and_then(|page| page.iter().copied().take_while(block_holds).last()),
                };
                if found.is_some() {
                    return Ok(found);
                }
            }
            Ok(None)
        })
    }

    /// The segments that hold these offsets of a stream; `None` if the index cannot tell. `near`
    /// keeps the last page, which is likely to have the next range of an expiry too.
    pub(crate) fn segments_with(
        &self,
        stream_id: u64,
        offsets: Range<u64>,
        near: &mut Option<BlockPage>,
    ) -> Option<Vec<u64>> {
        let (mut segments, mut offset) = (Vec::new(), offsets.start);
        while offset < offsets.end {
            if !near.as_ref().is_some_and(|page| page.holds(stream_id, offset)) {
                *near = self.page_of(stream_id, offset).ok()?;
            }
            let blocks = near.as_ref()?.blocks();
            let later = &blocks[blocks.partition_point(|block| block.end_offset() <= offset)..];
            let wanted = later.iter().take_while(|block| block.first_offset < offsets.end);
            segments.extend(wanted.map(|block| u64::from(block.segment)));
            segments.dedup();
            offset = blocks.last()?.end_offset();
        }
        Some(segments)
    }

    /// The page that holds an offset, from the footers, without those that are
    /// lost together with their segments.
    pub(super) fn page_beside_damage(&self, stream_id: u64, offset: u64) -> Option<BlockPage> {
        let mut footers = (1..=self.indexed()).rev().map(FooterId::of_segment);
        let blocks = footers.find_map(|footer| {
            let lookup = || Ok(self.page_in(footer, stream_id, &|key| key.first_offset <= offset)?);
            self.with_rebuilds(lookup).ok().flatten()
        })?;
        Some(BlockPage { blocks, stream_id }).filter(|page| page.holds(stream_id, offset))
    }

    /// The footer's page with the last block that fulfils a condition.
    fn page_in(
        &self,
        footer: FooterId,
        stream_id: u64,
        holds: &dyn Fn(&BlockKey) -> bool,
    ) -> FooterResult<Option<Arc<Vec<BlockLocation>>>> {
        let stream = self.stream(footer, stream_id)?;
        let Some(stream) = stream.filter(|stream| holds(&stream.first_block)) else {
            return Ok(None);
        };
        let page_refs = self.page_refs(footer, &stream)?;
        let after = page_refs.partition_point(|page| holds(&page.first_block));
        // The stream's first block is that of its first page, so otherwise the footer is damaged.
        let page_ref = &page_refs[after.checked_sub(1).ok_or(footer)?];
        self.blocks(footer, page_ref).map(Some)
    }

    pub(super) fn data_bytes_before(&self, stream_id: u64, offset: u64) -> Result<u64, Error> {
        let in_part = |part: &IndexPart| match part {
            IndexPart::Run(run) => {
                RunReader { index: self, run }.data_bytes_before(stream_id, offset)
            }
            IndexPart::Footer(footer) => Ok(self.data_bytes_in(*footer, stream_id, offset)?),
        };
        self.in_stream((stream_id, offset), || self.roots().iter().map(in_part).sum())
    }

    fn data_bytes_in(&self, footer: FooterId, stream_id: u64, offset: u64) -> FooterResult<u64> {
        let Some(stream) = self.stream(footer, stream_id)? else { return Ok(0) };
        if stream.end_offset <= offset {
            return Ok(stream.data_bytes);
        }
        let page_refs = self.page_refs(footer, &stream)?;
        let after = page_refs.partition_point(|page| page.first_block.first_offset < offset);
        let Some(number) = after.checked_sub(1) else { return Ok(0) };
        let page_ref = &page_refs[number];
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
