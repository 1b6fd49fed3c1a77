//! The `[removal]` section.

use std::time::Duration;

use kimberlite_engine::RemovalSettings;
use serde::{Deserialize, Serialize};

use super::problems::Problems;

const MAX_WITHIN_HOURS: u64 = 30 * 24;
const MIN_BYTES_PER_SECOND: u64 = 100_000;

/// Erasure, expiry and the compaction that follows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RemovalConfig {
    /// Whether events can be erased and can expire.
    pub enabled: bool,
    /// How soon removed events should leave the files. Compaction starts after half this time.
    pub within_hours: u64,
    /// The maximum rate of compaction, and that of compression.
    pub bytes_per_second: u64,
}

impl Default for RemovalConfig {
    fn default() -> RemovalConfig {
        let RemovalSettings { enabled, within, bytes_per_second, .. } = RemovalSettings::default();
        RemovalConfig { enabled, within_hours: within.as_secs() / 3_600, bytes_per_second }
    }
}

impl RemovalConfig {
    pub(super) fn find_problems(&self, problems: &mut Problems) {
        let RemovalConfig { within_hours: hours, bytes_per_second: rate, .. } = *self;
        if !(1..=MAX_WITHIN_HOURS).contains(&hours) {
            problems.add(format!(
                "removal.within_hours is {hours}; it must be from 1 to {MAX_WITHIN_HOURS}"
            ));
        }
        if rate < MIN_BYTES_PER_SECOND {
            problems.add(format!(
                "removal.bytes_per_second is {rate}; it must be at least {MIN_BYTES_PER_SECOND}"
            ));
        }
    }

    pub(crate) fn settings(&self) -> RemovalSettings {
        RemovalSettings {
            enabled: self.enabled,
            within: Duration::from_secs(self.within_hours.saturating_mul(3_600)),
            bytes_per_second: self.bytes_per_second,
            compacts_in_call: false,
        }
    }
}
