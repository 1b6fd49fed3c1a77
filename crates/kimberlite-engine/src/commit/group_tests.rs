//! Worker groups over a state machine in memory, where tests decide when leases expire.

use std::collections::BTreeMap;

use kimberlite_log::StateMachine;
use kimberlite_wire::*;

use super::tests::{TestLog, append, caller, create_stream};
use crate::queue::{Heartbeat, ReaderChange, WriteOperation};
use crate::state::{Command, WorkerGroup};

const OPERATIONS_PER_SEED: usize = 150;

fn change(change: ReaderChange) -> WriteOperation {
    WriteOperation::Reader { caller: caller(), change }
}

fn heartbeat(request: GroupHeartbeatRequest) -> ReaderChange {
    ReaderChange::Heartbeat(Heartbeat { request, ..Default::default() }.into())
}

fn of(worker: u64) -> GroupHeartbeatRequest {
    GroupHeartbeatRequest { name: "g".into(), worker, ..Default::default() }
}

fn committing(worker: u64, owned: &[PartitionLease], place: Place) -> GroupHeartbeatRequest {
    let commits = owned.iter().map(|lease| PartitionLease { place, ..*lease }).collect();
    GroupHeartbeatRequest { commits, ..of(worker) }
}

impl TestLog {
    fn with_stream() -> TestLog {
        let mut log = TestLog::new();
        log.commit(vec![create_stream()]);
        log
    }

    /// Appends an event, and returns the place after it.
    fn append(&mut self) -> Place {
        self.commit(vec![append(0, 0)]).remove(0).unwrap();
        Place::before(self.machine.applied.position() + 1)
    }

    fn beat(&mut self, request: GroupHeartbeatRequest) -> Result<GroupHeartbeatResponse, Error> {
        // A stalled test must not let a lease expire.
        let group = self.group();
        let members = group.members().all();
        members.into_iter().for_each(|worker| _ = group.members().renew_lease(worker));
        match self.commit(vec![change(heartbeat(request))]).remove(0)? {
            Some(Response::GroupHeartbeat(response)) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    fn group(&self) -> WorkerGroup {
        let catalogue = self.machine.applied.catalogue();
        let reader = catalogue.tenant(1).unwrap().readers.get("g");
        reader.and_then(|reader| reader.group.clone()).unwrap_or_default()
    }

    /// Lets the workers release and take partitions as they are told; returns how many have moved.
    fn rebalance(&mut self, workers: &[u64]) -> usize {
        let before = self.group().partitions;
        for worker in workers.repeat(3) {
            let owned = self.beat(of(worker)).unwrap().owned;
            self.beat(committing(worker, &owned, Place::default())).unwrap();
        }
        let after = self.group().partitions;
        let counts = workers.iter().map(|w| after.iter().filter(|p| p.worker == *w).count());
        let (counts, even) = (Vec::from_iter(counts), 64 / workers.len());
        assert!(counts.iter().all(|count| (even..=even + 1).contains(count)), "{counts:?}");
        assert_eq!(counts.iter().sum::<usize>(), 64);
        after.iter().zip(before).filter(|(after, before)| after.epoch != before.epoch).count()
    }
}

/// A new worker gets an even share, and no other partition moves.
#[test]
fn joining_moves_the_fewest_partitions() {
    let (mut log, workers) = (TestLog::new(), [5, 2, 9, 1, 7, 3, 8]);
    log.rebalance(&workers[..1]);
    for count in 2..=workers.len() {
        let joined = log.beat(of(workers[count - 1])).unwrap();
        assert!(joined.owned.is_empty() && joined.is_rebalancing);
        assert_eq!(log.rebalance(&workers[..count]), 64 / count);
    }
}

/// Under joins, departures, expiries and delayed requests, a partition advances only for its
/// current owner and epoch, and is never taken from a live worker.
#[test]
fn only_current_owners_commit() {
    for seed in 1..=6u64 {
        let (mut log, mut state) = (TestLog::with_stream(), seed);
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        // Every response, with the number of times that each partition had changed hands by then.
        let mut known = BTreeMap::<u64, Vec<(Vec<PartitionLease>, [u32; 64])>>::new();
        let (mut handovers, mut stale_commits) = ([0; 64], 0);
        log.beat(of(1)).unwrap();
        for _ in 0..OPERATIONS_PER_SEED {
            let (worker, place, before) = (1 + below(4) as u64, log.append(), log.group());
            before.members().end_lease(below(24) as u64);
            let (live, history) = (before.members().all(), known.entry(worker).or_default());
            let delay = below(8).saturating_sub(4);
            let (owned, then) =
                history.iter().rev().nth(delay).cloned().unwrap_or((vec![], [0; 64]));
            let leave = below(12) == 0;
            let request = GroupHeartbeatRequest { leave, ..committing(worker, &owned, place) };
            let response = log.beat(request).unwrap();
            for (at, (old, new)) in before.partitions.iter().zip(log.group().partitions).enumerate()
            {
                let sent = owned.iter().find(|lease| lease.partition as usize == at);
                let valid = sent.filter(|_| then[at] == handovers[at]);
                stale_commits += usize::from(sent != valid && old.worker == worker);
                assert_eq!(new.place, valid.map_or(old.place, |_| place), "seed {seed}");
                let is_free = match old.worker == worker {
                    true => leave || valid.is_some_and(|lease| lease.release),
                    false => !live.contains(&old.worker),
                };
                assert!(
                    is_free || (new.worker, new.epoch) == (old.worker, old.epoch),
                    "seed {seed}"
                );
                handovers[at] += u32::from(is_free);
            }
            history.push((response.owned, handovers));
        }
        assert!(stale_commits > 0, "seed {seed} has no stale commit of a regained partition");
        log.rebalance(&[1, 2, 3, 4]);
    }
}

/// Workers that create a group in the same write do not both get its partitions.
#[test]
fn heartbeats_see_earlier_ones_of_their_write() {
    let mut log = TestLog::new();
    log.commit([1, 2].map(|worker| change(heartbeat(of(worker)))).into());
    assert_eq!([2, 1].map(|worker| log.beat(of(worker)).unwrap().owned.len()), [0, 64]);
}

/// Committing all partitions takes one small entry, and an idle group takes none.
#[test]
fn commits_are_small_and_idle_groups_write_nothing() {
    let mut log = TestLog::with_stream();
    let (owned, place, before) = (log.beat(of(1)).unwrap().owned, log.append(), log.group());
    for next in [place, place, Place::before(place.position + 1)] {
        assert_eq!(log.beat(committing(1, &owned, next)).unwrap().position, place.position);
    }
    let record = log.machine.applied.catalogue().tenant(1).unwrap().readers["g"].record.clone();
    let changes = log.group().changes_since(&before);
    let command = Command::SetGroup { tenant_id: 1, name: "g".into(), record, changes };
    assert!(command.encode().len() < 256, "{} bytes", command.encode().len());
}

/// Settings change only without other live workers, and the number of workers is limited.
#[test]
fn workers_must_agree_and_are_limited() {
    let mut log = TestLog::new();
    let typed = GroupHeartbeatRequest { filter: EventFilter::default().event_type("x"), ..of(2) };
    assert!(log.beat(of(1)).unwrap().same_filter);
    // The leader learns the filter from the first heartbeat after the group's creation.
    assert_eq!(log.beat(typed.clone()).unwrap_err().code, ErrorCode::Overloaded);
    log.beat(of(1)).unwrap();
    assert_eq!(log.beat(typed.clone()).unwrap_err().code, ErrorCode::InvalidArgument);
    log.group().members().end_lease(1);
    assert!(!log.beat(typed.clone()).unwrap().same_filter);
    let group = log.group();
    (2..=limit::GROUP_WORKERS).for_each(|worker| _ = group.members().renew_lease(worker));
    log.beat(GroupHeartbeatRequest { worker: 1, ..typed.clone() }).unwrap();
    let error = log.beat(GroupHeartbeatRequest { worker: u64::MAX, ..typed }).unwrap_err();
    assert_eq!(error.code, ErrorCode::LimitExceeded);
}

/// Checkpoints carry groups, and keep the mark of their use after their deletion.
#[test]
fn groups_survive_checkpoints() {
    let mut log = TestLog::with_stream();
    log.rebalance(&[1, 2, 3]);
    let PartitionLease { partition, epoch, .. } = log.beat(of(2)).unwrap().owned[1];
    let outcomes = vec![EventOutcome { partition, epoch, attempts: 3, ..Default::default() }];
    log.beat(GroupHeartbeatRequest { outcomes, ..of(2) }).unwrap();
    for (workers, parked) in [(3, 1), (0, 0)] {
        let mut restored = TestLog::new();
        restored.machine.restore(&log.machine.encode(1)).unwrap();
        assert!(restored.machine.applied.catalogue().has_format_3_readers);
        let (copy, original) = (restored.group(), log.group());
        assert_eq!(
            (copy.members().all().len(), copy.parked.len(), copy.id),
            (workers, parked, original.id)
        );
        assert!(copy.changes_since(&original).is_empty());
        log.commit(vec![change(ReaderChange::Delete { name: "g".into() })]);
    }
}

/// Waiting events, attempts and owed notices survive a checkpoint.
#[test]
fn waiting_events_survive_checkpoints() {
    let mut log = TestLog::with_stream();
    let join = GroupHeartbeatRequest { partition_count: 1, removal_notices: true, ..of(1) };
    let epoch = log.beat(join.clone()).unwrap().owned[0].epoch;
    let [first, second, third] = [(); 3].map(|()| Place { stream_id: 2, ..log.append() });
    let outcomes = vec![EventOutcome { epoch, event: first, attempts: 1, ..Default::default() }];
    let attempts = vec![EventAttempts { epoch, event: third, attempts: 2, ..Default::default() }];
    let report = WorkerReport { attempts, overdue: first, ..Default::default() };
    let waiting = vec![WaitingEvent { partition: 0, epoch, queue: first, event: second }];
    for (outcomes, waiting) in [(outcomes, vec![]), (vec![], waiting)] {
        let request = GroupHeartbeatRequest { outcomes, ..join.clone() };
        let beat =
            Heartbeat { request, report: Some(report.clone()), waiting, ..Default::default() };
        log.commit(vec![change(ReaderChange::Heartbeat(beat.into()))]).remove(0).unwrap();
    }
    let mut restored = TestLog::new();
    restored.machine.restore(&log.machine.encode(1)).unwrap();
    let group = restored.group();
    assert!(restored.machine.applied.catalogue().has_format_4_groups);
    assert_eq!(
        [group.parked.waiting() as usize, group.attempts.len(), group.owed_notices.len()],
        [1; 3]
    );
    assert!(group.parked.len() == 1 && group.changes_since(&log.group()).is_empty());
}
