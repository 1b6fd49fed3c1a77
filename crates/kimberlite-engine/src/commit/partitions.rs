//! What a heartbeat does to a group's partitions and parked events.
//!
//! Invariant: a partition changes owners only after a release or an expired lease, and passes a
//! failed event only in the entry that parks it.

use std::sync::Arc;

use kimberlite_wire::{
    EventOutcome, GroupHeartbeatRequest, ParkedEntry, PartitionLease, Place, limit,
};

use crate::state::{Partition, WorkerGroup};

/// Stores a worker's commits and outcomes, whose partition numbers are valid. `last_change` is the
/// position of the tenant's newest event or removal. Returns whether a partition has advanced.
pub(super) fn store_progress(
    group: &mut WorkerGroup,
    request: &GroupHeartbeatRequest,
    last_change: u64,
    now_ns: u64,
) -> bool {
    let before = group.partitions.clone();
    let owned = |partition: u32, epoch: u64| {
        let state = &before[partition as usize];
        (state.worker == request.worker && state.epoch == epoch).then_some(partition as usize)
    };
    for commit in &request.commits {
        let Some(at) = owned(commit.partition, commit.epoch) else { continue };
        let partition = &mut group.partitions[at];
        // Otherwise, idle workers could commit past each other's commits forever.
        if partition.place.position <= last_change {
            partition.place = partition.place.max(commit.place);
        }
        if commit.release {
            partition.worker = 0;
        }
    }
    let mut rejected = Vec::new();
    for outcome in &request.outcomes {
        let Some(at) = owned(outcome.partition, outcome.epoch) else { continue };
        let event = outcome.event;
        if outcome.replay != 0 {
            finish_replay(group, outcome, now_ns);
        } else if event < before[at].place {
            // This is a resend, which must not bring back a discarded event.
        } else if group.parked.len() as u64 >= limit::PARKED_EVENTS {
            rejected.push((at, event));
        } else {
            park(group, outcome, outcome.attempts, now_ns);
            let after = Place { offset: event.offset.saturating_add(1), ..event };
            group.partitions[at].place = group.partitions[at].place.max(after);
        }
    }
    for (at, event) in rejected {
        group.partitions[at].place = group.partitions[at].place.min(event);
    }
    group.partitions.iter().zip(&before).any(|(now, before)| now.place > before.place)
}

fn finish_replay(group: &mut WorkerGroup, outcome: &EventOutcome, now_ns: u64) {
    let Some(entry) = group.parked.get(&outcome.event) else { return };
    if (entry.replay, entry.partition) != (outcome.replay, outcome.partition) {
        return;
    }
    let attempts = entry.attempts.saturating_add(outcome.attempts);
    match outcome.attempts {
        0 => _ = Arc::make_mut(&mut group.parked).remove(&outcome.event),
        _ => park(group, outcome, attempts, now_ns),
    }
}

fn park(group: &mut WorkerGroup, outcome: &EventOutcome, attempts: u32, parked_ns: u64) {
    let EventOutcome { partition, event, error_type, .. } = outcome.clone();
    let entry = ParkedEntry { partition, event, replay: 0, attempts, error_type, parked_ns };
    Arc::make_mut(&mut group.parked).insert(event, entry);
}

/// Frees the partitions of all workers except the `live` ones, which are in ascending order.
pub(super) fn release_expired(partitions: &mut [Partition], live: &[u64]) {
    for partition in partitions.iter_mut().filter(|p| live.binary_search(&p.worker).is_err()) {
        partition.worker = 0;
    }
}

/// Gives a worker free partitions up to its share, and asks it to release those beyond. Returns its
/// partitions, and whether it is due more.
pub(super) fn assign(
    partitions: &mut [Partition],
    live: &[u64],
    worker: u64,
    epoch: u64,
) -> (Vec<PartitionLease>, bool) {
    release_expired(partitions, live);
    let Ok(own) = live.binary_search(&worker) else { return (Vec::new(), false) };
    let mut counts = vec![0; live.len()];
    for at in partitions.iter().filter_map(|partition| live.binary_search(&partition.worker).ok()) {
        counts[at] += 1;
    }
    let (even, remainder) = (partitions.len() / live.len(), partitions.len() % live.len());
    // The remainder stays with workers that already have more, so that the fewest partitions move.
    let priority = |at: usize| (counts[at] <= even, at);
    let rank = (0..live.len()).filter(|at| priority(*at) < priority(own)).count();
    let share = even + usize::from(rank < remainder);
    let free = partitions.iter_mut().filter(|partition| partition.worker == 0);
    for partition in free.take(share.saturating_sub(counts[own])) {
        (partition.worker, partition.epoch) = (worker, epoch);
    }
    let mut owned = Vec::new();
    for (partition, state) in (0..).zip(partitions.iter()).filter(|(_, p)| p.worker == worker) {
        let release = owned.len() >= share;
        owned.push(PartitionLease { partition, epoch: state.epoch, place: state.place, release });
    }
    let is_due_more = owned.len() < share;
    (owned, is_due_more)
}
