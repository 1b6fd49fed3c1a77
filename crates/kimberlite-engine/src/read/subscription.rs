//! The operation `subscribe`: every event of a stream from an offset on, then new ones as they are
//! committed.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use kimberlite_wire::{
    DataClass, Error, ErrorCode, Operation, Response, SubscribeRequest, SubscribeResponse,
};

use super::block_cursor::{BlockChunk, BlockCursor};
use super::events::{check_offset, stream_access};
use super::read_path::ReadPath;
use crate::audit::{AuditTicket, Delivery, StreamAccess};
use crate::blocks::BlockLoader;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{BoxFuture, OperationResult, PayloadStream, TaggedResponse};
use crate::state::Stream;
use crate::waiters::WaiterId;

pub(crate) async fn subscribe(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    request: SubscribeRequest,
    mut deadline: Deadline,
) -> OperationResult {
    reads.check(&caller, Operation::Subscribe)?;
    let stream = reads.stream(&caller, request.stream_id)?;
    let position = reads.applied.position();
    let next_offset = stream.end_at(reads.loader.index(), position)?;
    check_offset(&stream, request.from_offset, next_offset)?;
    stream.check_retained(request.from_offset)?;
    // Blocks are sent whole, so the first one may begin before the requested offset.
    let (from, sent_from) =
        (request.from_offset, block_start(&stream, &reads.loader, request.from_offset)?);
    let unsent = Delivery { requested: from..from, sent: sent_from..sent_from };
    let mut ticket = None;
    if stream.identity.data_class == DataClass::Phi {
        let record = request_ticket(reads.clone(), caller.clone(), stream.clone(), unsent.clone());
        ticket = Some(deadline.bound("the audit record of a subscription", record).await?);
    }
    let body = Response::Subscribe(SubscribeResponse { next_offset, position });
    let cursor = BlockCursor::new(stream, reads.loader.clone(), request.from_offset);
    let (waiter, recording, held) = (WaiterId::default(), None, Bytes::new());
    let payload = Subscription {
        reads,
        caller,
        cursor,
        unsent,
        ticket,
        recording,
        held,
        waiter,
        ended: false,
    };
    Ok(TaggedResponse::streaming(body, Box::new(payload)))
}

/// The first offset of the block that holds this one, or the offset itself at the stream's end.
fn block_start(stream: &Stream, loader: &BlockLoader, offset: u64) -> Result<u64, Error> {
    let mut first_offset = offset;
    stream.walk(loader.index(), &mut None, offset, stream.head().0, |block| {
        first_offset = block.first_offset;
        false
    })?;
    Ok(first_offset)
}

struct Subscription {
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    cursor: BlockCursor,
    /// An empty delivery at the first offset that was not sent yet.
    unsent: Delivery,
    /// `None` if the stream holds no health data.
    ticket: Option<AuditTicket>,
    /// The audit record that must be durable before `held` is sent.
    recording: Option<BoxFuture<'static, Result<AuditTicket, Error>>>,
    held: Bytes,
    waiter: WaiterId,
    ended: bool,
}

impl Subscription {
    fn poll_next(&mut self, cx: &mut Context<'_>, max_bytes: usize) -> Poll<Result<Bytes, Error>> {
        if self.held.is_empty() {
            let chunk = ready!(self.poll_load(cx, max_bytes))?;
            self.record(chunk.end_offset);
            self.held = chunk.bytes;
        }
        if let Some(recording) = &mut self.recording {
            self.ticket = Some(ready!(recording.as_mut().poll(cx))?);
            self.recording = None;
            self.cursor.stream().check_alive()?;
        }
        Poll::Ready(Ok(self.held.split_to(self.held.len().min(max_bytes.max(1)))))
    }

    fn poll_load(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Result<BlockChunk, Error>> {
        if !self.has_more()? {
            self.cursor.stream().waiters.register(&mut self.waiter, cx.waker());
            // More may have been committed before the waker was registered.
            if !self.has_more()? {
                self.reads.log_reads.check_end(self.reads.applied.position())?;
                return Poll::Pending;
            }
        }
        let end = self.end()?;
        match self.cursor.next(end, max_bytes)? {
            Some(chunk) => Poll::Ready(Ok(chunk)),
            None => {
                let detail = format!("the stream ends at offset {end}, but has no block there");
                Poll::Ready(Err(Error::new(ErrorCode::Internal, detail)))
            }
        }
    }

    /// Whether there are blocks that were not sent. An error if there will be none.
    fn has_more(&self) -> Result<bool, Error> {
        self.reads.applied.check_open()?;
        self.cursor.stream().check_alive()?;
        self.cursor.stream().check_exists_at(self.reads.applied.position())?;
        Ok(self.cursor.is_before(self.end()?))
    }

    /// The offset after the last visible event.
    fn end(&self) -> Result<u64, Error> {
        let position = self.reads.applied.position();
        self.cursor.stream().end_at(self.reads.loader.index(), position)
    }

    /// Notes the events up to `end` under the open window, or else begins a record of them.
    fn record(&mut self, end: u64) {
        let delivery = self.unsent.up_to(end);
        self.unsent = Delivery::exactly(end..end);
        // A block that takes several chunks is recorded with the first.
        let Some(ticket) = self.ticket.as_ref().filter(|_| !delivery.sent.is_empty()) else {
            return;
        };
        if !ticket.extend(&delivery.sent) {
            let (reads, caller) = (self.reads.clone(), self.caller.clone());
            let ticket = request_ticket(reads, caller, self.cursor.stream().clone(), delivery);
            self.recording = Some(Box::pin(ticket));
        }
    }
}

async fn request_ticket(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    stream: Arc<Stream>,
    delivery: Delivery,
) -> Result<AuditTicket, Error> {
    let access = StreamAccess {
        is_open_ended: true,
        ..stream_access(&stream, Operation::Subscribe, delivery)
    };
    let ticket = reads.audit.access(&caller, &access).await?;
    ticket.add(access.delivery.sent.start, access.delivery.sent.end);
    Ok(ticket)
}

impl PayloadStream for Subscription {
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let chunk = ready!(self.poll_next(cx, max_bytes));
        self.ended = chunk.is_err();
        Poll::Ready(Some(chunk))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.cursor.stream().waiters.remove(&mut self.waiter);
    }
}
