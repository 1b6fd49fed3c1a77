//! What a heartbeat does to a group's partitions and failed events.
//!
//! Invariant: a partition changes owners only after a release or an expired lease, and passes an
//! unhandled event only in the entry that parks, queues or skips it.

use std::sync::Arc;

use kimberlite_wire::{
    EventAttempts, EventOutcome, ParkedEntry, PartitionLease, Place, WaitingEvent, limit,
};

use crate::queue::Heartbeat;
use crate::state::{Partition, WorkerGroup};

/// When a heartbeat takes effect.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    /// The position of its entry, which also numbers its epochs and replays.
    pub(super) position: u64,
    pub(super) now_ns: u64,
    /// The position of the tenant's newest event or removal.
    pub(super) last_change: u64,
}

/// Stores a worker's commits, waiting events and outcomes, whose partition numbers are valid.
/// Returns whether a partition has advanced.
pub(super) fn store_progress(group: &mut WorkerGroup, beat: &Heartbeat, moment: Moment) -> bool {
    let (request, before) = (&beat.request, group.partitions.clone());
    // Anything before the stored place is a resend, which must not bring back a discarded event.
    let is_new = |partition: u32, event: Place| event >= before[partition as usize].place;
    for commit in &request.commits {
        let is_owner = group.is_owner(request.worker, commit.partition, commit.epoch);
        let partition = &mut group.partitions[commit.partition as usize];
        // Otherwise, idle workers could commit past each other's commits forever.
        if is_owner && partition.place.position <= moment.last_change {
            partition.place = partition.place.max(commit.place);
        }
    }
    let mut room = limit::WAITING_EVENTS.saturating_sub(group.parked.waiting());
    for waiting @ &WaitingEvent { partition, epoch, event, .. } in &beat.waiting {
        if group.is_owner(request.worker, partition, epoch) && is_new(partition, event) {
            let is_queued = room > 0 && enqueue(group, waiting, moment);
            room -= u64::from(is_queued);
            let state = &mut group.partitions[partition as usize];
            match is_queued {
                true => state.place = state.place.max(event.after_event()),
                // The worker has continued past the event, and must restart at it.
                false => (state.place, state.epoch) = (state.place.min(event), moment.position),
            }
        }
    }
    let mut rejected = Vec::new();
    for outcome @ &EventOutcome { partition, epoch, event, .. } in &request.outcomes {
        let at = partition as usize;
        if !group.is_owner(request.worker, partition, epoch) {
        } else if outcome.replay != 0 {
            finish_replay(group, outcome, moment);
        } else if !is_new(partition, event) {
        } else if group.parked.len() as u64 >= limit::PARKED_EVENTS {
            rejected.push((at, event));
        } else {
            group.parked.start(event, parked(outcome, outcome.attempts, moment));
            group.partitions[at].place = group.partitions[at].place.max(event.after_event());
        }
    }
    for (at, event) in rejected {
        group.partitions[at].place = group.partitions[at].place.min(event);
    }
    group.partitions.iter().zip(&before).any(|(now, before)| now.place > before.place)
}

fn enqueue(group: &mut WorkerGroup, waiting: &WaitingEvent, moment: Moment) -> bool {
    let WaitingEvent { partition, queue: id, event, .. } = *waiting;
    let has_room = (group.parked.len() as u64) < limit::PARKED_EVENTS;
    match group.parked.edit().get_mut(&id) {
        Some(queue) => {
            let is_next =
                queue.first.partition == partition && queue.events().next_back() < Some(event);
            Arc::make_mut(&mut queue.waiting).extend(is_next.then_some(event));
            is_next
        }
        None if has_room && id < event => {
            let (replay, parked_ns) = (moment.position, moment.now_ns);
            let first = ParkedEntry { partition, event, replay, parked_ns, ..Default::default() };
            group.parked.start(id, first);
            true
        }
        None => false,
    }
}

fn finish_replay(group: &mut WorkerGroup, outcome: &EventOutcome, moment: Moment) {
    let Some((id, queue)) = group.parked.with_first(outcome.event) else { return };
    if (queue.first.replay, queue.first.partition) != (outcome.replay, outcome.partition) {
        return;
    }
    let attempts = queue.first.attempts.saturating_add(outcome.attempts);
    match outcome.attempts {
        0 => group.parked.pop(id, moment.position),
        _ => group.parked.start(id, parked(outcome, attempts, moment)),
    }
}

fn parked(outcome: &EventOutcome, attempts: u32, moment: Moment) -> ParkedEntry {
    let EventOutcome { partition, event, error_type, .. } = outcome.clone();
    ParkedEntry { partition, event, replay: 0, attempts, error_type, parked_ns: moment.now_ns }
}

/// Stores the failures that count, so that the next owner continues the count.
pub(super) fn store_attempts(group: &mut WorkerGroup, worker: u64, reported: &[EventAttempts]) {
    for failed in reported.iter().filter(|failed| !failed.is_notice) {
        let is_counted = failed.attempts > 0 && group.is_unsettled(failed);
        if !group.is_owner(worker, failed.partition, failed.epoch)
            || group.attempts.get(&failed.event) == is_counted.then_some(failed)
        {
            continue;
        }
        let place = group.partitions[failed.partition as usize].place;
        let attempts = Arc::make_mut(&mut group.attempts);
        // A partition has one next event, which bounds this state.
        attempts.retain(|event, other| {
            let is_also_next =
                other.partition == failed.partition && place <= failed.event.min(*event);
            *event != failed.event && !(is_counted && is_also_next)
        });
        attempts.extend(is_counted.then(|| (failed.event, failed.clone())));
    }
}

/// Frees the selected partitions, with the progress that was not logged. Returns their earliest
/// place.
pub(super) fn release(
    group: &mut WorkerGroup,
    is_selected: impl Fn(u32, &Partition) -> bool,
) -> Option<Place> {
    let mut released = Vec::new();
    for ((number, place), partition) in (0..).zip(group.current_places()).zip(&mut group.partitions)
    {
        if partition.worker != 0 && is_selected(number, partition) {
            (partition.worker, partition.place) = (0, place);
            released.push(place);
        }
    }
    released.into_iter().min()
}

/// Gives a worker free partitions up to its share, and asks it to release those beyond. Only the
/// `takers`, in ascending order, have shares. Returns its partitions, and whether it is due more.
pub(super) fn assign(
    partitions: &mut [Partition],
    takers: &[u64],
    worker: u64,
    epoch: u64,
) -> (Vec<PartitionLease>, bool) {
    let mut share = 0;
    if let Ok(own) = takers.binary_search(&worker) {
        let mut counts = vec![0; takers.len()];
        for at in partitions.iter().filter_map(|state| takers.binary_search(&state.worker).ok()) {
            counts[at] += 1;
        }
        let (even, remainder) = (partitions.len() / takers.len(), partitions.len() % takers.len());
        // The remainder stays with workers that already have more, so that the fewest partitions
        // move.
        let priority = |at: usize| (counts[at] <= even, at);
        let rank = (0..takers.len()).filter(|at| priority(*at) < priority(own)).count();
        share = even + usize::from(rank < remainder);
        let free = partitions.iter_mut().filter(|partition| partition.worker == 0);
        for partition in free.take(share.saturating_sub(counts[own])) {
            (partition.worker, partition.epoch) = (worker, epoch);
        }
    }
    let mut owned = Vec::new();
    for (partition, state) in (0..).zip(partitions.iter()).filter(|(_, p)| p.worker == worker) {
        let release = owned.len() >= share;
        owned.push(PartitionLease { partition, epoch: state.epoch, place: state.place, release });
    }
    let is_due_more = owned.len() < share;
    (owned, is_due_more)
}
