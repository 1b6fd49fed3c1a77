//! How the caller of an operation gets its result.
//!
//! Delivering and waking are two steps, so that every caller of a group has its result before the
//! first one wakes: a task that waits for many of them finds them all at once.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::sync::{Mutex, lock};

/// A channel for one value.
pub(crate) fn channel<T>() -> (ReplySender<T>, ReplyReceiver<T>) {
    let state = Arc::new(Mutex::new(ReplyState::Waiting(None)));
    (ReplySender(Some(state.clone())), ReplyReceiver(state))
}

#[derive(Debug)]
enum ReplyState<T> {
    /// Nothing was delivered yet; the waker of the receiver, once it waits.
    Waiting(Option<Waker>),
    Delivered(T),
    /// The sender was dropped, or the value was taken.
    Closed,
}

/// Delivers a value. If it is dropped instead, the receiver gets `None`.
#[derive(Debug)]
pub(crate) struct ReplySender<T>(Option<Arc<Mutex<ReplyState<T>>>>);

impl<T> ReplySender<T> {
    /// Delivers the value and returns the waker of the receiver, which the caller must wake.
    pub(crate) fn deliver(mut self, value: T) -> Option<Waker> {
        self.0.take().and_then(|state| settle(&state, ReplyState::Delivered(value)))
    }
}

impl<T> Drop for ReplySender<T> {
    fn drop(&mut self) {
        if let Some(waker) = self.0.take().and_then(|state| settle(&state, ReplyState::Closed)) {
            waker.wake();
        }
    }
}

fn settle<T>(state: &Mutex<ReplyState<T>>, settled: ReplyState<T>) -> Option<Waker> {
    match std::mem::replace(&mut *lock(state), settled) {
        ReplyState::Waiting(waker) => waker,
        ReplyState::Delivered(_) | ReplyState::Closed => None,
    }
}

/// The value, once it is delivered; `None` if it never will be.
#[derive(Debug)]
pub(crate) struct ReplyReceiver<T>(Arc<Mutex<ReplyState<T>>>);

impl<T> Future for ReplyReceiver<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = lock(&self.0);
        if let ReplyState::Waiting(waker) = &mut *state {
            match waker {
                Some(waker) => waker.clone_from(cx.waker()),
                None => *waker = Some(cx.waker().clone()),
            }
            return Poll::Pending;
        }
        match std::mem::replace(&mut *state, ReplyState::Closed) {
            ReplyState::Delivered(value) => Poll::Ready(Some(value)),
            _ => Poll::Ready(None),
        }
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;
    use crate::wait::block_on;

    /// A value arrives whether it is delivered before or during the wait, and so does the end of a
    /// sender that delivers nothing.
    #[test]
    fn values_arrive_once() {
        let (sender, receiver) = channel();
        assert!(sender.deliver(1).is_none());
        assert_eq!(block_on(receiver), Some(1));
        let (sender, mut receiver) = channel();
        assert!(Pin::new(&mut receiver).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(sender.deliver(2).is_some(), "the waiting receiver must be woken");
        assert_eq!(block_on(receiver), Some(2));
        let (sender, receiver) = channel::<u8>();
        drop(sender);
        assert_eq!(block_on(receiver), None);
    }
}
