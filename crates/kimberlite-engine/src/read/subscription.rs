//! The operation `subscribe`: every event of a stream from an offset on, then new ones as they are
//! committed.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_wire::{
    DataClass, Error, ErrorCode, Operation, Response, SubscribeRequest, SubscribeResponse,
};

use super::block_cursor::{BlockChunk, BlockCursor};
use super::events::{check_offset, stream_access};
use super::loader::BlockLoader;
use super::read_path::ReadPath;
use crate::audit::AuditTicket;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{EngineResponse, OperationResult, PayloadStream};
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
    // Blocks are sent whole: the subscriber sees every event of the first one.
    let from_offset = block_start(&stream, &reads.loader, request.from_offset)?;
    let mut audit = AuditStatus::NotNeeded;
    if stream.identity.data_class == DataClass::Phi {
        let ticket = request_ticket(reads.clone(), caller.clone(), stream.clone(), from_offset);
        let ticket = deadline.bound("the audit record of a subscription", ticket).await?;
        audit = AuditStatus::JustRecorded(ticket);
    }
    let body = Response::Subscribe(SubscribeResponse { next_offset, position });
    let cursor = BlockCursor::new(stream, reads.loader.clone(), request.from_offset, &caller);
    let waiter = WaiterId::default();
    let payload = Subscription { reads, caller, cursor, from_offset, audit, waiter, ended: false };
    Ok(EngineResponse::streaming(body, Box::new(payload)))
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

/// Whether the audit has a record of what is sent next.
enum AuditStatus {
    /// The stream holds no health data.
    NotNeeded,
    /// The record was just written. The next chunk may be sent even if the window has ended
    /// meanwhile; otherwise a window that is shorter than writing a record takes would let nothing
    /// through.
    JustRecorded(AuditTicket),
    /// Recorded for as long as the ticket is valid.
    Recorded(AuditTicket),
    /// The record is being written.
    Recording(Pin<Box<dyn Future<Output = Result<AuditTicket, Error>> + Send>>),
}

impl AuditStatus {
    /// Counts events that were sent.
    fn count(&mut self, first_offset: u64, end_offset: u64) {
        if let AuditStatus::JustRecorded(ticket) | AuditStatus::Recorded(ticket) = self {
            ticket.add(first_offset, end_offset);
        }
        *self = match std::mem::replace(self, AuditStatus::NotNeeded) {
            AuditStatus::JustRecorded(ticket) => AuditStatus::Recorded(ticket),
            other => other,
        };
    }
}

struct Subscription {
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    cursor: BlockCursor,
    /// The first offset that was not sent yet.
    from_offset: u64,
    audit: AuditStatus,
    waiter: WaiterId,
    ended: bool,
}

impl Subscription {
    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Result<BlockChunk, Error>> {
        if !self.has_more()? {
            self.cursor.stream().waiters.register(&mut self.waiter, cx.waker());
            // More may have been committed before the waker was registered.
            if !self.has_more()? {
                return Poll::Pending;
            }
        }
        let end = loop {
            if self.poll_audit(cx)?.is_pending() {
                return Poll::Pending;
            }
            let end = self.recorded_end()?;
            if self.cursor.is_before(end) || matches!(self.audit, AuditStatus::NotNeeded) {
                break end;
            }
            self.record_again();
        };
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
        Ok(self.cursor.is_before(self.end()?))
    }

    /// The offset after the last visible event.
    fn end(&self) -> Result<u64, Error> {
        let position = self.reads.applied.position();
        self.cursor.stream().end_at(self.reads.loader.index(), position)
    }

    /// The offset after the last visible event that the audit record covers.
    fn recorded_end(&self) -> Result<u64, Error> {
        let end = self.end()?;
        let (AuditStatus::JustRecorded(ticket) | AuditStatus::Recorded(ticket)) = &self.audit
        else {
            return Ok(end);
        };
        let later_ns = ticket.until_ns().saturating_add(1);
        self.cursor.stream().first_at_or_after(self.reads.loader.index(), later_ns, end)
    }

    fn record_again(&mut self) {
        let (reads, caller) = (self.reads.clone(), self.caller.clone());
        let ticket = request_ticket(reads, caller, self.cursor.stream().clone(), self.from_offset);
        self.audit = AuditStatus::Recording(Box::pin(ticket));
    }

    /// Ready once the audit has a record of what is sent next.
    fn poll_audit(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        loop {
            match &mut self.audit {
                AuditStatus::NotNeeded | AuditStatus::JustRecorded(_) => {
                    return Poll::Ready(Ok(()));
                }
                AuditStatus::Recorded(ticket) if ticket.is_valid() => return Poll::Ready(Ok(())),
                AuditStatus::Recorded(_) => self.record_again(),
                AuditStatus::Recording(ticket) => match ticket.as_mut().poll(cx) {
                    Poll::Ready(ticket) => self.audit = AuditStatus::JustRecorded(ticket?),
                    Poll::Pending => return Poll::Pending,
                },
            }
        }
    }
}

async fn request_ticket(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    stream: Arc<Stream>,
    from_offset: u64,
) -> Result<AuditTicket, Error> {
    reads.audit.access(&caller, &stream_access(&stream, "subscribe", from_offset, None)).await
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
        self.poll_next(cx, max_bytes).map(|chunk| match chunk {
            Ok(chunk) => {
                // A chunk that ends within a block repeats its offsets, which count once.
                let first = chunk.first_offset.max(self.from_offset);
                self.audit.count(first, chunk.end_offset);
                self.from_offset = self.from_offset.max(chunk.end_offset);
                Some(Ok(chunk.bytes))
            }
            Err(error) => {
                self.ended = true;
                Some(Err(error))
            }
        })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.cursor.stream().waiters.remove(&mut self.waiter);
    }
}
