//! Copies of the newest small blocks, each of which would take a system call to read.
//!
//! Only commits fill it, so it never holds damage from the disk, and scans cannot displace anything.
//! Committed blocks change only after a removal, and applying a removal empties it.

use std::collections::VecDeque;
use std::sync::{PoisonError, RwLock, RwLockWriteGuard};

use kimberlite_log::BlockLocation;
use kimberlite_wire::block::{BLOCK_MAGIC, BlockHeader};

/// For larger blocks, the system call is a minor part of a read.
const MAX_BLOCK_BYTES: usize = 1 << 10;
/// A page holds the blocks that begin in this much of a segment, at their positions.
const PAGE_SPAN: u64 = 32 << 10;
const PAGE_BYTES: usize = PAGE_SPAN as usize + MAX_BLOCK_BYTES;
const BLOCKS_AT_ONCE: usize = 32;
const CACHE_LINE_BYTES: usize = 64;

#[derive(Default)]
pub(crate) struct BlockCache(RwLock<CachedPages>);

#[derive(Default)]
struct CachedPages {
    max_pages: usize,
    page_count: usize,
    /// In ascending order, and none is empty.
    segments: VecDeque<SegmentPages>,
}

struct SegmentPages {
    segment: u64,
    /// With their numbers, which ascend.
    pages: VecDeque<(u64, Box<[u8]>)>,
}

impl CachedPages {
    /// The bytes at a block's position, which are zero if it was left out.
    #[inline]
    fn bytes_at(&self, block: &BlockLocation) -> Option<&[u8]> {
        let segment = self.segments.binary_search_by_key(&u64::from(block.segment), |s| s.segment);
        let pages = &self.segments[segment.ok()?].pages;
        let (number, at) = page_and_position(block.start.into());
        // Unless larger blocks have left gaps, the number gives the index.
        let dense = pages.get(number.checked_sub(pages.front()?.0)? as usize);
        let search = || pages.get(pages.binary_search_by_key(&number, |page| page.0).ok()?);
        dense.filter(|page| page.0 == number).or_else(search)?.1.get(at..at + block.len())
    }

    /// The newest page, which is added if necessary.
    fn newest_page(&mut self, segment: u64, number: u64) -> Option<&mut [u8]> {
        (self.max_pages > 0).then_some(())?;
        if self.segments.back().is_none_or(|last| last.segment != segment) {
            self.segments.push_back(SegmentPages { segment, pages: VecDeque::new() });
        }
        let pages = &mut self.segments.back_mut()?.pages;
        if pages.back().is_none_or(|last| last.0 != number) {
            pages.push_back((number, vec![0; PAGE_BYTES].into()));
            self.page_count += 1;
        }
        if self.page_count > self.max_pages {
            let oldest = &mut self.segments.front_mut()?.pages;
            oldest.pop_front();
            self.page_count -= 1;
            if oldest.is_empty() {
                self.segments.pop_front();
            }
        }
        Some(&mut self.segments.back_mut()?.pages.back_mut()?.1[..])
    }
}

impl std::fmt::Debug for BlockCache {
    /// Shows no events.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockCache").finish_non_exhaustive()
    }
}

fn page_and_position(start: u64) -> (u64, usize) {
    (start / PAGE_SPAN, (start % PAGE_SPAN) as usize)
}

impl BlockCache {
    fn write(&self) -> RwLockWriteGuard<'_, CachedPages> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Empties it, and sets its size limit.
    pub(crate) fn resize(&self, max_bytes: u64) {
        let max_pages = usize::try_from(max_bytes).unwrap_or(usize::MAX) / PAGE_BYTES;
        *self.write() = CachedPages { max_pages, ..CachedPages::default() };
    }

    pub(super) fn clear(&self) {
        let mut cached = self.write();
        cached.segments.clear();
        cached.page_count = 0;
    }

    /// Copies the log's next block from the start of `bytes`. Events without attributes are left
    /// out, because they are typically bulk data that is read sequentially.
    pub(super) fn add(&self, (segment, start): (u64, u64), header: &BlockHeader, bytes: &[u8]) {
        let suits = header.has_attributes() && header.block_len() <= MAX_BLOCK_BYTES;
        let Some(block) = bytes.get(..header.block_len()).filter(|_| suits) else { return };
        let (number, at) = page_and_position(start);
        if let Some(page) = self.write().newest_page(segment, number) {
            page[at..at + block.len()].copy_from_slice(block);
        }
    }

    /// Copies the last of these blocks to the end of `buffer`, as far as they are cached. Returns
    /// how many precede them.
    pub(crate) fn copy_last(&self, blocks: &[BlockLocation], buffer: &mut [u8]) -> usize {
        let cached = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let (mut end, mut left) = (buffer.len(), blocks.len());
        for chunk in blocks.rchunks(BLOCKS_AT_ONCE) {
            let mut found: [&[u8]; BLOCKS_AT_ONCE] = [&[]; BLOCKS_AT_ONCE];
            let found = &mut found[..chunk.len()];
            for (bytes, block) in found.iter_mut().zip(chunk) {
                *bytes = cached.bytes_at(block).unwrap_or_default();
            }
            // Scattered blocks miss the CPU's caches. In a loop this short, the misses overlap.
            for at in [0, 2 * CACHE_LINE_BYTES, 4 * CACHE_LINE_BYTES] {
                for bytes in found.iter() {
                    std::hint::black_box(bytes.get(at.min(bytes.len().saturating_sub(1))).copied());
                }
            }
            for bytes in found.iter().rev() {
                if !bytes.starts_with(&BLOCK_MAGIC) {
                    return left;
                }
                buffer[end - bytes.len()..end].copy_from_slice(bytes);
                (end, left) = (end - bytes.len(), left - 1);
            }
        }
        0
    }
}
