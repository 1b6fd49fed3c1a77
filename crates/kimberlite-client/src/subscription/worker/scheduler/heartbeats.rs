//! Puts a worker's progress into heartbeats, and applies their responses.

use std::collections::BTreeMap;

use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    EventAttempts, GroupHeartbeatRequest, GroupHeartbeatResponse, GroupState, PartitionLease,
    Place, WaitingEvent, WorkerReport,
};

use super::jobs::{Item, Job, MAX_SUSPECTS, WORKER_LOST};
use super::{COMMIT_MS, Failure, NoticeSearch, Partition, Phase, Scheduler};

const RENEWAL_MS: u64 = READER_LEASE_MS / 4;
/// Progress past the events of other workers is logged only this often.
const PASSIVE_COMMIT_MS: u64 = 60_000;

/// The tagged fields of a heartbeat.
pub(crate) struct HeartbeatTags {
    pub(crate) report: WorkerReport,
    pub(crate) waiting: Vec<WaitingEvent>,
    pub(crate) settled_removal: u64,
    pub(crate) abandons_batch: bool,
    pub(crate) leaves_handler: bool,
}

impl Scheduler {
    /// When the next heartbeat is due.
    pub(crate) fn heartbeat_ms(&self) -> u64 {
        self.heartbeat_ms.min(self.overrun_ms())
    }

    /// Puts the progress into a heartbeat. Only one may be outstanding.
    pub(crate) fn fill_heartbeat(
        &mut self,
        request: &mut GroupHeartbeatRequest,
        now_ms: u64,
    ) -> HeartbeatTags {
        self.count_overrun(now_ms);
        let is_handling = self.job.as_ref().is_some_and(|job| job.delivered_ms.is_some());
        let leaves_handler = request.leave && is_handling;
        let abandons_batch = request.leave && self.abandon(now_ms);
        (self.heartbeat_ms, self.changes[1]) = (now_ms + RENEWAL_MS, self.changes[0]);
        request.outcomes = self.outcomes.clone();
        request.commits.clear();
        for owned in &self.partitions {
            let reached = owned.place(self.feed_place);
            let advances = self.may_commit && reached > owned.committed;
            let (partition, epoch) = (owned.number, owned.epoch);
            let place = if advances { reached } else { Place::default() };
            let release = owned.phase == Phase::Released;
            if advances || release {
                request.commits.push(PartitionLease { partition, epoch, place, release });
            }
        }
        let running =
            self.job.as_ref().and_then(|job| self.overdue_search(job, request.leave, now_ms));
        let overdue = self.searches.iter().chain(&running).filter_map(|s| s.overdue.first()).min();
        let is_passive = self.changes[0] == self.changes[2]
            && now_ms < self.commit_ms + PASSIVE_COMMIT_MS
            && !request.leave
            && !request.commits.iter().any(|commit| commit.release);
        let report = WorkerReport {
            is_passive,
            is_stalled: self.job.as_ref().is_some_and(|job| job.overruns > 0),
            skips_expired: false,
            overdue: overdue.copied().unwrap_or_default(),
            notices_done_ns: self.notices_done_ns,
            attempts: self.attempts(request.leave, now_ms),
        };
        let settled_removal = self.job.as_ref().map_or(self.last_removal, |job| job.last_removal);
        HeartbeatTags {
            report,
            waiting: self.waiting.clone(),
            settled_removal,
            abandons_batch,
            leaves_handler,
        }
    }

    /// The failed events, the announced one, and one that the handler has had for a while.
    fn attempts(&mut self, is_leaving: bool, now_ms: u64) -> Vec<EventAttempts> {
        let entry = |Item { partition, epoch, event }| EventAttempts {
            partition,
            epoch,
            event,
            ..Default::default()
        };
        let mut all = BTreeMap::new();
        if let Some(job) =
            self.job.as_ref().filter(|j| j.delivered_ms.is_some_and(|at| at + RENEWAL_MS <= now_ms))
        {
            let is_notice = job.is_notice();
            all.extend(
                job.items
                    .first()
                    .map(|item| (item.event, EventAttempts { is_notice, ..entry(*item) })),
            );
        }
        // The server must not let anything overtake a parked event whose handler still runs.
        if let Some(Job { event, .. }) = self.job.as_ref().filter(|job| job.overruns > 0) {
            all.entry(*event).or_insert(EventAttempts { event: *event, ..Default::default() });
        }
        for (&event, Failure { partition, attempts, error_type, is_notice, .. }) in &self.failures {
            if let Some(owned) = self.partitions.iter().find(|owned| owned.number == *partition) {
                let failed = entry(Item { partition: *partition, epoch: owned.epoch, event });
                let (attempts, error_type, is_notice) = (*attempts, error_type.clone(), *is_notice);
                all.insert(event, EventAttempts { attempts, error_type, is_notice, ..failed });
            }
        }
        let announced =
            self.announcement.filter(|a| !is_leaving && self.owns(a.item.partition, a.item.epoch));
        self.announcement = announced;
        if let Some(announcement) = &mut self.announcement {
            announcement.progress.get_or_insert(false);
            let failed = all.entry(announcement.item.event).or_insert(entry(announcement.item));
            (failed.attempts, failed.error_type) =
                (failed.attempts.saturating_add(1), WORKER_LOST.into());
        }
        all.into_values().collect()
    }

    /// Applies a response. The lease counts from `sent_ms`, so it ends before the server's does.
    pub(crate) fn apply_heartbeat(
        &mut self,
        (request, tags): (&GroupHeartbeatRequest, &HeartbeatTags),
        (response, state): (GroupHeartbeatResponse, GroupState),
        sent_ms: u64,
    ) {
        self.lease_ends_ms = sent_ms + READER_LEASE_MS;
        self.may_commit |= response.same_filter;
        self.is_rebalancing = response.is_rebalancing;
        if self.is_rebalancing {
            self.heartbeat_ms = self.heartbeat_ms.min(sent_ms + COMMIT_MS);
        }
        let is_logged = !tags.report.is_passive;
        if is_logged {
            (self.changes[2], self.commit_ms) = (self.changes[1], sent_ms);
        }
        if let Some(announcement) = &mut self.announcement {
            announcement.progress = announcement.progress.map(|_| true);
        }
        self.outcomes.drain(..request.outcomes.len());
        self.waiting.drain(..tags.waiting.len());
        let gained = self.apply_leases(request, &response.owned, is_logged, sent_ms);
        let is_kept = |number: u32| {
            !gained.contains(&number) && response.owned.iter().any(|l| l.partition == number)
        };
        self.waiting.retain(|waiting| is_kept(waiting.partition));
        self.outcomes.retain(|outcome| is_kept(outcome.partition));
        self.failures.retain(|_, failure| is_kept(failure.partition));
        self.apply_state(state, &gained, &tags.report);
        let mut failures = std::mem::take(&mut self.failures);
        failures.retain(|event, failure| {
            self.partitions
                .iter()
                .any(|p| p.number == failure.partition && p.place(self.feed_place) <= *event)
                || self.queues.is_replaying(*event)
        });
        self.failures = failures;
        self.release_idle();
    }

    /// Returns the partitions that are new, or must restart.
    fn apply_leases(
        &mut self,
        request: &GroupHeartbeatRequest,
        leases: &[PartitionLease],
        is_logged: bool,
        sent_ms: u64,
    ) -> Vec<u32> {
        let mut earlier = std::mem::take(&mut self.partitions).into_iter().peekable();
        let mut gained = Vec::new();
        for lease in leases {
            while earlier.next_if(|owned| owned.number < lease.partition).is_some() {}
            let sent = request.commits.binary_search_by_key(&lease.partition, |c| c.partition);
            let sent = sent.ok().map(|index| &request.commits[index]).filter(|_| is_logged);
            let is_same = |o: &Partition| (o.number, o.epoch) == (lease.partition, lease.epoch);
            let mut owned = match earlier.next_if(is_same) {
                Some(kept) if !sent.is_some_and(|commit| commit.release) => {
                    Partition { committed: sent.map_or(kept.committed, |c| c.place), ..kept }
                }
                _ => {
                    gained.push(lease.partition);
                    Partition::new(lease)
                }
            };
            owned.must_release = lease.release;
            if let Phase::Parking { event } = owned.phase
                && !self.outcomes.iter().any(|outcome| outcome.event == event)
            {
                // The server does not advance the partition if the list of parked events is full.
                let failure = self.failures.get_mut(&event).filter(|_| lease.place <= event);
                let pause_ms = failure.map_or(0, |failure| {
                    failure.retries = failure.retries.saturating_add(1);
                    self.policy.backoff_ms(failure.retries - 1)
                });
                owned.own_place = owned.own_place.max(lease.place);
                owned.phase = Phase::Waiting { until_ms: sent_ms + pause_ms };
            }
            self.partitions.push(owned);
        }
        gained
    }

    fn apply_state(&mut self, state: GroupState, gained: &[u32], report: &WorkerReport) {
        self.queues.apply(state.queues, &self.outcomes, &self.waiting);
        for EventAttempts { partition, event, attempts, error_type, .. } in state.attempts {
            if gained.contains(&partition) {
                let failure = Failure { partition, attempts, error_type, ..Failure::default() };
                self.failures.insert(event, failure);
            }
        }
        if state.last_removal != self.last_removal {
            (self.last_removal, self.feed_partitions) = (state.last_removal, 0);
        }
        if state.crash_position > self.crash_position {
            (self.crash_position, self.suspects) = (state.crash_position, MAX_SUSPECTS);
        }
        self.may_wait = state.may_wait;
        let is_new = report.notices_done_ns == self.notices_done_ns
            && self.searches.iter().all(|search| search.notices_ns == 0);
        if state.notices_ns != 0 && is_new {
            let (from, notices_ns) = (state.notices_from, state.notices_ns);
            self.searches.push_back(NoticeSearch { from, overdue: Vec::new(), notices_ns });
        }
    }
}
