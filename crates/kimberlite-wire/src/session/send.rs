//! Decides what is sent when, and on which connection.

use super::Session;
use super::calls::{CallStage, CallState};
use super::connection::ConnectionPhase;
use super::types::{CallId, ConnectionId};
use crate::error::AppendKey;
use crate::producer::Take;

/// With more requests than this in flight on a connection, the pool opens another one.
const REQUESTS_BEFORE_GROWTH: usize = 8;
/// A ping after a payload of this length may take long to arrive. So a connection that was quiet is
/// pinged before the payload is sent.
const LARGE_PAYLOAD_BYTES: usize = 64 << 10;
/// How long a connection must have been quiet for that.
const QUIET_MS: u64 = 1000;

/// What happened when an append queue had its turn.
enum AppendTurn {
    /// An append was sent or failed. There may be more.
    Sent,
    /// Nothing can be sent until something changes for the queue.
    Idle,
    /// Its connection accepts no more requests now, or an earlier append is unresolved.
    Busy,
    /// No sequence number is free.
    NeedsNumber,
    NoConnection,
}

impl Session {
    /// Sends what can be sent, then dials if a connection is needed.
    pub(super) fn send_ready(&mut self, now_ms: u64) {
        if !self.usable.is_empty() {
            if !self.holds_writes() {
                self.send_appends(now_ms);
            }
            while let Some(id) = self.next_waiting()
                && let Some(connection) = self.least_busy()
            {
                self.waiting.remove(&id);
                self.send(id, connection, now_ms);
            }
        }
        self.dial(now_ms);
    }

    /// The oldest waiting call that the server in use would serve.
    fn next_waiting(&self) -> Option<CallId> {
        let is_held = |id: &CallId| {
            self.holds_writes() && self.calls.get(&id.0).is_some_and(CallState::is_write)
        };
        self.waiting.iter().copied().find(|id| !is_held(id))
    }

    /// The connection with the fewest requests in flight; `None` if even that has no room.
    fn least_busy(&self) -> Option<ConnectionId> {
        let load = |id: &&ConnectionId| self.connections.get(id).map(|conn| conn.requests.len());
        let id = *self.usable.iter().min_by_key(load)?;
        self.connections.get(&id).filter(|conn| conn.has_room()).map(|_| id)
    }

    fn send_appends(&mut self, now_ms: u64) {
        let mut busy = 0;
        while busy <= self.append_queues.ready_len()
            && let Some(stream_id) = self.append_queues.next_ready(self.producers.has_number())
        {
            match self.send_next_append(stream_id, now_ms) {
                AppendTurn::Sent => self.append_queues.requeue(stream_id),
                AppendTurn::Idle => self.append_queues.set_idle(stream_id),
                AppendTurn::NeedsNumber => self.append_queues.wait_for_number(stream_id),
                AppendTurn::Busy => {
                    busy += 1;
                    self.append_queues.requeue(stream_id);
                }
                AppendTurn::NoConnection => return self.append_queues.put_back(stream_id),
            }
        }
        if self.append_queues.needs_number() {
            self.open_producer(now_ms);
        }
    }

    fn send_next_append(&mut self, stream_id: u64, now_ms: u64) -> AppendTurn {
        // A lone caller's reads and appends then reach the same server thread, whose CPU caches are
        // warm. At any other time, an append could overtake one that was cancelled.
        if self.connections.values().all(|conn| conn.has_delivered_all()) {
            self.first_stream_id = stream_id;
        }
        let Some(queue) = self.append_queues.get(stream_id) else {
            return AppendTurn::Idle;
        };
        let Some(id) = queue.waiting.first().copied().filter(|_| queue.held_until_ms <= now_ms)
        else {
            return AppendTurn::Idle;
        };
        // An earlier append by name may turn out to be for this stream.
        if self.unresolved_appends.first().is_some_and(|unresolved| *unresolved < id) {
            return AppendTurn::Busy;
        }
        // All appends of a stream in flight share a connection. If that is draining, the queue
        // waits until they have ended and then uses another one.
        let bound = queue.connection.filter(|_| queue.in_flight > 0);
        let Some(connection) = bound.or_else(|| self.preferred_connection(stream_id)) else {
            return AppendTurn::NoConnection;
        };
        match self.connections.get(&connection) {
            Some(conn) if conn.phase == ConnectionPhase::Ready && conn.has_room() => {}
            Some(conn) if conn.phase == ConnectionPhase::Ready => return AppendTurn::Busy,
            _ => return AppendTurn::Idle,
        }
        let producer_id = self.producer_of(id);
        if bound.is_some()
            && producer_id.is_some_and(|producer_id| producer_id != queue.producer_id)
        {
            return AppendTurn::Idle;
        }
        let Some(key) = self.assign_number(id) else {
            return AppendTurn::NeedsNumber;
        };
        if self.send(id, connection, now_ms) {
            self.append_queues.sent(stream_id, id, connection, key.producer_id);
        }
        AppendTurn::Sent
    }

    /// The connection for a stream without appends in flight.
    fn preferred_connection(&self, stream_id: u64) -> Option<ConnectionId> {
        let count = self.usable.len() as u64;
        let index = stream_id.wrapping_sub(self.first_stream_id).checked_rem(count)?;
        self.usable.get(index as usize).copied()
    }

    /// The producer whose number an append has or would get.
    fn producer_of(&self, id: CallId) -> Option<u64> {
        let key = self.calls.get(&id.0).and_then(|call| call.key);
        key.map(|key| key.producer_id).or(self.producers.producer_id())
    }

    /// Gives an append a number if it has none, and sets `acked_below` to its current value. `None`
    /// if no number is free.
    fn assign_number(&mut self, id: CallId) -> Option<AppendKey> {
        let call = self.calls.get_mut(&id.0)?;
        let key = match call.key {
            Some(key) => key,
            None => match self.producers.take() {
                Take::Number { key, .. } => key,
                Take::Wait | Take::Open => return None,
            },
        };
        call.key = Some(key);
        call.request.set_append_key(key, self.producers.acked_below(key));
        Some(key)
    }

    /// Sends a call that was taken from its queue. Returns `false` if it failed instead.
    fn send(&mut self, id: CallId, connection: ConnectionId, now_ms: u64) -> bool {
        let has_outage = self.is_cluster() && self.leadership.outage.is_some();
        let (Some(call), Some(conn)) =
            (self.calls.get_mut(&id.0), self.connections.get_mut(&connection))
        else {
            return false;
        };
        // Without a deadline the server's own limit applies.
        let left_ms = call.deadline_ms.saturating_sub(now_ms).max(1);
        let margin_ms = if has_outage && call.is_write() { call.margin_ms } else { 0 };
        if left_ms <= 2 * margin_ms {
            // No refusal would arrive in time, and a certain failure would become an unknown one.
            let error = self.timeout_error(id);
            self.fail(id, error);
            return false;
        }
        let timeout_ms = u32::try_from(left_ms - margin_ms).unwrap_or(0);
        let is_quiet =
            conn.ping.is_none() && conn.last_received_ms.saturating_add(QUIET_MS) <= now_ms;
        if is_quiet && call.bytes.len() >= LARGE_PAYLOAD_BYTES {
            conn.send_ping(now_ms);
        }
        let actor = call.actor.as_deref();
        let sent = conn.send_request(&call.request, &call.tags, actor, &call.bytes, timeout_ms);
        let request_id = match sent {
            Ok(request_id) => request_id,
            Err(e) => {
                self.fail(id, e);
                return false;
            }
        };
        call.stage = CallStage::Sent { connection, request_id };
        call.generation = self.names.generation;
        // How many bytes of payload the server may send before the first credit frame.
        call.credit_left = call.request.credit_bytes().unwrap_or(conn.initial_credit);
        conn.add_request(request_id, id, left_ms, now_ms);
        self.grow |= conn.requests.len() > REQUESTS_BEFORE_GROWTH;
        self.unsent.insert(connection);
        true
    }
}
