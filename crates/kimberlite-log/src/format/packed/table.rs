//! The table of a packed segment: a row for each 64 KiB after the segment's header, and then the
//! CRC-32C of the rows.
//!
//! ```text
//! row                 one chunk: stored length 4 | crc 4
//! row, with flag 1    for each 4 KiB: the stored length of the chunk that starts there, in words
//!                     of 8 bytes, 2; or 0 if none starts there
//! ```

use std::ops::Range;

use super::{CHUNK_BYTES, PackedHeader};
use crate::format::bytes::{u16_at, u32_at};
use crate::format::segment::SEGMENT_HEADER_BYTES;

/// The shortest chunk of a compressed segment, except for the last.
pub(crate) const UNIT_BYTES: usize = 4 << 10;
const UNITS: usize = CHUNK_BYTES / UNIT_BYTES;

/// Where the file stores a part of the segment.
#[derive(Clone, Debug)]
pub(crate) struct ChunkRef {
    pub range: Range<u64>,
    pub at: u64,
    pub len: usize,
    /// `None` if the chunk is compressed, and has its own.
    pub crc: Option<u32>,
}

impl ChunkRef {
    pub(crate) fn original_len(&self) -> usize {
        (self.range.end - self.range.start) as usize
    }

    pub(crate) fn is_verbatim(&self) -> bool {
        self.len == self.original_len()
    }

    pub(crate) fn stored_end(&self) -> u64 {
        self.at + self.len as u64
    }
}

#[derive(Debug)]
pub(crate) struct ChunkTable {
    header: PackedHeader,
    rows: Vec<u8>,
    /// Where the file stores the first chunk of each row.
    starts: Vec<u32>,
}

pub(super) fn row_bytes(header: &PackedHeader) -> usize {
    if header.is_compressed { 2 * UNITS } else { 8 }
}

/// Adds the next chunk, which stands for `len` bytes, to the rows.
pub(crate) fn push(header: &PackedHeader, rows: &mut Vec<u8>, stored: &[u8], len: usize) {
    if header.is_compressed {
        rows.extend(((stored.len() / 8) as u16).to_le_bytes());
        rows.resize(rows.len() + 2 * (len.div_ceil(UNIT_BYTES) - 1), 0);
    } else {
        rows.extend((stored.len() as u32).to_le_bytes());
        rows.extend(crc32c::crc32c(stored).to_le_bytes());
    }
}

pub(crate) fn finish(header: &PackedHeader, mut rows: Vec<u8>) -> Vec<u8> {
    rows.resize(rows.len().next_multiple_of(row_bytes(header)), 0);
    rows.extend(crc32c::crc32c(&rows).to_le_bytes());
    rows
}

impl ChunkTable {
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<ChunkTable>() + self.rows.len() + size_of_val(self.starts.as_slice())
    }

    /// `None` if the table is damaged.
    pub(crate) fn decode(header: PackedHeader, bytes: &[u8]) -> Option<ChunkTable> {
        let (rows, crc) = bytes.split_last_chunk()?;
        (u32::from_le_bytes(*crc) == crc32c::crc32c(rows)).then_some(())?;
        let (mut starts, mut at) = (Vec::new(), header.directory_len());
        for row in rows.chunks_exact(row_bytes(&header)) {
            let len = match header.is_compressed {
                true if u16_at(row, 0) == 0 => return None,
                true => (0..UNITS).map(|unit| stored_len(row, unit)).sum(),
                false => u32_at(row, 0) as usize,
            };
            starts.push(u32::try_from(at).ok().filter(|_| len <= CHUNK_BYTES)?);
            at += len as u64;
        }
        let is_valid = at + header.directory_len() == header.stored_len;
        is_valid.then(|| ChunkTable { header, rows: rows.to_vec(), starts })
    }

    /// The chunk with a position of the segment: the first one for its header, and `None` after its
    /// end.
    pub(crate) fn chunk_at(&self, position: u64) -> Option<ChunkRef> {
        (position < self.header.len).then_some(())?;
        let offset = position.saturating_sub(SEGMENT_HEADER_BYTES) as usize;
        let (number, row_bytes) = (offset / CHUNK_BYTES, row_bytes(&self.header));
        let mut at = u64::from(*self.starts.get(number)?);
        let row = &self.rows[number * row_bytes..][..row_bytes];
        let (units, len, crc) = if self.header.is_compressed {
            let (unit, starts) =
                (offset % CHUNK_BYTES / UNIT_BYTES, |u: &usize| stored_len(row, *u) > 0);
            let (first, next) = ((0..=unit).rfind(starts)?, (unit + 1..UNITS).find(starts));
            at += (0..first).map(|unit| stored_len(row, unit) as u64).sum::<u64>();
            (first..next.unwrap_or(UNITS), stored_len(row, first), None)
        } else {
            (0..UNITS, u32_at(row, 0) as usize, Some(u32_at(row, 4)))
        };
        let start_of = |unit| SEGMENT_HEADER_BYTES + ((number * UNITS + unit) * UNIT_BYTES) as u64;
        let range = start_of(units.start)..start_of(units.end).min(self.header.len);
        Some(ChunkRef { range, at, len, crc })
    }

    /// The chunks from the one with a position on.
    pub(crate) fn chunks_from(&self, position: u64) -> impl Iterator<Item = ChunkRef> {
        std::iter::successors(self.chunk_at(position), |chunk| self.chunk_at(chunk.range.end))
    }
}

fn stored_len(row: &[u8], unit: usize) -> usize {
    8 * usize::from(u16_at(row, 2 * unit))
}
