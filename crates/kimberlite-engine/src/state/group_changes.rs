//! The differences between two states of a worker group, as the log and checkpoints store them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use kimberlite_wire::varint::{put_varint, take_varint};
use kimberlite_wire::{EventAttempts, ParkedEntry, Place, limit};

use super::fields::{fields, put_list, take_list};
use super::worker_group::{OwedNotices, Partition, Rollout, WorkerGroup};

/// A change of a group in the log or, as the difference from an empty group, in a checkpoint.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GroupChanges {
    id: u64,
    partition_count: u32,
    runs: Vec<PartitionRun>,
    /// The queues that consist of the event that started them.
    parked: Vec<ParkedEntry>,
    unparked: Vec<Place>,
    /// Encoded separately, because it needs member format 4.
    pub(super) extension: Option<GroupExtension>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct GroupExtension {
    rollout: Rollout,
    owed_notices: Vec<OwedNotices>,
    queues: Vec<QueueChange>,
    failed: Vec<EventAttempts>,
    settled: Vec<Place>,
}

#[derive(Clone, Debug, PartialEq)]
struct QueueChange {
    id: Place,
    first: ParkedEntry,
    /// The waiting events that are gone or new, in ascending order.
    removed: Vec<Place>,
    added: Vec<Place>,
}

/// Consecutive partitions with the same state. A worker's partitions usually advance together.
#[derive(Clone, Debug, PartialEq)]
struct PartitionRun {
    first: u32,
    end: u32,
    state: Partition,
}

/// A change of nothing but places. It follows nearly every event, so its encoding is compact.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupAdvance {
    pub(super) tenant_id: u64,
    pub(super) group_id: u64,
    /// Each new place, and a bit set of the partitions that have reached it.
    places: BTreeMap<Place, Vec<u8>>,
}

impl WorkerGroup {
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
        let (rollout, owed_notices) = (before.rollout, before.owed_notices.clone());
        let unchanged = GroupExtension { rollout, owed_notices, ..GroupExtension::default() };
        let (rollout, owed_notices) = (self.rollout, self.owed_notices.clone());
        let mut extension = GroupExtension { rollout, owed_notices, ..GroupExtension::default() };
        if !Arc::ptr_eq(&self.parked.0, &before.parked.0) {
            self.compare_queues(before, &mut changes, &mut extension);
        }
        let failed = self.attempts.values().filter(|f| before.attempts.get(&f.event) != Some(*f));
        extension.failed.extend(failed.cloned());
        extension.settled.extend(before.attempts.keys().filter(|e| !self.attempts.contains_key(e)));
        GroupChanges { extension: (extension != unchanged).then_some(extension), ..changes }
    }

    fn compare_queues(
        &self,
        before: &WorkerGroup,
        changes: &mut GroupChanges,
        extension: &mut GroupExtension,
    ) {
        changes.unparked.extend(before.parked.0.keys().filter(|e| !self.parked.0.contains_key(e)));
        let empty = Arc::default();
        for (id, queue) in self.parked.0.iter() {
            let old = before.parked.0.get(id);
            let old_waiting = old.map_or(&empty, |old| &old.waiting);
            let (removed, added) = match Arc::ptr_eq(old_waiting, &queue.waiting) {
                true => (Vec::new(), Vec::new()),
                false => {
                    (without(old_waiting, &queue.waiting), without(&queue.waiting, old_waiting))
                }
            };
            let has_same_waiting = removed.is_empty() && added.is_empty();
            if has_same_waiting && old.is_some_and(|old| old.first == queue.first) {
                continue;
            }
            let first = queue.first.clone();
            match has_same_waiting && *id == first.event {
                true => changes.parked.push(first),
                false => extension.queues.push(QueueChange { id: *id, first, removed, added }),
            }
        }
    }

    pub(super) fn apply(&mut self, changes: GroupChanges) {
        self.id = changes.id;
        self.partitions.resize(changes.partition_count as usize, Partition::default());
        let live = self.live_workers();
        for PartitionRun { first, end, state } in changes.runs {
            self.partitions[first as usize..end as usize].fill(state);
            if state.worker != 0 && !live.contains(&state.worker) {
                self.members().renew_lease(state.worker);
            }
        }
        for id in changes.unparked {
            self.parked.edit().remove(&id);
        }
        for first in changes.parked {
            self.parked.start(first.event, first);
        }
        changes.extension.into_iter().for_each(|extension| self.extend(extension));
    }

    pub(super) fn extend(&mut self, extension: GroupExtension) {
        (self.rollout, self.owed_notices) = (extension.rollout, extension.owed_notices);
        for QueueChange { id, first, removed, added } in extension.queues {
            let queue = self.parked.edit().entry(id).or_default();
            let mut waiting = without(&queue.waiting, &removed.into());
            waiting.extend(added);
            waiting.sort();
            (queue.first, queue.waiting) = (first, Arc::new(waiting.into()));
        }
        let attempts = Arc::make_mut(&mut self.attempts);
        extension.settled.iter().for_each(|event| _ = attempts.remove(event));
        attempts.extend(extension.failed.into_iter().map(|failed| (failed.event, failed)));
    }

    pub(super) fn advance(&mut self, advance: &GroupAdvance) {
        for (place, bits) in &advance.places {
            for (number, partition) in self.partitions.iter_mut().enumerate() {
                if bits.get(number / 8).is_some_and(|byte| byte >> (number % 8) & 1 == 1) {
                    partition.place = *place;
                }
            }
        }
    }
}

/// The places of one ascending list that another lacks.
fn without(places: &VecDeque<Place>, others: &VecDeque<Place>) -> Vec<Place> {
    let mut others = others.iter().peekable();
    let is_missing = |place: &&Place| {
        while others.next_if(|other| other < place).is_some() {}
        others.peek() != Some(place)
    };
    places.iter().filter(is_missing).copied().collect()
}

impl GroupChanges {
    fn has_only_runs(&self) -> bool {
        self.parked.is_empty() && self.unparked.is_empty() && self.extension.is_none()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.has_only_runs()
    }

    /// The compact form of these changes to `before`, if they have one.
    pub(crate) fn as_advance(&self, tenant_id: u64, before: &WorkerGroup) -> Option<GroupAdvance> {
        let mut places = BTreeMap::<Place, Vec<u8>>::new();
        for PartitionRun { first, end, state } in &self.runs {
            let bits = places.entry(state.place).or_default();
            for number in *first..*end {
                before.is_owner(state.worker, number, state.epoch).then_some(())?;
                bits.resize(number as usize / 8 + 1, 0);
                bits[number as usize / 8] |= 1 << (number % 8);
            }
        }
        self.has_only_runs().then_some(GroupAdvance { tenant_id, group_id: self.id, places })
    }
}

fields!(Partition: worker, epoch, place);
fields!(PartitionRun: first, end, state);
fields!(OwedNotices: from, since_ns, are_missed);
fields!(QueueChange: id, first; removed; added);
fields!(GroupExtension: rollout; owed_notices; queues; failed; settled);

impl Field for Rollout {
    fn put(&self, out: &mut Vec<u8>) {
        self.older_filter.put(out);
        put_list(self.resume.iter(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Rollout, DecodeError> {
        let older_filter = u64::take(reader)?;
        Ok(Rollout { older_filter, resume: take_list::<Place, Vec<_>>(reader)?.pop() })
    }
}

impl Field for GroupAdvance {
    fn put(&self, out: &mut Vec<u8>) {
        let mut bytes = Vec::new();
        [self.tenant_id, self.group_id].into_iter().for_each(|n| put_varint(n, &mut bytes));
        for (Place { position, stream_id, offset }, bits) in &self.places {
            let numbers = [*position, *stream_id, *offset, bits.len() as u64];
            numbers.into_iter().for_each(|number| put_varint(number, &mut bytes));
            bytes.extend(bits);
        }
        put_bytes(out, &bytes);
    }

    fn take(reader: &mut Reader<'_>) -> Result<GroupAdvance, DecodeError> {
        let decode = |bytes: &mut &[u8]| {
            let (tenant_id, group_id) = (take_varint(bytes)?, take_varint(bytes)?);
            let mut places = BTreeMap::new();
            while !bytes.is_empty() {
                let [position, stream_id, offset, len] = [(); 4].map(|()| take_varint(bytes));
                let place = Place { position: position?, stream_id: stream_id?, offset: offset? };
                places.insert(place, bytes.split_off(..usize::try_from(len?).ok()?)?.to_vec());
            }
            Some(GroupAdvance { tenant_id, group_id, places })
        };
        decode(&mut reader.take_bytes()?).ok_or(DecodeError::new("has a truncated place"))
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
            extension: None,
        };
        let count = changes.partition_count;
        let is_valid = (1..=limit::GROUP_PARTITIONS).contains(&u64::from(count))
            && changes.runs.iter().all(|run| run.first < run.end && run.end <= count);
        is_valid.then_some(changes).ok_or(DecodeError::new("has a partition that is out of range"))
    }
}
