//! The payload of a response that is returned whole.

use bytes::Bytes;

use crate::block::{BLOCK_HEADER_BYTES, BlockHeader};
use crate::error::Error;

/// A payload as it is collected, with its limit. Chunks are added by [`Extend::extend`].
#[derive(Clone, Debug, Default)]
pub struct CollectedPayload {
    /// The chunks, which may end anywhere.
    pub chunks: Vec<Bytes>,
    /// Their length in total.
    pub bytes: u64,
    /// The limit: the option `max_response_bytes`.
    pub max_bytes: u64,
    /// Whether the payload is useful without its end. That of a read is: the caller continues where
    /// it ends.
    pub may_be_cut: bool,
}

impl Extend<Bytes> for CollectedPayload {
    fn extend<T: IntoIterator<Item = Bytes>>(&mut self, chunks: T) {
        for chunk in chunks {
            self.bytes += chunk.len() as u64;
            self.chunks.push(chunk);
        }
    }
}

impl CollectedPayload {
    /// Whether the payload has reached its limit and is complete without the rest. LIMIT_EXCEEDED
    /// if it would be useless without. A read always gets its first block, so that its caller makes
    /// progress.
    pub fn is_cut(&self) -> Result<bool, Error> {
        if self.bytes <= self.max_bytes {
            return Ok(false);
        }
        if self.may_be_cut {
            return Ok(self.bytes > first_block_bytes(&self.chunks));
        }
        let what = "the response in bytes (option max_response_bytes; use a cursor or an iterator)";
        Err(Error::limit(what, self.bytes, self.max_bytes))
    }

    /// Discards the chunks, because the request is sent again.
    pub(super) fn clear(&mut self) {
        self.chunks.clear();
        self.bytes = 0;
    }
}

/// The length of the block with which a payload begins; 0 if its header is incomplete or invalid.
fn first_block_bytes(payload: &[Bytes]) -> u64 {
    let bytes = payload.iter().flatten().copied();
    let header: Vec<u8> = bytes.take(BLOCK_HEADER_BYTES).collect();
    BlockHeader::decode(&header).map_or(0, |header| header.block_len() as u64)
}
