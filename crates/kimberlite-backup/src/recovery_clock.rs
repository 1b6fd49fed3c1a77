//! The time of the records that a restore or repair adds. The log's time never decreases, so one
//! run on a machine with a wrong clock would otherwise change it permanently.

use std::sync::Arc;

use kimberlite_engine::{Clock, PLAUSIBLE_GAP_NS, SystemClock};
use kimberlite_wire::RemovalRecord;

/// A log that is ahead of its clock advances by nanoseconds, which says nothing about the time.
const MIN_ADVANCE_NS: u64 = 1_000_000;

/// A machine's clock, limited by what the recovered log knows about the time.
#[derive(Debug)]
pub(crate) struct RecoveryClock {
    machine: Arc<dyn Clock>,
    /// A removal that is recorded before its original time may violate a locked policy.
    earliest_ns: u64,
    /// Replaces an implausible clock.
    pub fixed_ns: Option<u64>,
}

impl RecoveryClock {
    /// `log_ns` is the time of the last recovered entry, and `later_ns` that of the newest one that
    /// is left out, or 0. `removals` will be reapplied.
    pub(crate) fn new(
        machine: Option<Arc<dyn Clock>>,
        (log_ns, later_ns): (u64, u64),
        removals: &[RemovalRecord],
    ) -> Arc<RecoveryClock> {
        let machine = machine.unwrap_or_else(|| Arc::new(SystemClock));
        let wall_ns = machine.wall_ns();
        // The recovery may be undoing writes that were made under a wrong clock.
        let limit_ns =
            if wall_ns < log_ns { u64::MAX } else { wall_ns.saturating_add(PLAUSIBLE_GAP_NS) };
        let credible = log_ns.saturating_add(MIN_ADVANCE_NS)..=limit_ns;
        let times = removals.iter().map(|record| record.timestamp_ns);
        let earliest_ns = times.filter(|ns| credible.contains(ns)).max().unwrap_or(0);
        let known_ns = log_ns.max(earliest_ns);
        let is_implausible =
            log_ns > 0 && wall_ns.saturating_sub(known_ns.max(later_ns)) > PLAUSIBLE_GAP_NS;
        Arc::new(RecoveryClock {
            machine,
            earliest_ns,
            fixed_ns: is_implausible.then_some(known_ns),
        })
    }
}

impl Clock for RecoveryClock {
    fn wall_ns(&self) -> u64 {
        self.fixed_ns.unwrap_or_else(|| self.machine.wall_ns().max(self.earliest_ns))
    }

    fn monotonic_ns(&self) -> u64 {
        self.machine.monotonic_ns()
    }
}
