//! Carries rows from a query's thread to its reader. It is bounded, so that a slow reader slows
//! only its own query, and the query is cancelled when the reader goes.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_wire::Error;

use crate::caller::Caller;
use crate::response::PayloadStream;
use crate::sync::{Condvar, Mutex, MutexGuard, lock};

/// How many bytes a query may be ahead of its reader, about.
pub(crate) const MAX_AHEAD_BYTES: usize = 1 << 20;
/// Work that goes on for this long after it should have ended cannot be interrupted.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// Batches of rows on their way, and whether they are still wanted. Work without rows has one as
/// well, so that it can be cancelled.
#[derive(Debug, Default)]
pub(crate) struct Pipe {
    cancelled: AtomicBool,
    state: Mutex<PipeState>,
    has_room: Condvar,
    /// When the work ends by itself at the latest, if it watches the clock.
    ends: Option<Instant>,
    owner: Owner,
}

/// The caller on whose behalf work is done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) tenant_id: u64,
    /// Principals with the same checksum only share their turns.
    principal_crc: u32,
}

#[derive(Debug, Default)]
struct PipeState {
    batches: VecDeque<Bytes>,
    bytes: usize,
    end: Option<Result<(), Error>>,
    waker: Option<Waker>,
    cancelled_at: Option<Instant>,
}

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendOutcome {
    Sent,
    /// The work was cancelled.
    Cancelled,
    /// The reader did not make room in time.
    TimedOut,
}

impl Pipe {
    /// The pipe of work for a tenant. If `ends` is given, the work watches the clock itself and
    /// ends by then.
    pub(crate) fn new(tenant_id: u64, ends: Option<Instant>) -> Pipe {
        Pipe { ends, owner: Owner { tenant_id, principal_crc: 0 }, ..Pipe::default() }
    }

    /// Like [`Pipe::new`], for work that takes turns with that of the tenant's other principals.
    pub(crate) fn of_caller(caller: &Caller, ends: Option<Instant>) -> Pipe {
        let principal_crc = crc32c::crc32c(caller.principal().as_bytes());
        let owner = Owner { tenant_id: caller.tenant_id(), principal_crc };
        Pipe { ends, owner, ..Pipe::default() }
    }

    pub(super) fn owner(&self) -> Owner {
        self.owner
    }

    /// Whether the work was cancelled or is out of time.
    pub(super) fn has_ended(&self, now: Instant) -> bool {
        self.is_cancelled() || self.ends.is_some_and(|end| end < now)
    }

    /// Whether the work should have ended well before `now`, by its own clock or because it was
    /// cancelled.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        let cancelled_at = lock(&self.state).cancelled_at;
        let end = self.ends.into_iter().chain(cancelled_at).min();
        end.is_some_and(|end| now.saturating_duration_since(end) > OVERDUE_AFTER)
    }

    /// True once the work was cancelled.
    pub(crate) fn cancelled(&self) -> &AtomicBool {
        &self.cancelled
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::SeqCst)
    }

    /// Tells the sender to stop.
    pub(super) fn cancel(&self) {
        // Under the lock, so that a sender has either not looked yet or sleeps already.
        let mut state = lock(&self.state);
        state.cancelled_at.get_or_insert_with(Instant::now);
        self.cancelled.store(true, Ordering::SeqCst);
        drop(state);
        self.has_room.notify_all();
    }

    /// Sends a batch. Sleeps while the reader is far behind, at most until `deadline`.
    pub(crate) fn send(&self, batch: Bytes, deadline: Instant) -> SendOutcome {
        let mut state = lock(&self.state);
        while state.bytes >= MAX_AHEAD_BYTES && !self.is_cancelled() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return SendOutcome::TimedOut;
            }
            let waited = self.has_room.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        if self.is_cancelled() {
            return SendOutcome::Cancelled;
        }
        state.bytes += batch.len();
        state.batches.push_back(batch);
        wake_reader(state);
        SendOutcome::Sent
    }

    /// Ends the rows. Only the first end counts.
    pub(crate) fn finish(&self, end: Result<(), Error>) {
        let mut state = lock(&self.state);
        state.end.get_or_insert(end);
        wake_reader(state);
    }

    fn poll(&self, cx: &mut Context<'_>, max_bytes: usize) -> Poll<Option<Result<Bytes, Error>>> {
        let mut state = lock(&self.state);
        if let Some(batch) = state.batches.front_mut() {
            let chunk = batch.split_to(batch.len().min(max_bytes.max(1)));
            if batch.is_empty() {
                state.batches.pop_front();
            }
            state.bytes -= chunk.len();
            let has_room = state.bytes < MAX_AHEAD_BYTES;
            drop(state);
            if has_room {
                self.has_room.notify_one();
            }
            return Poll::Ready(Some(Ok(chunk)));
        }
        match &mut state.end {
            None => {
                state.waker = Some(cx.waker().clone());
                Poll::Pending
            }
            // Nothing follows an error.
            Some(end) => Poll::Ready(std::mem::replace(end, Ok(())).err().map(Err)),
        }
    }
}

fn wake_reader(mut state: MutexGuard<'_, PipeState>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// The reader's end. Dropping it cancels the work.
#[derive(Debug)]
pub(crate) struct PipeReader(pub(crate) Arc<Pipe>);

impl PayloadStream for PipeReader {
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        self.0.poll(cx, max_bytes)
    }
}

impl Drop for PipeReader {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kimberlite_wire::ErrorCode;

    use super::*;
    use crate::wait::block_on;

    fn next(reader: &mut PipeReader, max_bytes: usize) -> Option<Result<Bytes, Error>> {
        block_on(std::future::poll_fn(|cx| reader.poll_chunk(cx, max_bytes)))
    }

    /// Batches arrive in order, in chunks of the size asked for, and then the error, once.
    #[test]
    fn delivers_what_was_sent() {
        let pipe = Arc::new(Pipe::default());
        let mut reader = PipeReader(pipe.clone());
        let deadline = Instant::now() + Duration::from_secs(10);
        assert_eq!(pipe.send(Bytes::from_static(b"abcde"), deadline), SendOutcome::Sent);
        pipe.finish(Err(Error::new(ErrorCode::QueryExecution, "late")));
        pipe.finish(Ok(()));
        assert_eq!(next(&mut reader, 3), Some(Ok(Bytes::from_static(b"abc"))));
        assert_eq!(next(&mut reader, 0), Some(Ok(Bytes::from_static(b"d"))));
        assert_eq!(next(&mut reader, 9), Some(Ok(Bytes::from_static(b"e"))));
        assert!(next(&mut reader, 9).unwrap().is_err());
        assert_eq!(next(&mut reader, 9), None);
    }

    /// A sender waits for a slow reader until its deadline, and not at all once the reader is gone.
    #[test]
    fn a_slow_reader_slows_the_sender() {
        let pipe = Arc::new(Pipe::default());
        let reader = PipeReader(pipe.clone());
        let big = Bytes::from(vec![0; MAX_AHEAD_BYTES]);
        let soon = || Instant::now() + Duration::from_millis(20);
        assert_eq!(pipe.send(big.clone(), soon()), SendOutcome::Sent);
        assert_eq!(pipe.send(big.clone(), soon()), SendOutcome::TimedOut);
        let sender = {
            let (pipe, big) = (pipe.clone(), big.clone());
            std::thread::spawn(move || pipe.send(big, Instant::now() + Duration::from_secs(60)))
        };
        drop(reader);
        assert_eq!(sender.join().unwrap(), SendOutcome::Cancelled);
    }
}
