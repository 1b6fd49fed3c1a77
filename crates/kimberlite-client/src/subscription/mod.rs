//! Subscriptions, which outlive connections.
//!
//! A [`Subscription`] may be used by several threads; each page goes to one of them, in order.

pub(crate) mod feed;
pub(crate) mod lease;
mod receiver;

use std::fmt;
use std::sync::{Arc, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode, Place};

use self::feed::Feed;
use self::lease::ReaderLease;
use self::receiver::SubscriptionReceiver;
use crate::backend::Backend;
use crate::cancellation::ClosedFlag;
use crate::config::CallOptions;
use crate::process;
use crate::read::page::Page;
use crate::sync::{Mutex, MutexGuard};
use crate::types::StreamId;
use crate::wait::timer::Timer;

#[cfg(all(test, shuttle))]
mod schedules;

/// The events of a stream, or of all that are followed: those that are there, then each as it is
/// committed. After a lost connection it resumes at its place: nothing is skipped or repeated. It
/// is safe from every thread; dropping it ends it.
pub struct Subscription {
    stream: StreamId,
    shared: Arc<SharedSubscription>,
    /// That of a named reader. The receiver keeps it, so that it ends with the subscription.
    lease: Option<Weak<ReaderLease>>,
}

impl Subscription {
    pub(crate) async fn open(
        backend: &Arc<Backend>,
        stream: StreamId,
        feed: Box<dyn Feed>,
        lease: Option<Arc<ReaderLease>>,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        let weak = lease.as_ref().map(Arc::downgrade);
        let mut receiver = SubscriptionReceiver::new(Arc::clone(backend), feed, lease, *options);
        std::future::poll_fn(|context| receiver.poll_opened(context)).await?;
        let shared = Arc::new(SharedSubscription::new(receiver, backend.closed().clone()));
        Ok(Subscription { stream, shared, lease: weak })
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
        self.shared.state().place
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
        process::check()?;
        let Some(lease) = &self.lease else {
            return Err(Error::invalid("only a named reader can commit; open one with reader"));
        };
        let lease = {
            let state = self.shared.state();
            if place > state.place {
                let Place { position, stream_id, offset } = place;
                let detail = format!(
                    "the place (position {position}, stream {stream_id}, offset {offset}) is \
                     beyond what this reader has received"
                );
                return Err(Error::invalid(detail));
            }
            state.ended.clone().map_or_else(|| lease.upgrade().ok_or_else(subscription_closed), Err)
        };
        lease?.commit(place, options).await
    }

    /// The next page, as soon as it has an event; `None` if none comes within `timeout`. Without a
    /// timeout it waits forever. CLOSED after a close. Any error ends the subscription, and later
    /// calls return it again. A lost connection is not an error.
    pub async fn next(&self, timeout: Option<Duration>) -> Result<Option<Page>, Error> {
        let mut timer = timeout.map(Timer::after);
        let mut waiter = Waiter::new(&self.shared);
        std::future::poll_fn(|context| {
            if let Poll::Ready(page) = waiter.poll_page(context) {
                return Poll::Ready(page.map(Some));
            }
            match timer.as_mut().map(|timer| timer.poll(context)) {
                Some(Poll::Ready(Ok(()))) => Poll::Ready(Ok(None)),
                Some(Poll::Ready(Err(e))) => Poll::Ready(Err(e)),
                Some(Poll::Pending) | None => Poll::Pending,
            }
        })
        .await
    }

    /// Returns the next page if one is there now, without waiting.
    pub fn try_next(&self) -> Result<Option<Page>, Error> {
        match self.shared.poll_page() {
            Poll::Ready(page) => page.map(Some),
            Poll::Pending => Ok(None),
        }
    }

    /// Resolves when [`Subscription::try_next`] returns a page or an error.
    pub async fn ready(&self) {
        let mut waiter = Waiter::new(&self.shared);
        std::future::poll_fn(|context| waiter.poll_ready(context)).await;
    }

    /// Ends the subscription: waiting and later calls return CLOSED, but returned pages stay valid.
    /// Closing twice has no effect.
    pub fn close(&self) {
        if !process::is_forked() {
            self.shared.close();
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if process::is_forked() {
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

/// Produces the pages. Tests have their own implementation.
trait PageSource: Send + 'static {
    /// The next page. An error is final.
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>>;

    /// The place at which the next page begins.
    fn place(&self) -> Place;
}

struct SharedSubscription<S = SubscriptionReceiver> {
    state: Mutex<SubscriptionState<S>>,
    /// The calls that wait for a page. They have their own lock, so that a wake-up needs no other.
    waiters: Mutex<Waiters>,
    client_closed: ClosedFlag,
}

struct SubscriptionState<S> {
    place: Place,
    /// The place after `page`.
    place_after: Place,
    /// `None` while a caller polls it, and after the end.
    source: Option<Box<S>>,
    /// Another caller needed the source while it was being polled.
    missed: bool,
    /// A page that [`Subscription::ready`] found.
    page: Option<Page>,
    ended: Option<Error>,
}

#[derive(Default)]
struct Waiters {
    next_id: u64,
    wakers: Vec<(u64, Waker)>,
}

impl<S: PageSource> Wake for SharedSubscription<S> {
    fn wake(self: Arc<Self>) {
        self.wake_waiters();
    }
}

impl<S: PageSource> SharedSubscription<S> {
    fn new(source: S, client_closed: ClosedFlag) -> SharedSubscription<S> {
        let state = SubscriptionState {
            place: source.place(),
            place_after: source.place(),
            source: Some(Box::new(source)),
            missed: false,
            page: None,
            ended: None,
        };
        SharedSubscription { state: Mutex::new(state), waiters: Mutex::default(), client_closed }
    }

    fn state(&self) -> MutexGuard<'_, SubscriptionState<S>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn waiters(&self) -> MutexGuard<'_, Waiters> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake_waiters(&self) {
        let wakers = std::mem::take(&mut self.waiters().wakers);
        wakers.into_iter().for_each(|(_, waker)| waker.wake());
    }

    fn close(&self) {
        self.close_with(subscription_closed());
    }

    fn close_with(&self, error: Error) {
        let dropped = {
            let mut state = self.state();
            state.ended.get_or_insert(error);
            (state.source.take(), state.page.take())
        };
        // Outside the lock: their destructors may wake tasks that come back here.
        drop(dropped);
        self.wake_waiters();
    }

    /// Returns the next page.
    fn poll_page(self: &Arc<Self>) -> Poll<Result<Page, Error>> {
        self.poll(|state, page| {
            state.place = state.place_after;
            page
        })
    }

    /// Ready once a page is there, which stays for the next call, or once the subscription has
    /// ended.
    fn poll_ready(self: &Arc<Self>) -> Poll<()> {
        let polled = self.poll(|state, page| state.page = Some(page));
        polled.map(|_| ())
    }

    /// Passes the next page to `take`, under the lock: no other caller may get the page after it
    /// before.
    fn poll<T>(
        self: &Arc<Self>,
        take: impl FnOnce(&mut SubscriptionState<S>, Page) -> T,
    ) -> Poll<Result<T, Error>> {
        if let Err(e) = process::check() {
            return Poll::Ready(Err(e));
        }
        if let Err(e) = self.client_closed.check() {
            // Pages that arrived before the close are not returned after it.
            self.close_with(e);
        }
        let mut source = {
            let mut state = self.state();
            if let Some(page) = state.page.take() {
                return Poll::Ready(Ok(take(&mut state, page)));
            }
            if let Some(e) = &state.ended {
                return Poll::Ready(Err(e.clone()));
            }
            let Some(source) = state.source.take() else {
                state.missed = true;
                return Poll::Pending;
            };
            source
        };
        let waker = Waker::from(Arc::clone(self));
        let polled = source.poll_page(&mut Context::from_waker(&waker));
        self.put_back(source, polled, take)
    }

    fn put_back<T>(
        &self,
        source: Box<S>,
        polled: Poll<Result<Page, Error>>,
        take: impl FnOnce(&mut SubscriptionState<S>, Page) -> T,
    ) -> Poll<Result<T, Error>> {
        let mut state = self.state();
        if let Poll::Ready(Err(e)) = &polled {
            state.ended.get_or_insert_with(|| e.clone());
        }
        let missed = std::mem::take(&mut state.missed);
        if let Some(e) = state.ended.clone() {
            drop(state);
            // It was closed meanwhile or has failed. Outside the lock, as in `close_with`.
            drop((source, polled));
            self.wake_waiters();
            return Poll::Ready(Err(e));
        }
        state.place_after = source.place();
        if polled.is_pending() {
            state.place = state.place_after;
        }
        state.source = Some(source);
        let taken = polled.map_ok(|page| take(&mut state, page));
        drop(state);
        if missed {
            self.wake_waiters();
        }
        taken
    }
}

/// One waiting call, which is woken with the others until it is dropped.
struct Waiter<'a, S: PageSource = SubscriptionReceiver> {
    shared: &'a Arc<SharedSubscription<S>>,
    id: Option<u64>,
}

impl<'a, S: PageSource> Waiter<'a, S> {
    fn new(shared: &'a Arc<SharedSubscription<S>>) -> Waiter<'a, S> {
        Waiter { shared, id: None }
    }

    /// Must be called before the source is polled, so that no wake-up is lost.
    fn register(&mut self, context: &Context<'_>) {
        let mut waiters = self.shared.waiters();
        let id = *self.id.get_or_insert_with(|| {
            waiters.next_id += 1;
            waiters.next_id
        });
        match waiters.wakers.iter_mut().find(|(other, _)| *other == id) {
            Some((_, waker)) => waker.clone_from(context.waker()),
            None => waiters.wakers.push((id, context.waker().clone())),
        }
    }

    fn poll_page(&mut self, context: &Context<'_>) -> Poll<Result<Page, Error>> {
        self.register(context);
        self.shared.poll_page()
    }

    fn poll_ready(&mut self, context: &Context<'_>) -> Poll<()> {
        self.register(context);
        self.shared.poll_ready()
    }
}

impl<S: PageSource> Drop for Waiter<'_, S> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.waiters().wakers.retain(|(other, _)| *other != id);
        }
    }
}

/// CLOSED.
fn subscription_closed() -> Error {
    Error::new(ErrorCode::Closed, "the subscription is closed")
}
