//! Checks stored blocks against the recorded erasures.

use std::ops::Range;

use kimberlite_wire::Error;
use kimberlite_wire::block::{Hash, content_hash};
use kimberlite_wire::stored_block::StoredBlock;

use crate::state::{Stream, parse_block};

/// Whether the ledger accounts for everything that compaction has removed from a retained block.
pub(super) fn is_recorded(stream: &Stream, block: &StoredBlock<'_>) -> bool {
    let is_erased = |range| stream.removed().is_some_and(|removed| removed.erased.covers(range));
    !block.header.is_expired() && block.erased().into_iter().all(is_erased)
}

/// The hash of the body that readers get once these events are erased.
pub(crate) fn tombstone_hash(
    block: &StoredBlock<'_>,
    erased: &[Range<u64>],
) -> Result<Hash, Error> {
    Ok(content_hash(parse_block(&block.tombstone(erased)?)?.body()))
}

/// Whether the block's remaining events match its content hash or its newest `erase` record.
pub(crate) fn is_authentic(stream: &Stream, block: &StoredBlock<'_>) -> bool {
    if let Some(original) = block.original() {
        return original.verify_content().is_ok();
    }
    let offsets = block.header.first_offset..block.header.end_offset();
    // Nobody receives the remains of a block that has expired after a retained one.
    if block.header.is_redacted() && stream.has_expired(offsets.start) {
        return true;
    }
    let Some(removed) = is_recorded(stream, block).then(|| stream.removed()).flatten() else {
        return false;
    };
    let erased: Vec<_> = removed.erased.within(offsets.clone()).collect();
    let recorded = removed.shared.get(&offsets.start).map(|(_, hash)| *hash);
    drop(removed);
    tombstone_hash(block, &erased)
        .is_ok_and(|hash| erased.first() == Some(&offsets) || Some(hash) == recorded)
}
