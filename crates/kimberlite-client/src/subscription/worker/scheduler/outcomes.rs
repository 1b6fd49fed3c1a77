//! Decides what follows from a handler's success, failure or missed deadline.

use kimberlite_wire::{EventOutcome, HandlerOutcome, Place};

use super::jobs::{Item, Job, JobKind, MAX_SUSPECTS, WORKER_LOST};
use super::{COMMIT_MS, Failure, NoticeSearch, Phase, Scheduler};

/// The fewest events that are announced after a crash, in addition to a batch.
const MIN_SUSPECTS: u64 = 16;
const HANDLER_TIMEOUT: &str = "HandlerTimeout";
/// The time that an SDK has to interrupt a handler after its deadline.
const GRACE_MS: u64 = 1_000;
/// A feed with a backlog continues this long after its first success, so that retries cannot
/// starve the other partitions.
const TURN_MS: u64 = 100;

impl Scheduler {
    /// Ends the job. Returns the number of failures of its first event that count.
    pub(crate) fn settle(
        &mut self,
        mut outcome: HandlerOutcome,
        mut error_type: &str,
        now_ms: u64,
    ) -> u32 {
        let Some(mut job) = self.job.take() else { return 0 };
        if let Some(search) = self.overdue_search(&job, false, now_ms) {
            self.searches.push_back(search);
        }
        if self.announcement.take().is_some() || job.overruns > 0 {
            // A slow handler has had few events since its last commit, but at least one batch.
            let most = u64::from(MAX_SUSPECTS) / (self.policy.batch_size() as u64 + MIN_SUSPECTS);
            let handler_ms = now_ms - job.delivered_ms.unwrap_or(now_ms);
            self.suspects = self.suspects.saturating_sub(handler_ms.min(most).max(1) as u32);
            self.note_change(0);
            self.retraction = self.changes[0];
        }
        let is_late = self.deadline_ms(&job, 0).is_some_and(|deadline_ms| now_ms >= deadline_ms);
        if outcome == HandlerOutcome::Failed && is_late {
            // A job that overran its deadline has already been counted as a failure.
            outcome = if job.overruns > 0 { HandlerOutcome::RetryLater } else { outcome };
            error_type = HANDLER_TIMEOUT;
        }
        let is_batch = job.kind == JobKind::Events && job.items.len() > 1;
        let end = job.items.last().map_or(job.event, |last| last.event).after_event();
        job.items.retain(|item| self.owns(item.partition, item.epoch));
        self.prefers_replay = !matches!(job.kind, JobKind::Replay { .. });
        if outcome == HandlerOutcome::Handled {
            self.succeed(&job, end, now_ms);
        } else if job.kind == JobKind::ExtraNotice {
            let retries = self.search_retry.0.saturating_add(1);
            self.search_retry = (retries, now_ms + self.policy.backoff_ms(retries));
        } else if is_batch && (outcome != HandlerOutcome::RetryLater || job.overruns > 0) {
            // Any of the events may be the cause.
            self.alone_until = end;
        } else {
            self.fail(&job, outcome, error_type, now_ms);
        }
        self.release_idle();
        self.failures.get(&job.event).map_or(0, |failure| failure.attempts)
    }

    fn succeed(&mut self, job: &Job, end: Place, now_ms: u64) {
        self.failures.remove(&job.event);
        match job.kind {
            JobKind::ExtraNotice => {
                self.search_retry = (0, 0);
                self.searches.iter_mut().take(1).for_each(|search| search.from = end);
            }
            JobKind::Replay { queue, replay, .. } => {
                let due_ms =
                    if self.queues.finish(queue, job.event) { now_ms + COMMIT_MS } else { 0 };
                job.items.iter().for_each(|item| self.report(*item, replay, (0, String::new())));
                self.note_change(due_ms);
            }
            JobKind::Events | JobKind::Notice => {
                self.advance(end);
                self.may_commit |= job.kind == JobKind::Events;
                self.turn_ends_ms = self.turn_ends_ms.min(now_ms + TURN_MS);
                self.changes[0] += (job.items.len() as u64).saturating_sub(1);
                let is_due = self.policy.has_limit()
                    && self.changes[0] - self.changes[1] >= MAX_SUSPECTS.into();
                self.note_change(if is_due { 0 } else { now_ms + COMMIT_MS });
            }
        }
    }

    /// Takes a failed job's partitions out of the feed, or pauses its replay.
    fn fail(&mut self, job: &Job, outcome: HandlerOutcome, error_type: &str, now_ms: u64) {
        let Some(first) = job.items.first().copied() else { return };
        let counts = outcome != HandlerOutcome::RetryLater;
        let retries = self.count_failure(job, first, counts, error_type, now_ms);
        let until_ms = now_ms + self.policy.backoff_ms(retries);
        if let JobKind::Replay { queue, .. } = job.kind {
            self.queues.pause(queue, until_ms);
        } else {
            // A retry need not search the earlier positions again.
            self.advance(Place::before(job.event.position));
            job.items
                .iter()
                .for_each(|item| self.set_phase(item.partition, Phase::Waiting { until_ms }));
        }
        let is_final =
            outcome == HandlerOutcome::Park || (counts && self.is_exhausted(job.kind, first.event));
        if is_final && !job.is_notice() {
            self.park(job.kind, first);
        }
    }

    /// Returns the number of this worker's failures of the event.
    fn count_failure(
        &mut self,
        job: &Job,
        item: Item,
        counts: bool,
        error_type: &str,
        now_ms: u64,
    ) -> u32 {
        let (partition, is_notice) = (item.partition, job.is_notice());
        let new = Failure { partition, is_notice, ..Failure::default() };
        let failure = self.failures.entry(item.event).or_insert(new);
        failure.attempts = failure.attempts.saturating_add(counts.into());
        (failure.retries, failure.error_type) =
            (failure.retries.saturating_add(1), error_type.into());
        let retries = failure.retries;
        // Without a limit, the count decides nothing, and need not be logged.
        self.changes[0] += u64::from(counts && !is_notice && self.policy.has_limit());
        self.heartbeat_ms = self.heartbeat_ms.min(now_ms + COMMIT_MS);
        retries
    }

    /// Whether an event has had its attempts. The replay of a parked event is one more.
    pub(super) fn is_exhausted(&self, kind: JobKind, event: Place) -> bool {
        let attempts = self.failures.get(&event).map_or(0, |failure| failure.attempts);
        self.policy.parks(attempts)
            || (attempts > 0 && matches!(kind, JobKind::Replay { was_parked: true, .. }))
    }

    pub(super) fn park(&mut self, kind: JobKind, item: Item) {
        let failure = self.failures.entry(item.event).or_default();
        let (attempts, error_type) = (failure.attempts.max(1), failure.error_type.clone());
        if let JobKind::Replay { queue, replay, .. } = kind {
            self.failures.remove(&item.event);
            self.queues.stop(queue);
            self.report(item, replay, (attempts, error_type));
        } else {
            self.set_phase(item.partition, Phase::Parking { event: item.event });
            self.report(item, 0, (attempts, error_type));
        }
        self.note_change(0);
    }

    fn report(&mut self, item: Item, replay: u64, (attempts, error_type): (u32, String)) {
        let Item { partition, epoch, event } = item;
        self.outcomes.push(EventOutcome { partition, epoch, event, replay, attempts, error_type });
    }

    /// When a delivered job has exceeded its deadline for the first time, the second and so on.
    fn deadline_ms(&self, job: &Job, overruns: u32) -> Option<u64> {
        let timeout_ms = self.policy.timeout_ms()?.saturating_mul(u64::from(overruns) + 1);
        Some(job.delivered_ms?.saturating_add(timeout_ms))
    }

    pub(super) fn overrun_ms(&self) -> u64 {
        let job = self.job.as_ref().filter(|job| job.overruns == 0);
        job.and_then(|job| self.deadline_ms(job, 0)).map_or(u64::MAX, |at| at + GRACE_MS)
    }

    /// Counts a failure for each deadline that a handler outlasts. Its partition stays with the
    /// worker until the event is parked, so that no later event of its subject overtakes it.
    pub(super) fn count_overrun(&mut self, now_ms: u64) {
        let is_due = |job: &Job| {
            self.deadline_ms(job, job.overruns).is_some_and(|at| now_ms >= at + GRACE_MS)
        };
        if !self.job.as_ref().is_some_and(is_due) {
            return;
        }
        let Some(mut job) = self.job.take() else { return };
        job.overruns += 1;
        if let [item] = job.items[..]
            && self.owns(item.partition, item.epoch)
            && !job.is_notice()
        {
            self.announcement = None;
            self.count_failure(&job, item, true, HANDLER_TIMEOUT, now_ms);
            if self.is_exhausted(job.kind, item.event) && !job.is_notice() {
                self.park(job.kind, item);
                job.items.clear();
            }
        }
        self.job = Some(job);
    }

    /// Counts a failure if the worker leaves with an unsettled event, as it does after a panic. The
    /// next owner parks that event. Returns whether it leaves with a batch instead, whose events the
    /// next owner must treat as the suspects of a crash.
    pub(super) fn abandon(&mut self, now_ms: u64) -> bool {
        // A job that overran its deadline has already been counted as a failure.
        let counts = |job: &mut Job| {
            !self.is_stopped && job.delivered_ms.is_some() && job.overruns == 0 && !job.is_notice()
        };
        let Some(job) = self.job.take_if(counts) else { return false };
        if let [item] = job.items[..] {
            self.count_failure(&job, item, true, WORKER_LOST, now_ms);
        }
        self.job.insert(job).items.len() > 1
    }

    /// The search for the notices that a job's handler may have missed.
    pub(super) fn overdue_search(
        &self,
        job: &Job,
        is_leaving: bool,
        now_ms: u64,
    ) -> Option<NoticeSearch> {
        let may_have_copied = self.has_notices && job.delivered_ms.is_some() && !job.is_notice();
        (may_have_copied && (is_leaving || self.may_have_lost(job, now_ms))).then(|| {
            let overdue = job.items.iter().skip(1).map(|item| item.event);
            let overdue = [job.event].into_iter().chain(overdue).collect();
            NoticeSearch { from: Place::before(job.event.position), overdue, notices_ns: 0 }
        })
    }
}
