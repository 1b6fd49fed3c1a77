//! What work in the background needs: a task of its own, a clock, and a number that no other has.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::{Instant, UNIX_EPOCH};

use kimberlite_wire::Error;

/// Runs a future to its end on the threads that all clients share.
pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Result<(), Error> {
    crate::runtime::handle().map(|runtime| drop(runtime.spawn(future)))
}

/// Monotonic milliseconds.
pub(crate) fn now_ms() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as u64
}

/// The time of day; 0 if the clock is set before the Unix epoch.
pub(crate) fn unix_time_ns() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_nanos() as u64)
}

/// A number that differs from call to call and from process to process.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one((Instant::now(), std::process::id()))
}
