//! Packed segments: complete segments that are stored without the bytes that were removed.
//!
//! ```text
//! file    header | table | chunks | table | header
//! header, 64 bytes
//!   0 magic 4 "KMBS"   4 crc 4 (CRC-32C of 8..64)   8 version 2   10 flags 2   12 "PACK" 4
//!  16 log_id 16       32 salt 4   36 segment 4   40 first_index 8   48 compacted_through 8
//!  56 length of the segment 4     60 length of the file 4
//! table   for each chunk: stored length 4, crc 4; then the CRC-32C of the table 4
//! ```
//! The header stands for the segment's own. Each chunk stands for the next 64 KiB of the segment.
//! A chunk of that length is stored verbatim and read in place; a shorter one is [`chunk`]-coded.
//! Chunks start at odd multiples of four, so that their frames are never found at wrong positions
//! if both headers are lost.
//!
//! Earlier releases take the header for that of a later version. Flag 1 is reserved for
//! compression.

pub(crate) mod chunk;
mod columns;
mod model;

use std::ops::Range;

use super::bytes::{u32_at, u64_at};
use super::segment::{LogIdentity, SEAL_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader};

pub(crate) const CHUNK_BYTES: usize = 64 << 10;
pub(crate) const HEADER_BYTES: u64 = 64;
const MAGIC: &[u8] = b"KMBS";
/// Version 2, no flags, and the tag.
const FORMAT: &[u8] = b"\x02\0\0\0PACK";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PackedHeader {
    pub segment: SegmentHeader,
    /// The position up to which removals were applied to it here.
    pub compacted_through: u64,
    pub len: u64,
    pub stored_len: u64,
}

/// Where the file stores a chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkRef {
    pub at: u64,
    pub len: usize,
    pub crc: u32,
}

impl PackedHeader {
    /// `None` if a number exceeds its field.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let narrow = |number: u64| u32::try_from(number).ok().map(u32::to_le_bytes);
        let SegmentHeader { identity, segment, first_index } = self.segment;
        let checked = [
            FORMAT,
            &identity.log_id,
            &identity.salt.to_le_bytes(),
            &narrow(segment)?,
            &first_index.to_le_bytes(),
            &self.compacted_through.to_le_bytes(),
            &narrow(self.len)?,
            &narrow(self.stored_len)?,
        ]
        .concat();
        Some([MAGIC, &crc32c::crc32c(&checked).to_le_bytes(), &checked].concat())
    }

    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES as usize]) -> Option<PackedHeader> {
        let log_id = *bytes[16..].first_chunk()?;
        let identity = LogIdentity { log_id, salt: u32_at(bytes, 32) };
        let [segment, len, stored_len] = [36, 56, 60].map(|at| u64::from(u32_at(bytes, at)));
        let segment = SegmentHeader { identity, segment, first_index: u64_at(bytes, 40) };
        let header =
            PackedHeader { segment, compacted_through: u64_at(bytes, 48), len, stored_len };
        let is_valid = header.encode()? == bytes
            && len >= SEGMENT_HEADER_BYTES + SEAL_BYTES
            && stored_len >= 2 * header.directory_len();
        is_valid.then_some(header)
    }

    /// The length of a header and a table.
    pub(crate) fn directory_len(&self) -> u64 {
        HEADER_BYTES + 8 * (chunk_of(self.len - 1) as u64 + 1) + 4
    }

    /// The part of the segment that a chunk stands for.
    pub(crate) fn range_of(&self, chunk: usize) -> Range<u64> {
        let start = SEGMENT_HEADER_BYTES + chunk as u64 * CHUNK_BYTES as u64;
        start..self.len.min(start + CHUNK_BYTES as u64)
    }

    /// `None` if the table is damaged.
    pub(crate) fn decode_table(&self, bytes: &[u8]) -> Option<Vec<ChunkRef>> {
        let (table, crc) = bytes.split_last_chunk()?;
        let (mut chunks, mut at) = (Vec::new(), self.directory_len());
        for row in table.chunks_exact(8) {
            let len = Some(u32_at(row, 0) as usize).filter(|len| *len <= CHUNK_BYTES)?;
            chunks.push(ChunkRef { at, len, crc: u32_at(row, 4) });
            at += len as u64;
        }
        let is_valid = u32::from_le_bytes(*crc) == crc32c::crc32c(table)
            && at + self.directory_len() == self.stored_len;
        is_valid.then_some(chunks)
    }
}

/// The chunk with a position of the segment; the first one for its header.
pub(crate) fn chunk_of(position: u64) -> usize {
    (position.saturating_sub(SEGMENT_HEADER_BYTES) / CHUNK_BYTES as u64) as usize
}

pub(crate) fn encode_table(chunks: &[ChunkRef]) -> Vec<u8> {
    let numbers = chunks.iter().flat_map(|chunk| [chunk.len as u32, chunk.crc]);
    let mut table: Vec<u8> = numbers.flat_map(u32::to_le_bytes).collect();
    table.extend(crc32c::crc32c(&table).to_le_bytes());
    table
}
