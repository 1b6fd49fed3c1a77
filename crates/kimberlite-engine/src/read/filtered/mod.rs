//! The operations `read_filtered`, `read_backwards` and `follow`, which send the events that match
//! a filter as runs.
//!
//! Invariant: events leave by position, stream id and offset. That follows from the log alone, so it
//! is the same order live, replayed and on every member.

mod density;
mod excerpts;
mod expired;
mod merge;
mod notices;
mod partition_set;
mod payload;
mod runs;
mod scan;
mod standing_record;
mod unsent;

use std::sync::Arc;

use kimberlite_wire::constant::FROM_NOW;
use kimberlite_wire::{
    Error, ErrorCode, FollowRequest, FollowResponse, Operation, Place, ReadBackwardsRequest,
    ReadBackwardsResponse, ReadFilteredRequest, ReadFilteredResponse, Response, Tags, tag,
};

use self::merge::{BlockMerge, Followed};
use self::notices::NoticeCursor;
pub(crate) use self::notices::notice_place;
use self::partition_set::PartitionSet;
use self::payload::RunsPayload;
use self::runs::{RunBounds, RunWriter};
use super::events::{check_named_offset, check_offset, read_bytes};
use super::history::check_place;
use super::history_check::HistoryCheck;
use super::read_path::ReadPath;
use crate::caller::Caller;
use crate::prefixes;
use crate::queue::Deadline;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::Timer;

pub(crate) async fn read_filtered(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    request: ReadFilteredRequest,
    tags: Tags,
    mut deadline: Deadline,
) -> OperationResult {
    reads.check(&caller, Operation::ReadFiltered)?;
    request.filter.check(true)?;
    let bounds = bounds(request.max_events, request.max_bytes)?;
    reads.wait_for_position(request.min_position, &mut deadline).await?;
    let position = reads.applied.position();
    let upto = last_position(&tags, position)?;
    let (followed, from, next_offset) =
        one_stream(&reads, &caller, request.stream_id, request.from_offset, upto)?;
    let body = Response::ReadFiltered(ReadFilteredResponse { next_offset, position });
    let history = HistoryCheck::of(&tags, request.from_offset, position);
    let mut merge = BlockMerge::new(followed, from, &request.filter, Some(upto));
    if let Some(stream) = merge.stream() {
        stream.check_after_prefix(from.offset)?;
        let is_history = history.is_some();
        merge.spared_ranges =
            expired::spared_ranges(&reads, stream, &request.filter, from.offset, is_history);
    }
    // A search would report the stream's end at that position, which an expiry may have passed.
    if let Some(stream) = merge.stream().filter(|_| upto < position && from.offset == next_offset) {
        history
            .map_or(Ok(()), |check| check.run(&reads, stream, &request.filter.subjects, None))?;
        return Ok(TaggedResponse::new(body));
    }
    let writer = RunWriter::new(request.filter, bounds);
    let mut payload = Box::new(RunsPayload::new(reads, caller, merge, writer));
    payload.history = history;
    payload.await_first_record(&mut deadline).await?;
    Ok(TaggedResponse::streaming(body, payload))
}

pub(crate) async fn read_backwards(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    request: ReadBackwardsRequest,
    tags: Tags,
    mut deadline: Deadline,
) -> OperationResult {
    reads.check(&caller, Operation::ReadBackwards)?;
    request.filter.check(true)?;
    let bounds = bounds(request.max_events, request.max_bytes)?;
    reads.wait_for_position(request.min_position, &mut deadline).await?;
    let position = reads.applied.position();
    let stream = reads.stream(&caller, request.stream_id)?;
    let upto = last_position(&tags, position)?;
    let next_offset = stream.end_at(reads.loader.index(), upto)?;
    let end = if request.before_offset == u64::MAX { next_offset } else { request.before_offset };
    check_named_offset("before_offset", &stream, end, next_offset)?;
    if tags.or_default(tag::WHOLE_HISTORY) {
        HistoryCheck::run_backwards(&reads, &stream, &request.filter.subjects, end)?;
    }
    let matches_all = request.filter == Default::default() && stream.expired_ranges().is_none();
    let start = if matches_all { end.saturating_sub(bounds.events) } else { 0 };
    let mut merge = BlockMerge::backwards(stream, start..end, &request.filter, upto);
    merge.skips_expired = request.skip_expired;
    let writer = RunWriter::new(request.filter, bounds).backwards(end);
    let body = Response::ReadBackwards(ReadBackwardsResponse { next_offset, position });
    let mut payload = Box::new(RunsPayload::new(reads, caller, merge, writer));
    payload.await_first_record(&mut deadline).await?;
    Ok(TaggedResponse::streaming(body, payload))
}

/// The position of the last entry that a read includes.
pub(crate) fn last_position(tags: &Tags, position: u64) -> Result<u64, Error> {
    match tags.get(tag::AS_OF) {
        Some(as_of) if as_of > position => {
            let detail = format!("as_of is {as_of}, but the newest position is {position}");
            Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(position))
        }
        as_of => Ok(as_of.unwrap_or(position)),
    }
}

fn bounds(max_events: u64, max_bytes: u64) -> Result<RunBounds, Error> {
    if max_events == 0 {
        return Err(Error::invalid("max_events is 0; it must be at least 1"));
    }
    Ok(RunBounds { events: max_events, bytes: read_bytes(max_bytes) })
}

pub(crate) fn follow(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    request: FollowRequest,
    tags: &Tags,
    timer: Timer,
) -> OperationResult {
    reads.check(&caller, Operation::Follow)?;
    request.filter.check(request.stream_id != 0)?;
    prefixes::check(&reads.applied, &caller, &request.filter.stream_prefix)?;
    let partition_count = tags.or_default(tag::PARTITION_COUNT);
    let partitions = PartitionSet::new(partition_count, &tags.or_default(tag::PARTITIONS))?;
    let position = reads.applied.position();
    let changes = reads.applied.catalogue().live(caller.tenant_id())?.changes.clone();
    let mut subscriber = changes.subscribers.add(request.stream_id, &request.filter, timer);
    let (followed, from, next_offset) = if request.stream_id == 0 {
        let is_from_now = request.from.position == FROM_NOW;
        let from = if is_from_now { Place::before(position + 1) } else { request.from };
        check_place(&reads, &caller, from, position)?;
        (Followed::Tenant(changes, caller.clone()), from, 0)
    } else {
        one_stream(&reads, &caller, request.stream_id, request.from.offset, position)?
    };
    let skips_expired = tags.or_default(tag::SKIP_EXPIRED);
    if !skips_expired {
        followed.check_retained(from)?;
    }
    let mut merge = BlockMerge::new(followed, from, &request.filter, None);
    if tags.or_default(tag::REMOVAL_NOTICES) {
        subscriber.match_removals();
        merge.notices = Some(match merge.stream() {
            Some(stream) => NoticeCursor::in_stream(&reads, stream, from.offset)?,
            None => NoticeCursor::new(caller.tenant_id(), from),
        });
    }
    (merge.skips_expired, merge.subscriber) = (skips_expired, Some(subscriber));
    let mut writer =
        RunWriter::new(request.filter, RunBounds { events: u64::MAX, bytes: u64::MAX });
    writer.may_batch = true;
    writer.partitions = partitions;
    let body = Response::Follow(FollowResponse { next_offset, position });
    let payload = RunsPayload::new(reads, caller, merge, writer);
    Ok(TaggedResponse::streaming(body, Box::new(payload)))
}

/// A stream, the place of an offset in it, and its next offset at a position.
fn one_stream(
    reads: &ReadPath,
    caller: &Caller,
    stream_id: u64,
    offset: u64,
    position: u64,
) -> Result<(Followed, Place, u64), Error> {
    let stream = reads.stream(caller, stream_id)?;
    // Since a past position, the stream may have expired beyond the end that it had then.
    let next_offset = stream.end_at(reads.loader.index(), position)?.max(stream.first_offset());
    check_offset(&stream, offset, next_offset)?;
    Ok((Followed::Stream(stream), Place { position: 0, stream_id, offset }, next_offset))
}
