//! The operation `read`: events of a stream by offset.

use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_wire::{
    DataClass, Error, ErrorCode, Operation, ReadRequest, ReadResponse, Response, Tags, limit, tag,
};

use super::block_cursor::BlockCursor;
use super::history_check::HistoryCheck;
use super::log_reads::LogReads;
use super::read_path::ReadPath;
use crate::audit::{Delivery, StreamAccess};
use crate::blocks::{BlockLoader, page_end};
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{OperationResult, PayloadStream, TaggedResponse};
use crate::state::{AppliedState, CachedPage, Stream};

/// The offsets that one read returns.
#[derive(Debug)]
pub(crate) struct ReadRange {
    /// The stream's next offset.
    pub(crate) next_offset: u64,
    /// The offset of the first event in the blocks. Blocks are sent whole, so it may lie before the
    /// requested one.
    first_offset: u64,
    /// The offset after the last event in the blocks.
    pub(crate) end_offset: u64,
    /// The size of the blocks' data and attributes.
    block_bytes: u64,
    /// The last page of the index that was needed, which is the only one of a short stream.
    page: CachedPage,
}

pub(crate) async fn read_events(
    (reads, log): (Arc<ReadPath>, Arc<LogReads>),
    caller: Arc<Caller>,
    request: ReadRequest,
    tags: Tags,
    mut deadline: Deadline,
) -> OperationResult {
    reads.check(&caller, Operation::Read)?;
    reads.wait_for_position(request.min_position, &mut deadline).await?;
    if request.max_events == 0 {
        return Err(Error::invalid("max_events is 0; it must be at least 1"));
    }
    let stream = reads.stream(&caller, request.stream_id)?;
    // The position first: the blocks are at least as new.
    let position = reads.applied.position();
    let sends_outlines = tags.or_default(tag::EXPIRED_OUTLINES);
    let range = find_range(&stream, &reads.loader, position, &request, sends_outlines);
    if range.as_ref().is_err_and(|error| error.code == ErrorCode::OffsetOutOfRange) {
        // If the log ends at damage, the offset may exist after it.
        log.check_end(position)?;
    }
    let mut range = range?;
    // Later erasures in this range show as tombstones.
    if let Some(check) = HistoryCheck::of(&tags, request.from_offset, position) {
        check.run(&reads, &stream, &[], None)?;
    }
    let is_empty = range.end_offset <= request.from_offset;
    if stream.identity.data_class == DataClass::Phi && !is_empty {
        let delivery = delivery(&stream, &reads.loader, &request, &range)?;
        range.end_offset = delivery.sent.end;
        let may_block = deadline.may_block;
        let access =
            StreamAccess { may_block, ..stream_access(&stream, Operation::Read, delivery) };
        let ticket = reads.audit.access(&caller, &access);
        let ticket = deadline.bound("the audit record of a read", ticket).await?;
        ticket.add(range.first_offset, range.end_offset);
    }
    let next_offset = range.next_offset;
    let body = Response::Read(ReadResponse { next_offset, position });
    let loader = if tags.or_default(tag::FROM_DISK) { &reads.loader } else { &reads.cached_loader };
    let mut cursor = BlockCursor::new(stream, loader.clone(), request.from_offset);
    cursor.sends_outlines = sends_outlines;
    cursor.cached_page =
        range.page.filter(|page| page.holds(request.stream_id, request.from_offset));
    let (end, applied) = (range.end_offset, reads.applied.clone());
    let payload = ReadPayload { cursor, end, applied, has_sent: false };
    Ok(TaggedResponse::streaming(body, Box::new(payload)))
}

/// Sends the blocks that contain a range of offsets, from the files.
pub(crate) fn block_payload(
    reads: &ReadPath,
    stream: Arc<Stream>,
    offsets: Range<u64>,
) -> Box<dyn PayloadStream> {
    let cursor = BlockCursor::new(stream, reads.loader.clone(), offsets.start);
    let applied = reads.applied.clone();
    Box::new(ReadPayload { cursor, end: offsets.end, applied, has_sent: false })
}

/// The events that the client passes to the application, and the blocks in which it gets them.
fn delivery(
    stream: &Stream,
    loader: &BlockLoader,
    request: &ReadRequest,
    range: &ReadRange,
) -> Result<Delivery, Error> {
    let (from, max_bytes) = (request.from_offset, read_bytes(request.max_bytes));
    let mut end = from.saturating_add(request.max_events).min(range.end_offset);
    let mut sent = range.first_offset..range.end_offset;
    // Tombstones are shorter than the stored events, so the whole range may fit a page.
    if range.block_bytes > max_bytes && !stream.has_removed(sent.clone()) {
        end = page_end(stream, loader, from..end, max_bytes).unwrap_or(end);
        // Repeats share a record by their requested offsets, so those must determine the blocks.
        stream.walk(loader.index(), &mut None, end - 1, end, |block| {
            sent.end = block.end_offset();
            false
        })?;
    }
    Ok(Delivery { requested: from..end, sent })
}

/// An access to a stream, for its audit record.
pub(crate) fn stream_access<'a>(
    stream: &'a Stream,
    operation: Operation,
    delivery: Delivery,
) -> StreamAccess<'a> {
    StreamAccess {
        operation: operation.audit_name(),
        stream_id: stream.identity.stream_id,
        stream: &stream.identity.name,
        data_class: stream.identity.data_class,
        rows: delivery.requested.end.saturating_sub(delivery.requested.start),
        delivery,
        is_open_ended: false,
        filter: None,
        may_block: false,
    }
}

/// OFFSET_OUT_OF_RANGE if the offset lies beyond the stream's end.
pub(super) fn check_offset(stream: &Stream, offset: u64, next_offset: u64) -> Result<(), Error> {
    check_named_offset("from_offset", stream, offset, next_offset)
}

/// [`check_offset`] for the request's field with this name.
pub(super) fn check_named_offset(
    field: &str,
    stream: &Stream,
    offset: u64,
    next_offset: u64,
) -> Result<(), Error> {
    if offset <= next_offset {
        return Ok(());
    }
    // Languages without unsigned numbers pass a negative one as such a large one.
    let negative = match offset.cast_signed() {
        signed @ ..0 => format!(" ({signed})"),
        _ => String::new(),
    };
    let detail = format!(
        "{field} is {offset}{negative}, but the next offset of stream {} is {next_offset}",
        stream.identity.stream_id
    );
    Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(next_offset))
}

/// The bytes that a request's `max_bytes` stands for.
pub(super) fn read_bytes(max_bytes: u64) -> u64 {
    if max_bytes == 0 { limit::READ_BYTES } else { max_bytes.min(limit::READ_BYTES) }
}

/// Finds how far blocks must be read to hold as many events, or as many bytes, as are requested.
pub(crate) fn read_range(
    stream: &Stream,
    loader: &BlockLoader,
    position: u64,
    request: &ReadRequest,
) -> Result<ReadRange, Error> {
    find_range(stream, loader, position, request, false)
}

/// A page has consecutive events, so it ends before expired ones unless it `has_outlines`.
fn find_range(
    stream: &Stream,
    loader: &BlockLoader,
    position: u64,
    request: &ReadRequest,
    has_outlines: bool,
) -> Result<ReadRange, Error> {
    let next_offset = stream.end_at(loader.index(), position)?;
    check_offset(stream, request.from_offset, next_offset)?;
    stream.check_after_prefix(request.from_offset)?;
    let end = match stream.first_expired(request.from_offset..next_offset).filter(|_| !has_outlines)
    {
        Some(expired) if expired.start == request.from_offset => {
            return Err(stream.expired(expired.start));
        }
        expired => expired.map_or(next_offset, |expired| expired.start),
    };
    let max_bytes = read_bytes(request.max_bytes);
    let from_offset = request.from_offset;
    let last_offset = from_offset.saturating_add(request.max_events);
    let (mut first_offset, mut end_offset, mut bytes) = (from_offset, from_offset, 0u64);
    let (mut block_bytes, mut page) = (0, None);
    let walked = stream.walk(loader.index(), &mut page, from_offset, end, |block| {
        // Events before the first requested one do not count; they are taken to be of average size.
        let requested = block.end_offset() - block.first_offset.max(from_offset);
        bytes += block.data_bytes() * requested / u64::from(block.count);
        block_bytes += block.data_bytes();
        first_offset = first_offset.min(block.first_offset);
        end_offset = block.end_offset();
        end_offset < last_offset && bytes < max_bytes
    });
    match walked {
        // The events before a lost segment are a valid response.
        Err(error) if error.code != ErrorCode::Corruption || end_offset == from_offset => {
            Err(error)
        }
        _ => Ok(ReadRange { next_offset, first_offset, end_offset, block_bytes, page }),
    }
}

/// The blocks of one read.
struct ReadPayload {
    cursor: BlockCursor,
    end: u64,
    applied: Arc<AppliedState>,
    has_sent: bool,
}

impl PayloadStream for ReadPayload {
    fn poll_chunk(
        &mut self,
        _cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        let alive = self.applied.check_open().and_then(|()| self.cursor.stream().check_alive());
        let chunk = alive.and_then(|()| self.cursor.next(self.end, max_bytes));
        Poll::Ready(match chunk {
            Ok(chunk) => {
                self.has_sent = true;
                chunk.map(|chunk| Ok(chunk.bytes))
            }
            // The blocks before one that is damaged or too new are a valid response. The next read
            // begins there and fails.
            Err(error)
                if matches!(error.code, ErrorCode::Corruption | ErrorCode::VersionMismatch)
                    && self.has_sent
                    && self.cursor.is_between_blocks() =>
            {
                self.end = 0;
                None
            }
            Err(error) => {
                self.end = 0;
                Some(Err(error))
            }
        })
    }
}
