//! Receives a subscription's blocks, builds pages from them, and resumes after a lost connection.
//!
//! The receiver belongs to one caller at a time, who polls it without a lock, because a task that
//! this wakes may come back to the subscription.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use kimberlite_wire::block::{BlockView, Hash};
use kimberlite_wire::{Error, ErrorCode, Request, Response, SubscribeRequest};

use super::PageSource;
use crate::backend::{Backend, ResponseStream};
use crate::config::CallOptions;
use crate::flow_control::{CreditWindow, PageCredit};
use crate::read::block_assembler::BlockAssembler;
use crate::read::page::{Page, PageBuilder};
use crate::types::{StreamId, unexpected_response};
use crate::wait::timer::sleep;

/// A page is complete once it has taken this many bytes of chunks.
const PAGE_BYTES: u64 = 1 << 20;
/// The longest pause between two attempts to resume.
const MAX_PAUSE_MS: u64 = 2_000;
/// How often a cluster may say that the stream ends before the subscription does, until that counts
/// as a restored backup.
const LAGGING_ATTEMPTS: u32 = 4;
/// The shortest pause after such a response.
const LAGGING_PAUSE_MS: u32 = 250;

type Opening = Pin<Box<dyn Future<Output = Result<(Response, ResponseStream), Error>> + Send>>;

pub(super) struct SubscriptionReceiver {
    backend: Arc<Backend>,
    stream: StreamId,
    options: CallOptions,
    credit: Arc<CreditWindow>,
    next_offset: u64,
    end_offset: u64,
    /// The last block that was delivered.
    last_block: Option<BlockIdentity>,
    state: ReceiverState,
    /// Attempts to resume since the last page.
    failures: u32,
    /// Members in a row that did not have the events that were delivered.
    lagging: u32,
}

enum ReceiverState {
    /// The subscription is being opened or resumed.
    Opening(Opening),
    Receiving(Box<OpenSubscription>),
    /// The response ended with this error. The pages before it were returned.
    Failed(Error),
}

/// What no other block of a stream has. The hash covers everything before it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct BlockIdentity {
    first_offset: u64,
    chain: Hash,
}

impl BlockIdentity {
    fn of(block: &BlockView<'_>) -> BlockIdentity {
        BlockIdentity { first_offset: block.header.first_offset, chain: block.header.chain }
    }
}

struct OpenSubscription {
    response: ResponseStream,
    blocks: BlockAssembler,
    /// The block with which the response must begin, because it was delivered before.
    expected: Option<BlockIdentity>,
    builder: PageBuilder,
    /// Bytes received since the last page.
    page_bytes: u64,
}

impl SubscriptionReceiver {
    pub(super) fn new(
        backend: Arc<Backend>,
        request: &SubscribeRequest,
        options: CallOptions,
        credit: Arc<CreditWindow>,
    ) -> SubscriptionReceiver {
        let stream = StreamId(request.stream_id);
        let next_offset = request.from_offset;
        let opening = open(Arc::clone(&backend), stream, next_offset, options);
        SubscriptionReceiver {
            backend,
            stream,
            // The caller's deadline is for the first response, which it waits for.
            options: CallOptions { timeout_ms: None, ..options },
            credit,
            next_offset,
            end_offset: next_offset,
            last_block: None,
            state: ReceiverState::Opening(opening),
            failures: 0,
            lagging: 0,
        }
    }

    /// Waits for the first response. Any failure is final.
    pub(super) fn poll_opened(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let ReceiverState::Opening(opening) = &mut self.state else {
            return Poll::Ready(Ok(()));
        };
        opening.as_mut().poll(context).map(|opened| {
            let (body, response) = opened?;
            self.opened(body, response)
        })
    }

    fn opened(&mut self, body: Response, response: ResponseStream) -> Result<(), Error> {
        let Response::Subscribe(body) = body else {
            return Err(unexpected_response(&body));
        };
        self.end_offset = self.end_offset.max(body.next_offset);
        self.lagging = 0;
        self.credit.restart(Some(response.flow_control()));
        let tenant_id = self.backend.tenant_id();
        self.state = ReceiverState::Receiving(Box::new(OpenSubscription {
            response,
            blocks: BlockAssembler::default(),
            expected: self.last_block,
            builder: PageBuilder::unbounded(tenant_id, self.stream, self.next_offset),
            page_bytes: 0,
        }));
        Ok(())
    }

    /// Subscribes again, after a pause that grows with each failure in a row. It begins with the
    /// last event that was delivered, which shows whether the stream is still the same.
    fn resume(&mut self, cause: &Error) {
        let backoff_ms = self.backend.options().reconnect_backoff_ms;
        let pause_ms = match self.failures {
            0 => u64::from(cause.retry_after_ms),
            failures => (backoff_ms << failures.min(10)).max(u64::from(cause.retry_after_ms)),
        };
        let pause_ms = pause_ms.min(MAX_PAUSE_MS);
        self.failures += 1;
        let from_offset = self.next_offset - u64::from(self.last_block.is_some());
        let stream = self.stream;
        tracing::debug!(stream = stream.0, from_offset, pause_ms, %cause, "resuming");
        let opening = open(Arc::clone(&self.backend), stream, from_offset, self.options);
        self.state = ReceiverState::Opening(Box::pin(async move {
            if pause_ms > 0 {
                sleep(Duration::from_millis(pause_ms)).await?;
            }
            opening.await
        }));
    }

    /// Whether a refusal to resume may only mean that a member has yet to apply what another one
    /// delivered. Counts the attempt.
    fn may_lag(&mut self, error: &Error) -> bool {
        let is_missing =
            matches!(error.code, ErrorCode::OffsetOutOfRange | ErrorCode::StreamNotFound);
        self.lagging += u32::from(is_missing);
        is_missing && self.lagging <= LAGGING_ATTEMPTS && self.backend.is_cluster()
    }

    /// Adds to the page what has arrived. Returns it when it is large enough or nothing more is
    /// there.
    fn receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        let ReceiverState::Receiving(open) = &mut self.state else {
            return Poll::Pending;
        };
        let failure = loop {
            if open.page_bytes >= PAGE_BYTES && open.builder.count() > 0 {
                return Poll::Ready(Ok(self.take_page()));
            }
            match open.response.poll_chunk(context) {
                Poll::Ready(Some(Ok(chunk))) => {
                    open.page_bytes += chunk.len() as u64;
                    self.credit.received(chunk.len() as u64);
                    let (builder, expected) = (&mut open.builder, &mut open.expected);
                    let last = &mut self.last_block;
                    let added = open.blocks.feed(&chunk, &mut |block| {
                        let found = BlockIdentity::of(block);
                        if expected.take().is_some_and(|expected| expected != found) {
                            return Err(changed_history(builder.next_offset()));
                        }
                        builder.add(block)?;
                        *last = Some(found);
                        Ok(())
                    });
                    if let Err(e) = added {
                        break e;
                    }
                }
                Poll::Ready(Some(Err(e))) => break e,
                Poll::Ready(None) => break ended_by_server(),
                Poll::Pending if open.builder.count() > 0 => {
                    return Poll::Ready(Ok(self.take_page()));
                }
                Poll::Pending => {
                    self.credit.reader_waits();
                    return Poll::Pending;
                }
            }
        };
        let last = (open.builder.count() > 0).then(|| self.take_page());
        self.credit.restart(None);
        self.state = ReceiverState::Failed(failure.clone());
        Poll::Ready(last.ok_or(failure))
    }

    /// Returns the current page and begins the next one.
    fn take_page(&mut self) -> Page {
        let (tenant_id, stream) = (self.backend.tenant_id(), self.stream);
        let ReceiverState::Receiving(open) = &mut self.state else {
            let empty = PageBuilder::unbounded(tenant_id, stream, self.next_offset);
            return empty.build(0, self.end_offset, None);
        };
        self.next_offset = open.builder.next_offset();
        let next = PageBuilder::unbounded(tenant_id, stream, self.next_offset);
        let builder = std::mem::replace(&mut open.builder, next);
        let bytes = std::mem::take(&mut open.page_bytes);
        self.failures = 0;
        let credit = PageCredit { window: Arc::downgrade(&self.credit), bytes };
        builder.build(0, self.end_offset, Some(credit))
    }
}

impl PageSource for SubscriptionReceiver {
    fn next_offset(&self) -> u64 {
        self.next_offset
    }

    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        loop {
            let polled = match &mut self.state {
                ReceiverState::Opening(opening) => match opening.as_mut().poll(context) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(Ok((body, response))) => match self.opened(body, response) {
                        Ok(()) => continue,
                        Err(e) => return Poll::Ready(Err(e)),
                    },
                    Poll::Ready(Err(e)) if self.may_lag(&e) => {
                        self.resume(&Error { retry_after_ms: LAGGING_PAUSE_MS, ..e });
                        continue;
                    }
                    Poll::Ready(Err(e)) => {
                        if is_temporary(&e) {
                            // This is rare: the attempt lasted as long as a call may.
                            let stream = self.stream.0;
                            tracing::warn!(stream, cause = %e, "a subscription cannot resume yet");
                        }
                        Err(e)
                    }
                },
                ReceiverState::Receiving(_) => match self.receive(context) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(page) => page,
                },
                ReceiverState::Failed(e) => Err(e.clone()),
            };
            match polled {
                Err(e) if is_temporary(&e) => self.resume(&e),
                page_or_error => return Poll::Ready(page_or_error),
            }
        }
    }
}

fn open(
    backend: Arc<Backend>,
    stream: StreamId,
    from_offset: u64,
    options: CallOptions,
) -> Opening {
    let window_bytes = backend.options().subscription_buffer_bytes;
    let request = Request::Subscribe(SubscribeRequest {
        stream_id: stream.0,
        from_offset,
        credit_bytes: u32::try_from(window_bytes).unwrap_or(u32::MAX),
    });
    Box::pin(async move { backend.stream(request, &options).await })
}

/// Whether a later attempt may succeed. Subscribing changes nothing, so that it can be repeated
/// after a timeout too, unlike an append.
fn is_temporary(error: &Error) -> bool {
    error.is_retryable() || error.code == ErrorCode::Timeout
}

/// OFFSET_OUT_OF_RANGE: the stream's events are no longer those that were delivered.
fn changed_history(next_offset: u64) -> Error {
    let detail = format!(
        "the events before offset {next_offset} are not those that this subscription has delivered, \
         so the database was restored from an older backup; subscribe again from an offset of the \
         restored stream"
    );
    Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(next_offset)
}

fn ended_by_server() -> Error {
    Error::new(ErrorCode::ClusterUnavailable, "the server ended the subscription")
}
