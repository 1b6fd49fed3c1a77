//! A lossless code for parts of a segment that have lost much of their content.
//!
//! A chunk is a sequence of records, stored as `32 columns | literal bytes | padding to 8 bytes`.
//! Column 30 has each record's kind, predicted as the kind that last followed the previous one.
//! Column 31 has the lengths of literals and zeroes, in words of 8 bytes. The other kinds are
//! coded by [`Model`]; their magic numbers and checksums are recomputed.

use crc32c::crc32c as crc;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BLOCK_MAGIC, block_len};

use super::columns::{ColumnReader, ColumnWriter};
use super::model::Model;
use crate::format::bytes::{is_zero, u32_at};
use crate::format::entry::{ENTRY_HEADER_BYTES, ENTRY_MAGIC, REQUEST_ROW_BYTES};
use crate::format::segment::{FRAME_BYTES, FRAME_MAGIC};

const KIND_COLUMN: usize = 30;
const LENGTH_COLUMN: usize = 31;

const LITERAL: u64 = 0;
const ZEROES: u64 = 1;
const FRAME: u64 = 2;
/// An entry's header and request rows.
const ENTRY: u64 = 3;
/// A block whose hashes and body are zero.
const EMPTY_BLOCK: u64 = 4;

const MIN_ZEROES: usize = 16;
/// Reading one block decodes its whole chunk, which is worthwhile only if at least one part in this
/// many is empty.
const MIN_EMPTY_RATIO: usize = 8;

#[derive(Default)]
struct KindPredictor {
    successors: [u64; EMPTY_BLOCK as usize + 1],
    last: usize,
}

impl KindPredictor {
    fn predict(&self) -> u64 {
        self.successors[self.last]
    }

    fn learn(&mut self, kind: u64) {
        self.successors[self.last] = kind;
        self.last = kind as usize;
    }
}

/// Encodes the bytes at a position of a segment; `None` if they should be stored verbatim.
pub(crate) fn encode(bytes: &[u8], position: u64) -> Option<Vec<u8>> {
    let records = split(bytes)?;
    if len_of(&records, &[ZEROES, EMPTY_BLOCK]) * MIN_EMPTY_RATIO < bytes.len() {
        return None;
    }
    let (mut model, mut kinds) = (Model::new(ColumnWriter::default()), KindPredictor::default());
    let (mut copy, mut literals, mut at) = (bytes.to_vec(), Vec::new(), 0);
    for (kind, len) in records {
        let record = &mut copy[at..at + len];
        model.coder.put(KIND_COLUMN, kind, kinds.predict());
        kinds.learn(kind);
        match kind {
            FRAME => model.frame(record, position + at as u64),
            ENTRY => _ = model.entry(record)?,
            EMPTY_BLOCK => _ = model.block(record),
            _ => model.coder.put(LENGTH_COLUMN, len as u64 / 8, 0),
        }
        if kind == LITERAL {
            literals.extend_from_slice(record);
        }
        at += len;
    }
    let mut out = [model.coder.finish(), literals].concat();
    out.resize(out.len().next_multiple_of(8), 0);
    (out.len() < bytes.len()).then_some(out)
}

/// How much of some bytes holds no event data: zeroes, and the records around events.
pub(super) fn empty_len(bytes: &[u8]) -> usize {
    split(bytes).map_or(0, |records| bytes.len() - len_of(&records, &[LITERAL]))
}

fn len_of(records: &[(u64, usize)], kinds: &[u64]) -> usize {
    records.iter().filter(|(kind, _)| kinds.contains(kind)).map(|(_, len)| len).sum()
}

/// The kind and length of each record. `None` unless the length is a multiple of 8.
fn split(mut bytes: &[u8]) -> Option<Vec<(u64, usize)>> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let (kind, len) = recognize(bytes).unwrap_or((LITERAL, 8));
        match records.last_mut() {
            Some((LITERAL, literal)) if kind == LITERAL => *literal += len,
            _ => records.push((kind, len)),
        }
        bytes = bytes.get(len..)?;
    }
    Some(records)
}

/// The record at the start of `bytes`, if decoding would restore it exactly.
fn recognize(bytes: &[u8]) -> Option<(u64, usize)> {
    let checked = |len| bytes.get(..len).filter(|head| u32_at(head, 4) == crc(&head[8..]));
    match *bytes.first_chunk()? {
        [0, 0, 0, 0] => {
            let len = 8 * bytes.as_chunks().0.iter().take_while(|word| **word == [0; 8]).count();
            (len >= MIN_ZEROES).then_some((ZEROES, len))
        }
        FRAME_MAGIC => checked(FRAME_BYTES as usize).map(|frame| (FRAME, frame.len())),
        ENTRY_MAGIC => {
            let header = checked(ENTRY_HEADER_BYTES)?;
            let rows_len = (u32_at(header, 56) as usize).checked_mul(REQUEST_ROW_BYTES)?;
            let rows = bytes[header.len()..].get(..rows_len)?;
            let is_exact = u32_at(header, 64) == crc(rows) && u32_at(header, 68) == 0;
            is_exact.then_some((ENTRY, header.len() + rows_len))
        }
        BLOCK_MAGIC => {
            let body_len = u32_at(bytes.get(..BLOCK_HEADER_BYTES)?, 12) as usize;
            let block = bytes.get(..block_len(body_len)).filter(|block| is_zero(&block[64..]))?;
            let body_crc = u32_at(checked(BLOCK_HEADER_BYTES)?, 16);
            let is_exact = body_crc == crc(&block[BLOCK_HEADER_BYTES..][..body_len]);
            is_exact.then_some((EMPTY_BLOCK, block.len()))
        }
        _ => None,
    }
}

/// Decodes the `len` bytes at a position of a segment; `None` if the chunk is malformed.
pub(crate) fn decode(mut stored: &[u8], position: u64, len: usize) -> Option<Vec<u8>> {
    let mut model = Model::new(ColumnReader::new(&mut stored)?);
    let (mut kinds, mut out, mut at) = (KindPredictor::default(), vec![0; len], 0);
    // The length and checksum of the last empty body.
    let mut empty_body = (0, 0);
    while at < len {
        let (kind, rest) = (model.coder.take(KIND_COLUMN, kinds.predict()), &mut out[at..]);
        at += match kind {
            LITERAL | ZEROES => {
                let words = usize::try_from(model.coder.take(LENGTH_COLUMN, 0)).ok()?;
                let record = rest.get_mut(..words.checked_mul(8).filter(|len| *len > 0)?)?;
                if kind == LITERAL {
                    record.copy_from_slice(stored.split_off(..record.len())?);
                }
                record.len()
            }
            FRAME => {
                let frame = rest.get_mut(..FRAME_BYTES as usize)?;
                model.frame(frame, position + at as u64);
                complete(frame, FRAME_MAGIC);
                frame.len()
            }
            ENTRY => {
                let len = model.entry(rest)?;
                let (header, rows) = rest[..len].split_at_mut(ENTRY_HEADER_BYTES);
                header[64..68].copy_from_slice(&crc(rows).to_le_bytes());
                complete(header, ENTRY_MAGIC);
                len
            }
            EMPTY_BLOCK => {
                let body_len = model.block(rest.get_mut(..BLOCK_HEADER_BYTES)?);
                let block = rest.get_mut(..block_len(body_len))?;
                let (header, body) = block.split_at_mut(BLOCK_HEADER_BYTES);
                if empty_body.0 != body_len {
                    empty_body = (body_len, crc(&body[..body_len]));
                }
                header[16..20].copy_from_slice(&empty_body.1.to_le_bytes());
                complete(header, BLOCK_MAGIC);
                block.len()
            }
            _ => return None,
        };
        kinds.learn(kind);
    }
    (!model.coder.is_malformed).then_some(out)
}

/// Adds the magic number and checksum with which every kind of header starts.
fn complete(header: &mut [u8], magic: [u8; 4]) {
    let checksum = crc(&header[8..]);
    header[..4].copy_from_slice(&magic);
    header[4..8].copy_from_slice(&checksum.to_le_bytes());
}
