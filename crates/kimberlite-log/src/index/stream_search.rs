//! Finds which of many streams may contain a type, subject or time, without searching each.
//!
//! In a run, the streams that have a value are adjacent. Segments without a footer are read once,
//! sequentially, into cached lists. In the footers of earlier releases, keys depend on the stream,
//! so the keys of all streams are sorted and merged with the attribute list.

use std::cell::{OnceCell, RefCell};
use std::ops::RangeInclusive;
use std::slice;
use std::sync::Arc;

use super::attribute_filter::{AttributeFilter, Searched};
use super::fields::FieldLister;
use super::footer_cache::{CachedPart, FooterPart};
use super::footer_parts::FooterResult;
use super::rebuild::IndexResult;
use super::runs::reader::RunReader;
use super::segment_index::{IndexPart, SegmentIndex};
use super::stream_lists::TailList;
use crate::bounded_cache::NumberMap;
use crate::format::attribute_key::key_in;
use crate::format::attribute_list::{ListRef, Posting, TIME_FLAG, key_of, posting};
use crate::format::footer::FooterId;
use crate::format::run_key::{KeyKind, RunKey};
use crate::format::segment::SEGMENT_HEADER_BYTES;
use crate::scan::FileWindow;

/// Limits the memory for keys, one for each combination of a stream and a value, to 16 MiB.
const MAX_KEYS: usize = 2 << 20;
/// The keys that share a prefix bit. For a longer range, about 52 days, each stream is searched.
const MAX_PERIODS: u32 = 1 << 10;

/// Those of `stream_ids`, or else of all streams, that may pass a filter; `None` if the index
/// cannot tell.
pub(super) fn search_streams(
    index: &SegmentIndex,
    stream_ids: Option<&[u64]>,
    filter: &AttributeFilter,
    positions: RangeInclusive<u64>,
    may_continue: &dyn Fn() -> bool,
) -> Option<Vec<u64>> {
    let periods = filter.periods.as_ref().filter(|_| filter.needs_times());
    let periods = periods.filter(|range| range.end() - range.start() < MAX_PERIODS);
    let hashes = periods.map_or(filter.selective_hashes(), |range| slice::from_ref(range.start()));
    let later_periods = periods.map(|range| range.end() - range.start());
    (!hashes.is_empty() && filter.searched != Searched::EventIds).then_some(())?;
    stream_ids.is_none_or(<[u64]>::is_sorted).then_some(())?;
    let majors = match periods {
        Some(range) => {
            vec![[range.start(), range.end()].map(|at| KeyKind::Period.major((*at).into()))]
        }
        None => filter.keys(index.hasher).selective.into_iter().map(|major| [major; 2]).collect(),
    };
    let (keys, found) = Default::default();
    let search = StreamSearch {
        index,
        filter,
        stream_ids,
        majors,
        hashes,
        later_periods,
        keys,
        found,
        may_continue,
    };
    let first_segment = index.segment_to_search(*positions.start());
    let indexed = index.with_rebuilds(|| search.in_roots(first_segment)).ok()??;
    search.in_tail(indexed, *positions.end())?;
    let mut found = Vec::from_iter(search.found.into_inner().into_keys());
    found.retain(|id| stream_ids.is_none_or(|ids| ids.binary_search(id).is_ok()));
    found.sort_unstable();
    Some(found)
}

/// The key of each value in each stream.
struct StreamKeys {
    /// Sorted pairs of a key and an index into the list of streams.
    sorted: Vec<Posting>,
    /// A bit for the upper 22 bits of each key. It rejects most postings without a search.
    prefixes: Vec<u64>,
}

impl StreamKeys {
    /// Each key also stands for the next `span` keys.
    fn new(stream_ids: &[u64], hashes: &[u32], span: u32) -> StreamKeys {
        let mut sorted = Vec::with_capacity(stream_ids.len() * hashes.len());
        for hash in hashes {
            let keys = stream_ids.iter().map(|id| key_in(*id, *hash));
            sorted.extend(keys.zip(0..).map(|(key, at)| posting(key, at)));
        }
        sorted.sort_unstable();
        let mut prefixes = vec![0; 1 << 16];
        for key in sorted.iter().map(|key| key_of(*key)) {
            for (word, bit) in [prefix_bit(key), prefix_bit(key.wrapping_add(span))] {
                prefixes[word] |= bit;
            }
        }
        StreamKeys { sorted, prefixes }
    }

    fn may_contain(&self, key: u32) -> bool {
        let (word, bit) = prefix_bit(key);
        self.prefixes[word] & bit != 0
    }
}

fn prefix_bit(key: u32) -> (usize, u64) {
    ((key >> 16) as usize, 1 << ((key >> 10) % 64))
}

/// The sorted postings whose keys are in an inclusive range.
fn between(sorted: &[Posting], first: u32, last: u32) -> &[Posting] {
    let rest = &sorted[sorted.partition_point(|next| key_of(*next) < first)..];
    &rest[..rest.iter().take_while(|next| key_of(**next) <= last).count()]
}

struct StreamSearch<'a> {
    index: &'a SegmentIndex,
    filter: &'a AttributeFilter,
    stream_ids: Option<&'a [u64]>,
    /// Inclusive ranges of the major parts of keys in runs.
    majors: Vec<[u64; 2]>,
    hashes: &'a [u32],
    /// Set if the only hash is the first period of a range.
    later_periods: Option<u32>,
    keys: OnceCell<StreamKeys>,
    found: RefCell<NumberMap<u64, ()>>,
    may_continue: &'a dyn Fn() -> bool,
}

impl StreamSearch<'_> {
    fn mark(&self, stream_id: u64) {
        self.found.borrow_mut().insert(stream_id, ());
    }

    /// The streams to search in footers.
    fn stream_ids(&self) -> &[u64] {
        self.stream_ids.unwrap_or_default()
    }

    fn mark_all(&self) {
        self.stream_ids().iter().for_each(|id| self.mark(*id));
    }

    fn mark_keys(&self, keys: &[Posting]) {
        keys.iter().for_each(|key| self.mark(self.stream_ids()[*key as u32 as usize]));
    }

    /// Searches the indexed segments from one on, and returns the last of them. `None` if it gives
    /// up.
    fn in_roots(&self, first_segment: u64) -> IndexResult<Option<u64>> {
        let roots = self.index.roots();
        let has_keys = self.stream_ids.is_some_and(|ids| ids.len() * self.hashes.len() <= MAX_KEYS);
        let field_id = self.filter.field.as_ref().map(|(field, _)| field.id());
        for part in roots.iter().take_while(|part| part.last_segment() >= first_segment) {
            let has_field = |id| part.reader(self.index).map_or(Ok(false), |run| run.has_field(id));
            match part {
                _ if !(self.may_continue)() || !field_id.map_or(Ok(true), has_field)? => {
                    return Ok(None);
                }
                IndexPart::Run(run) => self.in_run(RunReader { index: self.index, run })?,
                IndexPart::Footer(id) if has_keys => self.in_footer_from(*id, first_segment)?,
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
        self.majors.iter().try_for_each(|&[first, last]| {
            let keys = RunKey { major: first, minor: least }..=RunKey { major: last, minor: most };
            reader.visit_keys(keys, true, &mut |postings| self.mark(postings.key.minor))
        })
    }

    /// Opens the children of a merged footer only if that skips at least half of its segments.
    fn in_footer_from(&self, footer: FooterId, first_segment: u64) -> FooterResult<()> {
        let (first, last) = footer.segments().into_inner();
        if first_segment > last {
            Ok(())
        } else if first_segment > first.midpoint(last) {
            footer.children().try_for_each(|child| self.in_footer_from(child, first_segment))
        } else {
            self.in_footer(footer)
        }
    }

    fn in_footer(&self, footer: FooterId) -> FooterResult<()> {
        if !(self.may_continue)() {
            self.mark_all();
            return Ok(());
        }
        let coverage = self.index.coverage(footer)?;
        let is_searched = |id: &u64| self.stream_ids().binary_search(id).is_ok();
        let lacks_times = self.later_periods.is_some() && coverage.lacks_times;
        if footer.level > 0 && (lacks_times || coverage.unlisted.iter().any(is_searched)) {
            return footer.children().try_for_each(|child| self.in_footer(child));
        } else if lacks_times {
            self.mark_all();
            return Ok(());
        }
        coverage.unlisted.iter().for_each(|id| self.mark(*id));
        coverage.list.map_or(Ok(()), |list| self.in_list(footer, list))
    }

    fn in_list(&self, footer: FooterId, list: ListRef) -> FooterResult<()> {
        let (span, flag) = self.later_periods.map_or((0, 0), |span| (span, TIME_FLAG));
        let keys = self.keys.get_or_init(|| StreamKeys::new(self.stream_ids(), self.hashes, span));
        let pages = self.index.posting_pages(footer, list)?;
        // The ranges of these streams may wrap around.
        self.mark_keys(between(&keys.sorted, u32::MAX - span, u32::MAX));
        for (number, page) in pages.iter().enumerate() {
            let last = pages.get(number + 1).map_or(u32::MAX, |next| key_of(next.first));
            let wanted = between(&keys.sorted, key_of(page.first).saturating_sub(span), last);
            if wanted.is_empty() {
                continue;
            }
            // A search may pass every page, which would displace everything else in the cache.
            let mut listed = self
                .index
                .with_reader(footer, |reader| reader.postings(page))
                .map_err(|_| footer)?;
            listed.retain(|it| keys.may_contain(key_of(*it)) && *it as u32 & TIME_FLAG == flag);
            for key in listed.into_iter().map(key_of) {
                self.mark_keys(between(wanted, key.saturating_sub(span), key));
            }
        }
        Ok(())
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
