//! Keeps reads that wait for the disk from delaying other requests.
//!
//! Cached data is served inline. When a read is not cached, its thread hands all of its connections
//! to another thread, and then waits. That would still delay the other requests of the read's own
//! connection, so once the disk has been slow, reads run in tasks of their own for a while.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle, block_in_place};

/// The most threads of one runtime that wait for the disk at a time.
pub(super) const MAX_WAITING_THREADS: usize = 128;
/// After a wait of this length, reads get their own tasks for [`SLOW_PERIOD`]. Tasks cost a few
/// microseconds and separate writes to the socket, which a cached database should not pay.
const SLOW_WAIT: Duration = Duration::from_micros(200);
const SLOW_PERIOD: Duration = Duration::from_secs(10);

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
static WAITS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Shared by the threads of a runtime. In milliseconds since [`START`]; 0 if the disk is not
    /// slow.
    static SLOW_UNTIL_MS: RefCell<Arc<AtomicU64>> = RefCell::default();
}

/// Returns the function that each thread of one runtime calls when it starts.
pub(super) fn thread_setup() -> impl Fn() + Send + Sync {
    let slow_until_ms = Arc::<AtomicU64>::default();
    move || {
        SLOW_UNTIL_MS.set(slow_until_ms.clone());
        kimberlite_log::set_wait_hook(hand_off);
    }
}

fn hand_off(work: &mut dyn FnMut()) {
    WAITS.fetch_add(1, Ordering::Relaxed);
    let mut timed = || {
        let started = Instant::now();
        work();
        if started.elapsed() >= SLOW_WAIT {
            let until = START.elapsed() + SLOW_PERIOD;
            SLOW_UNTIL_MS.with_borrow(|it| it.store(until.as_millis() as u64, Ordering::Relaxed));
        }
    };
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => block_in_place(timed),
        _ => timed(),
    }
}

/// How often an I/O thread of this process has handed off its connections.
pub(crate) fn wait_count() -> u64 {
    WAITS.load(Ordering::Relaxed)
}

/// Whether reads should run in a [`ReadTask`].
pub(crate) fn is_disk_slow() -> bool {
    SLOW_UNTIL_MS.with_borrow(|shared| {
        let until_ms = shared.load(Ordering::Relaxed);
        if until_ms != 0 && START.elapsed().as_millis() as u64 >= until_ms {
            let _ = shared.compare_exchange(until_ms, 0, Ordering::Relaxed, Ordering::Relaxed);
        }
        until_ms != 0
    })
}

/// A task on the connection's runtime. Dropping it cancels the work.
pub(crate) struct ReadTask<T>(JoinHandle<T>);

impl<T: Send + 'static> ReadTask<T> {
    pub(crate) fn spawn(work: impl Future<Output = T> + Send + 'static) -> ReadTask<T> {
        ReadTask(tokio::spawn(work))
    }
}

impl<T> Future for ReadTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx)
    }
}

impl<T> Drop for ReadTask<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
