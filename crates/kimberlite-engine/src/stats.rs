//! What an open database counts about itself, for monitoring.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The state of one worker group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkerGroupStats {
    /// The group's tenant.
    pub tenant_id: u64,
    /// The group's name.
    pub name: String,
    /// The number of workers with an unexpired lease. Only the leader knows it.
    pub workers: usize,
    /// The number of parked events.
    pub parked_events: usize,
}

/// A tenant's storage quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuotaStats {
    /// The tenant.
    pub tenant_id: u64,
    /// The stored size of its retained events.
    pub used_bytes: u64,
    /// Its quota.
    pub quota_bytes: u64,
}

/// Upper bounds of the buckets for durations, in microseconds.
const DURATION_BOUNDS_US: &[u64] = &[
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];
/// Upper bounds of the buckets for counts.
const COUNT_BOUNDS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 4_096];

/// Counts how values are distributed. Any number of threads may add values at once.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [u64],
    /// One for each bound, and one for values above the last.
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

impl Histogram {
    /// An empty histogram of durations, in microseconds.
    pub fn of_durations() -> Histogram {
        Histogram::new(DURATION_BOUNDS_US)
    }

    /// An empty histogram of counts.
    pub fn of_counts() -> Histogram {
        Histogram::new(COUNT_BOUNDS)
    }

    fn new(bounds: &'static [u64]) -> Histogram {
        let buckets = (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect();
        Histogram { bounds, buckets, sum: AtomicU64::new(0) }
    }

    /// Adds a value.
    pub fn observe(&self, value: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Adds a duration.
    pub fn observe_duration(&self, duration: Duration) {
        self.observe(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX));
    }

    /// For each bound, the number of values up to it; then the number of all values. Values that
    /// are added meanwhile may or may not be included.
    pub fn cumulative(&self) -> (Vec<(u64, u64)>, u64) {
        let mut total = 0;
        let mut at_most = Vec::with_capacity(self.bounds.len());
        for (bucket, bound) in self.buckets.iter().zip(self.bounds) {
            total += bucket.load(Ordering::Relaxed);
            at_most.push((*bound, total));
        }
        let beyond = self.buckets.last().map_or(0, |bucket| bucket.load(Ordering::Relaxed));
        (at_most, total + beyond)
    }

    /// The sum of the values.
    pub fn sum(&self) -> u64 {
        self.sum.load(Ordering::Relaxed)
    }
}

/// What the commit thread counts.
#[derive(Debug)]
pub struct CommitStats {
    /// Groups that became durable.
    pub groups: AtomicU64,
    /// Appends that were acknowledged; a repeat of an earlier one counts again.
    pub appends: AtomicU64,
    /// Their events.
    pub events: AtomicU64,
    /// Bytes of blocks that became durable.
    pub block_bytes: AtomicU64,
    /// Audit records that became durable.
    pub audit_records: AtomicU64,
    /// How many operations a group held.
    pub group_requests: Histogram,
    /// How long a group took to write and sync, in microseconds.
    pub commit: Histogram,
    /// How long the sync (fdatasync) of a group took, in microseconds.
    pub sync: Histogram,
    /// The number of the segment that holds the newest entry.
    pub segment: AtomicU64,
    /// Whether the log refuses writes until the database is opened again.
    pub failed: AtomicBool,
    /// Whether closing has got so far that the end of the log is proven. What follows only makes
    /// the next start faster.
    pub proven: AtomicBool,
}

impl CommitStats {
    pub(crate) fn new() -> CommitStats {
        CommitStats {
            groups: AtomicU64::new(0),
            appends: AtomicU64::new(0),
            events: AtomicU64::new(0),
            block_bytes: AtomicU64::new(0),
            audit_records: AtomicU64::new(0),
            group_requests: Histogram::of_counts(),
            commit: Histogram::of_durations(),
            sync: Histogram::of_durations(),
            segment: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            proven: AtomicBool::new(false),
        }
    }
}

/// What runs and waits in an open database at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Queries, verifications and the database's own searches that run.
    pub queries_running: usize,
    /// The same kinds of work that wait for a thread.
    pub queries_waiting: usize,
    /// Work that has made room for other work: it is slow, waits for its reader, or runs past its
    /// time.
    pub queries_aside: usize,
    /// Memory that queries have taken from the shared limit, in bytes.
    pub query_bytes: u64,
    /// Bytes of requests that wait to be committed.
    pub queued_bytes: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value falls into the first bucket whose bound is not below it, or into the last one.
    #[test]
    fn values_fall_into_their_buckets() {
        let histogram = Histogram::of_counts();
        for value in [0, 1, 2, 3, 4_096, 4_097] {
            histogram.observe(value);
        }
        let (at_most, count) = histogram.cumulative();
        assert_eq!(at_most[..3], [(1, 2), (2, 3), (4, 4)]);
        assert_eq!(at_most.last(), Some(&(4_096, 5)));
        assert_eq!((count, histogram.sum()), (6, 8_199));
        let durations = Histogram::of_durations();
        durations.observe_duration(Duration::from_micros(51));
        assert_eq!(durations.cumulative().0[..2], [(50, 0), (100, 1)]);
    }
}
