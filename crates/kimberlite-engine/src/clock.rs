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

const SECOND_NS: u64 = 1_000_000_000;
pub(crate) const MINUTE_NS: u64 = 60 * SECOND_NS;
pub(crate) const HOUR_NS: u64 = 60 * MINUTE_NS;

/// Times that differ by no more than this agree.
pub(crate) const TOLERANCE_NS: u64 = MINUTE_NS;
/// How far a clock that has agreed with the log may jump ahead while the database is open.
const MAX_JUMP_NS: u64 = HOUR_NS;
/// The longest gap in the log that raises no doubt: a week, and half a day for a late weekly job.
pub(crate) const ORDINARY_GAP_NS: u64 = (7 * 24 + 12) * HOUR_NS;
/// The longest gap between the runs of a monthly job.
pub(crate) const MONTHLY_GAP_NS: u64 = 35 * 24 * HOUR_NS;
/// The longest plausible gap between a log and a clock. A wrong year exceeds it.
pub const PLAUSIBLE_GAP_NS: u64 = 360 * 24 * HOUR_NS;
/// Time synchronization has had its chance once a clock has run for this long without a step.
const SETTLING_NS: u64 = HOUR_NS;
/// While the clock is behind the log, each group advances the log by exactly this much, which marks
/// its time as inexact. A query as of the newest time advances it by 1 ns.
pub(crate) const STALL_STEP_NS: u64 = 2;
/// If the clock is behind the log, a process first advances the log by a random step up to this.
/// Two histories that continue from one copy would otherwise get the same commit times.
pub(crate) const MAX_RANDOM_STEP_NS: u64 = 1_000_000;

/// How the wall clock compares with the log's time plus the monotonic time that has passed since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClockTrust {
    /// It is not ahead.
    #[default]
    Proven,
    /// It is ahead, as after any downtime. Only a client's request moves the log to it.
    Unproven,
    /// It is too far ahead to be used without confirmation.
    Jumped { ahead_s: u64 },
}

/// The reason for an entry, which limits how far it may move the log to an unproven clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimeDemand {
    /// The database's own entry, including the record of a refusal.
    #[default]
    Own,
    /// A record of what a client does without changing anything.
    Read,
    Write,
}

/// The wall clock and the log's time at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClockReading {
    pub(crate) wall_ns: u64,
    pub(crate) log_ns: u64,
    pub(crate) trust: ClockTrust,
}

impl ClockReading {
    /// INTERNAL if the clock has jumped.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let ClockTrust::Jumped { ahead_s } = self.trust else { return Ok(()) };
        let (wall, log) = (format_seconds(self.wall_ns), format_seconds(self.log_ns));
        let detail = format!(
            "the system clock jumped {ahead_s} s ahead: it shows {wall}, and the log ends at \
             {log}. Writes fail until you correct it, or run `kimberlite clock confirm DATE`"
        );
        Err(Error::new(ErrorCode::Internal, detail))
    }

    pub(crate) fn is_behind_log(&self) -> bool {
        self.log_ns.saturating_sub(self.wall_ns) > TOLERANCE_NS
    }

    /// What an operator should know about the clock, with the remedy.
    pub(crate) fn warning(&self) -> Option<String> {
        if !self.is_behind_log() {
            return self.check().err().map(|error| error.detail);
        }
        let (wall, log) = (format_seconds(self.wall_ns), format_seconds(self.log_ns));
        Some(format!(
            "the log is ahead of the clock: it ends at {log}, but the clock shows {wall}. New \
             events get the log's time until the clock reaches it; correct the clock if it is wrong"
        ))
    }
}

/// Decides when the log's time follows the wall clock. A mistake is permanent, because the log's
/// time never decreases.
#[derive(Debug)]
pub(crate) struct CommitClock {
    clock: Arc<dyn Clock>,
    history: Mutex<ClockHistory>,
}

/// An offset is a time minus the monotonic clock, so it changes only when a clock is set.
#[derive(Debug)]
struct ClockHistory {
    /// The largest offset of the log or of an accepted wall clock. It never decreases, so a clock
    /// that was set back can return.
    accepted_offset: i128,
    /// Whether the wall clock has ever agreed with that. Until then, a step may be a correction.
    has_agreed: bool,
    /// How far ahead the wall clock may be until then.
    max_gap_ns: u64,
    /// The wall clock's offset, and the monotonic time since which it has had it.
    steady_offset: i128,
    steady_since_ns: u64,
    /// A steady offset that other members know to be the result of a jump.
    jumped_offset: Option<i128>,
    /// A time that this process has chosen. Once the log has reached it, its times are unique.
    unique_ns: u64,
}

impl ClockHistory {
    fn max_lead_ns(&self) -> u64 {
        let is_known = self.has_agreed || self.jumped_offset == Some(self.steady_offset);
        if is_known { MAX_JUMP_NS } else { self.max_gap_ns }
    }

    /// Accepts an offset that is at most `lead_ns` ahead and is no jump.
    fn accept(&mut self, offset: i128, lead_ns: u64) {
        if offset - self.accepted_offset <= lead_ns.min(self.max_lead_ns()).into() {
            self.accepted_offset = self.accepted_offset.max(offset);
        }
        self.has_agreed |= offset.abs_diff(self.accepted_offset) <= TOLERANCE_NS.into();
    }
}

fn offset(time_ns: u64, monotonic_ns: u64) -> i128 {
    i128::from(time_ns) - i128::from(monotonic_ns)
}

/// It exceeds [`STALL_STEP_NS`].
fn random_step_ns() -> u64 {
    // The standard library's hash tables rely on this source too, and panic without it.
    let random = getrandom::u64().expect("the system provides random bytes");
    MAX_RANDOM_STEP_NS - random % (MAX_RANDOM_STEP_NS - STALL_STEP_NS)
}

impl CommitClock {
    /// `log_ns`, here and below, is the time of the last entry; 0 for an empty log.
    pub(crate) fn new(clock: Arc<dyn Clock>, log_ns: u64) -> CommitClock {
        let (wall_ns, monotonic_ns) = (clock.wall_ns(), clock.monotonic_ns());
        let history = ClockHistory {
            accepted_offset: offset(log_ns, monotonic_ns),
            has_agreed: wall_ns.abs_diff(log_ns) <= TOLERANCE_NS,
            max_gap_ns: u64::MAX,
            steady_offset: offset(wall_ns, monotonic_ns),
            steady_since_ns: monotonic_ns,
            jumped_offset: None,
            unique_ns: u64::MAX,
        };
        CommitClock { clock, history: Mutex::new(history) }
    }

    /// Treats an implausible gap since the last entry as a jump.
    pub(crate) fn require_plausible_gap(&self) {
        lock(&self.history).max_gap_ns = PLAUSIBLE_GAP_NS;
    }

    /// Treats the clock's lead as a jump, until the clock is set or confirmed.
    pub(crate) fn assume_jump(&self, log_ns: u64) {
        self.read(log_ns);
        let history = &mut *lock(&self.history);
        history.jumped_offset = Some(history.steady_offset);
    }

    pub(crate) fn read(&self, log_ns: u64) -> ClockReading {
        self.accept(log_ns, 0)
    }

    /// Reads the clock, and counts it as proven if it is at most `lead_ns` ahead and has not jumped.
    pub(crate) fn accept(&self, log_ns: u64, lead_ns: u64) -> ClockReading {
        let (wall_ns, monotonic_ns) = (self.clock.wall_ns(), self.clock.monotonic_ns());
        let (history, wall_offset) = (&mut *lock(&self.history), offset(wall_ns, monotonic_ns));
        history.accepted_offset = history.accepted_offset.max(offset(log_ns, monotonic_ns));
        if monotonic_ns.saturating_sub(history.steady_since_ns) >= SETTLING_NS {
            history.accept(history.steady_offset, ORDINARY_GAP_NS);
        }
        if wall_offset.abs_diff(history.steady_offset) > TOLERANCE_NS.into() {
            (history.steady_offset, history.steady_since_ns) = (wall_offset, monotonic_ns);
        }
        history.accept(wall_offset, lead_ns);
        let trust = match u64::try_from(wall_offset - history.accepted_offset).unwrap_or(0) {
            0..=TOLERANCE_NS => ClockTrust::Proven,
            // An empty log has no time to compare with.
            _ if log_ns == 0 && !history.has_agreed => ClockTrust::Proven,
            ahead_ns if ahead_ns <= history.max_lead_ns() => ClockTrust::Unproven,
            ahead_ns => ClockTrust::Jumped { ahead_s: ahead_ns / SECOND_NS },
        };
        ClockReading { wall_ns, log_ns, trust }
    }

    /// The time for the next group, and the reading behind it. A group keeps the log's time unless
    /// the clock is proven or its demand adopts it. A client's group fails after a jump.
    pub(crate) fn stamp(
        &self,
        log_ns: u64,
        demand: TimeDemand,
    ) -> Result<(u64, ClockReading), Error> {
        let lead_ns = match demand {
            TimeDemand::Own => TOLERANCE_NS,
            TimeDemand::Read => MONTHLY_GAP_NS,
            TimeDemand::Write => u64::MAX,
        };
        let (now, is_requested) = (self.accept(log_ns, lead_ns), demand != TimeDemand::Own);
        if log_ns == 0 && now.trust == ClockTrust::Proven {
            self.read(now.wall_ns);
        }
        let unique_ns = &mut lock(&self.history).unique_ns;
        let is_unique = *unique_ns <= log_ns;
        let timestamp_ns = match now.trust {
            _ if is_requested && now.wall_ns < log_ns => log_ns.saturating_add(match is_unique {
                false => random_step_ns(),
                true if now.is_behind_log() => STALL_STEP_NS,
                true => 1,
            }),
            ClockTrust::Proven => now.wall_ns.max(log_ns),
            _ if is_requested => now.check().map(|()| log_ns)?,
            _ => log_ns,
        };
        if !is_unique && timestamp_ns > log_ns {
            *unique_ns = timestamp_ns;
        }
        Ok((timestamp_ns, now))
    }

    /// The newest time that a query may ask for.
    pub(crate) fn now_ns(&self, log_ns: u64) -> u64 {
        self.clock.wall_ns().max(log_ns)
    }

    pub(crate) fn wall_ns(&self) -> u64 {
        self.clock.wall_ns()
    }

    pub(crate) fn monotonic_ns(&self) -> u64 {
        self.clock.monotonic_ns()
    }

    /// Accepts the jump that a reading shows, if any, and returns its size in seconds.
    pub(crate) fn confirm(&self, reading: &ClockReading) -> Option<u64> {
        let ClockTrust::Jumped { ahead_s } = reading.trust else { return None };
        self.read(reading.wall_ns);
        Some(ahead_s)
    }
}

/// [`format_utc`] to the second.
pub(crate) fn format_seconds(timestamp_ns: u64) -> String {
    format_utc(timestamp_ns - timestamp_ns % SECOND_NS)
}

/// A time in UTC, such as `2026-12-21T09:30:00Z`, with as many digits of the second as it needs.
#[doc(hidden)]
pub fn format_utc(timestamp_ns: u64) -> String {
    let time = DateTime::UNIX_EPOCH + Duration::from_nanos(timestamp_ns);
    time.to_rfc3339_opts(SecondsFormat::AutoSi, true)
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
