//! Counts the events that a new hold protects. The count is not an audited read: the record of the
//! hold already names its subject, and no event is returned.

use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::{Attribute, Error, ErrorCode, PlaceHoldRequest, Response, tag};

use super::read_path::ReadPath;
use crate::blocks::BlockSearch;
use crate::caller::Caller;
use crate::pool::Pipe;
use crate::queue::Deadline;
use crate::response::{BoxFuture, OperationResult};
use crate::state::column_values;

/// Up to this many streams are searched one by one.
const FEW_STREAMS: usize = 64;

/// Waits until the hold is placed, and adds its count to the response. The hold is in force even if
/// counting fails, so that is not an error.
pub(crate) async fn with_held_events(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    hold: PlaceHoldRequest,
    placed: BoxFuture<'static, OperationResult>,
    mut deadline: Deadline,
) -> OperationResult {
    let mut response = placed.await?;
    let Response::PlaceHold(body) = &response.body else { return Ok(response) };
    let (shared, tenant_id, position) = (reads.clone(), caller.tenant_id(), body.position);
    let counted =
        reads.on_pool(&caller, move |work| count(&shared, tenant_id, &hold, position, work));
    if let Ok(events) = deadline.bound("counting the held events", counted).await {
        response.tags.set(tag::HELD_EVENTS, events);
    }
    Ok(response)
}

fn count(
    reads: &ReadPath,
    tenant_id: u64,
    hold: &PlaceHoldRequest,
    position: u64,
    work: &Pipe,
) -> Result<u64, Error> {
    let mut streams = match hold.stream_id {
        0 => Vec::from_iter(reads.applied.catalogue().live(tenant_id)?.streams_after(0).cloned()),
        id => Vec::from_iter(reads.applied.catalogue().stream(id).cloned()),
    };
    let (index, filter) = (reads.loader.index(), AttributeFilter::new(&[""; 0], &[&hold.subject]));
    if !hold.subject.is_empty() && streams.len() > FEW_STREAMS {
        let ids = Vec::from_iter(streams.iter().map(|stream| stream.identity.stream_id));
        if let Some(mut found) = index.candidate_streams(&ids, &filter, position, &|| true) {
            found.sort_unstable();
            streams.retain(|stream| found.binary_search(&stream.identity.stream_id).is_ok());
        }
    }
    let check = || match work.is_cancelled() {
        true => Err(Error::new(ErrorCode::Cancelled, "nobody waits for the count")),
        false => Ok(()),
    };
    let mut events = 0;
    for stream in streams {
        let end = stream.end_at(index, position)?;
        let offsets = stream.first_offset().min(end)..end;
        if hold.subject.is_empty() {
            let erased: u64 = stream.erased(offsets.clone()).iter().map(|r| r.end - r.start).sum();
            events += offsets.end - offsets.start - erased;
            continue;
        }
        BlockSearch::new(&filter, offsets).find_while(
            &reads.loader,
            &stream,
            &check,
            |block, view| {
                let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
                events += subjects.iter().filter(|found| **found == hold.subject.as_bytes()).count()
                    as u64;
                Ok(None::<()>)
            },
        )?;
    }
    Ok(events)
}
