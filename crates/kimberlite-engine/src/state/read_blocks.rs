//! The part of the block cache that holds blocks which were read repeatedly.

use kimberlite_log::{BlockLocation, BoundedCache};

/// How many recent reads it recognizes when they are repeated.
const REMEMBERED_READS: usize = 1 << 15;
/// A read of more blocks is a scan.
const MAX_BLOCKS: usize = 256;
/// The allocator's overhead for a block.
const OVERHEAD_BYTES: usize = 16;

pub(super) struct ReadBlocks {
    /// By their segment and start.
    blocks: BoundedCache<(u32, u32), Box<[u8]>>,
    /// A hash of each recent read's first block. It is empty if the cache is disabled.
    recent_reads: Vec<u32>,
}

impl Default for ReadBlocks {
    fn default() -> ReadBlocks {
        ReadBlocks::new(0)
    }
}

impl ReadBlocks {
    pub(super) fn new(max_bytes: usize) -> ReadBlocks {
        let recent_reads = vec![0; if max_bytes == 0 { 0 } else { REMEMBERED_READS }];
        ReadBlocks { blocks: BoundedCache::new(max_bytes), recent_reads }
    }

    pub(super) fn clear(&mut self) {
        self.blocks.retain(|_| false);
    }

    /// Copies the first of these blocks to the start of `buffer`, and returns how many it has.
    pub(super) fn copy_first(&mut self, blocks: &[BlockLocation], mut buffer: &mut [u8]) -> usize {
        let mut copy = |block: &BlockLocation| {
            let bytes = self.blocks.get(&(block.segment, block.start))?;
            (bytes.len() == block.len()).then_some(())?;
            buffer.split_off_mut(..bytes.len()).map(|into| into.copy_from_slice(bytes))
        };
        blocks.iter().take_while(|block| copy(block).is_some()).count()
    }

    /// Keeps the suitable blocks of a repeated read. Most reads of a large database are not
    /// repeated soon, and copying their blocks would only slow them down.
    pub(super) fn offer(
        &mut self,
        blocks: &[BlockLocation],
        mut bytes: &[u8],
        suits: impl Fn(&BlockLocation, &[u8]) -> bool,
    ) {
        let Some(first) = blocks.first().filter(|_| blocks.len() <= MAX_BLOCKS) else { return };
        let place = u64::from(first.segment) << 32 | u64::from(first.start);
        let hash = (place.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32;
        let seen = self.recent_reads.get_mut(hash as usize % REMEMBERED_READS);
        if seen.is_none_or(|seen| std::mem::replace(seen, hash) != hash) {
            return;
        }
        for block in blocks {
            let stored = bytes.split_off(..block.len());
            let Some(stored) = stored.filter(|stored| suits(block, stored)) else { return };
            let size = stored.len() + OVERHEAD_BYTES;
            self.blocks.insert((block.segment, block.start), stored.into(), size);
        }
    }
}
