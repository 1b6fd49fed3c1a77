//! Remembers the blocks that hold only strict JSON.

use std::sync::atomic::{AtomicU64, Ordering};

/// How many blocks are remembered.
const BLOCKS: usize = 1 << 15;

/// Blocks in which every event was found to be strict JSON, by the beginning of their chain hash.
/// Events never change, so that no event is checked twice while its block is remembered.
static STRICT_BLOCKS: [AtomicU64; BLOCKS] = [const { AtomicU64::new(0) }; BLOCKS];

fn slot(block: u64) -> &'static AtomicU64 {
    &STRICT_BLOCKS[usize::try_from(block % BLOCKS as u64).unwrap_or(0)]
}

/// Whether all events of a block are known to be strict JSON.
pub(crate) fn is_strict_block(block: u64) -> bool {
    block != 0 && slot(block).load(Ordering::Relaxed) == block
}

/// Remembers that all events of a block are strict JSON.
pub(crate) fn note_strict_block(block: u64) {
    slot(block).store(block, Ordering::Relaxed);
}
