//! A worker group: its partitions and parked events, which the log keeps, and its workers' leases,
//! which only memory does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{ParkedEntry, Place, limit};

use crate::sync::{Mutex, lock};

pub(super) const LEASE: Duration = Duration::from_millis(READER_LEASE_MS);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Partition {
    /// The owner; 0 after a release.
    pub(crate) worker: u64,
    /// Increases with each assignment and rewind, which invalidates earlier commits.
    pub(crate) epoch: u64,
    pub(crate) place: Place,
}

/// The sequencer changes a copy of a group and logs the difference. Copies share their leases.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorkerGroup {
    /// Distinguishes it from deleted groups of the same name.
    pub(crate) id: u64,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) parked: Arc<BTreeMap<Place, ParkedEntry>>,
    lease_ends: Arc<Mutex<BTreeMap<u64, Instant>>>,
}

impl WorkerGroup {
    pub(crate) fn new(id: u64, count: u32, place: Place) -> WorkerGroup {
        let partitions = vec![Partition { worker: 0, epoch: 0, place }; count as usize];
        WorkerGroup { id, partitions, ..WorkerGroup::default() }
    }

    /// The place that all partitions have reached.
    pub(crate) fn place(&self) -> Place {
        self.partitions.iter().map(|partition| partition.place).min().unwrap_or_default()
    }

    /// The workers with unexpired leases, in ascending order.
    pub(crate) fn live_workers(&self) -> Vec<u64> {
        let (mut lease_ends, now) = (lock(&self.lease_ends), Instant::now());
        lease_ends.retain(|_, end| now < *end);
        lease_ends.keys().copied().collect()
    }

    /// The workers whose leases have not been found expired.
    #[cfg(test)]
    pub(crate) fn members(&self) -> Vec<u64> {
        lock(&self.lease_ends).keys().copied().collect()
    }

    pub(crate) fn renew_lease(&self, worker: u64) {
        lock(&self.lease_ends).insert(worker, Instant::now() + LEASE);
    }

    pub(crate) fn end_lease(&self, worker: u64) {
        lock(&self.lease_ends).remove(&worker);
    }

    /// Gives exactly the owners a lease that ends then. Other workers rejoin by themselves.
    pub(super) fn reset_leases(&self, end: Instant) {
        let mut lease_ends = lock(&self.lease_ends);
        lease_ends.clear();
        for partition in self.partitions.iter().filter(|partition| partition.worker != 0) {
            lease_ends.insert(partition.worker, end);
        }
    }

    /// What turns `before` into this group.
    pub(crate) fn changes_since(&self, before: &WorkerGroup) -> GroupChanges {
        let partition_count = self.partitions.len() as u32;
        let mut changes = GroupChanges { id: self.id, partition_count, ..GroupChanges::default() };
        for (index, state) in (0u32..).zip(&self.partitions) {
            match changes.runs.last_mut() {
                Some(run) if run.end == index && run.state == *state => run.end += 1,
                _ if before.partitions.get(index as usize) == Some(state) => {}
                _ => {
                    changes.runs.push(PartitionRun { first: index, end: index + 1, state: *state })
                }
            }
        }
        if !Arc::ptr_eq(&self.parked, &before.parked) {
            let changed = self.parked.values().filter(|e| before.parked.get(&e.event) != Some(*e));
            changes.parked.extend(changed.cloned());
            changes.unparked.extend(before.parked.keys().filter(|e| !self.parked.contains_key(e)));
        }
        changes
    }

    pub(super) fn apply(&mut self, changes: GroupChanges) {
        self.id = changes.id;
        self.partitions.resize(changes.partition_count as usize, Partition::default());
        let live = self.live_workers();
        for PartitionRun { first, end, state } in changes.runs {
            self.partitions[first as usize..end as usize].fill(state);
            if state.worker != 0 && !live.contains(&state.worker) {
                self.renew_lease(state.worker);
            }
        }
        for event in changes.unparked {
            Arc::make_mut(&mut self.parked).remove(&event);
        }
        for entry in changes.parked {
            Arc::make_mut(&mut self.parked).insert(entry.event, entry);
        }
    }
}

/// A change of a group in the log or, as the difference from an empty group, in a checkpoint.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GroupChanges {
    id: u64,
    partition_count: u32,
    runs: Vec<PartitionRun>,
    parked: Vec<ParkedEntry>,
    unparked: Vec<Place>,
}

impl GroupChanges {
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.parked.is_empty() && self.unparked.is_empty()
    }
}

/// Consecutive partitions with the same state. A worker's partitions usually advance together.
#[derive(Clone, Debug, PartialEq)]
struct PartitionRun {
    first: u32,
    end: u32,
    state: Partition,
}

impl Field for PartitionRun {
    fn put(&self, out: &mut Vec<u8>) {
        self.first.put(out);
        self.end.put(out);
        self.state.worker.put(out);
        self.state.epoch.put(out);
        self.state.place.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<PartitionRun, DecodeError> {
        let (first, end) = (u32::take(reader)?, u32::take(reader)?);
        let (worker, epoch, place) = (u64::take(reader)?, u64::take(reader)?, Place::take(reader)?);
        Ok(PartitionRun { first, end, state: Partition { worker, epoch, place } })
    }
}

impl Field for GroupChanges {
    fn put(&self, out: &mut Vec<u8>) {
        self.id.put(out);
        self.partition_count.put(out);
        self.runs.put(out);
        self.parked.put(out);
        self.unparked.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<GroupChanges, DecodeError> {
        let changes = GroupChanges {
            id: Field::take(reader)?,
            partition_count: Field::take(reader)?,
            runs: Field::take(reader)?,
            parked: Field::take(reader)?,
            unparked: Field::take(reader)?,
        };
        let count = changes.partition_count;
        let is_valid = (1..=limit::GROUP_PARTITIONS).contains(&u64::from(count))
            && changes.runs.iter().all(|run| run.first < run.end && run.end <= count);
        is_valid.then_some(changes).ok_or(DecodeError::new("has a partition that is out of range"))
    }
}
