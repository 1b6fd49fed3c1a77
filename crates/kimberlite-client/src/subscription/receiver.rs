//! Receives a subscription's events, builds pages from them, and resumes after a lost connection.
//!
//! The receiver belongs to one caller at a time, who polls it without a lock, because a task that
//! this wakes may come back to the subscription.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode, Place, Response, SubscriptionState, Tagged};

use super::feed::Feed;
use super::history::{SeenHistory, remaining};
use super::lease::LeaseGuard;
use super::shared::PageSource;
use crate::backend::{Backend, ResponseStream};
use crate::config::CallOptions;
use crate::flow_control::{CreditWindow, PageCredit};
use crate::read::page::{Page, PageBuilder};
use crate::types::StreamId;
use crate::wait::background::now_ms;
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
    feed: Box<dyn Feed>,
    history: Arc<SeenHistory>,
    /// That of a named reader, which is released when the receiver is dropped.
    lease: Option<LeaseGuard>,
    options: CallOptions,
    credit: Arc<CreditWindow>,
    /// After the last page, or beyond it where no event has passed.
    place: Place,
    /// The end of the events that existed when it last connected.
    backlog_end: Place,
    state: ReceiverState,
    /// Attempts to resume since the last progress.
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
    /// The feed has reached its bound, and the response was cancelled.
    Finished,
}

struct OpenSubscription {
    response: ResponseStream,
    builder: PageBuilder,
    /// Bytes received since the last page.
    page_bytes: u64,
}

impl SubscriptionReceiver {
    pub(super) fn new(
        backend: Arc<Backend>,
        feed: Box<dyn Feed>,
        lease: Option<LeaseGuard>,
        options: CallOptions,
    ) -> SubscriptionReceiver {
        let history = lease.as_ref().map(|guard| guard.lease.history.clone()).unwrap_or_default();
        SubscriptionReceiver { lease, ..Self::with_history(backend, feed, history, options) }
    }

    /// A receiver that also detects the loss of a history that earlier ones have seen.
    pub(super) fn with_history(
        backend: Arc<Backend>,
        feed: Box<dyn Feed>,
        history: Arc<SeenHistory>,
        options: CallOptions,
    ) -> SubscriptionReceiver {
        let window_bytes = feed.window_bytes(backend.options().subscription_buffer_bytes);
        SubscriptionReceiver {
            state: ReceiverState::Opening(open(Arc::clone(&backend), &*feed, &history, options)),
            history,
            credit: Arc::new(CreditWindow::new(window_bytes)),
            backend,
            place: feed.place(),
            feed,
            lease: None,
            // The caller's deadline is for the first response, which it waits for.
            options: CallOptions { timeout_ms: None, ..options },
            backlog_end: Place::default(),
            failures: 0,
            lagging: 0,
        }
    }

    /// Waits for the first response. Any failure is final, except an expiry that it may skip.
    pub(super) fn poll_opened(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        while let ReceiverState::Opening(opening) = &mut self.state {
            match std::task::ready!(opening.as_mut().poll(context)) {
                Ok((body, response)) => self.opened(body, response)?,
                Err(e) if self.passes_expired(&e) => self.resume(&e),
                Err(e) => return Poll::Ready(Err(e)),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn passes_expired(&mut self, error: &Error) -> bool {
        error.code == ErrorCode::Removed && self.feed.pass_expired(error.value)
    }

    fn opened(&mut self, body: Response, response: ResponseStream) -> Result<(), Error> {
        self.backlog_end = self.backlog_end.max(self.feed.opened(&body)?);
        (self.place, self.lagging) = (self.feed.place(), 0);
        self.credit.restart(Some(response.flow_control()));
        let open = OpenSubscription { response, builder: self.next_builder(), page_bytes: 0 };
        self.state = ReceiverState::Receiving(Box::new(open));
        Ok(())
    }

    fn next_builder(&self) -> PageBuilder {
        let Place { stream_id, offset, .. } = self.place;
        PageBuilder::unbounded(self.backend.tenant_id(), StreamId(stream_id), offset)
    }

    /// Subscribes again, after a pause that grows with each failure in a row.
    fn resume(&mut self, cause: &Error) {
        let backoff_ms = self.backend.options().reconnect_backoff_ms;
        let pause_ms = match self.failures {
            0 => u64::from(cause.retry_after_ms),
            failures => (backoff_ms << failures.min(10)).max(u64::from(cause.retry_after_ms)),
        };
        let pause_ms = pause_ms.min(MAX_PAUSE_MS);
        self.failures += 1;
        let Place { position, stream_id: stream, offset } = self.place;
        tracing::debug!(stream, offset, position, pause_ms, %cause, "resuming");
        let opening = open(Arc::clone(&self.backend), &*self.feed, &self.history, self.options);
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
            if self.feed.is_finished() {
                let last = (open.builder.count() > 0).then(|| self.take_page());
                self.credit.restart(None);
                self.state = ReceiverState::Finished;
                return last.map_or(Poll::Pending, |page| Poll::Ready(Ok(page)));
            }
            if open.page_bytes >= PAGE_BYTES && open.builder.count() > 0 {
                return Poll::Ready(Ok(self.take_page()));
            }
            match open.response.poll_chunk(context) {
                Poll::Ready(Some(Ok(chunk))) => {
                    open.page_bytes += chunk.len() as u64;
                    self.credit.received(chunk.len() as u64);
                    let received = self.feed.receive(&chunk, &mut open.builder);
                    let (place, timestamp_ns) = self.feed.evidence();
                    self.history.advance(place, timestamp_ns);
                    if let Err(e) = received {
                        break e;
                    }
                    if open.builder.count() == 0 && self.place != self.feed.place() {
                        (self.place, self.failures) = (self.feed.place(), 0);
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
        (self.place, self.failures) = (self.feed.place(), 0);
        let (mut builder, mut bytes) = (self.next_builder(), 0);
        if let ReceiverState::Receiving(open) = &mut self.state {
            std::mem::swap(&mut open.builder, &mut builder);
            std::mem::swap(&mut open.page_bytes, &mut bytes);
        }
        let process = self.backend.process();
        let credit = PageCredit { window: Arc::downgrade(&self.credit), bytes, process };
        self.feed.finish(builder).build(0, self.backlog_end.offset, Some(credit))
    }

    fn poll_resuming(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        loop {
            let polled = match &mut self.state {
                ReceiverState::Opening(opening) => match opening.as_mut().poll(context) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(Ok((body, response))) => match self.opened(body, response) {
                        Ok(()) => continue,
                        Err(e) => return Poll::Ready(Err(e)),
                    },
                    Poll::Ready(Err(mut e)) if self.may_lag(&e) => {
                        e.retry_after_ms = LAGGING_PAUSE_MS;
                        self.resume(&e);
                        continue;
                    }
                    Poll::Ready(Err(e)) => {
                        if is_temporary(&e) {
                            // This is rare: the attempt lasted as long as a call may.
                            let stream = self.place.stream_id;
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
                ReceiverState::Finished => return Poll::Pending,
            };
            match polled {
                Err(e) if is_temporary(&e) || self.passes_expired(&e) => self.resume(&e),
                page_or_error => return Poll::Ready(page_or_error),
            }
        }
    }
}

impl PageSource for SubscriptionReceiver {
    fn place(&self) -> Place {
        self.place
    }

    fn state(&self) -> SubscriptionState {
        match self.state {
            ReceiverState::Opening(_) => SubscriptionState::Disconnected,
            ReceiverState::Finished => SubscriptionState::CaughtUp,
            _ if self.place < self.backlog_end => SubscriptionState::CatchingUp,
            _ => SubscriptionState::CaughtUp,
        }
    }

    fn is_finished(&self) -> bool {
        matches!(self.state, ReceiverState::Finished)
    }

    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        let polled = self.poll_resuming(context);
        if let Some(LeaseGuard { lease, .. }) = &self.lease {
            let page = if let Poll::Ready(Ok(page)) = &polled { Some(page) } else { None };
            lease.note_received(page, self.place);
        }
        polled
    }
}

fn open(
    backend: Arc<Backend>,
    feed: &dyn Feed,
    history: &Arc<SeenHistory>,
    options: CallOptions,
) -> Opening {
    let window_bytes = feed.window_bytes(backend.options().subscription_buffer_bytes);
    let request = feed.request(u32::try_from(window_bytes).unwrap_or(u32::MAX));
    let (from, history) = (feed.place(), Arc::clone(history));
    Box::pin(async move {
        let started_ms = now_ms();
        let (Tagged { body, .. }, response) = backend.stream(request, &options).await?;
        let options = remaining(&backend, &options, started_ms)?;
        history.check_opened(&backend.without_stream(), (from, &body), &options).await?;
        Ok((body, response))
    })
}

/// Whether a later attempt may succeed. Subscribing changes nothing, so that it can be repeated
/// after a timeout too, unlike an append.
pub(super) fn is_temporary(error: &Error) -> bool {
    error.is_retryable() || error.code == ErrorCode::Timeout
}

fn ended_by_server() -> Error {
    Error::new(ErrorCode::ClusterUnavailable, "the server ended the subscription")
}
