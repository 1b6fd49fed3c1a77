//! Decides what a worker reads, delivers and commits. It uses no I/O, clock or randomness.
//!
//! One feed reads the active partitions in log order, and they all advance with it. A
//! partition that fails leaves the feed and keeps only its place. To retry, the feed reopens at that
//! place, so a blocked partition holds no events in memory and never delivers a stale copy.

use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    EventOutcome, GroupHeartbeatRequest, GroupHeartbeatResponse, ParkedEntry, PartitionLease,
    Place, SubscriptionState,
};

use super::retry_policy::RetryPolicy;

#[cfg(test)]
#[path = "scheduler_tests.rs"]
mod tests;

const RENEWAL_MS: u64 = READER_LEASE_MS / 4;
/// The time from a success to its commit, and between heartbeats while partitions are expected.
const COMMIT_MS: u64 = 100;
/// A feed with a backlog continues this long after its first success, so that retries cannot
/// starve the other partitions.
const TURN_MS: u64 = 100;

/// What the handler is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    Event {
        partition: u32,
    },
    /// A removal notice, for all active partitions that have not passed it.
    Notice,
    /// The notice for an overdue event, which belongs to no partition.
    LateNotice,
    Replay {
        partition: u32,
        epoch: u64,
        replay: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) kind: JobKind,
    /// The place after the event.
    pub(super) end: Place,
    is_delivered: bool,
}

impl Job {
    pub(super) fn event(&self) -> Place {
        Place { offset: self.end.offset.saturating_sub(1), ..self.end }
    }

    /// A reassigned partition is not active until the next feed opens, so no earlier job affects it.
    fn affects(&self, owned: &Partition) -> bool {
        let is_next = owned.phase == Phase::Active && owned.place < self.end;
        match self.kind {
            JobKind::Event { partition } => partition == owned.number && is_next,
            JobKind::Notice => is_next,
            JobKind::LateNotice => false,
            JobKind::Replay { partition, epoch, .. } => {
                (partition, epoch) == (owned.number, owned.epoch) && owned.phase != Phase::Released
            }
        }
    }
}

/// The progress of checking an overdue event for removal. The check reads at the position of a
/// heartbeat that was sent after the handler ended, so a lagging member cannot hide a removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recheck {
    AwaitsHeartbeat,
    AwaitsResponse,
    Due { position: u64 },
}

/// What to do with the feed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FeedPlan {
    Keep,
    Close,
    Open { from: Place, partitions: Vec<u32> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// In the feed.
    Active,
    /// Newly assigned, or backing off after a failure.
    Waiting { until_ms: u64 },
    /// The server has yet to say whether it has parked the failed event.
    Parking,
    /// Another worker may own it as soon as the next heartbeat is sent.
    Released,
}

struct Partition {
    number: u32,
    epoch: u64,
    phase: Phase,
    /// All of its events before this place are handled.
    place: Place,
    committed: Place,
    must_release: bool,
    /// The end of the event that failed last, and its number of failures.
    failures: (Place, u32),
}

impl Partition {
    fn new(lease: &PartitionLease) -> Partition {
        Partition {
            number: lease.partition,
            epoch: lease.epoch,
            phase: Phase::Waiting { until_ms: 0 },
            place: lease.place,
            committed: lease.place,
            must_release: false,
            failures: (Place::default(), 0),
        }
    }
}

#[derive(Default)]
pub(super) struct Scheduler {
    policy: RetryPolicy,
    partitions: Vec<Partition>,
    has_notices: bool,
    job: Option<Job>,
    /// An event whose handler outlasted the worker's ownership. The handler may have stored it
    /// after the next owner handled its removal notice.
    overdue: Option<(Place, Recheck)>,
    replays: Vec<ParkedEntry>,
    /// Repeated in every heartbeat until one succeeds.
    outcomes: Vec<EventOutcome>,
    /// The number of partitions with which the feed was opened.
    feed_partitions: usize,
    is_caught_up: bool,
    is_rebalancing: bool,
    turn_ends_ms: u64,
    lease_ends_ms: u64,
    heartbeat_ms: u64,
    /// After a change of filter, unmatched events may be the old filter's backlog. They are not
    /// committed until the handler has accepted an event. Notices pass any filter,
    /// so they do not count.
    may_commit: bool,
}

impl Scheduler {
    pub(super) fn new(policy: RetryPolicy, has_notices: bool) -> Scheduler {
        Scheduler { policy, has_notices, ..Scheduler::default() }
    }

    fn active(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().filter(|owned| owned.phase == Phase::Active)
    }

    /// The place before which all events of the worker's partitions are handled.
    pub(super) fn place(&self) -> Place {
        self.partitions.iter().map(|owned| owned.place).min().unwrap_or_default()
    }

    pub(super) fn state(&self, now_ms: u64) -> SubscriptionState {
        let has_backlog = self.overdue.is_some()
            || self.active().count() < self.partitions.len()
            || (!self.is_caught_up && !self.partitions.is_empty());
        if now_ms >= self.lease_ends_ms {
            SubscriptionState::Disconnected
        } else if has_backlog || self.is_rebalancing || !self.replays.is_empty() {
            SubscriptionState::CatchingUp
        } else {
            SubscriptionState::CaughtUp
        }
    }

    /// Whether a job may begin. The feed must not change or advance otherwise.
    pub(super) fn is_ready(&self, now_ms: u64) -> bool {
        let awaits_heartbeat =
            self.overdue.is_some_and(|(_, recheck)| !matches!(recheck, Recheck::Due { .. }));
        self.job.is_none() && !awaits_heartbeat && now_ms < self.lease_ends_ms
    }

    /// When the plan or the state next changes without any input.
    pub(super) fn wake_ms(&self) -> u64 {
        self.reopen_ms().min(self.lease_ends_ms)
    }

    fn reopen_ms(&self) -> u64 {
        let due = self.partitions.iter().map(|owned| match owned.phase {
            Phase::Waiting { until_ms } => until_ms,
            _ => u64::MAX,
        });
        let turn_ends_ms = self.active().next().map_or(0, |_| self.turn_ends_ms);
        due.min().unwrap_or(u64::MAX).max(turn_ends_ms)
    }

    /// The caller must follow the plan. A feed with too many partitions stays open while it
    /// `has_page`, so that one reopening serves several failures.
    pub(super) fn plan_feed(&mut self, now_ms: u64, has_page: bool) -> FeedPlan {
        let resumes = now_ms >= self.reopen_ms();
        if resumes {
            self.turn_ends_ms = u64::MAX;
            for owned in &mut self.partitions {
                if matches!(owned.phase, Phase::Waiting { until_ms } if until_ms <= now_ms) {
                    owned.phase = Phase::Active;
                }
            }
        }
        let Some(from) = self.active().map(|owned| owned.place).min() else {
            return FeedPlan::Close;
        };
        if !resumes && (has_page || self.active().count() == self.feed_partitions) {
            return FeedPlan::Keep;
        }
        let partitions = Vec::from_iter(self.active().map(|owned| owned.number));
        (self.feed_partitions, self.is_caught_up) = (partitions.len(), false);
        FeedPlan::Open { from, partitions }
    }

    /// Notes that the feed has nothing left to handle before a place.
    pub(super) fn advance(&mut self, place: Place) {
        for owned in self.partitions.iter_mut().filter(|owned| owned.phase == Phase::Active) {
            owned.place = owned.place.max(place);
        }
    }

    /// Notes that the feed has passed all events that existed when it opened.
    pub(super) fn caught_up(&mut self) {
        (self.is_caught_up, self.turn_ends_ms) = (true, 0);
    }

    /// Begins a job for the feed's next event, unless no partition needs it.
    pub(super) fn begin(&mut self, kind: JobKind, end: Place) -> bool {
        let job = Job { kind, end, is_delivered: false };
        self.job = self.partitions.iter().any(|owned| job.affects(owned)).then_some(job);
        self.job.is_some()
    }

    /// The event that has yet to be checked for removal.
    pub(super) fn overdue(&self) -> Option<Place> {
        self.overdue.map(|(event, _)| event)
    }

    /// Begins the job that precedes all others, and returns the event and the position to read at.
    /// Unless it succeeds, it is repeated after the next heartbeat.
    pub(super) fn begin_recheck(&mut self) -> Option<(Place, u64)> {
        let (event, Recheck::Due { position }) = self.overdue? else { return None };
        let end = Place { offset: event.offset.saturating_add(1), ..event };
        self.job = Some(Job { kind: JobKind::LateNotice, end, is_delivered: false });
        self.overdue = Some((event, Recheck::AwaitsHeartbeat));
        Some((event, position))
    }

    /// Whether another worker may own the job's partitions by now.
    fn may_have_lost(&self, job: Job, now_ms: u64) -> bool {
        job.kind != JobKind::LateNotice
            && (now_ms >= self.lease_ends_ms
                || !self.partitions.iter().any(|owned| job.affects(owned)))
    }

    /// Begins a job for a parked event whose replay was requested.
    pub(super) fn begin_replay(&mut self) -> Option<ParkedEntry> {
        while let Some(entry) = self.replays.pop() {
            let ParkedEntry { partition, event, replay, .. } = entry;
            let end = Place { offset: event.offset.saturating_add(1), ..event };
            let owner = self.partitions.iter().find(|owned| owned.number == partition);
            if let Some(epoch) = owner.map(|owned| owned.epoch)
                && !self.outcomes.iter().any(|outcome| outcome.event == event)
                && self.begin(JobKind::Replay { partition, epoch, replay }, end)
            {
                return Some(entry);
            }
        }
        None
    }

    /// Cancels an undelivered job if the worker may have lost its partition.
    pub(super) fn withdraw(&mut self, now_ms: u64) -> bool {
        let is_stale =
            self.job.is_some_and(|job| !job.is_delivered && self.may_have_lost(job, now_ms));
        if is_stale {
            self.cancel();
        }
        is_stale
    }

    /// Ends the job without an outcome.
    pub(super) fn cancel(&mut self) {
        self.job = None;
        self.release_idle();
    }

    pub(super) fn mark_delivered(&mut self) {
        if let Some(job) = &mut self.job {
            job.is_delivered = true;
        }
    }

    /// The job that the handler has.
    pub(super) fn delivered(&self) -> Option<Job> {
        self.job.filter(|job| job.is_delivered)
    }

    /// Ends the job, and returns how often it has failed.
    pub(super) fn settle(&mut self, error_type: Option<&str>, now_ms: u64) -> u32 {
        let Some(job) = self.job.take() else { return 0 };
        let mut attempts = u32::from(error_type.is_some());
        let may_have_copied = job.is_delivered && job.kind != JobKind::Notice;
        if self.has_notices && may_have_copied && self.may_have_lost(job, now_ms) {
            (self.overdue, self.heartbeat_ms) = (Some((job.event(), Recheck::AwaitsHeartbeat)), 0);
        }
        if job.kind == JobKind::LateNotice {
            self.overdue = self.overdue.filter(|_| error_type.is_some());
        } else if let JobKind::Replay { partition, epoch, replay } = job.kind {
            let (event, error_type) = (job.event(), error_type.unwrap_or_default().into());
            self.report(EventOutcome { partition, epoch, event, replay, attempts, error_type });
        } else if let Some(error_type) = error_type {
            attempts = attempts.max(self.block(job, error_type, now_ms));
            self.advance(job.end);
        } else {
            self.advance(job.end);
            self.may_commit |= job.kind != JobKind::Notice;
            self.turn_ends_ms = self.turn_ends_ms.min(now_ms + TURN_MS);
            self.heartbeat_ms = self.heartbeat_ms.min(now_ms + COMMIT_MS);
        }
        self.release_idle();
        attempts
    }

    /// Takes a failed job's partitions out of the feed.
    fn block(&mut self, job: Job, error_type: &str, now_ms: u64) -> u32 {
        // A retry need not search the earlier positions again.
        self.advance(Place::before(job.end.position));
        let affected = self.partitions.iter().filter(|owned| job.affects(owned));
        let earlier = affected.filter(|owned| owned.failures.0 == job.end).map(|o| o.failures.1);
        let attempts = earlier.max().unwrap_or(0).saturating_add(1);
        let mut parked = None;
        for owned in self.partitions.iter_mut().filter(|owned| job.affects(owned)) {
            owned.failures = (job.end, attempts);
            owned.phase = Phase::Waiting { until_ms: now_ms + self.policy.backoff_ms(attempts) };
            if job.kind != JobKind::Notice && self.policy.parks(attempts) {
                (owned.phase, parked) = (Phase::Parking, Some((owned.number, owned.epoch)));
            }
        }
        if let Some((partition, epoch)) = parked {
            let (event, error_type) = (job.event(), error_type.into());
            self.report(EventOutcome { partition, epoch, event, replay: 0, attempts, error_type });
        }
        attempts
    }

    fn report(&mut self, outcome: EventOutcome) {
        self.outcomes.push(outcome);
        self.heartbeat_ms = 0;
    }

    /// Hands over the partitions that the server wants back, except those of the current job.
    fn release_idle(&mut self) {
        for owned in self.partitions.iter_mut().filter(|owned| owned.must_release) {
            if owned.phase != Phase::Released && !self.job.is_some_and(|job| job.affects(owned)) {
                (owned.phase, self.heartbeat_ms) = (Phase::Released, 0);
            }
        }
    }

    /// When the next heartbeat is due.
    pub(super) fn heartbeat_ms(&self) -> u64 {
        self.heartbeat_ms
    }

    /// Puts the progress into a heartbeat. Only one may be outstanding.
    pub(super) fn fill_heartbeat(&mut self, request: &mut GroupHeartbeatRequest, now_ms: u64) {
        self.heartbeat_ms = now_ms + RENEWAL_MS;
        if let Some((_, recheck @ Recheck::AwaitsHeartbeat)) = &mut self.overdue {
            *recheck = Recheck::AwaitsResponse;
        }
        request.outcomes = self.outcomes.clone();
        request.commits.clear();
        for owned in &self.partitions {
            let advances = self.may_commit && owned.place > owned.committed;
            let (partition, epoch) = (owned.number, owned.epoch);
            let place = if advances { owned.place } else { Place::default() };
            let release = owned.phase == Phase::Released;
            if advances || release {
                request.commits.push(PartitionLease { partition, epoch, place, release });
            }
        }
    }

    /// Applies a response. The lease counts from `sent_ms`, so it ends before the server's does.
    pub(super) fn apply_heartbeat(
        &mut self,
        request: &GroupHeartbeatRequest,
        response: GroupHeartbeatResponse,
        sent_ms: u64,
    ) {
        self.lease_ends_ms = sent_ms + READER_LEASE_MS;
        if let Some((_, recheck @ Recheck::AwaitsResponse)) = &mut self.overdue {
            *recheck = Recheck::Due { position: response.position };
        }
        self.may_commit |= response.same_filter;
        self.is_rebalancing = response.is_rebalancing;
        if self.is_rebalancing {
            self.heartbeat_ms = self.heartbeat_ms.min(sent_ms + COMMIT_MS);
        }
        self.outcomes.drain(..request.outcomes.len());
        self.replays = response.replays;
        self.replays.reverse();
        let mut earlier = std::mem::take(&mut self.partitions).into_iter().peekable();
        for lease in &response.owned {
            while earlier.next_if(|owned| owned.number < lease.partition).is_some() {}
            let sent = request.commits.binary_search_by_key(&lease.partition, |c| c.partition);
            let sent = sent.ok().map(|index| &request.commits[index]);
            let is_same = |o: &Partition| (o.number, o.epoch) == (lease.partition, lease.epoch);
            let mut owned = match earlier.next_if(is_same) {
                Some(kept) if !sent.is_some_and(|commit| commit.release) => {
                    Partition { committed: sent.map_or(kept.committed, |c| c.place), ..kept }
                }
                _ => Partition::new(lease),
            };
            owned.must_release = lease.release;
            let parks = |o: &EventOutcome| o.partition == lease.partition && o.replay == 0;
            if owned.phase == Phase::Parking && !self.outcomes.iter().any(parks) {
                let (end, attempts) = owned.failures;
                // The server does not advance the partition if the list of parked events is full.
                let pause_ms =
                    if lease.place >= end { 0 } else { self.policy.backoff_ms(attempts) };
                owned.place = owned.place.max(lease.place);
                owned.phase = Phase::Waiting { until_ms: sent_ms + pause_ms };
            }
            self.partitions.push(owned);
        }
        self.release_idle();
    }
}
