//! What work in the background needs, from the host: a task, a clock, and a random number.

use kimberlite_wire::{Error, ErrorCode};

use crate::host::{CLOCK, SPAWN, host};

pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Result<(), Error> {
    let missing = || Error::new(ErrorCode::Internal, "the host cannot run tasks");
    SPAWN.get().map(|spawn| spawn(Box::pin(future))).ok_or_else(missing)
}

pub(crate) fn now_ms() -> u64 {
    (host().now_ms)()
}

pub(crate) fn unix_time_ns() -> u64 {
    CLOCK.get().map_or(0, |unix_time_ms| unix_time_ms().saturating_mul(1_000_000))
}

pub(crate) fn random() -> u64 {
    (host().seed)()
}
