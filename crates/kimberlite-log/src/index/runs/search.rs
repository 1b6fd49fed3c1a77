//! Searches one run for the blocks of a stream that may pass a filter.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use super::reader::{RunReader, postings_in, prefetch_pages};
use crate::disk::waits::read_together;
use crate::format::block_location::BlockLocation;
use crate::format::run::KEY_END;
use crate::format::run_key::{KeyKind, RunKey, SPELLINGS_ID};
use crate::index::attribute_filter::{FilterKeys, MAX_BLOCKS};
use crate::index::fields::as_candidate;
use crate::index::footer_cache::{CachedPart, FooterPart, RUNS};
use crate::index::rebuild::IndexResult;

/// Results that took fewer postings to compute are not cached.
const MIN_CACHED_POSTINGS: usize = 16;
/// Candidates of less than this are cheaper to read than to rule out by their types and times.
const MIN_NARROWED_BYTES: usize = 32 << 10;
/// Offsets that are at most this far apart are looked up together.
const MAX_GAP_EVENTS: u64 = 256;
/// A search by time keeps at most this many ranges. Beyond that, it includes the gaps between some.
const MAX_TIME_RANGES: usize = 1 << 17;

impl RunReader<'_> {
    /// The offsets that a stream has in the run; `None` if there are none.
    pub(crate) fn offsets_of(self, stream_id: u64) -> IndexResult<Option<Range<u64>>> {
        if let Some(offsets) = self.cached_offsets(stream_id) {
            return Ok(Some(offsets));
        }
        let (key, part) =
            (RunKey::of_stream(stream_id), FooterPart::Offsets(self.run.serial, stream_id));
        let (mut offsets, mut count) = (None::<Range<u64>>, 0);
        for offset in [0, KEY_END] {
            let Some(at) = self.seek(key, offset)? else { break };
            for block in postings_in(&self.page(at)?, key).into_iter().flatten() {
                offsets.get_or_insert(block.first_offset..0).end = block.end_offset();
                count += 1;
            }
            if !at.entry.continues(key) {
                break;
            }
        }
        if let Some(offsets) = offsets.clone().filter(|_| count >= MIN_CACHED_POSTINGS) {
            self.index.cache.insert(RUNS, part, CachedPart::Offsets(offsets));
        }
        Ok(offsets)
    }

    pub(crate) fn cached_offsets(self, stream_id: u64) -> Option<Range<u64>> {
        let cached = self.index.cache.get(RUNS, FooterPart::Offsets(self.run.serial, stream_id))?;
        if let CachedPart::Offsets(offsets) = cached { Some(offsets) } else { None }
    }

    /// The ascending ranges of a stream's offsets that may have a time in these periods. Postings
    /// are ordered by period, so without the cache, each step of a search would decode all of them.
    fn offsets_in_periods(
        self,
        stream_id: u64,
        periods: &RangeInclusive<u32>,
    ) -> IndexResult<Arc<Vec<Range<u64>>>> {
        let (first, last) = (*periods.start(), *periods.end());
        let part = FooterPart::Periods(self.run.serial, stream_id, [first, last]);
        if let Some(CachedPart::Ranges(ranges)) = self.index.cache.get(RUNS, part) {
            return Ok(ranges);
        }
        let major = KeyKind::StreamPeriod.major(stream_id);
        let [first, last] = [first, last].map(|period| RunKey { major, minor: period.into() });
        let (mut ranges, mut count) = (Vec::new(), 0);
        self.visit_keys(first..=last, false, &mut |postings| {
            ranges.extend(postings.map(|posting| offsets_in(&posting)).inspect(|_| count += 1));
            if ranges.len() > 2 * MAX_TIME_RANGES {
                join(&mut ranges, MAX_TIME_RANGES);
            }
        })?;
        join(&mut ranges, MAX_TIME_RANGES);
        ranges.shrink_to_fit();
        let ranges = Arc::new(ranges);
        if count >= MIN_CACHED_POSTINGS {
            self.index.cache.insert(RUNS, part, CachedPart::Ranges(ranges.clone()));
        }
        Ok(ranges)
    }
}

/// One step of a search in one run.
pub(crate) struct RunSearch<'a> {
    pub(crate) reader: RunReader<'a>,
    pub(crate) stream_id: u64,
    pub(crate) keys: &'a FilterKeys,
    /// Not empty. If there are many candidates, the search shortens it to the part that it covers.
    pub(crate) offsets: Range<u64>,
    pub(crate) backwards: bool,
}

impl RunSearch<'_> {
    /// The candidates, in the order of the search.
    pub(crate) fn run(&mut self) -> IndexResult<Vec<BlockLocation>> {
        let keys = self.keys;
        if let Some(id) = keys.field_id {
            return self.find_field(id);
        }
        if !keys.spellings.is_empty() {
            return self.find_with_spellings();
        }
        let mut found = Vec::new();
        for major in &keys.selective {
            self.collect(self.key(*major), self.offsets.clone(), &mut found)?;
        }
        self.keep_first(&mut found);
        if keys.selective.first().is_some_and(|major| self.key(*major).has_locations()) {
            if found.iter().map(BlockLocation::len).sum::<usize>() >= MIN_NARROWED_BYTES {
                self.narrow(&mut found)?;
            }
            return Ok(found);
        }
        let mut ranges = Vec::from_iter(found.iter().map(offsets_in));
        join(&mut ranges, usize::MAX);
        if let Some(periods) = &keys.periods {
            if keys.selective.is_empty() {
                ranges.push(self.offsets.clone());
            }
            let times = self.reader.offsets_in_periods(self.stream_id, periods)?;
            ranges = self.intersect(ranges, &times);
        }
        let (reader, stream) = (self.reader, RunKey::of_stream(self.stream_id));
        let pages = || Vec::from_iter(ranges.iter().map(|range| (reader, stream, range.start)));
        read_together(|| self.locate(&ranges), || prefetch_pages(&pages()))
    }

    /// In a run that lacks the keys of spellings, every block is a candidate.
    fn find_with_spellings(&mut self) -> IndexResult<Vec<BlockLocation>> {
        let keys = self.keys;
        if !self.reader.has_field(SPELLINGS_ID)? {
            return self.locate(std::slice::from_ref(&self.offsets.clone()));
        }
        let mut listed = Vec::new();
        for major in &keys.spellings {
            self.collect(self.key(*major), self.offsets.clone(), &mut listed)?;
        }
        self.keep_first(&mut listed);
        let mut ranges = Vec::from_iter(listed.iter().map(offsets_in));
        join(&mut ranges, usize::MAX);
        let mut blocks = self.locate(&ranges)?;
        for major in &keys.selective {
            self.collect(self.key(*major), self.offsets.clone(), &mut blocks)?;
        }
        self.keep_first(&mut blocks);
        Ok(blocks)
    }

    /// Returns ranges of events instead of blocks.
    fn find_field(&mut self, id: u64) -> IndexResult<Vec<BlockLocation>> {
        let (Range { start, end }, most) = (self.offsets.clone(), u64::from(u32::MAX));
        self.offsets = match self.backwards {
            false => start..end.min(start.saturating_add(most)),
            true => start.max(end.saturating_sub(most))..end,
        };
        if !self.reader.has_field(id)? {
            return Ok(vec![as_candidate(self.offsets.clone())]);
        }
        let (keys, mut found) = (self.keys, Vec::new());
        for major in &keys.selective {
            self.collect(self.key(*major), self.offsets.clone(), &mut found)?;
        }
        self.keep_first(&mut found);
        let within = |posting| overlap(&offsets_in(posting), &self.offsets);
        let mut ranges = Vec::from_iter(found.iter().filter_map(within));
        join(&mut ranges, usize::MAX);
        Ok(self.in_order(ranges.into_iter().map(as_candidate)).collect())
    }

    fn key(&self, major: u64) -> RunKey {
        RunKey { major, minor: self.stream_id }
    }

    fn in_order<T>(
        &self,
        mut items: impl DoubleEndedIterator<Item = T>,
    ) -> impl Iterator<Item = T> {
        let backwards = self.backwards;
        std::iter::from_fn(move || if backwards { items.next_back() } else { items.next() })
    }

    /// Adds a key's first postings. Of all postings so far, it keeps at least the first
    /// [`MAX_BLOCKS`] + 1.
    fn collect(
        &mut self,
        key: RunKey,
        offsets: Range<u64>,
        found: &mut Vec<BlockLocation>,
    ) -> IndexResult<()> {
        let most = found.len() + MAX_BLOCKS;
        self.reader.visit(key, (&offsets, self.backwards), &mut |posting| {
            found.push(posting);
            found.len() <= most
        })?;
        if found.len() > most || found.len() > 2 * MAX_BLOCKS {
            self.keep_first(found);
        }
        Ok(())
    }

    /// Sorts postings into the order of the search, and ends the step after [`MAX_BLOCKS`].
    fn keep_first(&mut self, found: &mut Vec<BlockLocation>) {
        // Ranges can nest, so they are sorted by the end at which the search enters them.
        match self.backwards {
            false => found.sort_unstable_by_key(|posting| (posting.first_offset, posting.count)),
            true => found.sort_unstable_by_key(|posting| (!posting.end_offset(), posting.count)),
        }
        found.dedup();
        if let Some(left_out) = found.get(MAX_BLOCKS).map(offsets_in) {
            self.end_before(left_out, &offsets_in(&found[0]));
            found.retain(|posting| overlap(&offsets_in(posting), &self.offsets).is_some());
        }
    }

    /// Ends the step where the search reaches `left_out`, but not within `first`, so that it always
    /// advances.
    fn end_before(&mut self, left_out: Range<u64>, first: &Range<u64>) {
        match self.backwards {
            false => self.offsets.end = self.offsets.end.min(left_out.start.max(first.end)),
            true => self.offsets.start = self.offsets.start.max(left_out.end.min(first.start)),
        }
    }

    /// The first of the offsets that two ascending lists of disjoint ranges have in common.
    fn intersect(&mut self, ranges: Vec<Range<u64>>, others: &[Range<u64>]) -> Vec<Range<u64>> {
        let mut common = Vec::new();
        for range in self.in_order(ranges.iter().filter_map(|range| overlap(range, &self.offsets)))
        {
            let parts = overlapping(others, &range).iter().filter_map(|it| overlap(it, &range));
            common.extend(self.in_order(parts).take(MAX_BLOCKS + 1 - common.len()));
        }
        if common.len() > MAX_BLOCKS
            && let Some(left_out) = common.pop()
        {
            self.end_before(left_out, &common[0]);
        }
        common.sort_unstable_by_key(|range| range.start);
        common
    }

    /// The first blocks that hold offsets of these ascending ranges.
    fn locate(&mut self, ranges: &[Range<u64>]) -> IndexResult<Vec<BlockLocation>> {
        let mut blocks = Vec::new();
        for close in self.in_order(ranges.chunk_by(|a, b| b.start - a.end <= MAX_GAP_EVENTS)) {
            let span = close[0].start..close[close.len() - 1].end;
            let Some(span) = overlap(&span, &self.offsets) else { continue };
            let key = RunKey::of_stream(self.stream_id);
            self.reader.visit(key, (&span, self.backwards), &mut |block| {
                let is_new = blocks.last() != Some(&block);
                if is_new && !overlapping(close, &offsets_in(&block)).is_empty() {
                    blocks.push(block);
                }
                blocks.len() <= MAX_BLOCKS
            })?;
            if blocks.len() > MAX_BLOCKS {
                break;
            }
        }
        self.keep_first(&mut blocks);
        Ok(blocks)
    }

    /// Drops a subject's blocks that have none of the wanted types or times.
    fn narrow(&self, blocks: &mut Vec<BlockLocation>) -> IndexResult<()> {
        if let Some(periods) = &self.keys.periods {
            let times = self.reader.offsets_in_periods(self.stream_id, periods)?;
            blocks.retain(|block| !overlapping(&times, &offsets_in(block)).is_empty());
        }
        if self.keys.types.is_empty() {
            return Ok(());
        }
        let (mut spans, mut typed) = (Vec::from_iter(blocks.iter().map(offsets_in)), Vec::new());
        join(&mut spans, usize::MAX);
        for close in spans.chunk_by(|a, b| b.start - a.end <= MAX_GAP_EVENTS) {
            let span = close[0].start..close[close.len() - 1].end;
            for major in &self.keys.types {
                self.reader.visit(self.key(*major), (&span, false), &mut |range| {
                    typed.push(offsets_in(&range));
                    true
                })?;
            }
        }
        join(&mut typed, usize::MAX);
        blocks.retain(|block| !overlapping(&typed, &offsets_in(block)).is_empty());
        Ok(())
    }
}

pub(crate) fn offsets_in(posting: &BlockLocation) -> Range<u64> {
    posting.first_offset..posting.end_offset()
}

pub(crate) fn overlap(a: &Range<u64>, b: &Range<u64>) -> Option<Range<u64>> {
    Some(a.start.max(b.start)..a.end.min(b.end)).filter(|both| !both.is_empty())
}

/// Those of the ascending, disjoint ranges that overlap another.
fn overlapping<'a>(ranges: &'a [Range<u64>], other: &Range<u64>) -> &'a [Range<u64>] {
    let rest = &ranges[ranges.partition_point(|range| range.end <= other.start)..];
    &rest[..rest.partition_point(|range| range.start < other.end)]
}

/// Sorts ranges and joins those that touch. If more than `most` remain, it also closes small gaps.
fn join(ranges: &mut Vec<Range<u64>>, most: usize) {
    ranges.sort_unstable_by_key(|range| range.start);
    let mut max_gap = 0u64;
    loop {
        ranges.dedup_by(|next, last| {
            let joins = next.start.saturating_sub(last.end) <= max_gap;
            last.end = if joins { last.end.max(next.end) } else { last.end };
            joins
        });
        if ranges.len() <= most {
            return;
        }
        max_gap = max_gap.saturating_mul(2).max(1);
    }
}
