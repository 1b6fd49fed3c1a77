//! The clock that gives entries of the log their timestamps.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat};
use kimberlite_wire::{Error, ErrorCode};

use crate::sync::{Mutex, lock};

/// The source of an engine's time; tests use their own.
pub trait Clock: Send + Sync + Debug {
    /// Nanoseconds since the Unix epoch by the wall clock, which may jump.
    fn wall_ns(&self) -> u64;

    /// Nanoseconds since some fixed moment, which never jump. They include the time that the
    /// machine was asleep if the system can tell.
    fn monotonic_ns(&self) -> u64;
}

/// The clocks of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall_ns(&self) -> u64 {
        // A clock before 1970 counts as 1970; one beyond 2554 stays at its end.
        let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
    }

    #[cfg(unix)]
    fn monotonic_ns(&self) -> u64 {
        use rustix::time::{ClockId, clock_gettime};
        // On Linux the plain monotonic clock stops while the machine sleeps, so that waking up
        // would look like a jump of the wall clock. That of macOS goes on.
        #[cfg(any(target_os = "linux", target_os = "android"))]
        let id = ClockId::Boottime;
        #[cfg(not(any(target_os = "linux", target_os = "android")))]
        let id = ClockId::Monotonic;
        let now = clock_gettime(id);
        (now.tv_sec as u64).saturating_mul(1_000_000_000).saturating_add(now.tv_nsec as u64)
    }

    /// `Instant` is the performance counter of Windows, which goes on while the machine sleeps.
    #[cfg(windows)]
    fn monotonic_ns(&self) -> u64 {
        use std::sync::OnceLock;
        use std::time::Instant;
        static START: OnceLock<Instant> = OnceLock::new();
        let elapsed = START.get_or_init(Instant::now).elapsed();
        u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
    }
}

/// How far the wall clock may get ahead of the monotonic one between two commits.
const MAX_JUMP_NS: u64 = 3_600 * 1_000_000_000;

/// The time of commits: that of the wall clock, but never behind the log. After a jump ahead it
/// gives none, because the log could never go back.
#[derive(Debug)]
pub(crate) struct CommitClock {
    clock: Arc<dyn Clock>,
    last: Mutex<ClockReading>,
}

/// The times of both clocks when they were last accepted.
#[derive(Debug)]
struct ClockReading {
    wall_ns: u64,
    monotonic_ns: u64,
}

impl ClockReading {
    /// By how many seconds the wall clock has jumped ahead since, if that is too far.
    fn jump_s(&self, wall_ns: u64, monotonic_ns: u64) -> Option<u64> {
        let passed_ns = monotonic_ns.saturating_sub(self.monotonic_ns);
        let ahead_ns = wall_ns.saturating_sub(self.wall_ns.saturating_add(passed_ns));
        (ahead_ns > MAX_JUMP_NS).then_some(ahead_ns / 1_000_000_000)
    }
}

impl CommitClock {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> CommitClock {
        let last = ClockReading { wall_ns: clock.wall_ns(), monotonic_ns: clock.monotonic_ns() };
        CommitClock { clock, last: Mutex::new(last) }
    }

    /// The time for an entry after one with the time `last_ns`. INTERNAL after the wall clock has
    /// jumped ahead, until it is back or [`CommitClock::confirm`] accepts it.
    pub(crate) fn commit_ns(&self, last_ns: u64) -> Result<u64, Error> {
        let (wall_ns, monotonic_ns) = (self.clock.wall_ns(), self.clock.monotonic_ns());
        let mut last = lock(&self.last);
        if let Some(ahead_s) = last.jump_s(wall_ns, monotonic_ns) {
            let detail = format!(
                "the system clock jumped {ahead_s} s ahead while the database was open; nothing is \
                 written until the clock is set right or an operator confirms it"
            );
            return Err(Error::new(ErrorCode::Internal, detail));
        }
        *last = ClockReading { wall_ns, monotonic_ns };
        Ok(wall_ns.max(last_ns))
    }

    /// The newest time that a query may ask for, given the time of the last entry.
    pub(crate) fn now_ns(&self, last_ns: u64) -> u64 {
        self.clock.wall_ns().max(last_ns)
    }

    /// Accepts the wall clock as it is. Returns the seconds of the jump that needed this, if any.
    pub(crate) fn confirm(&self) -> Option<u64> {
        let (wall_ns, monotonic_ns) = (self.clock.wall_ns(), self.clock.monotonic_ns());
        let now = ClockReading { wall_ns, monotonic_ns };
        std::mem::replace(&mut *lock(&self.last), now).jump_s(wall_ns, monotonic_ns)
    }
}

/// A time in UTC, such as `2026-12-21T09:30:00Z`, with as many digits of the second as it needs.
pub(crate) fn format_utc(timestamp_ns: u64) -> String {
    let time = DateTime::UNIX_EPOCH + Duration::from_nanos(timestamp_ns);
    time.to_rfc3339_opts(SecondsFormat::AutoSi, true)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[derive(Debug, Default)]
    struct TestClock {
        wall_s: AtomicU64,
        monotonic_s: AtomicU64,
    }

    impl Clock for TestClock {
        fn wall_ns(&self) -> u64 {
            self.wall_s.load(Ordering::SeqCst) * 1_000_000_000
        }

        fn monotonic_ns(&self) -> u64 {
            self.monotonic_s.load(Ordering::SeqCst) * 1_000_000_000
        }
    }

    fn set(clocks: &TestClock, wall_s: u64, monotonic_s: u64) {
        clocks.wall_s.store(wall_s, Ordering::SeqCst);
        clocks.monotonic_s.store(monotonic_s, Ordering::SeqCst);
    }

    const S: u64 = 1_000_000_000;

    /// Times are formatted in UTC with no more digits than they need, leap days included.
    #[test]
    fn times_are_formatted_in_utc() {
        for (timestamp_ns, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400 * S, "2000-02-29T00:00:00Z"),
            (951_868_799 * S + 999_000_000, "2000-02-29T23:59:59.999Z"),
            (951_868_800 * S + 1_000, "2000-03-01T00:00:00.000001Z"),
            (1_797_806_475 * S + 993_614_001, "2026-12-20T22:41:15.993614001Z"),
            (4_107_542_399 * S, "2100-02-28T23:59:59Z"),
            (4_107_542_400 * S, "2100-03-01T00:00:00Z"),
            (u64::MAX, "2554-07-21T23:34:33.709551615Z"),
        ] {
            assert_eq!(format_utc(timestamp_ns), text);
        }
    }

    /// A clock that is behind the log gives the log's time. One that advanced as far as the
    /// monotonic clock is accepted, however far that was.
    #[test]
    fn time_never_goes_back() {
        let clocks = Arc::new(TestClock::default());
        set(&clocks, 1_000, 0);
        let clock = CommitClock::new(clocks.clone());
        assert_eq!(clock.commit_ns(0), Ok(1_000 * S));
        assert_eq!(clock.commit_ns(2_000 * S), Ok(2_000 * S));
        set(&clocks, 500, 10);
        assert_eq!(clock.commit_ns(2_000 * S), Ok(2_000 * S));
        set(&clocks, 1_000_500, 1_000_010);
        assert_eq!(clock.commit_ns(2_000 * S), Ok(1_000_500 * S));
    }

    /// A jump ahead of more than an hour stops commits until the clock is back or confirmed.
    #[test]
    fn a_jump_ahead_stops_commits() {
        let clocks = Arc::new(TestClock::default());
        let clock = CommitClock::new(clocks.clone());
        set(&clocks, 3_600, 0);
        assert!(clock.commit_ns(0).is_ok());
        set(&clocks, 7_300, 50);
        assert!(clock.commit_ns(0).is_err() == (7_300 - 3_600 - 50 > 3_600));
        set(&clocks, 8_000, 60);
        let error = clock.commit_ns(0).unwrap_err();
        assert_eq!(error.code, ErrorCode::Internal);
        assert!(error.detail.contains("clock jumped"), "{error}");
        set(&clocks, 3_700, 100);
        assert_eq!(clock.commit_ns(0), Ok(3_700 * S));
        set(&clocks, 100_000, 101);
        assert!(clock.commit_ns(0).is_err());
        clock.confirm();
        assert_eq!(clock.commit_ns(0), Ok(100_000 * S));
    }
}
