//! Polls a response's payload: inline, or in a task of its own while the disk is slow.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::Bytes;
use kimberlite_engine::PayloadStream;
use kimberlite_wire::{Error, ErrorCode};

use crate::net::disk_waits::{ReadTask, is_disk_slow};

type Chunk = Option<Result<Bytes, Error>>;

/// The most chunks that one task fetches. A read by subject can have several small ones, because
/// the engine also limits each by the blocks that it has searched.
const CHUNKS_PER_TASK: usize = 8;

/// Passes a payload's wake-up on to its request, and notes it. The request is also woken when the
/// task ends, and cannot otherwise tell the two apart.
struct NotingWaker {
    was_woken: AtomicBool,
    request: Waker,
}

impl Wake for NotingWaker {
    fn wake(self: Arc<Self>) {
        self.was_woken.store(true, Ordering::SeqCst);
        self.request.wake_by_ref();
    }
}

/// What a task has fetched.
struct Fetched {
    payload: Box<dyn PayloadStream>,
    chunks: VecDeque<Chunk>,
    /// Set if the payload was pending after them.
    pending: Option<Arc<NotingWaker>>,
}

pub(crate) struct PayloadSource {
    /// `None` while the task has it.
    fetched: Option<Fetched>,
    task: Option<ReadTask<Fetched>>,
}

impl PayloadSource {
    pub(crate) fn new(payload: Box<dyn PayloadStream>) -> PayloadSource {
        let fetched = Fetched { payload, chunks: VecDeque::new(), pending: None };
        PayloadSource { fetched: Some(fetched), task: None }
    }

    /// Whether it is pending only because its task has not finished.
    pub(super) fn is_fetching(&self) -> bool {
        self.task.is_some()
    }

    /// See [`PayloadStream::poll_chunk`], but a chunk may have the size that an earlier call
    /// allowed.
    pub(crate) fn poll_chunk(&mut self, cx: &mut Context<'_>, max_bytes: usize) -> Poll<Chunk> {
        loop {
            if let Some(task) = &mut self.task {
                self.fetched = ready!(Pin::new(task).poll(cx)).ok();
                self.task = None;
            }
            let Some(fetched) = &mut self.fetched else {
                return Poll::Ready(Some(Err(panic_error())));
            };
            if let Some(chunk) = fetched.chunks.pop_front() {
                return Poll::Ready(chunk);
            }
            if fetched.pending.take().is_some_and(|it| !it.was_woken.load(Ordering::SeqCst)) {
                return Poll::Pending;
            }
            if !is_disk_slow() {
                return fetched.payload.poll_chunk(cx, max_bytes);
            }
            let request = cx.waker().clone();
            let fetch = |fetched: Fetched| async move { fetched.fetch(request, max_bytes) };
            self.task = self.fetched.take().map(|fetched| ReadTask::spawn(fetch(fetched)));
        }
    }
}

impl Fetched {
    /// Fetches several chunks, so that a short response and its end can leave in one write.
    fn fetch(mut self, request: Waker, mut max_bytes: usize) -> Fetched {
        let noting = Arc::new(NotingWaker { was_woken: AtomicBool::new(false), request });
        let waker = Waker::from(noting.clone());
        while self.chunks.len() < CHUNKS_PER_TASK && max_bytes > 0 {
            let polled = self.payload.poll_chunk(&mut Context::from_waker(&waker), max_bytes);
            let Poll::Ready(chunk) = polled else {
                return Fetched { pending: Some(noting), ..self };
            };
            max_bytes = if let Some(Ok(bytes)) = &chunk {
                max_bytes.saturating_sub(bytes.len())
            } else {
                0
            };
            self.chunks.push_back(chunk);
        }
        self
    }
}

/// The error for a caught panic.
pub(super) fn panic_error() -> Error {
    Error::new(
        ErrorCode::Internal,
        "the request failed because of a server bug; the server's log has the details",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has this many chunks of 100 bytes.
    struct SmallChunks(usize);

    impl PayloadStream for SmallChunks {
        fn poll_chunk(&mut self, _: &mut Context<'_>, _: usize) -> Poll<Chunk> {
            if self.0 == 0 {
                return Poll::Ready(None);
            }
            self.0 -= 1;
            Poll::Ready(Some(Ok(Bytes::from_static(&[0; 100]))))
        }
    }

    /// One task fetches a short response with its end, but stays within both of its limits.
    #[test]
    fn a_task_fetches_a_short_response() {
        for (count, max_bytes, expected) in [(3, 4096, 4), (3, 200, 2), (99, 4096, CHUNKS_PER_TASK)]
        {
            let payload = Box::new(SmallChunks(count));
            let empty = Fetched { payload, chunks: VecDeque::new(), pending: None };
            assert_eq!(empty.fetch(Waker::noop().clone(), max_bytes).chunks.len(), expected);
        }
    }
}
