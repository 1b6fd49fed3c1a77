//! The kinds of background jobs, and what they report.

use std::time::Duration;

use kimberlite_wire::Error;

/// Longer pauses are shortened, so that adding them to a time cannot overflow.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(365 * 86_400);

/// A kind of background job, in descending order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum JobKind {
    /// Fills the next segment with zeroes, and writes footers and checkpoints.
    Preparation,
    /// Expires events, and makes compaction due.
    Expiry,
    /// Deletes removed events from the files.
    Compaction,
    /// Converts files to the current key.
    Reencryption,
    /// Compresses cold segments.
    Compression,
    /// Looks for latent damage.
    Scrub,
}

/// Jobs that take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Writer,
    Commits,
    Disk,
}

impl JobKind {
    /// Every kind, in descending order of priority.
    pub const ALL: &[JobKind] = &[
        JobKind::Preparation,
        JobKind::Expiry,
        JobKind::Compaction,
        JobKind::Reencryption,
        JobKind::Compression,
        JobKind::Scrub,
    ];

    /// Its name in logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            JobKind::Preparation => "preparation",
            JobKind::Expiry => "expiry",
            JobKind::Compaction => "compaction",
            JobKind::Reencryption => "reencryption",
            JobKind::Compression => "compression",
            JobKind::Scrub => "scrub",
        }
    }

    pub(super) const fn lane(self) -> Lane {
        match self {
            JobKind::Preparation => Lane::Writer,
            JobKind::Expiry => Lane::Commits,
            _ => Lane::Disk,
        }
    }

    /// The least pause after a step that has processed data and has taken this long. The scrub never
    /// finishes, so it gets at most 2 % of the time.
    pub(crate) fn pause_after(self, elapsed: Duration) -> Duration {
        if self == JobKind::Scrub { cost_of(elapsed) * 49 } else { Duration::ZERO }
    }
}

impl Lane {
    pub(super) const fn thread_name(self) -> &'static str {
        match self {
            Lane::Writer => "kimberlite-prepare",
            Lane::Commits => "kimberlite-expire",
            Lane::Disk => "kimberlite-maintain",
        }
    }
}

/// The time that a step is charged. One that took longer was stalled or suspended, which says
/// nothing about its cost.
pub(crate) fn cost_of(elapsed: Duration) -> Duration {
    elapsed.min(Duration::from_secs(2))
}

/// The outcome of a job's step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobStep {
    pub(crate) bytes: u64,
    pub(crate) pending_bytes: u64,
    /// The least time between the start of this step and that of the next; `None` if the job has
    /// nothing to do until it is woken.
    pub(crate) interval: Option<Duration>,
    pub(crate) obstacle: Option<Error>,
}

impl JobStep {
    /// The job has nothing to do until it is woken.
    pub const IDLE: JobStep =
        JobStep { bytes: 0, pending_bytes: 0, interval: None, obstacle: None };

    /// The next step is due this long after the start of this one.
    pub fn again_after(interval: Duration) -> JobStep {
        JobStep { interval: Some(interval.min(MAX_PAUSE)), ..JobStep::IDLE }
    }

    /// The job has processed these bytes, and continues at no more than this rate.
    pub(crate) fn processed(bytes: u64, bytes_per_second: u64) -> JobStep {
        let interval = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
        JobStep { bytes, ..JobStep::again_after(interval) }
    }

    pub(crate) fn with_pending(self, pending_bytes: u64) -> JobStep {
        JobStep { pending_bytes, ..self }
    }

    /// Reports an earlier failure that the job has not overcome yet.
    #[must_use]
    pub fn with_obstacle(self, obstacle: Option<Error>) -> JobStep {
        JobStep { obstacle, ..self }
    }
}

/// What the jobs of one kind have done since the directory was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobStatus {
    /// The kind.
    pub kind: JobKind,
    /// The bytes that they have processed.
    pub bytes: u64,
    /// The time that their steps took.
    pub busy: Duration,
    /// The bytes that they know they still have to process.
    pub pending_bytes: u64,
    /// The last failure, until the job has overcome it.
    pub failure: Option<Error>,
}
