//! Replays, discards and skips the failed events of worker groups, and rewinds groups.

use std::sync::Arc;

use kimberlite_wire::{
    Error, Operation, Place, ResolveParkedRequest, ResolveParkedResponse, Response, limit,
};

use super::group_settings::not_a_group;
use super::sequencer::CommitGroup;
use crate::audit::records;
use crate::caller::Caller;
use crate::permissions::may_read_event;
use crate::state::{ReaderRecord, WorkerGroup, reader_not_found};

pub(super) fn check_selection(request: &ResolveParkedRequest) -> Result<(), Error> {
    match request.offsets.len() as u64 {
        1.. if request.stream_id == 0 => Err(Error::invalid("offsets need a stream")),
        count if count > limit::PARKED_EVENTS => {
            Err(Error::limit("the number of offsets", count, limit::PARKED_EVENTS))
        }
        _ => Ok(()),
    }
}

/// The subject's next event could finish first.
fn still_running(Place { stream_id, offset, .. }: Place) -> Error {
    Error::invalid(format!(
        "a handler that timed out still has offset {offset} of stream {stream_id}; wait until it \
         returns, or stop its worker"
    ))
}

impl CommitGroup<'_> {
    pub(super) fn resolve_parked(
        &mut self,
        caller: &Caller,
        request: &ResolveParkedRequest,
        skips_blocking: bool,
    ) -> Result<Response, Error> {
        let ResolveParkedRequest { name, stream_id, offsets, discard } = request;
        let found = self.reader(caller, Operation::ResolveParked, name)?;
        let found = found.ok_or_else(|| reader_not_found(name))?;
        let mut group = found.group.ok_or_else(|| not_a_group(name))?;
        let (catalogue, position) = (&self.catalogue, self.decided_position() + 1);
        let is_selected = |event: Place| {
            [0, event.stream_id].contains(stream_id)
                && (offsets.is_empty() || offsets.contains(&event.offset))
                && may_read_event(catalogue, caller, event)
        };
        let has_expired = |event| catalogue.has_expired(event) && !catalogue.is_erased(event);
        let mut events = Vec::new();
        for (id, queue) in group.parked.0.clone().iter() {
            let event = queue.first.event;
            // A replay cannot deliver an expired event, so only a discard ends it.
            if !is_selected(event) || (!discard && has_expired(event)) {
                continue;
            }
            if queue.first.replay == 0 && group.members().is_stalled_at(event) {
                if offsets.is_empty() {
                    continue;
                }
                return Err(still_running(event));
            }
            events.push(event);
            if *discard {
                let is_gone = |e| e == event || (has_expired(event) && has_expired(e));
                group.parked.pop_while(*id, position, is_gone);
            } else if queue.first.replay == 0 {
                group.parked.edit().entry(*id).or_default().first.replay = position;
            }
        }
        for failed in group.blocking().values().filter(|_| skips_blocking && *discard) {
            let partition = &mut group.partitions[failed.partition as usize];
            if !failed.is_notice && is_selected(failed.event) && partition.place <= failed.event {
                (partition.place, partition.epoch) = (failed.event.after_event(), position);
                events.push(failed.event);
            }
        }
        group.forget_settled();
        if !events.is_empty() {
            let listed = Vec::from_iter(events.iter().map(|e| [e.stream_id, e.offset]));
            let record = records::parked_resolved(caller.requester(), name, *discard, &listed)?;
            self.audit(caller.tenant_id(), &record)?;
        }
        let position = self.set_group(caller.tenant_id(), name, found.record, group)?;
        Ok(Response::ResolveParked(ResolveParkedResponse { events: events.len() as u64, position }))
    }

    /// Live workers keep their partitions, so that no two of them ever handle the same one. Failed
    /// events from the place on are delivered again, so they are no longer parked.
    pub(super) fn rewind_group(
        &mut self,
        record: &ReaderRecord,
        group: &mut WorkerGroup,
        to: Place,
    ) {
        let moment = self.moment(0);
        self.release_expired(record, group, moment);
        for (place, partition) in group.current_places().into_iter().zip(&mut group.partitions) {
            (partition.place, partition.epoch) = (place.min(to), moment.position);
        }
        group.parked.remove(moment.position, |event| event >= to);
        Arc::make_mut(&mut group.attempts).retain(|event, _| *event < to);
    }

    /// Drops the erased events from a tenant's queues. Once their stream is deleted, they would
    /// look like events that expired unhandled.
    pub(super) fn forget_erased(&mut self, tenant_id: u64) -> Result<(), Error> {
        let readers = self.catalogue.tenant(tenant_id).into_iter().flat_map(|t| t.readers.keys());
        for name in Vec::from_iter(readers.cloned()) {
            let Some(reader) = self.current_reader(tenant_id, &name) else { continue };
            if let Some(mut group) = reader.group.clone().filter(|group| group.parked.len() > 0) {
                let record = reader.record.clone();
                group.parked.remove(self.decided_position() + 1, |e| self.catalogue.is_erased(e));
                group.forget_settled();
                self.set_group(tenant_id, &name, record, group)?;
            }
        }
        Ok(())
    }
}
