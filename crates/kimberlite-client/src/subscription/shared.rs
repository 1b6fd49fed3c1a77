//! The state that a subscription's consumers share.
//!
//! Invariant: waiting consumes nothing. A page leaves only in a call that returns it, so any wait
//! can be cancelled or abandoned.

use std::sync::{Arc, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};

use kimberlite_wire::{DeliveryAction, Error, ErrorCode, Place, SubscriptionState};

use super::lease::ReaderLease;
use crate::cancellation::ClosedFlag;
use crate::process::Process;
use crate::read::page::Page;
use crate::sync::{Mutex, MutexGuard};

#[cfg(all(test, shuttle))]
#[path = "schedules.rs"]
mod schedules;

/// A deleted reader loses its lease early, so consumers check it at least this often.
const LEASE_CHECK_MS: u64 = 100;

/// The result of [`Subscription::poll`](crate::Subscription::poll).
#[derive(Debug)]
#[non_exhaustive]
pub struct Delivery {
    /// What to do next.
    pub action: DeliveryAction,
    /// The events, if the action is `Page`.
    pub page: Option<Page>,
    /// The state after the page, or the current state if there is no page.
    pub state: SubscriptionState,
    /// The argument for [`Subscription::wait`](crate::Subscription::wait).
    pub ticket: u64,
    /// How long buffered events may be delivered without another poll; `u64::MAX` without a lease.
    pub valid_ms: u64,
    /// The place after all returned pages.
    pub place: Place,
}

/// Produces the pages. Tests have their own implementation.
pub(super) trait PageSource: Send + 'static {
    /// The next page. An error is final.
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>>;

    /// The place at which the next page begins.
    fn place(&self) -> Place;

    /// The state at that place.
    fn state(&self) -> SubscriptionState;

    /// Whether its last page, which no consumer has taken yet, must be discarded.
    fn withdraw(&mut self) -> bool {
        false
    }

    /// Notes that a consumer has taken its last page.
    fn mark_delivered(&mut self) {}

    /// Delivers a later event of its last page, and returns that event's index.
    #[cfg(not(target_family = "wasm"))]
    fn next_in_page(&mut self) -> Option<usize> {
        None
    }

    /// Whether it has returned its last page.
    fn is_finished(&self) -> bool {
        false
    }
}

pub(super) struct SharedSubscription<S: ?Sized> {
    progress: Mutex<Progress<S>>,
    /// The waiting calls. They have their own lock, so that a wake-up needs no other.
    waiters: Mutex<Waiters>,
    client_closed: ClosedFlag,
    /// The source owns the lease, so that it ends with the subscription.
    pub(super) lease: Option<Weak<ReaderLease>>,
}

pub(super) struct Progress<S: ?Sized> {
    /// The place and the state after the returned pages.
    pub(super) place: Place,
    state: SubscriptionState,
    /// The last state that a poll announced.
    announced: SubscriptionState,
    /// Counts the pages and announcements that consumers have taken.
    ticket: u64,
    /// `None` while a caller polls it, and after the end.
    source: Option<Box<S>>,
    /// Another caller needed the source while it was being polled.
    missed: bool,
    /// The source's last page was taken. The source is kept, so that a reader can still commit.
    is_finished: bool,
    /// The next page, with the place and state after it. An error also waits its turn here, so
    /// that the events before it can still be delivered and committed.
    next: Option<Result<(Page, Place, SubscriptionState), Error>>,
    pub(super) ended: Option<Error>,
}

impl<S: PageSource + ?Sized> Progress<S> {
    fn take_page(&mut self, lease_ms: u64) -> Result<Option<Page>, Error> {
        let page;
        (page, self.place, self.state) = match self.next.take_if(|_| lease_ms > 0) {
            Some(next) => next.inspect_err(|error| self.ended = Some(error.clone()))?,
            None => {
                // Any earlier, a consumer would discard the rest of its last page.
                if self.is_finished && lease_ms > 0 {
                    self.state = SubscriptionState::Closed;
                }
                return Ok(None);
            }
        };
        self.ticket += 1;
        if let Some(source) = &mut self.source {
            source.mark_delivered();
        }
        Ok(Some(page))
    }

    fn state(&self, lease_ms: u64) -> SubscriptionState {
        if lease_ms == 0 { SubscriptionState::Disconnected } else { self.state }
    }

    fn deliver(&mut self, lease_ms: u64, buffered: bool) -> Result<Delivery, Error> {
        let resumes = buffered && lease_ms > 0;
        // A consumer has not reached `self.state` until its buffer is empty.
        let mut state = match self.announced {
            SubscriptionState::Disconnected if resumes => SubscriptionState::CatchingUp,
            announced if resumes => announced,
            _ => self.state(lease_ms),
        };
        let (action, page) = if state != self.announced {
            (self.announced, self.ticket) = (state, self.ticket + 1);
            (DeliveryAction::State, None)
        } else if resumes {
            (DeliveryAction::Resume, None)
        } else if let Some(page) = self.take_page(lease_ms)? {
            state = self.state;
            (DeliveryAction::Page, Some(page))
        } else if self.state(lease_ms) != state {
            return self.deliver(lease_ms, buffered);
        } else {
            (DeliveryAction::Wait, None)
        };
        let (ticket, place) = (self.ticket, self.place);
        Ok(Delivery { action, page, state, ticket, valid_ms: lease_ms, place })
    }
}

#[derive(Default)]
struct Waiters {
    next_id: u64,
    wakers: Vec<(u64, Waker)>,
}

impl<S: PageSource + ?Sized> Wake for SharedSubscription<S> {
    fn wake(self: Arc<Self>) {
        self.wake_waiters(None);
    }
}

impl<S: PageSource + ?Sized> SharedSubscription<S> {
    pub(super) fn new(
        source: Box<S>,
        client_closed: ClosedFlag,
        lease: Option<Weak<ReaderLease>>,
    ) -> SharedSubscription<S> {
        let progress = Mutex::new(Progress {
            place: source.place(),
            state: source.state(),
            announced: SubscriptionState::CatchingUp,
            ticket: 0,
            source: Some(source),
            missed: false,
            is_finished: false,
            next: None,
            ended: None,
        });
        SharedSubscription { progress, waiters: Mutex::default(), client_closed, lease }
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress<S>> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn waiters(&self) -> MutexGuard<'_, Waiters> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake_waiters(&self, except: Option<u64>) {
        let wakers = std::mem::take(&mut self.waiters().wakers);
        wakers.into_iter().filter(|(id, _)| Some(*id) != except).for_each(|(_, w)| w.wake());
    }

    pub(super) fn close(&self) {
        self.end(Error::new(ErrorCode::Closed, "the subscription is closed"));
    }

    /// Ends the subscription, and returns the first error that did so.
    fn end(&self, error: Error) -> Error {
        let mut progress = self.progress();
        let error = progress.ended.get_or_insert(error).clone();
        let dropped = (progress.source.take(), progress.next.take());
        drop(progress);
        // Outside the lock: their destructors may wake tasks that come back here.
        drop(dropped);
        self.wake_waiters(None);
        error
    }

    pub(super) fn try_next(self: &Arc<Self>) -> Result<Option<Page>, Error> {
        self.update(None, true, Progress::take_page)
    }

    pub(super) fn poll(self: &Arc<Self>, buffered: bool) -> Result<Delivery, Error> {
        self.update(None, !buffered, |progress, lease_ms| progress.deliver(lease_ms, buffered))
    }

    /// `None` also if the subscription has ended, which the next poll reports.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn next_in_page(&self) -> Option<usize> {
        self.client_closed.check().ok()?;
        let mut progress = self.progress();
        // While a page waits to be taken, the source's last page is not the consumer's.
        if progress.ended.is_some() || progress.next.is_some() {
            return None;
        }
        progress.source.as_mut()?.next_in_page()
    }

    pub(super) fn state(self: &Arc<Self>) -> SubscriptionState {
        let state = self.update(None, true, |progress, lease_ms| Ok(progress.state(lease_ms)));
        state.unwrap_or(SubscriptionState::Closed)
    }

    /// Calls `action` under the lock with the lease's remaining time, unless the subscription has
    /// ended. Other waiters are woken if it takes anything.
    fn update<T>(
        self: &Arc<Self>,
        waiter: Option<u64>,
        fetches: bool,
        action: impl FnOnce(&mut Progress<S>, u64) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (mut progress, lease_ms) = self.refresh(fetches)?;
        let ticket = progress.ticket;
        let result = action(&mut progress, lease_ms);
        let has_taken = progress.ticket != ticket;
        drop(progress);
        if has_taken {
            self.wake_waiters(waiter);
        }
        result.map_err(|error| self.end(error))
    }

    /// The process that opened the subscription.
    pub(super) fn process(&self) -> Process {
        self.client_closed.process
    }

    fn refresh(
        self: &Arc<Self>,
        fetches: bool,
    ) -> Result<(MutexGuard<'_, Progress<S>>, u64), Error> {
        self.process().check()?;
        self.client_closed.check().map_err(|error| self.end(error))?;
        let waker = Waker::from(Arc::clone(self));
        if fetches {
            self.fetch(&waker);
        }
        let lease_ms = match self.lease.as_ref().and_then(Weak::upgrade) {
            Some(lease) => lease.remaining_ms(&waker).map_err(|e| self.end(e))?.min(LEASE_CHECK_MS),
            None => u64::MAX,
        };
        let progress = self.progress();
        progress.ended.clone().map_or(Ok((progress, lease_ms)), Err)
    }

    /// Polls the source, unless its last result has not been taken yet.
    fn fetch(&self, waker: &Waker) {
        let mut progress = self.progress();
        if matches!(progress.next, Some(Ok(_)))
            && progress.source.as_mut().is_some_and(|source| source.withdraw())
        {
            progress.next = None;
        }
        if progress.next.is_some() || progress.is_finished {
            return;
        }
        let Some(mut source) = progress.source.take() else {
            progress.missed = true;
            return;
        };
        drop(progress);
        let polled = source.poll_page(&mut Context::from_waker(waker));
        // Declared last, so that an early return unlocks before it drops the source.
        let mut progress = self.progress();
        if progress.ended.is_some() {
            return;
        }
        let (place, state) = (source.place(), source.state());
        if let Poll::Ready(result) = polled {
            if result.is_ok() && progress.state == SubscriptionState::Disconnected {
                progress.state = SubscriptionState::CatchingUp;
            }
            progress.next = Some(result.map(|page| (page, place, state)));
        } else {
            (progress.place, progress.state) = (place, state);
            progress.is_finished = source.is_finished();
        }
        progress.source = Some(source);
        if std::mem::take(&mut progress.missed) {
            drop(progress);
            self.wake_waiters(None);
        }
    }
}

/// One waiting call, which is woken with the others until it is dropped.
pub(super) struct Waiter<'a, S: PageSource + ?Sized> {
    shared: &'a Arc<SharedSubscription<S>>,
    id: Option<u64>,
}

impl<'a, S: PageSource + ?Sized> Waiter<'a, S> {
    pub(super) fn new(shared: &'a Arc<SharedSubscription<S>>) -> Waiter<'a, S> {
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

    /// `None` at the end of a bounded subscription.
    pub(super) fn poll_page(&mut self, context: &Context<'_>) -> Poll<Result<Option<Page>, Error>> {
        self.register(context);
        let page = self.shared.update(self.id, true, |progress, lease_ms| {
            let page = progress.take_page(lease_ms)?;
            Ok((page.is_some() || progress.state == SubscriptionState::Closed).then_some(page))
        });
        page.transpose().map_or(Poll::Pending, Poll::Ready)
    }

    /// Ready once a page, an error or the end can be taken. With a ticket, it is also ready once the
    /// state has changed or another consumer has taken something.
    pub(super) fn poll_ready(&mut self, context: &Context<'_>, ticket: Option<u64>) -> Poll<()> {
        self.register(context);
        let Ok((progress, lease_ms)) = self.shared.refresh(true) else { return Poll::Ready(()) };
        let has_news = ticket.is_some_and(|ticket| {
            ticket != progress.ticket || progress.state(lease_ms) != progress.announced
        });
        let has_page = lease_ms > 0 && (progress.next.is_some() || progress.is_finished);
        if has_news || has_page { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl<S: PageSource + ?Sized> Drop for Waiter<'_, S> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.waiters().wakers.retain(|(other, _)| *other != id);
        }
    }
}
