//! Completes the committer's result: recognizes repeats, and audits what a match discloses.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::block::BlockView;
use kimberlite_wire::{
    AppendIfResponse, Attribute, DataClass, Error, ErrorCode, ErrorReason, EventBatch, Operation,
    Place, Response, TransactResponse, tag,
};

use super::lookup::{STEP_BYTES, visit_blocks};
use super::lookup_queue::LookupQueue;
use super::metadata::is_equal_metadata;
use crate::audit::Delivery;
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::queue::{Deadline, MatchedEvent, Matches, UsedIds};
use crate::read::{ReadPath, stream_access};
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Stream, column_values};
use crate::sync::{Mutex, lock};

/// A submitted write.
#[derive(Clone)]
pub(super) struct PendingOutcome {
    pub(super) lookups: Arc<LookupQueue>,
    pub(super) caller: Arc<Caller>,
    /// Each append's stream id and events; empty unless the write is idempotent.
    pub(super) batches: Vec<(u64, EventBatch)>,
    /// The id of an event that a longer write with the same request id would have had next.
    pub(super) following_id: Option<Vec<u8>>,
    pub(super) matched: Arc<Mutex<Matches>>,
}

impl PendingOutcome {
    pub(super) async fn finish(
        self,
        committed: OperationResult,
        mut deadline: Deadline,
    ) -> OperationResult {
        let Matches { cause, used_ids } = std::mem::take(&mut *lock(&self.matched));
        let is_repeat = committed.is_err();
        let outcome = match (committed.map(|response| response.body), cause) {
            (Ok(Response::Transact(body)), _) => {
                let TransactResponse { first_offsets, timestamp_ns, position } = body;
                Ok(AppendIfResponse { first_offsets, timestamp_ns, position })
            }
            (Ok(_), _) => return Err(Error::new(ErrorCode::Internal, "append_if has no result")),
            (Err(conflict), Some(matched)) if conflict.stream_id().is_some() => {
                // Boxed, because it is large and rarely needed.
                let resolved = Box::pin(self.resolve(conflict, matched));
                let resolved = deadline.bound("checking the matching events", resolved).await;
                resolved.map_err(Error::without_effect)
            }
            (Err(error), _) => Err(error),
        };
        let body = match outcome {
            Err(conflict)
                if conflict.code == ErrorCode::EventIdConflict && !used_ids.is_empty() =>
            {
                let listed = Box::pin(self.list(conflict, used_ids, cause));
                let listed = deadline.bound("auditing the matching events", listed).await;
                return listed.map_err(Error::without_effect);
            }
            outcome => outcome?,
        };
        let mut response = TaggedResponse::new(Response::AppendIf(body));
        if !self.batches.is_empty() {
            response.tags.set(tag::REPEATED, is_repeat);
        }
        Ok(response)
    }

    async fn resolve(
        &self,
        conflict: Error,
        matched: MatchedEvent,
    ) -> Result<AppendIfResponse, Error> {
        let LookupQueue { reads, pool, .. } = &*self.lookups;
        let is_erased = conflict.reason() == ErrorReason::ErasedEventId;
        if conflict.code == ErrorCode::EventIdConflict && !is_erased {
            let write = self.clone();
            let original = reads.on(pool, &self.caller, move |_| write.original(matched)).await?;
            if let Some(original) = original {
                let mut disclosed = Vec::new();
                for ((stream_id, batch), &first) in self.batches.iter().zip(&original.first_offsets)
                {
                    disclosed.push((*stream_id, first..first + u64::from(batch.count())));
                }
                return self.audit(disclosed).await.map(|()| original);
            }
        }
        self.audit(vec![(matched.stream_id, matched.offset..matched.offset + 1)]).await?;
        if self.required_writer(&*reads.known_stream(&self.caller, matched.stream_id)?).is_some() {
            if is_erased {
                return Err(conflict.with_value(0));
            }
            let rest = "has one of these event ids, so the events may already be stored; a retry \
                        must have exactly the original events and, without a read grant, the same \
                        principal";
            return Err(Error::conflict(
                conflict.code,
                "an earlier event",
                matched.stream_id,
                rest,
            ));
        }
        Err(conflict)
    }

    /// Reports a conflict with the indexes of the used ids, which an error has no field for. Any
    /// writer may learn that an id is in use, but not where, so the offsets go only to the audit
    /// trail. It already has the `cause`.
    async fn list(
        &self,
        conflict: Error,
        used_ids: UsedIds,
        cause: Option<MatchedEvent>,
    ) -> OperationResult {
        let mut offsets = Vec::from_iter(used_ids.values().flatten().copied());
        offsets.retain(|offset| cause.is_none_or(|cause| cause.offset != *offset));
        offsets.sort_unstable();
        let stream_id = self.batches[0].0;
        let runs = offsets.chunk_by(|a, b| a + 1 == *b);
        self.audit(runs.map(|run| (stream_id, run[0]..run[0] + run.len() as u64)).collect())
            .await?;
        let mut rejection = Vec::new();
        conflict.encode(&mut rejection);
        let mut response = TaggedResponse::new(Response::AppendIf(AppendIfResponse::default()));
        response.tags.set(tag::REJECTION, rejection);
        response.tags.set(tag::USED_IDS, used_ids.into_keys().map(|index| index as u32).collect());
        Ok(response)
    }

    /// A caller that cannot read the stream may repeat only its own events. Otherwise it could
    /// confirm guesses about those of others.
    fn required_writer(&self, stream: &Stream) -> Option<&str> {
        let may_read = permissions::allows(self.caller.grants(), Action::Read, stream);
        (!may_read).then(|| self.caller.principal())
    }

    /// The result of the write that this one repeats. One match locates all of its events.
    fn original(&self, matched: MatchedEvent) -> Result<Option<AppendIfResponse>, Error> {
        let reads = &self.lookups.reads;
        let stream = reads.known_stream(&self.caller, matched.stream_id)?;
        if matched.offset >= stream.head().0 || stream.has_expired(matched.offset) {
            return Ok(None);
        }
        let blocks = reads.loader.find_blocks_back(&stream, &mut None, matched.offset, 0)?;
        let first_matched = matched.offset.checked_sub(matched.index as u64);
        let (Some(block), Some(first_matched)) = (blocks.first(), first_matched) else {
            return Ok(None);
        };
        let (position, mut first_offsets) = (block.index, Vec::new());
        for (stream_id, batch) in &self.batches {
            let stream = reads.known_stream(&self.caller, *stream_id)?;
            let start = stream.offset_at(reads.loader.index(), Place::before(position))?;
            let end = stream.end_at(reads.loader.index(), position)?;
            // Appends may share a position, but a transaction has its own.
            let first = if *stream_id == matched.stream_id { first_matched } else { start };
            let following = first + u64::from(batch.count());
            let is_at_position = start <= first && following <= end;
            let writer = self.required_writer(&stream);
            if !is_at_position || !is_stored(reads, &stream, first, batch, writer)? {
                return Ok(None);
            }
            if let Some(id) = &self.following_id
                && following < end
                && has_id(reads, &stream, following, id)?
            {
                return Ok(None);
            }
            first_offsets.push(first);
        }
        Ok(Some(AppendIfResponse { first_offsets, timestamp_ns: block.timestamp_ns, position }))
    }

    async fn audit(&self, disclosed: Vec<(u64, Range<u64>)>) -> Result<(), Error> {
        audit_matches(&self.lookups.reads, &self.caller, disclosed).await
    }
}

/// A match confirms that a subject, an id or an event exists. Without a record, writers could
/// probe PHI streams and leave no trace.
pub(crate) async fn audit_matches(
    reads: &ReadPath,
    caller: &Caller,
    disclosed: Vec<(u64, Range<u64>)>,
) -> Result<(), Error> {
    let mut audited = Vec::new();
    for (stream_id, offsets) in disclosed {
        let stream = reads.known_stream(caller, stream_id)?;
        if stream.identity.data_class == DataClass::Phi {
            audited.push((stream, offsets));
        }
    }
    let accesses = audited.iter().map(|(stream, offsets)| {
        stream_access(stream, Operation::AppendIf, Delivery::exactly(offsets.clone()))
    });
    let accesses: Vec<_> = accesses.collect();
    let tickets = reads.audit.accesses(caller, &accesses).await?;
    for (ticket, (_, offsets)) in tickets.iter().zip(&audited) {
        ticket.add(offsets.start, offsets.end);
    }
    Ok(())
}

/// Whether the event at an offset has an id, or had it when it was erased. As everywhere, an id is
/// forgotten when its event expires.
fn has_id(reads: &ReadPath, stream: &Stream, offset: u64, id: &[u8]) -> Result<bool, Error> {
    let catalogue = reads.applied.catalogue();
    let erased = catalogue.removals.notes.streams.get(&stream.identity.stream_id);
    if erased.is_some_and(|erased| erased.find(id, offset) == Some(offset)) {
        return Ok(true);
    }
    // The catalogue must not stay locked during a read of the log.
    drop(catalogue);
    if stream.has_expired(offset) {
        return Ok(false);
    }
    let block = reads.loader.block_at(stream, offset)?;
    let mut is_equal = false;
    visit_blocks(reads, stream, &[block], |view: BlockView<'_>| {
        let ids = column_values(view.attributes(), Attribute::EventId, view.header.count)?;
        is_equal = ids[(offset - block.first_offset) as usize] == id;
        Ok(())
    })?;
    Ok(is_equal)
}

/// Whether the stream has these data and attributes, starting at an offset.
fn is_stored(
    reads: &ReadPath,
    stream: &Stream,
    first: u64,
    batch: &EventBatch,
    writer: Option<&str>,
) -> Result<bool, Error> {
    let mut columns = Vec::new();
    for attribute in Attribute::ALL {
        columns.push((attribute, column_values(batch.attributes(), attribute, batch.count())?));
    }
    let (mut next, end, mut is_equal) = (first, first + u64::from(batch.count()), true);
    is_equal &= stream.first_expired(first..end).is_none();
    while is_equal && next < end {
        let blocks = reads.loader.find_blocks(stream, &mut None, next..end, STEP_BYTES)?;
        is_equal = !blocks.is_empty();
        visit_blocks(reads, stream, &blocks, |view: BlockView<'_>| {
            let upto = view.end_offset().min(end);
            is_equal &= !stream.has_removed(next..upto);
            let indexes =
                |at: u64| ((at - view.header.first_offset) as usize, (at - first) as usize);
            let pairs = Vec::from_iter((next..upto).map(indexes));
            is_equal &= writer.is_none_or(|writer| {
                view.attributes().origin().is_some_and(|origin| origin.written_by == writer)
            });
            for (attribute, values) in &columns {
                let column = column_values(view.attributes(), *attribute, view.header.count)?;
                is_equal = is_equal
                    && pairs.iter().all(|&(stored, sent)| match attribute {
                        Attribute::Metadata => is_equal_metadata(column[stored], values[sent]),
                        _ => column[stored] == values[sent],
                    });
            }
            is_equal &= pairs.iter().all(|&(stored, sent)| view.event(stored) == batch.event(sent));
            next = upto;
            Ok(())
        })?;
    }
    Ok(is_equal)
}
