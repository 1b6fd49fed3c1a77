//! Buffers outgoing frames: small ones are gathered into one write, large payloads are sent without
//! a copy.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use kimberlite_wire::frame::{FrameHeader, encode_frame, flag};
use kimberlite_wire::{Error, FrameKind};
use tokio::io::AsyncWrite;

/// Smaller payloads are copied behind their frame's head, which costs less than a separate slice.
const COPY_BELOW_BYTES: usize = 8_192;
/// Maximum number of slices per write.
const MAX_SLICES: usize = 64;
/// Capacity that the gathering buffer keeps when it runs empty.
const KEEP_BYTES: usize = 16_384;

/// The outgoing bytes of a connection.
#[derive(Debug, Default)]
pub(crate) struct OutboundBuffer {
    /// Complete pieces, the oldest first.
    pieces: VecDeque<Bytes>,
    /// Frames behind the pieces that are still being gathered.
    tail: Vec<u8>,
    /// How much of the tail has already been written.
    tail_written: usize,
    /// Total size of the pieces.
    piece_bytes: usize,
    /// Whether the transport may still buffer written bytes.
    unflushed: bool,
}

impl OutboundBuffer {
    /// Number of bytes waiting to be written.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.piece_bytes + self.tail.len() - self.tail_written
    }

    /// Whether everything was passed to the operating system.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting_bytes() == 0 && !self.unflushed
    }

    /// Adds a frame whose body is written by `write_body`.
    pub(crate) fn frame(
        &mut self,
        kind: FrameKind,
        flags: u8,
        operation: u16,
        request_id: u64,
        payload: Bytes,
        write_body: impl FnOnce(&mut Vec<u8>),
    ) {
        // Callers split payloads into parts of 256 KiB.
        let payload_len = payload.len() as u32;
        let header = FrameHeader {
            kind,
            flags,
            operation,
            request_id,
            body_len: 0,
            payload_len,
            timeout_ms: 0,
        };
        encode_frame(&header, &mut self.tail, write_body);
        if payload.len() < COPY_BELOW_BYTES {
            self.tail.extend_from_slice(&payload);
        } else {
            self.seal_tail();
            self.piece_bytes += payload.len();
            self.pieces.push_back(payload);
        }
    }

    /// Adds an error frame, which ends a request, or with id 0 concerns the connection.
    pub(crate) fn error(&mut self, operation: u16, request_id: u64, error: &Error) {
        let flags = flag::ERROR | flag::END;
        self.frame(FrameKind::Response, flags, operation, request_id, Bytes::new(), |out| {
            error.encode(out);
        });
    }

    fn seal_tail(&mut self) {
        let mut piece = Bytes::from(std::mem::take(&mut self.tail));
        piece.advance(self.tail_written);
        self.tail_written = 0;
        if !piece.is_empty() {
            self.piece_bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Writes as much as the transport accepts and adds the number of bytes to `sent`. Ready once
    /// everything is flushed.
    pub(crate) fn poll_send<T: AsyncWrite + Unpin>(
        &mut self,
        transport: &mut T,
        cx: &mut Context<'_>,
        sent: &mut usize,
    ) -> Poll<io::Result<()>> {
        while self.waiting_bytes() > 0 {
            let count = if self.pieces.is_empty() {
                let rest = &self.tail[self.tail_written..];
                ready!(Pin::new(&mut *transport).poll_write(cx, rest))?
            } else {
                let mut slices = [IoSlice::new(&[]); MAX_SLICES];
                let mut filled = 0;
                let tail = &self.tail[self.tail_written..];
                let waiting = self.pieces.iter().map(|piece| &piece[..]).chain([tail]);
                for (slice, bytes) in slices.iter_mut().zip(waiting) {
                    *slice = IoSlice::new(bytes);
                    filled += 1;
                }
                ready!(Pin::new(&mut *transport).poll_write_vectored(cx, &slices[..filled]))?
            };
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            *sent += count;
            self.unflushed = true;
            self.advance(count);
        }
        if self.unflushed {
            ready!(Pin::new(transport).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let Some(first) = self.pieces.front_mut() else {
                self.tail_written += count;
                break;
            };
            let part = count.min(first.len());
            first.advance(part);
            if first.is_empty() {
                self.pieces.pop_front();
            }
            self.piece_bytes -= part;
            count -= part;
        }
        if self.tail_written == self.tail.len() {
            self.tail.clear();
            self.tail.shrink_to(KEEP_BYTES);
            self.tail_written = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kimberlite_wire::frame::FrameDecoder;

    /// Accepts only a few bytes per write, so that frames are split at every position.
    struct SlowWriter {
        width: usize,
        taken: Vec<u8>,
    }

    impl AsyncWrite for SlowWriter {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let writer = self.get_mut();
            let count = bytes.len().min(writer.width);
            writer.taken.extend_from_slice(&bytes[..count]);
            Poll::Ready(Ok(count))
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            slices: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let writer = self.get_mut();
            let mut left = writer.width;
            for slice in slices {
                let count = slice.len().min(left);
                writer.taken.extend_from_slice(&slice[..count]);
                left -= count;
            }
            Poll::Ready(Ok(writer.width - left))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Frames with and without large payloads arrive complete and in order, however the writes are
    /// split.
    #[test]
    fn frames_survive_every_split() {
        for width in [1, 7, 33, 5_000, 1 << 20] {
            let mut outbound = OutboundBuffer::default();
            let payloads = [0, 10, 9_000, 3, 70_000, COPY_BELOW_BYTES, 1];
            for (id, len) in payloads.into_iter().enumerate() {
                let payload = Bytes::from(vec![id as u8; len]);
                outbound.frame(FrameKind::Response, 0, 4, id as u64, payload, |out| out.push(9));
            }
            outbound.error(4, 99, &Error::invalid("why"));
            let total = outbound.waiting_bytes();
            let mut writer = SlowWriter { width, taken: Vec::new() };
            let mut sent = 0;
            let mut cx = Context::from_waker(std::task::Waker::noop());
            assert!(outbound.poll_send(&mut writer, &mut cx, &mut sent).is_ready());
            assert!(outbound.is_empty() && sent == total && writer.taken.len() == total);
            let mut decoder = FrameDecoder::for_client();
            decoder.push(&writer.taken);
            for (id, len) in payloads.into_iter().enumerate() {
                let frame = decoder.next().unwrap().unwrap();
                assert_eq!((frame.header.request_id, &frame.body[..]), (id as u64, &[9][..]));
                assert_eq!(frame.payload, vec![id as u8; len]);
            }
            assert_eq!(decoder.next().unwrap().unwrap().header.request_id, 99);
            assert!(decoder.next().unwrap().is_none());
        }
    }
}
