//! A worker group: its partitions, failed events and owed notices, which the log keeps.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_wire::{EventAttempts, Place};

use super::group_members::GroupMembers;
use super::parked::ParkedEvents;
use crate::sync::{Mutex, MutexGuard, lock};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Partition {
    /// The owner; 0 after a release.
    pub(crate) worker: u64,
    /// Increases with each assignment, rewind and skip, which invalidates earlier commits.
    pub(crate) epoch: u64,
    pub(crate) place: Place,
}

/// Removal notices that must be delivered although the partitions may have passed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwedNotices {
    pub(crate) from: Place,
    pub(crate) since_ns: u64,
    /// Whether no worker has received them. Otherwise, a worker that has lost its partitions may
    /// still store an event after its notice.
    pub(crate) are_missed: bool,
}

/// The last change of filter that replaced live workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rollout {
    /// The digest of the replaced filter; 0 if there is none.
    pub(crate) older_filter: u64,
    /// Where workers with that filter took over again. The next filter resumes here.
    pub(crate) resume: Option<Place>,
}

/// The sequencer changes a copy of a group and logs the difference. Copies share their members.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorkerGroup {
    /// Distinguishes it from deleted groups of the same name.
    pub(crate) id: u64,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) parked: ParkedEvents,
    /// By event: the failures of each partition's next event, and of each pending replay.
    pub(crate) attempts: Arc<BTreeMap<Place, EventAttempts>>,
    pub(crate) owed_notices: Vec<OwedNotices>,
    pub(crate) rollout: Rollout,
    members: Arc<Mutex<GroupMembers>>,
}

impl WorkerGroup {
    pub(crate) fn new(id: u64, count: u32, place: Place) -> WorkerGroup {
        let partitions = vec![Partition { worker: 0, epoch: 0, place }; count as usize];
        WorkerGroup { id, partitions, ..WorkerGroup::default() }
    }

    pub(crate) fn members(&self) -> MutexGuard<'_, GroupMembers> {
        lock(&self.members)
    }

    /// The logged place that all partitions have reached.
    pub(crate) fn place(&self) -> Place {
        self.partitions.iter().map(|partition| partition.place).min().unwrap_or_default()
    }

    /// The place of each partition, including the progress that only memory has.
    pub(crate) fn current_places(&self) -> Vec<Place> {
        let members = self.members();
        (0..)
            .zip(&self.partitions)
            .map(|(number, state)| members.place(number, state.epoch, state.place))
            .collect()
    }

    /// The workers with unexpired leases, in ascending order.
    pub(crate) fn live_workers(&self) -> Vec<u64> {
        self.members().live(|_| true)
    }

    /// Starts the leases of a leader or process that does not know the last renewals.
    pub(super) fn take_over(&self) {
        let newest_epoch = self.partitions.iter().map(|partition| partition.epoch).max();
        let owners = self.partitions.iter().map(|partition| partition.worker);
        self.members().take_over(owners, newest_epoch.unwrap_or(0));
    }

    pub(super) fn has_owner(&self) -> bool {
        self.partitions.iter().any(|partition| partition.worker != 0)
    }

    /// Whether this worker owns a partition in this epoch.
    pub(crate) fn is_owner(&self, worker: u64, partition: u32, epoch: u64) -> bool {
        let state = self.partitions.get(partition as usize);
        state.is_some_and(|state| (state.worker, state.epoch) == (worker, epoch))
    }

    /// Whether a partition or a replay has yet to get past a failed event.
    pub(crate) fn is_unsettled(&self, failed: &EventAttempts) -> bool {
        let partition = self.partitions.get(failed.partition as usize);
        partition.is_some_and(|partition| partition.place <= failed.event)
            || self.parked.with_first(failed.event).is_some_and(|(_, q)| q.first.replay != 0)
    }

    /// The unsettled events that have failed or are slow, with what their owners last reported.
    pub(crate) fn blocking(&self) -> BTreeMap<Place, EventAttempts> {
        let mut all = BTreeMap::clone(&self.attempts);
        for (worker, reported) in self.members().reported_attempts() {
            if self.is_owner(worker, reported.partition, reported.epoch) {
                all.insert(reported.event, reported.clone());
            }
        }
        all.retain(|_, failed| self.is_unsettled(failed));
        all
    }

    /// Forgets the failures of events that were handled, parked or skipped.
    pub(crate) fn forget_settled(&mut self) {
        let settled = self.attempts.values().filter(|failed| !self.is_unsettled(failed));
        for event in Vec::from_iter(settled.map(|failed| failed.event)) {
            Arc::make_mut(&mut self.attempts).remove(&event);
        }
    }
}
