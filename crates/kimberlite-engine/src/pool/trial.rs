//! Trials: runs with little CPU time and memory, for statements that wait behind long ones.
//!
//! Nothing but running a statement shows whether it is short. One that exceeds a trial's limits is
//! stopped and returns to the queue, where it holds neither a thread nor memory, so any number of
//! reports can wait without keeping a lookup from its trial.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use crate::sql::TimeSlice;

/// The limits of one of a statement's successive trials.
#[derive(Debug)]
pub(super) struct TrialLevel {
    /// How many such trials may run at a time.
    pub(super) threads: usize,
    pub(super) cpu_time: Duration,
    /// This memory is not taken from the limits that statements share, which reports may exhaust.
    pub(super) memory_bytes: u64,
    /// How long the statements ahead must have run before the trial starts. It is several times the
    /// trial's own time, because a failed trial is wasted, and a queue that moves needs none.
    pub(super) patience: Duration,
    /// A trial that takes longer than this is blocked, for example on the disk, and is parked.
    pub(super) blocked_after: Duration,
}

/// Each level has its own threads, so the later trials of reports do not delay a lookup's first.
pub(super) const TRIAL_LEVELS: &[TrialLevel] = &[
    TrialLevel {
        threads: 2,
        cpu_time: Duration::from_millis(5),
        memory_bytes: 4 << 20,
        patience: Duration::from_millis(25),
        blocked_after: Duration::from_secs(1),
    },
    TrialLevel {
        threads: 2,
        cpu_time: Duration::from_millis(30),
        memory_bytes: 8 << 20,
        patience: Duration::from_millis(150),
        blocked_after: Duration::from_secs(2),
    },
    TrialLevel {
        threads: 1,
        cpu_time: Duration::from_millis(250),
        memory_bytes: 24 << 20,
        patience: Duration::from_millis(900),
        blocked_after: Duration::from_secs(10),
    },
];

/// One trial. It counts CPU time, so a busy machine or a slow disk cannot make a lookup fail it.
#[derive(Debug)]
pub(crate) struct Trial {
    cpu_time: Duration,
    memory_bytes: u64,
    thread: ThreadId,
    started: Instant,
    thread_time_at_start: Option<Duration>,
    /// The elapsed time before which the CPU time cannot be spent, in microseconds. Reading the CPU
    /// time takes a system call.
    next_check_us: AtomicU64,
    was_stopped: AtomicBool,
}

impl Trial {
    /// Starts a trial on this thread.
    pub(super) fn start(level: &TrialLevel) -> Trial {
        Trial {
            cpu_time: level.cpu_time,
            memory_bytes: level.memory_bytes,
            thread: thread::current().id(),
            started: Instant::now(),
            thread_time_at_start: thread_time(),
            next_check_us: AtomicU64::new(level.cpu_time.as_micros() as u64),
            was_stopped: AtomicBool::new(false),
        }
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Whether the work was told that its time is spent, so that its result must be discarded.
    pub(crate) fn was_stopped(&self) -> bool {
        self.was_stopped.load(Ordering::Relaxed)
    }

    fn used_cpu_time(&self) -> Option<Duration> {
        let now = thread_time()?;
        // A large statement is planned on a new thread, whose clock starts at zero.
        if thread::current().id() != self.thread {
            return Some(now);
        }
        Some(now.saturating_sub(self.thread_time_at_start?))
    }
}

impl TimeSlice for Trial {
    fn is_spent(&self) -> bool {
        if self.was_stopped() {
            return true;
        }
        let elapsed = self.started.elapsed();
        if (elapsed.as_micros() as u64) < self.next_check_us.load(Ordering::Relaxed) {
            return false;
        }
        let left = self.cpu_time.saturating_sub(self.used_cpu_time().unwrap_or(elapsed));
        self.next_check_us.store((elapsed + left).as_micros() as u64, Ordering::Relaxed);
        self.was_stopped.store(left.is_zero(), Ordering::Relaxed);
        left.is_zero()
    }
}

/// The CPU time of this thread, if the system measures it precisely. Windows counts it in ticks of
/// 16 ms, so a trial has to use the elapsed time there.
fn thread_time() -> Option<Duration> {
    #[cfg(unix)]
    {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        Duration::try_from(time).ok()
    }
    #[cfg(not(unix))]
    {
        None
    }
}
