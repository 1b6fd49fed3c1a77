//! Tokio as openraft's runtime, with one change: a future can waive the deadline around it.
//!
//! openraft discards a vote that takes longer than the shortest election timeout. A longer timeout
//! would slow every failover, and with this one, slow disks or links would prevent any election.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use tokio::time::Sleep;

thread_local! {
    /// Whether the future that was just polled has waived its deadline.
    static IS_WAIVED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a future to its end, even if openraft has set an earlier deadline.
pub(crate) async fn without_deadline<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|cx| {
        let polled = future.as_mut().poll(cx);
        IS_WAIVED.set(true);
        polled
    })
    .await
}

pub(crate) struct Deadline<F> {
    future: Pin<Box<F>>,
    expiry: Pin<Box<Sleep>>,
}

impl<F: Future> Future for Deadline<F> {
    type Output = Result<F::Output, &'static str>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        IS_WAIVED.set(false);
        match self.future.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending if IS_WAIVED.get() => Poll::Pending,
            Poll::Pending => self.expiry.as_mut().poll(cx).map(|()| Err("the deadline has passed")),
        }
    }
}

#[derive(Debug)]
pub(crate) struct RaftRuntime(TokioRuntime);

impl AsyncRuntime for RaftRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = &'static str;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = Deadline<F>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn timeout<R, F: Future<Output = R> + OptionalSend>(bound: Duration, future: F) -> Deadline<F> {
        Deadline { future: Box::pin(future), expiry: Box::pin(Self::sleep(bound)) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Deadline<F> {
        Deadline { future: Box::pin(future), expiry: Box::pin(Self::sleep_until(deadline)) }
    }

    fn spawn<F>(future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> RaftRuntime {
        RaftRuntime(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
