//! Searches a segment without a footer by attributes, and lists the blocks that it passes.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::block::MAX_BLOCK_BODY_BYTES;
use kimberlite_wire::stored_block::StoredBlock;

use super::attribute_filter::{AttributeFilter, Candidates, MAX_BLOCKS, Searched, shorten};
use super::fields::{as_candidate, visit_field_keys};
use super::footer_cache::{CachedPart, FooterPart};
use super::recent_list::RecentList;
use super::segment_index::SegmentIndex;
use super::time_search::SearchedList;
use crate::format::attribute_key::{hash_field_key, id_keys_of_block, keys_of_block};
use crate::format::attribute_list::posting;
use crate::format::block_location::BlockLocation;
use crate::format::footer::FooterId;

/// Blocks with a smaller gap between them are read by one call.
const MAX_GAP_BYTES: u64 = 4 << 10;
/// How much one step reads. A call counts as [`MAX_GAP_BYTES`].
const STEP_BYTES: u64 = 1 << 20;
/// A search of so little returns it without listing it. A subscription makes one after each append.
const UNLISTED_BLOCKS: usize = 16;
const UNLISTED_BYTES: usize = 32 << 10;

/// One step of a search among a stream's committed blocks in a segment without a footer.
pub struct RecentSearch<'a> {
    /// The stream.
    pub stream_id: u64,
    /// The wanted attributes.
    pub filter: &'a AttributeFilter,
    /// The offsets that remain to be searched, in all segments.
    pub offsets: Range<u64>,
    /// Whether the step begins at their end.
    pub backwards: bool,
    /// The blocks that hold them in the segment. The stream's first block there has the number 0.
    pub numbers: Range<u32>,
    /// Finds a block by its number.
    pub locate: &'a dyn Fn(u32) -> Option<BlockLocation>,
    /// Fills a buffer with a block if that is in memory.
    pub copy_cached: &'a dyn Fn(&BlockLocation, &mut [u8]) -> bool,
}

impl std::fmt::Debug for RecentSearch<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecentSearch").field("offsets", &self.offsets).finish_non_exhaustive()
    }
}

impl RecentSearch<'_> {
    pub(super) fn run(&self, index: &SegmentIndex) -> Option<Candidates> {
        let (mut rest, mut found, mut has_read) = (self.numbers.clone(), Vec::new(), false);
        let footer = FooterId::of_segment((self.locate)(rest.clone().next()?)?.segment.into());
        let part = FooterPart::Recent(self.stream_id, self.filter.list_id());
        let mut lists = match index.cache.get(footer, part) {
            Some(CachedPart::Recent(lists)) => lists,
            _ => Arc::default(),
        };
        while let Some(next) = self.take(&mut rest.clone()).filter(|_| found.len() < MAX_BLOCKS) {
            let covering = lists.covering(next);
            let around = covering.as_ref().map_or_else(|gap| gap, |list| &list.numbers);
            let mut numbers = around.start.max(rest.start)..around.end.min(rest.end);
            let known = found.len();
            if let (Ok(list), Searched::Field) = (&covering, self.filter.searched) {
                found.append(&mut self.select_events(list, &numbers)?);
            } else if let Ok(list) = covering {
                for number in self.select(index, footer, list, &mut numbers) {
                    found.push((self.locate)(number)?);
                }
            } else if std::mem::replace(&mut has_read, true) {
                break;
            } else {
                let blocks = self.blocks_to_read(&mut numbers)?;
                // A search by time may pass every short stream of a tenant.
                let is_little = numbers == self.numbers
                    && !self.filter.needs_times()
                    && blocks.len() <= UNLISTED_BLOCKS
                    && blocks.iter().map(BlockLocation::len).sum::<usize>() <= UNLISTED_BYTES;
                if !is_little && let Some(list) = self.read(index, numbers.clone(), &blocks) {
                    lists = Arc::new(lists.with(list));
                    index.cache.insert(footer, part, CachedPart::Recent(lists.clone()));
                    continue;
                }
                found.extend(blocks);
            }
            if self.backwards {
                found[known..].reverse();
                rest.end = numbers.start;
            } else {
                rest.start = numbers.end;
            }
        }
        let last = (self.locate)(if self.backwards { rest.end } else { rest.start - 1 })?;
        let searched = last.first_offset..last.end_offset();
        Some(Candidates::new(found, searched, &self.offsets, self.backwards))
    }

    fn take(&self, numbers: &mut Range<u32>) -> Option<u32> {
        if self.backwards { numbers.next_back() } else { numbers.next() }
    }

    fn select(
        &self,
        index: &SegmentIndex,
        footer: FooterId,
        list: &RecentList,
        numbers: &mut Range<u32>,
    ) -> Vec<u32> {
        if self.filter.allows_all() {
            return numbers.clone().collect();
        }
        let id = [list.numbers.start, list.numbers.end];
        let list = SearchedList { postings: &list.postings, footer, id, cache: &index.cache };
        self.filter.select(self.stream_id, (numbers, self.backwards), &list)
    }

    /// A field's list numbers events instead of blocks, from the stream's first in the segment.
    fn first_offset(&self) -> Option<u64> {
        (self.locate)(0).map(|first| first.first_offset)
    }

    /// The events of these blocks that have a wanted key, in ascending order. Beyond the first
    /// [`MAX_BLOCKS`] + 1 in the order of the search, some may be missing.
    fn select_events(&self, list: &RecentList, blocks: &Range<u32>) -> Option<Vec<BlockLocation>> {
        let base = self.first_offset()?;
        let start = (self.locate)(blocks.start)?.first_offset.max(self.offsets.start);
        let end = (self.locate)(blocks.end - 1)?.end_offset().min(self.offsets.end).max(start);
        let (start, end) = (u32::try_from(start - base).ok()?, u32::try_from(end - base).ok()?);
        let mut events = Vec::new();
        for hash in self.filter.selective_hashes() {
            let place = |event| list.postings.partition_point(|it| *it < posting(*hash, event));
            let mut places = place(start) as u32..place(end) as u32;
            shorten(&mut places, MAX_BLOCKS as u32 + 1, self.backwards);
            events.extend(places.map(|at| base + u64::from(list.postings[at as usize] as u32)));
        }
        events.sort_unstable();
        events.dedup();
        Some(events.into_iter().map(|offset| as_candidate(offset..offset + 1)).collect())
    }

    /// Shortens `numbers` to what one step reads, and returns those blocks in ascending order.
    fn blocks_to_read(&self, numbers: &mut Range<u32>) -> Option<Vec<BlockLocation>> {
        let (mut blocks, mut rest, mut bytes) = (Vec::<BlockLocation>::new(), numbers.clone(), 0);
        while let Some(number) = self.take(&mut rest).filter(|_| bytes < STEP_BYTES) {
            let block = (self.locate)(number)?;
            let distance = blocks.last().map_or(0, |last| last.start.abs_diff(block.start));
            bytes +=
                u64::from(distance).clamp(block.len() as u64, block.len() as u64 + MAX_GAP_BYTES);
            blocks.push(block);
        }
        shorten(numbers, blocks.len() as u32, self.backwards);
        if self.backwards {
            blocks.reverse();
        }
        Some(blocks)
    }

    /// `None` if a block is damaged or misplaced. Whoever takes it as a candidate then reports why.
    fn read(
        &self,
        index: &SegmentIndex,
        numbers: Range<u32>,
        blocks: &[BlockLocation],
    ) -> Option<RecentList> {
        blocks.iter().all(|block| block.body_len as usize <= MAX_BLOCK_BODY_BYTES).then_some(())?;
        let (mut bytes, mut postings, mut number) = (Vec::new(), Vec::new(), numbers.start);
        let end_of = |block: &BlockLocation| u64::from(block.start) + block.len() as u64;
        let is_close = |a: &BlockLocation, b: &BlockLocation| {
            u64::from(b.start).checked_sub(end_of(a)).is_some_and(|gap| gap <= MAX_GAP_BYTES)
        };
        for adjacent in blocks.chunk_by(is_close) {
            let BlockLocation { segment, start, .. } = *adjacent.first()?;
            bytes.resize((end_of(adjacent.last()?) - u64::from(start)) as usize, 0);
            let is_cached = adjacent.iter().all(|block| {
                (self.copy_cached)(
                    block,
                    &mut bytes[(block.start - start) as usize..][..block.len()],
                )
            });
            if !is_cached {
                let file = index.files.segment(segment.into()).ok()?;
                (file.read_at(u64::from(start), &mut bytes).ok()? == bytes.len()).then_some(())?;
            }
            for block in adjacent {
                let stored = StoredBlock::parse(&bytes[(block.start - start) as usize..]).ok()?;
                block.describes(self.stream_id, &stored.header).then_some(())?;
                let mut add = |key, flag| postings.push(posting(key, number | flag));
                match (&self.filter.field, self.filter.searched) {
                    (Some((field, _)), _) => {
                        let end = u32::try_from(block.end_offset() - self.first_offset()?).ok()?;
                        visit_field_keys(&**field, &stored, |key, event| {
                            postings.push(posting(hash_field_key(key), end - block.count + event));
                        })?;
                    }
                    (_, Searched::EventIds) => id_keys_of_block(&stored, |key| add(key, 0))?,
                    _ => keys_of_block(&stored, add)?,
                }
                number += 1;
            }
        }
        postings.sort_unstable();
        postings.dedup();
        Some(RecentList { numbers, postings: postings.into() })
    }
}
