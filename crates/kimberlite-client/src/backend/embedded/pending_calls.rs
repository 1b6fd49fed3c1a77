//! The calls that wait for an embedded database, each bounded by its deadline, by its cancellation
//! and by the client's close.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use crate::cancellation::{ClosedFlag, Stop, cancelled};
use crate::sync::lock;
use crate::wait::timer::Timer;

/// A client's pending calls.
#[derive(Default)]
pub(super) struct PendingCalls {
    closed: ClosedFlag,
    wakers: Mutex<CallWakers>,
}

#[derive(Default)]
struct CallWakers {
    next_id: u64,
    by_id: HashMap<u64, Waker>,
}

impl PendingCalls {
    /// The calls of a client whose close sets `closed`.
    pub(super) fn new(closed: ClosedFlag) -> PendingCalls {
        PendingCalls { closed, wakers: Mutex::default() }
    }

    /// Wakes every pending call, so that it sees that the client was closed.
    pub(super) fn wake_all(&self) {
        let wakers = std::mem::take(&mut lock(&self.wakers).by_id);
        wakers.into_values().for_each(Waker::wake);
    }

    /// Waits for `future`, but not beyond the deadline or the close. The output of a future that is
    /// ready is returned even after them, because its work is done.
    pub(super) async fn bounded<T>(
        self: &Arc<PendingCalls>,
        future: impl Future<Output = T>,
        deadline: &CallDeadline<'_>,
    ) -> Result<T, Error> {
        let mut future = std::pin::pin!(future);
        let mut pending = PendingCall::new(Arc::clone(self));
        let mut timer = Timer::at(deadline.at);
        std::future::poll_fn(move |context| {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready(Ok(output));
            }
            if deadline.stop.is_some_and(|stop| stop.poll(context).is_ready()) {
                return Poll::Ready(Err(cancelled()));
            }
            if let Err(e) = pending.register(context) {
                return Poll::Ready(Err(e));
            }
            timer.poll(context).map(|fired| fired.and(Err(deadline.passed())))
        })
        .await
    }
}

/// When a call must have ended, and what can cancel it before.
#[derive(Clone, Copy)]
pub(super) struct CallDeadline<'a> {
    pub(super) at: Instant,
    timeout: Duration,
    /// For the error.
    operation: &'static str,
    stop: Option<&'a Stop>,
}

impl<'a> CallDeadline<'a> {
    pub(super) fn new(
        operation: &'static str,
        timeout: Duration,
        stop: Option<&'a Stop>,
    ) -> CallDeadline<'a> {
        // The sum cannot overflow: a timeout is at most a day.
        CallDeadline { at: Instant::now() + timeout, timeout, operation, stop }
    }

    pub(super) fn left(&self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    /// TIMEOUT.
    fn passed(&self) -> Error {
        let (operation, timeout_ms) = (self.operation, self.timeout.as_millis());
        let detail = format!("{operation} exceeded its deadline of {timeout_ms} ms");
        Error::new(ErrorCode::Timeout, detail)
    }
}

/// One pending call, which the client's close wakes.
pub(super) struct PendingCall {
    calls: Arc<PendingCalls>,
    id: Option<u64>,
}

impl PendingCall {
    pub(super) fn new(calls: Arc<PendingCalls>) -> PendingCall {
        PendingCall { calls, id: None }
    }

    /// Lets a close wake the task. CLOSED if the client is closed already.
    pub(super) fn register(&mut self, context: &Context<'_>) -> Result<(), Error> {
        // A close sets the flag before it takes this lock: it is seen here, or it wakes the task.
        let mut wakers = lock(&self.calls.wakers);
        self.calls.closed.check()?;
        let id = *self.id.get_or_insert_with(|| {
            wakers.next_id += 1;
            wakers.next_id
        });
        match wakers.by_id.get_mut(&id) {
            Some(waker) => waker.clone_from(context.waker()),
            None => {
                wakers.by_id.insert(id, context.waker().clone());
            }
        }
        Ok(())
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if let Some(id) = self.id
            && !self.calls.closed.process.is_ancestor()
        {
            let waker = lock(&self.calls.wakers).by_id.remove(&id);
            drop(waker);
        }
    }
}
