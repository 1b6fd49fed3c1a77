//! Receives frames in bounded memory.
//!
//! Idle connections hold no buffer: all connections of a thread receive into the same one and keep
//! only incomplete frames.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use kimberlite_wire::frame::FrameHeader;
use kimberlite_wire::{FrameKind, Operation};
use tokio::io::{AsyncRead, ReadBuf};

use super::Connection;
use super::execution::memory_exhausted;
use crate::budget::BudgetExceeded;

/// Size of the shared receive buffer; larger frames are received directly.
const SCRATCH_BYTES: usize = 64 << 10;
/// The minimum that is received at once, however little a connection may buffer.
const MIN_BYTES: usize = 4 << 10;
/// If more than this is missing of a frame, it is received directly into the decoder's buffer.
const DIRECT_BYTES: usize = 32 << 10;
/// If more than this is missing of a frame, memory is reserved before it is read.
const LARGE_FRAME_BYTES: usize = 4 << 10;
/// How long a connection waits before it tries again to reserve memory for a large frame.
const RESERVATION_RETRY: Duration = Duration::from_millis(10);
/// How long it keeps trying before it refuses the request.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
}

impl Connection {
    /// Receives once if there is room for more. Returns the number of bytes.
    pub(super) fn poll_receive(&mut self, cx: &mut Context<'_>) -> io::Result<usize> {
        if !self.can_process_frames() || !self.reserve_large_frame() {
            // An unfinished frame is not the client's fault while the server does not read.
            self.stall_detector.not_reading();
            return Ok(0);
        }
        let missing = self.decoder.missing();
        if missing == 0 {
            // A complete frame is waiting to be processed.
            return Ok(0);
        }
        let received = if missing > DIRECT_BYTES {
            self.poll_direct(cx, missing)
        } else {
            self.poll_scratch(cx)
        };
        match received {
            Poll::Pending => Ok(0),
            Poll::Ready(Err(error)) => Err(error),
            Poll::Ready(Ok(0)) => Err(io::ErrorKind::UnexpectedEof.into()),
            Poll::Ready(Ok(count)) => Ok(count),
        }
    }

    fn poll_direct(&mut self, cx: &mut Context<'_>, missing: usize) -> Poll<io::Result<usize>> {
        let buffer = self.decoder.buffer_mut();
        if buffer.capacity() - buffer.len() < missing {
            buffer.reserve(missing);
        }
        let reading = tokio::io::AsyncReadExt::read_buf(&mut self.transport, buffer);
        std::future::Future::poll(std::pin::pin!(reading), cx)
    }

    fn poll_scratch(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let most = self.allowance.clamp(MIN_BYTES, SCRATCH_BYTES);
        SCRATCH.with_borrow_mut(|scratch| {
            let mut into = ReadBuf::new(&mut scratch[..most]);
            let read = Pin::new(&mut self.transport).poll_read(cx, &mut into);
            read.map_ok(|()| {
                let past = self.discarding.min(into.filled().len());
                self.discarding -= past;
                self.decoder.push(&into.filled()[past..]);
                into.filled().len()
            })
        })
    }

    /// Reserves memory before a large frame is read.
    fn reserve_large_frame(&mut self) -> bool {
        let missing = self.decoder.missing();
        if missing <= LARGE_FRAME_BYTES || self.large_frame.is_some() {
            return true;
        }
        match self.budget.frame(missing) {
            Ok(reservation) => {
                (self.large_frame, self.reservation_retry_at, self.reservation_failing_since) =
                    (Some(reservation), None, None);
                true
            }
            Err(refused) => {
                let now = Instant::now();
                if *self.reservation_failing_since.get_or_insert(now) + RESERVATION_TIMEOUT > now {
                    self.reservation_retry_at = Some(now + RESERVATION_RETRY);
                    return false;
                }
                (self.reservation_retry_at, self.reservation_failing_since) = (None, None);
                self.refuse_arriving_request(missing, refused);
                true
            }
        }
    }

    /// Refuses the arriving request and skips its remaining bytes, so that the connection survives.
    fn refuse_arriving_request(&mut self, missing: usize, refused: BudgetExceeded) {
        let buffer = self.decoder.buffer_mut();
        let header = buffer.first_chunk().map(FrameHeader::decode);
        let Some(Ok(header)) = header else { return };
        buffer.clear();
        let error = memory_exhausted(&self.shared, refused);
        if header.kind != FrameKind::Request || header.request_id == 0 {
            return self.fail_connection(0, error);
        }
        if let Some(operation) = Operation::from_number(header.operation) {
            self.shared.metrics.failed(operation, &error);
        }
        self.outbound.error(header.operation, header.request_id, &error);
        self.discarding = missing;
    }
}
