//! Finds the blocks that an attribute list names for a range of event times.
//!
//! A block is listed under each period in which it has an event. A late event therefore
//! adds its block only to searches for its own period.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use super::footer_cache::{CachedPart, FooterCache, FooterPart};
use super::time_matches::TimeMatches;
use crate::format::attribute_key::key_in;
use crate::format::attribute_list::{Posting, TIME_FLAG, numbers_in, posting};
use crate::format::footer::FooterId;

/// Repeating a search of fewer postings costs little, so its result is not cached.
const MIN_CACHED_POSTINGS: usize = 1024;

/// The attribute list of some blocks of a segment without a footer.
pub(super) struct SearchedList<'a> {
    pub(super) postings: &'a [Posting],
    pub(super) footer: FooterId,
    /// Distinguishes the lists that a segment has over time.
    pub(super) id: [u32; 2],
    pub(super) cache: &'a FooterCache,
}

impl SearchedList<'_> {
    /// Adds the numbers of the postings in a range to a list, but at most `limit` + 1.
    pub(super) fn find(&self, wanted: Range<Posting>, limit: usize, found: &mut Vec<u32>) {
        found.extend(numbers_in(self.postings, wanted).take(limit.saturating_add(1)));
    }

    /// Postings are not in the order of their blocks, so without the cache, every step of a long
    /// search would pass all of them again.
    pub(super) fn times(&self, stream_id: u64, periods: &RangeInclusive<u32>) -> Arc<TimeMatches> {
        let [first, last] = [periods.start(), periods.end()].map(|at| key_in(stream_id, *at));
        let part = FooterPart::Times(self.id, [first, last]);
        if let Some(CachedPart::Times(stream, matches)) = self.cache.get(self.footer, part)
            && stream == stream_id
        {
            return matches;
        }
        let (mut listed, mut start) = (Vec::new(), posting(first, 0));
        // A stream's keys can wrap around.
        if last < first {
            self.find(std::mem::take(&mut start)..Posting::MAX, usize::MAX, &mut listed);
        }
        self.find(start..posting(last, u32::MAX), usize::MAX, &mut listed);
        let mut matches = TimeMatches::default();
        listed.iter().filter_map(|n| n.checked_sub(TIME_FLAG)).for_each(|n| matches.insert(n));
        let matches = Arc::new(matches);
        if listed.len() >= MIN_CACHED_POSTINGS {
            self.cache.insert(self.footer, part, CachedPart::Times(stream_id, matches.clone()));
        }
        matches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A range that wraps around is found from either end, without the subjects among its keys, and
    /// its postings are searched once.
    #[test]
    fn a_range_may_wrap_around() {
        let stream_id = (0..u64::MAX).find(|id| key_in(*id, 1 << 22) < 1 << 21).expect("a stream");
        let first = key_in(stream_id, 0).wrapping_neg() - 1_000;
        let key = |n| key_in(stream_id, first + n);
        let both = |n| [posting(key(n), (100 * n) | TIME_FLAG), posting(key(n), 101)];
        let mut postings = Vec::from_iter((0..2_000).flat_map(both));
        postings.sort_unstable();
        let (footer, cache) = (FooterId::of_segment(1), &FooterCache::new(1 << 20));
        let list = SearchedList { postings: &postings, footer, id: [0, 0], cache };
        let search = || list.times(stream_id, &(first + 1..=first + 1_998));
        for (backwards, expected) in [(false, [100, 200]), (true, [199_700, 199_800])] {
            assert_eq!(search().among(&(0..300_000), 2, backwards), expected);
        }
        assert!(Arc::ptr_eq(&search(), &search()));
    }
}
