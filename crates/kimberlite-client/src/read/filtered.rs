//! Reads the events of a stream that pass a filter.

use bytes::Bytes;
use kimberlite_wire::{Error, Place, ReadFilteredRequest, Request, Response, limit};

use super::page::{Page, PageBuilder};
use super::run_assembler::RunAssembler;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

/// See [`crate::Client::read_filtered`]. `options` replace those in the request.
pub(crate) async fn read_filtered(
    backend: &Backend,
    request: ReadFilteredRequest,
    options: &CallOptions,
) -> Result<Page, Error> {
    request.filter.check(true)?;
    let ReadFilteredRequest { stream_id, from_offset, max_events, max_bytes, .. } = request;
    // The last block may exceed the bound, and a response of runs is of no use without its end.
    let bound = (backend.options().max_response_bytes / 4).min(limit::READ_BYTES);
    let max_bytes = if max_bytes == 0 { bound } else { max_bytes.min(bound) };
    let CallOptions { min_position, stale, .. } = *options;
    let request = ReadFilteredRequest { max_bytes, min_position, stale, ..request };
    let answer = backend.call(Request::ReadFiltered(request), Bytes::new(), options, None).await?;
    let Response::ReadFiltered(body) = &answer.body else {
        return Err(unexpected_response(&answer.body));
    };
    let mut page = PageBuilder::unbounded(backend.tenant_id(), StreamId(stream_id), from_offset);
    let from = Place { position: 0, stream_id, offset: from_offset };
    let mut runs = RunAssembler::new(stream_id, from);
    answer.payload.iter().try_for_each(|chunk| runs.feed(chunk, &mut page))?;
    runs.finish()?;
    let (count, next_offset, end) = (page.count() as u64, runs.place.offset, body.next_offset);
    // A page without events means the end of the stream.
    if count > max_events || next_offset > end || (count == 0 && next_offset < end) {
        return Err(Error::protocol(format!(
            "the response has {count} events and ends at offset {next_offset} of {end}, but at most \
             {max_events} were requested"
        )));
    }
    Ok(page.ending_at(next_offset).build(body.position, end, None))
}
