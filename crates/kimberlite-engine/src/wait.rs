//! Waiting, in async code and without: for a position, for a future.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use kimberlite_wire::Error;

use crate::state::AppliedState;
use crate::sync::thread::{self, Thread};
use crate::waiters::WaiterId;

/// Waits until a position is applied. CLOSED if the engine closes first.
pub(crate) struct PositionReached {
    applied: Arc<AppliedState>,
    position: u64,
    waiter: WaiterId,
}

impl PositionReached {
    pub(crate) fn new(applied: &Arc<AppliedState>, position: u64) -> PositionReached {
        PositionReached { applied: applied.clone(), position, waiter: WaiterId::default() }
    }

    fn check(&self) -> Poll<Result<(), Error>> {
        match self.applied.check_open() {
            Ok(()) if self.applied.position() >= self.position => Poll::Ready(Ok(())),
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(Err(error)),
        }
    }
}

impl Future for PositionReached {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if let Poll::Ready(result) = self.check() {
            return Poll::Ready(result);
        }
        let this = &mut *self;
        this.applied.waiters.register(&mut this.waiter, cx.waker());
        // The position may have been applied before the waker was registered.
        self.check()
    }
}

impl Drop for PositionReached {
    fn drop(&mut self) {
        self.applied.waiters.remove(&mut self.waiter);
    }
}

struct UnparkThread(Thread);

impl Wake for UnparkThread {
    fn wake(self: Arc<UnparkThread>) {
        self.0.unpark();
    }
}

/// Runs a future to its end on this thread, which sleeps while the future is pending.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(UnparkThread(thread::current())));
    let mut cx = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut cx) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}
