//! The long gaps between consecutive entries, each of which is either idleness or a wrong clock.
//!
//! Gaps depend only on the entries' times. Checkpoints omit them, so it does not matter which
//! release wrote one, or whether the database had policies then.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use crate::clock::{ClockReading, ORDINARY_GAP_NS};

/// All lists of gaps are in ascending order.
#[derive(Debug, Default)]
pub(crate) struct TimeGaps {
    /// The log's time at the checkpoint from which the state was loaded.
    pub(super) checkpoint_ns: u64,
    /// The gaps up to that time, once they have been needed.
    pub(super) earlier: Arc<OnceLock<Vec<Range<u64>>>>,
    pub(super) later: Vec<Range<u64>>,
    /// The clock at each tenant's last confirmation.
    pub(super) confirmed_ns: BTreeMap<u64, u64>,
}

impl TimeGaps {
    /// The gaps between a tenant's last confirmation and the clock, including the one that the next
    /// entry would leave. Correcting the clock removes a gap; repeating the mistake restores it.
    pub(super) fn unconfirmed(
        &self,
        tenant_id: u64,
        created_ns: u64,
        clock: &ClockReading,
    ) -> Vec<Range<u64>> {
        let from_ns = self.confirmed_ns.get(&tenant_id).copied().unwrap_or(0).max(created_ns);
        // What could not be searched counts as one gap.
        let unknown = 0..self.checkpoint_ns;
        let earlier = self.earlier.get().map_or(std::slice::from_ref(&unknown), Vec::as_slice);
        // The log may have advanced since the clock was read.
        let next = self.later.last().map_or(0, |gap| gap.end).max(clock.log_ns)..clock.wall_ns;
        let all = earlier.iter().chain(&self.later).chain([&next]);
        all.map(|gap| gap.start.max(from_ns)..gap.end.min(clock.wall_ns))
            .filter(|gap| length_ns(gap) > ORDINARY_GAP_NS)
            .collect()
    }
}

pub(super) fn length_ns(gap: &Range<u64>) -> u64 {
    gap.end.saturating_sub(gap.start)
}
