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

#[derive(Default)]
pub(crate) struct BlockCache(RwLock<CachedPages>);

#[derive(Default)]
struct CachedPages {
    max_pages: usize,
    /// The segment and page number of each page, in ascending order.
    keys: VecDeque<u64>,
    pages: VecDeque<Box<[u8]>>,
}

impl std::fmt::Debug for BlockCache {
    /// Shows no events.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockCache").finish_non_exhaustive()
    }
}

fn page_and_position(segment: u64, start: u64) -> (u64, usize) {
    ((segment << 32) | (start / PAGE_SPAN), (start % PAGE_SPAN) as usize)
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
        cached.keys.clear();
        cached.pages.clear();
    }

    /// Copies the log's next block from the start of `bytes`. Events without attributes are left
    /// out, because they are typically bulk data that is read sequentially.
    pub(super) fn add(&self, (segment, start): (u64, u64), header: &BlockHeader, bytes: &[u8]) {
        let suits = header.has_attributes() && header.block_len() <= MAX_BLOCK_BYTES;
        let Some(block) = bytes.get(..header.block_len()).filter(|_| suits) else { return };
        let (key, at) = page_and_position(segment, start);
        let mut cached = self.write();
        if cached.max_pages > 0 && cached.keys.back() != Some(&key) {
            if cached.keys.len() == cached.max_pages {
                cached.keys.pop_front();
                cached.pages.pop_front();
            }
            cached.keys.push_back(key);
            cached.pages.push_back(vec![0; PAGE_BYTES].into());
        }
        if let Some(page) = cached.pages.back_mut() {
            page[at..at + block.len()].copy_from_slice(block);
        }
    }

    /// Copies the last of these blocks to the end of `buffer`, as far as they are cached. Returns
    /// how many precede them.
    pub(crate) fn copy_last(&self, blocks: &[BlockLocation], buffer: &mut [u8]) -> usize {
        let cached = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let mut end = buffer.len();
        for (number, block) in blocks.iter().enumerate().rev() {
            let (key, at) = page_and_position(block.segment.into(), block.start.into());
            let page = cached.keys.binary_search(&key).ok().map(|page| &cached.pages[page]);
            let bytes = page.and_then(|page| page.get(at..at + block.len()));
            let Some(bytes) = bytes.filter(|bytes| bytes.starts_with(&BLOCK_MAGIC)) else {
                return number + 1;
            };
            buffer[end - bytes.len()..end].copy_from_slice(bytes);
            end -= bytes.len();
        }
        0
    }
}
