//! Searches an audit stream for the blocks that have all words of a text.

use std::collections::VecDeque;
use std::ops::Range;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::Error;

use super::loader::BlockLoader;
use super::search::BlockSearch;
use crate::state::Stream;

/// Intersects the index's lists for several filters. Each list skips to the next candidate of the
/// others, so the work follows the rarest of them.
pub(crate) struct WordSearch {
    /// The offsets that may still have a candidate.
    rest: Range<u64>,
    lists: Vec<FilterList>,
}

struct FilterList {
    filter: AttributeFilter,
    /// Its remaining candidates before `searched_end`.
    blocks: VecDeque<BlockLocation>,
    searched_end: u64,
}

impl WordSearch {
    /// Covers the records that are retained now.
    pub(crate) fn new(trail: &Stream, text: &str) -> WordSearch {
        let list = |filter| FilterList { filter, blocks: VecDeque::new(), searched_end: 0 };
        let lists = AttributeFilter::for_words(text).into_iter().map(list).collect();
        WordSearch { rest: trail.first_offset()..trail.head().0, lists }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns the next candidates, possibly none, and makes at most one bounded index lookup.
    pub(crate) fn step(
        &mut self,
        loader: &BlockLoader,
        trail: &Stream,
    ) -> Result<Vec<BlockLocation>, Error> {
        let mut found = Vec::new();
        while !self.is_done() {
            let start = self.rest.start;
            self.lists.iter_mut().for_each(|list| self.rest.start = list.skip_to(self.rest.start));
            if self.rest.start > start {
                continue;
            }
            if let Some(list) = self.lists.iter_mut().find(|list| list.blocks.is_empty()) {
                let mut search = BlockSearch::new(&list.filter, self.rest.clone());
                search.step(loader, trail, |block| {
                    list.blocks.push_back(*block);
                    Ok(None::<()>)
                })?;
                list.searched_end = search.rest.start;
                break;
            }
            let block = self.lists[0].blocks[0];
            self.rest.start = block.end_offset();
            found.push(block);
        }
        Ok(found)
    }
}

impl FilterList {
    /// Drops the candidates before an offset, and returns the first offset that may have one.
    fn skip_to(&mut self, offset: u64) -> u64 {
        while self.blocks.front().is_some_and(|block| block.end_offset() <= offset) {
            self.blocks.pop_front();
        }
        offset.max(self.blocks.front().map_or(self.searched_end, |block| block.first_offset))
    }
}
