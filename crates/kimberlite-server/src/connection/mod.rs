//! An authenticated connection. One task reads requests, polls the engine's responses and writes
//! them. Requests reach the engine in the order in which they arrive, so that a connection's
//! appends stay in order. The HTTP API shares the modules that do not depend on frames.

mod dispatch;
pub(crate) mod execution;
mod inflight;
pub(crate) mod payload_source;
mod receive;
mod response_stream;
pub(crate) mod responses;
pub(crate) mod stall_detection;

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use kimberlite_cluster::WriteRelay;
use kimberlite_engine::Caller;
use kimberlite_wire::frame::FrameDecoder;
use kimberlite_wire::{Error, ErrorCode, FrameKind, GoawayBody, Operation, limit};
use tokio::time::Sleep;

use crate::auth::registry::TokenGrant;
use crate::auth::rights::{EXPIRED, REVOKED};
use crate::budget::{ConnectionBuffers, RequestReservation, TenantRequestMemory};
use crate::metrics::ServerLimit;
use crate::net::outbound::OutboundBuffer;
use crate::net::threads::AssignedThread;
use crate::net::transport::Transport;
use crate::state::{ServerSignal, ServerStage, SharedState};

use execution::{NO_MAJORITY, UNFINISHED};
use inflight::InflightRequests;
use stall_detection::StallDetector;

/// How often the engine is polled for more responses before the available ones are written.
const GATHER_ROUNDS: usize = 32;
/// After this many bytes the task yields to others.
const TURN_BYTES: usize = 256 << 10;
/// Counted for each frame in addition to its bytes.
const FRAME_COST_BYTES: usize = 1 << 10;
/// A connection that has received nothing for this long releases its receive buffer.
const RELEASE_BUFFER_AFTER: Duration = Duration::from_secs(2);
/// How long a draining connection waits for requests that its client sent before it learned of the
/// shutdown.
const DRAIN_QUIET_PERIOD: Duration = Duration::from_millis(100);
/// How long a closing connection may take to send its remaining bytes.
pub(crate) const CLOSING_TIMEOUT: Duration = Duration::from_secs(2);
/// Timers ignore changes of the wall clock, so a token's expiry is checked at least this often.
pub(crate) const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

type Changed = Pin<Box<dyn Future<Output = tokio::sync::watch::Receiver<ServerSignal>> + Send>>;

/// The state of a connection.
enum ConnectionPhase {
    /// Requests are accepted.
    Open,
    /// Since this time, in-flight requests are finished and new ones refused.
    Draining(Instant),
    /// The outbound buffer is sent, then the connection is closed for this reason.
    Closing(ErrorCode, String),
}

/// How a connection ended.
pub(crate) struct ConnectionEnd {
    /// The reason, for the log and for browsers.
    pub(crate) code: ErrorCode,
    pub(crate) reason: String,
    /// Whether the peer may still be reading and should get an orderly close.
    pub(crate) orderly: bool,
}

/// An authenticated connection.
pub(crate) struct Connection {
    shared: Arc<SharedState>,
    transport: Transport,
    decoder: FrameDecoder,
    outbound: OutboundBuffer,
    caller: Arc<Caller>,
    grant: TokenGrant,
    inflight: InflightRequests,
    /// Slots that were woken but not polled yet.
    woken: Vec<u32>,
    /// Slots of response streams with payload to send, in turn.
    sending: VecDeque<u32>,
    /// Bytes that response streams have fetched but cannot send for lack of credit.
    prefetched_bytes: usize,
    /// Bytes of requests that the engine has not answered yet.
    queued_bytes: usize,
    /// The memory budget of the tenant's requests.
    budget: TenantRequestMemory,
    /// What the connection buffers, and how much it currently may. Beyond that it neither reads
    /// requests nor fetches responses.
    buffered: ConnectionBuffers,
    allowance: usize,
    /// The memory reserved for a large frame that is still arriving.
    large_frame: Option<RequestReservation>,
    /// When to try again to reserve memory for a large frame, and since when that has failed.
    reservation_retry_at: Option<Instant>,
    reservation_failing_since: Option<Instant>,
    /// Bytes still to arrive of a request that was already refused.
    discarding: usize,
    /// The earliest deadline of a request, or an earlier time.
    next_deadline: Option<Instant>,
    phase: ConnectionPhase,
    closing_since: Option<Instant>,
    signal: ServerSignal,
    signal_changed: Changed,
    timer: Pin<Box<Sleep>>,
    timer_at: Instant,
    last_read: Instant,
    last_activity: Instant,
    stall_detector: StallDetector,
    request_count: u64,
    /// Number of consecutive requests that arrived while no other was in flight.
    lone_requests: u32,
    thread: AssignedThread,
    /// Behind a balancer, where the first write went, and so all later ones; `None` for here.
    relay: OnceLock<Option<WriteRelay>>,
}

impl Connection {
    /// A connection after its handshake. The decoder may already hold further bytes.
    pub(crate) fn new(
        shared: Arc<SharedState>,
        transport: Transport,
        mut decoder: FrameDecoder,
        caller: Arc<Caller>,
        grant: TokenGrant,
        thread: AssignedThread,
    ) -> Connection {
        decoder.set_max_frame_bytes(limit::REQUEST_FRAME_BYTES as usize);
        let now = Instant::now();
        let mut receiver = shared.signal.subscribe();
        // Outages before the connection began do not concern it.
        let signal = ServerSignal { outages: receiver.borrow().outages, ..ServerSignal::default() };
        // The stage may have changed during the handshake, so the first turn checks it.
        receiver.mark_changed();
        let mut buffered = ConnectionBuffers::new(&shared.buffers);
        let allowance = buffered.set(0);
        Connection {
            transport,
            decoder,
            outbound: OutboundBuffer::default(),
            grant,
            inflight: InflightRequests::default(),
            woken: Vec::new(),
            sending: VecDeque::new(),
            prefetched_bytes: 0,
            queued_bytes: 0,
            budget: shared.requests.of(caller.tenant_id()),
            buffered,
            allowance,
            large_frame: None,
            reservation_retry_at: None,
            reservation_failing_since: None,
            discarding: 0,
            next_deadline: None,
            phase: ConnectionPhase::Open,
            closing_since: None,
            signal,
            signal_changed: changed(receiver),
            timer: Box::pin(tokio::time::sleep_until(now.into())),
            timer_at: now,
            last_read: now,
            last_activity: now,
            stall_detector: StallDetector::default(),
            request_count: 0,
            lone_requests: 0,
            thread,
            relay: OnceLock::new(),
            caller,
            shared,
        }
    }

    /// Serves the connection until it ends.
    pub(crate) async fn run(&mut self) -> ConnectionEnd {
        std::future::poll_fn(|cx| self.poll(cx)).await
    }

    /// The transport, to close it, and the number of requests.
    pub(crate) fn into_transport(self) -> (Transport, u64) {
        (self.transport, self.request_count)
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionEnd> {
        let mut moved = 0;
        loop {
            self.poll_signal(cx);
            // A busy connection never reaches its timer.
            if self.time_to_expiry() == Some(Duration::ZERO) {
                self.fail_connection(0, Error::new(ErrorCode::AuthFailed, EXPIRED));
            }
            let before = moved;
            match self.turn(cx, &mut moved) {
                Ok(progress) => {
                    if let Some(end) = self.check_end() {
                        return Poll::Ready(end);
                    }
                    if moved > before {
                        self.last_activity = Instant::now();
                    }
                    if !progress && !self.poll_timer(cx) {
                        return Poll::Pending;
                    }
                }
                Err(error) => {
                    // A peer that sent invalid TLS or WebSocket data can still receive the reason.
                    let orderly = error.kind() == io::ErrorKind::InvalidData;
                    let (code, reason) = (ErrorCode::Protocol, describe(&error));
                    return Poll::Ready(ConnectionEnd { code, reason, orderly });
                }
            }
            // Once Tokio's budget for the task is spent, it wakes each request that is polled again
            // at once if the thread has handed off its connections. No turn would then move a byte.
            if moved > TURN_BYTES || !tokio::task::coop::has_budget_remaining() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    }

    /// Polls everything once. Returns whether another turn may find more to do.
    fn turn(&mut self, cx: &mut Context<'_>, moved: &mut usize) -> io::Result<bool> {
        let mut progress = false;
        // The engine completes the requests of a commit group one after the other. Polling again
        // gathers their responses into one write; a single response leaves immediately.
        for _ in 0..GATHER_ROUNDS {
            if !self.poll_woken(cx) {
                break;
            }
            progress = true;
        }
        let received = self.poll_receive(cx)?;
        if received > 0 {
            self.last_read = Instant::now();
            *moved += received;
            self.shared.metrics.received_bytes.add(received as u64);
            progress = true;
        }
        let taken = self.process_frames();
        // Small frames take more time than their size suggests.
        *moved += taken * FRAME_COST_BYTES;
        progress |= taken == dispatch::FRAMES_PER_TURN;
        self.update_buffered();
        progress |= self.send_payloads();
        let mut sent = 0;
        let done = self.outbound.poll_send(&mut self.transport, cx, &mut sent);
        *moved += sent;
        self.update_buffered();
        self.shared.metrics.sent_bytes.add(sent as u64);
        self.stall_detector.sent(sent, self.outbound.is_empty());
        // Frames and responses that waited for room in the outbound buffer can continue.
        progress |= sent > 0;
        if let Poll::Ready(result) = done {
            result?;
        }
        Ok(progress)
    }

    /// Reports how much is buffered and updates how much it may be.
    fn update_buffered(&mut self) {
        // A large frame has its own reservation.
        let received = match self.large_frame {
            Some(_) => 0,
            None => self.decoder.buffer_mut().len(),
        };
        let bytes = received + self.prefetched_bytes + self.outbound.waiting_bytes();
        self.allowance = self.buffered.set(bytes);
    }

    fn check_end(&mut self) -> Option<ConnectionEnd> {
        match &self.phase {
            ConnectionPhase::Closing(code, reason) if self.outbound.is_empty() => {
                Some(ConnectionEnd { code: *code, reason: reason.clone(), orderly: true })
            }
            ConnectionPhase::Draining(_)
                if self.drained_at().is_some_and(|at| at <= Instant::now()) =>
            {
                let (code, reason) = shutdown_reason();
                Some(ConnectionEnd { code, reason, orderly: true })
            }
            _ => None,
        }
    }

    /// When a draining connection may be closed: everything is answered, and the client has had
    /// time to learn that it should send nothing more.
    fn drained_at(&self) -> Option<Instant> {
        match self.phase {
            ConnectionPhase::Draining(since)
                if self.outbound.is_empty() && self.inflight.is_empty() =>
            {
                Some(since.max(self.last_read) + DRAIN_QUIET_PERIOD)
            }
            _ => None,
        }
    }

    /// Ends the connection with an error frame, and its in-flight requests with CLOSED.
    fn fail_connection(&mut self, request_id: u64, error: Error) {
        let closed = Error::new(ErrorCode::Closed, "the server is closing the connection");
        // Writes may still commit, so the cause itself would be mistaken for their rejection.
        self.fail_requests(|_| true, &closed.with_value(error.number.into()));
        let operation = 0;
        self.outbound.error(operation, request_id, &error);
        self.phase = ConnectionPhase::Closing(error.code, error.to_string());
    }

    /// `None` if the token never expires, or the connection is closing anyway.
    fn time_to_expiry(&self) -> Option<Duration> {
        let is_closing = matches!(self.phase, ConnectionPhase::Closing(..));
        let expires = self.grant.rights.expires.filter(|_| !is_closing)?;
        Some(expires.duration_since(SystemTime::now()).unwrap_or_default())
    }

    fn poll_signal(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(mut receiver) = self.signal_changed.as_mut().poll(cx) {
            let signal = *receiver.borrow_and_update();
            self.signal_changed = changed(receiver);
            self.apply_signal(signal);
            if matches!(signal.stage, ServerStage::Closing) {
                // This is the last stage, and the channel of a dropped server is always ready.
                self.signal_changed = Box::pin(std::future::pending());
            }
        }
    }

    fn apply_signal(&mut self, signal: ServerSignal) {
        let before = std::mem::replace(&mut self.signal, signal);
        if matches!(self.phase, ConnectionPhase::Closing(..)) {
            return;
        }
        if before.generation != signal.generation {
            let tokens = self.shared.tokens();
            if !tokens.still_grants(&self.grant, self.caller.tenant_id()) {
                return self.fail_connection(0, Error::new(ErrorCode::AuthFailed, REVOKED));
            }
        }
        match signal.stage {
            ServerStage::Running if before.outages != signal.outages => {
                // Clients would stay here, because pings are still answered.
                self.begin_draining(NO_MAJORITY);
                self.end_subscriptions(&Error::new(ErrorCode::ClusterUnavailable, NO_MAJORITY));
            }
            ServerStage::Running => {}
            ServerStage::Draining => {
                self.begin_draining("the server is shutting down");
                self.end_subscriptions(&execution::shutting_down());
            }
            ServerStage::Closing => {
                self.fail_requests(|_| true, &Error::new(ErrorCode::Closed, UNFINISHED));
                let (code, reason) = shutdown_reason();
                self.phase = ConnectionPhase::Closing(code, reason);
            }
        }
    }

    /// Sends the client elsewhere: in-flight requests are finished, and later ones refused.
    fn begin_draining(&mut self, why: &str) {
        if matches!(self.phase, ConnectionPhase::Open) {
            self.phase = ConnectionPhase::Draining(Instant::now());
            self.send_goaway(why);
        }
    }

    /// The client resumes them elsewhere.
    fn end_subscriptions(&mut self, error: &Error) {
        self.fail_requests(Operation::is_endless, error);
    }

    /// Asks the client to use another connection, and gives the reason.
    fn send_goaway(&mut self, why: &str) {
        let goaway = GoawayBody { leader: self.shared.leader_address(), reason: why.to_string() };
        self.outbound.frame(FrameKind::Goaway, 0, 0, 0, bytes::Bytes::new(), |out| {
            goaway.encode(out);
        });
    }

    /// Handles everything that is due and sets the timer. Returns whether anything was due.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> bool {
        let now = Instant::now();
        let wake_at = self.wake_at(now);
        if wake_at <= now {
            self.handle_due(now);
            return true;
        }
        if wake_at < self.timer_at || self.timer_at <= now {
            self.timer_at = wake_at;
            self.timer.as_mut().reset(wake_at.into());
        }
        // The timer may have been set for something that is done by now.
        while self.timer.as_mut().poll(cx).is_ready() {
            self.timer_at = wake_at;
            self.timer.as_mut().reset(wake_at.into());
        }
        false
    }

    /// When something is due next.
    fn wake_at(&mut self, now: Instant) -> Instant {
        let mut at = self.idle_at(now);
        if let Some(left) = self.time_to_expiry() {
            at = at.min(now + left.min(EXPIRY_CHECK_INTERVAL));
        }
        if matches!(self.phase, ConnectionPhase::Closing(..)) {
            at = at.min(*self.closing_since.get_or_insert(now) + CLOSING_TIMEOUT);
        }
        if self.can_release_buffer() {
            at = at.min(self.last_read + RELEASE_BUFFER_AFTER);
        }
        let stall = Duration::from_millis(self.shared.limits.stall_timeout_ms);
        let stalled =
            [self.stall_detector.unread_at(stall), self.stall_detector.unfinished_at(stall)];
        let others = [self.next_deadline, self.reservation_retry_at, self.drained_at()];
        let others = others.into_iter().chain(stalled);
        others.flatten().fold(at, Instant::min)
    }

    /// When the connection counts as idle.
    fn idle_at(&self, now: Instant) -> Instant {
        let idle = Duration::from_millis(self.shared.limits.idle_timeout_ms);
        let at = self.last_activity + idle;
        let has_deadline = || self.inflight.iter().any(|entry| entry.deadline.is_some());
        if at <= now && self.outbound.is_empty() && has_deadline() {
            // The client is waiting for the server, and the request ends by its deadline.
            return now + idle;
        }
        at
    }

    fn can_release_buffer(&mut self) -> bool {
        let buffer = self.decoder.buffer_mut();
        buffer.is_empty() && buffer.capacity() > 0
    }

    fn handle_due(&mut self, now: Instant) {
        self.expire_requests(now);
        if self.reservation_retry_at.is_some_and(|at| at <= now) {
            self.reservation_retry_at = None;
        }
        if self.can_release_buffer() && self.last_read + RELEASE_BUFFER_AFTER <= now {
            *self.decoder.buffer_mut() = bytes::BytesMut::new();
        }
        self.close_if_stalled(now);
        let is_overdue = self.closing_since.is_some_and(|since| since + CLOSING_TIMEOUT <= now);
        let is_idle = self.idle_at(now) <= now;
        let is_closing = matches!(self.phase, ConnectionPhase::Closing(..));
        if is_overdue || is_idle && is_closing {
            self.outbound = OutboundBuffer::default();
        } else if is_idle {
            self.shared.metrics.reached(ServerLimit::IdleTimeout);
            let idle_ms = self.shared.limits.idle_timeout_ms;
            let why = format!("the connection was idle for {idle_ms} ms (limits.idle_timeout_ms)");
            // A client that is still there reconnects without reporting an error.
            self.send_goaway(&why);
            self.phase = ConnectionPhase::Closing(ErrorCode::Timeout, why);
        }
    }

    /// Closes the connection without sending what is left.
    fn abandon(&mut self, reason: &str) {
        self.outbound = OutboundBuffer::default();
        if !matches!(self.phase, ConnectionPhase::Closing(..)) {
            self.phase = ConnectionPhase::Closing(ErrorCode::Timeout, reason.to_string());
        }
    }
}

fn shutdown_reason() -> (ErrorCode, String) {
    (ErrorCode::ClusterUnavailable, "the server is shutting down".to_string())
}

/// Waits for the next signal and returns the receiver.
fn changed(mut receiver: tokio::sync::watch::Receiver<ServerSignal>) -> Changed {
    Box::pin(async move {
        // An error means that the server was dropped; its last stage says so.
        let _ = receiver.changed().await;
        receiver
    })
}

fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the client closed the connection".to_string(),
        _ => format!("the network failed: {error}"),
    }
}
