//! Response streams: payloads split into frames, with flow control by credit.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_engine::PayloadStream;
use kimberlite_wire::frame::flag;
use kimberlite_wire::{Error, ErrorCode, FrameKind, Operation, Response, Tagged, limit};

use super::payload_source::{PayloadSource, panic_error};
use crate::net::outbound::OutboundBuffer;

/// Maximum payload of one frame.
const CHUNK_BYTES: usize = limit::RESPONSE_PAYLOAD_BYTES as usize;
/// Minimum that is fetched, and the maximum without credit to send it: enough to learn whether the
/// stream has ended.
const PEEK_BYTES: usize = 4 << 10;

/// How much the response streams of one connection may fetch ahead.
pub(super) struct FetchLimit<'a> {
    /// Bytes that are fetched but wait for credit.
    pub(super) prefetched_bytes: &'a mut usize,
    /// Bytes that the connection may buffer in total.
    pub(super) allowance: usize,
}

impl FetchLimit<'_> {
    /// How much may be fetched with this credit; `None` if too much is held already, so that a
    /// client that grants no credit cannot fill the memory.
    fn chunk_bytes(&self, credit: u64) -> Option<usize> {
        let left = self.allowance.saturating_sub(*self.prefetched_bytes);
        if credit == 0 {
            return (left >= PEEK_BYTES).then_some(PEEK_BYTES);
        }
        let credit = usize::try_from(credit).unwrap_or(usize::MAX);
        Some(CHUNK_BYTES.min(left).min(credit).max(PEEK_BYTES))
    }
}

/// Which request the frames belong to.
#[derive(Clone, Copy)]
pub(super) struct FrameTarget {
    pub(super) request_id: u64,
    pub(super) operation: Operation,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamStep {
    /// A frame was added, and there may be more.
    Sent,
    /// The stream waits for its source or for credit.
    Blocked,
    /// The last frame was added.
    Done,
    /// The response has ended with an error.
    Failed(ErrorCode),
}

/// A response whose payload is being sent.
pub(super) struct ResponseStream {
    source: PayloadSource,
    /// The body, until the first frame has carried it.
    body: Option<Tagged<Response>>,
    /// Fetched bytes that have not been sent; never empty.
    held: Option<Bytes>,
}

impl ResponseStream {
    pub(super) fn new(body: Tagged<Response>, source: Box<dyn PayloadStream>) -> ResponseStream {
        ResponseStream { source: PayloadSource::new(source), body: Some(body), held: None }
    }

    /// Bytes that are fetched but not sent, to be subtracted from the connection's sum on drop.
    pub(super) fn prefetched_bytes(&self) -> usize {
        self.held.as_ref().map_or(0, Bytes::len)
    }

    /// Adds at most one frame of payload.
    pub(super) fn step(
        &mut self,
        to: FrameTarget,
        credit: &mut u64,
        limit: &mut FetchLimit<'_>,
        outbound: &mut OutboundBuffer,
        cx: &mut Context<'_>,
    ) -> StreamStep {
        if self.held.is_none() {
            match self.fetch(*credit, limit, cx) {
                FetchOutcome::Ready => {}
                FetchOutcome::Pending if self.source.is_fetching() => return StreamStep::Blocked,
                FetchOutcome::Pending => {
                    self.send_body(to, outbound);
                    return StreamStep::Blocked;
                }
                FetchOutcome::End => {
                    self.frame(to, flag::END, Bytes::new(), outbound);
                    return StreamStep::Done;
                }
                FetchOutcome::Failed(error) => {
                    outbound.error(to.operation.number(), to.request_id, &error);
                    return StreamStep::Failed(error.code);
                }
            }
        }
        let Some(part) = self.take_part(credit, limit.prefetched_bytes) else {
            self.send_body(to, outbound);
            return StreamStep::Blocked;
        };
        if self.held.is_some() {
            self.frame(to, flag::MORE, part, outbound);
            return StreamStep::Sent;
        }
        // Fetching ahead lets the last frame carry the END flag.
        let next = self.fetch(*credit, limit, cx);
        let flags = if matches!(next, FetchOutcome::End) { flag::END } else { flag::MORE };
        self.frame(to, flags, part, outbound);
        match next {
            FetchOutcome::Ready => StreamStep::Sent,
            FetchOutcome::Pending => StreamStep::Blocked,
            FetchOutcome::End => StreamStep::Done,
            FetchOutcome::Failed(error) => {
                outbound.error(to.operation.number(), to.request_id, &error);
                StreamStep::Failed(error.code)
            }
        }
    }

    fn fetch(
        &mut self,
        credit: u64,
        limit: &mut FetchLimit<'_>,
        cx: &mut Context<'_>,
    ) -> FetchOutcome {
        let Some(chunk_bytes) = limit.chunk_bytes(credit) else { return FetchOutcome::Pending };
        let source = &mut self.source;
        // A panic in one response must not affect the connection's other requests.
        let polled = catch_unwind(AssertUnwindSafe(|| source.poll_chunk(cx, chunk_bytes)));
        match polled {
            Ok(Poll::Pending) => FetchOutcome::Pending,
            Ok(Poll::Ready(None)) => FetchOutcome::End,
            Ok(Poll::Ready(Some(Err(error)))) => FetchOutcome::Failed(error),
            Ok(Poll::Ready(Some(Ok(chunk)))) if chunk.is_empty() => {
                cx.waker().wake_by_ref();
                FetchOutcome::Pending
            }
            Ok(Poll::Ready(Some(Ok(chunk)))) => {
                *limit.prefetched_bytes += chunk.len();
                self.held = Some(chunk);
                FetchOutcome::Ready
            }
            Err(_) => FetchOutcome::Failed(panic_error()),
        }
    }

    /// Takes as much as the credit and a frame allow; `None` without credit.
    fn take_part(&mut self, credit: &mut u64, prefetched_bytes: &mut usize) -> Option<Bytes> {
        let held = self.held.as_mut()?;
        let len = held.len().min(CHUNK_BYTES).min(usize::try_from(*credit).unwrap_or(usize::MAX));
        if len == 0 {
            return None;
        }
        let part = held.split_to(len);
        if held.is_empty() {
            self.held = None;
        }
        *credit -= len as u64;
        *prefetched_bytes -= len;
        Some(part)
    }

    fn send_body(&mut self, to: FrameTarget, outbound: &mut OutboundBuffer) {
        if self.body.is_some() {
            self.frame(to, flag::MORE, Bytes::new(), outbound);
        }
    }

    fn frame(&mut self, to: FrameTarget, flags: u8, payload: Bytes, outbound: &mut OutboundBuffer) {
        let body = self.body.take();
        let kind = FrameKind::Response;
        outbound.frame(kind, flags, to.operation.number(), to.request_id, payload, |out| {
            if let Some(body) = body {
                body.encode(out);
            }
        });
    }
}

enum FetchOutcome {
    Ready,
    Pending,
    End,
    Failed(Error),
}
