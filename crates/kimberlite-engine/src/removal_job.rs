//! The expiry job, which runs the daily expiry, continues erasure requests, requests compaction in
//! time, and logs the reports that backups have left.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_log::{JobKind, JobStep};
use kimberlite_wire::Error;

use crate::backup_report::log_report_files;
use crate::clock::{HOUR_NS, MINUTE_NS};
use crate::erasure::advance_requests;
use crate::panics::guarded;
use crate::read::visit_removals;
use crate::removal::expire::{expire_automatically, expire_due};
use crate::removal::removal_path::{REPORTS_TURN, RemovalPath, RemovalSettings, ledgers_after};
use crate::removal::scope_streams::index_subjects;
use crate::state::DAY_NS;
use crate::sync::{Ordering, lock};
use crate::wait::block_on;

const TICK: Duration = Duration::from_secs(1);

/// The longest time between two passes over the open erasure requests.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Applies settings, and starts the job unless it is running.
pub(crate) fn configure(path: &Arc<RemovalPath>, settings: RemovalSettings) -> Result<(), Error> {
    if settings.bytes_per_second == 0 {
        return Err(Error::invalid("bytes_per_second is 0; compaction would never finish"));
    }
    path.reads.applied.check_open()?;
    path.set_enabled(settings.enabled);
    path.compactor.set_rate(settings.bytes_per_second);
    let mut configured = lock(&path.configured);
    if let Some((current, _)) = &mut *configured {
        *current = settings;
        return Ok(());
    }
    let (weak, mut is_started) = (Arc::downgrade(path), false);
    let next_check_ns = path.clock.monotonic_ns() + MINUTE_NS;
    let mut schedule = Schedule {
        next_check_ns,
        next_reports_ns: 0,
        next_requests: Instant::now(),
        last_pass_ns: None,
        has_warned: false,
        seen: (0, 0),
        failure: None,
    };
    let step = move || {
        let Some(path) = weak.upgrade() else { return Ok(JobStep::IDLE) };
        // A short-lived program may be gone before the first tick.
        if std::mem::replace(&mut is_started, true) {
            schedule.tick(&path);
        }
        Ok(JobStep::again_after(TICK).with_obstacle(schedule.failure.clone()))
    };
    let job = path.log.scheduler().add(JobKind::Expiry, Box::new(step));
    job.wake()?;
    *configured = Some((settings, job));
    Ok(())
}

struct Schedule {
    /// On the monotonic clock.
    next_check_ns: u64,
    next_reports_ns: u64,
    next_requests: Instant,
    /// The time by which the last complete pass expired events.
    last_pass_ns: Option<u64>,
    /// Whether the clock's current problem has been logged.
    has_warned: bool,
    /// The compacted position and the last removal at the previous tick.
    seen: (u64, u64),
    /// The error of the last pass, unless a retry may succeed at once.
    failure: Option<Error>,
}

impl Schedule {
    fn tick(&mut self, path: &Arc<RemovalPath>) {
        let Some(settings) = path.settings().filter(|_| !path.ledgers.is_read_only) else { return };
        path.log_stalled_tenants();
        self.advance_requests(path);
        let last = path.last_removal().min(path.reads.applied.position());
        let now = (path.compactor.status().compacted_through, last);
        if std::mem::replace(&mut self.seen, now) != now {
            path.reads.loader.partial_reads.clear();
            // An unreadable ledger makes compaction due, which then reports the obstacle.
            let since_ns = oldest_after(path, now.0).unwrap_or(Some(1));
            path.pending_since_ns.store(since_ns.unwrap_or(0), Ordering::Relaxed);
        }
        let is_due = |age| age >= settings.within / 2 || path.compactor.is_urgent();
        if path.pending_for().is_some_and(is_due) {
            path.compactor.request(now.0 + 1);
        }
        path.start_compaction();
        let warning = path.read_clock().warning();
        if !std::mem::replace(&mut self.has_warned, warning.is_some())
            && let Some(warning) = warning
        {
            tracing::warn!("{warning}");
        }
        let now_ns = path.clock.monotonic_ns();
        if now_ns >= self.next_reports_ns {
            self.next_reports_ns = now_ns + MINUTE_NS;
            log_reports(path);
        }
        if now_ns >= self.next_check_ns {
            let result = self.expire_daily(path);
            self.next_check_ns = now_ns
                + match &result {
                    Ok(()) => 0,
                    Err(error) if error.is_retryable() => MINUTE_NS,
                    Err(_) => HOUR_NS,
                };
            self.failure = result.err().filter(|error| !error.is_retryable());
        }
    }

    /// Requests that wait for readers are examined again and again, so this limits their share of
    /// the job's time.
    fn advance_requests(&mut self, path: &Arc<RemovalPath>) {
        let started = Instant::now();
        if started >= self.next_requests {
            let pause = match guarded(|| block_on(advance_requests(path.clone()))) {
                Ok(()) => (started.elapsed() * 20).min(LONGEST_PAUSE),
                Err(error) => {
                    tracing::warn!(%error, "an erasure request could not continue");
                    LONGEST_PAUSE
                }
            };
            self.next_requests = Instant::now() + pause;
        }
    }

    fn expire_daily(&mut self, path: &Arc<RemovalPath>) -> Result<(), Error> {
        let now_ns = path.maintenance_ns();
        if self.last_pass_ns.is_none_or(|last_ns| last_ns.abs_diff(now_ns) >= DAY_NS) {
            guarded(|| block_on(expire_automatically(path.clone())))?;
            self.last_pass_ns = Some(now_ns);
        }
        Ok(())
    }
}

/// Does the job's work for a process that may not have lived long enough for it. A program that
/// has only administered the database, for example with a dry run, expires nothing.
pub(crate) fn finish_maintenance(path: &Arc<RemovalPath>) -> Result<(), Error> {
    if !may_maintain(path) || !path.is_used.load(Ordering::Relaxed) {
        return Ok(());
    }
    let advanced = guarded(|| block_on(advance_requests(path.clone())));
    let expired = guarded(|| block_on(expire_due(path.clone(), HOUR_NS)));
    if awaits_compaction(path) {
        path.compact_now()?;
    }
    advanced.and(expired)
}

/// A failure loses nothing, because the files stay in effect.
fn log_reports(path: &Arc<RemovalPath>) {
    if let Err(error) = guarded(|| block_on(log_report_files(path))) {
        tracing::debug!(%error, "the backup reports stay in their files");
    }
}

/// Logs backup reports, and makes up for a previous process that did not close the database.
pub(crate) fn resume_maintenance(path: &Arc<RemovalPath>) -> Result<(), Error> {
    path.log_stalled_tenants();
    if !may_maintain(path) {
        return Ok(());
    }
    log_reports(path);
    if !path.is_abandoned.swap(false, Ordering::Relaxed) {
        return Ok(());
    }
    let expired = guarded(|| block_on(expire_due(path.clone(), HOUR_NS)));
    if awaits_compaction(path) {
        path.compaction_status(None, path.last_removal(), true);
        // This process may not close it either, but a large compaction must not delay its start.
        let started = Instant::now();
        while awaits_compaction(path) && started.elapsed() < TICK {
            std::thread::sleep(TICK / 100);
        }
    }
    expired
}

fn may_maintain(path: &RemovalPath) -> bool {
    // A call that nobody polls would never give up its turn.
    let is_idle =
        lock(&path.turns).iter().all(|(key, turn)| *key == REPORTS_TURN || turn.try_lock().is_ok());
    is_idle && path.owns_log() && path.reads.applied.is_removal_enabled()
}

fn awaits_compaction(path: &RemovalPath) -> bool {
    path.compactor.status().compacted_through < path.last_removal()
}

/// The commit time of the first removal after a position.
fn oldest_after(path: &RemovalPath, position: u64) -> Result<Option<u64>, Error> {
    let (applied, mut times) = (&path.reads.applied, Vec::new());
    for ledger in ledgers_after(applied, position) {
        let positions = position + 1..applied.position() + 1;
        visit_removals(&path.reads.loader, &ledger, positions, None, |removal| {
            times.push(removal.timestamp_ns);
            false
        })?;
    }
    Ok(times.into_iter().min())
}
