//! Timers for any executor, made for deadlines that rarely pass.
//!
//! Nearly every call ends long before its deadline, so arming and disarming a timer only touch one
//! ordered map. The task behind it is woken only for a deadline earlier than the one it waits for.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use kimberlite_wire::Error;
use tokio::sync::Notify;

use crate::process::PerProcess;
use crate::runtime;
use crate::sync::lock;

/// When a timer fires, and a number that tells timers of the same moment apart.
type TimerKey = (Instant, u64);

#[derive(Default)]
struct TimerTable {
    wakers: BTreeMap<TimerKey, Waker>,
    next_id: u64,
    /// When the task next looks at the table, at the latest.
    armed: Option<Instant>,
    started: bool,
}

static TABLE: PerProcess<Mutex<TimerTable>> = PerProcess::new();
/// A timer was armed that fires before `armed`.
static EARLIER: PerProcess<Notify> = PerProcess::new();

/// A moment that a future can wait for beside something else.
#[derive(Debug)]
pub(crate) struct Timer {
    at: Instant,
    key: Option<TimerKey>,
}

impl Timer {
    /// A timer for a moment. It enters the table when it is first polled.
    pub(crate) const fn at(at: Instant) -> Timer {
        Timer { at, key: None }
    }

    pub(crate) fn after(duration: Duration) -> Timer {
        let now = Instant::now();
        // For a duration beyond the clock's range, a century will do.
        Timer::at(now.checked_add(duration).unwrap_or(now + Duration::from_secs(3_155_760_000)))
    }

    /// Ready once the moment has come. Fails if the runtime cannot be started.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if Instant::now() >= self.at {
            return Poll::Ready(Ok(()));
        }
        let mut table = lock(&TABLE);
        if !table.started {
            let handle = match runtime::handle() {
                Ok(handle) => handle,
                Err(e) => return Poll::Ready(Err(e)),
            };
            table.started = true;
            handle.spawn(run());
        }
        let key = *self.key.get_or_insert_with(|| {
            table.next_id += 1;
            (self.at, table.next_id)
        });
        match table.wakers.get_mut(&key) {
            Some(waker) => waker.clone_from(context.waker()),
            None => {
                table.wakers.insert(key, context.waker().clone());
            }
        }
        if table.armed.is_none_or(|armed| self.at < armed) {
            table.armed = Some(self.at);
            EARLIER.notify_one();
        }
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let waker = lock(&TABLE).wakers.remove(&key);
            // A waker's destructor may run foreign code, so it runs outside the lock.
            drop(waker);
        }
    }
}

/// Sleeps, under any executor.
pub async fn sleep(duration: Duration) -> Result<(), Error> {
    let mut timer = Timer::after(duration);
    std::future::poll_fn(|context| timer.poll(context)).await
}

async fn run() {
    loop {
        let now = Instant::now();
        let (due, next) = {
            let mut table = lock(&TABLE);
            let later = table.wakers.split_off(&(now, u64::MAX));
            let due = std::mem::replace(&mut table.wakers, later);
            table.armed = table.wakers.first_key_value().map(|(key, _)| key.0);
            (due, table.armed)
        };
        due.into_values().for_each(Waker::wake);
        match next {
            Some(at) => {
                let _ = tokio::time::timeout_at(at.into(), EARLIER.notified()).await;
            }
            None => EARLIER.notified().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block_on;

    /// Timers fire in the order of their moments, not in the order in which they were armed.
    #[test]
    fn fires_an_earlier_timer_first() {
        let started = Instant::now();
        let mut late = Timer::after(Duration::from_secs(3_600));
        assert!(late.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        // After the first sleep, the task has seen the late timer and waits for it.
        for _ in 0..2 {
            assert!(block_on(sleep(Duration::from_millis(25))).is_ok());
        }
        assert!(started.elapsed() >= Duration::from_millis(50));
        assert!(late.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}
