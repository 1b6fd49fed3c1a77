//! The protocol session with the buffers that its responses go to.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::Waker;

use kimberlite_wire::session::{Action, Call, CallId, NamedStream, Session};
use kimberlite_wire::{Actor, Tagged};

use super::response_buffer::ResponseBuffer;
use crate::answer::Answer;

/// Who handles an action of the session.
pub(super) enum Routed {
    /// It went to a call's buffer. The task is to be woken, without any lock.
    ToCaller(Option<Waker>),
    /// It concerns a connection: the driver must perform it.
    ToDriver(Action),
}

/// A session and its calls in flight.
pub(crate) struct SessionCalls {
    pub(crate) session: Session,
    responses: HashMap<CallId, Arc<ResponseBuffer>>,
}

impl SessionCalls {
    pub(super) fn new(session: Session) -> SessionCalls {
        SessionCalls { session, responses: HashMap::new() }
    }

    pub(super) fn call(
        &mut self,
        response: Arc<ResponseBuffer>,
        actor: Option<Arc<Actor>>,
        stream: Option<Arc<NamedStream>>,
        call: Tagged<Call>,
        now_ms: u64,
    ) -> CallId {
        let id = self.session.call_tagged(actor, stream, call, now_ms);
        self.responses.insert(id, response);
        id
    }

    pub(super) fn connect(
        &mut self,
        response: Arc<ResponseBuffer>,
        deadline_ms: u64,
        now_ms: u64,
    ) -> CallId {
        let id = self.session.connect(deadline_ms, now_ms);
        self.responses.insert(id, response);
        id
    }

    pub(super) fn try_token(
        &mut self,
        response: Arc<ResponseBuffer>,
        token: &str,
        deadline_ms: u64,
        now_ms: u64,
    ) -> CallId {
        let id = self.session.try_token(token, deadline_ms, now_ms);
        self.responses.insert(id, response);
        id
    }

    /// Cancels a call whose task still waits for the result.
    pub(super) fn cancel(&mut self, id: CallId, now_ms: u64) {
        self.session.cancel(id, now_ms);
    }

    /// Cancels a call for whose result nobody waits any more.
    pub(super) fn abandon(&mut self, id: CallId, now_ms: u64) {
        self.responses.remove(&id);
        self.session.cancel(id, now_ms);
    }

    pub(super) fn grant(&mut self, id: CallId, bytes: u64) {
        self.session.grant(id, bytes);
    }

    /// How many calls are in flight.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn len(&self) -> usize {
        self.responses.len()
    }

    /// Hands an action of the session to the call that it concerns, if it concerns one.
    pub(super) fn route(&mut self, Tagged { body: action, tags }: Tagged<Action>) -> Routed {
        Routed::ToCaller(match action {
            Action::Answer { call, body } => {
                let body = Tagged { body, tags };
                self.responses.get(&call).and_then(|response| response.put_body(body))
            }
            Action::Chunk { call, payload } => {
                self.responses.get(&call).and_then(|response| response.put_chunk(payload))
            }
            Action::End { call } => {
                self.responses.remove(&call).and_then(|response| response.finish(Ok(None)))
            }
            Action::Done { call, result } => {
                let result = result.map(|whole| {
                    Some(Answer { body: whole.body, tags, payload: whole.payload, cut: whole.cut })
                });
                self.responses.remove(&call).and_then(|response| response.finish(result))
            }
            Action::Dial { .. } | Action::Send { .. } | Action::Drop { .. } => {
                return Routed::ToDriver(action);
            }
        })
    }
}
