//! The status of worker groups, their parked events, and rewinding.

use kimberlite_wire::{
    DescribeGroupRequest, Error, Request, ResolveParkedRequest, Response, RewindReaderRequest,
};

use super::generated_types::{
    DiscardParkedOptions, GroupStatus, ParkedEvent, ParkedResult, PartitionStatus,
    ReplayParkedOptions, RewindReaderOptions, RewindResult,
};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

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

pub(super) async fn replay_parked(
    client: &Client,
    name: &str,
    options: &ReplayParkedOptions,
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    resolve(client, select(name, options.stream, options.offsets.as_deref()), call).await
}

pub(super) async fn discard_parked(
    client: &Client,
    name: &str,
    options: &DiscardParkedOptions,
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    let selected = select(name, options.stream, options.offsets.as_deref());
    resolve(client, ResolveParkedRequest { discard: true, ..selected }, call).await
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
    call: &CallOptions,
) -> Result<ParkedResult, Error> {
    match client.request(Request::ResolveParked(request), call).await? {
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
