//! A clock that an experiment moves, so that years pass in minutes.

use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::Clock;

#[derive(Debug)]
pub struct SimulatedClock {
    now_ns: AtomicU64,
}

impl SimulatedClock {
    pub fn new(start_ns: u64) -> SimulatedClock {
        SimulatedClock { now_ns: start_ns.into() }
    }

    /// Moves the clock to a time, unless it has passed it.
    pub fn advance_to(&self, time_ns: u64) {
        self.now_ns.fetch_max(time_ns, Ordering::SeqCst);
    }

    pub fn advance_by(&self, duration_ns: u64) {
        self.now_ns.fetch_add(duration_ns, Ordering::SeqCst);
    }
}

impl Clock for SimulatedClock {
    fn wall_ns(&self) -> u64 {
        self.now_ns.load(Ordering::SeqCst)
    }

    fn monotonic_ns(&self) -> u64 {
        self.wall_ns()
    }
}
