//! Waits for observable state, so that tests need not guess how long something takes.

use std::time::{Duration, Instant};

/// How long a test waits for something that must happen. Only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Calls `attempt` until it returns a value; `None` after [`TIMEOUT`].
pub fn poll<T>(mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let waited = start.elapsed();
        let found = attempt();
        if found.is_some() || waited > TIMEOUT {
            return found;
        }
        std::thread::sleep((waited / 4).clamp(Duration::from_millis(1), Duration::from_millis(50)));
    }
}

/// Calls `attempt` until it returns a value. Panics after [`TIMEOUT`], naming `what`.
#[track_caller]
pub fn wait_for<T>(what: &str, attempt: impl FnMut() -> Option<T>) -> T {
    let Some(found) = poll(attempt) else { panic!("timed out after {TIMEOUT:?}: {what}") };
    found
}

/// Waits until `condition` holds. Panics after [`TIMEOUT`], naming `what`.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(()));
}
