//! Runs the scheduler against a model of the server, in simulated time.

use std::collections::BTreeSet;

use fastrand::Rng;
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    GroupHeartbeatRequest, GroupHeartbeatResponse, GroupState, HandlerOutcome, ParkedQueue,
};

use super::heartbeats::HeartbeatTags;
use super::*;
use crate::subscription::options::WorkerOptions;

const PARTITIONS: u32 = 4;
const EVENTS: usize = 60;

/// Three events share each position.
fn end_of(index: usize) -> Place {
    Place { position: 1 + index as u64 / 3, stream_id: 1, offset: index as u64 + 1 }
}

fn event_of(index: usize) -> Place {
    Place { offset: index as u64, ..end_of(index) }
}

struct Model {
    random: Rng,
    now_ms: u64,
    scheduler: Scheduler,
    /// The partition of each event; `None` for a notice.
    log: Vec<Option<u32>>,
    /// The server's partitions. The epoch is 0 while the worker does not own one.
    stored: Vec<PartitionLease>,
    lease_ends_ms: u64,
    /// The partition and index of everything that was handled or parked.
    done: BTreeSet<(u32, usize)>,
    feed: Option<(Place, Vec<u32>)>,
    /// The partition and index of everything that the handler has.
    handling: Option<Vec<(u32, usize)>>,
    response: Option<(GroupHeartbeatRequest, HeartbeatTags, GroupHeartbeatResponse, u64)>,
    has_faults: bool,
    /// An event that always fails.
    poison: Option<usize>,
}

impl Model {
    fn new(seed: u64, max_attempts: u64, batch_size: u64) -> Model {
        let mut random = Rng::with_seed(seed);
        let log = (0..EVENTS).map(|index| match index % 13 {
            12 => None,
            _ => Some(random.u32(..PARTITIONS)),
        });
        let options =
            WorkerOptions { max_attempts, batch_size, max_backoff_ms: 1, ..Default::default() };
        let unowned = |partition| PartitionLease { partition, ..Default::default() };
        Model {
            log: log.collect(),
            random,
            now_ms: 0,
            scheduler: Scheduler::new(RetryPolicy::new(options).unwrap(), false),
            stored: (0..PARTITIONS).map(unowned).collect(),
            lease_ends_ms: 0,
            done: BTreeSet::new(),
            feed: None,
            handling: None,
            response: None,
            has_faults: false,
            poison: None,
        }
    }

    fn fault(&mut self, one_in: u32) -> bool {
        self.has_faults && self.random.u32(..one_in) == 0
    }

    fn belongs(&self, index: usize, partition: u32) -> bool {
        [None, Some(partition)].contains(&self.log[index])
    }

    /// The end of the partition's first event that is neither handled nor parked.
    fn first_open(&self, partition: u32) -> Place {
        let is_open =
            |i: &usize| self.belongs(*i, partition) && !self.done.contains(&(partition, *i));
        (0..EVENTS).find(is_open).map_or(Place::before(u64::MAX), end_of)
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.now_ms += if self.fault(150) { READER_LEASE_MS } else { self.random.u64(1..40) };
            if self.now_ms >= self.lease_ends_ms {
                self.stored.iter_mut().for_each(|stored| stored.epoch = 0);
                // An expired lease is the one case in which a handler may overlap with a new owner.
                self.finish_handler();
            }
            match self.random.u32(..3) {
                0 => self.heartbeat(),
                1 => self.deliver(),
                _ => self.finish_handler(),
            }
        }
    }

    fn heartbeat(&mut self) {
        if let Some((request, tags, response, sent_ms)) = self.response.take() {
            let state = GroupState { may_wait: true, ..GroupState::default() };
            return self.scheduler.apply_heartbeat((&request, &tags), (response, state), sent_ms);
        }
        if self.now_ms < self.scheduler.heartbeat_ms() {
            return;
        }
        let mut request = GroupHeartbeatRequest::default();
        let tags = self.scheduler.fill_heartbeat(&mut request, self.now_ms);
        if !tags.report.is_passive {
            self.store(&request);
        }
        let mut response = GroupHeartbeatResponse { same_filter: true, ..Default::default() };
        for at in 0..self.stored.len() {
            if self.stored[at].epoch == 0 && !self.fault(2) {
                self.stored[at].epoch = self.now_ms;
            }
            self.stored[at].release = self.fault(12);
        }
        response.owned.extend(self.stored.iter().filter(|stored| stored.epoch != 0).cloned());
        self.lease_ends_ms = self.now_ms + READER_LEASE_MS;
        self.response = (!self.fault(6)).then_some((request, tags, response, self.now_ms));
    }

    fn store(&mut self, request: &GroupHeartbeatRequest) {
        for outcome in &request.outcomes {
            let (index, is_full) = (outcome.event.offset as usize, self.fault(3));
            assert_eq!(self.log[index], Some(outcome.partition));
            let stored = &mut self.stored[outcome.partition as usize];
            if stored.epoch == outcome.epoch && !is_full {
                stored.place = stored.place.max(end_of(index));
                self.done.insert((outcome.partition, index));
            }
        }
        for commit in &request.commits {
            assert!(commit.place < self.first_open(commit.partition), "{commit:?} skips an event");
            let is_busy = self.handling.iter().flatten().any(|h| h.0 == commit.partition);
            assert!(!(commit.release && is_busy), "{commit:?} overtakes the handler");
            let stored = &mut self.stored[commit.partition as usize];
            if stored.epoch == commit.epoch {
                stored.place = stored.place.max(commit.place);
                stored.epoch = if commit.release { 0 } else { stored.epoch };
            }
        }
    }

    fn deliver(&mut self) {
        if !self.scheduler.is_ready(self.now_ms) {
            return;
        }
        match self.scheduler.plan_feed(self.now_ms, self.random.bool()) {
            FeedPlan::Keep => {}
            FeedPlan::Close => self.feed = None,
            FeedPlan::Open { from, partitions } => self.feed = Some((from, partitions)),
        }
        let Some((from, partitions)) = self.feed.take() else { return };
        for index in (0..EVENTS).filter(|index| end_of(*index) > from) {
            let offer = match self.log[index] {
                _ if !partitions.iter().any(|partition| self.belongs(index, *partition)) => {
                    continue;
                }
                Some(number) => {
                    self.scheduler.offer_event(number, None, event_of(index), self.now_ms)
                }
                None => self.scheduler.offer_notice(event_of(index)),
            };
            if offer == Offer::Later || self.scheduler.has_full_job() {
                break;
            }
        }
        if let Some(job) = &self.scheduler.job {
            self.feed = Some((job.event, partitions));
            return self.start_handler();
        }
        self.feed = Some((end_of(EVENTS), partitions));
        self.scheduler.advance(end_of(EVENTS));
        self.scheduler.caught_up();
    }

    fn start_handler(&mut self) {
        self.scheduler.mark_delivered(self.now_ms);
        let (items, mut handling) = (&self.scheduler.job.as_ref().unwrap().items, Vec::new());
        for item in items {
            let (partition, index) = (item.partition, item.event.offset as usize);
            assert_eq!(item.epoch, self.stored[partition as usize].epoch, "a stale delivery");
            let is_before = |i: usize| {
                self.done.contains(&(partition, i)) || handling.contains(&(partition, i))
            };
            let mut earlier = (0..index).filter(|earlier| self.belongs(*earlier, partition));
            assert!(earlier.all(is_before), "{item:?} is out of order");
            handling.push((partition, index));
        }
        self.handling = Some(handling);
    }

    fn finish_handler(&mut self) {
        let Some(items) = self.handling.take() else { return };
        let outcome = match items.iter().any(|item| self.poison == Some(item.1)) {
            true => HandlerOutcome::Failed,
            false if self.fault(3) => HandlerOutcome::ALL[self.random.usize(1..4)],
            false => HandlerOutcome::Handled,
        };
        if outcome == HandlerOutcome::Handled {
            self.done.extend(items);
        }
        self.scheduler.settle(outcome, "Failure", self.now_ms);
    }

    fn finished_partitions(&self) -> u32 {
        self.stored.iter().filter(|stored| stored.place == end_of(EVENTS)).count() as u32
    }
}

/// Under failures, handovers, expired leases, lost responses and a full list of parked events,
/// deliveries are in order and owned, no commit skips an event, and everything is committed.
#[test]
fn faults_lose_and_reorder_nothing() {
    for seed in kimberlite_testbed::seeds(60, 5_000) {
        println!("seed {seed}");
        let mut model = Model { has_faults: true, ..Model::new(seed, seed % 3, seed % 4) };
        model.run(600);
        model.has_faults = false;
        // Progress without handled events is stored only once a minute.
        model.run(4_500);
        assert_eq!(model.finished_partitions(), PARTITIONS);
    }
}

/// An event whose retry is always due blocks only its own partition.
#[test]
fn retries_do_not_starve_other_partitions() {
    let mut model = Model { poison: Some(0), ..Model::new(1, 0, 1) };
    model.run(2_000);
    assert_eq!(model.finished_partitions(), PARTITIONS - 1);
}

/// A prepared event is withdrawn when the lease expires, but one that the handler has is not.
#[test]
fn an_expired_lease_withdraws_an_undelivered_event() {
    let mut model = Model { now_ms: 1, ..Model::new(1, 0, 1) };
    model.heartbeat();
    model.heartbeat();
    let scheduler = &mut model.scheduler;
    scheduler.plan_feed(1, false);
    assert!(scheduler.offer_event(model.log[0].unwrap(), None, event_of(0), 1) == Offer::Taken);
    assert!(!scheduler.withdraw(READER_LEASE_MS) && scheduler.withdraw(READER_LEASE_MS + 1));
    assert!(scheduler.offer_event(model.log[0].unwrap(), None, event_of(0), 1) == Offer::Taken);
    scheduler.mark_delivered(1);
    assert!(!scheduler.withdraw(READER_LEASE_MS + 1));
}

/// A worker that owns all partitions and has opened its feed, at the time 1.
fn reading_model(max_attempts: u64) -> Model {
    let mut model = Model { now_ms: 1, ..Model::new(1, max_attempts, 1) };
    model.heartbeat();
    model.heartbeat();
    model.scheduler.plan_feed(1, false);
    model
}

/// Offers an event of partition 0, and lets the handler succeed if the scheduler takes it.
fn handle(scheduler: &mut Scheduler, index: usize) -> Offer {
    let offer = scheduler.offer_event(0, None, event_of(index), 1);
    scheduler.mark_delivered(1);
    scheduler.settle(HandlerOutcome::Handled, "", 1);
    offer
}

/// A page continues only within the lease, without a job, and while nothing else is due.
#[test]
fn other_work_interrupts_a_page() {
    let interruptions: [fn(&mut Scheduler); 7] = [
        |scheduler| scheduler.lease_ends_ms = 1,
        |scheduler| scheduler.feed_partitions = 0,
        |scheduler| scheduler.begin_extra_notice(event_of(1)),
        |scheduler| {
            let search = NoticeSearch { from: event_of(0), overdue: Vec::new(), notices_ns: 1 };
            scheduler.searches.push_back(search);
        },
        |scheduler| {
            scheduler.set_phase(1, Phase::Waiting { until_ms: 1 });
            scheduler.caught_up();
        },
        |scheduler| {
            let unknown = ParkedQueue { sample: event_of(0), ..ParkedQueue::default() };
            scheduler.queues.apply(vec![unknown], &[], &[]);
        },
        |scheduler| {
            let due = ParkedQueue { replay: 1, next: vec![event_of(0)], ..ParkedQueue::default() };
            scheduler.queues.apply(vec![due], &[], &[]);
        },
    ];
    for (number, interrupt) in interruptions.into_iter().enumerate() {
        let mut scheduler = reading_model(0).scheduler;
        assert_eq!(handle(&mut scheduler, 0), Offer::Taken);
        assert!(scheduler.may_continue_page(1));
        interrupt(&mut scheduler);
        assert!(!scheduler.may_continue_page(1), "interruption {number}");
    }
}

/// With max_attempts, a worker waits for its commit before it gets beyond the events that the next
/// owner would suspect of a crash.
#[test]
fn a_fast_handler_waits_for_its_commit() {
    let limit = jobs::MAX_SUSPECTS as usize;
    for (max_attempts, expected) in [(0, Offer::Taken), (1, Offer::Later)] {
        let mut scheduler = reading_model(max_attempts).scheduler;
        for index in 0..limit {
            assert_eq!(handle(&mut scheduler, index), Offer::Taken);
        }
        let mut request = GroupHeartbeatRequest::default();
        let tags = scheduler.fill_heartbeat(&mut request, 1);
        assert_eq!(handle(&mut scheduler, limit), expected);
        let owned = request.commits.clone();
        let response = GroupHeartbeatResponse { owned, ..Default::default() };
        scheduler.apply_heartbeat((&request, &tags), (response, GroupState::default()), 1);
        assert_eq!(handle(&mut scheduler, limit + 1), Offer::Taken);
    }
}

/// A handler that outlasts the lease causes a search for its notice, which the server learns of.
#[test]
fn an_overdue_event_is_rechecked() {
    for (settled_ms, poison) in [(2, None), (9_000, None), (9_000, Some(0))] {
        let mut model = Model { now_ms: 1, poison, ..Model::new(1, 0, 1) };
        model.scheduler.has_notices = true;
        model.heartbeat();
        model.heartbeat();
        model.deliver();
        model.now_ms = settled_ms;
        model.heartbeat();
        model.finish_handler();
        assert_eq!(model.scheduler.search().is_some(), settled_ms > 2);
        let tags = model.scheduler.fill_heartbeat(&mut Default::default(), settled_ms);
        assert_eq!(tags.report.overdue == event_of(0), settled_ms > 2);
    }
}
