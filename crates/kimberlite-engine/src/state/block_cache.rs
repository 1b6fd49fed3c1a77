//! Copies of small blocks, each of which would take a system call to read: the newest ones, and
//! those that were read repeatedly.
//!
//! Only commits and validated blocks fill it, so it never holds damage from the disk. Committed
//! blocks change only after a removal, and applying a removal empties it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockWriteGuard};

use kimberlite_log::BlockLocation;
use kimberlite_wire::block::{BLOCK_MAGIC, BlockHeader};

use super::read_blocks::ReadBlocks;

/// For larger blocks, the system call is a minor part of a read.
const MAX_BLOCK_BYTES: usize = 1 << 10;
/// A page holds the blocks that begin in this much of a segment, at their positions.
const PAGE_SPAN: u64 = 32 << 10;
const PAGE_BYTES: usize = PAGE_SPAN as usize + MAX_BLOCK_BYTES;
const BLOCKS_AT_ONCE: usize = 32;
const CACHE_LINE_BYTES: usize = 64;
/// Blocks that were read get one part in so many of the memory, and the newest ones the rest.
const READ_SHARE: usize = 4;

#[derive(Default)]
pub(crate) struct BlockCache {
    newest: RwLock<CachedPages>,
    read: Mutex<ReadBlocks>,
}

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
        self.newest.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn read_blocks(&self) -> MutexGuard<'_, ReadBlocks> {
        self.read.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Empties it, and sets its size limit.
    pub(crate) fn resize(&self, max_bytes: u64) {
        let max_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
        let max_pages = (max_bytes - max_bytes / READ_SHARE) / PAGE_BYTES;
        *self.write() = CachedPages { max_pages, ..CachedPages::default() };
        *self.read_blocks() = ReadBlocks::new(max_bytes / READ_SHARE);
    }

    /// Call it after the streams show the removal, so that no reader adds a removed block again.
    pub(super) fn clear(&self) {
        self.read_blocks().clear();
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

    /// Offers blocks that were just read into `bytes`. `is_valid` is called under the lock.
    pub(crate) fn offer(
        &self,
        blocks: &[BlockLocation],
        bytes: &[u8],
        is_valid: impl Fn(&BlockLocation, &[u8]) -> bool,
    ) {
        let suits = |block: &BlockLocation, bytes: &[u8]| {
            bytes.len() <= MAX_BLOCK_BYTES && is_valid(block, bytes)
        };
        if !blocks.is_empty() {
            self.read_blocks().offer(blocks, bytes, suits);
        }
    }

    /// How many of these blocks precede the last ones that it has among the newest.
    pub(crate) fn count_older(&self, blocks: &[BlockLocation]) -> usize {
        let cached = self.newest.read().unwrap_or_else(PoisonError::into_inner);
        let is_older =
            |block| !cached.bytes_at(block).is_some_and(|it| it.starts_with(&BLOCK_MAGIC));
        blocks.iter().rposition(is_older).map_or(0, |last| last + 1)
    }

    /// Copies the first and the last of these blocks into `buffer`, as far as they are cached.
    /// Returns the indexes of those between them.
    pub(crate) fn copy_ends(&self, blocks: &[BlockLocation], buffer: &mut [u8]) -> Range<usize> {
        match self.copy_last(blocks, buffer) {
            0 => 0..0,
            end => self.read_blocks().copy_first(&blocks[..end], buffer)..end,
        }
    }

    /// Copies the last of these blocks to the end of `buffer`, as far as they are cached. Returns
    /// how many precede them.
    pub(crate) fn copy_last(&self, blocks: &[BlockLocation], buffer: &mut [u8]) -> usize {
        let cached = self.newest.read().unwrap_or_else(PoisonError::into_inner);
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
