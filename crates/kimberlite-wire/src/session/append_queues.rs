//! The append queues, one for each stream. The appends of a stream that are in flight share one
//! connection. Those that wait are sent in the order of their calls, so that an append that must be
//! sent again goes before later ones.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::types::{CallId, ConnectionId};

/// The appends of one stream.
#[derive(Debug, Default)]
pub(super) struct AppendQueue {
    /// What waits to be sent, oldest call first.
    pub(super) waiting: BTreeSet<CallId>,
    pub(super) in_flight: usize,
    /// The connection of those in flight.
    pub(super) connection: Option<ConnectionId>,
    /// The producer of those in flight. Appends with another producer must wait: if this one has
    /// expired, its appends are refused, and the others would overtake them.
    pub(super) producer_id: u64,
    /// Nothing is sent before this time, because the server had no room.
    pub(super) held_until_ms: u64,
    /// It is in `ready` or `need_number`.
    scheduled: bool,
}

/// All queues with appends that wait or are in flight.
#[derive(Debug, Default)]
pub(super) struct AppendQueues {
    // The standard hasher: stream ids come from outside.
    queues: HashMap<u64, AppendQueue>,
    /// Streams whose queue may send.
    ready: VecDeque<u64>,
    /// Streams whose queue needs a sequence number before it may send.
    need_number: VecDeque<u64>,
    holds: BTreeSet<(u64, u64)>,
}

impl AppendQueues {
    pub(super) fn get(&self, stream_id: u64) -> Option<&AppendQueue> {
        self.queues.get(&stream_id)
    }

    /// Adds an append that waits to be sent.
    pub(super) fn push(&mut self, stream_id: u64, call: CallId) {
        self.queues.entry(stream_id).or_default().waiting.insert(call);
        self.schedule(stream_id);
    }

    /// Removes an append that waits.
    pub(super) fn remove(&mut self, stream_id: u64, call: CallId) {
        if let Some(queue) = self.queues.get_mut(&stream_id) {
            queue.waiting.remove(&call);
        }
        self.remove_if_empty(stream_id);
    }

    /// Notes that an append was sent.
    pub(super) fn sent(
        &mut self,
        stream_id: u64,
        call: CallId,
        connection: ConnectionId,
        producer_id: u64,
    ) {
        let queue = self.queues.entry(stream_id).or_default();
        queue.waiting.remove(&call);
        queue.in_flight += 1;
        queue.connection = Some(connection);
        queue.producer_id = producer_id;
    }

    /// Notes that an append is no longer in flight.
    pub(super) fn left_connection(&mut self, stream_id: u64) {
        let Some(queue) = self.queues.get_mut(&stream_id) else {
            return;
        };
        queue.in_flight = queue.in_flight.saturating_sub(1);
        if queue.in_flight == 0 {
            queue.connection = None;
            // It may have waited for this, to move to another connection.
            self.schedule(stream_id);
        }
        self.remove_if_empty(stream_id);
    }

    /// Sends nothing of this stream before a time, so that no append overtakes a refused one.
    pub(super) fn hold(&mut self, stream_id: u64, until_ms: u64) {
        let queue = self.queues.entry(stream_id).or_default();
        queue.held_until_ms = queue.held_until_ms.max(until_ms);
        self.holds.insert((queue.held_until_ms, stream_id));
    }

    /// When the first hold ends.
    pub(super) fn next_wake_ms(&self) -> Option<u64> {
        self.holds.first().map(|(until_ms, _)| *until_ms)
    }

    /// Ends the holds whose time has come.
    pub(super) fn release(&mut self, now_ms: u64) {
        while let Some((until_ms, stream_id)) = self.holds.first().copied() {
            if until_ms > now_ms {
                break;
            }
            self.holds.pop_first();
            self.schedule(stream_id);
            self.remove_if_empty(stream_id);
        }
    }

    fn schedule(&mut self, stream_id: u64) {
        if let Some(queue) = self.queues.get_mut(&stream_id)
            && !queue.scheduled
            && !queue.waiting.is_empty()
        {
            queue.scheduled = true;
            self.ready.push_back(stream_id);
        }
    }

    fn remove_if_empty(&mut self, stream_id: u64) {
        // A scheduled queue stays until its turn, so that its stream is never listed twice.
        let is_empty = |queue: &AppendQueue| {
            !queue.scheduled && queue.waiting.is_empty() && queue.in_flight == 0
        };
        if self.get(stream_id).is_some_and(is_empty) {
            self.queues.remove(&stream_id);
        }
    }

    /// The next stream that may have something to send. One that needs a number is only returned if
    /// there is one.
    pub(super) fn next_ready(&mut self, has_number: bool) -> Option<u64> {
        let next = self.ready.pop_front();
        if next.is_none() && has_number { self.need_number.pop_front() } else { next }
    }

    pub(super) fn ready_len(&self) -> usize {
        self.ready.len()
    }

    /// Whether an append waits for a number. Streams whose appends have ended meanwhile are
    /// unscheduled.
    pub(super) fn needs_number(&mut self) -> bool {
        while let Some(stream_id) = self.need_number.front().copied() {
            if self.get(stream_id).is_some_and(|queue| !queue.waiting.is_empty()) {
                return true;
            }
            self.need_number.pop_front();
            self.set_idle(stream_id);
        }
        false
    }

    /// Schedules a stream that may have more to send, after the others.
    pub(super) fn requeue(&mut self, stream_id: u64) {
        self.ready.push_back(stream_id);
    }

    /// Puts a stream back to the front, because nothing can be sent now.
    pub(super) fn put_back(&mut self, stream_id: u64) {
        self.ready.push_front(stream_id);
    }

    /// Lets a stream wait for a number.
    pub(super) fn wait_for_number(&mut self, stream_id: u64) {
        self.need_number.push_back(stream_id);
    }

    /// Schedules the streams that wait for a number: one of them has an append now that brings its
    /// own.
    pub(super) fn retry_all(&mut self) {
        self.ready.append(&mut self.need_number);
    }

    /// Unschedules a stream until something changes for it.
    pub(super) fn set_idle(&mut self, stream_id: u64) {
        if let Some(queue) = self.queues.get_mut(&stream_id) {
            queue.scheduled = false;
        }
        self.remove_if_empty(stream_id);
    }
}
