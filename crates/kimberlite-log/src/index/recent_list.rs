//! Substitutes for the run of a segment that has no footer yet.
//!
//! The first search that passes some blocks lists them, so commits do no work for it. Adjacent lists
//! of similar sizes are merged, which leaves a few for each stream and segment.

use std::ops::Range;
use std::sync::Arc;

use crate::format::attribute_list::Posting;

/// Bounds the time that one merge takes.
const MAX_MERGED_POSTINGS: usize = 256 << 10;

/// The sorted postings of a stream's consecutive blocks, which are numbered within their segment.
#[derive(Clone, Debug)]
pub(super) struct RecentList {
    pub(super) numbers: Range<u32>,
    pub(super) postings: Arc<[Posting]>,
}

impl RecentList {
    fn absorbs(&self, other: &RecentList) -> bool {
        let (own, others) = (self.postings.len(), other.postings.len());
        (self.numbers.end == other.numbers.start || other.numbers.end == self.numbers.start)
            && others <= 4 * own + 64
            && own + others <= MAX_MERGED_POSTINGS
    }

    fn merged(&self, next: &RecentList) -> RecentList {
        let (mut a, mut b) = (&self.postings[..], &next.postings[..]);
        let postings = (0..a.len() + b.len()).map(|_| {
            let is_a = b.is_empty() || a.first().is_some_and(|first| *first < b[0]);
            let from = if is_a { &mut a } else { &mut b };
            std::mem::replace(from, &from[1..])[0]
        });
        RecentList { numbers: self.numbers.start..next.numbers.end, postings: postings.collect() }
    }
}

/// Disjoint lists in ascending order.
#[derive(Debug, Default)]
pub(super) struct RecentLists(Vec<RecentList>);

impl RecentLists {
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|list| 2 * size_of_val(list) + size_of_val(&*list.postings)).sum()
    }

    /// The list that covers a block, or else the unlisted blocks around it.
    pub(super) fn covering(&self, number: u32) -> Result<&RecentList, Range<u32>> {
        let at = self.0.partition_point(|list| list.numbers.end <= number);
        let start = self.0[..at].last().map_or(0, |before| before.numbers.end);
        match self.0.get(at) {
            Some(list) if list.numbers.start <= number => Ok(list),
            next => Err(start..next.map_or(u32::MAX, |next| next.numbers.start)),
        }
    }

    /// These lists and one of unlisted blocks.
    pub(super) fn with(&self, mut new: RecentList) -> RecentLists {
        let at = self.0.partition_point(|list| list.numbers.end <= new.numbers.start);
        let (mut before, mut after) = self.0.split_at(at);
        loop {
            match (before, after) {
                ([rest @ .., last], _) if new.absorbs(last) => {
                    (new, before) = (last.merged(&new), rest)
                }
                (_, [next, rest @ ..]) if new.absorbs(next) => {
                    (new, after) = (new.merged(next), rest)
                }
                _ => return RecentLists([before, &[new], after].concat()),
            }
        }
    }
}
