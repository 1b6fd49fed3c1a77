//! Reads what the scheduler asks for, and cuts it into pages of one event.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use kimberlite_wire::partition::partition_of;
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{Error, ErrorCode, Place, SubscriptionState};

use super::lookup::{find_notice, is_tombstone, read_event};
use super::membership::Membership;
use super::partition_feed::PartitionFeed;
use super::scheduler::{FeedPlan, JobKind, Scheduler};
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::read::page::Page;
use crate::subscription::options::SubscribeOptions;
use crate::subscription::receiver::{SubscriptionReceiver, is_temporary};
use crate::subscription::shared::PageSource;
use crate::wait::background::now_ms;
use crate::wait::timer::Timer;

/// A poll yields after this many steps without an event, so that a long search can be cancelled.
const STEPS_PER_POLL: usize = 16;

/// Reads a parked event or a late notice; `None` if there is nothing to deliver.
type Lookup = Pin<Box<dyn Future<Output = Result<Option<Page>, Error>> + Send>>;

/// The worker leaves its group when this is dropped.
pub(in crate::subscription) struct WorkerSource {
    pub(in crate::subscription) membership: Arc<Membership>,
    options: SubscribeOptions,
    receiver: Option<SubscriptionReceiver>,
    /// The receiver's last page, and the index of its first event that may still be needed.
    page: Option<(Page, usize)>,
    lookup: Option<Lookup>,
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
            receiver: None,
            page: None,
            lookup: None,
            timer: None,
        };
        membership.joined().await.map(|()| source)
    }

    /// Does one piece of work, which may produce a page.
    fn poll_step(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Page>, Error>> {
        if let Some(read) = &mut self.lookup {
            let result = ready!(read.as_mut().poll(context));
            self.lookup = None;
            return Poll::Ready(self.finish_lookup(result));
        }
        let (mut state, now_ms) = (self.membership.state(), now_ms());
        if !state.scheduler.is_ready(now_ms) {
            return Poll::Pending;
        }
        if let Some((event, position)) = state.scheduler.begin_recheck() {
            self.lookup =
                Some(Box::pin(find_notice(Arc::clone(&self.membership), event, position)));
            return Poll::Ready(Ok(None));
        }
        if let Some(entry) = state.scheduler.begin_replay() {
            let backend = Arc::clone(&self.membership.backend);
            self.lookup = Some(Box::pin(read_event(backend, entry.event, entry.replay)));
            return Poll::Ready(Ok(None));
        }
        let plan = state.scheduler.plan_feed(now_ms, self.page.is_some());
        let count = state.partition_count;
        drop(state);
        if plan != FeedPlan::Keep {
            (self.receiver, self.page) = (None, None);
        }
        if let FeedPlan::Open { from, partitions } = plan {
            let feed = Box::new(PartitionFeed::new(&self.options, from, count, partitions));
            let Membership { backend, history, .. } = &*self.membership;
            let (backend, history) = (Arc::clone(backend), Arc::clone(history));
            let call = CallOptions::default();
            self.receiver = Some(SubscriptionReceiver::with_history(backend, feed, history, call));
        }
        self.poll_feed(context, count)
    }

    fn poll_feed(
        &mut self,
        context: &mut Context<'_>,
        partition_count: u32,
    ) -> Poll<Result<Option<Page>, Error>> {
        if let Some(receiver) = &mut self.receiver {
            if let Some((page, index)) = &mut self.page {
                while let Some(end) = page.origin_columns().place_after(*index) {
                    let kind = job_of(page, *index, partition_count, self.options.removal_notices);
                    if kind.is_some_and(|kind| self.membership.state().scheduler.begin(kind, end)) {
                        // The index stays, because the job may be withdrawn.
                        return Poll::Ready(Ok(Some(page.select(*index))));
                    }
                    *index += 1;
                }
            } else if let Poll::Ready(page) = receiver.poll_page(context) {
                self.page = Some((page.map_err(explain_expiry)?, 0));
                return Poll::Ready(Ok(None));
            }
            let scheduler = &mut self.membership.state().scheduler;
            scheduler.advance(receiver.place());
            if receiver.state() == SubscriptionState::CaughtUp {
                scheduler.caught_up();
            }
        }
        if self.page.take().is_some() {
            return Poll::Ready(Ok(None));
        }
        let pause_ms = self.membership.state().scheduler.wake_ms().saturating_sub(now_ms());
        let timer = self.timer.insert(Timer::after(Duration::from_millis(pause_ms)));
        timer.poll(context).map_ok(|()| None)
    }

    /// Returns a lookup's page for the handler, or ends its job.
    fn finish_lookup(&mut self, read: Result<Option<Page>, Error>) -> Result<Option<Page>, Error> {
        let error_type = match read {
            Ok(Some(page)) => return Ok((!self.withdraw()).then_some(page)),
            Ok(None) => None,
            Err(error) if is_temporary(&error) => {
                // It is repeated after the next heartbeat.
                self.membership.schedule(Scheduler::cancel);
                return Ok(None);
            }
            Err(error) if self.membership.state().scheduler.overdue().is_some() => {
                return Err(error);
            }
            Err(error) => Some(error.code.name()),
        };
        self.membership.schedule(|scheduler| scheduler.settle(error_type, now_ms()));
        Ok(None)
    }
}

impl PageSource for WorkerSource {
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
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
        self.membership.state().scheduler.mark_delivered();
    }
}

impl Drop for WorkerSource {
    fn drop(&mut self) {
        if !crate::process::is_forked() {
            self.membership.start_leaving();
        }
    }
}

/// `None` for a tombstone, which has lost the subject that determines its partition.
fn job_of(page: &Page, index: usize, partition_count: u32, has_notices: bool) -> Option<JobKind> {
    let (attributes, end) = (page.attributes(index)?, page.origin_columns().place_after(index)?);
    if has_notices && attributes.event_type == Some(REMOVAL) {
        return Some(JobKind::Notice);
    }
    let subject = attributes.subject.map(str::as_bytes);
    let partition = partition_of(subject, end.stream_id, partition_count);
    (!is_tombstone(page, index)).then_some(JobKind::Event { partition })
}

/// Expired events have lost their subjects, so the server cannot tell whose they were.
fn explain_expiry(mut error: Error) -> Error {
    if error.code == ErrorCode::Removed {
        error.detail.push_str(
            "; a blocked or lagging partition of the group had not passed the expired events, and \
             may have missed some; set skip_expired to continue",
        );
    }
    error
}
