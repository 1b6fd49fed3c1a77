//! Sends appends and transactions, and decodes their results.

use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{
    AppendIfResponse, AppendResponse, Error, ErrorCode, EventBatch, NewEvent, Response, Tags,
    TransactResponse, tag,
};

use crate::answer::Answer;
use crate::append_options::{AppendOptions, event_id_of};
use crate::backend::Backend;
use crate::cancellation::Stop;
use crate::config::CallOptions;
use crate::part_names;
use crate::subscription::history::remaining;
use crate::trace_context::WriteTrace;
use crate::transaction::{Transacted, Transaction};
use crate::types::{AppendResult, Appended, StreamId, StreamRef, unexpected_response};
use crate::wait::background::now_ms;

/// No stream is this long, so an append that expects this offset cannot commit.
const UNREACHABLE_OFFSET: u64 = 1 << 62;

pub(crate) async fn append(
    backend: &Backend,
    stop: &Stop,
    stream: &StreamRef,
    events: EventBatch,
    append: &AppendOptions,
    options: &CallOptions,
) -> Result<AppendResult, Error> {
    // Other appends send only one request, and so need not read the clock.
    let started_ms = if append.request_id.is_some() { now_ms() } else { 0 };
    let (stream_id, mut names) = match stream {
        StreamRef::Id(id) => {
            reject_creation(append)?;
            (id.0, None)
        }
        StreamRef::Name(name) => {
            let mut stream = NamedStream::new(name);
            stream.create = append.create_stream;
            (0, Some(stream))
        }
    };
    let with_names = part_names::collect(&mut names, None, append)?;
    let append = with_names.as_ref().unwrap_or(append);
    let named = names.map(|names| backend.with_names(names));
    let backend = named.as_ref().unwrap_or(backend);
    let trace = WriteTrace::new(backend, append)?;
    let events = trace.apply(append.identified(events)?);
    let request = append.append_request(stream_id, &events)?;
    let Answer { body, tags, .. } = backend
        .call(request, events.payload().clone(), options, Some(stop))
        .await
        .inspect_err(|error| trace.failed(backend, error))?;
    let appended = match body {
        Response::AppendIf(body) if body.first_offsets.len() == 1 => Appended {
            first_offset: body.first_offsets[0],
            count: events.count(),
            timestamp_ns: body.timestamp_ns,
            position: body.position,
        },
        Response::Append(AppendResponse { first_offset, count, timestamp_ns, position }) => {
            Appended { first_offset, count, timestamp_ns, position }
        }
        other => return Err(unexpected_response(&other)),
    };
    let repeated = repeated(append, &tags);
    if repeated == Some(true) && append.request_id.is_some() {
        let options = remaining(backend, options, started_ms)?;
        // Boxed, because it is large and rarely needed.
        Box::pin(check_complete(backend, stop, stream_id, appended, append, &options)).await?;
    }
    Ok(AppendResult { appended, repeated })
}

/// Fails if a repeat has only the first events of the append with its request id.
///
/// The server does not see request ids, and accepts any consecutive part of a batch as a repeat. So
/// this looks for the id that would follow the repeat's last one. It uses an append that cannot
/// commit, because a read would need a grant and would miss an erased event.
async fn check_complete(
    backend: &Backend,
    stop: &Stop,
    stream_id: u64,
    repeat: Appended,
    append: &AppendOptions,
    options: &CallOptions,
) -> Result<(), Error> {
    let next_id = event_id_of(append.request_id.as_deref().unwrap_or_default(), repeat.count);
    let events = EventBatch::from_events([NewEvent::new("").event_id(next_id)])?;
    // The conditions stay, because the backend may have names for their streams. The server checks
    // the ids and then the expected offset, so it never reaches them.
    let probe = AppendOptions {
        expected_offset: Some(UNREACHABLE_OFFSET),
        key: None,
        read_position: 0,
        history_position: 0,
        ..append.clone()
    };
    let request = probe.append_request(stream_id, &events)?;
    let result = backend.call(request, events.payload().clone(), options, Some(stop)).await;
    let found_offset = match result {
        Err(error) if error.code == ErrorCode::OffsetMismatch => return Ok(()),
        Err(error) if error.code == ErrorCode::EventIdConflict => error.value,
        Err(error) => return Err(error),
        // The stored event happens to equal the probe.
        Ok(Answer { body: Response::AppendIf(body), .. }) if body.first_offsets.len() == 1 => {
            body.first_offsets[0]
        }
        Ok(answer) => return Err(unexpected_response(&answer.body)),
    };
    // The offset is 0 for a caller that may not read the stream. An event at any other offset is
    // from an older append, whose first events have expired.
    if found_offset != 0 && found_offset != repeat.first_offset + u64::from(repeat.count) {
        return Ok(());
    }
    let stream_id = if stream_id == 0 { backend.reached(StreamId(0)).0 } else { stream_id };
    let rest = "has this request id, but had more events; retry with exactly the original events, \
                or use a new request id";
    let error = Error::conflict(ErrorCode::EventIdConflict, "an earlier append", stream_id, rest);
    Err(error.with_value(repeat.first_offset))
}

pub(crate) async fn transact(
    backend: &Backend,
    stop: &Stop,
    mut transaction: Transaction,
    append: &AppendOptions,
    options: &CallOptions,
) -> Result<Transacted, Error> {
    reject_creation(append)?;
    let trace = WriteTrace::new(backend, append)?;
    let mut names = None;
    let with_names = part_names::collect(&mut names, Some(&mut transaction.parts), append)?;
    let append = with_names.as_ref().unwrap_or(append);
    let named = names.map(|names| backend.with_names(names));
    let backend = named.as_ref().unwrap_or(backend);
    let (request, payload) = transaction.into_request(&trace)?;
    let request = append.transact_request(request)?;
    let answer = backend
        .call(request, payload, options, Some(stop))
        .await
        .inspect_err(|error| trace.failed(backend, error))?;
    let repeated = repeated(append, &answer.tags);
    match answer.body {
        Response::Transact(TransactResponse { first_offsets, timestamp_ns, position })
        | Response::AppendIf(AppendIfResponse { first_offsets, timestamp_ns, position }) => {
            Ok(Transacted { first_offsets, timestamp_ns, position, repeated })
        }
        other => Err(unexpected_response(&other)),
    }
}

fn reject_creation(append: &AppendOptions) -> Result<(), Error> {
    match append.create_stream {
        Some(_) => Err(Error::invalid("create_stream requires an append by stream name")),
        None => Ok(()),
    }
}

fn repeated(append: &AppendOptions, tags: &Tags) -> Option<bool> {
    if append.is_idempotent() { tags.get(tag::REPEATED) } else { Some(false) }
}
