//! Writes a packed segment, and puts it in place of the original.

use std::io;
use std::sync::Arc;

use super::packing::PackingDisk;
use super::replacement::Replacement;
use crate::format::file_names;
use crate::format::packed::{CHUNK_BYTES, ChunkRef, PackedHeader, chunk, encode_table};
use crate::format::segment::SegmentHeader;

/// The most that is written and synced at a time.
pub(crate) const MAX_WRITE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct PackedWriter {
    file: Replacement,
    /// Its `stored_len` counts what is written so far.
    header: PackedHeader,
    chunks: Vec<ChunkRef>,
    /// The next chunk, until it is full.
    input: Vec<u8>,
    output: Vec<u8>,
    /// How much output it collects for one sync, for which a commit may have to wait.
    pub write_bytes: usize,
}

impl PackedWriter {
    /// Begins a segment that ends after `len` bytes.
    pub(crate) fn create(
        disk: &PackingDisk,
        segment: SegmentHeader,
        len: u64,
        compacted_through: u64,
    ) -> io::Result<PackedWriter> {
        let file = Replacement::create(Arc::new(disk.clone()), file_names::PACKING)?;
        let mut header = PackedHeader { segment, compacted_through, len, stored_len: 0 };
        header.stored_len = header.directory_len();
        let (chunks, input, output) = Default::default();
        Ok(PackedWriter { file, header, chunks, input, output, write_bytes: MAX_WRITE_BYTES })
    }

    /// Adds the next bytes after the segment's header.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some(part) = bytes.split_off(..CHUNK_BYTES - self.input.len()) {
            self.input.extend_from_slice(part);
            self.finish_chunk()?;
        }
        self.input.extend_from_slice(bytes);
        Ok(())
    }

    fn finish_chunk(&mut self) -> io::Result<()> {
        let (input, position) = (&self.input, self.header.range_of(self.chunks.len()).start);
        let coded = chunk::encode(input, position);
        let decoded = |coded: &Vec<u8>| chunk::decode(coded, position, input.len());
        if coded.as_ref().is_some_and(|coded| decoded(coded).as_ref() != Some(input)) {
            return Err(io::Error::other("a packed chunk differs from the original"));
        }
        let stored = coded.as_ref().unwrap_or(input);
        let at = self.header.stored_len + self.output.len() as u64;
        self.chunks.push(ChunkRef { at, len: stored.len(), crc: crc32c::crc32c(stored) });
        self.output.extend_from_slice(stored);
        self.input.clear();
        if self.output.len() >= self.write_bytes {
            self.file.write(self.header.stored_len, &self.output)?;
            self.header.stored_len += self.output.len() as u64;
            self.output.clear();
        }
        Ok(())
    }

    /// Makes the file complete and durable, still under its temporary name.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        let pushed = self.header.range_of(self.chunks.len()).start + self.input.len() as u64;
        if pushed != self.header.len {
            return Err(io::Error::other("the segment does not end at its seal"));
        }
        if !self.input.is_empty() {
            self.finish_chunk()?;
        }
        let (at, table) = (self.header.stored_len, encode_table(&self.chunks));
        self.header.stored_len += self.output.len() as u64 + self.header.directory_len();
        let header = self.header.encode().ok_or(io::ErrorKind::FileTooLarge)?;
        self.file.write(at, &[&self.output[..], &table, &header].concat())?;
        self.file.write(0, &[header, table].concat())
    }

    /// Replaces the segment by the finished file.
    pub(crate) fn commit(self) -> io::Result<()> {
        self.file.commit(&file_names::segment(self.header.segment.segment))
    }
}
