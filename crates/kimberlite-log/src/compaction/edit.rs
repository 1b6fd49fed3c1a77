//! Applies removals to one entry, without changing its length.

use std::collections::BTreeSet;
use std::ops::Range;

use kimberlite_wire::Error;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::stored_block::StoredBlock;

use super::removals::{Removals, StreamRemovals};
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryView, REQUEST_ROW_BYTES, block_headers};

/// Returns the removals that concern some offsets of a stream id.
pub(crate) type FindRemovals<'a> = &'a dyn Fn(u64, Range<u64>) -> StreamRemovals;

/// A block whose checksums are valid, but whose content is not.
#[derive(Debug)]
pub(crate) struct InvalidBlock {
    /// Its position in the entry.
    pub at: usize,
    pub error: Error,
}

/// The edited entry; `None` if nothing changes.
pub(crate) fn apply(
    entry: &EntryView<'_>,
    find: FindRemovals<'_>,
) -> Result<Option<Vec<u8>>, InvalidBlock> {
    let find = |stream_id, offsets: Range<u64>| find(stream_id, offsets.clone()).within(offsets);
    let (original, mut edited) = (entry.bytes(), None);
    let mut replace = |at: usize, bytes: &[u8]| {
        if !original[at..].starts_with(bytes) {
            let edited = edited.get_or_insert_with(|| original.to_vec());
            edited[at..at + bytes.len()].copy_from_slice(bytes);
        }
    };
    let mut tenants = BTreeSet::new();
    for (within, header) in block_headers(entry.blocks()) {
        let at = entry.blocks_position() + within;
        let removed = find(header.stream_id, header.first_offset..header.end_offset());
        let block = edit_block(&header, &original[at..], &removed);
        let block = block.map_err(|error| InvalidBlock { at, error })?;
        if !block.is_empty() {
            tenants.insert(header.tenant_id);
            replace(at, &block);
        }
    }
    // A transaction's row does not name its streams, so all of the tenant's rows lose their CRC.
    for (_, number) in entry.rows().zip(1..).filter(|(row, _)| tenants.contains(&row.tenant_id)) {
        replace(ENTRY_HEADER_BYTES + number * REQUEST_ROW_BYTES - 4, &[0; 4]);
    }
    let Some(mut edited) = edited else { return Ok(None) };
    let rows_crc = crc32c::crc32c(&edited[ENTRY_HEADER_BYTES..entry.blocks_position()]);
    edited[64..68].copy_from_slice(&rows_crc.to_le_bytes());
    let header_crc = crc32c::crc32c(&edited[8..ENTRY_HEADER_BYTES]);
    edited[4..8].copy_from_slice(&header_crc.to_le_bytes());
    Ok(Some(edited))
}

/// The block's new bytes, or none.
fn edit_block(
    header: &BlockHeader,
    bytes: &[u8],
    removed: &StreamRemovals,
) -> Result<Vec<u8>, Error> {
    let expires = header.end_offset() <= removed.expired_below;
    if header.is_expired() || (!expires && removed.erased.is_empty()) {
        return Ok(Vec::new());
    }
    let block = StoredBlock::parse(bytes)?;
    if expires {
        return Ok(block.expired());
    }
    // This is the last time that the hash can vouch for the surviving events.
    block.original().map_or(Ok(()), |original| original.verify_content())?;
    Ok(block.redacted(&removed.erased)?)
}

/// Whether the block at the start of `bytes` lacks events that the database has not removed yet.
pub(crate) fn is_ahead(bytes: &[u8], removals: &dyn Removals) -> Result<bool, Error> {
    let block = StoredBlock::parse(bytes)?;
    let offsets = block.header.first_offset..block.header.end_offset();
    let known = removals.of_block(block.header.stream_id, offsets.clone());
    let is_unknown = |offset: u64| known.within(offset..offset + 1).erased.is_empty();
    Ok(offsets.end > known.expired_below
        && (block.header.is_expired() || block.erased().into_iter().flatten().any(is_unknown)))
}
