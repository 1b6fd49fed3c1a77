//! Decides what the handler is given next.
//!
//! After a crash, nobody knows which event the handler had. The next owner therefore announces
//! each suspect before it delivers it: the server stores the attempt as failed, until the worker
//! reports otherwise.

use kimberlite_wire::{Place, WaitingEvent};

use super::{COMMIT_MS, Failure, Phase, Scheduler};

/// The error type of an attempt that its worker did not survive.
pub(super) const WORKER_LOST: &str = "WorkerLost";
/// A worker with `max_attempts` commits after this many events, so a crash leaves no more suspects.
pub(super) const MAX_SUSPECTS: u32 = 1_000;
/// The feed pauses while this many waiting events are unacknowledged.
const MAX_UNSTORED_WAITING: usize = 4_096;
/// How long a partition pauses if the group has no room for a waiting event.
const FULL_PAUSE_MS: u64 = 1_000;

/// What the scheduler does with an event that a feed has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offer {
    /// The event is not for the handler.
    Passed,
    /// It is part of the job.
    Taken,
    /// It must be offered again, after the job or a heartbeat.
    Later,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    Events,
    /// A removal notice, for all active partitions that have not passed it.
    Notice,
    /// The result of a search, which belongs to no partition.
    ExtraNotice,
    Replay {
        queue: Place,
        replay: u64,
        was_parked: bool,
    },
}

/// An event, and the ownership under which it is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) partition: u32,
    pub(super) epoch: u64,
    pub(super) event: Place,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) kind: JobKind,
    /// The first event.
    pub(super) event: Place,
    /// Empty if the event was parked while the handler ran.
    pub(super) items: Vec<Item>,
    max_items: usize,
    /// Its events were read after this removal.
    pub(super) last_removal: u64,
    pub(super) delivered_ms: Option<u64>,
    /// How often the handler has exceeded its deadline.
    pub(super) overruns: u32,
}

impl Job {
    pub(super) fn has(&self, partition: u32, epoch: u64) -> bool {
        self.items.iter().any(|item| (item.partition, item.epoch) == (partition, epoch))
    }

    pub(super) fn is_notice(&self) -> bool {
        matches!(self.kind, JobKind::Notice | JobKind::ExtraNotice)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Announcement {
    pub(super) item: Item,
    /// `None` until it is sent, and then whether the server has stored it.
    pub(super) progress: Option<bool>,
}

impl Announcement {
    pub(super) fn is_stored(self) -> bool {
        self.progress == Some(true)
    }
}

impl Scheduler {
    fn start(&mut self, kind: JobKind, event: Place, items: Vec<Item>, max_items: usize) -> Offer {
        self.job = Some(Job {
            kind,
            event,
            items,
            max_items,
            last_removal: self.last_removal,
            delivered_ms: None,
            overruns: 0,
        });
        Offer::Taken
    }

    /// Offers the feed's next event. Successive offers fill a batch.
    pub(crate) fn offer_event(
        &mut self,
        partition: u32,
        subject: Option<&str>,
        event: Place,
        now_ms: u64,
    ) -> Offer {
        let is_next = |owned: &&super::Partition| {
            owned.phase == Phase::Active && owned.place(self.feed_place) <= event
        };
        let Some(epoch) = self.owned(partition).filter(is_next).map(|owned| owned.epoch) else {
            return Offer::Passed;
        };
        let (item, queue) = (Item { partition, epoch, event }, self.queues.find(subject, event));
        let is_alone = event < self.alone_until
            || self.is_suspect(event)
            || self.failures.get(&event).is_some_and(|failure| failure.attempts > 0);
        if let Some(job) = &mut self.job {
            if queue.is_some() || is_alone {
                return Offer::Later;
            }
            job.items.push(item);
            return Offer::Taken;
        }
        if let Some(queue) = queue {
            return self.enqueue(item, queue, now_ms);
        }
        if self.has_too_many_suspects() {
            // A heartbeat that is under way may be enough.
            if self.changes[1] == self.changes[2] {
                self.heartbeat_ms = 0;
            }
            return Offer::Later;
        }
        let max_items = if is_alone { 1 } else { self.policy.batch_size() };
        let offer = self.admit(JobKind::Events, item);
        offer.unwrap_or_else(|| self.start(JobKind::Events, event, vec![item], max_items))
    }

    /// Puts an event behind the parked one of its subject, or else pauses its partition.
    fn enqueue(&mut self, item: Item, queue: Place, now_ms: u64) -> Offer {
        let Item { partition, epoch, event } = item;
        // A replay would never end if the feed kept adding to it.
        if !self.may_wait || self.queues.is_draining(queue) {
            let pause_ms = if self.may_wait { COMMIT_MS } else { FULL_PAUSE_MS };
            self.advance(Place::before(event.position));
            self.set_phase(partition, Phase::Waiting { until_ms: now_ms + pause_ms });
        } else if self.waiting.len() >= MAX_UNSTORED_WAITING {
            self.heartbeat_ms = 0;
            return Offer::Later;
        } else {
            self.waiting.push(WaitingEvent { partition, epoch, queue, event });
            self.advance(event.after_event());
            self.note_change(now_ms + COMMIT_MS);
            self.may_commit = true;
        }
        Offer::Passed
    }

    /// Offers the feed's next notice.
    pub(crate) fn offer_notice(&mut self, event: Place) -> Offer {
        let next = self.active().filter(|owned| owned.place(self.feed_place) <= event);
        let items = next.map(|owned| Item { partition: owned.number, epoch: owned.epoch, event });
        match Vec::from_iter(items) {
            items if items.is_empty() => Offer::Passed,
            _ if self.job.is_some() => Offer::Later,
            items => self.start(JobKind::Notice, event, items, 0),
        }
    }

    /// Begins a job for a notice that the first search has found.
    pub(crate) fn begin_extra_notice(&mut self, event: Place) {
        self.start(JobKind::ExtraNotice, event, Vec::new(), 0);
    }

    /// Begins a job for the next event of a replay. Returns the event, and the position to read at.
    pub(crate) fn begin_replay(&mut self, now_ms: u64) -> Option<(Place, u64)> {
        loop {
            let due = self.queues.due(now_ms).find_map(|(id, queue, event)| {
                let (partition, replay) = (queue.partition, queue.replay);
                let kind = JobKind::Replay { queue: id, replay, was_parked: queue.was_parked };
                Some((kind, Item { partition, epoch: self.owned(partition)?.epoch, event }, replay))
            });
            let (kind, item, replay) = due?;
            match self.admit(kind, item) {
                Some(Offer::Passed) => {}
                Some(_) => return None,
                None => {
                    self.start(kind, item.event, vec![item], 0);
                    return Some((item.event, replay));
                }
            }
        }
    }

    /// The queue whose event the job replays.
    pub(crate) fn replayed_queue(&self) -> Option<Place> {
        match self.job.as_ref()?.kind {
            JobKind::Replay { queue, .. } => Some(queue),
            JobKind::Events | JobKind::Notice | JobKind::ExtraNotice => None,
        }
    }

    /// Whether there is a job, and no more events may be offered for it.
    pub(crate) fn has_full_job(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.items.len() >= job.max_items)
    }

    fn is_suspect(&self, event: Place) -> bool {
        self.policy.has_limit() && self.suspects > 0 && event.position <= self.crash_position
    }

    /// Whether a crash in one more event would leave more suspects than the next owner announces.
    /// A fast handler gets this far while a commit is being written.
    fn has_too_many_suspects(&self) -> bool {
        let unlogged = self.changes[0] - self.changes[2];
        self.policy.has_limit()
            && self.policy.batch_size() == 1
            && unlogged >= u64::from(MAX_SUSPECTS)
    }

    /// `None` if the event may be delivered now. Otherwise, it is parked or announced.
    fn admit(&mut self, kind: JobKind, item: Item) -> Option<Offer> {
        let has_crashed =
            self.failures.get(&item.event).is_some_and(|f| f.error_type == WORKER_LOST);
        if has_crashed && self.is_exhausted(kind, item.event) {
            self.park(kind, item);
            return Some(Offer::Passed);
        }
        let needs_announcement =
            self.is_suspect(item.event) || (has_crashed && self.policy.has_limit());
        if !needs_announcement {
            return (self.changes[2] < self.retraction).then_some(Offer::Later);
        }
        if self.announcement.is_some_and(|a| a.item == item && a.is_stored()) {
            return None;
        }
        // If the event is not delivered after all, this entry retracts the announcement.
        let partition = item.partition;
        self.failures.entry(item.event).or_insert(Failure { partition, ..Failure::default() });
        self.announcement = Some(Announcement { item, progress: None });
        self.note_change(0);
        Some(Offer::Later)
    }

    /// Whether another worker may own one of the job's events by now.
    pub(super) fn may_have_lost(&self, job: &Job, now_ms: u64) -> bool {
        job.kind != JobKind::ExtraNotice
            && (now_ms >= self.lease_ends_ms
                || job.items.is_empty()
                || job.items.iter().any(|item| !self.owns(item.partition, item.epoch)))
    }

    /// Cancels an undelivered job if the worker may have lost its events, or they may be erased.
    pub(crate) fn withdraw(&mut self, now_ms: u64) -> bool {
        let is_stale = self.job.as_ref().is_some_and(|job| {
            job.delivered_ms.is_none()
                && (self.may_have_lost(job, now_ms) || job.last_removal != self.last_removal)
        });
        if is_stale {
            self.job = None;
            self.release_idle();
        }
        is_stale
    }

    /// Ends a replay whose event could not be read. It is tried again after a heartbeat.
    pub(crate) fn postpone_replay(&mut self, now_ms: u64) {
        if let Some(Job { kind: JobKind::Replay { queue, .. }, .. }) = self.job.take() {
            self.queues.pause(queue, now_ms + COMMIT_MS);
            self.heartbeat_ms = self.heartbeat_ms.min(now_ms + COMMIT_MS);
        }
        self.release_idle();
    }

    pub(crate) fn mark_delivered(&mut self, now_ms: u64) {
        if let Some(job) = &mut self.job {
            job.delivered_ms = Some(now_ms);
        }
    }

    /// The first event that the handler has.
    pub(crate) fn delivered(&self) -> Option<Place> {
        self.job.as_ref().filter(|job| job.delivered_ms.is_some()).map(|job| job.event)
    }
}
