//! Frames: `length 4 | id 8 | body`. A reply has the id of its request.
//!
//! A connection begins with `Request::Hello`, which has the id 0. Its reply is repeated as a pulse
//! while a request is still arriving or being stored.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

pub(crate) const HELLO_ID: u64 = 0;
const HEADER_BYTES: usize = 12;
/// Room for the longest entry that a log takes, and for those that share its message.
pub(super) const MAX_BODY_BYTES: usize = 260 << 20;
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
    /// The next frame's id and body, or `None` if only a part of it has arrived. Nothing is lost if
    /// the wait is cancelled.
    pub(crate) async fn next(
        &mut self,
        connection: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<Option<(u64, Bytes)>> {
        let missing = self.missing()?;
        if missing > 0 {
            self.make_room(missing);
            if connection.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection ended"));
            }
            if self.missing()? > 0 {
                return Ok(None);
            }
        }
        let (length, id) = (self.buffer.get_u32_le(), self.buffer.get_u64_le());
        Ok(Some((id, self.buffer.split_to(length as usize).freeze())))
    }

    /// An earlier frame that is still in use shares the buffer, and keeps it from being reclaimed.
    /// The rest of the buffer is then used up first, or every reply would cost an allocation.
    fn make_room(&mut self, missing: usize) {
        let wanted = missing.clamp(MIN_READ_BYTES, MAX_READ_BYTES);
        let room = self.buffer.capacity() - self.buffer.len();
        if !self.buffer.try_reclaim(wanted) && room < missing {
            self.buffer.reserve(wanted);
        }
    }

    /// How many bytes the next frame lacks, as far as is known.
    fn missing(&self) -> io::Result<usize> {
        let length = self.buffer.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes));
        let length = length as usize;
        if length > MAX_BODY_BYTES {
            let why = format!("a frame has {length} bytes; at most {MAX_BODY_BYTES} are allowed");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok((HEADER_BYTES + length).saturating_sub(self.buffer.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Frames that arrive one by one and stay in use share buffers, and are intact at their ends.
    #[tokio::test]
    async fn frames_in_use_share_buffers() {
        const FRAMES: u8 = 200;
        const BODY_BYTES: usize = 200;
        let mut frames = FrameReader::default();
        let mut bodies: Vec<Bytes> = Vec::new();
        for number in 0..FRAMES {
            let sent = frame(number.into(), 0, |out| out.extend([number; BODY_BYTES]));
            let mut connection = &sent[..];
            let (id, body) = loop {
                if let Some(received) = frames.next(&mut connection).await.unwrap() {
                    break received;
                }
            };
            assert_eq!((id, &body[..]), (u64::from(number), &sent[HEADER_BYTES..]));
            bodies.push(body);
        }
        let frame_bytes = HEADER_BYTES + BODY_BYTES;
        let mut buffers = 1;
        for (body, next) in bodies.iter().zip(&bodies[1..]) {
            if body.as_ptr().addr() + frame_bytes != next.as_ptr().addr() {
                buffers += 1;
            }
        }
        assert!(buffers <= (usize::from(FRAMES) * frame_bytes).div_ceil(MIN_READ_BYTES) + 1);
    }
}
