//! The named readers and worker groups that have yet to commit an erasure's removal notices.

use std::sync::Arc;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    Error, EventFilter, Operation, PendingReadersRequest, PendingReadersResponse, Place, Response,
};

use super::removal_path::RemovalPath;
use super::request::RequestState;
use super::task::Task;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::read::{ReadPath, StreamFinder, notice_place};
use crate::response::{OperationResult, TaggedResponse};

/// The name, place and streams of each of a tenant's readers that receive notices.
pub(super) struct NotifiedReaders {
    tenant_id: u64,
    readers: Vec<(String, Place, EventFilter)>,
}

impl NotifiedReaders {
    pub(super) fn load(reads: &ReadPath, tenant_id: u64) -> NotifiedReaders {
        let catalogue = reads.applied.catalogue();
        let all = catalogue.tenant(tenant_id).into_iter().flat_map(|tenant| &tenant.readers);
        let notified = all.filter(|(_, reader)| reader.record.removal_notices);
        let copied = notified.map(|(name, reader)| {
            (name.clone(), reader.record.place, reader.record.streams.clone())
        });
        NotifiedReaders { tenant_id, readers: copied.collect() }
    }

    /// The names of those that have not passed all of a request's notices.
    pub(super) fn pending(
        &self,
        reads: &ReadPath,
        request: &RequestState,
    ) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        let mut finder = StreamFinder::new(&reads.applied, &reads.loader, self.tenant_id);
        for (name, place, filter) in &self.readers {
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
