//! Validates and submits an `append_if` request.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::{
    AppendIfRequest, Attribute, Error, EventBatch, Operation, Tags, TransactRequest, tag,
};

use super::lookup;
use super::lookup_queue::LookupQueue;
use super::outcome::PendingOutcome;
use crate::caller::Caller;
use crate::commit::checks;
use crate::permissions;
use crate::queue::{Deadline, IdGuard, WriteGuards, WriteOperation};
use crate::read::with_first_offsets;
use crate::response::{BoxFuture, OperationResult};
use crate::state::ValueHash;

/// The write has its place in the caller's order when this returns.
pub(crate) fn append_if(
    lookups: &Arc<LookupQueue>,
    caller: &Arc<Caller>,
    (request, payload, tags): (AppendIfRequest, Bytes, &Tags),
    deadline: Deadline,
    may_block: bool,
) -> Result<BoxFuture<'static, OperationResult>, Error> {
    let reads = &lookups.reads;
    checks::check_caller(&reads.applied, caller, Operation::AppendIf)?;
    request.check_conditions()?;
    let stream_id = request.stream_id();
    let AppendIfRequest { appends, unchanged, mut conditions, count, payload_crc, .. } = request;
    let AppendIfRequest { producer_id, sequence, acked_below, is_transaction, .. } = request;
    if is_transaction && tags.get(tag::READ_POSITION).is_some() {
        return Err(Error::invalid("read_position is not supported in a transaction"));
    }
    if is_transaction && tags.or_default(tag::LISTS_USED_IDS) {
        return Err(Error::invalid("lists_used_ids is not supported in a transaction"));
    }
    if !is_transaction && (appends.len() != 1 || !unchanged.is_empty()) {
        return Err(Error::invalid("is_transaction is false, which allows only one append"));
    }
    let plain = TransactRequest {
        appends,
        unchanged,
        producer_id,
        sequence,
        acked_below,
        count,
        payload_crc,
    };
    let (mut write, batches) = checks::transaction(&reads.applied, caller, &plain, payload)?;
    if !is_transaction {
        // These match a plain append's, so that a retry by key works with either operation.
        (write.request.stream_id, write.request.digest) = (stream_id, payload_crc);
    }
    for condition in conditions.iter_mut().filter(|condition| condition.stream_id == 0) {
        condition.stream_id = stream_id;
    }
    let streams = plain.appends.iter().map(|append| append.stream_id);
    let batches: Vec<_> = if request.idempotent { streams.zip(batches).collect() } else { vec![] };
    let ids = batches.iter().map(id_guard).collect::<Result<_, _>>()?;
    if caller.grants().is_some() {
        // The committer checks again, but a lookup must not search a stream without a grant. A
        // lagging member has nothing to search in the streams that it does not know yet.
        let catalogue = reads.applied.catalogue();
        let is_known = |id: &u64| !reads.applied.may_lag || *id <= catalogue.last_stream_id();
        let appends = plain.appends.iter().map(|append| append.stream_id).filter(is_known);
        let subjects = conditions.iter().map(|condition| condition.stream_id).filter(is_known);
        permissions::check_write(&catalogue, caller, appends, subjects)?;
    }
    let mut guards = Box::new(WriteGuards::pin(&reads.applied, ids, conditions, tags));
    lookup::try_inline(reads, caller, &mut guards);
    let matched = guards.matched.clone();
    let committed =
        lookups.submit(WriteOperation::AppendIf(write, guards), deadline.at(), may_block);
    let committed = with_first_offsets(reads.clone(), caller.clone(), plain, committed);
    let pending = PendingOutcome {
        lookups: lookups.clone(),
        caller: caller.clone(),
        batches,
        following_id: tags.get(tag::FOLLOWING_ID),
        matched,
    };
    Ok(Box::pin(async move { pending.finish(committed.await, deadline).await }))
}

pub(crate) fn id_guard((stream_id, batch): &(u64, EventBatch)) -> Result<IdGuard, Error> {
    let ids = ValueHash::of_column(batch.attributes(), Attribute::EventId, batch.count())?;
    if let Some(index) = ids.iter().position(|id| *id == ValueHash::ABSENT) {
        return Err(Error::invalid(format!(
            "event {index} for stream {stream_id} has no event_id, which an idempotent append \
             requires"
        )));
    }
    let mut sorted: Vec<(ValueHash, u32)> = ids.iter().copied().zip(0..).collect();
    sorted.sort_unstable();
    let duplicates = sorted.windows(2).filter(|pair| pair[0].0 == pair[1].0);
    if let Some((first, second)) = duplicates.map(|pair| (pair[0].1, pair[1].1)).min() {
        return Err(Error::invalid(format!(
            "events {first} and {second} for stream {stream_id} have the same event_id; an \
             idempotent append requires distinct ids"
        )));
    }
    Ok(IdGuard {
        stream_id: *stream_id,
        ids,
        batch: batch.clone(),
        tail_start: 0,
        searched_ids: 0,
        unsearched: 0..0,
        found: vec![],
    })
}
