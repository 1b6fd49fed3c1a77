//! The keys that encrypt the findings of queries in the audit trail. They also key the digests of
//! commands with a part that has no events.
//!
//! Those cannot be erased, but a key can: it is an event in the stream `_requests`. Every
//! erasure request erases all of its tenant's keys, because erasing only those whose findings
//! include the subject would reveal that they do.

use std::ops::Range;

use kimberlite_crypto::KeyRing;
use kimberlite_log::BlockLocation;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{Error, EventBatch};

use crate::blocks::BlockLoader;
use crate::state::{Stream, parse_block};

/// The first byte of a key's event. The subjects of a request begin with 1.
const KIND: u8 = 2;

/// Events with the subjects of an erasure request are padded to a multiple of this size. A key's
/// block is smaller, so the index alone tells the two kinds of event apart.
pub(crate) const SUBJECTS_BYTES: usize = 512;

/// Returns the event for a new key.
pub(crate) fn generate() -> Result<EventBatch, Error> {
    EventBatch::from_events([[&[KIND], KeyRing::generate_key()?.as_str().as_bytes()].concat()])
}

/// The blocks of the keys at some offsets that are not erased.
fn blocks(
    loader: &BlockLoader,
    requests: &Stream,
    offsets: Range<u64>,
) -> Result<Vec<BlockLocation>, Error> {
    let mut remaining = OffsetSet::from_iter([offsets.clone()]);
    requests.erased(offsets).into_iter().for_each(|erased| remaining.remove(erased));
    let (mut keys, mut page) = (Vec::new(), None);
    for Range { mut start, end } in remaining.ranges() {
        while start < end {
            let found = loader.find_blocks(requests, &mut page, start..end, usize::MAX)?;
            start = found.last().map_or(end, BlockLocation::end_offset);
            keys.extend(found.into_iter().filter(|it| (it.body_len as usize) < SUBJECTS_BYTES));
        }
    }
    Ok(keys)
}

/// The offsets of the keys that are not erased.
pub(crate) fn offsets(loader: &BlockLoader, requests: &Stream) -> Result<Vec<Range<u64>>, Error> {
    let blocks = blocks(loader, requests, 0..requests.head().0)?;
    Ok(blocks.iter().map(|block| block.first_offset..block.end_offset()).collect())
}

/// The keys at some offsets, oldest first. An unreadable key counts as erased, which only makes
/// reports wider, and repeats of commands conflicts.
pub(crate) fn texts(loader: &BlockLoader, requests: &Stream, offsets: Range<u64>) -> Vec<String> {
    let text = |block: BlockLocation| {
        let bytes = loader.load_checked(requests, &[block]).ok()?;
        let text = parse_block(&bytes).ok()?.events().next()?.strip_prefix(&[KIND])?;
        Some(str::from_utf8(text).ok()?.to_string())
    };
    blocks(loader, requests, offsets).unwrap_or_default().into_iter().filter_map(text).collect()
}

/// All keys, if there are any.
pub(crate) fn load(loader: &BlockLoader, requests: &Stream) -> Option<KeyRing> {
    KeyRing::parse(&texts(loader, requests, 0..requests.head().0).join("\n")).ok()
}
