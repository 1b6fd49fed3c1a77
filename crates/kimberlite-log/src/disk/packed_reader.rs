//! Reads a packed segment at its original positions.
//!
//! Damage is never an error here. Whatever cannot be restored reads as invalid bytes, so recovery,
//! the scrub and repairs treat it like damage in any other segment. If only a redundant header or
//! table is damaged, the end of the seal reads as invalid, so that the file is repaired as well.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::DiskFile;
use super::chunk_decoder::{ChunkDecoder, Directory, lock};
use super::waits::has_missed;
use crate::format::packed::compressed::checked_crc;
use crate::format::packed::table::{ChunkRef, ChunkTable};
use crate::format::packed::{HEADER_BYTES, PackedHeader};
use crate::format::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, SegmentHeaderError};

/// How much of the seal stands for the redundant parts.
const SENTINEL_BYTES: u64 = 8;
/// The most that is read from the file at a time in order to decode it.
const MAX_STORED_BYTES: u64 = 128 << 10;
/// Longer reads are parts of scans, which cache only the chunks that they need in part.
const MAX_CACHED_READ_BYTES: usize = 32 << 10;
/// How much [`is_proven_intact`] reads at a time; at least the longest chunk.
const PROOF_READ_BYTES: usize = 256 << 10;

/// What has been read of one version of a segment's file.
#[derive(Debug)]
pub(super) struct SegmentLayout {
    /// Identifies its chunk table in the cache.
    serial: u64,
    /// Unset until the header has been read.
    packed: OnceLock<Option<PackedHeader>>,
}

impl Default for SegmentLayout {
    fn default() -> SegmentLayout {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        SegmentLayout { serial: SERIAL.fetch_add(1, Ordering::Relaxed), packed: OnceLock::new() }
    }
}

impl SegmentLayout {
    /// `None` unless the file is packed.
    pub(super) fn reader<'a>(
        &'a self,
        file: &'a dyn DiskFile,
        decoder: &'a ChunkDecoder,
    ) -> Option<PackedReader<'a>> {
        if self.packed.get().is_none() {
            // An unreadable header must not hide the rest of an ordinary segment.
            let _ = self.packed.set(probe(file).ok()?);
        }
        let header = self.packed.get()?.as_ref()?;
        Some(PackedReader { file, header, serial: self.serial, decoder })
    }
}

pub(super) struct PackedReader<'a> {
    file: &'a dyn DiskFile,
    pub header: &'a PackedHeader,
    serial: u64,
    decoder: &'a ChunkDecoder,
}

/// The header of a packed file; `None` for any other.
pub(crate) fn probe(file: &dyn DiskFile) -> io::Result<Option<PackedHeader>> {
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

/// Whether checksums prove that a packed file is intact, which is much faster than decoding it.
/// The chunks that a compressed file stores verbatim have none, and count as unproven.
pub(crate) fn is_proven_intact(file: &dyn DiskFile, header: &PackedHeader) -> io::Result<bool> {
    let reader = PackedReader { file, header, serial: 0, decoder: &ChunkDecoder::default() };
    let directory = reader.directory()?;
    let Some(table) = directory.table.as_ref().filter(|_| directory.is_redundant) else {
        return Ok(false);
    };
    let (mut start, mut window) = (0, Vec::new());
    for chunk in table.chunks_from(0) {
        if chunk.stored_end() > start + window.len() as u64 {
            (start, window) = (chunk.at, reader.read_stored(chunk.at, PROOF_READ_BYTES)?);
        }
        let stored = &window[(chunk.at - start) as usize..][..chunk.len];
        let is_intact = match chunk.crc {
            Some(crc) => crc == crc32c::crc32c(stored),
            None => !chunk.is_verbatim() && checked_crc(stored).is_some(),
        };
        if !is_intact {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A constant could equal the lost bytes, and so hide the damage.
pub(super) fn fill_invalid(bytes: &mut [u8]) {
    bytes.iter_mut().enumerate().for_each(|(n, byte)| *byte = !(n % 251) as u8);
}

impl PackedReader<'_> {
    /// The length of the segment, or of the part that a truncated file still has.
    pub(super) fn len(&self) -> io::Result<u64> {
        let stored_len = self.file.len()?;
        if stored_len >= self.header.stored_len {
            return Ok(self.header.len);
        }
        let directory = self.directory()?;
        let chunks = directory.table.iter().flat_map(|table| table.chunks_from(0));
        let begun = chunks.take_while(|chunk| chunk.at < stored_len).last();
        let end = begun.map_or(SEGMENT_HEADER_BYTES, |chunk| chunk.range.end);
        Ok(end.min(self.header.len - SENTINEL_BYTES))
    }

    pub(super) fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.header.len.saturating_sub(position).min(buffer.len() as u64) as usize;
        let (mut done, is_scan) = (0, count > MAX_CACHED_READ_BYTES);
        while done < count {
            done += self.read_part(position + done as u64, &mut buffer[done..count], is_scan)?;
        }
        let sentinel = (self.header.len - SENTINEL_BYTES).saturating_sub(position);
        if sentinel < count as u64 && !self.directory()?.is_redundant {
            fill_invalid(&mut buffer[sentinel as usize..count]);
        }
        Ok(count)
    }

    /// Reads the header, or what one read of the file yields; returns the number of bytes.
    fn read_part(&self, position: u64, buffer: &mut [u8], is_scan: bool) -> io::Result<usize> {
        if position < SEGMENT_HEADER_BYTES {
            let header = self.header.segment.encode();
            return io::Read::read(&mut &header[position as usize..], buffer);
        }
        let chunks = self.chunks_of(position..position + buffer.len() as u64)?;
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else {
            fill_invalid(buffer);
            return Ok(buffer.len());
        };
        let len = buffer.len().min((last.range.end - position) as usize);
        if first.is_verbatim() {
            let at = first.at + position - first.range.start;
            let valid = self.file.read_at(at, &mut buffer[..len])?;
            fill_invalid(&mut buffer[valid..len]);
            return Ok(len);
        }
        let stored = self.read_stored(first.at, (last.stored_end() - first.at) as usize)?;
        for chunk in &chunks {
            let start = chunk.range.start.max(position);
            let end = len.min((chunk.range.end - position) as usize);
            let out = &mut buffer[(start - position) as usize..end];
            let bytes = &stored[(chunk.at - first.at) as usize..][..chunk.len];
            let (source, skip) =
                ((self.header.segment.segment, chunk, bytes), start - chunk.range.start);
            if !self.decoder.decode(source, (skip as usize, &mut *out), is_scan)? {
                fill_invalid(out);
            }
        }
        Ok(len)
    }

    /// See [`DiskFile::coded_chunk`]. A read reports why the table is missing.
    pub(super) fn coded_chunk(&self, position: u64) -> Option<Range<u64>> {
        let chunk = self.directory().ok()?.table.as_ref()?.chunk_at(position)?;
        (!chunk.is_verbatim()).then_some(chunk.range)
    }

    /// The first chunks of a range that one read can fetch. All or none of them are verbatim.
    fn chunks_of(&self, range: Range<u64>) -> io::Result<Vec<ChunkRef>> {
        let (directory, mut chunks) = (self.directory()?, Vec::<ChunkRef>::new());
        for chunk in directory.table.iter().flat_map(|it| it.chunks_from(range.start)) {
            let first = chunks.first().unwrap_or(&chunk);
            let is_near = first.is_verbatim() || chunk.stored_end() - first.at <= MAX_STORED_BYTES;
            if chunk.range.start >= range.end
                || chunk.is_verbatim() != first.is_verbatim()
                || !is_near
            {
                break;
            }
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    fn directory(&self) -> io::Result<Arc<Directory>> {
        if let Some(directory) = lock(&self.decoder.directories).get(&self.serial) {
            return Ok(directory.clone());
        }
        let (len, header_len) = (self.header.directory_len(), HEADER_BYTES as usize);
        let first = self.read_stored(0, len as usize);
        let mut second = self.read_stored(self.header.stored_len - len, len as usize);
        second.iter_mut().for_each(|bytes| bytes.rotate_right(header_len));
        let is_redundant = matches!((&first, &second), (Ok(a), Ok(b)) if a == b)
            && self.file.len()? >= self.header.stored_len;
        let decode = |bytes: &Vec<u8>| ChunkTable::decode(*self.header, &bytes[header_len..]);
        let table = first.iter().chain(&second).find_map(decode);
        if table.is_none() || has_missed() {
            first.and(second)?;
        }
        let bytes = table.as_ref().map_or(0, ChunkTable::memory_bytes);
        let directory = Arc::new(Directory { table, is_redundant });
        lock(&self.decoder.directories).insert(self.serial, directory.clone(), bytes);
        Ok(directory)
    }

    /// Bytes after the end of the file are zero.
    fn read_stored(&self, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.file.read_at(position, &mut bytes).map(|_| bytes)
    }

    /// The part of the file that holds a range of the segment.
    pub(super) fn stored_range(&self, range: Range<u64>) -> io::Result<Range<u64>> {
        let directory = self.directory()?;
        let (table, stored_len) = (directory.table.as_ref(), self.header.stored_len);
        let chunk_at = |position| table?.chunk_at(position);
        let start = chunk_at(range.start).map_or(stored_len, |chunk| chunk.at);
        let last = chunk_at(range.end).filter(|chunk| chunk.range.end < self.header.len);
        let end = last.map_or(stored_len, |chunk| chunk.stored_end());
        Ok(if range.start == 0 { 0..end } else { start..end })
    }
}
