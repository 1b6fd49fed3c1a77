//! Checks and counts the events that a hold protects. Neither is an audited read, because no event
//! is returned, and the record of a hold that is placed names its subject.
//!
//! Invariant: only a complete search that finds no event rejects a hold. If the search fails or
//! takes too long, the hold is placed.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::{
    Attribute, Error, ErrorCode, ErrorReason, Operation, PlaceHoldRequest, Response, tag,
};

use super::read_path::ReadPath;
use crate::blocks::BlockSearch;
use crate::caller::Caller;
use crate::pool::Pipe;
use crate::queue::{CommitQueue, Deadline};
use crate::response::{BoxFuture, OperationResult};
use crate::state::column_values;

/// Up to this many streams are searched one by one.
const FEW_STREAMS: usize = 64;

/// The check delays a hold's protection by at most this long.
const MAX_CHECK: Duration = Duration::from_secs(5);

/// The events of a hold whose request is valid and permitted.
pub(crate) struct HeldEvents {
    pub(crate) reads: Arc<ReadPath>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) hold: PlaceHoldRequest,
}

impl HeldEvents {
    /// Places the hold with `submit`, and adds its count to the response. With `needs_events`, it
    /// first looks for one event of the subject.
    pub(crate) fn place(
        self,
        submit: impl FnOnce() -> BoxFuture<'static, OperationResult> + Send + 'static,
        needs_events: bool,
        timeout: Option<Duration>,
        queue: &Arc<CommitQueue>,
    ) -> BoxFuture<'static, OperationResult> {
        // The response must reach the caller in time even if the count does not.
        let count_limit = Deadline::after(timeout.map(|timeout| timeout / 2), queue);
        if !needs_events || self.hold.subject.is_empty() {
            return Box::pin(self.add_count(submit(), count_limit));
        }
        let check_time = timeout.map_or(MAX_CHECK, |timeout| MAX_CHECK.min(timeout / 4));
        let check_limit = Deadline::after(Some(check_time), queue);
        Box::pin(async move {
            if self.protects_nothing_new(check_limit).await == Ok(true) {
                let detail = format!(
                    "the hold {:?} was not placed, because no event in its scope has its subject. \
                     Check the spelling, or set in_advance",
                    self.hold.name
                );
                return Err(Error::invalid(detail).with_reason(ErrorReason::SubjectWithoutEvents));
            }
            self.add_count(submit(), count_limit).await
        })
    }

    /// Whether the hold is new and matches no event. The committer reports an invalid scope, and
    /// tells a repeat from another hold of the same name.
    async fn protects_nothing_new(&self, deadline: Deadline) -> Result<bool, Error> {
        self.reads.check(&self.caller, Operation::PlaceHold)?;
        {
            let catalogue = self.reads.applied.catalogue();
            let tenant_id = self.caller.tenant_id();
            catalogue.check_not_frozen(tenant_id)?;
            if self.hold.stream_id != 0 {
                catalogue.client_stream(tenant_id, self.hold.stream_id)?;
            }
            if catalogue.live(tenant_id)?.retention.holds.contains_key(&self.hold.name) {
                return Ok(false);
            }
        }
        Ok(self.count(self.reads.applied.position(), 1, deadline).await? == 0)
    }

    /// The hold is in force even if counting fails, so that is not an error.
    async fn add_count(
        self,
        placed: BoxFuture<'static, OperationResult>,
        deadline: Deadline,
    ) -> OperationResult {
        let mut response = placed.await?;
        let Response::PlaceHold(body) = &response.body else { return Ok(response) };
        if let Ok(events) = self.count(body.position, u64::MAX, deadline).await {
            response.tags.set(tag::HELD_EVENTS, events);
        }
        Ok(response)
    }

    async fn count(&self, position: u64, enough: u64, mut limit: Deadline) -> Result<u64, Error> {
        let reads = self.reads.clone();
        let tenant_id = self.caller.tenant_id();
        let hold = self.hold.clone();
        let search = move |work: &Pipe| count(&reads, tenant_id, &hold, position, enough, work);
        limit.bound("counting the held events", self.reads.on_pool(&self.caller, search)).await
    }
}

/// Counts the hold's events at a position. It may stop once it has found `enough`.
fn count(
    reads: &ReadPath,
    tenant_id: u64,
    hold: &PlaceHoldRequest,
    position: u64,
    enough: u64,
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
            events += stream.readable(offsets).count();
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
                Ok((events >= enough).then_some(()))
            },
        )?;
        if events >= enough {
            break;
        }
    }
    Ok(events)
}
