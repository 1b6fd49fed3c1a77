//! Packed segments: complete segments that are stored without the bytes that were removed, and
//! possibly compressed.
//!
//! ```text
//! file    header | table | chunks | table | header
//! header, 64 bytes
//!   0 magic 4 "KMBS"   4 crc 4 (CRC-32C of 8..64)   8 version 2   10 flags 2   12 "PACK" 4
//!  16 log_id 16       32 salt 4   36 segment 4   40 first_index 8   48 compacted_through 8
//!  56 length of the segment 4     60 length of the file 4
//! ```
//! The header stands for the segment's own, and the [`table`] maps the rest of the segment to
//! chunks. A chunk that has its original length is stored verbatim and read in place. A shorter one
//! is [`chunk`]-coded, or [`compressed`] if the file has flag 1. Chunks start at odd multiples of
//! four, so that their frames are never found at wrong positions if both headers are lost.
//!
//! A release that does not know the version or a flag takes the header for that of a later version.

pub(crate) mod chunk;
mod columns;
pub(crate) mod compressed;
mod model;
pub(crate) mod table;

use super::bytes::{u32_at, u64_at};
use super::segment::{LogIdentity, SEAL_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader};

/// The part of a segment that a row of the table describes, and so the longest chunk.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
pub(crate) const HEADER_BYTES: u64 = 64;
const MAGIC: &[u8] = b"KMBS";
const VERSION: u16 = 2;
const TAG: &[u8] = b"PACK";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PackedHeader {
    pub segment: SegmentHeader,
    pub is_compressed: bool,
    /// The position up to which removals were applied to it here.
    pub compacted_through: u64,
    pub len: u64,
    pub stored_len: u64,
}

impl PackedHeader {
    /// `None` if a number exceeds its field.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let narrow = |number: u64| u32::try_from(number).ok().map(u32::to_le_bytes);
        let SegmentHeader { identity, segment, first_index } = self.segment;
        let checked = [
            &VERSION.to_le_bytes()[..],
            &u16::from(self.is_compressed).to_le_bytes(),
            TAG,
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
        let (is_compressed, compacted_through) = (bytes[10] == 1, u64_at(bytes, 48));
        let header = PackedHeader { segment, is_compressed, compacted_through, len, stored_len };
        let is_valid = header.encode()? == bytes
            && len >= SEGMENT_HEADER_BYTES + SEAL_BYTES
            && stored_len >= 2 * header.directory_len();
        is_valid.then_some(header)
    }

    /// The length of a header and a table.
    pub(crate) fn directory_len(&self) -> u64 {
        let rows = (self.len - SEGMENT_HEADER_BYTES).div_ceil(CHUNK_BYTES as u64);
        HEADER_BYTES + rows * table::row_bytes(self) as u64 + 4
    }
}
