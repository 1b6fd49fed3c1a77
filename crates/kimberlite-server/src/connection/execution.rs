//! Admits a request within the server's limits, and hands it to the engine or the cluster. Requests
//! in frames and over HTTP both take this path.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_cluster::WriteRelay;
use kimberlite_engine::Caller;
use kimberlite_wire::constant::SUBSCRIPTION_RESERVE_DIVISOR;
use kimberlite_wire::{Actor, Error, ErrorCode, Operation, Request, SentTwice, Tagged};

use super::payload_source::panic_error;
use crate::budget::BudgetExceeded;
use crate::metrics::ServerLimit;
use crate::net::disk_waits::{ReadTask, is_disk_slow};
use crate::net::threads::{AssignedThread, BlockedThread};
use crate::state::{Permit, ResponseFuture, SharedState};

/// The retry hint for clients whose request was refused for lack of memory.
const RETRY_AFTER_MS: u32 = 20;
/// After this many requests without any overlap, the next append is assumed to be alone too.
/// Overlapping appends are better committed together.
const LONE_REQUESTS: u32 = 8;

pub(crate) const NO_MAJORITY: &str = "this member cannot reach a majority of its cluster";
pub(crate) const UNFINISHED: &str = "the server shut down before the request was finished";

/// A request that was admitted.
pub(crate) struct Submission {
    pub(crate) actor: Option<Actor>,
    pub(crate) request: Tagged<Request>,
    pub(crate) payload: Bytes,
    pub(crate) timeout: Duration,
    /// Whether [`try_block`] has succeeded.
    pub(crate) may_block: bool,
}

impl Submission {
    /// Starts the request. `relay` remembers where the client's first write went. A follower always
    /// relays the writes of a client that it cannot redirect.
    pub(crate) fn submit(
        self,
        shared: &SharedState,
        caller: &Arc<Caller>,
        relay: &OnceLock<Option<WriteRelay>>,
        can_redirect: bool,
    ) -> Result<ResponseFuture, Error> {
        let Submission { actor, request, payload, timeout, may_block } = self;
        let is_read = request.body.operation().sent_twice() == SentTwice::Read;
        let acting = match actor.map(|actor| caller.acting_for(Arc::new(actor))).transpose() {
            Ok(acting) => acting,
            Err(e) => return Ok(shared.engine.reject(caller, &request.body, e, Some(timeout))),
        };
        let caller = acting.as_ref().unwrap_or(caller);
        let future = catch_unwind(AssertUnwindSafe(|| {
            #[cfg(test)]
            if let Some(stub) = shared.stub.get() {
                return stub(request.body, payload);
            }
            if let Some(cluster) = &shared.cluster {
                if cluster.relays(&request.body, can_redirect)
                    && let Some(relay) = relay.get_or_init(|| cluster.member.relay())
                {
                    return relay.execute(caller, request, payload, timeout);
                }
                return cluster.handle(caller, request, payload, timeout);
            }
            shared.engine.execute(caller, request, payload, Some(timeout), may_block)
        }))
        .map_err(|_| panic_error())?;
        if is_read && !may_block && is_disk_slow() {
            let task = ReadTask::spawn(future);
            return Ok(Box::pin(async { task.await.unwrap_or_else(|_| Err(panic_error())) }));
        }
        Ok(future)
    }
}

/// How much of a limit on requests an operation may use, and a note for the error.
pub(super) fn usable(all: usize, operation: Operation) -> (usize, &'static str) {
    // Subscriptions never end by themselves, so they must leave room for other requests.
    let share = (all - all.div_ceil(SUBSCRIPTION_RESERVE_DIVISOR)).max(1);
    if operation.is_endless() { (share, ", and no more may be subscriptions") } else { (all, "") }
}

/// Counts one more request of the server, or refuses it.
pub(crate) fn request_permit(shared: &SharedState, operation: Operation) -> Result<Permit, Error> {
    if operation.has_large_body() && shared.buffers.is_full() {
        let total = shared.buffers.total();
        let what = format!("connections have buffered {total} bytes, which is the limit");
        return Err(overloaded(shared, ServerLimit::TotalBufferBytes, &what));
    }
    let (bound, note) = usable(shared.limits.total_inflight_requests, operation);
    shared.request_permit(bound).ok_or_else(|| {
        let what = format!("{bound} requests are in flight on all connections{note}");
        overloaded(shared, ServerLimit::TotalInflightRequests, &what)
    })
}

/// Lets the engine commit a lone append, or the audit record of a lone read, on this thread.
pub(crate) fn try_block(
    shared: &SharedState,
    thread: &AssignedThread,
    operation: Operation,
    lone_requests: u32,
) -> Option<BlockedThread> {
    let may_commit = operation.has_events()
        || matches!(
            operation,
            Operation::Read
                | Operation::ReadFiltered
                | Operation::ReadBackwards
                | Operation::LoadHistories
        );
    let is_alone = lone_requests > LONE_REQUESTS && shared.cluster.is_none();
    if may_commit && is_alone { thread.try_block() } else { None }
}

/// OVERLOADED because a memory budget is exhausted.
pub(crate) fn memory_exhausted(shared: &SharedState, refused: BudgetExceeded) -> Error {
    let whose = match refused.limit {
        ServerLimit::TenantQueueBytes => "this tenant's requests",
        _ => "requests",
    };
    let total = refused.total;
    let what = format!("{whose} in flight use {total} bytes, which is the limit");
    overloaded(shared, refused.limit, &what)
}

/// OVERLOADED because a limit of the server was reached.
pub(super) fn overloaded(shared: &SharedState, bound: ServerLimit, what: &str) -> Error {
    shared.metrics.reached(bound);
    let detail = format!("{what} ({}); try again in a moment", bound.option());
    let mut error = Error::new(ErrorCode::Overloaded, detail);
    error.retry_after_ms = RETRY_AFTER_MS;
    error
}

/// The error for requests that arrive during a shutdown.
pub(crate) fn shutting_down() -> Error {
    Error::new(
        ErrorCode::ClusterUnavailable,
        "the server is shutting down; the request was not executed",
    )
}
