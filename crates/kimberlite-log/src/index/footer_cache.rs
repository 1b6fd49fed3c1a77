//! The most recently used parts of footers, in bounded memory.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::stream_lists::{ListCoverage, TailList};
use super::window_list::WindowList;
use crate::format::attribute_list::{ListRef, Posting, PostingPageRef};
use crate::format::block_location::BlockLocation;
use crate::format::footer::{FooterId, FooterRoot, PageRef, StreamSummary};

/// The memory that a part takes beside its elements.
const OVERHEAD_BYTES: usize = 160;

/// A part of a footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum FooterPart {
    Root,
    /// A chunk of stream summaries, by its number.
    Streams(usize),
    /// The page refs of a stream, by their position in the file.
    PageRefs(u64),
    /// A page of block locations, by its position in the file.
    Blocks(u64),
    /// A page of timestamps, by its number.
    Timestamps(usize),
    /// The directory of the attribute list.
    PostingPages(ListRef),
    /// A page of that list, by its position and checksum: a footer that is merged again may list
    /// more streams.
    Postings(u64, u32),
    /// The list of a window in a segment without a footer, by the position of its first block.
    Window(u32),
    /// Which streams the attribute list covers.
    Coverage,
    /// The list of all streams in part of a segment without a footer, by its first position.
    Tail(u64),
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
    Window(Arc<WindowList>),
    Coverage(Arc<ListCoverage>),
    Tail(Arc<TailList>),
}

impl CachedPart {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES
            + match self {
                CachedPart::Root(root) => {
                    size_of::<FooterRoot>()
                        + root.stream_chunks.len() * 16
                        + root.timestamp_pages.len() * 24
                        + root.digests.len() * 48
                }
                CachedPart::Streams(streams) => streams.len() * size_of::<StreamSummary>(),
                CachedPart::PageRefs(page_refs) => page_refs.len() * size_of::<PageRef>(),
                CachedPart::Blocks(blocks) => blocks.len() * size_of::<BlockLocation>(),
                CachedPart::Timestamps(timestamps) => timestamps.len() * 8,
                CachedPart::PostingPages(pages) => pages.len() * size_of::<PostingPageRef>(),
                CachedPart::Postings(postings) => postings.capacity() * size_of::<Posting>(),
                CachedPart::Window(list) => list.bytes(),
                CachedPart::Coverage(coverage) => coverage.unlisted.capacity() * size_of::<u64>(),
                CachedPart::Tail(list) => list.postings.capacity() * size_of::<Posting>(),
            }
    }
}

#[derive(Debug)]
pub(super) struct FooterCache {
    max_bytes: usize,
    content: Mutex<CacheContent>,
}

#[derive(Debug, Default)]
struct CacheContent {
    parts: HashMap<(FooterId, FooterPart), CacheSlot>,
    bytes: usize,
    uses: u64,
}

#[derive(Debug)]
struct CacheSlot {
    cached: CachedPart,
    last_use: u64,
}

impl FooterCache {
    pub(super) fn new(max_bytes: usize) -> FooterCache {
        FooterCache { max_bytes, content: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, CacheContent> {
        // The worst that a panic elsewhere can leave is a wrong sum of bytes.
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, footer: FooterId, part: FooterPart) -> Option<CachedPart> {
        let mut content = self.lock();
        content.uses += 1;
        let now = content.uses;
        let slot = content.parts.get_mut(&(footer, part))?;
        slot.last_use = now;
        Some(slot.cached.clone())
    }

    pub(super) fn insert(&self, footer: FooterId, part: FooterPart, cached: CachedPart) {
        let bytes = cached.bytes();
        let mut content = self.lock();
        content.uses += 1;
        let last_use = content.uses;
        if let Some(old) = content.parts.insert((footer, part), CacheSlot { cached, last_use }) {
            content.bytes -= old.cached.bytes();
        }
        content.bytes += bytes;
        if content.bytes > self.max_bytes {
            content.evict(self.max_bytes / 4 * 3);
        }
    }

    /// Removes all parts of a footer.
    pub(super) fn remove(&self, footer: FooterId) {
        let mut content = self.lock();
        let removed = content.parts.extract_if(|(of, _), _| *of == footer);
        let bytes: usize = removed.map(|(_, slot)| slot.cached.bytes()).sum();
        content.bytes -= bytes;
    }

    #[cfg(test)]
    fn bytes(&self) -> usize {
        self.lock().bytes
    }
}

impl CacheContent {
    /// Drops the least recently used parts, many at a time, because each call goes through all
    /// parts.
    fn evict(&mut self, max_bytes: usize) {
        let mut uses: Vec<(u64, usize)> =
            self.parts.values().map(|slot| (slot.last_use, slot.cached.bytes())).collect();
        uses.sort_unstable();
        let mut remaining = self.bytes;
        let first_kept = uses.iter().position(|(_, bytes)| {
            let fits = remaining <= max_bytes;
            remaining -= if fits { 0 } else { *bytes };
            fits
        });
        let since = first_kept.map_or(u64::MAX, |at| uses[at].0);
        self.parts.retain(|_, slot| slot.last_use >= since);
        self.bytes = remaining;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cache never exceeds its limit, keeps recently used parts, and removes all parts of a
    /// footer.
    #[test]
    fn memory_is_bounded() {
        let cache = FooterCache::new(100_000);
        let footer = |number: usize| FooterId::of_segment(1 + number as u64 % 7);
        for number in 0..1000 {
            let timestamps = CachedPart::Timestamps(Arc::new(vec![0; 100]));
            cache.insert(footer(number), FooterPart::Timestamps(number), timestamps);
            assert!(cache.bytes() <= 100_000);
            assert!(cache.get(footer(0), FooterPart::Timestamps(0)).is_some(), "used all the time");
        }
        assert!(cache.get(footer(998), FooterPart::Timestamps(998)).is_some());
        (0..7).for_each(|number| cache.remove(footer(number)));
        assert_eq!(cache.bytes(), 0);
    }
}
