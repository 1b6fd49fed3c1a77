//! Makes a read by subject cost as much as its events, even if each shares a block with hundreds.

use super::runs::{MergedBlock, MergedBlocks, RunWriter};
use crate::blocks::{BlockLoader, Excerpts};

/// Replaces large blocks with excerpts of the wanted subjects. It changes nothing if a block has
/// removed events or is unreadable, so that whole blocks remain the only source of tombstones and
/// errors.
pub(super) fn narrow(loader: &BlockLoader, writer: &RunWriter, found: &mut MergedBlocks) {
    let locations = found.queue.iter().map(|block| &block.location);
    let Some(mut excerpts) = Excerpts::new(loader, &writer.filter.subjects, locations) else {
        return;
    };
    let mut queue = Vec::with_capacity(found.queue.len());
    for &MergedBlock { ref stream, ref location, from_offset } in &found.queue {
        let Some(mut parts) = excerpts.add(stream, location) else { return };
        if writer.before_offset.is_some() {
            parts.reverse();
        }
        for location in parts.into_iter().filter(|part| part.end_offset() > from_offset) {
            queue.push(MergedBlock { stream: stream.clone(), location, from_offset });
        }
    }
    found.scanned = (!queue.is_empty()).then(|| (excerpts.into_batch(), 0));
    found.queue = queue.into();
}
