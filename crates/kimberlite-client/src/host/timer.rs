//! Timers on the host's clock.

use std::collections::{BTreeSet, HashMap};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kimberlite_wire::Error;

use crate::host::host;

/// When a timer fires, and a number that tells timers of the same moment apart.
type TimerKey = (u64, u64);

/// The session already links this kind of set, whereas an ordered map would enlarge the module.
#[derive(Default)]
struct TimerTable {
    last_id: u64,
    order: BTreeSet<TimerKey>,
    wakers: HashMap<u64, Waker>,
}

impl TimerTable {
    fn remove(&mut self, key: TimerKey) -> Option<Waker> {
        self.order.remove(&key);
        self.wakers.remove(&key.1)
    }
}

static TABLE: LazyLock<Mutex<TimerTable>> = LazyLock::new(Mutex::default);

fn table() -> MutexGuard<'static, TimerTable> {
    TABLE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A moment that a future can wait for beside something else.
#[derive(Debug)]
pub(crate) struct Timer {
    at_ms: u64,
    key: Option<TimerKey>,
}

impl Timer {
    pub(crate) fn after(duration: Duration) -> Timer {
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Timer { at_ms: (host().now_ms)().saturating_add(duration_ms), key: None }
    }

    /// Ready once the moment has come.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if (host().now_ms)() >= self.at_ms {
            return Poll::Ready(Ok(()));
        }
        let mut table = table();
        let key = *self.key.get_or_insert_with(|| {
            table.last_id += 1;
            (self.at_ms, table.last_id)
        });
        table.order.insert(key);
        table.wakers.insert(key.1, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let waker = table().remove(key);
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

/// Fires the timers whose moment has come.
pub(crate) fn fire(now_ms: u64) {
    let (mut table, mut due) = (table(), Vec::new());
    while let Some(&key) = table.order.first().filter(|key| key.0 <= now_ms) {
        due.extend(table.remove(key));
    }
    drop(table);
    due.into_iter().for_each(Waker::wake);
}

/// When the next timer fires.
pub(crate) fn next_ms() -> Option<u64> {
    table().order.first().map(|key| key.0)
}
