//! Makes a read cost as much as its events, even if each is in another segment, or shares a block
//! with hundreds.

use std::collections::VecDeque;

use super::runs::{MergedBlock, MergedBlocks, RunWriter};
use crate::blocks::{BlockLoader, Excerpts};

/// Loads copies and excerpts in place of blocks of one stream, where that is possible.
pub(super) fn narrow(loader: &BlockLoader, writer: &RunWriter, found: &mut MergedBlocks) {
    let Some(stream) = found.queue.front().map(|block| block.stream.clone()) else { return };
    let (subjects, backwards) = (&writer.filter.subjects, writer.before_offset.is_some());
    let Some(mut excerpts) = Excerpts::new(loader, &stream, subjects) else { return };
    let mut blocks = Vec::from(std::mem::take(&mut found.queue));
    if backwards {
        blocks.reverse();
    }
    let locations = Vec::from_iter(blocks.iter().map(|block| block.location));
    let mut copies = loader.copies(&stream, subjects, &locations).into_iter();
    let mut narrowed = Vec::with_capacity(blocks.len());
    for block in blocks {
        let Some(parts) = excerpts.add(&block.location, &copies.next().unwrap_or_default()) else {
            narrowed.push(block);
            continue;
        };
        for (location, at) in parts.into_iter().filter(|it| it.0.end_offset() > block.from_offset) {
            narrowed.push(MergedBlock { location, loaded_at: Some(at), ..block.clone() });
        }
    }
    if backwards {
        narrowed.reverse();
    }
    (found.queue, found.loaded) = (VecDeque::from(narrowed), excerpts.into_batch());
}
