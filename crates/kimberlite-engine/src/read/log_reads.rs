//! The state that all reads of the log share.

use std::sync::Arc;

use kimberlite_log::{CommittedEntries, LogEntry, LogReader, Redactor, SegmentDamage};
use kimberlite_wire::Error;

use crate::clock::Clock;
use crate::sync::{Mutex, lock};

/// How far a backup has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupProgress {
    /// It has the entries up to this position.
    pub position: u64,
    /// It has everything from before this time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
}

/// Access to the log's entries, and what is known about its end and its backups.
#[derive(Debug)]
pub(crate) struct LogReads {
    pub(super) log_id: [u8; 16],
    pub(crate) entries: CommittedEntries,
    pub(super) redactor: Redactor,
    /// The damage before which a read-only log ends.
    early_end: Option<SegmentDamage>,
    clock: Arc<dyn Clock>,
    progress: Mutex<Option<BackupProgress>>,
}

impl LogReads {
    pub(crate) fn new(log_id: [u8; 16], log: LogReader, clock: Arc<dyn Clock>) -> LogReads {
        let early_end = log.early_end().cloned();
        let (entries, redactor) = (log.clone().into(), log.into());
        LogReads { log_id, entries, redactor, early_end, clock, progress: Mutex::default() }
    }

    /// CORRUPTION if the log ends at this position only because damage follows.
    pub(crate) fn check_end(&self, position: u64) -> Result<(), Error> {
        self.early_end.as_ref().map_or(Ok(()), |damage| Err(damage.as_early_end(position)))
    }

    /// The most recent state that any backup has reported.
    pub(crate) fn progress(&self) -> Option<BackupProgress> {
        *lock(&self.progress)
    }

    /// Notes that a backup has everything before `from_index`. It lacks nothing older than the
    /// first entry that it gets now.
    pub(super) fn note_progress(&self, from_index: u64, first: Option<&LogEntry>) {
        let timestamp_ns = first.map_or_else(|| self.clock.wall_ns(), |e| e.draft.timestamp_ns);
        let mut progress = lock(&self.progress);
        if progress.is_none_or(|known| known.position < from_index) {
            *progress = Some(BackupProgress { position: from_index - 1, timestamp_ns });
        }
    }
}
