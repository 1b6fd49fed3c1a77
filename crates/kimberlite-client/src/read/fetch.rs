//! Fetches one page: as whole blocks, or as runs if the read is filtered or backward.

use bytes::Bytes;
use kimberlite_wire::runs::RunView;
use kimberlite_wire::{
    Error, ErrorCode, Place, ReadBackwardsRequest, ReadFilteredRequest, Request, Response, Tagged,
    limit, tag,
};

use super::options::ReadOptions;
use super::page::{Page, PageBuilder};
use super::run_assembler::RunAssembler;
use crate::backend::Backend;
use crate::commit_times::find_commit;
use crate::config::CallOptions;
use crate::filter::EventFilter;
use crate::types::{StreamId, unexpected_response};

/// How often one read continues after an expiry.
const MAX_SKIPS: usize = 256;

pub(crate) fn fetch_page<'a>(
    backend: &'a Backend,
    stream: StreamId,
    read: &'a ReadOptions,
    call: &'a CallOptions,
) -> impl Future<Output = Result<Page, Error>> {
    #[cfg(target_family = "wasm")]
    return fetch_boxed(backend, stream, read, call);
    #[cfg(not(target_family = "wasm"))]
    fetch(backend, stream, read, call)
}

/// Each crate that awaits a future compiles its own copy, which a browser would have to download.
#[cfg(target_family = "wasm")]
#[inline(never)]
fn fetch_boxed<'a>(
    backend: &'a Backend,
    stream: StreamId,
    read: &'a ReadOptions,
    call: &'a CallOptions,
) -> std::pin::Pin<Box<dyn Future<Output = Result<Page, Error>> + Send + 'a>> {
    Box::pin(fetch(backend, stream, read, call))
}

async fn fetch(
    backend: &Backend,
    stream: StreamId,
    read: &ReadOptions,
    call: &CallOptions,
) -> Result<Page, Error> {
    if read.backwards && read.from_offset != 0 {
        return Err(Error::invalid("a backward read takes before_offset, not from_offset"));
    }
    if !read.backwards && read.before_offset.is_some() {
        return Err(Error::invalid("before_offset requires backwards"));
    }
    if read.backwards && read.history_position != 0 {
        return Err(Error::invalid("history_position requires a forward read"));
    }
    let name = backend.unresolved_name();
    let has_saved_offset = read.before_offset.unwrap_or(read.from_offset) != 0;
    let is_partial = !read.is_plain();
    let known = name.and_then(|name| backend.read_streams().get(name, is_partial));
    if let Some(known) = known.filter(|_| has_saved_offset && read.last_timestamp_ns == 0) {
        backend.pin(known);
    }
    let page = skip_expired(backend, stream, read, call).await?;
    let stream = backend.reached(stream);
    if read.last_timestamp_ns != 0 {
        find_commit(&backend.without_stream(), stream.0, read.last_timestamp_ns, call).await?;
    }
    if let Some(name) = name {
        backend.read_streams().set(name, is_partial, stream.0);
    }
    Ok(page)
}

async fn skip_expired(
    backend: &Backend,
    stream: StreamId,
    read: &ReadOptions,
    call: &CallOptions,
) -> Result<Page, Error> {
    let mut from_offset = read.from_offset;
    for _ in 0..MAX_SKIPS {
        let page = match read.is_plain() {
            true => {
                let bounds = (read.max_events, read.max_bytes);
                Page::read(backend, stream, (from_offset, read.history_position), bounds, call)
                    .await
            }
            false => {
                read_runs(backend, stream, &ReadOptions { from_offset, ..read.clone() }, call).await
            }
        };
        match page {
            Err(e)
                if e.code == ErrorCode::Removed && read.skip_expired && e.value > from_offset =>
            {
                from_offset = e.value
            }
            other => return other,
        }
    }
    Err(Error::new(ErrorCode::Overloaded, "the stream keeps expiring during the read; try again"))
}

async fn read_runs(
    backend: &Backend,
    stream: StreamId,
    options: &ReadOptions,
    call: &CallOptions,
) -> Result<Page, Error> {
    let ReadOptions { from_offset, max_events, backwards, .. } = *options;
    let request = Tagged::from(request(backend, stream.0, options, call)?)
        .with(tag::AS_OF, options.as_of)
        .with(tag::AS_OF_TIME, options.as_of_time_ns)
        .with(tag::WHOLE_HISTORY, options.whole_history)
        .with(tag::HISTORY_POSITION, options.history_position);
    let answer = backend.call(request, Bytes::new(), call, None).await?;
    let stream = backend.reached(stream);
    let (end, position, chunks) = match &answer.body {
        Response::ReadFiltered(body) => (body.next_offset, body.position, answer.payload),
        Response::ReadBackwards(body) => {
            (body.next_offset, body.position, ascending(answer.payload.concat().into())?)
        }
        other => return Err(unexpected_response(other)),
    };
    let mut page = PageBuilder::unbounded(backend.tenant_id(), stream, from_offset);
    let from = Place { position: 0, stream_id: stream.0, offset: from_offset };
    let mut runs = RunAssembler::new(stream.0, from);
    chunks.iter().try_for_each(|chunk| runs.feed(chunk, &mut page))?;
    runs.finish()?;
    let (count, next_offset) = (page.count() as u64, runs.place().offset);
    // A page without events means the end of the stream.
    let stops_early = count == 0 && next_offset < end && !backwards;
    let bound = options.before_offset.unwrap_or(end).min(end);
    if count > max_events || next_offset > bound || stops_early {
        return Err(Error::protocol(format!(
            "the response has {count} events and ends at offset {next_offset} of {end}, but at most \
             {max_events} were requested"
        )));
    }
    let page = page.ending_at(next_offset).build(position, end, None);
    Ok(if backwards { page.reversed() } else { page })
}

fn request(
    backend: &Backend,
    stream_id: u64,
    options: &ReadOptions,
    call: &CallOptions,
) -> Result<Request, Error> {
    let ReadOptions { from_offset, max_events, max_bytes, .. } = *options;
    let CallOptions { min_position, stale, .. } = *call;
    options.filter.iter().try_for_each(|filter| filter.check(true))?;
    let filter = EventFilter::wire_of(options.filter.as_ref());
    // The last block may exceed the bound, and a response of runs is of no use without its end.
    let bound = (backend.options().max_response_bytes / 4).min(limit::READ_BYTES);
    let max_bytes = if max_bytes == 0 { bound } else { max_bytes.min(bound) };
    let before_offset = options.before_offset.unwrap_or(u64::MAX);
    Ok(match options.backwards {
        true => Request::ReadBackwards(ReadBackwardsRequest {
            stream_id,
            before_offset,
            skip_expired: options.skip_expired,
            filter,
            max_events,
            max_bytes,
            min_position,
            stale,
        }),
        false => Request::ReadFiltered(ReadFilteredRequest {
            stream_id,
            from_offset,
            filter,
            max_events,
            max_bytes,
            min_position,
            stale,
        }),
    })
}

/// Puts the runs of a backward read in the order in which they are validated.
fn ascending(mut payload: Bytes) -> Result<Vec<Bytes>, Error> {
    let mut runs = Vec::new();
    while !payload.is_empty() {
        runs.push(payload.split_to(RunView::min_len(&payload)?.min(payload.len())));
    }
    runs.reverse();
    Ok(runs)
}
