//! Runs the scheduler against a model of the server, in simulated time.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::*;
use crate::subscription::options::WorkerOptions;

const PARTITIONS: u32 = 4;
const EVENTS: usize = 60;

/// Three events share each position.
fn end_of(index: usize) -> Place {
    Place { position: 1 + index as u64 / 3, stream_id: 1, offset: index as u64 + 1 }
}

struct Model {
    random: Rng,
    now_ms: u64,
    scheduler: Scheduler,
    log: Vec<JobKind>,
    /// The server's partitions. The epoch is 0 while the worker does not own one.
    stored: Vec<PartitionLease>,
    lease_ends_ms: u64,
    /// The partition and index of everything that was handled or parked.
    done: BTreeSet<(u32, usize)>,
    feed: Option<(Place, Vec<u32>)>,
    /// The index of the handler's event, and the partitions for which it was delivered.
    handling: Option<(usize, Vec<u32>)>,
    response: Option<(GroupHeartbeatRequest, GroupHeartbeatResponse, u64)>,
    has_faults: bool,
    /// An event that always fails.
    poison: Option<usize>,
}

impl Model {
    fn new(seed: u64, max_attempts: u64) -> Model {
        let mut random = Rng::with_seed(seed);
        let log = (0..EVENTS).map(|index| match index % 13 {
            12 => JobKind::Notice,
            _ => JobKind::Event { partition: random.u32(..PARTITIONS) },
        });
        let options = WorkerOptions { max_attempts, max_backoff_ms: 1, ..Default::default() };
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
        [JobKind::Notice, JobKind::Event { partition }].contains(&self.log[index])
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
        if let Some((request, response, sent_ms)) = self.response.take() {
            return self.scheduler.apply_heartbeat(&request, response, sent_ms);
        }
        if self.now_ms < self.scheduler.heartbeat_ms() {
            return;
        }
        let mut request = GroupHeartbeatRequest::default();
        self.scheduler.fill_heartbeat(&mut request, self.now_ms);
        self.store(&request);
        let mut response = GroupHeartbeatResponse { same_filter: true, ..Default::default() };
        for at in 0..self.stored.len() {
            if self.stored[at].epoch == 0 && !self.fault(2) {
                self.stored[at].epoch = self.now_ms;
            }
            self.stored[at].release = self.fault(12);
        }
        response.owned.extend(self.stored.iter().filter(|stored| stored.epoch != 0).cloned());
        self.lease_ends_ms = self.now_ms + READER_LEASE_MS;
        self.response = (!self.fault(6)).then_some((request, response, self.now_ms));
    }

    fn store(&mut self, request: &GroupHeartbeatRequest) {
        for outcome in &request.outcomes {
            let (index, is_full) = (outcome.event.offset as usize, self.fault(3));
            assert_eq!(self.log[index], JobKind::Event { partition: outcome.partition });
            let stored = &mut self.stored[outcome.partition as usize];
            if stored.epoch == outcome.epoch && !is_full {
                stored.place = stored.place.max(end_of(index));
                self.done.insert((outcome.partition, index));
            }
        }
        for commit in &request.commits {
            assert!(commit.place < self.first_open(commit.partition), "{commit:?} skips an event");
            let is_busy = self.handling.as_ref().is_some_and(|h| h.1.contains(&commit.partition));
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
            let is_sent = partitions.iter().any(|partition| self.belongs(index, *partition));
            if is_sent && self.scheduler.begin(self.log[index], end_of(index)) {
                self.feed = Some((end_of(index), partitions));
                return self.start_handler(index);
            }
        }
        self.feed = Some((end_of(EVENTS), partitions));
        self.scheduler.advance(end_of(EVENTS));
        self.scheduler.caught_up();
    }

    fn start_handler(&mut self, index: usize) {
        self.scheduler.mark_delivered();
        let job = self.scheduler.delivered().unwrap();
        let affected = self.scheduler.partitions.iter().filter(|owned| job.affects(owned));
        for owned in affected.clone() {
            assert_eq!(owned.epoch, self.stored[owned.number as usize].epoch, "a stale delivery");
            assert!(job.end <= self.first_open(owned.number), "{job:?} is out of order");
        }
        self.handling = Some((index, affected.map(|owned| owned.number).collect()));
    }

    fn finish_handler(&mut self) {
        let Some((index, partitions)) = self.handling.take() else { return };
        let fails = self.poison == Some(index) || self.fault(3);
        if !fails {
            self.done.extend(partitions.into_iter().map(|partition| (partition, index)));
        }
        self.scheduler.settle(fails.then_some("Failure"), self.now_ms);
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
        let mut model = Model { has_faults: true, ..Model::new(seed, seed % 3) };
        model.run(600);
        model.has_faults = false;
        model.run(1_000);
        assert_eq!(model.finished_partitions(), PARTITIONS);
    }
}

/// An event whose retry is always due blocks only its own partition.
#[test]
fn retries_do_not_starve_other_partitions() {
    let mut model = Model { poison: Some(0), ..Model::new(1, 0) };
    model.run(2_000);
    assert_eq!(model.finished_partitions(), PARTITIONS - 1);
}

/// A prepared event is withdrawn when the lease expires, but one that the handler has is not.
#[test]
fn an_expired_lease_withdraws_an_undelivered_event() {
    let mut model = Model { now_ms: 1, ..Model::new(1, 0) };
    model.heartbeat();
    model.heartbeat();
    let scheduler = &mut model.scheduler;
    scheduler.plan_feed(1, false);
    assert!(scheduler.begin(model.log[0], end_of(0)));
    assert!(!scheduler.withdraw(READER_LEASE_MS) && scheduler.withdraw(READER_LEASE_MS + 1));
    assert!(scheduler.begin(model.log[0], end_of(0)));
    scheduler.mark_delivered();
    assert!(!scheduler.withdraw(READER_LEASE_MS + 1));
}

/// A handler that outlasts the lease causes a recheck, which waits for a later heartbeat.
#[test]
fn an_overdue_event_is_rechecked() {
    for (settled_ms, poison) in [(2, None), (9_000, None), (9_000, Some(0))] {
        let mut model = Model { now_ms: 1, poison, ..Model::new(1, 0) };
        model.scheduler.has_notices = true;
        model.heartbeat();
        model.heartbeat();
        model.deliver();
        model.now_ms = settled_ms;
        model.heartbeat();
        model.finish_handler();
        model.heartbeat();
        assert_eq!(model.scheduler.is_ready(settled_ms), settled_ms == 2);
        model.heartbeat();
        model.heartbeat();
        assert_eq!(model.scheduler.begin_recheck().is_some(), settled_ms > 2);
    }
}
