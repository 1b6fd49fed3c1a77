//! Bounds the waits of a call. The commit thread is the timer.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::commit_queue::CommitQueue;

/// The time by which a call must be done.
#[derive(Debug)]
pub(crate) struct Deadline {
    at: Option<Instant>,
    timeout: Option<Duration>,
    /// Its thread wakes the task that waits.
    queue: Arc<CommitQueue>,
    wake_id: Option<u64>,
    /// Whether the call may block its thread on the disk. That ends when it first has to wait.
    pub(crate) may_block: bool,
}

impl Deadline {
    pub(crate) fn after(timeout: Option<Duration>, queue: &Arc<CommitQueue>) -> Deadline {
        // A timeout beyond the range of the clock never ends.
        let at = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        Deadline { at, timeout, queue: queue.clone(), wake_id: None, may_block: false }
    }

    pub(crate) fn at(&self) -> Option<Instant> {
        self.at
    }

    /// The time left until the deadline, at most `max`; zero after it.
    pub(crate) fn remaining(&self, max: Duration) -> Duration {
        match self.at {
            Some(at) => at.saturating_duration_since(Instant::now()).min(max),
            None => max,
        }
    }

    /// TIMEOUT, with the name of what was waited for.
    pub(crate) fn error(&self, what: &str) -> Error {
        let timeout_ms = self.timeout.map_or(0, |timeout| timeout.as_millis());
        Error::new(ErrorCode::Timeout, format!("{what} took longer than {timeout_ms} ms"))
    }

    /// Ready once the deadline has passed.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.may_block = false;
        let Some(at) = self.at else {
            return Poll::Pending;
        };
        if at <= Instant::now() {
            return Poll::Ready(());
        }
        self.queue.wake_at(at, &mut self.wake_id, cx.waker());
        Poll::Pending
    }

    /// Waits until the deadline has passed.
    pub(crate) async fn passed(mut self) {
        std::future::poll_fn(|cx| self.poll(cx)).await;
    }

    /// The output of a future, or TIMEOUT if the deadline passes first.
    pub(crate) async fn bound<T>(
        &mut self,
        what: &str,
        future: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut future = pin!(future);
        std::future::poll_fn(|cx| {
            if let Poll::Ready(result) = future.as_mut().poll(cx) {
                return Poll::Ready(result);
            }
            self.poll(cx).map(|()| Err(self.error(what)))
        })
        .await
    }
}

impl Drop for Deadline {
    fn drop(&mut self) {
        if let (Some(at), Some(id)) = (self.at, self.wake_id) {
            self.queue.cancel_wake(at, id);
        }
    }
}
