//! Ends calls from outside: one call by its [`Stop`], all calls of a client by its close.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use kimberlite_wire::{Error, ErrorCode};

use crate::process::Process;
use crate::sync::lock;

/// Cancels a call without dropping it: the call ends with CANCELLED, and if an append was already
/// sent, its error carries the key that settles it. Dropping a call's future cancels it as well,
/// but then nobody receives that error.
#[derive(Debug, Default)]
pub struct Stop {
    state: Mutex<StopState>,
}

#[derive(Debug, Default)]
struct StopState {
    requested: bool,
    waker: Option<Waker>,
}

impl Stop {
    /// Cancels the call. Further requests have no effect.
    pub fn request(&self) {
        let waker = {
            let mut state = lock(&self.state);
            state.requested = true;
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Ready once cancellation was requested. It wakes only the task that polled last.
    pub fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.requested {
            return Poll::Ready(());
        }
        match &mut state.waker {
            Some(waker) => waker.clone_from(context.waker()),
            waker => *waker = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

/// CANCELLED. The session reports it for calls to a server.
pub(crate) fn cancelled() -> Error {
    Error::new(ErrorCode::Cancelled, "the call was cancelled")
}

/// Whether a client was closed, for those who must not keep it open.
#[derive(Clone, Default)]
pub(crate) struct ClosedFlag {
    is_closed: Arc<AtomicBool>,
    /// The process that opened the client.
    pub(crate) process: Process,
}

impl ClosedFlag {
    pub(crate) fn set(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// CLOSED after the close, and FORKED in a child process.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.process.check()?;
        if self.is_closed.load(Ordering::Acquire) {
            return Err(client_closed());
        }
        Ok(())
    }
}

/// CLOSED.
pub(crate) fn client_closed() -> Error {
    Error::new(ErrorCode::Closed, "the client is closed")
}
