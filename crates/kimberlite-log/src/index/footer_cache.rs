//! The most recently used parts of footers and runs, in bounded memory.

use std::hash::{BuildHasher, BuildHasherDefault};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::recent_list::RecentLists;
use super::stream_lists::TailList;
use super::time_matches::TimeMatches;
use crate::bounded_cache::{BoundedCache, NumberHasher};
use crate::format::attribute_list::Posting;
use crate::format::block_location::BlockLocation;
use crate::format::footer::{FooterId, FooterRoot, PageRef, StreamSummary};
use crate::format::run::PageEntry;

/// Stands for all runs. No footer has this id.
pub(super) const RUNS: FooterId = FooterId::of_segment(0);

/// The memory that a part takes beside its elements.
const OVERHEAD_BYTES: usize = 80;
/// Enough for the pages of all loads in progress.
const MAX_PASSING_BYTES: usize = 1 << 20;

/// A part of a footer. A position comes with the part's checksum, because parts move when a footer
/// is rewritten, and a concurrent lookup may still refer to the previous file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum FooterPart {
    Root,
    /// A chunk of stream summaries, by its number.
    Streams(usize),
    /// The page refs of a stream, by their position in the file.
    PageRefs(u64, u32),
    /// A page of block locations, by its position in the file.
    Blocks(u64, u32),
    /// A page of timestamps, by its number.
    Timestamps(usize),
    /// The lists of a stream in a segment without a footer, by stream id and list id. Writing
    /// the footer removes them.
    Recent(u64, u64),
    /// The list of all streams in part of a segment without a footer, by its first position and
    /// list id.
    Tail(u64, u64),
    /// The result of a search for the times from one key to another, in the list with this id.
    Times([u32; 2], [u32; 2]),
    /// A page or a directory, by its run's serial number and its position.
    RunPart(u64, u64),
    /// The offsets of a stream in a run, by the run's serial number and the stream's id.
    Offsets(u64, u64),
    /// Likewise, the offsets that have a time in a range of periods.
    Periods(u64, u64, [u32; 2]),
}

/// A decoded part.
#[derive(Clone, Debug)]
pub(super) enum CachedPart {
    Root(Arc<FooterRoot>),
    Streams(Arc<Vec<StreamSummary>>),
    PageRefs(Arc<Vec<PageRef>>),
    Blocks(Arc<Vec<BlockLocation>>),
    Timestamps(Arc<Vec<u64>>),
    Recent(Arc<RecentLists>),
    Tail(Arc<TailList>),
    /// With the id of the stream that was searched.
    Times(u64, Arc<TimeMatches>),
    Directory(Arc<Vec<PageEntry>>),
    Page(Arc<Vec<u8>>),
    Offsets(Range<u64>),
    Ranges(Arc<Vec<Range<u64>>>),
}

impl CachedPart {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES
            + match self {
                CachedPart::Root(root) => {
                    size_of::<FooterRoot>()
                        + size_of_val(&root.streams.chunks[..])
                        + root.timestamp_pages.len() * 24
                        + root.digests.len() * 48
                }
                CachedPart::Streams(streams) => streams.len() * size_of::<StreamSummary>(),
                CachedPart::PageRefs(page_refs) => page_refs.len() * size_of::<PageRef>(),
                CachedPart::Blocks(blocks) => blocks.capacity() * size_of::<BlockLocation>(),
                CachedPart::Timestamps(timestamps) => timestamps.len() * 8,
                CachedPart::Directory(entries) => size_of_val(&entries[..]),
                CachedPart::Page(page) => page.len(),
                CachedPart::Offsets(_) => 0,
                CachedPart::Ranges(ranges) => size_of_val(&ranges[..]),
                CachedPart::Recent(lists) => lists.bytes(),
                CachedPart::Times(_, matches) => matches.bytes(),
                CachedPart::Tail(list) => list.postings.capacity() * size_of::<Posting>(),
            }
    }
}

type CachedParts = BoundedCache<(FooterId, FooterPart), CachedPart>;

/// One load looks up each of its pages several times, which would pass for repeated use. In a large
/// index, such pages would displace the directories and the small runs, which all loads need. A full
/// cache therefore admits a page only when it is read from its file a second time.
#[derive(Debug)]
struct Parts {
    admitted: CachedParts,
    /// The latest pages that were not admitted.
    passing: CachedParts,
    /// Each slot has the hash of a page that was not admitted.
    seen: Vec<u32>,
}

#[derive(Debug)]
pub(super) struct FooterCache(Mutex<Parts>);

impl FooterCache {
    pub(super) fn new(max_bytes: usize) -> FooterCache {
        let passing_bytes = (max_bytes / 64).min(MAX_PASSING_BYTES);
        FooterCache(Mutex::new(Parts {
            admitted: BoundedCache::new(max_bytes - passing_bytes),
            passing: BoundedCache::new(passing_bytes),
            seen: vec![0; (max_bytes >> 12).clamp(1, 1 << 20)],
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Parts> {
        // The worst that a panic elsewhere can leave is a wrong sum of bytes.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, footer: FooterId, part: FooterPart) -> Option<CachedPart> {
        self.lock().admitted.get(&(footer, part)).cloned()
    }

    pub(super) fn insert(&self, footer: FooterId, part: FooterPart, cached: CachedPart) {
        let bytes = cached.bytes();
        self.lock().admitted.insert((footer, part), cached, bytes);
    }

    /// A page of a run.
    pub(super) fn page(&self, part: FooterPart) -> Option<CachedPart> {
        let Parts { admitted, passing, .. } = &mut *self.lock();
        passing.get(&(RUNS, part)).or_else(|| admitted.get(&(RUNS, part))).cloned()
    }

    /// Adds a page of a run that has just been read.
    pub(super) fn offer_page(&self, part: FooterPart, page: CachedPart) {
        let hash = BuildHasherDefault::<NumberHasher>::default().hash_one(part);
        let (bytes, tag) = (page.bytes(), (hash >> 32) as u32);
        let Parts { admitted, passing, seen } = &mut *self.lock();
        let slot = hash as usize % seen.len();
        let is_new = admitted.is_nearly_full() && std::mem::replace(&mut seen[slot], tag) != tag;
        if is_new { passing } else { admitted }.insert((RUNS, part), page, bytes);
    }

    /// Removes all parts of a run.
    pub(super) fn remove_run(&self, serial: u64) {
        use FooterPart::{Offsets, Periods, RunPart};
        let Parts { admitted, passing, .. } = &mut *self.lock();
        for parts in [admitted, passing] {
            parts.retain(|(_, part)| {
                !matches!(part, RunPart(of, _) | Offsets(of, _) | Periods(of, ..) if *of == serial)
            });
        }
    }

    /// Removes all parts of a footer.
    pub(super) fn remove(&self, footer: FooterId) {
        self.lock().admitted.retain(|(of, _)| *of != footer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pages that one load uses twice displace neither a directory nor a page that many loads read.
    #[test]
    fn pages_of_single_loads_pass_through() {
        let cache = FooterCache::new(1 << 20);
        let load = |at| {
            let part = FooterPart::RunPart(1, at);
            let was_cached = cache.page(part).is_some();
            if !was_cached {
                cache.offer_page(part, CachedPart::Page(Arc::new(vec![0; 2000])));
            }
            assert!(cache.page(part).is_some());
            was_cached
        };
        let directory = FooterPart::RunPart(2, 0);
        cache.insert(RUNS, directory, CachedPart::Directory(Arc::default()));
        (1..1000).chain([0]).chain(1000..1020).chain([0]).for_each(|at| _ = load(at));
        (2000..9000).for_each(|at| _ = load(at));
        assert!(load(0) && cache.get(RUNS, directory).is_some());
    }
}
