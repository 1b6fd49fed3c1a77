//! Decides on worker groups: who may join one, and what happens to its parked events.

use std::sync::Arc;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::constant::DEFAULT_PARTITIONS;
use kimberlite_wire::{
    Error, ErrorCode, GroupHeartbeatRequest, GroupHeartbeatResponse, Operation, ParkedEntry, Place,
    ResolveParkedRequest, ResolveParkedResponse, Response, limit,
};

use super::partitions;
use super::sequencer::CommitGroup;
use crate::audit::records;
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::state::{ReaderRecord, WorkerGroup, check_position, reader_not_found};

/// Limits the size of a heartbeat's response.
const REPLAYS_PER_HEARTBEAT: usize = 64;

/// The checks of a heartbeat that need no state.
pub(super) fn check_heartbeat(request: &GroupHeartbeatRequest) -> Result<(), Error> {
    request.filter.check(false)?;
    let most_outcomes = limit::GROUP_PARTITIONS + limit::PARKED_EVENTS;
    for (what, count, most) in [
        ("the number of partitions", u64::from(request.partition_count), limit::GROUP_PARTITIONS),
        ("the number of commits", request.commits.len() as u64, limit::GROUP_PARTITIONS),
        ("the number of outcomes", request.outcomes.len() as u64, most_outcomes),
    ] {
        if count > most {
            return Err(Error::limit(what, count, most));
        }
    }
    let mut named = request.outcomes.iter().filter(|outcome| !outcome.error_type.is_empty());
    named.try_for_each(|outcome| check_name("error_type", &outcome.error_type))
}

pub(super) fn check_selection(request: &ResolveParkedRequest) -> Result<(), Error> {
    match request.offsets.len() as u64 {
        1.. if request.stream_id == 0 => Err(Error::invalid("offsets need a stream")),
        count if count > limit::PARKED_EVENTS => {
            Err(Error::limit("the number of offsets", count, limit::PARKED_EVENTS))
        }
        _ => Ok(()),
    }
}

impl CommitGroup<'_> {
    pub(super) fn heartbeat(
        &mut self,
        caller: &Caller,
        request: &GroupHeartbeatRequest,
    ) -> Result<Response, Error> {
        let (tenant_id, name, worker) = (caller.tenant_id(), &request.name, request.worker);
        let (mut record, mut group) = self.join(caller, request)?;
        record.widen_scope(name, caller.grants())?;
        self.check_progress(request, group.partitions.len())?;
        let last_event = self.catalogue.tenant(tenant_id).map_or(0, |t| t.changes.last_position());
        let last_change = last_event.max(self.catalogue.removals.last_of(tenant_id).any);
        if partitions::store_progress(&mut group, request, last_change, self.timestamp_ns()) {
            record.filters = record.filters.advanced();
        }
        match request.leave {
            true => group.end_lease(worker),
            false => group.renew_lease(worker),
        }
        let (live, epoch) = (group.live_workers(), self.decided_position() + 1);
        let (owned, is_rebalancing) =
            partitions::assign(&mut group.partitions, &live, worker, epoch);
        let is_due = |entry: &&ParkedEntry| {
            let partition = group.partitions.get(entry.partition as usize);
            entry.replay != 0 && partition.is_some_and(|partition| partition.worker == worker)
        };
        let replays = group.parked.values().filter(is_due).take(REPLAYS_PER_HEARTBEAT);
        let mut response = GroupHeartbeatResponse {
            group_id: group.id,
            partition_count: group.partitions.len() as u32,
            owned,
            replays: replays.cloned().collect(),
            is_rebalancing,
            same_filter: record.filters.is_unchanged(),
            position: 0,
        };
        response.position = self.set_group(caller, name, record, group)?;
        Ok(Response::GroupHeartbeat(response))
    }

    /// The group, if the worker may belong to it, and its record with the worker's settings.
    fn join(
        &self,
        caller: &Caller,
        request: &GroupHeartbeatRequest,
    ) -> Result<(ReaderRecord, WorkerGroup), Error> {
        let GroupHeartbeatRequest { name, filter, partition_count, .. } = request;
        let settings = |before: Option<&ReaderRecord>, place| {
            ReaderRecord::claimed(
                before,
                caller.principal(),
                place,
                filter,
                request.removal_notices,
            )
        };
        let deleted =
            || Error::new(ErrorCode::ReaderTaken, format!("worker group {name:?} was deleted"));
        let Some(found) = self.reader(caller, Operation::GroupHeartbeat, name)? else {
            if request.group_id != 0 || request.leave {
                return Err(deleted());
            }
            self.check_format_3("worker groups")?;
            self.check_reader_count(caller.tenant_id(), name)?;
            let place = self.first_place(request.from_position)?;
            let count = if *partition_count == 0 { DEFAULT_PARTITIONS } else { *partition_count };
            let group = WorkerGroup::new(self.decided_position() + 1, count, place);
            return Ok((settings(None, place), group));
        };
        if request.group_id != 0 && found.group.as_ref().is_none_or(|g| g.id != request.group_id) {
            return Err(deleted());
        }
        let (before, group) = (found.record, found.group.ok_or_else(|| not_a_group(name))?);
        if request.leave {
            return Ok((before, group));
        }
        before.check_notices(name, request.removal_notices)?;
        let count = group.partitions.len() as u32;
        if ![0, count].contains(partition_count) {
            return Err(Error::invalid(format!(
                "worker group {name:?} has {count} partitions, not {partition_count}; the number is \
                 fixed, so omit it or use another name"
            )));
        }
        let others = group.live_workers().iter().filter(|id| **id != request.worker).count() as u64;
        if others >= limit::GROUP_WORKERS {
            let what = format!("the number of workers of group {name:?}");
            return Err(Error::limit(&what, others + 1, limit::GROUP_WORKERS));
        }
        let record = settings(Some(&before), before.place);
        if (record.filters, record.removal_notices) == (before.filters, before.removal_notices) {
            return Ok((before, group));
        }
        if others > 0 {
            return Err(Error::invalid(format!(
                "worker group {name:?} has live workers with another filter or removal_notices \
                 setting; stop them first, or use another name"
            )));
        }
        if request.removal_notices {
            self.check_missed_notices(caller, name, &before)?;
        }
        Ok((record, group))
    }

    fn check_progress(&self, request: &GroupHeartbeatRequest, count: usize) -> Result<(), Error> {
        let commits = request.commits.iter().map(|commit| (commit.partition, commit.place));
        let outcomes = request.outcomes.iter().map(|outcome| (outcome.partition, outcome.event));
        for (partition, place) in commits.chain(outcomes) {
            if partition as usize >= count {
                let detail = format!("partition is {partition}, but the group has only {count}");
                return Err(Error::invalid(detail));
            }
            check_position("the place's position", place.position, self.decided_position())?;
        }
        Ok(())
    }

    pub(super) fn resolve_parked(
        &mut self,
        caller: &Caller,
        request: &ResolveParkedRequest,
    ) -> Result<Response, Error> {
        let ResolveParkedRequest { name, stream_id, offsets, discard } = request;
        let found = self.reader(caller, Operation::ResolveParked, name)?;
        let found = found.ok_or_else(|| reader_not_found(name))?;
        let mut group = found.group.ok_or_else(|| not_a_group(name))?;
        let (mut events, replay) = (Vec::new(), self.decided_position() + 1);
        Arc::make_mut(&mut group.parked).retain(|event, entry| {
            let is_selected = [0, event.stream_id].contains(stream_id)
                && (offsets.is_empty() || offsets.contains(&event.offset))
                && self.catalogue.stream(event.stream_id).is_none_or(|stream| {
                    permissions::allows(caller.grants(), Action::Read, stream)
                });
            if is_selected {
                events.push([event.stream_id, event.offset]);
                entry.replay = if entry.replay == 0 { replay } else { entry.replay };
            }
            !(is_selected && *discard)
        });
        if !events.is_empty() {
            let record = records::parked_resolved(caller.origin(), name, *discard, &events)?;
            self.audit(caller.tenant_id(), &record)?;
        }
        let position = self.set_group(caller, name, found.record, group)?;
        Ok(Response::ResolveParked(ResolveParkedResponse { events: events.len() as u64, position }))
    }

    /// Live workers keep their partitions, so that no two of them ever handle the same one. Parked
    /// events from the place on are delivered again, so they are no longer parked.
    pub(super) fn rewind_group(&self, group: &mut WorkerGroup, to: Place) {
        let (live, epoch) = (group.live_workers(), self.decided_position() + 1);
        partitions::release_expired(&mut group.partitions, &live);
        for partition in &mut group.partitions {
            (partition.place, partition.epoch) = (partition.place.min(to), epoch);
        }
        Arc::make_mut(&mut group.parked).retain(|event, _| *event < to);
    }
}

fn not_a_group(name: &str) -> Error {
    Error::invalid(format!("{name:?} is a named reader, not a worker group; use another name"))
}
