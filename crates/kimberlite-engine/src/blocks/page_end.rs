//! Finds the event at which a read reaches its size limit, for the audit record.

use std::ops::Range;

use kimberlite_wire::block::BLOCK_HEADER_BYTES;

use super::loader::BlockLoader;
use super::validation::ExpectedBlock;
use crate::state::Stream;

/// Small blocks are loaded together up to this size. Of a larger one, only the event ends are.
const LOAD_BYTES: usize = 32 << 10;

/// The offset after the last of these events that a client puts in a page of `max_bytes` of data.
/// A page has at least one event. `None` if all fit or a block is unreadable.
///
/// Only headers are validated. No bytes are returned, and the read itself stops at a corrupt body.
pub(crate) fn page_end(
    stream: &Stream,
    loader: &BlockLoader,
    offsets: Range<u64>,
    max_bytes: u64,
) -> Option<u64> {
    let (mut next, mut page_bytes, mut cached_page) = (offsets.start, 0u64, None);
    while next < offsets.end {
        let blocks =
            loader.find_blocks(stream, &mut cached_page, next..offsets.end, LOAD_BYTES).ok()?;
        let loaded = match &blocks[..] {
            [] => return None,
            [only] => loader.read_start(only, BLOCK_HEADER_BYTES + 4 * only.count as usize),
            _ => loader.read((&blocks, None), |_| ()),
        };
        let (loaded, mut at) = (loaded.ok()?, BLOCK_HEADER_BYTES);
        for block in &blocks {
            let header = &loaded[at - BLOCK_HEADER_BYTES..at];
            ExpectedBlock::new(stream, block).header(header, loader.damage()).ok()?;
            let (ends, _) = loaded.get(at..at + 4 * block.count as usize)?.as_chunks::<4>();
            let mut start = 0;
            for (offset, end) in (block.first_offset..offsets.end).zip(ends) {
                let end = u32::from_le_bytes(*end);
                if offset >= offsets.start {
                    page_bytes += u64::from(end.checked_sub(start)?);
                }
                if page_bytes > max_bytes {
                    return Some(offset.max(offsets.start + 1));
                }
                start = end;
            }
            (next, at) = (block.end_offset(), at + block.len());
        }
    }
    None
}
