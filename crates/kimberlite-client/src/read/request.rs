//! A read request, by which its response is checked.

use bytes::Bytes;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{Error, ErrorCode, ReadRequest, Request, Response, Tagged, limit, tag};

use super::block_assembler::{BlockAssembler, check_stream};
use crate::answer::Answer;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

/// The events that a read requests.
#[derive(Clone, Copy)]
pub(super) struct RequestedEvents {
    pub(super) tenant_id: u64,
    pub(super) stream: StreamId,
    pub(super) from_offset: u64,
    pub(super) max_events: u64,
}

impl RequestedEvents {
    /// Requests them from the database. `max_bytes` 0 stands for the limit. `from_disk` bypasses
    /// the server's block cache.
    pub(super) async fn fetch(
        &self,
        backend: &Backend,
        max_bytes: u64,
        form: BlockForm,
        history_position: u64,
        options: &CallOptions,
    ) -> Result<Answer, Error> {
        let RequestedEvents { stream, from_offset, max_events, .. } = *self;
        if max_events == 0 {
            return Err(Error::invalid("max_events is 0; it must be at least 1"));
        }
        // The client would discard everything beyond this.
        let bound = backend.options().max_response_bytes.min(limit::READ_BYTES);
        let max_bytes = if max_bytes == 0 { bound } else { max_bytes.min(bound) };
        let (stream_id, min_position, stale) = (stream.0, options.min_position, options.stale);
        let read =
            ReadRequest { stream_id, from_offset, max_events, max_bytes, min_position, stale };
        let request = Tagged::from(Request::Read(read))
            .with(tag::FROM_DISK, form != BlockForm::Any)
            .with(tag::EXPIRED_OUTLINES, form == BlockForm::StoredOrOutline)
            .with(tag::HISTORY_POSITION, history_position);
        backend.call(request, Bytes::new(), options, None).await
    }

    /// Calls `visit` with each block of the response. Returns the stream's next offset and the
    /// position. The blocks must contain the requested events without gaps. At a damaged block the
    /// response ends; CORRUPTION only if that is the first one.
    pub(super) fn check(
        &self,
        answer: &Answer,
        visit: &mut dyn FnMut(&BlockView<'_>) -> Result<(), Error>,
    ) -> Result<(u64, u64), Error> {
        let (end_offset, position) = match &answer.body {
            Response::Read(body) => (body.next_offset, body.position),
            other => return Err(unexpected_response(other)),
        };
        let mut reader = BlockAssembler::default();
        let mut next_offset = None;
        let mut visit = |block: &BlockView<'_>| {
            self.check_block(block, next_offset, end_offset)?;
            next_offset = Some(block.end_offset());
            visit(block)
        };
        let mut result = answer.payload.iter().try_for_each(|chunk| reader.feed(chunk, &mut visit));
        if !answer.cut && result.is_ok() {
            result = reader.finish();
        }
        match result {
            Err(e) if e.code != ErrorCode::Corruption => Err(e),
            // The intact blocks before the damage can still be read.
            Err(_) if next_offset.is_some() => Ok((end_offset, position)),
            Err(e) => Err(if e.value == 0 { e.with_value(self.from_offset) } else { e }),
            Ok(()) if next_offset.is_none() && self.from_offset < end_offset => {
                Err(Error::protocol(format!(
                    "the response contains no event from offset {} on, but the next offset of the \
                     stream is {end_offset}",
                    self.from_offset
                )))
            }
            Ok(()) => Ok((end_offset, position)),
        }
    }

    fn check_block(
        &self,
        block: &BlockView<'_>,
        next_offset: Option<u64>,
        end_offset: u64,
    ) -> Result<(), Error> {
        check_stream(block, self.tenant_id, self.stream)?;
        let (first, end) = (block.header.first_offset, block.end_offset());
        let until = self.from_offset.saturating_add(self.max_events);
        let continues = match next_offset {
            Some(next) => first == next && first < until,
            None => first <= self.from_offset && end > self.from_offset,
        };
        if continues && end <= end_offset {
            return Ok(());
        }
        let next = next_offset.unwrap_or(self.from_offset);
        Err(Error::protocol(format!(
            "the response contains a block with the offsets {first} to {end}, but {next} was \
             expected, before {until} and the stream's end at {end_offset}"
        )))
    }
}

/// Which blocks a read may receive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BlockForm {
    /// Also those from the cache and the index.
    Any,
    Stored,
    /// Also the hashes of the blocks that have expired after a retained one.
    StoredOrOutline,
}
