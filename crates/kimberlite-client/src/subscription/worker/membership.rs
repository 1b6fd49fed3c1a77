//! A worker's heartbeats, from joining its group to leaving it.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    Error, ErrorCode, GroupHeartbeatRequest, GroupHeartbeatResponse, HandlerOutcome, Place,
    Request, Response, Tagged, limit, tag,
};
use tokio::sync::Notify;

use super::retry_policy::RetryPolicy;
use super::scheduler::Scheduler;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::subscription::history::SeenHistory;
use crate::subscription::lease;
use crate::subscription::options::SubscribeOptions;
use crate::sync::lock;
use crate::types::unexpected_response;
use crate::wait::background::{now_ms, random, spawn};
use crate::wait::timeout::within;
use crate::wait::timer::sleep;

/// The pause after a failed heartbeat.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(in crate::subscription) struct Membership {
    pub(in crate::subscription) backend: Arc<Backend>,
    pub(super) history: Arc<SeenHistory>,
    pub(super) group: String,
    skips_expired: bool,
    accepts_gap: bool,
    state: Mutex<WorkerState>,
    /// Signals an earlier heartbeat, a response, or a request to leave.
    changed: Notify,
}

#[derive(Default)]
pub(super) struct WorkerState {
    pub(super) scheduler: Scheduler,
    /// Zero until the worker has joined.
    pub(super) partition_count: u32,
    /// Why nothing more is delivered.
    pub(super) ended: Option<Error>,
    /// Wakes the consumer.
    pub(super) waker: Option<Waker>,
    /// The result of leaving, once the heartbeats have stopped.
    left: Option<Result<(), Error>>,
}

impl Membership {
    /// Starts joining in the background, so that a cancelled call can still leave afterwards.
    pub(super) fn start(
        backend: &Arc<Backend>,
        options: &SubscribeOptions,
        call: CallOptions,
    ) -> Result<Arc<Membership>, Error> {
        let Some(name) = options.name.clone() else {
            return Err(Error::invalid("a worker requires the name of its group"));
        };
        let partitions = options.worker.partitions;
        if partitions > limit::GROUP_PARTITIONS {
            return Err(Error::limit("partitions", partitions, limit::GROUP_PARTITIONS));
        }
        let mut scheduler =
            Scheduler::new(RetryPolicy::new(options.worker)?, options.removal_notices);
        scheduler.queues.is_job_queue = options.worker.unordered_streams;
        let membership = Arc::new(Membership {
            backend: Arc::clone(backend),
            history: Arc::default(),
            group: name.clone(),
            skips_expired: options.skip_expired,
            accepts_gap: options.accept_gap,
            state: Mutex::new(WorkerState { scheduler, ..WorkerState::default() }),
            changed: Notify::new(),
        });
        let request = GroupHeartbeatRequest {
            name,
            worker: random().max(1),
            partition_count: partitions as u32,
            from_position: options.from.position,
            filter: options.wire_filter(),
            removal_notices: options.removal_notices,
            ..GroupHeartbeatRequest::default()
        };
        spawn(Arc::clone(&membership).run(request, call))?;
        Ok(membership)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, WorkerState> {
        lock(&self.state)
    }

    /// [`Membership::update`] for a change that needs only the scheduler.
    pub(super) fn schedule<T>(&self, change: impl FnOnce(&mut Scheduler) -> T) -> T {
        self.update(|state| change(&mut state.scheduler))
    }

    /// Changes the state, and wakes the heartbeats if they are now due earlier.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut WorkerState) -> T) -> T {
        let mut state = self.state();
        let due_ms = state.scheduler.heartbeat_ms();
        let result = change(&mut state);
        let is_earlier = state.scheduler.heartbeat_ms() < due_ms;
        drop(state);
        if is_earlier {
            self.changed.notify_waiters();
        }
        result
    }

    fn wake_all(&self) {
        self.changed.notify_waiters();
        let consumer = self.state().waker.take();
        consumer.into_iter().for_each(Waker::wake);
    }

    /// Waits until a time that depends on the state.
    async fn wait(&self, until_ms: &(dyn Fn(&WorkerState) -> u64 + Sync)) -> Result<(), Error> {
        loop {
            let mut changed = pin!(self.changed.notified());
            let left_ms = until_ms(&self.state()).saturating_sub(now_ms());
            if left_ms == 0 {
                return Ok(());
            }
            let timeout = Duration::from_millis(left_ms.min(READER_LEASE_MS));
            within(Some(timeout), |context| changed.as_mut().poll(context)).await?;
        }
    }

    /// Waits for the first heartbeat, which has the caller's deadline.
    pub(super) async fn joined(&self) -> Result<(), Error> {
        self.wait(&|s| if s.partition_count > 0 || s.ended.is_some() { 0 } else { u64::MAX })
            .await?;
        self.state().ended.clone().map_or(Ok(()), Err)
    }

    pub(in crate::subscription) fn settle(
        &self,
        outcome: HandlerOutcome,
        error_type: &str,
    ) -> Result<(), Error> {
        let error_type = &*storable(error_type);
        let (event, attempts, consumer) = self.update(|state| {
            if let Some(error) = &state.ended {
                return Err(error.clone());
            }
            let Some(event) = state.scheduler.delivered() else {
                return Err(Error::invalid("the worker has no unsettled event"));
            };
            let attempts = state.scheduler.settle(outcome, error_type, now_ms());
            Ok((event, attempts, state.waker.take()))
        })?;
        if outcome != HandlerOutcome::Handled {
            let Place { stream_id: stream, offset, .. } = event;
            let group = &*self.group;
            tracing::warn!(group, stream, offset, attempts, error_type, "a handler failed");
        }
        if let Some(consumer) = consumer {
            consumer.wake();
        }
        Ok(())
    }

    /// It has no effect once the worker is leaving, because a panic may have been the reason.
    pub(in crate::subscription) fn report_stop(&self) {
        let mut state = self.state();
        state.scheduler.is_stopped |= state.ended.is_none();
    }

    /// Stops deliveries. The last heartbeat follows in the background.
    pub(in crate::subscription) fn start_leaving(&self) {
        let closed = || Error::new(ErrorCode::Closed, "the worker has left its group");
        self.state().ended.get_or_insert_with(closed);
        self.wake_all();
    }

    /// Waits for the last heartbeat.
    pub(in crate::subscription) async fn leave(&self, deadline_ms: u64) -> Result<(), Error> {
        self.start_leaving();
        self.wait(&|state| if state.left.is_some() { 0 } else { deadline_ms }).await?;
        let detail = "leaving the group timed out; the last events may be delivered again";
        self.state().left.clone().unwrap_or_else(|| Err(Error::new(ErrorCode::Timeout, detail)))
    }

    async fn run(self: Arc<Self>, mut request: GroupHeartbeatRequest, call: CallOptions) {
        let result = self.send_heartbeats(&mut request, call).await;
        // A server that has received the last report repeats the notice.
        let is_reported = result.is_ok();
        let overdue = self.state().scheduler.search().and_then(|s| s.overdue.first().copied());
        if let Some(Place { position, .. }) = overdue.filter(|_| !is_reported) {
            let group = &*self.group;
            tracing::warn!(
                group,
                position,
                "a removal notice may be lost; rewind to this position"
            );
        }
        let mut state = self.state();
        // An error is reported once: by the next delivery, or else by leaving.
        state.left = Some(match state.ended {
            Some(_) => result,
            None => {
                state.ended = result.err();
                Ok(())
            }
        });
        drop(state);
        self.wake_all();
    }

    /// Returns after leaving, or when no later heartbeat can succeed.
    async fn send_heartbeats(
        &self,
        request: &mut GroupHeartbeatRequest,
        mut call: CallOptions,
    ) -> Result<(), Error> {
        let (mut is_failing, join_by_ms) = (false, now_ms() + self.backend.timeout_ms(&call)?);
        loop {
            match self.heartbeat(request, &call).await {
                result if request.leave => return result,
                Ok(()) => {
                    (call, is_failing) = (CallOptions::timeout_ms(READER_LEASE_MS), false);
                    self.wake_all();
                    self.wait(&|s| if s.ended.is_some() { 0 } else { s.scheduler.heartbeat_ms() })
                        .await?;
                }
                // The server cannot compare filters until the group's workers have sent theirs.
                Err(e) if e.code == ErrorCode::Overloaded && now_ms() < join_by_ms => {
                    sleep(RETRY_PAUSE).await?;
                }
                Err(error) if request.group_id == 0 || is_final(&error) => return Err(error),
                Err(cause) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!(group = &*self.group, %cause, "a worker's heartbeat failed");
                    }
                    sleep(RETRY_PAUSE).await?;
                }
            }
        }
    }

    async fn heartbeat(
        &self,
        request: &mut GroupHeartbeatRequest,
        call: &CallOptions,
    ) -> Result<(), Error> {
        let sent_ms = now_ms();
        // Read first, so that the last heartbeat has everything that was settled before leaving.
        request.leave = self.state().ended.is_some();
        let mut tags = self.state().scheduler.fill_heartbeat(request, sent_ms);
        tags.report.skips_expired = self.skips_expired;
        (request.seen_position, request.seen_timestamp_ns) = self.history.newest_entry();
        let mut sent = Tagged::from(Request::GroupHeartbeat(request.clone()));
        sent.tags.set(tag::WORKER_REPORT, tags.report.clone());
        sent.tags.set(tag::SETTLED_REMOVAL, tags.settled_removal);
        sent.tags.set_unless_default(tag::WAITING_EVENTS, tags.waiting.clone());
        sent.tags.set_unless_default(tag::ABANDONS_BATCH, tags.abandons_batch);
        sent.tags.set_unless_default(tag::LEAVES_HANDLER, tags.leaves_handler);
        sent.tags.set_unless_default(tag::ACCEPT_GAP, self.accepts_gap);
        let answer = self.backend.call(sent, Bytes::new(), call, None).await?;
        let response = match answer.body {
            Response::GroupHeartbeat(_) if request.leave => return Ok(()),
            Response::GroupHeartbeat(response) if is_consistent(&response) => response,
            other => return Err(unexpected_response(&other)),
        };
        let missing = || Error::protocol("the response to a heartbeat omits the group's state");
        let group_state = answer.tags.get(tag::GROUP_STATE).ok_or_else(missing)?;
        if request.group_id == 0 && !response.same_filter {
            let group = &*self.group;
            tracing::warn!(group, "new filter: the group does not advance until an event matches");
        }
        request.group_id = response.group_id;
        let mut state = self.state();
        state.partition_count = response.partition_count;
        state.scheduler.apply_heartbeat((request, &tags), (response, group_state), sent_ms);
        Ok(())
    }
}

fn is_consistent(response: &GroupHeartbeatResponse) -> bool {
    response.owned.is_sorted_by(|a, b| a.partition < b.partition)
        && response.owned.last().map_or(0, |last| last.partition) < response.partition_count
}

fn is_final(error: &Error) -> bool {
    use ErrorCode::{InvalidArgument, LimitExceeded, Protocol, VersionMismatch};
    lease::is_final(error)
        || matches!(error.code, InvalidArgument | LimitExceeded | Protocol | VersionMismatch)
}

/// Shortens and cleans a type's name, because the server would reject the whole heartbeat.
fn storable(error_type: &str) -> String {
    let mut name = String::new();
    for character in error_type.chars().filter(|character| !character.is_control()) {
        if (name.len() + character.len_utf8()) as u64 > limit::ATTRIBUTE_BYTES {
            break;
        }
        name.push(character);
    }
    name
}
