//! Reads what the scheduler asks for, and cuts it into the pages that the handler gets.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use kimberlite_wire::partition::partition_of;
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{Error, ErrorCode, HandlerOutcome, Place, SubscriptionState};

use super::lookup::{event_at, is_tombstone, lists, read_event};
use super::membership::Membership;
use super::partition_feed::PartitionFeed;
use super::preview::Preview;
use super::read_ahead::ReadAhead;
use super::scheduler::{FeedPlan, Offer, Scheduler};
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::filter::EventFilter;
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::subscription::options::SubscribeOptions;
use crate::subscription::receiver::{SubscriptionReceiver, is_temporary};
use crate::subscription::shared::PageSource;
use crate::wait::background::now_ms;
use crate::wait::timer::Timer;

/// A poll yields after this many steps without an event, so that a long search can be cancelled.
const STEPS_PER_POLL: usize = 16;
/// The pause after a failure to read a parked event's subject.
const LOOKUP_PAUSE_MS: u64 = 1_000;

/// Reads one event; `None` if it was removed.
type Lookup = Pin<Box<dyn Future<Output = Result<Option<Page>, Error>> + Send>>;
/// The result of one piece of work: a page for the handler, or `None` to continue.
type Step = Poll<Result<Option<Page>, Error>>;

/// A subscription, its last page, and the index of the first event that may still be needed.
struct Cursor {
    receiver: SubscriptionReceiver,
    page: Option<(Page, usize)>,
}

/// The worker leaves its group when this is dropped.
pub(in crate::subscription) struct WorkerSource {
    pub(in crate::subscription) membership: Arc<Membership>,
    options: SubscribeOptions,
    feed: Option<Cursor>,
    preview: Preview,
    /// The cursor of the scheduler's first search.
    notices: Option<Cursor>,
    /// Reads the subject of this queue, or else the event of a replay.
    lookup: Option<(Option<Place>, Lookup)>,
    read_ahead: ReadAhead,
    timer: Option<Timer>,
}

impl WorkerSource {
    pub(in crate::subscription) async fn join(
        backend: &Arc<Backend>,
        options: SubscribeOptions,
        call: CallOptions,
    ) -> Result<WorkerSource, Error> {
        let membership = Membership::start(backend, &options, call)?;
        let source = WorkerSource {
            membership: Arc::clone(&membership),
            options,
            feed: None,
            preview: Preview::default(),
            notices: None,
            lookup: None,
            read_ahead: ReadAhead::default(),
            timer: None,
        };
        membership.joined().await.map(|()| source)
    }

    fn poll_step(&mut self, context: &mut Context<'_>) -> Step {
        if let Some((queue, read)) = &mut self.lookup {
            let (queue, result) = (*queue, ready!(read.as_mut().poll(context)));
            self.lookup = None;
            return Poll::Ready(Ok(self.finish_lookup(queue, result)));
        }
        let (state, now_ms) = (self.membership.state(), now_ms());
        if state.scheduler.delivered().is_some() {
            return Poll::Pending;
        }
        let (is_ready, has_search) =
            (state.scheduler.is_ready(now_ms), state.scheduler.search().is_some());
        let (unknown, prefers_replay) =
            (state.scheduler.queues.next_unknown(now_ms), state.scheduler.prefers_replay);
        drop(state);
        if is_ready && has_search {
            return self.poll_search(context);
        }
        if let Some((queue, sample)) = unknown.filter(|_| is_ready) {
            return self.look_up(Some(queue), sample, None, 0);
        }
        for is_replay in [prefers_replay, !prefers_replay] {
            // The other one may have announced an event.
            let step = match self.membership.schedule(|scheduler| scheduler.is_ready(now_ms)) {
                true if is_replay => self.poll_replay(now_ms),
                true => self.poll_feed(context, now_ms),
                false => Poll::Pending,
            };
            if step.is_ready() {
                return step;
            }
        }
        let state = self.membership.state();
        if state.scheduler.is_ready(now_ms) && state.scheduler.must_reopen(now_ms) {
            return Poll::Ready(Ok(None));
        }
        let pause_ms = state.scheduler.wake_ms(now_ms).saturating_sub(now_ms).min(LOOKUP_PAUSE_MS);
        drop(state);
        self.timer
            .insert(Timer::after(Duration::from_millis(pause_ms)))
            .poll(context)
            .map_ok(|()| None)
    }

    fn look_up(
        &mut self,
        queue: Option<Place>,
        event: Place,
        ahead: Option<ReadOptions>,
        min_position: u64,
    ) -> Step {
        let backend = Arc::clone(&self.membership.backend);
        self.lookup = Some((queue, Box::pin(read_event(backend, event, ahead, min_position))));
        Poll::Ready(Ok(None))
    }

    fn poll_replay(&mut self, now_ms: u64) -> Step {
        let types = self.options.filter.as_ref().map_or(&[][..], |filter| &filter.types);
        let read_ahead = &mut self.read_ahead;
        let begun = self.membership.schedule(|scheduler| {
            let Some((event, position)) = scheduler.begin_replay(now_ms) else {
                read_ahead.retain(|queue| scheduler.queues.is_draining(queue));
                return None;
            };
            let queue = scheduler.replayed_queue()?;
            let page = read_ahead.take(queue, event, scheduler.last_removal());
            let extent = scheduler.queues.extent(queue).filter(|_| page.is_none());
            Some((event, position, page, extent.and_then(|it| read_ahead.options(it, types))))
        });
        match begun {
            Some((_, _, Some(page), _)) => Poll::Ready(Ok(Some(page))),
            Some((event, position, None, ahead)) => self.look_up(None, event, ahead, position),
            None => Poll::Pending,
        }
    }

    /// Passes on a queue's subject, or returns a replay's page for the handler, or ends its job.
    fn finish_lookup(
        &mut self,
        queue: Option<Place>,
        read: Result<Option<Page>, Error>,
    ) -> Option<Page> {
        let (group, now_ms) = (&*self.membership.group, now_ms());
        if let (Some(_), Err(cause)) = (queue, &read) {
            tracing::warn!(group, %cause, "a partition waits until its parked event can be read");
        }
        self.membership.schedule(|scheduler| {
            match (queue, read) {
                (Some(queue), Ok(Some(page))) => {
                    scheduler.queues.identify(queue, page.attributes(0)?.subject)
                }
                (Some(queue), _) => scheduler.queues.pause(queue, now_ms + LOOKUP_PAUSE_MS),
                (None, Ok(Some(_))) if scheduler.withdraw(now_ms) => {}
                (None, Ok(Some(page))) => {
                    let (queue, event) = (scheduler.replayed_queue()?, event_at(&page, 0)?);
                    return Some(self.read_ahead.split(queue, event.stream_id, page, 0));
                }
                (None, Err(error)) if !is_temporary(&error) => {
                    scheduler.settle(HandlerOutcome::Failed, error.code.name(), now_ms);
                }
                // The server knows whether a missing event was erased or has expired.
                (None, _) => scheduler.postpone_replay(now_ms),
            }
            None
        })
    }

    fn open(&self, feed: PartitionFeed) -> Cursor {
        let Membership { backend, history, .. } = &*self.membership;
        let (backend, history, call) =
            (Arc::clone(backend), Arc::clone(history), CallOptions::default());
        Cursor {
            receiver: SubscriptionReceiver::with_history(backend, Box::new(feed), history, call),
            page: None,
        }
    }

    fn poll_search(&mut self, context: &mut Context<'_>) -> Step {
        let Some(search) = self.membership.state().scheduler.search().cloned() else {
            return Poll::Pending;
        };
        let Some(cursor) = &mut self.notices else {
            // Without partitions, a feed has only notices. The type saves the server from reading
            // events.
            let mut filter = self.options.wire_filter();
            filter.types = vec![REMOVAL.into()];
            filter.subjects.clear();
            let filter = EventFilter::from_wire(filter);
            let options = self.options.clone().filter(filter).skip_expired(true);
            self.notices =
                Some(self.open(PartitionFeed::new(&options, search.from, 1, Vec::new())));
            return Poll::Ready(Ok(None));
        };
        let Some((page, index)) = &mut cursor.page else {
            if let Poll::Ready(page) = cursor.receiver.poll_page(context) {
                cursor.page = Some((page?, 0));
            } else if cursor.receiver.state() == SubscriptionState::CaughtUp {
                self.notices = None;
                self.membership.schedule(Scheduler::finish_search);
            } else {
                return Poll::Pending;
            }
            return Poll::Ready(Ok(None));
        };
        while let Some(event) = event_at(page, *index) {
            if event >= search.from
                && (search.overdue.is_empty() || lists(page, *index, &search.overdue) == Some(true))
            {
                self.membership.state().scheduler.begin_extra_notice(event);
                return Poll::Ready(Ok(Some(page.select(&[*index]))));
            }
            *index += 1;
        }
        cursor.page = None;
        Poll::Ready(Ok(None))
    }

    fn poll_feed(&mut self, context: &mut Context<'_>, now_ms: u64) -> Step {
        let has_page = self.feed.as_ref().is_some_and(|feed| feed.page.is_some());
        let mut state = self.membership.state();
        let (plan, count) = (state.scheduler.plan_feed(now_ms, has_page), state.partition_count);
        drop(state);
        match plan {
            FeedPlan::Keep => {}
            FeedPlan::Close => self.feed = None,
            FeedPlan::Open { from, partitions } => {
                self.feed =
                    Some(self.open(PartitionFeed::new(&self.options, from, count, partitions)));
            }
        }
        let Some(Cursor { receiver, page: current }) = &mut self.feed else { return Poll::Pending };
        if let Some((page, index)) = current {
            let rules = (count, self.options.removal_notices, now_ms);
            let end = page.count();
            let taken =
                self.membership.schedule(|scheduler| offer(scheduler, page, index, end, rules));
            if *index < end {
                return if taken.is_empty() {
                    Poll::Pending
                } else {
                    Poll::Ready(Ok(Some(self.preview.page_for(page, &taken))))
                };
            }
        } else if let Poll::Ready(page) = receiver.poll_page(context) {
            *current = Some((page.map_err(explain_expiry)?, 0));
            return Poll::Ready(Ok(None));
        }
        self.membership.schedule(|scheduler| {
            scheduler.advance(receiver.place());
            if receiver.state() == SubscriptionState::CaughtUp {
                scheduler.caught_up();
            }
        });
        if current.take().is_some() { Poll::Ready(Ok(None)) } else { Poll::Pending }
    }
}

impl PageSource for WorkerSource {
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        // The steps below may replace the feed's page, which the preview's indexes refer to.
        self.preview.events = None;
        let mut state = self.membership.state();
        state.ended.clone().map_or(Ok(()), Err)?;
        state.waker = Some(context.waker().clone());
        drop(state);
        for _ in 0..STEPS_PER_POLL {
            if let Some(page) = ready!(self.poll_step(context))? {
                return Poll::Ready(Ok(page));
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn place(&self) -> Place {
        self.membership.state().scheduler.place()
    }

    fn state(&self) -> SubscriptionState {
        self.membership.state().scheduler.state(now_ms())
    }

    fn withdraw(&mut self) -> bool {
        let has_ended = self.membership.state().ended.is_some();
        has_ended || self.membership.schedule(|scheduler| scheduler.withdraw(now_ms()))
    }

    fn mark_delivered(&mut self) {
        self.membership.state().scheduler.mark_delivered(now_ms());
    }

    fn next_in_page(&mut self) -> Option<usize> {
        if self.options.worker.batch_size != 0 {
            return None;
        }
        self.preview.count_request();
        let events = self.preview.events.take()?;
        let (page, index) = self.feed.as_mut()?.page.as_mut()?;
        debug_assert!(events.contains(index), "the cursor is at the last delivered event");
        let has_notices = self.options.removal_notices;
        let is_delivered = self.membership.update(|state| {
            let now_ms = now_ms();
            if state.ended.is_some() || !state.scheduler.may_continue_page(now_ms) {
                return false;
            }
            // The last event is settled. If it has failed, a new feed reads it again.
            *index += 1;
            let rules = (state.partition_count, has_notices, now_ms);
            if offer(&mut state.scheduler, page, index, events.end, rules).is_empty() {
                return false;
            }
            state.scheduler.mark_delivered(now_ms);
            true
        });
        if !is_delivered {
            return None;
        }
        let index_in_preview = *index - events.start;
        self.preview.events = Some(events);
        Some(index_in_preview)
    }
}

impl Drop for WorkerSource {
    fn drop(&mut self) {
        if !self.membership.backend.process().is_ancestor() {
            self.membership.start_leaving();
        }
    }
}

/// Offers a page's events from `first` to `end`, and returns the indexes of those that form a job.
/// `first` stays at the job's first event, because the job may be withdrawn.
fn offer(
    scheduler: &mut Scheduler,
    page: &Page,
    first: &mut usize,
    end: usize,
    (partition_count, has_notices, now_ms): (u32, bool, u64),
) -> Vec<usize> {
    let mut taken = Vec::new();
    // A heartbeat may have reported a removal since the plan was made.
    if !scheduler.has_current_feed() {
        return taken;
    }
    for index in *first..end {
        let Some((attributes, event)) = page.attributes(index).zip(event_at(page, index)) else {
            break;
        };
        let offer = if has_notices && attributes.event_type == Some(REMOVAL) {
            scheduler.offer_notice(event)
        } else if is_tombstone(page, index) {
            Offer::Passed
        } else {
            let subject = attributes.subject;
            let partition =
                partition_of(subject.map(str::as_bytes), event.stream_id, partition_count);
            scheduler.offer_event(partition, subject, event, now_ms)
        };
        match offer {
            Offer::Passed => *first += usize::from(taken.is_empty()),
            Offer::Taken => taken.push(index),
            Offer::Later => break,
        }
        if scheduler.has_full_job() {
            break;
        }
    }
    taken
}

/// Expired events have lost their subjects, so the server cannot tell whose they were.
fn explain_expiry(mut error: Error) -> Error {
    if error.code == ErrorCode::Removed {
        error.detail.push_str(
            "; the group has not passed the expired events, because it is new, or has a blocked or \
             lagging partition; set skip_expired to continue without them",
        );
    }
    error
}
