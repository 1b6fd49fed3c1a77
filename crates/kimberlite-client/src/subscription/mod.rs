//! Subscriptions, which outlive connections.
//!
//! A [`Subscription`] may be used by several threads; each page goes to one of them, in order.

mod feed;
pub(crate) mod history;
mod lease;
pub(crate) mod leases;
pub(crate) mod options;
mod receiver;
mod saved_start;
pub(crate) mod shared;
mod start;
#[cfg(not(target_family = "wasm"))]
mod worker;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[cfg(not(target_family = "wasm"))]
use kimberlite_wire::HandlerOutcome;
use kimberlite_wire::{Error, ErrorCode, Place, SubscriptionState};

use self::feed::{BlockFeed, Feed, RunFeed};
use self::lease::{LeaseGuard, PendingCommit};
use self::leases::Leases;
use self::options::SubscribeOptions;
use self::receiver::SubscriptionReceiver;
use self::shared::{Delivery, PageSource, SharedSubscription, Waiter};
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::read::page::Page;
use crate::types::StreamId;
use crate::wait::background::now_ms;
use crate::wait::timeout::within;

/// The events of a stream, or of all that are followed: those that are there, then each as it is
/// committed. After a lost connection it resumes at its place: nothing is skipped or repeated. It
/// is safe from every thread; dropping it ends it.
pub struct Subscription {
    stream: StreamId,
    shared: Arc<SharedSubscription<dyn PageSource>>,
    #[cfg(not(target_family = "wasm"))]
    worker: Option<Arc<worker::Membership>>,
}

impl Subscription {
    pub(crate) async fn open(
        backend: &Arc<Backend>,
        leases: &Leases,
        options: SubscribeOptions,
        call: &CallOptions,
    ) -> Result<Subscription, Error> {
        options.check()?;
        backend.process().check()?;
        let (started_ms, name) = (now_ms(), options.stream_name.as_deref());
        let mut is_cached = name.and_then(|name| backend.cached_stream_id(name)).is_some();
        loop {
            match Subscription::attempt(backend, leases, options.clone(), call, started_ms).await {
                // The cached stream was deleted, and its name may belong to a new one.
                Err(e) if is_cached && e.code == ErrorCode::StreamNotFound => is_cached = false,
                opened => return opened,
            }
        }
    }

    async fn attempt(
        backend: &Arc<Backend>,
        leases: &Leases,
        mut options: SubscribeOptions,
        call: &CallOptions,
        started_ms: u64,
    ) -> Result<Subscription, Error> {
        let source = start::resolve(backend, &mut options, call).await?;
        if options.is_worker {
            #[cfg(not(target_family = "wasm"))]
            return Subscription::join(backend, leases, options, call, started_ms).await;
            #[cfg(target_family = "wasm")]
            return Err(Error::invalid("this build has no worker groups"));
        }
        let SubscribeOptions { stream, mut from, filter, name, skip_expired, .. } = options.clone();
        let is_plain = stream.is_some() && filter.is_none() && !options.removal_notices;
        let stream = stream.unwrap_or(StreamId(0));
        let mut guard = None;
        if let Some(name) = name {
            let (held, place) = LeaseGuard::claim(backend, name, &options, call).await?;
            leases.readers.add(&held.lease);
            (guard, from) = (Some(held), place);
        }
        let feed: Box<dyn Feed> = match is_plain {
            true => Box::new(BlockFeed::new(stream, from.offset, skip_expired)),
            false => Box::new(
                RunFeed::new(stream.0, from, options.wire_filter(), skip_expired)
                    .until(options.last_position())
                    .removal_notices(options.removal_notices),
            ),
        };
        let lease = guard.as_ref().map(|guard| Arc::downgrade(&guard.lease));
        // A reader that has waited for its lease gets a whole timeout to connect.
        let opening =
            if guard.is_some() { *call } else { history::remaining(backend, call, started_ms)? };
        let mut receiver = SubscriptionReceiver::new(source, feed, guard, opening);
        std::future::poll_fn(|context| receiver.poll_opened(context)).await?;
        let stream_name = options.stream_name.clone();
        let is_partial = options.filter.is_some() || options.from_now;
        saved_start::check(backend, options, call, started_ms).await?;
        stream_name.inspect(|name| backend.read_streams().set(name, is_partial, stream.0));
        let receiver: Box<dyn PageSource> = Box::new(receiver);
        let shared = Arc::new(SharedSubscription::new(receiver, backend.closed().clone(), lease));
        Ok(Subscription {
            stream,
            shared,
            #[cfg(not(target_family = "wasm"))]
            worker: None,
        })
    }

    /// The stream; 0 if it follows many.
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// The offset after the last returned page, from which a later subscription to the same stream
    /// can continue. With a filter it also moves past events that do not pass.
    pub fn next_offset(&self) -> u64 {
        self.place().offset
    }

    /// The place after the last returned page, from which a later `follow` can continue. While a
    /// call waits for a page, it moves past events that do not pass.
    pub fn place(&self) -> Place {
        self.shared.progress().place
    }

    /// Stores that a named reader has handled all events before a place, and returns when that is
    /// durable. A place before the stored one changes nothing. READER_TAKEN if the reader has
    /// another owner by now; INVALID_ARGUMENT for other subscriptions and for a place beyond
    /// [`Subscription::place`].
    pub async fn commit(&self, place: Place) -> Result<(), Error> {
        self.commit_with(place, &CallOptions::default()).await
    }

    /// [`Subscription::commit`] with a deadline of its own.
    pub async fn commit_with(&self, place: Place, options: &CallOptions) -> Result<(), Error> {
        self.shared.process().check()?;
        let Some(lease) = &self.shared.lease else {
            return Err(Error::invalid("only a named reader can commit; open one with reader"));
        };
        let commit = {
            let state = self.shared.progress();
            if place > state.place {
                let Place { position, stream_id, offset } = place;
                let detail = format!(
                    "the place (position {position}, stream {stream_id}, offset {offset}) is \
                     beyond what this reader has received"
                );
                return Err(Error::invalid(detail));
            }
            state.ended.clone().map_or_else(|| PendingCommit::new(lease), Err)
        };
        commit?.send(place, options).await
    }

    /// The next page, as soon as it has an event; `None` if none comes within `timeout`. Without a
    /// timeout it waits forever. CLOSED after a close. Any error ends the subscription, and later
    /// calls return it again. A lost connection is not an error.
    ///
    /// At the end of a bounded subscription, it returns `None` at once, and the state is `Closed`.
    pub async fn next(&self, timeout: Option<Duration>) -> Result<Option<Page>, Error> {
        let mut waiter = Waiter::new(&self.shared);
        within(timeout, |context| waiter.poll_page(context)).await?.unwrap_or(Ok(None))
    }

    /// Returns the next page if one is there now, without waiting.
    pub fn try_next(&self) -> Result<Option<Page>, Error> {
        self.shared.try_next()
    }

    /// The state after the pages that were returned so far.
    pub fn state(&self) -> SubscriptionState {
        self.shared.state()
    }

    /// Takes the next page or state change without waiting. A consumer that still has undelivered
    /// events passes `buffered`, and only learns whether its lease allows it to deliver them.
    pub fn poll(&self, buffered: bool) -> Result<Delivery, Error> {
        self.shared.poll(buffered)
    }

    /// Waits until another [`Subscription::poll`] is due, or the timeout expires. This includes
    /// another consumer having taken a page since the ticket was issued. It consumes nothing.
    pub async fn wait(&self, ticket: u64, timeout: Option<Duration>) -> Result<(), Error> {
        self.shared.process().check()?;
        let mut waiter = Waiter::new(&self.shared);
        within(timeout, |context| waiter.poll_ready(context, Some(ticket))).await.map(drop)
    }

    /// Resolves when [`Subscription::try_next`] returns a page, an error or the end.
    pub async fn ready(&self) {
        let mut waiter = Waiter::new(&self.shared);
        std::future::poll_fn(|context| waiter.poll_ready(context, None)).await;
    }

    /// Ends the subscription: waiting and later calls return CLOSED, but returned pages stay valid.
    /// Pending commits finish before the lease is released. Closing twice has no effect.
    pub fn close(&self) {
        if !self.shared.process().is_ancestor() {
            self.shared.close();
        }
    }
}

#[cfg(not(target_family = "wasm"))]
impl Subscription {
    async fn join(
        backend: &Arc<Backend>,
        leases: &Leases,
        options: SubscribeOptions,
        call: &CallOptions,
        started_ms: u64,
    ) -> Result<Subscription, Error> {
        saved_start::check(backend, options.clone(), call, started_ms).await?;
        let call = history::remaining(backend, call, started_ms)?;
        let source = worker::WorkerSource::join(backend, options, call).await?;
        leases.workers.add(&source.membership);
        let worker = Some(Arc::clone(&source.membership));
        let source: Box<dyn PageSource> = Box::new(source);
        let shared = Arc::new(SharedSubscription::new(source, backend.closed().clone(), None));
        Ok(Subscription { stream: StreamId(0), shared, worker })
    }

    /// Whether it is a worker of a group.
    pub fn is_worker(&self) -> bool {
        self.worker.is_some()
    }

    fn membership(&self) -> Result<&worker::Membership, Error> {
        self.shared.process().check()?;
        self.worker.as_deref().ok_or_else(|| Error::invalid("the subscription is not a worker"))
    }

    /// Reports the outcome of a worker's last page: `None` for success, or the name of the error's
    /// type, which is stored if the event is parked and so must not contain personal data. The
    /// worker delivers nothing more until then, and commits in the background.
    pub fn settle(&self, error_type: Option<&str>) -> Result<(), Error> {
        let outcome = error_type.map_or(HandlerOutcome::Handled, |_| HandlerOutcome::Failed);
        self.settle_with(outcome, error_type.unwrap_or_default())
    }

    /// [`Subscription::settle`] with an outcome that can also ask to retry without counting the
    /// failure, or to park the event at once.
    pub fn settle_with(&self, outcome: HandlerOutcome, error_type: &str) -> Result<(), Error> {
        self.membership()?.settle(outcome, error_type)
    }

    /// Delivers a worker's next event from its last page, which is much cheaper than a new page.
    /// Call it after settling. It returns the event's index, and that event must be settled too.
    /// After `None`, discard the page and take the next one.
    ///
    /// Once a worker calls this, its pages can have several events. Only the first is delivered
    /// with the page; never handle another unless this returns its index. One thread at a time may
    /// consume such a worker. With a `batch_size`, pages stay batches, and the result is `None`.
    pub fn next_in_page(&self) -> Result<Option<usize>, Error> {
        self.membership()?;
        Ok(self.shared.next_in_page())
    }

    /// Reports that the program is stopping a worker. Otherwise, an event that is unsettled when
    /// the worker leaves counts as a failed attempt, because its handler has panicked.
    pub fn report_stop(&self) -> Result<(), Error> {
        self.membership().map(worker::Membership::report_stop)
    }

    /// Closes a worker, and waits until its progress is durable and its partitions are released.
    /// It waits no longer than a lease lasts. An unsettled event is delivered again; see
    /// [`Subscription::report_stop`].
    pub async fn leave(&self, options: &CallOptions) -> Result<(), Error> {
        let membership = self.membership()?;
        let timeout_ms = membership.backend.timeout_ms(options)?;
        self.close();
        membership
            .leave(now_ms() + timeout_ms.min(kimberlite_wire::constant::READER_LEASE_MS))
            .await
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if self.shared.process().is_ancestor() {
            return std::mem::forget(Arc::clone(&self.shared));
        }
        self.shared.close();
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("stream", &self.stream).finish_non_exhaustive()
    }
}
