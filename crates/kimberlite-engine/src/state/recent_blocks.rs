//! The blocks of a stream in the newest segments, which the log's index does not cover yet. They
//! are kept by segment, so that those of one segment can be dropped at once.

use std::collections::VecDeque;
use std::ops::Range;

use kimberlite_log::BlockLocation;

use super::chunked_list::ChunkedList;

/// A stream's blocks in the segments that are not indexed yet, in order.
#[derive(Debug, Default)]
pub(super) struct RecentBlocks {
    segments: VecDeque<SegmentBlocks>,
}

#[derive(Debug)]
struct SegmentBlocks {
    number: u32,
    blocks: ChunkedList<BlockLocation>,
}

impl RecentBlocks {
    /// Adds the next block; returns whether it is the first of its segment.
    pub(super) fn push(&mut self, block: BlockLocation) -> bool {
        let is_first = self.segments.back().is_none_or(|last| last.number != block.segment);
        if is_first {
            let (number, blocks) = (block.segment, ChunkedList::new());
            // A database can have millions of streams, most of which have one segment here.
            self.segments.reserve_exact(1);
            self.segments.push_back(SegmentBlocks { number, blocks });
        }
        if let Some(last) = self.segments.back_mut() {
            last.blocks.push(block);
        }
        is_first
    }

    pub(super) fn first(&self) -> Option<BlockLocation> {
        self.segments.front()?.blocks.get(0)
    }

    /// The last block that fulfils a condition, which holds for the first blocks and for none after
    /// them.
    pub(super) fn last_where(
        &self,
        holds: impl Fn(&BlockLocation) -> bool,
    ) -> Option<BlockLocation> {
        let begins =
            |segment: &SegmentBlocks| segment.blocks.get(0).is_some_and(|first| holds(&first));
        let segment = self.segments.get(self.segments.partition_point(begins).checked_sub(1)?)?;
        segment.blocks.get(segment.blocks.partition_point(&holds).checked_sub(1)?)
    }

    /// The segment that holds the offset `at`, and the numbers of its blocks that hold `offsets`.
    pub(super) fn numbers(&self, at: u64, offsets: &Range<u64>) -> Option<(u32, Range<u32>)> {
        self.segments.iter().find_map(|SegmentBlocks { number, blocks }| {
            let held = blocks.get(0)?.first_offset..blocks.last()?.end_offset();
            held.contains(&at).then(|| {
                let start = blocks.partition_point(|block| block.end_offset() <= offsets.start);
                let end = blocks.partition_point(|block| block.first_offset < offsets.end);
                (*number, start as u32..end as u32)
            })
        })
    }

    pub(super) fn get(&self, segment: u32, number: u32) -> Option<BlockLocation> {
        self.segments.iter().find(|found| found.number == segment)?.blocks.get(number as usize)
    }

    /// The block that holds an offset, and those after it.
    pub(super) fn from(&self, offset: u64) -> impl Iterator<Item = BlockLocation> + '_ {
        let is_before = move |block: &BlockLocation| block.end_offset() <= offset;
        let at = self
            .segments
            .partition_point(|segment| segment.blocks.last().is_some_and(|last| is_before(&last)));
        let start =
            self.segments.get(at).map_or(0, |segment| segment.blocks.partition_point(is_before));
        let skipped = move |number: usize| if number == 0 { start } else { 0 };
        let rest = self.segments.iter().skip(at).enumerate();
        rest.flat_map(move |(number, segment)| segment.blocks.iter_from(skipped(number)))
    }

    /// The block that holds an offset, and those before it, backwards.
    pub(super) fn back_from(&self, offset: u64) -> impl Iterator<Item = BlockLocation> + '_ {
        let begins_before = move |block: &BlockLocation| block.first_offset <= offset;
        let segments = self.segments.iter().rev();
        segments.flat_map(move |segment| {
            let count = segment.blocks.partition_point(begins_before);
            (0..count).rev().filter_map(|at| segment.blocks.get(at))
        })
    }

    /// The bytes of the events in blocks that begin before an offset.
    pub(super) fn data_bytes_before(&self, offset: u64) -> u64 {
        let all = self.segments.iter().flat_map(|segment| segment.blocks.iter_from(0));
        all.take_while(|block| block.first_offset < offset).map(|block| block.data_bytes()).sum()
    }

    /// Removes the segments up to this one. The caller drops the result without the lock.
    pub(super) fn forget(&mut self, last_segment: u64) -> impl Sized + use<> {
        let count = self.segments.partition_point(|s| u64::from(s.number) <= last_segment);
        let forgotten = self.segments.drain(..count).collect::<Vec<SegmentBlocks>>();
        self.segments.shrink_to_fit();
        forgotten
    }

    /// The number and the blocks of each segment from this one on.
    pub(super) fn segments_from(
        &self,
        first_segment: u64,
    ) -> impl Iterator<Item = (u32, &ChunkedList<BlockLocation>)> {
        let later = self.segments.iter().filter(move |s| u64::from(s.number) >= first_segment);
        later.map(|segment| (segment.number, &segment.blocks))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(offset: u64, segment: u32) -> BlockLocation {
        let (timestamp_ns, index) = (offset * 10, offset + 1);
        let (start, body_len, count) = (0, 100, 2);
        BlockLocation { first_offset: offset, timestamp_ns, index, segment, start, body_len, count }
    }

    /// Blocks are found by offset in both directions across segments, and a segment is dropped as a
    /// whole.
    #[test]
    fn blocks_are_found_and_forgotten() {
        let mut recent = RecentBlocks::default();
        let firsts = [(0, 1, true), (2, 1, false), (4, 3, true), (6, 3, false), (8, 4, true)];
        for (offset, segment, is_first) in firsts {
            assert_eq!(recent.push(block(offset, segment)), is_first);
        }
        let offsets = |blocks: &mut dyn Iterator<Item = BlockLocation>| -> Vec<u64> {
            blocks.map(|block| block.first_offset).collect()
        };
        assert_eq!(offsets(&mut recent.from(3)), [2, 4, 6, 8]);
        assert_eq!(offsets(&mut recent.from(9)), [8]);
        assert_eq!(offsets(&mut recent.back_from(5)), [4, 2, 0]);
        assert_eq!(recent.last_where(|b| b.index <= 6).map(|b| b.first_offset), Some(4));
        assert_eq!(recent.data_bytes_before(4), 2 * 92);
        drop(recent.forget(3));
        assert_eq!(recent.first().map(|b| b.first_offset), Some(8));
        assert!(recent.last_where(|b| b.index <= 6).is_none());
    }
}
