//! Makes a read cost as much as its events, even if each is in another segment, or shares a block
//! with hundreds.

use std::collections::VecDeque;

use super::runs::{MergedBlock, MergedBlocks, RunWriter};
use crate::blocks::BlockLoader;

/// Loads copies and excerpts in place of blocks of one stream, where that is possible. Removes and
/// returns the blocks that do not fit into a step of `max_bytes`.
pub(super) fn narrow(
    loader: &BlockLoader,
    writer: &RunWriter,
    found: &mut MergedBlocks,
    max_bytes: usize,
) -> VecDeque<MergedBlock> {
    let mut blocks = std::mem::take(&mut found.queue);
    debug_assert!(blocks.iter().all(|block| block.loaded_at.is_none()));
    let Some(first) = blocks.front() else { return blocks };
    let locations = Vec::from_iter(blocks.iter().map(|block| block.location));
    let subjects = &writer.filter.subjects;
    let backwards = writer.before_offset.is_some();
    let narrowed = loader.narrow(&first.stream, subjects, &locations, backwards, max_bytes);
    found.queue.reserve(narrowed.parts.len());
    for part in narrowed.parts {
        let block = &blocks[part.source];
        if part.loaded_at.is_none() || part.location.end_offset() > block.from_offset {
            found.queue.push_back(MergedBlock {
                location: part.location,
                loaded_at: part.loaded_at,
                ..block.clone()
            });
        }
    }
    found.loaded = narrowed.loaded;
    blocks.split_off(narrowed.taken)
}
