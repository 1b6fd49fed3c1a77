//! The most recently used parts of footers and runs, in bounded memory.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::recent_list::RecentLists;
use super::stream_lists::{ListCoverage, TailList};
use super::time_matches::TimeMatches;
use crate::bounded_cache::BoundedCache;
use crate::format::attribute_list::{ListRef, Posting, PostingPageRef};
use crate::format::block_location::BlockLocation;
use crate::format::footer::{FooterId, FooterRoot, PageRef, StreamSummary};
use crate::format::run::PageEntry;

/// Stands for all runs. No footer has this id.
pub(super) const RUNS: FooterId = FooterId { level: 0, number: 0 };

/// The memory that a part takes beside its elements.
const OVERHEAD_BYTES: usize = 80;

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
    /// The directory of the attribute list.
    PostingPages(ListRef),
    /// A page of that list, by its position.
    Postings(u64, u32),
    /// The lists of a stream in a segment without a footer, by stream id and list id. Writing
    /// the footer removes them.
    Recent(u64, u64),
    /// Which streams the attribute list covers.
    Coverage,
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
    PostingPages(Arc<Vec<PostingPageRef>>),
    Postings(Arc<Vec<Posting>>),
    Recent(Arc<RecentLists>),
    Coverage(Arc<ListCoverage>),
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
                CachedPart::PostingPages(pages) => pages.len() * size_of::<PostingPageRef>(),
                CachedPart::Postings(page) => page.capacity() * size_of::<Posting>(),
                CachedPart::Directory(entries) => size_of_val(&entries[..]),
                CachedPart::Page(page) => page.len(),
                CachedPart::Offsets(_) => 0,
                CachedPart::Ranges(ranges) => size_of_val(&ranges[..]),
                CachedPart::Recent(lists) => lists.bytes(),
                CachedPart::Coverage(coverage) => coverage.unlisted.capacity() * size_of::<u64>(),
                CachedPart::Times(_, matches) => matches.bytes(),
                CachedPart::Tail(list) => list.postings.capacity() * size_of::<Posting>(),
            }
    }
}

type CachedParts = BoundedCache<(FooterId, FooterPart), CachedPart>;

#[derive(Debug)]
pub(super) struct FooterCache(Mutex<CachedParts>);

impl FooterCache {
    pub(super) fn new(max_bytes: usize) -> FooterCache {
        FooterCache(Mutex::new(BoundedCache::new(max_bytes)))
    }

    fn lock(&self) -> MutexGuard<'_, CachedParts> {
        // The worst that a panic elsewhere can leave is a wrong sum of bytes.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, footer: FooterId, part: FooterPart) -> Option<CachedPart> {
        self.lock().get(&(footer, part)).cloned()
    }

    pub(super) fn insert(&self, footer: FooterId, part: FooterPart, cached: CachedPart) {
        let bytes = cached.bytes();
        self.lock().insert((footer, part), cached, bytes);
    }

    /// Removes all parts of a run.
    pub(super) fn remove_run(&self, serial: u64) {
        use FooterPart::{Offsets, Periods, RunPart};
        self.lock().retain(|(_, part)| {
            !matches!(part, RunPart(of, _) | Offsets(of, _) | Periods(of, ..) if *of == serial)
        });
    }

    /// Removes all parts of a footer.
    pub(super) fn remove(&self, footer: FooterId) {
        self.lock().retain(|(of, _)| *of != footer);
    }
}
