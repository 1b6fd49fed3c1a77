//! Reads and verifies only the parts of a large block that a lookup needs.
//!
//! A block has a single checksum, so the first lookup reads all of it. That read leaves an outline
//! in a bounded cache: the block's layout, and a checksum for each page of the verified bytes.
//! Later lookups read single pages and verify them against the outline. The cache holds no event
//! data. Blocks never move, and those with removed events are always read whole.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::block::BLOCK_BODY_BYTES;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use crate::event_directory::EventDirectory;
use crate::{BlockLocation, BoundedCache, LogReader};

const PAGE_BYTES: usize = 2 << 10;
/// A smaller block is read faster with one call than its parts are with three.
const MIN_BLOCK_BYTES: usize = 16 << 10;
/// After this many partial reads of a block, the rest is read at once.
const MAX_READS: u32 = 12;

/// What a complete read has established about a block. Positions count from the block's start.
#[derive(Debug)]
pub struct BlockOutline {
    /// The beginning of its chain hash.
    pub chain: u64,
    pub writer_number: u32,
    columns: [Range<u32>; Attribute::ALL.len()],
    page_crcs: Box<[u32]>,
}

/// The index of an attribute in an array that has an element for each.
#[inline]
pub fn attribute_slot(attribute: Attribute) -> usize {
    usize::from(attribute.number()) - 1
}

impl BlockOutline {
    /// The outline of a verified block whose attributes begin at `section_at`.
    pub fn new(
        block: &[u8],
        (section_at, section): (usize, AttributeSection<'_>),
        chain: u64,
        writer_number: u32,
    ) -> BlockOutline {
        let mut columns = [const { 0..0 }; Attribute::ALL.len()];
        for (attribute, Range { start, end }) in section.column_ranges() {
            columns[attribute_slot(attribute)] =
                (section_at + start) as u32..(section_at + end) as u32;
        }
        let page_crcs = block.chunks(PAGE_BYTES).map(crc32c::crc32c).collect();
        BlockOutline { chain, writer_number, columns, page_crcs }
    }

    /// Where the column of an attribute is; empty if no event has it.
    #[inline]
    pub fn column(&self, attribute: Attribute) -> Range<usize> {
        let column = &self.columns[attribute_slot(attribute)];
        column.start as usize..column.end as usize
    }

    fn bytes(&self) -> usize {
        size_of::<BlockOutline>() + size_of_val(&*self.page_crcs)
    }
}

#[derive(Clone, Debug)]
enum BlockLayout {
    Outline(Arc<BlockOutline>),
    Directory(Arc<EventDirectory>),
}

/// By the segment and start of a block, and whether the value is its directory.
type LayoutCache = BoundedCache<(u32, u32, bool), BlockLayout>;

/// A database's log, and the outlines and event directories of its blocks.
#[derive(Debug)]
pub struct PartialReads {
    log: LogReader,
    cache: Mutex<LayoutCache>,
}

impl PartialReads {
    pub fn new(log: LogReader, cache_bytes: u64) -> PartialReads {
        let cache = BoundedCache::new(usize::try_from(cache_bytes).unwrap_or(usize::MAX));
        PartialReads { log, cache: Mutex::new(cache) }
    }

    /// Whether one event is a small enough part of a block to be read separately.
    #[inline]
    pub fn suits(block: &BlockLocation) -> bool {
        block.count >= 4 && (MIN_BLOCK_BYTES..=2 * BLOCK_BODY_BYTES).contains(&block.len())
    }

    fn cache(&self) -> MutexGuard<'_, LayoutCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops all attributes, and all checksums, which could confirm a guess of removed data.
    pub fn clear(&self) {
        self.cache().retain(|_| false);
    }

    pub fn remember(&self, block: &BlockLocation, outline: BlockOutline) {
        let (key, bytes) = ((block.segment, block.start, false), outline.bytes());
        self.cache().insert(key, BlockLayout::Outline(Arc::new(outline)), bytes);
    }

    /// `is_retained` is called under the lock, so that no directory of removed events can follow
    /// the [`PartialReads::clear`] of their removal.
    pub fn remember_directory(
        &self,
        block: &BlockLocation,
        directory: Arc<EventDirectory>,
        is_retained: impl FnOnce() -> bool,
    ) {
        let (mut cache, bytes) = (self.cache(), directory.bytes());
        if is_retained() {
            cache.insert(
                (block.segment, block.start, true),
                BlockLayout::Directory(directory),
                bytes,
            );
        }
    }

    pub fn directory(&self, block: &BlockLocation) -> Option<Arc<EventDirectory>> {
        let layout = self.cache().get(&(block.segment, block.start, true))?.clone();
        if let BlockLayout::Directory(directory) = layout { Some(directory) } else { None }
    }

    /// A block of which nothing is read yet; `None` if it has no outline.
    pub fn open(self: &Arc<Self>, block: &BlockLocation) -> Option<PartialBlock> {
        let layout = self.cache().get(&(block.segment, block.start, false))?.clone();
        let BlockLayout::Outline(outline) = layout else { return None };
        let is_read = vec![false; outline.page_crcs.len()];
        Some(PartialBlock { source: Arc::clone(self), block: *block, outline, is_read, reads: 0 })
    }
}

/// A block of which some pages have been read.
pub struct PartialBlock {
    source: Arc<PartialReads>,
    block: BlockLocation,
    pub outline: Arc<BlockOutline>,
    is_read: Vec<bool>,
    reads: u32,
}

impl PartialBlock {
    /// Makes a range of `buffer`, which is at least as long as the block, hold the same range of
    /// the block. Returns the number of bytes read, or `None` if they are unreadable or corrupt.
    /// Loading the whole block then reports the reason.
    pub fn fetch(
        &mut self,
        range: Range<usize>,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, Error> {
        if range.end > self.block.len() {
            return Ok(None);
        }
        let mut missing = (range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES))
            .filter(|page| !self.is_read[*page]);
        let Some(first) = missing.next() else { return Ok(Some(0)) };
        let last = missing.next_back().unwrap_or(first);
        let pages = if self.reads < MAX_READS { first..last + 1 } else { 0..self.is_read.len() };
        self.reads += 1;
        let start = pages.start * PAGE_BYTES;
        let bytes = &mut buffer[start..self.block.len().min(pages.end * PAGE_BYTES)];
        let position = u64::from(self.block.start) + start as u64;
        let read = self.source.log.read_at(u64::from(self.block.segment), position, bytes);
        if read.as_ref().is_err_and(|error| error.code == ErrorCode::Corruption) {
            return Ok(None);
        }
        read?;
        let expected = self.outline.page_crcs[pages.clone()].iter().copied();
        let is_intact = bytes.chunks(PAGE_BYTES).map(crc32c::crc32c).eq(expected);
        self.is_read[pages].fill(is_intact);
        Ok(is_intact.then_some(bytes.len()))
    }
}
