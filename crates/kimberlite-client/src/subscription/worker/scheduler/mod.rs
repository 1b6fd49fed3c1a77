//! Decides what a worker reads, delivers and commits. It uses no I/O, clock or randomness.
//!
//! One feed reads the active partitions in log order, and they all advance with it. A
//! partition that fails leaves the feed and keeps only its place. To retry, the feed reopens at that
//! place, so a blocked partition holds no events in memory and never delivers a stale copy.

mod heartbeats;
mod jobs;
mod outcomes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use kimberlite_wire::{EventOutcome, PartitionLease, Place, SubscriptionState, WaitingEvent};

pub(super) use self::jobs::Offer;
use self::jobs::{Announcement, Job};
use super::retry_policy::RetryPolicy;
use super::subject_queues::SubjectQueues;

/// The time from a success to its commit, and between heartbeats while partitions are expected.
const COMMIT_MS: u64 = 100;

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
    /// The server has yet to say whether it has parked this event.
    Parking { event: Place },
    /// Another worker may own it as soon as the next heartbeat is sent.
    Released,
}

struct Partition {
    number: u32,
    epoch: u64,
    phase: Phase,
    /// The partition's progress when the feed last opened, or when the partition left the feed.
    /// Read [`Partition::place`] instead, which adds the feed's progress since then.
    own_place: Place,
    committed: Place,
    must_release: bool,
}

impl Partition {
    fn new(lease: &PartitionLease) -> Partition {
        Partition {
            number: lease.partition,
            epoch: lease.epoch,
            phase: Phase::Waiting { until_ms: 0 },
            own_place: lease.place,
            committed: lease.place,
            must_release: false,
        }
    }

    /// All of its events before this place are handled, parked or waiting.
    fn place(&self, feed_place: Place) -> Place {
        if self.phase == Phase::Active { self.own_place.max(feed_place) } else { self.own_place }
    }

    /// Takes it out of the feed, if it is in it.
    fn deactivate(&mut self, phase: Phase, feed_place: Place) {
        debug_assert_ne!(phase, Phase::Active);
        self.own_place = self.place(feed_place);
        self.phase = phase;
    }
}

/// The history of an event that is neither handled nor parked.
#[derive(Default)]
struct Failure {
    partition: u32,
    /// The failures that count toward parking it, including those of earlier owners.
    attempts: u32,
    /// This worker's failures of any kind, which determine the backoff.
    retries: u32,
    error_type: String,
    is_notice: bool,
}

/// Removal notices to deliver outside the feed, before anything else.
#[derive(Clone)]
pub(super) struct NoticeSearch {
    pub(super) from: Place,
    /// If there are any, only the notices that list one of these events. A handler outlasted the
    /// worker's ownership of them, and may have stored them after the next owner got their notices.
    pub(super) overdue: Vec<Place>,
    /// Otherwise, the server's number for this repetition.
    notices_ns: u64,
}

#[derive(Default)]
pub(super) struct Scheduler {
    policy: RetryPolicy,
    has_notices: bool,
    /// In ascending order.
    partitions: Vec<Partition>,
    /// All active partitions have reached this place. They share it, so that settling an event
    /// takes the same time with any number of them.
    feed_place: Place,
    pub(super) queues: SubjectQueues,
    failures: BTreeMap<Place, Failure>,
    job: Option<Job>,
    announcement: Option<Announcement>,
    searches: VecDeque<NoticeSearch>,
    /// The failures of the first search's notice, and when it is retried.
    search_retry: (u32, u64),
    notices_done_ns: u64,
    /// These two are repeated in every heartbeat until one succeeds.
    outcomes: Vec<EventOutcome>,
    waiting: Vec<WaitingEvent>,
    /// The numbers of changes that must be logged: made, sent, and acknowledged.
    changes: [u64; 3],
    /// The number of partitions with which the feed was opened; 0 if it must be opened again.
    feed_partitions: usize,
    /// Whether the program has asked the worker to stop, which excuses an unsettled job.
    pub(super) is_stopped: bool,
    is_caught_up: bool,
    is_rebalancing: bool,
    /// Whether a replay comes before the feed's next event. They take turns.
    pub(super) prefers_replay: bool,
    /// A batch has failed, so the events before this place are delivered one by one.
    alone_until: Place,
    /// How many more events up to `crash_position` are announced. Each counts for the milliseconds
    /// that its handler takes.
    suspects: u32,
    /// The change that ends the last announcement. Until it is logged, a crash would count against
    /// that event.
    retraction: u64,
    turn_ends_ms: u64,
    lease_ends_ms: u64,
    heartbeat_ms: u64,
    /// When the last heartbeat was sent that the server had to log.
    commit_ms: u64,
    /// After a change of filter, unmatched events may be the old filter's backlog. They are not
    /// committed until the handler has accepted an event. Notices pass any filter,
    /// so they do not count.
    may_commit: bool,
    /// This field and the next two come from the last response to a heartbeat.
    may_wait: bool,
    last_removal: u64,
    crash_position: u64,
}

impl Scheduler {
    pub(super) fn new(policy: RetryPolicy, has_notices: bool) -> Scheduler {
        Scheduler { policy, has_notices, ..Scheduler::default() }
    }

    fn active(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().filter(|owned| owned.phase == Phase::Active)
    }

    /// A partition that the worker owns and has not released.
    fn owned(&self, number: u32) -> Option<&Partition> {
        let at = self.partitions.binary_search_by_key(&number, |owned| owned.number).ok()?;
        Some(&self.partitions[at]).filter(|owned| owned.phase != Phase::Released)
    }

    fn owns(&self, number: u32, epoch: u64) -> bool {
        self.owned(number).is_some_and(|owned| owned.epoch == epoch)
    }

    fn set_phase(&mut self, number: u32, phase: Phase) {
        if let Ok(at) = self.partitions.binary_search_by_key(&number, |owned| owned.number) {
            self.partitions[at].deactivate(phase, self.feed_place);
        }
    }

    /// The place before which all events of the worker's partitions are handled.
    pub(super) fn place(&self) -> Place {
        self.partitions.iter().map(|owned| owned.place(self.feed_place)).min().unwrap_or_default()
    }

    pub(super) fn state(&self, now_ms: u64) -> SubscriptionState {
        let has_backlog = !self.searches.is_empty()
            || self.active().count() < self.partitions.len()
            || (!self.is_caught_up && !self.partitions.is_empty());
        if now_ms >= self.lease_ends_ms {
            SubscriptionState::Disconnected
        } else if has_backlog || self.is_rebalancing || self.queues.has_replays() {
            SubscriptionState::CatchingUp
        } else {
            SubscriptionState::CaughtUp
        }
    }

    /// Whether a job may begin. The feed must not change or advance otherwise.
    pub(super) fn is_ready(&self, now_ms: u64) -> bool {
        self.job.is_none()
            && self.announcement.is_none_or(|announcement| announcement.is_stored())
            && (self.search_retry.1..self.lease_ends_ms).contains(&now_ms)
    }

    /// Whether the next job comes from the feed's current page, because nothing else is due: no
    /// search, lookup, replay, retry or new partition.
    pub(super) fn may_continue_page(&self, now_ms: u64) -> bool {
        self.is_ready(now_ms)
            && self.has_current_feed()
            && self.searches.is_empty()
            && self.queues.next_unknown(now_ms).is_none()
            && self.queues.due(now_ms).next().is_none()
            && !self.must_reopen(now_ms)
    }

    /// When the plan or the state next changes without any input.
    pub(super) fn wake_ms(&self, now_ms: u64) -> u64 {
        let times = [self.reopen_ms(), self.lease_ends_ms, self.search_retry.1];
        let later = times.into_iter().chain(self.queues.retry_times()).filter(|at| *at > now_ms);
        later.min().unwrap_or(u64::MAX)
    }

    /// When a waiting partition may return to the feed: not before the worker has looked up the
    /// subjects of the partition's parked events.
    fn due_ms(&self, owned: &Partition) -> u64 {
        match owned.phase {
            Phase::Waiting { until_ms } if !self.queues.has_unknown(owned.number) => until_ms,
            _ => u64::MAX,
        }
    }

    fn reopen_ms(&self) -> u64 {
        let turn_ends_ms = self.active().next().map_or(0, |_| self.turn_ends_ms);
        let due = self.partitions.iter().map(|owned| self.due_ms(owned));
        due.min().unwrap_or(u64::MAX).max(turn_ends_ms)
    }

    /// Whether the feed was opened after the last removal that the worker knows of.
    pub(super) fn has_current_feed(&self) -> bool {
        self.feed_partitions > 0
    }

    /// Whether a waiting partition is due.
    pub(super) fn must_reopen(&self, now_ms: u64) -> bool {
        now_ms >= self.reopen_ms()
    }

    /// The caller must follow the plan. A feed with too many partitions stays open while it
    /// `has_page`, so that one reopening serves several failures.
    pub(super) fn plan_feed(&mut self, now_ms: u64, has_page: bool) -> FeedPlan {
        if self.must_reopen(now_ms) {
            (self.turn_ends_ms, self.feed_partitions) = (u64::MAX, 0);
            // The partitions that return have not reached the old feed's place.
            let feed_place = std::mem::take(&mut self.feed_place);
            for at in 0..self.partitions.len() {
                let is_due = self.due_ms(&self.partitions[at]) <= now_ms;
                let owned = &mut self.partitions[at];
                owned.own_place = owned.place(feed_place);
                if is_due {
                    owned.phase = Phase::Active;
                }
            }
        }
        let Some(from) = self.active().map(|owned| owned.place(self.feed_place)).min() else {
            return FeedPlan::Close;
        };
        if self.feed_partitions > 0 && (has_page || self.active().count() == self.feed_partitions) {
            return FeedPlan::Keep;
        }
        let partitions = Vec::from_iter(self.active().map(|owned| owned.number));
        (self.feed_partitions, self.is_caught_up) = (partitions.len(), false);
        FeedPlan::Open { from, partitions }
    }

    /// Notes that the feed has nothing left to handle before a place.
    pub(super) fn advance(&mut self, place: Place) {
        self.feed_place = self.feed_place.max(place);
    }

    /// Notes that the feed has passed all events that existed when it opened.
    pub(super) fn caught_up(&mut self) {
        (self.is_caught_up, self.turn_ends_ms) = (true, 0);
        // A writer may be waiting for the last event.
        if self.changes[0] > self.changes[1] {
            self.heartbeat_ms = self.heartbeat_ms.min(self.commit_ms + COMMIT_MS);
        }
    }

    /// The position of the newest removal that the worker knows of.
    pub(super) fn last_removal(&self) -> u64 {
        self.last_removal
    }

    pub(super) fn search(&self) -> Option<&NoticeSearch> {
        self.searches.front()
    }

    pub(super) fn finish_search(&mut self) {
        if let Some(search) = self.searches.pop_front().filter(|search| search.notices_ns != 0) {
            (self.notices_done_ns, self.heartbeat_ms) = (search.notices_ns, 0);
        }
    }

    /// Notes something that a heartbeat must log by this time.
    fn note_change(&mut self, due_ms: u64) {
        self.changes[0] += 1;
        self.heartbeat_ms = self.heartbeat_ms.min(due_ms);
    }

    /// Hands over the partitions that the server wants back, except those of the current job.
    fn release_idle(&mut self) {
        for owned in self.partitions.iter_mut().filter(|owned| owned.must_release) {
            let is_busy = self.job.as_ref().is_some_and(|job| job.has(owned.number, owned.epoch));
            if owned.phase != Phase::Released && !is_busy {
                owned.deactivate(Phase::Released, self.feed_place);
                self.heartbeat_ms = 0;
            }
        }
    }
}
