//! A connection's authenticated token, and the execution of requests with its rights.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use kimberlite_client::{Chunks, Execution, Executor};
use kimberlite_engine::{Caller, PayloadStream};
use kimberlite_wire::{
    Actor, Error, ErrorCode, HelloRequest, Operation, PROTOCOL_VERSION, Request, Response, Tagged,
    limit, tag,
};
use subtle::ConstantTimeEq;

use crate::auth::registry::TokenGrant;
use crate::auth::rights::{EXPIRED, REVOKED};
use crate::budget::TenantRequestMemory;
use crate::connection::EXPIRY_CHECK_INTERVAL;
use crate::connection::execution::{self, NO_MAJORITY, Submission, UNFINISHED, memory_exhausted};
use crate::connection::payload_source::PayloadSource;
use crate::connection::responses::timeout_detail;
use crate::handshake;
use crate::net::threads::AssignedThread;
use crate::state::{Permit, ServerStage, SharedState};

/// A token that was admitted to a tenant.
pub(super) struct Session {
    pub(super) shared: Arc<SharedState>,
    pub(super) caller: Arc<Caller>,
    pub(super) budget: TenantRequestMemory,
    token: String,
    grant: TokenGrant,
    /// The generation of the tokens before this one was checked.
    generation: u64,
    /// Counts it among the connections.
    _permit: Permit,
}

impl Session {
    /// Admits a token exactly like that of a hello.
    pub(super) async fn open(
        shared: &Arc<SharedState>,
        token: &str,
        tenant_id: u64,
        peer: SocketAddr,
    ) -> Result<Session, Error> {
        let generation = shared.signal.borrow().generation;
        let hello = HelloRequest {
            protocol_version: PROTOCOL_VERSION,
            tenant_id,
            auth_token: token.into(),
            ..HelloRequest::default()
        };
        let (grant, caller, _permit) = handshake::admit(shared, 0, &hello, peer).await?;
        let (shared, budget) = (shared.clone(), shared.requests.of(tenant_id));
        Ok(Session { shared, caller, budget, token: hello.auth_token, grant, generation, _permit })
    }

    /// Whether a further request may use this session. A proxy sends the requests of many users on
    /// one connection, so tokens are compared in constant time.
    pub(super) fn covers(&self, token: &str, tenant_id: u64) -> bool {
        bool::from(self.token.as_bytes().ct_eq(token.as_bytes()))
            && self.caller.tenant_id() == tenant_id
            && self.is_current()
    }

    /// Whether the token has not expired, and no token has changed since it was checked.
    pub(super) fn is_current(&self) -> bool {
        self.generation == self.shared.signal.borrow().generation
            && self.time_to_expiry() != Some(Duration::ZERO)
    }

    fn time_to_expiry(&self) -> Option<Duration> {
        Some(self.grant.rights.expires?.duration_since(SystemTime::now()).unwrap_or_default())
    }

    /// Waits until a running request must end, and returns why.
    pub(super) async fn interruption(&self, is_endless: bool) -> Error {
        let mut signals = self.shared.signal.subscribe();
        let outages = signals.borrow().outages;
        let mut checked_generation = self.generation;
        loop {
            let signal = *signals.borrow_and_update();
            if std::mem::replace(&mut checked_generation, signal.generation) != signal.generation
                && !self.shared.tokens().still_grants(&self.grant, self.caller.tenant_id())
            {
                return Error::new(ErrorCode::AuthFailed, REVOKED);
            }
            match signal.stage {
                ServerStage::Closing => return Error::new(ErrorCode::Closed, UNFINISHED),
                ServerStage::Draining if is_endless => return execution::shutting_down(),
                _ if is_endless && signal.outages != outages => {
                    return Error::new(ErrorCode::ClusterUnavailable, NO_MAJORITY);
                }
                _ => {}
            }
            // The sender lives in `shared`, so waiting cannot fail.
            match self.time_to_expiry() {
                Some(Duration::ZERO) => return Error::new(ErrorCode::AuthFailed, EXPIRED),
                Some(left) => {
                    let _ =
                        tokio::time::timeout(left.min(EXPIRY_CHECK_INTERVAL), signals.changed())
                            .await;
                }
                None => _ = signals.changed().await,
            }
        }
    }
}

/// Executes the database requests of one HTTP request.
pub(super) struct RequestExecutor {
    pub(super) session: Arc<Session>,
    pub(super) actor: Option<Actor>,
    pub(super) thread: Arc<AssignedThread>,
    /// The number of the connection's requests, which never overlap in HTTP/1.1.
    pub(super) lone_requests: u32,
    /// After EVENT_ID_CONFLICT, the indexes of the events whose ids are in use.
    pub(super) used_ids: OnceLock<Vec<u32>>,
}

impl Executor for RequestExecutor {
    fn execute(
        self: Arc<Self>,
        request: Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
    ) -> Execution {
        Box::pin(async move {
            let (operation, started) = (request.body.operation(), Instant::now());
            let result = self.run(request, payload, started + timeout, timeout).await;
            match &result {
                Ok(_) => self.session.shared.metrics.answered(operation, started.elapsed()),
                Err(error) => self.session.shared.metrics.failed(operation, error),
            }
            result
        })
    }
}

impl RequestExecutor {
    async fn run(
        &self,
        request: Tagged<Request>,
        payload: Bytes,
        deadline: Instant,
        timeout: Duration,
    ) -> Result<(Tagged<Response>, Chunks), Error> {
        let Session { shared, caller, budget, .. } = &*self.session;
        let operation = request.body.operation();
        let request = request.with(tag::LISTS_USED_IDS, operation == Operation::AppendIf);
        let permit = execution::request_permit(shared, operation)?;
        // The HTTP body has its own reservation, which covers the payload.
        let _reservation =
            budget.request(0).map_err(|refused| memory_exhausted(shared, refused))?;
        let mut blocked = execution::try_block(shared, &self.thread, operation, self.lone_requests);
        let (actor, may_block) = (self.actor.clone(), blocked.is_some());
        let submission = Submission { actor, request, payload, timeout, may_block };
        let mut future = submission.submit(shared, caller, &OnceLock::new(), false)?;
        let response = poll_fn(|cx| {
            // It is held through the first poll, in which a read commits its audit record.
            let _blocked = blocked.take();
            future.as_mut().poll(cx)
        });
        let response = tokio::time::timeout_at(deadline.into(), response).await;
        let (body, payload) = response.map_err(|_| timed_out(operation))??.split();
        if let Some(rejection) = body.tags.get(tag::REJECTION) {
            self.used_ids.get_or_init(|| body.tags.or_default(tag::USED_IDS));
            return Err(Error::decode(&rejection)?);
        }
        let Some(payload) = payload else { return Ok((body, Box::new(|_| Poll::Ready(None)))) };
        Ok((body, chunks(shared, operation, payload, permit, deadline)))
    }
}

fn timed_out(operation: Operation) -> Error {
    Error::new(ErrorCode::Timeout, timeout_detail(operation))
}

/// How much a response may fetch at once. It shrinks as the connections' buffers fill.
pub(super) fn page_bytes(shared: &SharedState) -> usize {
    shared.buffers.allowance().min(limit::RESPONSE_PAYLOAD_BYTES as usize)
}

fn chunks(
    shared: &Arc<SharedState>,
    operation: Operation,
    payload: Box<dyn PayloadStream>,
    permit: Permit,
    deadline: Instant,
) -> Chunks {
    let is_endless = operation.is_endless();
    let permits = (permit, is_endless.then(|| shared.count_subscription()));
    let mut timer = (!is_endless).then(|| Box::pin(tokio::time::sleep_until(deadline.into())));
    let (shared, mut source, mut fetched) = (shared.clone(), PayloadSource::new(payload), 0);
    Box::new(move |cx: &mut Context<'_>| {
        let _held = &permits;
        let max_bytes = page_bytes(&shared);
        let polled = if fetched < max_bytes {
            source.poll_chunk(cx, max_bytes)
        } else {
            // This gives other connections a turn, and ends a subscription's page.
            cx.waker().wake_by_ref();
            Poll::Pending
        };
        fetched =
            if let Poll::Ready(Some(Ok(chunk))) = &polled { fetched + chunk.len() } else { 0 };
        if polled.is_pending() && timer.as_mut().is_some_and(|t| t.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Some(Err(timed_out(operation))));
        }
        polled
    })
}
