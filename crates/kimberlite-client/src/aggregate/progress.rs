//! The numbers that an SDK keeps between the steps of a command.

use kimberlite_wire::constant::{
    AGGREGATE_COMMITTED, AGGREGATE_MAX_ATTEMPTS, AGGREGATE_MODIFIED, AGGREGATE_SKIP_REMOVED,
};
use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use crate::types::Appended;

/// The longest pause after the first conflict, the second and so on; the last value repeats. The
/// actual pause is uniformly random, so that competing commands stop colliding.
const BACKOFF_MS: [u64; 6] = [0, 2, 4, 8, 16, 32];

/// How far a command has come. The five fields from `resume_offset` on are those of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// A combination of the `AGGREGATE_*` flags.
    pub flags: u32,
    /// How often the command may decide; 0 for the default.
    pub max_attempts: u64,
    /// The number of appends that have conflicted.
    pub conflicts: u64,
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// The position up to which the state reflects removals.
    pub position: u64,
    /// The number of events that the state reflects, including ignored ones.
    pub event_count: u64,
    /// The offset of the last of those events, or 0.
    pub last_offset: u64,
    /// The commit time of that event, which identifies it after a restore.
    pub last_timestamp_ns: u64,
    /// The position of the command's events, even of a repeated one. Without any, that of its read.
    pub commit_position: u64,
}

/// Bindings pass the fields as numbers, in their order.
impl From<[u64; 9]> for Progress {
    fn from(numbers: [u64; 9]) -> Progress {
        Progress {
            flags: numbers[0] as u32,
            max_attempts: numbers[1],
            conflicts: numbers[2],
            resume_offset: numbers[3],
            position: numbers[4],
            event_count: numbers[5],
            last_offset: numbers[6],
            last_timestamp_ns: numbers[7],
            commit_position: numbers[8],
        }
    }
}

impl From<Progress> for [u64; 9] {
    fn from(progress: Progress) -> [u64; 9] {
        let Progress { flags, max_attempts, conflicts, resume_offset, position, .. } = progress;
        let Progress { event_count, last_offset, last_timestamp_ns: time, .. } = progress;
        let (flags, commit) = (flags.into(), progress.commit_position);
        [
            flags,
            max_attempts,
            conflicts,
            resume_offset,
            position,
            event_count,
            last_offset,
            time,
            commit,
        ]
    }
}

impl Progress {
    pub(super) fn has(self, flag: u32) -> bool {
        self.flags & flag != 0
    }

    /// Returns the progress of the same command before its first read.
    pub(super) fn restarted(self) -> Progress {
        let Progress { flags, max_attempts, conflicts, .. } = self;
        let flags = flags & AGGREGATE_SKIP_REMOVED;
        Progress { flags, max_attempts, conflicts, ..Progress::default() }
    }

    /// The offset after the state's last event, or 0 without any.
    pub(super) fn end_offset(self) -> u64 {
        if self.event_count == 0 { 0 } else { self.last_offset.saturating_add(1) }
    }

    /// Identifies the state; 0 without events. Offsets repeat after a restore, and commit times may
    /// differ by only nanoseconds, so it has both. In microseconds, it fits a JavaScript number.
    pub fn version(self) -> u64 {
        self.end_offset().saturating_add(self.last_timestamp_ns / 1_000)
    }

    /// Includes the events that a command has appended.
    pub(super) fn add(&mut self, appended: Appended) {
        self.flags |= AGGREGATE_COMMITTED;
        self.commit_position = appended.position;
        if appended.count > 0 {
            self.resume_offset = appended.first_offset.saturating_add(appended.count.into());
            self.event_count = self.event_count.saturating_add(appended.count.into());
            self.last_offset = self.resume_offset - 1;
            self.last_timestamp_ns = appended.timestamp_ns;
        }
    }

    /// Counts a failed write, and returns the progress from which the command decides again. Any
    /// error other than a conflict ends the command, because its events may have committed.
    pub(super) fn after_conflict(mut self, error: &Error) -> Option<Progress> {
        self.conflicts = self.conflicts.saturating_add(1);
        let max_attempts = match self.max_attempts {
            0 => AGGREGATE_MAX_ATTEMPTS.into(),
            given => given,
        };
        let is_conflict = matches!(error.code, ErrorCode::OffsetMismatch | ErrorCode::Removed)
            || (error.code == ErrorCode::EventIdConflict
                && error.reason() != ErrorReason::ErasedEventId);
        // After REMOVED, the state may include erased events.
        let is_invalid = error.code == ErrorCode::Removed || self.has(AGGREGATE_MODIFIED);
        (is_conflict && self.conflicts < max_attempts)
            .then(|| if is_invalid { self.restarted() } else { self })
    }

    /// The longest pause before the next attempt, if the current one conflicts.
    pub(super) fn longest_pause_ms(self) -> u64 {
        BACKOFF_MS[self.conflicts.min(BACKOFF_MS.len() as u64 - 1) as usize]
    }
}

#[cfg(test)]
mod tests {
    /// The first retry is immediate, and later pauses vary up to a limit that grows.
    #[test]
    fn pauses_are_random_and_bounded() {
        for (conflicts, longest_ms) in [(0, 0), (1, 2), (4, 16), (u64::MAX, 32)] {
            let progress = super::Progress { conflicts, ..Default::default() };
            let pause = || crate::aggregate::calls::random_pause(progress.longest_pause_ms());
            let pauses = Vec::from_iter((0..2_000).map(|_| pause().as_millis()));
            assert_eq!((pauses.iter().min(), pauses.iter().max()), (Some(&0), Some(&longest_ms)));
        }
    }
}
