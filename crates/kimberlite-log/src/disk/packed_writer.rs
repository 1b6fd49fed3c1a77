//! Writes a packed segment, and puts it in place of the original.

use std::io;
use std::sync::Arc;

use super::packing::PackingDisk;
use super::replacement::Replacement;
use crate::format::file_names;
use crate::format::packed::compressed::{self, Compressor, Decompressor};
use crate::format::packed::{CHUNK_BYTES, PackedHeader, chunk, table};
use crate::format::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};

/// The most that is written and synced at a time.
pub(crate) const MAX_WRITE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct PackedWriter {
    file: Replacement,
    /// Its `stored_len` counts what is written so far.
    header: PackedHeader,
    zstd: Option<(Compressor, Decompressor)>,
    /// The rows of the table so far.
    rows: Vec<u8>,
    /// The position of `input` in the segment.
    position: u64,
    /// The content of the next row, until it is full.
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
        let is_compressed = false;
        let mut header =
            PackedHeader { segment, is_compressed, compacted_through, len, stored_len: 0 };
        header.stored_len = header.directory_len();
        let (zstd, rows, input, output) = Default::default();
        let (position, write_bytes) = (SEGMENT_HEADER_BYTES, MAX_WRITE_BYTES);
        Ok(PackedWriter { file, header, zstd, rows, position, input, output, write_bytes })
    }

    /// Makes a writer that has no content yet compress it.
    pub(crate) fn compressing(mut self) -> io::Result<PackedWriter> {
        self.zstd = Some((Compressor::new()?, Decompressor::new()?));
        self.header.is_compressed = true;
        self.header.stored_len = self.header.directory_len();
        Ok(self)
    }

    /// Adds the next bytes after the segment's header.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some(part) = bytes.split_off(..CHUNK_BYTES - self.input.len()) {
            self.input.extend_from_slice(part);
            self.finish_row()?;
        }
        self.input.extend_from_slice(bytes);
        Ok(())
    }

    fn finish_row(&mut self) -> io::Result<()> {
        let len =
            if self.zstd.is_some() { compressed::chunk_len(&self.input) } else { CHUNK_BYTES };
        for input in self.input.chunks(len) {
            let coded = encode_verified(&mut self.zstd, input, self.position)?;
            let stored = coded.as_deref().unwrap_or(input);
            table::push(&self.header, &mut self.rows, stored, input.len());
            self.output.extend_from_slice(stored);
            self.position += input.len() as u64;
        }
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
        if self.position + self.input.len() as u64 != self.header.len {
            return Err(io::Error::other("the segment does not end at its seal"));
        }
        if !self.input.is_empty() {
            self.finish_row()?;
        }
        let table = table::finish(&self.header, std::mem::take(&mut self.rows));
        let at = self.header.stored_len;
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

/// Encodes a chunk, and checks that it decodes to the original; `None` if it stays verbatim.
fn encode_verified(
    zstd: &mut Option<(Compressor, Decompressor)>,
    input: &[u8],
    position: u64,
) -> io::Result<Option<Vec<u8>>> {
    let (coded, decoded) = match zstd {
        Some((compressor, decompressor)) => {
            let Some(coded) = compressor.encode(input, position) else { return Ok(None) };
            let mut decoded = vec![0; input.len()];
            let result = decompressor.decode(&coded, position, &mut decoded);
            (coded, result.map(|()| decoded))
        }
        None => {
            let Some(coded) = chunk::encode(input, position) else { return Ok(None) };
            let decoded = chunk::decode(&coded, position, input.len());
            (coded, decoded)
        }
    };
    match decoded.as_deref() == Some(input) {
        true => Ok(Some(coded)),
        false => Err(io::Error::other("a packed chunk differs from the original")),
    }
}
