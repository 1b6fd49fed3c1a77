//! Stores the bytes of a segment that is being rewritten, without those of removed events.
//!
//! A packed file starts with a table whose size depends on the segment's length, which is unknown
//! until the seal. From the first compacted block on, the bytes therefore wait in memory, packed.

use std::io;
use std::sync::Arc;

use crate::disk::packed_writer::PackedWriter;
use crate::disk::packing::PackingDisk;
use crate::disk::{Disk, DiskFile};
use crate::format::file_names;
use crate::format::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::options::LogOptions;
use crate::packed_bytes;

/// How much is packed or copied at a time.
const PIECE_BYTES: usize = 256 << 10;
/// Only a segment with more live data than the default size exceeds this. It then takes its full
/// length on disk until it is complete.
const MAX_BUFFERED_BYTES: u64 = LogOptions::DEFAULT.segment_bytes;

#[derive(Debug)]
pub(super) struct SegmentOutput {
    disk: PackingDisk,
    name: String,
    file: Arc<dyn DiskFile>,
    /// How much of the segment the file has. The buffer has the rest.
    written: u64,
    /// Present if the segment is to be packed.
    buffer: Option<PackedBuffer>,
    max_buffered_bytes: u64,
}

impl SegmentOutput {
    /// Continues the file `name` after its first `written` bytes.
    pub(super) fn new(
        disk: &PackingDisk,
        name: &str,
        file: Arc<dyn DiskFile>,
        written: u64,
    ) -> SegmentOutput {
        let (disk, name, max_buffered_bytes) = (disk.clone(), name.to_owned(), MAX_BUFFERED_BYTES);
        SegmentOutput { disk, name, file, written, buffer: None, max_buffered_bytes }
    }

    /// Call it before writing a compacted block.
    pub(super) fn start_packing(&mut self) {
        self.buffer.get_or_insert_default();
    }

    pub(super) fn is_packing(&self) -> bool {
        self.buffer.is_some()
    }

    pub(super) fn write(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        let Some(buffer) = &mut self.buffer else {
            self.file.write_parts_at(self.written, parts)?;
            self.written += parts.iter().map(|part| part.len() as u64).sum::<u64>();
            return Ok(());
        };
        parts.iter().for_each(|part| buffer.push(part));
        if buffer.stored_bytes > self.max_buffered_bytes {
            self.flush()?;
        }
        Ok(())
    }

    /// Writes the buffered bytes at their full length, and returns the unsynced file.
    pub(super) fn flush(&mut self) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(buffer) = &mut self.buffer {
            std::mem::take(buffer).unpack(&mut |bytes| {
                self.file.write_at(self.written, bytes)?;
                self.written += bytes.len() as u64;
                Ok(())
            })?;
        }
        Ok(self.file.clone())
    }

    /// Completes a segment that has its seal and this length. Returns the file, which may be
    /// unsynced.
    pub(super) fn complete(
        &mut self,
        header: SegmentHeader,
        len: u64,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let Some(buffer) = self.buffer.take() else { return Ok(self.file.clone()) };
        // The copy may lack later removals, so the position 0 leaves them all to compaction.
        let mut packed = PackedWriter::create(&self.disk, header, len, 0)?;
        for start in (SEGMENT_HEADER_BYTES..self.written).step_by(PIECE_BYTES) {
            let mut bytes = vec![0; PIECE_BYTES.min((self.written - start) as usize)];
            let count = self.file.read_at(start, &mut bytes)?;
            packed.push(&bytes[..count])?;
        }
        buffer.unpack(&mut |bytes| packed.push(bytes))?;
        packed.finish()?;
        if self.name == file_names::segment(header.segment) {
            packed.commit()?;
        } else {
            // A repair replaces its segments only after it has written all of them.
            self.file = self.disk.open(file_names::PACKING)?;
            self.disk.rename(file_names::PACKING, &self.name)?;
        }
        Ok(self.file.clone())
    }
}

/// A sequence of bytes in memory, in which removed events take almost no space.
#[derive(Debug, Default)]
struct PackedBuffer {
    pieces: Vec<Piece>,
    stored_bytes: u64,
    /// The next piece, until it is full.
    tail: Vec<u8>,
}

#[derive(Debug)]
enum Piece {
    Verbatim(Vec<u8>),
    /// With the checksum of the original.
    Packed(Vec<u8>, u32),
}

impl PackedBuffer {
    fn push(&mut self, mut bytes: &[u8]) {
        while let Some(part) = bytes.split_off(..PIECE_BYTES - self.tail.len()) {
            self.tail.extend_from_slice(part);
            let packed = packed_bytes::pack(&self.tail);
            self.stored_bytes += packed.as_ref().map_or(PIECE_BYTES, Vec::len) as u64;
            self.pieces.push(match packed {
                Some(packed) => Piece::Packed(packed.as_slice().into(), crc32c::crc32c(&self.tail)),
                None => Piece::Verbatim(self.tail.clone()),
            });
            self.tail.clear();
        }
        self.tail.extend_from_slice(bytes);
    }

    fn unpack(self, visit: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        for piece in self.pieces {
            visit(&match piece {
                Piece::Verbatim(bytes) => bytes,
                Piece::Packed(stored, crc) => packed_bytes::unpack(&stored, PIECE_BYTES)
                    .filter(|bytes| crc32c::crc32c(bytes) == crc)
                    .ok_or_else(|| io::Error::other("unpacked bytes differ from the original"))?,
            })?;
        }
        visit(&self.tail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::format::segment::LogIdentity;

    /// Live data beyond the limit moves from memory to the file, and the segment is still packed.
    #[test]
    fn memory_is_bounded() {
        let (disk, name) = (PackingDisk::new(Arc::new(MemoryDisk::new())), file_names::segment(1));
        let identity = LogIdentity { log_id: [1; 16], salt: 2 };
        let header = SegmentHeader { identity, segment: 1, first_index: 1 };
        let mut output = SegmentOutput::new(&disk, &name, disk.create(&name).unwrap(), 0);
        output.max_buffered_bytes = 300_000;
        let mut expected = header.encode().to_vec();
        output.write(&[&expected]).unwrap();
        output.start_packing();
        for byte in 1..=9 {
            let parts = [&[byte; 100_000][..], &[0; 100_000]];
            output.write(&parts).unwrap();
            expected.extend(parts.concat());
            assert!(output.buffer.as_ref().unwrap().stored_bytes <= 300_000);
        }
        assert!(output.written > 1 << 20);
        let file = output.complete(header, expected.len() as u64).unwrap();
        let mut read = vec![0; expected.len()];
        file.read_at(0, &mut read).unwrap();
        assert!(read == expected && disk.packed_header(1).unwrap().is_some());
    }
}
