//! Sends appends and transactions, and decodes their results.

use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{
    AppendIfResponse, AppendResponse, Error, EventBatch, Response, Tags, TransactResponse, tag,
};

use crate::answer::Answer;
use crate::append_options::AppendOptions;
use crate::backend::Backend;
use crate::cancellation::Stop;
use crate::config::CallOptions;
use crate::part_names;
use crate::trace_context::WriteTrace;
use crate::transaction::{Transacted, Transaction};
use crate::types::{AppendResult, Appended, StreamRef, unexpected_response};

pub(crate) async fn append(
    backend: &Backend,
    stop: &Stop,
    stream: &StreamRef,
    events: EventBatch,
    append: &AppendOptions,
    options: &CallOptions,
) -> Result<AppendResult, Error> {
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
    Ok(AppendResult { appended, repeated: repeated(append, &tags) })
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
