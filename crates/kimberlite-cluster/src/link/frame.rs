//! Frames: `length 4 | id 8 | body`. A reply has the id of its request.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

const HEADER_BYTES: usize = 12;
/// Room for the longest entry that a log takes, and for those that share its message.
const MAX_BODY_BYTES: usize = 260 << 20;
/// The buffer grows by no more than this at a time, whatever length a peer announces.
const MAX_READ_BYTES: usize = 8 << 20;
const MIN_READ_BYTES: usize = 16 << 10;

/// A frame whose body `fill` writes.
pub(crate) fn frame(id: u64, capacity: usize, fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES + capacity);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&id.to_le_bytes());
    fill(&mut out);
    let length = (out.len() - HEADER_BYTES) as u32;
    out[..4].copy_from_slice(&length.to_le_bytes());
    out
}

#[derive(Debug, Default)]
pub(crate) struct FrameReader {
    buffer: BytesMut,
}

impl FrameReader {
    /// The next frame's id and body. Nothing is lost if the wait is cancelled.
    pub(crate) async fn next(
        &mut self,
        connection: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<(u64, Bytes)> {
        loop {
            let length = self.buffer.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes));
            let length = length as usize;
            if length > MAX_BODY_BYTES {
                let why =
                    format!("a frame has {length} bytes; at most {MAX_BODY_BYTES} are allowed");
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
            let missing = (HEADER_BYTES + length).saturating_sub(self.buffer.len());
            if missing == 0 {
                self.buffer.advance(4);
                let id = self.buffer.get_u64_le();
                return Ok((id, self.buffer.split_to(length).freeze()));
            }
            self.buffer.reserve(missing.clamp(MIN_READ_BYTES, MAX_READ_BYTES));
            if connection.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection ended"));
            }
        }
    }
}
