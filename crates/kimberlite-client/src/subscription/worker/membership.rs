//! A worker's heartbeats, from joining its group to leaving it.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    Error, ErrorCode, GroupHeartbeatRequest, GroupHeartbeatResponse, Place, Request, Response,
    limit,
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
    group: String,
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
        let scheduler = Scheduler::new(RetryPolicy::new(options.worker)?, options.removal_notices);
        let membership = Arc::new(Membership {
            backend: Arc::clone(backend),
            history: Arc::default(),
            group: name.clone(),
            state: Mutex::new(WorkerState { scheduler, ..WorkerState::default() }),
            changed: Notify::new(),
        });
        let request = GroupHeartbeatRequest {
            name,
            worker: random().max(1),
            partition_count: partitions as u32,
            from_position: options.from.position,
            filter: options.filter.clone().unwrap_or_default(),
            removal_notices: options.removal_notices,
            ..GroupHeartbeatRequest::default()
        };
        spawn(Arc::clone(&membership).run(request, call))?;
        Ok(membership)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, WorkerState> {
        lock(&self.state)
    }

    /// Changes the schedule, and wakes the heartbeats if they are now due earlier.
    pub(super) fn schedule<T>(&self, change: impl FnOnce(&mut Scheduler) -> T) -> T {
        let mut state = self.state();
        let due_ms = state.scheduler.heartbeat_ms();
        let result = change(&mut state.scheduler);
        let is_earlier = state.scheduler.heartbeat_ms() < due_ms;
        drop(state);
        if is_earlier {
            self.changed.notify_waiters();
        }
        result
    }

    fn wake_consumer(&self) {
        let waker = self.state().waker.take();
        waker.into_iter().for_each(Waker::wake);
    }

    fn wake_all(&self) {
        self.changed.notify_waiters();
        self.wake_consumer();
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

    pub(in crate::subscription) fn settle(&self, error_type: Option<&str>) -> Result<(), Error> {
        self.state().ended.clone().map_or(Ok(()), Err)?;
        let name = error_type.map(storable);
        let settled = self.schedule(|scheduler| {
            Some((scheduler.delivered()?, scheduler.settle(name.as_deref(), now_ms())))
        });
        let (job, attempts) =
            settled.ok_or_else(|| Error::invalid("the worker has no unsettled event"))?;
        if let Some(error_type) = name.as_deref() {
            let (group, Place { stream_id: stream, offset, .. }) = (&*self.group, job.event());
            tracing::warn!(group, stream, offset, attempts, error_type, "a handler failed");
        }
        self.wake_consumer();
        Ok(())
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
        let overdue = self.state().scheduler.overdue();
        if let Some(Place { position, .. }) = overdue {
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
        let mut is_failing = false;
        loop {
            match self.heartbeat(request, &call).await {
                result if request.leave => return result,
                Ok(()) => {
                    (call, is_failing) = (CallOptions::timeout_ms(READER_LEASE_MS), false);
                    self.wake_all();
                    self.wait(&|s| if s.ended.is_some() { 0 } else { s.scheduler.heartbeat_ms() })
                        .await?;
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
        self.state().scheduler.fill_heartbeat(request, sent_ms);
        (request.seen_position, request.seen_timestamp_ns) = self.history.newest_entry();
        let sent = Request::GroupHeartbeat(request.clone());
        let response = match self.backend.call(sent, Bytes::new(), call, None).await?.body {
            Response::GroupHeartbeat(_) if request.leave => return Ok(()),
            Response::GroupHeartbeat(response) if is_consistent(&response) => response,
            other => return Err(unexpected_response(&other)),
        };
        if request.group_id == 0 && !response.same_filter {
            let group = &*self.group;
            tracing::warn!(group, "new filter: the group does not advance until an event matches");
        }
        request.group_id = response.group_id;
        let mut state = self.state();
        state.partition_count = response.partition_count;
        state.scheduler.apply_heartbeat(request, response, sent_ms);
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
