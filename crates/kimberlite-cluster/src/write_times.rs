//! How long a member's disk has recently taken to make entries durable.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

const SAMPLES: usize = 8;
/// This many of the fastest and of the slowest samples are ignored.
const OUTLIERS: usize = 2;
/// The time that a write needs at this rate is not held against the disk.
const MIN_BYTES_PER_US: usize = 10;
/// A disk is slow only if it takes this long, and this many times as long as another one.
const MIN_SLOW: Duration = Duration::from_millis(50);
const MIN_SLOW_RATIO: u32 = 4;

/// The range of a member's recent write times, without outliers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskLatency {
    pub low: Duration,
    pub high: Duration,
}

impl DiskLatency {
    /// Whether most writes take much longer than most of the other's.
    pub(crate) fn is_much_worse_than(self, other: DiskLatency) -> bool {
        self.low >= MIN_SLOW && self.low / MIN_SLOW_RATIO >= other.high
    }
}

/// The end and the duration of the last writes.
#[derive(Debug, Default)]
pub(crate) struct WriteTimes(VecDeque<(Instant, Duration)>);

impl WriteTimes {
    pub(crate) fn record(&mut self, took: Duration, bytes: usize) {
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        let transfer = Duration::from_micros((bytes / MIN_BYTES_PER_US) as u64);
        self.0.push_back((Instant::now(), took.saturating_sub(transfer)));
    }

    /// `None` if there were too few writes, or none within `max_age`.
    pub(crate) fn latency(&self, max_age: Duration) -> Option<DiskLatency> {
        self.0.get(SAMPLES - 1).filter(|(at, _)| at.elapsed() <= max_age)?;
        let mut times: [Duration; SAMPLES] = std::array::from_fn(|at| self.0[at].1);
        times.sort_unstable();
        Some(DiskLatency { low: times[OUTLIERS], high: times[SAMPLES - 1 - OUTLIERS] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn latency(times_ms: [u64; SAMPLES], bytes: usize) -> DiskLatency {
        let mut times = WriteTimes::default();
        for ms in times_ms {
            assert_eq!(times.latency(Duration::MAX), None);
            times.record(Duration::from_millis(ms), bytes);
        }
        times.latency(Duration::MAX).unwrap()
    }

    /// Outliers, large writes and small differences do not make a disk slow.
    #[test]
    fn only_a_lasting_and_large_difference_counts() {
        let (fast, slow) = (latency([1, 2, 900, 1, 1, 3, 1, 1], 100), latency([800; 8], 100));
        assert!(slow.is_much_worse_than(fast));
        assert!(latency([800, 1, 800, 800, 1, 800, 800, 800], 100).is_much_worse_than(fast));
        assert!(!latency([1, 1, 1, 800, 800, 800, 800, 800], 100).is_much_worse_than(fast));
        assert!(!latency([800; 8], 8 << 20).is_much_worse_than(fast));
        assert!(!latency([40; 8], 100).is_much_worse_than(fast));
        assert!(!slow.is_much_worse_than(latency([300; 8], 100)));
        assert!(!slow.is_much_worse_than(latency([1, 1, 1, 1, 1, 800, 800, 800], 100)));
    }
}
