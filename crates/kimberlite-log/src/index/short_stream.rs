//! The block locations of a short stream, gathered from all footers.
//!
//! An aggregate's few blocks may each lie in another segment, and a lookup in one footer takes three
//! reads. Blocks never move, so a list stays valid, and only grows.

use std::sync::Arc;

use kimberlite_wire::varint::{put_varint, take_varint};

use crate::format::block_location::{BlockLocation, LocationCoder};

/// Each lookup decodes a whole list. The footers locate the later blocks of a longer stream.
pub(super) const MAX_SHORT_BLOCKS: usize = 128;

/// Consecutive locations from offset 0 on, each preceded by the difference of its segment.
#[derive(Clone, Debug, Default)]
pub(super) struct ShortStream {
    pub(super) end_offset: u64,
    encoded: Arc<[u8]>,
}

impl ShortStream {
    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = BlockLocation> {
        let (mut rest, mut coder, mut segment) = (&self.encoded[..], LocationCoder::default(), 0);
        std::iter::from_fn(move || {
            segment = (take_varint(&mut rest)? as u32).wrapping_add(segment);
            coder.start = 0;
            coder.take(segment, &mut rest)
        })
    }

    /// `None` unless the blocks continue the list, and it stays short.
    pub(super) fn extended(&self, blocks: &[BlockLocation]) -> Option<ShortStream> {
        (blocks.first()?.first_offset == self.end_offset).then_some(())?;
        let (count, mut coder, mut segment) = match self.blocks().zip(1..).last() {
            Some((last, count)) => (count, LocationCoder::after(&last), last.segment),
            None => Default::default(),
        };
        (count + blocks.len() <= MAX_SHORT_BLOCKS).then_some(())?;
        let mut encoded = Vec::with_capacity(self.encoded.len() + size_of_val(blocks));
        encoded.extend_from_slice(&self.encoded);
        for block in blocks {
            put_varint(block.segment.wrapping_sub(segment).into(), &mut encoded);
            (segment, coder.start) = (block.segment, 0);
            coder.put(block, &mut encoded);
        }
        Some(ShortStream { end_offset: coder.next_offset, encoded: encoded.into() })
    }
}
