//! Resolves stream names. A call gets its stream id whenever it is queued, including for a retry,
//! because the next server may have another id for the name.

use std::sync::Arc;

use bytes::Bytes;

use super::Session;
use super::calls::{CallOwner, CallStage, CallState};
use super::named_stream::NamedStream;
use super::types::{Call, CallId, CallKind, ConnectionId};
use crate::error::Error;
use crate::generated_traits::tag;
use crate::tagged::Tagged;

impl Session {
    /// The cached id of a stream name. The next connection may have another one.
    pub fn cached_stream_id(&self, name: &str) -> Option<u64> {
        self.names.get(&NamedStream::new(name))
    }

    /// Returns whether a call has its stream ids. Otherwise, it has failed or waits for a lookup.
    pub(super) fn resolve(&mut self, id: CallId) -> bool {
        self.try_resolve(id).unwrap_or_else(|error| {
            self.fail(id, error);
            false
        })
    }

    fn try_resolve(&mut self, id: CallId) -> Result<bool, Error> {
        let Some(call) = self.calls.get_mut(&id.0) else { return Ok(false) };
        let Some(names) = &call.stream else { return Ok(true) };
        // With a `read_position`, the database detects a recreated stream.
        if call.lookups == 0
            && call.tags.get(tag::READ_POSITION).or(call.tags.get(tag::HISTORY_POSITION)).is_none()
        {
            for stream in names.all().filter(|stream| stream.stream_id() == 0) {
                self.names.pin(stream, &call.request);
            }
        }
        let mut missing = None;
        for stream in names.all() {
            match self.names.get(stream) {
                Some(stream_id) => stream.address(&mut call.request, stream_id)?,
                None => missing = missing.or(Some(stream)),
            }
        }
        let Some(stream) = missing else { return Ok(true) };
        call.lookups += 1;
        let lookup = stream.lookup()?;
        let mark = stream.is_guard().then(|| Arc::new(NamedStream::guard(&stream.name, 0)));
        let Tagged { body: request, tags } = stream.tagged_creation().unwrap_or(lookup.into());
        if call.append_stream().is_some() {
            self.unresolved_appends.insert(id);
            if self.creations.join(stream, id) {
                call.stage = CallStage::AwaitingCreation;
                return Ok(false);
            }
        }
        let (actor, deadline_ms, margin_ms) =
            (call.actor.clone(), call.deadline_ms, call.margin_ms);
        let lookup = Call { request, payload: Bytes::new(), deadline_ms, kind: CallKind::Collect };
        // The time only determines the margin, which is that of the call.
        let lookup =
            self.add_call(Tagged { body: lookup, tags }, actor, mark, CallOwner::Lookup(id), 0);
        if let Some(lookup) = self.calls.get_mut(&lookup.0) {
            lookup.margin_ms = margin_ms;
        }
        if let Some(call) = self.calls.get_mut(&id.0) {
            call.stage = CallStage::Resolving(lookup);
        }
        Ok(false)
    }

    /// Queues a call again, with the id that its stream name has now.
    pub(super) fn resolve_again(&mut self, id: CallId) {
        self.withdraw(id);
        self.enqueue(id);
    }

    /// Looks up the name of a call whose cached stream was deleted. Later appends to that stream
    /// will fail too, and move now so that newer ones cannot overtake them.
    pub(super) fn resolve_replaced(&mut self, id: CallId) {
        let stream_id = self.calls.get(&id.0).and_then(CallState::append_stream);
        let has_single_name = |c: &CallState| c.stream.as_ref().is_some_and(|s| s.is_single());
        let had_single_name = self.calls.get(&id.0).is_some_and(has_single_name);
        self.resolve_again(id);
        if stream_id.is_some() {
            // A write with several names may have failed for another stream than a later one has,
            // so that the later one can succeed if it was sent.
            let will_fail = |c: &CallState| {
                c.stage == CallStage::Waiting || (had_single_name && has_single_name(c))
            };
            let ids = self.calls_where(|c| {
                c.append_stream() == stream_id && c.may_change_stream() && will_fail(c)
            });
            for later in ids.into_iter().filter(|other| *other > id) {
                self.resolve_again(later);
            }
        }
    }

    /// Resolves the appends that no longer wait for a creation. Returns whether there were any.
    pub(super) fn resume_unblocked(&mut self) -> bool {
        let any = !self.creations.unblocked.is_empty();
        while let Some(id) = self.creations.unblocked.pop_front() {
            if self.calls.get(&id).is_some_and(|call| call.stage == CallStage::AwaitingCreation) {
                self.resolve_again(CallId(id));
            }
        }
        any
    }

    /// Fails a call with the error of its lookup.
    pub(super) fn lookup_failed(&mut self, id: CallId, mut error: Error) {
        // An append whose earlier copy may have committed must not look safe to repeat.
        let is_unsettled = |call: &CallState| call.key.is_some() && call.may_have_happened();
        if error.is_retryable() && self.calls.get(&id.0).is_some_and(is_unsettled) {
            error = self.timeout_error(id);
        }
        self.fail(id, error);
    }

    /// Makes sure that a new connection gets no stream id from another history.
    pub(super) fn start_generation(&mut self, connection: ConnectionId) {
        if let Some(conn) = self.connections.get_mut(&connection) {
            conn.generation = self.names.next_generation();
        }
        for id in self.calls_where(|call| call.stream.is_some() && call.stage == CallStage::Waiting)
        {
            self.resolve_again(id);
        }
    }
}
