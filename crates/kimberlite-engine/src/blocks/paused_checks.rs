//! Keeps the check of the index between the parts in which a member verifies a stream for another.
//!
//! The check reads each run of a large stream once, which only pays if it lasts for many parts. A
//! part that finds no check starts a new one, with the same result.

use kimberlite_log::ListingCheck;

use crate::sync::{Mutex, lock};

/// A check takes a few MiB at most. Nothing else removes that of an abandoned verification.
const MAX_CHECKS: usize = 8;

/// Where a verification continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NextPart {
    pub(crate) stream_id: u64,
    pub(crate) position: u64,
    pub(crate) offset: u64,
}

/// The oldest check comes first.
#[derive(Debug, Default)]
pub(crate) struct PausedChecks(Mutex<Vec<(NextPart, ListingCheck)>>);

impl PausedChecks {
    /// The check must have been flushed.
    pub(crate) fn pause(&self, part: NextPart, check: ListingCheck) {
        let mut checks = lock(&self.0);
        checks.retain(|(other, _)| *other != part);
        if checks.len() == MAX_CHECKS {
            checks.remove(0);
        }
        checks.push((part, check));
    }

    pub(crate) fn resume(&self, part: NextPart) -> Option<ListingCheck> {
        let mut checks = lock(&self.0);
        let at = checks.iter().position(|(other, _)| *other == part)?;
        Some(checks.remove(at).1)
    }
}
