//! Finds which of many streams may contain a type, subject or time, without searching each.
//!
//! In a run, the streams that have a value are adjacent. Segments without a footer are read once,
//! sequentially, into cached lists. In an indexed segment without a run, every stream may match.

use std::cell::RefCell;
use std::slice;
use std::sync::Arc;

use super::attribute_filter::{AttributeFilter, Searched};
use super::fields::FieldLister;
use super::footer_cache::{CachedPart, FooterPart};
use super::rebuild::IndexResult;
use super::runs::reader::RunReader;
use super::segment_index::{IndexPart, SegmentIndex};
use super::stream_lists::TailList;
use crate::bounded_cache::NumberMap;
use crate::format::footer::FooterId;
use crate::format::run_key::{KeyKind, RunKey, SPELLINGS_ID};
use crate::format::segment::SEGMENT_HEADER_BYTES;
use crate::scan::FileWindow;

/// About 52 days. For a longer range, each stream is searched.
const MAX_PERIODS: u32 = 1 << 10;

/// Those of `stream_ids`, or else of all streams, that may pass a filter; `None` if the index
/// cannot tell.
pub(super) fn search_streams(
    index: &SegmentIndex,
    stream_ids: Option<&[u64]>,
    filter: &AttributeFilter,
    position: u64,
    may_continue: &dyn Fn() -> bool,
) -> Option<Vec<u64>> {
    let periods = filter.periods.as_ref().filter(|_| filter.needs_times());
    let periods = periods.filter(|range| range.end() - range.start() < MAX_PERIODS);
    let hashes = periods.map_or(filter.selective_hashes(), |range| slice::from_ref(range.start()));
    let later_periods = periods.map(|range| range.end() - range.start());
    (!hashes.is_empty() && filter.searched != Searched::EventIds).then_some(())?;
    stream_ids.is_none_or(<[u64]>::is_sorted).then_some(())?;
    let keys = filter.keys(index.hasher);
    let majors = match periods {
        Some(range) => {
            vec![[range.start(), range.end()].map(|at| KeyKind::Period.major((*at).into()))]
        }
        None => keys.selective.iter().chain(&keys.spellings).map(|major| [*major; 2]).collect(),
    };
    let found = RefCell::default();
    let search = StreamSearch {
        index,
        filter,
        stream_ids,
        majors,
        needs_spellings: !keys.spellings.is_empty(),
        hashes,
        later_periods,
        found,
        may_continue,
    };
    let indexed = index.with_rebuilds(|| search.in_roots()).ok()??;
    search.in_tail(indexed, position)?;
    let mut found = Vec::from_iter(search.found.into_inner().into_keys());
    found.retain(|id| stream_ids.is_none_or(|ids| ids.binary_search(id).is_ok()));
    found.sort_unstable();
    Some(found)
}

struct StreamSearch<'a> {
    index: &'a SegmentIndex,
    filter: &'a AttributeFilter,
    stream_ids: Option<&'a [u64]>,
    /// Inclusive ranges of the major parts of keys in runs.
    majors: Vec<[u64; 2]>,
    needs_spellings: bool,
    hashes: &'a [u32],
    /// Set if the only hash is the first period of a range.
    later_periods: Option<u32>,
    found: RefCell<NumberMap<u64, ()>>,
    may_continue: &'a dyn Fn() -> bool,
}

impl StreamSearch<'_> {
    fn mark(&self, stream_id: u64) {
        self.found.borrow_mut().insert(stream_id, ());
    }

    /// Searches the indexed segments, and returns the last of them. `None` if it gives up.
    fn in_roots(&self) -> IndexResult<Option<u64>> {
        let roots = self.index.roots();
        let field_id = self.filter.field.as_ref().map(|(field, _)| field.id());
        for part in roots.iter() {
            let has_field = |id| part.reader(self.index).map_or(Ok(false), |run| run.has_field(id));
            match part {
                _ if !(self.may_continue)() || !field_id.map_or(Ok(true), has_field)? => {
                    return Ok(None);
                }
                IndexPart::Run(run) => self.in_run(RunReader { index: self.index, run })?,
                IndexPart::Footer(id) if self.stream_ids.is_some() => {
                    self.index.visit_streams(*id, |stream_id| self.mark(stream_id))?;
                }
                IndexPart::Footer(_) => return Ok(None),
            }
        }
        Ok(Some(roots.first().map_or(0, IndexPart::last_segment)))
    }

    fn in_run(&self, reader: RunReader<'_>) -> IndexResult<()> {
        let (least, most) = match self.stream_ids {
            Some(&[least, .., most]) => (least, most),
            _ => (0, u64::MAX),
        };
        let lacks_keys = self.needs_spellings && !reader.has_field(SPELLINGS_ID)?;
        let every_stream = [[RunKey::of_stream(0).major; 2]];
        let majors = if lacks_keys { &every_stream[..] } else { &self.majors[..] };
        majors.iter().try_for_each(|&[first, last]| {
            let keys = RunKey { major: first, minor: least }..=RunKey { major: last, minor: most };
            reader.visit_keys(keys, true, &mut |postings| self.mark(postings.key.minor))
        })
    }

    /// Searches the entries after a segment, up to a position.
    fn in_tail(&self, mut segment: u64, position: u64) -> Option<()> {
        let mut next_index = self.index.summary(segment).map_or(0, |last| last.last_index) + 1;
        while next_index <= position {
            segment += 1;
            next_index = self.in_segment(segment, next_index, position)?;
        }
        Some(())
    }

    /// Searches a segment from its first entry; returns the index of the first entry not searched.
    fn in_segment(&self, segment: u64, mut next_index: u64, position: u64) -> Option<u64> {
        let (index, footer) = (self.index, FooterId::of_segment(segment));
        let mut file = FileWindow::new(segment, index.files.segment(segment).ok()?).ok()?;
        let (mut start, mut is_sealed) = (SEGMENT_HEADER_BYTES, false);
        while !is_sealed && next_index <= position {
            (self.may_continue)().then_some(())?;
            let part = FooterPart::Tail(start, self.filter.list_id());
            let mut list = match index.cache.get(footer, part) {
                Some(CachedPart::Tail(list)) => list,
                _ => Arc::new(TailList::new(start, next_index)),
            };
            if list.lacks(position) {
                let field = self.filter.field.as_ref();
                let field = field.map(|(field, _)| FieldLister::new(vec![field.clone()]));
                Arc::make_mut(&mut list).extend(&mut file, index.identity, position, field)?;
                index.cache.insert(footer, part, CachedPart::Tail(Arc::clone(&list)));
            }
            for hash in self.hashes {
                let last = hash + self.later_periods.unwrap_or(0);
                list.streams_with(*hash, last).for_each(|id| self.mark(id));
            }
            (start, next_index, is_sealed) = (list.end, list.next_index, list.is_sealed);
        }
        Some(next_index)
    }
}
