//! The forms that a block can have in a log. All have the same length and valid checksums, so
//! removing events never moves other data.
//!
//! | form | header flag | hashes | body |
//! | --- | --- | --- | --- |
//! | original | none | valid | as appended |
//! | redacted | 0x20 | those of the original | the surviving events, then zeroes |
//! | expired | 0x40 | zero | zeroes |
//!
//! Readers never receive the last two. In place of a block with erased events they get its
//! *tombstone*, an ordinary block that is the same whether or not the log was compacted.

mod redacted;
mod survivors;

use std::ops::Range;

use crate::block::{
    BLOCK_FLAG_ATTRIBUTES, BLOCK_HEADER_BYTES, BlockError, BlockHeader, BlockView, FLAG_EXPIRED,
    FLAG_REDACTED, MAX_BLOCK_BODY_BYTES, writer_number_of,
};
use crate::checksum;
use survivors::Survivors;

/// A block in any form, read in place.
#[derive(Clone, Copy, Debug)]
pub struct StoredBlock<'a> {
    /// Its header.
    pub header: BlockHeader,
    bytes: &'a [u8],
    original: Option<BlockView<'a>>,
}

impl<'a> StoredBlock<'a> {
    /// Reads the block at the start of `bytes`, and validates its checksums and layout.
    pub fn parse(bytes: &'a [u8]) -> Result<StoredBlock<'a>, BlockError> {
        let header = BlockHeader::decode(bytes)?;
        let error = |what| BlockError::new(what).at(header.first_offset);
        let bytes = bytes.get(..header.block_len()).ok_or(error("it is truncated"))?;
        let block = StoredBlock { header, bytes, original: None };
        if !header.is_compacted() {
            let original = Some(BlockView::with_header(header, bytes)?);
            return Ok(StoredBlock { original, ..block });
        }
        let body = header.checked_body(bytes)?;
        if header.is_redacted() {
            block.survivors(&[])?;
        } else if !redacted::is_zero(body) || [header.content, header.chain] != [[0; 32]; 2] {
            return Err(error("it has expired, but is not empty"));
        }
        Ok(block)
    }

    /// The block, unless it is redacted or expired.
    pub const fn original(&self) -> Option<BlockView<'a>> {
        self.original
    }

    /// The offsets that a redacted block lacks, as ascending ranges that do not touch.
    pub fn erased(&self) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        let count = if self.header.is_redacted() { self.header.count } else { 0 };
        for index in redacted::erased_indexes(&self.bytes[BLOCK_HEADER_BYTES..], count) {
            let offset = self.header.first_offset + index as u64;
            match ranges.last_mut() {
                Some(last) if last.end == offset => last.end += 1,
                _ => ranges.push(offset..offset + 1),
            }
        }
        ranges
    }

    /// The block that readers receive after these offsets are erased, in addition to those that it
    /// lacks already. The ranges must be ascending and disjoint. Fails for an expired block.
    pub fn tombstone(&self, erased: &[Range<u64>]) -> Result<Vec<u8>, BlockError> {
        let Some(survivors) = self.survivors(erased)? else { return Ok(self.bytes.to_vec()) };
        let body = survivors.tombstone_body(self.header.body_len);
        if body.len() > MAX_BLOCK_BODY_BYTES {
            return Err(self.error("its tombstone is longer than allowed"));
        }
        let header = BlockHeader { flags: BLOCK_FLAG_ATTRIBUTES, ..self.header };
        Ok(assemble(header, survivors.writer_number, &body))
    }

    /// The stored form after the same erasure. An expired block stays as it is.
    pub fn redacted(&self, erased: &[Range<u64>]) -> Result<Vec<u8>, BlockError> {
        let survivors = if self.header.is_expired() { None } else { self.survivors(erased)? };
        let Some(survivors) = survivors else { return Ok(self.bytes.to_vec()) };
        let body = redacted::encode(&survivors, self.header.body_len as usize);
        let body = body.ok_or(self.error("its remaining events do not match its body"))?;
        let header = BlockHeader { flags: self.header.flags | FLAG_REDACTED, ..self.header };
        Ok(assemble(header, survivors.writer_number, &body))
    }

    /// The stored form after all of its events have expired.
    pub fn expired(&self) -> Vec<u8> {
        let flags = self.header.flags & BLOCK_FLAG_ATTRIBUTES | FLAG_EXPIRED;
        let header = BlockHeader { flags, content: [0; 32], chain: [0; 32], ..self.header };
        assemble(header, 0, &vec![0; header.body_len as usize])
    }

    /// `None` if no event is erased.
    fn survivors(&self, erased: &[Range<u64>]) -> Result<Option<Survivors<'a>>, BlockError> {
        let (first, end) = (self.header.first_offset, self.header.end_offset());
        let index = |offset: u64| (offset.clamp(first, end) - first) as usize;
        let later = erased[erased.partition_point(|range| range.end <= first)..].iter();
        let within = later.take_while(|range| range.start < end);
        let mut indexes = within.flat_map(|range| index(range.start)..index(range.end)).peekable();
        let body = &self.bytes[BLOCK_HEADER_BYTES..][..self.header.body_len as usize];
        let decoded = match &self.original {
            Some(_) if indexes.peek().is_none() => return Ok(None),
            Some(block) => Survivors::of(block),
            None if self.header.is_expired() => return Err(self.error("its events have expired")),
            None => redacted::decode(body, self.header.count),
        };
        let mut survivors = decoded.ok_or(self.error("its body is malformed"))?;
        survivors.writer_number = writer_number_of(self.bytes);
        survivors.erase(indexes);
        Ok(Some(survivors))
    }

    const fn error(&self, what: &'static str) -> BlockError {
        BlockError::new(what).at(self.header.first_offset)
    }
}

/// The stored form of a block after all of its events are erased, which needs only its header.
#[doc(hidden)]
pub fn without_events(header: &BlockHeader) -> Vec<u8> {
    let flags = header.flags & BLOCK_FLAG_ATTRIBUTES | FLAG_REDACTED;
    assemble(BlockHeader { flags, ..*header }, 0, &vec![0; header.body_len as usize])
}

/// What a verifier receives for a block that has expired after a retained one: its hashes, and
/// empty events without attributes.
#[doc(hidden)]
pub fn outline(header: &BlockHeader) -> Vec<u8> {
    assemble(BlockHeader { flags: 0, ..*header }, 0, &vec![0; 4 * header.count as usize])
}

/// Whether a block that does not match its content hash is an [`outline`].
#[doc(hidden)]
pub fn is_outline(block: &BlockView<'_>) -> bool {
    !block.header.has_attributes() && block.body().len() == 4 * block.header.count as usize
}

fn assemble(header: BlockHeader, writer_number: u32, body: &[u8]) -> Vec<u8> {
    let (body_len, body_crc) = (body.len() as u32, checksum::crc32c(body));
    let header = BlockHeader { body_len, body_crc, ..header };
    let padding = &[0; 8][..body.len().next_multiple_of(8) - body.len()];
    [&header.encode_with(writer_number)[..], body, padding].concat()
}
