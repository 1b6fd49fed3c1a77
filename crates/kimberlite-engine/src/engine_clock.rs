//! The engine's methods for its clock, and for the work that depends on it.

use std::time::Duration;

use kimberlite_wire::Error;

use crate::audit::AdminAct;
use crate::clock::{ClockTrust, ORDINARY_GAP_NS};
use crate::engine::Engine;
use crate::removal_job;

/// What an operator monitors about the clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockStats {
    /// How far the log's time is ahead of the clock; zero if it is not.
    pub log_ahead: Duration,
    /// Whether writes fail until the clock is corrected or confirmed.
    pub has_jumped: bool,
    /// Whether the log and the monotonic clock show that the clock is not ahead.
    pub is_proven: bool,
    /// Describes a jump, or a log that is over a minute ahead, with the remedy.
    pub warning: Option<String>,
}

impl Engine {
    /// Treats a clock that is over 360 days ahead of the log as a jump, which needs
    /// [`Engine::confirm_clock`]. Call it before the first write. A shorter gap of over 7.5 days is
    /// recorded in every audit trail.
    pub fn require_plausible_clock(&self) {
        self.removals().clock.require_plausible_gap();
        let clock = self.removals().read_clock();
        let gap_ns = clock.wall_ns.saturating_sub(clock.log_ns);
        if clock.trust == ClockTrust::Unproven && gap_ns > ORDINARY_GAP_NS {
            let ahead_s = Duration::from_nanos(gap_ns).as_secs();
            tracing::warn!(ahead_s, "the clock is far ahead of the log; the next write adopts it");
            for tenant_id in self.tenant_ids() {
                drop(self.record_act(tenant_id, None, "", &AdminAct::ClockGapAccepted(ahead_s)));
            }
        }
    }

    /// Makes a member treat a clock that is over 360 days ahead of the log as a jump. Call it once
    /// the member leads or has caught up; until then, its log may end years ago.
    #[doc(hidden)]
    pub fn note_caught_up(&self) {
        self.removals().clock.require_plausible_gap();
    }

    /// Compares the clock with the log, for monitoring.
    pub fn clock_stats(&self) -> ClockStats {
        let clock = self.removals().read_clock();
        ClockStats {
            log_ahead: Duration::from_nanos(clock.log_ns.saturating_sub(clock.wall_ns)),
            has_jumped: clock.check().is_err(),
            is_proven: clock.trust == ClockTrust::Proven,
            warning: clock.warning(),
        }
    }

    /// Expires the events that are due by the log's time, if the previous process did not close the
    /// database. Short-lived programs call it after enabling removal. It blocks.
    pub fn resume_maintenance(&self) -> Result<(), Error> {
        removal_job::resume_maintenance(self.removals())
    }

    /// Expires and compacts the events that are due, if any client has read or written events.
    /// Short-lived programs call it before closing. It blocks.
    pub fn finish_maintenance(&self) -> Result<(), Error> {
        removal_job::finish_maintenance(self.removals())
    }
}
