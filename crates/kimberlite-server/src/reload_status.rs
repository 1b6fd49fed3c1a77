//! Remembers which parts of the configuration have failed to reload, until they succeed.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

type Outcomes = BTreeMap<&'static str, (u64, bool)>;

/// For each part, the number of the newest reload that has tried it, and whether that failed.
#[derive(Debug, Default)]
pub(crate) struct ReloadStatus(Mutex<Outcomes>);

impl ReloadStatus {
    /// A slow key command must not replace the outcome of a later reload.
    pub(crate) fn record(&self, number: u64, part: &'static str, has_failed: bool) {
        let mut outcomes = self.lock();
        let known = outcomes.entry(part).or_default();
        if known.0 <= number {
            *known = (number, has_failed);
        }
    }

    pub(crate) fn failing_parts(&self) -> Vec<&'static str> {
        self.lock().iter().filter(|(_, outcome)| outcome.1).map(|(part, _)| *part).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Outcomes> {
        // Nothing can panic while it is held.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
