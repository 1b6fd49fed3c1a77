//! The byte stream of an HTTP connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::connection::stall_detection::StallDetector;
use crate::metrics::ServerLimit;
use crate::net::transport::Transport;
use crate::state::SharedState;

/// Repeats what the handshake has read, counts bytes, and fails if the client stops reading.
pub(super) struct Socket {
    pub(super) transport: Transport,
    shared: Arc<SharedState>,
    received: Bytes,
    /// Until it is set, nothing more is read. Whoever sets it must wake the task.
    pub(super) is_authenticated: Arc<AtomicBool>,
    stall_detector: StallDetector,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    pub(super) fn new(shared: Arc<SharedState>, transport: Transport, received: Bytes) -> Socket {
        Socket {
            transport,
            shared,
            received,
            is_authenticated: Arc::default(),
            stall_detector: StallDetector::default(),
            timer: None,
        }
    }

    /// Waits while the transport takes no bytes.
    fn poll_stall<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        let stall = Duration::from_millis(self.shared.limits.stall_timeout_ms);
        self.stall_detector.sent(0, false);
        while !self.stall_detector.is_unread(Instant::now(), stall) {
            let Some(at) = self.stall_detector.unread_at(stall) else { return Poll::Pending };
            let timer = self.timer.insert(Box::pin(tokio::time::sleep_until(at.into())));
            ready!(timer.as_mut().poll(cx));
        }
        self.shared.metrics.reached(ServerLimit::StallTimeout);
        let why = "the client is not reading its response (limits.stall_timeout_ms)";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if !self.received.is_empty() {
            let count = self.received.len().min(buffer.remaining());
            buffer.put_slice(&self.received.split_to(count));
        } else if self.is_authenticated.load(Ordering::Relaxed) {
            ready!(Pin::new(&mut self.transport).poll_read(cx, buffer))?;
        } else {
            return Poll::Pending;
        }
        self.shared.metrics.received_bytes.add((buffer.filled().len() - before) as u64);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Poll::Ready(sent) = Pin::new(&mut self.transport).poll_write_vectored(cx, slices)?
        else {
            return self.poll_stall(cx);
        };
        self.shared.metrics.sent_bytes.add(sent as u64);
        self.stall_detector.sent(sent, false);
        Poll::Ready(Ok(sent))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Hyper flushes only after it has written all that it has.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if Pin::new(&mut self.transport).poll_flush(cx)?.is_pending() {
            return self.poll_stall(cx);
        }
        self.stall_detector.sent(0, true);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}
