//! Reads a stream's blocks in order, in chunks of any size.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::BlockLocation;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader};
use kimberlite_wire::{Error, ErrorCode};

use super::loader::{BlockLoader, check_padding};
use super::tombstones::may_be_compacted;
use crate::caller::Caller;
use crate::errors;
use crate::state::{CachedPage, Stream};

/// A position in a stream's blocks.
#[derive(Debug)]
pub(super) struct BlockCursor {
    stream: Arc<Stream>,
    loader: BlockLoader,
    cached_page: CachedPage,
    /// An offset in the current block.
    next: u64,
    /// How many bytes of the current block were returned.
    returned: usize,
    /// The checksum of its body, as far as it was returned.
    returned_crc: u32,
    /// Whether the receiver can read blocks with attributes.
    knows_attributes: bool,
    /// What remains of a chunk that tombstones have made too long. It ends before `next`.
    unsent: Bytes,
}

/// Bytes, and the offset after the blocks to which they belong.
pub(super) struct BlockChunk {
    pub(super) bytes: Bytes,
    pub(super) end_offset: u64,
}

impl BlockCursor {
    pub(super) fn new(
        stream: Arc<Stream>,
        loader: BlockLoader,
        from_offset: u64,
        caller: &Caller,
    ) -> BlockCursor {
        let (cached_page, returned, returned_crc) = (None, 0, 0);
        let (next, knows_attributes) = (from_offset, caller.knows_attributes());
        BlockCursor {
            stream,
            loader,
            cached_page,
            next,
            returned,
            returned_crc,
            knows_attributes,
            unsent: Bytes::new(),
        }
    }

    pub(super) fn stream(&self) -> &Arc<Stream> {
        &self.stream
    }

    pub(super) fn is_between_blocks(&self) -> bool {
        self.returned == 0 && self.unsent.is_empty()
    }

    /// Whether there are events left before the offset `end`.
    pub(super) fn is_before(&self, end: u64) -> bool {
        self.next < end || !self.unsent.is_empty()
    }

    /// The next bytes, at most `max_bytes`, of the blocks that begin before the offset `end`;
    /// `None` after the last of them.
    pub(super) fn next(&mut self, end: u64, max_bytes: usize) -> Result<Option<BlockChunk>, Error> {
        let max_bytes = max_bytes.max(1);
        if !self.unsent.is_empty() {
            return Ok(Some(self.next_unsent(max_bytes)));
        }
        if self.next < end {
            self.stream.check_retained(self.next)?;
        }
        let range = self.next..end;
        let blocks =
            self.loader.find_blocks(&self.stream, &mut self.cached_page, range, max_bytes)?;
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else {
            return Ok(None);
        };
        if (self.returned > 0 || first.len() > max_bytes)
            && let Some(part) = self.next_part(first, max_bytes)?
        {
            return Ok(Some(part));
        }
        let mut end_offset = last.end_offset();
        let mut bytes = match self.loader.load_checked(&self.stream, &blocks) {
            // The intact blocks before the damage are returned first.
            Err(error) if error.code == ErrorCode::Corruption && blocks.len() > 1 => {
                end_offset = first.end_offset();
                self.loader.load_checked(&self.stream, std::slice::from_ref(first))?
            }
            bytes => bytes?,
        };
        if let Some((at, offset)) = self.first_too_new(&bytes) {
            if at == 0 {
                return Err(self.too_new(offset));
            }
            bytes.truncate(at);
            end_offset = offset;
        }
        (self.next, self.unsent) = (end_offset, bytes);
        Ok(Some(self.next_unsent(max_bytes)))
    }

    fn next_unsent(&mut self, max_bytes: usize) -> BlockChunk {
        let bytes = match self.unsent.len() <= max_bytes {
            true => std::mem::take(&mut self.unsent),
            false => self.unsent.split_to(max_bytes),
        };
        BlockChunk { bytes, end_offset: self.next }
    }

    /// Where in these bytes the first block begins that the receiver cannot read, and its offset.
    fn first_too_new(&self, blocks: &[u8]) -> Option<(usize, u64)> {
        if self.knows_attributes {
            return None;
        }
        let mut at = 0;
        loop {
            let header = BlockHeader::decode(blocks.get(at..)?).ok()?;
            if header.has_attributes() {
                return Some((at, header.first_offset));
            }
            at += header.block_len();
        }
    }

    fn too_new(&self, offset: u64) -> Error {
        let detail = format!(
            "stream {} has events with attributes at offset {offset}, which this client is \
             too old to read; upgrade its SDK, or read them by SQL",
            self.stream.identity.stream_id
        );
        Error::new(ErrorCode::VersionMismatch, detail)
    }

    /// The next part of a block that is larger than one chunk; `None` if it needs a tombstone.
    fn next_part(
        &mut self,
        block: &BlockLocation,
        max_bytes: usize,
    ) -> Result<Option<BlockChunk>, Error> {
        let (first_offset, end_offset) = (block.first_offset, block.end_offset());
        if self.returned == 0 && !self.knows_attributes {
            let header = self.loader.load_part(block, 0..BLOCK_HEADER_BYTES).unwrap_or_default();
            self.first_too_new(&header).map_or(Ok(()), |(_, offset)| Err(self.too_new(offset)))?;
        }
        let part_end = block.len().min(self.returned + max_bytes);
        let bytes = self.loader.load_part(block, self.returned..part_end).map_err(|error| {
            self.loader.damage().note_unreadable(block, self.stream.identity.stream_id, error)
        })?;
        // Checked after the read, because compaction follows the change of state.
        let is_removed = self.stream.has_removed(first_offset..end_offset);
        if self.returned == 0
            && (is_removed || part_end < BLOCK_HEADER_BYTES || may_be_compacted(&bytes))
        {
            return Ok(None);
        }
        if is_removed {
            return Err(errors::removed_meanwhile(&self.stream.identity.name));
        }
        let is_last = part_end == block.len();
        self.check_part(block, &bytes, is_last)?;
        self.next = if is_last { end_offset } else { first_offset };
        self.returned = if is_last { 0 } else { part_end };
        Ok(Some(BlockChunk { bytes, end_offset }))
    }

    /// Checks a block that is returned in parts, with its last one. The receiver checks it as well,
    /// and keeps what came before it, so that damage is only noted here.
    fn check_part(
        &mut self,
        block: &BlockLocation,
        part: &[u8],
        is_last: bool,
    ) -> Result<(), Error> {
        let body = BLOCK_HEADER_BYTES..BLOCK_HEADER_BYTES + block.body_len as usize;
        let from = body.start.max(self.returned) - self.returned;
        let upto = body.end.saturating_sub(self.returned).min(part.len());
        if let Some(part) = part.get(from..upto) {
            self.returned_crc = crc32c::crc32c_append(self.returned_crc, part);
        }
        if let Err(why) = check_padding(&part[upto..]) {
            self.loader.damage().note(block, self.stream.identity.stream_id, why);
        }
        if !is_last {
            return Ok(());
        }
        let crc = std::mem::take(&mut self.returned_crc);
        let header = self.loader.load_part(block, 0..BLOCK_HEADER_BYTES)?;
        let is_intact = BlockHeader::decode(&header).is_ok_and(|header| header.body_crc == crc);
        if !is_intact && !self.stream.has_removed(block.first_offset..block.end_offset()) {
            let stream_id = self.stream.identity.stream_id;
            self.loader.damage().note(block, stream_id, "the checksum does not match");
        }
        Ok(())
    }
}
