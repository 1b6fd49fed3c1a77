//! The state of the work on parity files, which [`super::parity_files`] advances.

use std::collections::BTreeSet;

use crate::format::file_names;

/// Its lock is held while a parity file is written or used, and while a complete segment changes.
/// It is taken after all other locks of the index.
#[derive(Debug, Default)]
pub(crate) struct ParityState {
    /// The complete segments that wait for a parity file.
    pub(super) pending: BTreeSet<u64>,
    /// Counts the changes of complete segments.
    pub(super) changes: u64,
}

impl ParityState {
    /// `listed` are the files of a log with this many indexed segments.
    pub(super) fn new(listed: &[String], indexed: u64) -> ParityState {
        let mut pending = BTreeSet::from_iter(1..=indexed);
        for segment in listed.iter().filter_map(|name| file_names::parity_number(name)) {
            pending.remove(&segment);
        }
        ParityState { pending, changes: 0 }
    }
}
