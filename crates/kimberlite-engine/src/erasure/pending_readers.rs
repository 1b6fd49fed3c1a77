//! The named readers and worker groups that an erasure request waits for.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    Error, EventFilter, Operation, PendingReadersRequest, PendingReadersResponse, Place, Response,
};

use super::request::RequestState;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::read::{ReadPath, StreamFinder, notice_place, visit_removals};
use crate::removal::removal_path::RemovalPath;
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{NANOS_PER_MILLI, NamedReader};

/// The name, place and streams of each of a tenant's readers that receive notices.
pub(super) struct NotifiedReaders {
    tenant_id: u64,
    readers: Vec<(String, Place, EventFilter)>,
    /// By reader, once it is needed: the position of its first notice that it has not committed.
    first_notices: RefCell<HashMap<String, Option<u64>>>,
}

impl NotifiedReaders {
    pub(super) fn load(reads: &ReadPath, tenant_id: u64) -> NotifiedReaders {
        let catalogue = reads.applied.catalogue();
        let all = catalogue.tenant(tenant_id).into_iter().flat_map(|tenant| &tenant.readers);
        let notified = all.filter(|(_, reader)| reader.record.removal_notices);
        let copied = notified.map(|(name, reader)| {
            let owed = reader.group.iter().flat_map(|group| &group.owed_notices);
            let missed = owed.filter(|owed| owed.are_missed).map(|owed| owed.from);
            (name.clone(), missed.fold(reader.place(), Place::min), reader.record.streams.clone())
        });
        NotifiedReaders { tenant_id, readers: copied.collect(), first_notices: RefCell::default() }
    }

    /// The names of those that have not passed all of a request's notices.
    pub(super) fn pending(
        &self,
        reads: &ReadPath,
        request: &RequestState,
    ) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        let mut finder = StreamFinder::new(&reads.applied, &reads.loader, self.tenant_id);
        for reader @ (name, place, filter) in &self.readers {
            // The request could not search the events that had already been removed.
            if place.position <= request.earlier_removal
                && self.first_notice(reads, reader)?.is_some_and(|at| at <= request.earlier_removal)
            {
                names.push(name.clone());
                continue;
            }
            for (stream_id, &(_, position)) in &request.removed {
                if position < place.position {
                    continue;
                }
                if let Some(stream) = finder.find(*stream_id, 0)?
                    && filter.passes_stream(&stream.identity.name, stream.identity.data_class)
                    && *place <= notice_place(reads, &stream, position)?
                {
                    names.push(name.clone());
                    break;
                }
            }
        }
        Ok(names)
    }

    fn first_notice(
        &self,
        reads: &ReadPath,
        (name, place, filter): &(String, Place, EventFilter),
    ) -> Result<Option<u64>, Error> {
        if let Some(known) = self.first_notices.borrow().get(name) {
            return Ok(*known);
        }
        let mut finder = StreamFinder::new(&reads.applied, &reads.loader, self.tenant_id);
        let mut is_pending = |stream_id, position| {
            let Some(stream) = finder.find(stream_id, 0)? else { return Ok(false) };
            Ok(!stream.is_internal()
                && filter.passes_stream(&stream.identity.name, stream.identity.data_class)
                && *place <= notice_place(reads, &stream, position)?)
        };
        let (ledger, mut first) =
            (reads.applied.catalogue().ledger(self.tenant_id).cloned(), Ok(None));
        if let Some(ledger) = ledger {
            let positions = place.position..reads.applied.position() + 1;
            visit_removals(&reads.loader, &ledger, positions, None, |removal| {
                if let Some((stream_id, _)) = removal.ranges().iter().find(|it| !it.1.is_empty()) {
                    let found: Result<bool, Error> = is_pending(*stream_id, removal.position);
                    first = found.map(|is_pending| is_pending.then_some(removal.position));
                }
                matches!(first, Ok(None))
            })?;
        }
        first.inspect(|first| _ = self.first_notices.borrow_mut().insert(name.clone(), *first))
    }
}

/// The groups without notices whose workers may still deliver a request's events from memory. A
/// worker starts no handler later than one lease after a heartbeat, which reports the removal.
pub(super) fn prefetching_groups(
    reads: &ReadPath,
    (tenant_id, now_ns): (u64, u64),
    request: &RequestState,
) -> Result<Vec<String>, Error> {
    let names = groups_behind(reads, tenant_id, request, |reader| {
        let mut partitions = reader.group.iter().flat_map(|group| &group.partitions);
        !reader.record.removal_notices && partitions.any(|partition| partition.worker != 0)
    })?;
    let Some(last) = last_removal(request).filter(|_| !names.is_empty()) else { return Ok(names) };
    let erased_ns = reads.applied.timestamp_at(reads.loader.index(), last)?;
    Ok(if erased_ns + READER_LEASE_MS * NANOS_PER_MILLI > now_ns { names } else { Vec::new() })
}

/// The running groups whose handlers may still be working on a request's events.
pub(super) fn busy_groups(
    reads: &ReadPath,
    tenant_id: u64,
    request: &RequestState,
) -> Result<Vec<String>, Error> {
    groups_behind(reads, tenant_id, request, |reader| reader.group.is_some() && reader.is_active())
}

fn last_removal(request: &RequestState) -> Option<u64> {
    request.removed.values().map(|(_, position)| *position).max()
}

/// The wanted groups that have yet to pass the events of an affected stream up to the erasure. A
/// replayed or overdue event is behind its group's place, so each worker must also confirm that.
fn groups_behind(
    reads: &ReadPath,
    tenant_id: u64,
    request: &RequestState,
    is_wanted: impl Fn(&NamedReader) -> bool,
) -> Result<Vec<String>, Error> {
    let Some(last) = last_removal(request) else { return Ok(Vec::new()) };
    let mut groups = Vec::new();
    for (name, reader) in
        reads.applied.catalogue().tenant(tenant_id).iter().flat_map(|t| &t.readers)
    {
        if is_wanted(reader) {
            let settled = reader.group.as_ref().and_then(|group| group.members().settled_removal());
            groups.push((name.clone(), reader.place(), reader.record.streams.clone(), settled));
        }
    }
    let (index, mut names) = (reads.loader.index(), Vec::new());
    let mut finder = StreamFinder::new(&reads.applied, &reads.loader, tenant_id);
    for (name, place, filter, settled) in groups {
        for (stream_id, (_, erased_at)) in &request.removed {
            if let Some(stream) = finder.find(*stream_id, 0)?
                && filter.passes_stream(&stream.identity.name, stream.identity.data_class)
                && (settled.is_some_and(|settled| settled < *erased_at)
                    || (place.position <= last
                        && (stream.has_ended()
                            || stream.offset_at(index, place)? < stream.end_at(index, last)?)))
            {
                names.push(name);
                break;
            }
        }
    }
    Ok(names)
}

pub(crate) async fn pending_readers(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    PendingReadersRequest { reference }: PendingReadersRequest,
    deadline: Deadline,
) -> OperationResult {
    path.reads.check(&caller, Operation::PendingReaders)?;
    check_name("reference", &reference)?;
    let tenant_id = caller.tenant_id();
    let mut task = Task::new(path, caller, deadline);
    let found = task.run(move |reads| {
        let request = RequestState::find(reads, tenant_id, &reference)?;
        NotifiedReaders::load(reads, tenant_id).pending(reads, &request)
    });
    let body = PendingReadersResponse { readers: found.await? };
    Ok(TaggedResponse::new(Response::PendingReaders(body)))
}
