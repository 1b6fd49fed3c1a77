//! The chunks of a compressed segment.
//!
//! ```text
//! crc 4 (CRC-32C of the rest) | form 1 | one zstd frame | zeroes up to a multiple of 8 bytes
//! ```
//! Bits 0 to 2 of `form` count those zeroes. If bit 3 is set, the frame's content is
//! [`chunk`]-coded; otherwise it is the original bytes.

use std::{fmt, io};

use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BLOCK_MAGIC};
use zstd::zstd_safe::{CCtx, DCtx, compress_bound};

use super::table::UNIT_BYTES;
use super::{CHUNK_BYTES, chunk};
use crate::format::bytes::{is_zero, u32_at};

/// In chunks this short, level 3 saves about 1 % more.
const LEVEL: i32 = 1;
const HEAD_BYTES: usize = 5;
const PADDING_BITS: u8 = 7;
const CODED_BIT: u8 = 8;

/// The length of the chunks into which up to 64 KiB are divided. Reading an event decompresses its
/// whole chunk, so small events get short chunks, which hardly cost them space. Long ones compress
/// large events better, and remains of expired events are hardly ever read.
pub(crate) fn chunk_len(bytes: &[u8]) -> usize {
    let is_retained_block = |at: &usize| {
        bytes[*at..].starts_with(&BLOCK_MAGIC)
            && bytes.get(at + 64..at + BLOCK_HEADER_BYTES).is_none_or(|hashes| !is_zero(hashes))
    };
    let events_at = |at: usize| bytes.get(at..at + 24).map_or(0, |header| u32_at(header, 20));
    let blocks = (0..bytes.len()).step_by(8).filter(is_retained_block);
    // A block's header is as long as several small events.
    match blocks.map(|at| u64::from(events_at(at).max(4))).sum() {
        256.. => UNIT_BYTES,
        128.. => 2 * UNIT_BYTES,
        ..16u64 if chunk::empty_len(bytes) >= bytes.len() / 8 * 7 => CHUNK_BYTES,
        _ => 4 * UNIT_BYTES,
    }
}

/// The checksum of a chunk, if it matches.
pub(crate) fn checked_crc(stored: &[u8]) -> Option<u32> {
    let (crc, rest) = stored.split_first_chunk()?;
    Some(crc32c::crc32c(rest)).filter(|actual| *actual == u32::from_le_bytes(*crc))
}

pub(crate) struct Compressor(CCtx<'static>);

impl Compressor {
    pub(crate) fn new() -> io::Result<Compressor> {
        Ok(Compressor(CCtx::try_create().ok_or(io::ErrorKind::OutOfMemory)?))
    }

    /// Encodes the bytes at a position of a segment; `None` if they should be stored verbatim.
    pub(crate) fn encode(&mut self, bytes: &[u8], position: u64) -> Option<Vec<u8>> {
        let coded = chunk::encode(bytes, position);
        let (content, form) = coded.as_deref().map_or((bytes, 0), |coded| (coded, CODED_BIT));
        let mut out = vec![0; HEAD_BYTES + compress_bound(content.len()) + 8];
        let end = HEAD_BYTES + self.0.compress(&mut out[HEAD_BYTES..], content, LEVEL).ok()?;
        out.truncate(end);
        out.resize(end.next_multiple_of(8), 0);
        out[4] = form | (out.len() - end) as u8;
        let crc = crc32c::crc32c(&out[4..]);
        out[..4].copy_from_slice(&crc.to_le_bytes());
        (out.len() < bytes.len()).then_some(out)
    }

    /// Encodes any bytes as a plain zstd frame.
    pub(crate) fn encode_frame(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(compress_bound(bytes.len()));
        self.0.compress(&mut out, bytes, LEVEL).ok().map(|_| out)
    }
}

pub(crate) struct Decompressor(DCtx<'static>);

impl Decompressor {
    pub(crate) fn new() -> io::Result<Decompressor> {
        Ok(Decompressor(DCtx::try_create().ok_or(io::ErrorKind::OutOfMemory)?))
    }

    /// Fills `out` with the bytes at a position of a segment; `None` if the chunk is malformed. It
    /// does not validate the checksum.
    pub(crate) fn decode(&mut self, stored: &[u8], position: u64, out: &mut [u8]) -> Option<()> {
        let form = *stored.get(4).filter(|form| **form <= CODED_BIT | PADDING_BITS)?;
        let end = stored.len().checked_sub(usize::from(form & PADDING_BITS))?;
        // Coded content is shorter than the original, so `out` bounds both.
        let len = self.0.decompress(out, stored.get(HEAD_BYTES..end)?).ok()?;
        if form & CODED_BIT == 0 {
            return (len == out.len()).then_some(());
        }
        let original = chunk::decode(&out[..len], position, out.len())?;
        out.copy_from_slice(&original);
        Some(())
    }

    /// The content of a plain zstd frame, if it has this length.
    pub(crate) fn decode_frame(&mut self, frame: &[u8], len: usize) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(len);
        (self.0.decompress(&mut out, frame) == Ok(len)).then_some(out)
    }
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Compressor")
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decompressor")
    }
}
