//! Stands in for the attribute list where a segment has no footer yet.
//!
//! A window is the blocks of one stream that begin in the same MiB of a segment. The first search
//! that passes a window reads it and leaves its keys in the footers' cache, so commits do nothing
//! for it. Committed blocks never change: a list stays right, and only grows with its window.

use std::convert::Infallible;

use super::attribute_filter::AttributeFilter;

/// The sorted keys of a window's first blocks. The lowest bits of each give way to the number of
/// its block, which halves the memory.
#[derive(Debug, Default)]
pub(super) struct WindowList {
    postings: Vec<u32>,
    blocks: u32,
}

/// What the list of a window says about a filter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WindowMatches {
    /// How many of the window's first blocks the list covers. Any later one may match.
    pub covered: usize,
    /// The numbers of the candidates among them, from 0, in order.
    pub numbers: Vec<u32>,
}

/// The bits that the numbers of so many blocks take.
fn number_mask(blocks: u32) -> u32 {
    u32::MAX.checked_shr(blocks.leading_zeros()).unwrap_or(0)
}

impl WindowList {
    pub(super) fn blocks(&self) -> usize {
        self.blocks as usize
    }

    pub(super) fn bytes(&self) -> usize {
        self.postings.capacity() * size_of::<u32>()
    }

    /// The list of `blocks` blocks, from this one and the keys and numbers of those that it lacks.
    pub(super) fn extended(&self, blocks: u32, added: &[(u32, u32)]) -> WindowList {
        let (old_mask, mask) = (number_mask(self.blocks), number_mask(blocks));
        let old = self.postings.iter().map(|posting| (*posting, posting & old_mask));
        let all = old.chain(added.iter().copied());
        let mut postings: Vec<u32> = all.map(|(key, number)| key & !mask | number).collect();
        postings.sort_unstable();
        postings.dedup();
        postings.shrink_to_fit();
        WindowList { postings, blocks }
    }

    pub(super) fn matches(&self, stream_id: u64, filter: &AttributeFilter) -> WindowMatches {
        let mask = number_mask(self.blocks);
        let Ok(numbers) = filter.select(stream_id, 0..self.blocks, |key, numbers, found| {
            let wanted = key & !mask | numbers.start..key & !mask | numbers.end;
            let from = self.postings.partition_point(|posting| *posting < wanted.start);
            let within = self.postings[from..].iter().take_while(|posting| **posting < wanted.end);
            found.extend(within.map(|posting| posting & mask));
            Ok::<(), Infallible>(())
        });
        WindowMatches { covered: self.blocks(), numbers }
    }
}
