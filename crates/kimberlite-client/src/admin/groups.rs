//! The status of worker groups, their failed events, rewinding, and waiting for them.

use kimberlite_wire::{
    BlockingEntry, DescribeGroupRequest, Error, ErrorCode, Request, ResolveParkedRequest, Response,
    RewindReaderRequest, Tagged, WaitForReaderRequest, tag,
};

use super::generated_types::{
    BlockingEvent, BlockingEvents, DiscardParkedOptions, GroupStatus, ParkedEvent, ParkedResult,
    PartitionStatus, ReplayParkedOptions, RewindReaderOptions, RewindResult, WaitResult,
};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};
use crate::wait::background::now_ms;

/// A wait is divided into requests of this length, because only the current leader can end it.
const LONGEST_WAIT_MS: u64 = 2_000;

pub(super) async fn group_status(
    client: &Client,
    name: &str,
    call: &CallOptions,
) -> Result<GroupStatus, Error> {
    let request = DescribeGroupRequest { name: name.to_string() };
    let body = match client.request(Request::DescribeGroup(request), call).await? {
        Response::DescribeGroup(body) => body,
        other => return Err(unexpected_response(&other)),
    };
    let mut status = GroupStatus {
        name: body.reader.name,
        principal: body.reader.principal,
        workers: body.workers.into(),
        removal_notices: body.removal_notices,
        lag_events: body.reader.lag_events,
        lag_ms: body.reader.lag_ms,
        partitions: Vec::new(),
        parked: Vec::new(),
        position: body.position,
    };
    for (partition, progress) in (0..).zip(&body.partitions) {
        let worker = match progress.worker {
            0 => String::new(),
            worker => format!("{worker:016x}"),
        };
        let (position, lag_ms) = (progress.place.position, progress.lag_ms);
        status.partitions.push(PartitionStatus { partition, worker, position, lag_ms });
    }
    for entry in &body.parked {
        status.parked.push(ParkedEvent {
            stream: StreamId(entry.event.stream_id),
            offset: entry.event.offset,
            position: entry.event.position,
            partition: entry.partition.into(),
            attempts: entry.attempts.into(),
            error_type: entry.error_type.clone(),
            parked_ns: entry.parked_ns,
            replaying: entry.replay != 0,
        });
    }
    Ok(status)
}

pub(super) async fn blocking_events(
    client: &Client,
    name: &str,
    call: &CallOptions,
) -> Result<BlockingEvents, Error> {
    let request = Request::DescribeGroup(DescribeGroupRequest { name: name.to_string() });
    let answer = client.backend.call(request, Default::default(), call, None).await?;
    let entries = answer.tags.get(tag::BLOCKING_EVENTS);
    let convert = |entry: BlockingEntry| BlockingEvent {
        stream: StreamId(entry.event.stream_id),
        offset: entry.event.offset,
        position: entry.event.position,
        partition: entry.partition.into(),
        state: entry.state,
        attempts: entry.attempts.into(),
        error_type: entry.error_type,
        waiting: entry.waiting,
    };
    let entries =
        entries.ok_or_else(|| Error::protocol("the response omits the blocking events"))?;
    Ok(BlockingEvents { events: entries.into_iter().map(convert).collect() })
}

pub(super) async fn skip_event(
    client: &Client,
    name: &str,
    stream: StreamId,
    offset: u64,
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    let request =
        ResolveParkedRequest { discard: true, ..select(name, Some(stream), Some(&[offset])) };
    resolve(client, request, true, call).await
}

pub(super) async fn wait_for_reader(
    client: &Client,
    name: &str,
    position: u64,
    call: &CallOptions,
) -> Result<WaitResult, Error> {
    let timeout_ms = client.backend.timeout_ms(call)?;
    let (end_ms, mut exists, mut last_removal) = (now_ms() + timeout_ms, true, u64::MAX);
    while let left_ms @ 1.. = end_ms.saturating_sub(now_ms()) {
        // The first response says whether the reader exists, so it must precede the deadline.
        let wait_ms = LONGEST_WAIT_MS.min(timeout_ms / 2);
        let request =
            WaitForReaderRequest { name: name.to_string(), position, wait_ms, last_removal };
        let call = CallOptions { timeout_ms: Some(left_ms), ..*call };
        match client.request(Request::WaitForReader(request), &call).await {
            Ok(Response::WaitForReader(body)) if body.has_passed => {
                return Ok(WaitResult { position });
            }
            Ok(Response::WaitForReader(body)) => {
                (exists, last_removal) = (body.exists, body.last_removal)
            }
            Ok(other) => return Err(unexpected_response(&other)),
            Err(error) if error.code == ErrorCode::Timeout => {}
            Err(error) => return Err(error),
        }
    }
    let cause = if exists {
        "see group_status and blocking_events"
    } else {
        "no reader or group has that name"
    };
    let detail =
        format!("{name:?} has not handled position {position} within {timeout_ms} ms; {cause}");
    Err(Error::new(ErrorCode::Timeout, detail).without_effect())
}

pub(super) async fn replay_parked(
    client: &Client,
    name: &str,
    options: &ReplayParkedOptions,
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    resolve(client, select(name, options.stream, options.offsets.as_deref()), false, call).await
}

pub(super) async fn discard_parked(
    client: &Client,
    name: &str,
    options: &DiscardParkedOptions,
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    let selected = select(name, options.stream, options.offsets.as_deref());
    resolve(client, ResolveParkedRequest { discard: true, ..selected }, false, call).await
}

fn select(name: &str, stream: Option<StreamId>, offsets: Option<&[u64]>) -> ResolveParkedRequest {
    ResolveParkedRequest {
        name: name.to_string(),
        stream_id: stream.map_or(0, u64::from),
        offsets: offsets.unwrap_or_default().to_vec(),
        discard: false,
    }
}

async fn resolve(
    client: &Client,
    request: ResolveParkedRequest,
    skips_blocking: bool,
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    let request =
        Tagged::from(Request::ResolveParked(request)).with(tag::SKIPS_BLOCKING, skips_blocking);
    match client.request(request, call).await? {
        Response::ResolveParked(body) => {
            Ok(ParkedResult { events: body.events, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn rewind_reader(
    client: &Client,
    name: &str,
    options: &RewindReaderOptions,
    call: &CallOptions,
) -> Result<RewindResult, Error> {
    let to_position = options.to_position.unwrap_or(0);
    let request = RewindReaderRequest { name: name.to_string(), to_position };
    match client.request(Request::RewindReader(request), call).await? {
        Response::RewindReader(body) => Ok(RewindResult { position: body.position }),
        other => Err(unexpected_response(&other)),
    }
}
