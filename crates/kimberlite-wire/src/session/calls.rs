//! The life of a call: it waits, is sent, may be refused and sent again, and ends.

use std::sync::Arc;

use bytes::Bytes;

use super::Session;
use super::named_stream::NamedStream;
use super::payload::CollectedPayload;
use super::types::{Action, Answer, Call, CallId, CallKind, ConnectionId};
use super::util::sorted;
use crate::error::{AppendKey, Error};
use crate::generated_contract::{ErrorCode, SentTwice};
use crate::generated_messages::{Actor, OpenProducerRequest, Request, Response, TransactRequest};
use crate::tagged::Tagged;
use crate::tags::Tags;

/// A member without a leader refuses a write shortly before its timeout. The refusal gets up to
/// this long to arrive, because the write's outcome is unknown without it.
const REFUSAL_MARGIN_MS: u64 = 100;
/// In a cluster the pause before a call is sent again doubles after this many refusals.
const REFUSALS_PER_DOUBLING: u32 = 4;

/// How far a call is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallStage {
    /// Between two stages, while an input is handled.
    Moving,
    /// It waits for this call, which looks up its stream name.
    Resolving(CallId),
    /// It waits for an earlier append, which may create its stream.
    AwaitingCreation,
    /// It waits to be sent: an append in the queue of its stream, another call in `waiting`.
    Waiting,
    /// It was refused and will be sent again at this time.
    Delayed(u64),
    /// It was sent, and its response is not complete.
    Sent {
        /// The connection.
        connection: ConnectionId,
        /// The request's number on the connection.
        request_id: u64,
    },
}

/// Who started a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallOwner {
    Caller,
    /// The session itself, which needs a producer.
    Session,
    /// This call, which needs the id of a stream name.
    Lookup(CallId),
}

/// One call, with its stage and its response so far.
#[derive(Debug)]
pub(super) struct CallState {
    pub(super) request: Request,
    pub(super) tags: Tags,
    pub(super) actor: Option<Arc<Actor>>,
    pub(super) stream: Option<Arc<NamedStream>>,
    /// The generation of the name cache in which it was last sent.
    pub(super) generation: u64,
    /// The lookups since its start. With one for each name, no stream id is an outdated one.
    pub(super) lookups: usize,
    pub(super) bytes: Bytes,
    pub(super) deadline_ms: u64,
    /// The time that it had at its start.
    timeout_ms: u64,
    /// See [`REFUSAL_MARGIN_MS`]; a short call gets less.
    pub(super) margin_ms: u64,
    pub(super) kind: CallKind,
    pub(super) owner: CallOwner,
    pub(super) stage: CallStage,
    /// The number of an append, once it has one.
    pub(super) key: Option<AppendKey>,
    /// The caller gave the number, to settle an earlier append.
    pub(super) is_repeat: bool,
    /// An earlier copy of the request may have been carried out, because its response never came.
    pub(super) copy_lost: bool,
    refusals: u32,
    refusal: Option<Error>,
    pub(super) body: Option<Tagged<Response>>,
    /// The body was passed on, so the response has begun for a streaming call.
    pub(super) answered: bool,
    pub(super) payload: CollectedPayload,
    pub(super) credit_left: u64,
    pub(super) ungranted_bytes: u64,
}

impl CallState {
    fn new(
        call: Tagged<Call>,
        owner: CallOwner,
        max_response_bytes: u64,
        now_ms: u64,
    ) -> CallState {
        let Tagged { body: call, tags } = call;
        let key = call.request.append_key();
        let payload = CollectedPayload {
            max_bytes: max_response_bytes,
            may_be_cut: call.request.operation().returns_blocks(),
            ..CollectedPayload::default()
        };
        CallState {
            request: call.request,
            tags,
            actor: None,
            stream: None,
            generation: 0,
            lookups: 0,
            bytes: call.payload,
            deadline_ms: call.deadline_ms,
            timeout_ms: call.deadline_ms.saturating_sub(now_ms),
            margin_ms: (call.deadline_ms.saturating_sub(now_ms) / 8).min(REFUSAL_MARGIN_MS),
            kind: call.kind,
            owner,
            stage: CallStage::Moving,
            key,
            is_repeat: key.is_some(),
            // The call that the key comes from sent a copy, whose outcome is unknown.
            copy_lost: key.is_some(),
            refusals: 0,
            refusal: None,
            body: None,
            answered: false,
            payload,
            credit_left: 0,
            ungranted_bytes: 0,
        }
    }

    /// The stream of an append. Transactions share the queue of 0, which no stream has.
    pub(super) const fn append_stream(&self) -> Option<u64> {
        if self.request.operation().has_events() { Some(self.request.stream_id()) } else { None }
    }

    /// Whether it changes the database, so that only a leader serves it.
    pub(super) const fn is_write(&self) -> bool {
        !matches!(self.request.operation().sent_twice(), SentTwice::Read)
    }

    /// The connection on which it is in flight.
    pub(super) const fn connection(&self) -> Option<ConnectionId> {
        match self.stage {
            CallStage::Sent { connection, .. } => Some(connection),
            _ => None,
        }
    }

    /// Whether the server may have carried out the request although no response says so.
    pub(super) const fn may_have_happened(&self) -> bool {
        self.copy_lost || matches!(self.stage, CallStage::Sent { .. })
    }

    /// Whether it has a cached id for a stream name, and cannot have reached that stream. If it is
    /// bound to that id, a lookup finds out whether the stream was deleted or replaced.
    pub(super) fn may_change_stream(&self) -> bool {
        let may_have_appended = self.copy_lost && self.key.is_some();
        let may_be_outdated = |names: &NamedStream| self.lookups < names.all().count();
        !may_have_appended && self.stream.as_deref().is_some_and(may_be_outdated)
    }

    /// Discards the response so far, because the request is sent again.
    fn discard_response(&mut self) {
        self.body = None;
        self.payload.clear();
        self.ungranted_bytes = 0;
    }
}

/// Whether the refusal of an append also proves that no earlier copy was or will be carried out. An
/// offset mismatch does if the stream is beyond the expected offset: the server looks for a repeat
/// before it compares offsets, and the stream will never have that next offset again. If the stream
/// has yet to reach the offset, a delayed copy could still succeed.
const fn settles_earlier_copies(request: &Request, error: &Error) -> bool {
    match request {
        Request::Append(append) => {
            matches!(error.code, ErrorCode::OffsetMismatch) && error.value > append.expected_offset
        }
        Request::Transact(_) | Request::AppendIf(_) | Request::CommitCommand(_) => {
            TransactRequest::is_refused_for_good(error)
        }
        _ => false,
    }
}

/// A server of 0.1.1 reports an operation that it lacks as a violation of the protocol.
fn explain_unsupported(request: &Request, error: Error) -> Error {
    let is_command = matches!(request, Request::LoadHistories(_) | Request::CommitCommand(_));
    if is_command && error.code == ErrorCode::Protocol && error.detail.contains("does not support")
    {
        let detail =
            "the server does not support aggregates of this release; upgrade the server first";
        return Error::new(ErrorCode::VersionMismatch, detail);
    }
    error
}

/// Whether the session itself sends the request again after this error. A server returns CLOSED
/// when it shuts down; it may have carried out the request by then.
pub(super) const fn is_retried(code: ErrorCode) -> bool {
    code.is_retryable() || matches!(code, ErrorCode::Closed)
}

/// CLOSED from a server means that it shuts down, not that this client was closed.
fn as_unavailable(error: Error) -> Error {
    if error.code != ErrorCode::Closed {
        return error;
    }
    Error::new(
        ErrorCode::ClusterUnavailable,
        format!("The server is shutting down. {}", error.detail),
    )
}

/// The action that ends a call with its whole response.
fn done(
    call: CallId,
    response: Tagged<Response>,
    payload: Vec<Bytes>,
    cut: bool,
) -> Tagged<Action> {
    let answer = Answer { body: response.body, payload, cut };
    Tagged { body: Action::Done { call, result: Ok(answer) }, tags: response.tags }
}

impl Session {
    pub(super) fn next_call_id(&mut self) -> CallId {
        self.next_call += 1;
        CallId(self.next_call)
    }

    /// Adds a call and queues it.
    pub(super) fn add_call(
        &mut self,
        call: Tagged<Call>,
        actor: Option<Arc<Actor>>,
        stream: Option<Arc<NamedStream>>,
        owner: CallOwner,
        now_ms: u64,
    ) -> CallId {
        let id = self.next_call_id();
        let max_response_bytes = self.config.options.max_response_bytes;
        self.deadlines.insert((call.body.deadline_ms, id));
        let call =
            CallState { actor, stream, ..CallState::new(call, owner, max_response_bytes, now_ms) };
        if call.is_write() && owner == CallOwner::Caller {
            self.leadership.write_began(now_ms);
        }
        self.calls.insert(id.0, call);
        self.enqueue(id);
        id
    }

    pub(super) fn enqueue(&mut self, id: CallId) {
        if !self.resolve(id) {
            return;
        }
        let Some(call) = self.calls.get_mut(&id.0) else {
            return;
        };
        call.stage = CallStage::Waiting;
        match call.append_stream() {
            Some(stream_id) => {
                self.append_queues.push(stream_id, id);
                if call.key.is_some() {
                    self.append_queues.retry_all();
                }
            }
            None => {
                self.waiting.insert(id);
            }
        }
    }

    /// Requests a producer, unless one is being opened or none is needed.
    pub(super) fn open_producer(&mut self, now_ms: u64) {
        if !self.producers.start_opening() {
            return;
        }
        let call = Call {
            request: Request::OpenProducer(OpenProducerRequest {}),
            payload: Bytes::new(),
            deadline_ms: now_ms.saturating_add(self.config.options.timeout_ms),
            kind: CallKind::Collect,
        };
        self.add_call(call.into(), None, None, CallOwner::Session, now_ms);
    }

    /// Removes a call from its queue. If it was sent, the server is asked to cancel it.
    pub(super) fn withdraw(&mut self, id: CallId) {
        let Some(call) = self.calls.get_mut(&id.0) else {
            return;
        };
        let stream_id = call.append_stream();
        match std::mem::replace(&mut call.stage, CallStage::Moving) {
            CallStage::Moving => {}
            stage @ (CallStage::Resolving(_) | CallStage::AwaitingCreation) => {
                self.unresolved_appends.remove(&id);
                for stream in call.stream.iter().flat_map(|names| names.all()) {
                    self.creations.leave(stream, id);
                }
                if let CallStage::Resolving(lookup) = stage {
                    self.withdraw(lookup);
                    self.take(lookup);
                }
            }
            CallStage::Waiting => match stream_id {
                Some(stream_id) => self.append_queues.remove(stream_id, id),
                None => {
                    self.waiting.remove(&id);
                }
            },
            CallStage::Delayed(at_ms) => {
                self.delayed.remove(&(at_ms, id));
            }
            CallStage::Sent { connection, request_id } => {
                self.left_connection(stream_id);
                if let Some(conn) = self.connections.get_mut(&connection) {
                    conn.abandon(request_id);
                    self.unsent.insert(connection);
                }
            }
        }
    }

    /// Notes that a call is no longer in flight; `stream_id` is that of an append.
    pub(super) fn left_connection(&mut self, stream_id: Option<u64>) {
        if let Some(stream_id) = stream_id {
            self.append_queues.left_connection(stream_id);
        }
    }

    /// Ends a call whose response is complete and valid.
    pub(super) fn succeed(&mut self, id: CallId) {
        let Some(call) = self.take(id) else {
            return;
        };
        if let CallOwner::Lookup(owner) = call.owner {
            return self.resolve_again(owner);
        }
        if let Some(key) = call.key {
            self.producers.settled(key);
        }
        if call.owner == CallOwner::Session {
            self.producers.opening_ended();
            if let Some(Tagged { body: Response::OpenProducer(opened), .. }) = call.body {
                self.producers.opened(opened.producer_id);
            }
            return;
        }
        self.actions.push_back(match call.body {
            Some(body) => done(id, body, call.payload.chunks, false),
            // The body of a streaming call was passed on before.
            None => Action::End { call: id }.into(),
        });
    }

    /// Ends a call whose response has reached its limit.
    pub(super) fn cut_response(&mut self, id: CallId) {
        self.withdraw(id);
        if let Some(CallState { body: Some(body), payload, .. }) = self.take(id) {
            self.actions.push_back(done(id, body, payload.chunks, true));
        }
    }

    /// Ends a call with an error. That of an append that may have been carried out has its key.
    pub(super) fn fail(&mut self, id: CallId, mut error: Error) {
        let may_have_happened = self.calls.get(&id.0).is_some_and(CallState::may_have_happened);
        self.withdraw(id);
        let Some(call) = self.take(id) else {
            return;
        };
        if let CallOwner::Lookup(owner) = call.owner {
            return self.lookup_failed(owner, error);
        }
        if let Some(key) = call.key {
            if may_have_happened {
                self.producers.unresolved(key);
                error.outcome_unknown = Some(key);
            } else {
                self.producers.settled(key);
            }
        }
        if call.owner == CallOwner::Session {
            self.producers.opening_ended();
            if error.code == ErrorCode::PermissionDenied {
                // The appends are sent all the same, so that the audit trail records whose they
                // were and for which stream. No server has this producer: one that permits them
                // after all answers PRODUCER_EXPIRED, and a real one is opened.
                self.producers.opened(u64::MAX - id.0);
            } else {
                self.fail_without_producer(&error);
            }
            return;
        }
        self.actions.push_back(Action::Done { call: id, result: Err(error) }.into());
    }

    fn take(&mut self, id: CallId) -> Option<CallState> {
        let call = self.calls.remove(&id.0)?;
        self.deadlines.remove(&(call.deadline_ms, id));
        if call.is_write() && call.owner == CallOwner::Caller {
            self.leadership.write_ended();
        }
        Some(call)
    }

    /// Fails the appends that wait for a producer, unless a later attempt to open one may succeed.
    fn fail_without_producer(&mut self, error: &Error) {
        if matches!(error.code, ErrorCode::Timeout) || error.is_retryable() {
            return;
        }
        let waits = |call: &CallState| {
            call.append_stream().is_some() && call.key.is_none() && call.stage == CallStage::Waiting
        };
        // The caller only knows of its append, so the error must mention it.
        let detail = format!("append opens a producer first: {}", error.detail);
        for id in self.calls_where(waits) {
            self.fail(id, error.clone().with_detail(&detail));
        }
    }

    /// The ids of the matching calls, in order. It iterates over all calls, so it is not for hot
    /// paths.
    pub(super) fn calls_where(&self, matches: impl Fn(&CallState) -> bool) -> Vec<CallId> {
        let matching = self.calls.iter().filter(|(_, call)| matches(call));
        sorted(matching.map(|(id, _)| CallId(*id)).collect())
    }

    /// Handles the error that a server returned for a call, which is no longer in flight.
    pub(super) fn refused(&mut self, id: CallId, error: Error, now_ms: u64) {
        let Some(call) = self.calls.get_mut(&id.0) else {
            return;
        };
        let error = explain_unsupported(&call.request, error);
        if let (Some(stream), ErrorCode::StreamNotFound) = (&call.stream, error.code) {
            stream.all().for_each(|name| self.names.remove(name));
            if call.may_change_stream() {
                return self.resolve_replaced(id);
            }
        }
        if settles_earlier_copies(&call.request, &error) {
            call.copy_lost = false;
        } else if call.key.is_some() && !error.is_refusal() {
            // Even if the call succeeds or fails later, this copy may have been carried out.
            call.copy_lost = true;
        }
        let expired = error.code == ErrorCode::ProducerExpired && call.key.is_some();
        if error.code == ErrorCode::Closed && error.value == ErrorCode::AuthFailed as u64 {
            let detail = "the token has expired, or was changed or revoked";
            let revoked = Error::new(ErrorCode::AuthFailed, detail);
            // Other calls and subscriptions reconnect, because a changed token still works.
            if call.answered && !call.request.operation().is_endless() {
                return self.fail(id, revoked);
            }
            self.rejection = Some(revoked);
        }
        if call.answered {
            // A stream that has begun cannot be restarted.
            self.fail(id, as_unavailable(error));
        } else if expired {
            self.producer_expired(id, error);
        } else if is_retried(error.code) {
            self.retry_later(id, as_unavailable(error), now_ms);
        } else {
            self.fail(id, error);
        }
    }

    /// Handles an append whose producer the server has forgotten. If this was the only copy, it was
    /// certainly not carried out, and the append gets the number of a new producer. Otherwise its
    /// outcome can no longer be determined.
    fn producer_expired(&mut self, id: CallId, error: Error) {
        let Some(call) = self.calls.get_mut(&id.0) else {
            return;
        };
        let (Some(key), lost) = (call.key.take(), call.copy_lost) else {
            return;
        };
        self.producers.expired(key.producer_id);
        if lost {
            self.fail(id, error);
        } else {
            self.enqueue(id);
        }
    }

    /// Sends a refused call again after a pause. Fails it if its deadline comes first.
    fn retry_later(&mut self, id: CallId, error: Error, now_ms: u64) {
        let Some(call) = self.calls.get_mut(&id.0) else {
            return;
        };
        call.refusals += 1;
        // A member's refusal means that the call belongs elsewhere, not that it came too soon.
        let is_redirect =
            self.addresses.is_cluster() && error.code == ErrorCode::ClusterUnavailable;
        let pause_ms = match call.refusals {
            1 if is_redirect => 0,
            many if is_redirect => {
                self.addresses.retry_pause_ms(many.div_ceil(REFUSALS_PER_DOUBLING))
            }
            many => self.addresses.retry_pause_ms(many),
        };
        let pause_ms = pause_ms.max(error.retry_after_ms.into());
        let at_ms = now_ms.saturating_add(pause_ms);
        call.refusal = Some(error);
        call.discard_response();
        if at_ms >= call.deadline_ms {
            let error = self.timeout_error(id);
            return self.fail(id, error);
        }
        if let Some(stream_id) = call.append_stream() {
            self.append_queues.hold(stream_id, at_ms);
            self.enqueue(id);
        } else {
            call.stage = CallStage::Delayed(at_ms);
            self.delayed.insert((at_ms, id));
        }
    }

    /// Handles a call whose connection was lost before its response was complete.
    pub(super) fn connection_lost(&mut self, id: CallId, why: &Error) {
        let Some(call) = self.calls.get_mut(&id.0) else {
            return;
        };
        let stream_id = call.append_stream();
        call.stage = CallStage::Moving;
        call.copy_lost = true;
        let (answered, may_repeat) =
            (call.answered, call.request.operation().sent_twice() != SentTwice::No);
        call.discard_response();
        self.left_connection(stream_id);
        if answered {
            let detail = format!("The connection was lost during the response: {}", why.detail);
            self.fail(id, Error::new(ErrorCode::ClusterUnavailable, detail));
        } else if may_repeat {
            self.enqueue(id);
        } else {
            let detail = format!(
                "The connection was lost, so the request may have been executed: {}",
                why.detail
            );
            self.fail(id, Error::new(ErrorCode::Timeout, detail));
        }
    }

    /// The error of a call whose deadline has passed.
    pub(super) fn timeout_error(&self, id: CallId) -> Error {
        let Some(call) = self.calls.get(&id.0) else {
            return Error::new(ErrorCode::Timeout, "");
        };
        if let CallStage::Resolving(lookup) = call.stage
            && !call.may_have_happened()
        {
            return self.timeout_error(lookup);
        }
        if let (Some(rejection), None) = (&self.rejection, call.connection()) {
            return rejection.clone();
        }
        if let Some(error) = self.leaderless_error(id) {
            return error;
        }
        if call.key.is_some() && call.may_have_happened() {
            let mut detail = String::from("The append was sent, but no response came in time.");
            if let Some(outage) = self.outage() {
                detail = format!("{detail} {}", outage.detail);
            }
            return Error::new(ErrorCode::Timeout, detail);
        }
        if let (Some(refusal), false) = (&call.refusal, call.may_have_happened()) {
            return refusal.clone();
        }
        if matches!(call.stage, CallStage::Sent { .. }) {
            return Error::new(
                ErrorCode::Timeout,
                "The request was sent, but no response came in time.",
            );
        }
        if self.usable.is_empty() {
            let unreachable = self.addresses.unreachable(self.log_id.is_some());
            // A lost read has no outcome to settle, so it fails as if it had not been sent.
            if !(call.copy_lost && call.is_write()) {
                return unreachable;
            }
            let detail =
                format!("The connection was lost, and no other could be opened. {unreachable}");
            return Error::new(ErrorCode::Timeout, detail);
        }
        Error::new(
            ErrorCode::Timeout,
            "The request was not sent, because all connections were busy.",
        )
    }

    /// Gives a call its whole time again, because its transfer has made progress.
    pub(super) fn renew_deadline(&mut self, id: CallId, now_ms: u64) {
        if let Some(call) = self.calls.get_mut(&id.0) {
            self.deadlines.remove(&(call.deadline_ms, id));
            call.deadline_ms = now_ms.saturating_add(call.timeout_ms);
            self.deadlines.insert((call.deadline_ms, id));
        }
    }

    /// Ends overdue calls, and queues those whose pause is over.
    pub(super) fn expire(&mut self, now_ms: u64) {
        while let Some((deadline_ms, id)) = self.deadlines.first().copied() {
            if deadline_ms > now_ms {
                break;
            }
            self.deadlines.pop_first();
            if self.is_connect(id) {
                let unreachable = self.addresses.unreachable(self.log_id.is_some());
                self.fail_connect(id, self.rejection.clone().unwrap_or(unreachable));
            } else {
                let error = self.timeout_error(id);
                self.fail(id, error);
            }
        }
        while let Some((at_ms, id)) = self.delayed.first().copied() {
            if at_ms > now_ms {
                break;
            }
            self.delayed.pop_first();
            self.enqueue(id);
        }
        self.append_queues.release(now_ms);
    }
}
