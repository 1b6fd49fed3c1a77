//! Names the damaged block that stops a segment's compaction, and replaces one that was given up.

use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};

use crate::errors::storage;
use crate::format::block_location::BlockLocation;
use crate::format::bytes::padded;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryHeader, block_headers};
use crate::format::segment::FRAME_BYTES;
use crate::index::segment_index::SegmentIndex;
use crate::scan::FileWindow;

/// Adds the last resort to the error of a damaged segment, whose value is the damage's position.
pub(super) fn advise(index: &SegmentIndex, segment: u64, mut error: Error) -> Error {
    if error.code != ErrorCode::Corruption {
        return error;
    }
    error.detail += &match find(index, segment, error.value) {
        Some(BlockHeader { tenant_id, stream_id, first_offset, .. }) => format!(
            ". If no copy has the damaged block, give up its events with `kimberlite give-up \
             --tenant {tenant_id} --stream-id {stream_id} --offset {first_offset}`"
        ),
        None => ". If no copy exists, `kimberlite verify` names each tenant's damaged blocks, and \
                 `kimberlite give-up` erases one"
            .to_owned(),
    };
    error
}

/// The intact header of the damaged block that begins at a position, or in the frame there.
fn find(index: &SegmentIndex, segment: u64, position: u64) -> Option<BlockHeader> {
    let file = index.reopen_segment(segment).ok()?;
    let mut window = FileWindow::new(segment, file).ok()?.tolerant();
    let Some((start, frame)) = window.next_frame(position, index.identity).ok()? else {
        return BlockHeader::decode(window.bytes(position, BLOCK_HEADER_BYTES as u64).ok()??).ok();
    };
    let mut entries = window.bytes(start + FRAME_BYTES, frame.length.into()).ok()??;
    loop {
        let header = EntryHeader::decode(entries).ok()?;
        let len = (padded(header.entry_len.into()) as usize).max(ENTRY_HEADER_BYTES);
        let blocks = entries.split_off(..len)?.get(header.blocks_position()..)?;
        let is_damaged = |(at, _): &(usize, _)| StoredBlock::parse(&blocks[*at..]).is_err();
        if let Some((_, damaged)) = block_headers(blocks).find(is_damaged) {
            return Some(damaged);
        }
    }
}

/// Writes a block's form without events over the damaged one, durably.
pub(super) fn overwrite(
    index: &SegmentIndex,
    location: &BlockLocation,
    bytes: &[u8],
) -> Result<(), Error> {
    let header = StoredBlock::parse(bytes)?.header;
    let fits = bytes.len() == location.len() && location.describes(header.stream_id, &header);
    if !fits || !header.is_compacted() {
        return Err(Error::new(ErrorCode::Internal, "a block's replacement does not match it"));
    }
    let segment = u64::from(location.segment);
    let file = index.reopen_segment(segment)?;
    let written = index.change_segment(segment, || {
        file.write_at(location.start.into(), bytes).and_then(|()| file.sync_data())
    });
    // Even a failed write may have unpacked the segment.
    index.known_damage().repairs += 1;
    written.map_err(|e| storage(format_args!("replace a block of segment {segment}"), &e))
}
