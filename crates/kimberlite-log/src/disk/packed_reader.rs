//! Reads a packed segment at its original positions.
//!
//! Damage is never an error here. Whatever cannot be restored reads as invalid bytes, so recovery,
//! the scrub and repairs treat it like damage in any other segment. If only a redundant header or
//! table is damaged, the end of the seal reads as invalid, so that the file is repaired as well.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::DiskFile;
use crate::format::packed::{ChunkRef, HEADER_BYTES, PackedHeader, chunk, chunk_of};
use crate::format::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, SegmentHeaderError};

/// How much of the seal stands for the redundant parts.
const SENTINEL_BYTES: u64 = 8;

#[derive(Debug)]
pub(super) struct PackedReader {
    file: Arc<dyn DiskFile>,
    pub header: PackedHeader,
    table: OnceLock<ChunkTable>,
    /// The last chunk that was decoded, and its number.
    decoded: Mutex<Option<(usize, Arc<Vec<u8>>)>>,
}

#[derive(Debug)]
struct ChunkTable {
    /// Empty if both copies are damaged.
    chunks: Vec<ChunkRef>,
    is_redundant: bool,
}

/// The header of a packed file; `None` for any other.
pub(super) fn probe(file: &dyn DiskFile) -> io::Result<Option<PackedHeader>> {
    let read = |position| {
        let mut bytes = [0; HEADER_BYTES as usize];
        file.read_at(position, &mut bytes).map(|_| bytes)
    };
    let first = read(0);
    if let Ok(first) = &first
        && SegmentHeader::decode(first) != Err(SegmentHeaderError::Damaged)
    {
        return Ok(PackedHeader::decode(first));
    }
    let len = file.len()?;
    match PackedHeader::decode(&read(len.saturating_sub(HEADER_BYTES))?) {
        Some(header) if header.stored_len == len => Ok(Some(header)),
        _ => first.map(|_| None),
    }
}

/// A constant could equal the lost bytes, and so hide the damage.
pub(super) fn fill_invalid(bytes: &mut [u8]) {
    bytes.iter_mut().enumerate().for_each(|(n, byte)| *byte = !(n % 251) as u8);
}

impl PackedReader {
    pub(super) fn new(file: Arc<dyn DiskFile>, header: PackedHeader) -> PackedReader {
        PackedReader { file, header, table: OnceLock::new(), decoded: Mutex::default() }
    }

    /// The length of the segment, or of the part that a truncated file still has.
    pub(super) fn len(&self) -> io::Result<u64> {
        let stored_len = self.file.len()?;
        if stored_len >= self.header.stored_len {
            return Ok(self.header.len);
        }
        let begun = self.table()?.chunks.partition_point(|chunk| chunk.at < stored_len);
        Ok(self.header.range_of(begun).start.min(self.header.len - SENTINEL_BYTES))
    }

    pub(super) fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.header.len.saturating_sub(position).min(buffer.len() as u64) as usize;
        let mut done = 0;
        while done < count {
            done += self.read_part(position + done as u64, &mut buffer[done..count])?;
        }
        let sentinel = (self.header.len - SENTINEL_BYTES).saturating_sub(position);
        if sentinel < count as u64 && !self.table()?.is_redundant {
            fill_invalid(&mut buffer[sentinel as usize..count]);
        }
        Ok(count)
    }

    /// Reads up to the end of the header or of a chunk; returns the number of bytes.
    fn read_part(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        if position < SEGMENT_HEADER_BYTES {
            let header = self.header.segment.encode();
            return io::Read::read(&mut &header[position as usize..], buffer);
        }
        let number = chunk_of(position);
        let range = self.header.range_of(number);
        let len = buffer.len().min((range.end - position) as usize);
        let (buffer, within) = (&mut buffer[..len], position - range.start);
        let valid = match self.table()?.chunks.get(number) {
            Some(chunk) if chunk.len as u64 == range.end - range.start => {
                self.file.read_at(chunk.at + within, buffer)?
            }
            Some(chunk) => self.decode(number, chunk)?.map_or(0, |bytes| {
                buffer.copy_from_slice(&bytes[within as usize..][..len]);
                len
            }),
            None => 0,
        };
        fill_invalid(&mut buffer[valid..]);
        Ok(len)
    }

    fn decode(&self, number: usize, chunk: &ChunkRef) -> io::Result<Option<Arc<Vec<u8>>>> {
        let last = || self.decoded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, bytes)) = last().as_ref().filter(|(cached, _)| *cached == number) {
            return Ok(Some(bytes.clone()));
        }
        let stored = self.read_stored(chunk.at, chunk.len)?;
        if crc32c::crc32c(&stored) != chunk.crc {
            return Ok(None);
        }
        let Range { start, end } = self.header.range_of(number);
        let bytes = chunk::decode(&stored, start, (end - start) as usize).map(Arc::new);
        *last() = bytes.clone().map(|bytes| (number, bytes));
        Ok(bytes)
    }

    fn table(&self) -> io::Result<&ChunkTable> {
        if let Some(table) = self.table.get() {
            return Ok(table);
        }
        let (len, header_len) = (self.header.directory_len(), HEADER_BYTES as usize);
        let first = self.read_stored(0, len as usize);
        let mut second = self.read_stored(self.header.stored_len - len, len as usize);
        second.iter_mut().for_each(|bytes| bytes.rotate_right(header_len));
        let is_redundant = matches!((&first, &second), (Ok(a), Ok(b)) if a == b)
            && self.file.len()? >= self.header.stored_len;
        let decode = |bytes: &Vec<u8>| self.header.decode_table(&bytes[header_len..]);
        let found = first.iter().chain(&second).find_map(decode);
        let chunks = found.map_or_else(|| first.and(second).map(|_| Vec::new()), Ok)?;
        Ok(self.table.get_or_init(|| ChunkTable { chunks, is_redundant }))
    }

    /// Bytes after the end of the file are zero.
    fn read_stored(&self, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.file.read_at(position, &mut bytes).map(|_| bytes)
    }

    /// The part of the file that holds a range of the segment.
    pub(super) fn stored_range(&self, range: Range<u64>) -> io::Result<Range<u64>> {
        let chunks = &self.table()?.chunks;
        let start_of = |number: usize| chunks.get(number).map_or(self.header.stored_len, |c| c.at);
        let start = if range.start == 0 { 0 } else { start_of(chunk_of(range.start)) };
        Ok(start..start_of(chunk_of(range.end.min(self.header.len)) + 1))
    }

    /// Whether the chunk table is in memory.
    pub(super) fn has_table(&self) -> bool {
        self.table.get().is_some()
    }
}
