//! Handles the frames of a server.

use bytes::Bytes;

use super::Session;
use super::calls::CallStage;
use super::connection::{Connection, ConnectionPhase, InFlight};
use super::response_check;
use super::types::{Action, CallId, CallKind, ConnectionId};
use crate::error::Error;
use crate::frame::{Frame, flag};
use crate::generated_contract::{ErrorCode, FrameKind, Operation};
use crate::generated_messages::{ErrorBody, GoawayBody, HelloResponse, Response};
use crate::tagged::Tagged;

impl Session {
    /// Handles every complete frame.
    pub(super) fn receive(&mut self, id: ConnectionId, now_ms: u64) {
        // Any bytes prove that the server is alive.
        if let Some(conn) = self.connections.get_mut(&id) {
            conn.note_received(now_ms);
            if conn.suspect {
                self.clear_suspicion(id);
            }
        }
        while let Some(conn) = self.connections.get_mut(&id) {
            let result = match conn.decoder.next() {
                Ok(Some(frame)) => self.frame(id, frame, now_ms),
                Ok(None) => break,
                Err(e) => Err(e),
            };
            if let Err(e) = result {
                return self.drop_connection(id, e, now_ms);
            }
        }
        self.drop_if_drained(id);
        self.drop_suspects(now_ms);
    }

    /// Handles one frame. After an error the connection cannot be used any more.
    fn frame(&mut self, id: ConnectionId, frame: Frame, now_ms: u64) -> Result<(), Error> {
        let is_response = frame.header.kind == FrameKind::Response || frame.header.has(flag::END);
        if let Some(conn) = self.connections.get_mut(&id).filter(|_| is_response) {
            conn.note_arrived(frame.header.request_id);
        }
        match frame.header.kind {
            FrameKind::Response => match self.connections.get(&id).map(|conn| conn.phase) {
                Some(ConnectionPhase::Greeting) => self.hello_response(id, frame, now_ms),
                Some(ConnectionPhase::Ready | ConnectionPhase::Draining) => {
                    self.response(id, frame, now_ms)
                }
                _ => Err(Error::protocol("the server sent a response before Hello")),
            },
            FrameKind::Ping => {
                if !frame.header.has(flag::END)
                    && let Some(conn) = self.connections.get_mut(&id)
                {
                    conn.write_ping(flag::END, frame.header.request_id, &frame.body);
                    self.unsent.insert(id);
                }
                Ok(())
            }
            FrameKind::Goaway => {
                let goaway = GoawayBody::decode(&frame.body)?;
                if self.connections.get(&id).is_some_and(Connection::is_dialing) {
                    let detail = format!("the server is closing the connection: {}", goaway.reason);
                    return Err(Error::new(ErrorCode::ConnectionFailed, detail));
                }
                self.leave_server(id, &goaway, now_ms);
                Ok(())
            }
            kind @ (FrameKind::Request | FrameKind::Credit | FrameKind::Cancel) => {
                Err(Error::protocol(format!("the server sent a {} frame", kind.name())))
            }
        }
    }

    fn hello_response(&mut self, id: ConnectionId, frame: Frame, now_ms: u64) -> Result<(), Error> {
        if frame.header.has(flag::ERROR) {
            return Err(Error::decode(&frame.body)?);
        }
        if frame.header.request_id != 1 || frame.header.operation != Operation::Hello.number() {
            return Err(Error::protocol("the first response is not for Hello"));
        }
        self.welcomed(id, HelloResponse::decode(&frame.body)?, now_ms);
        Ok(())
    }

    fn response(&mut self, id: ConnectionId, frame: Frame, now_ms: u64) -> Result<(), Error> {
        let Some(conn) = self.connections.get_mut(&id) else {
            return Ok(());
        };
        let header = frame.header;
        let is_error = header.has(flag::ERROR);
        let ends = is_error || header.has(flag::END);
        if !ends && !header.has(flag::MORE) {
            return Err(Error::protocol("a response frame has none of the flags END, MORE, ERROR"));
        }
        let request = conn.requests.get(&header.request_id).copied();
        if ends {
            conn.response_ended(header.request_id);
        }
        match request {
            Some(InFlight::Awaited(call) | InFlight::Streaming(call)) if is_error => {
                conn.answered = true;
                self.addresses.reset_failures();
                self.error_response(id, call, &frame.body, now_ms)
            }
            Some(InFlight::Awaited(call) | InFlight::Streaming(call)) => {
                conn.answered = true;
                self.addresses.reset_failures();
                let served = self.calls.get(&call.0).map(|call| call.request.operation());
                if !frame.payload.is_empty() && served.is_some_and(Operation::is_bulk_transfer) {
                    self.renew_deadline(call, now_ms);
                }
                self.call_response(id, call, frame, ends)?;
                self.note_served(id, served, now_ms);
                Ok(())
            }
            Some(InFlight::Abandoned) => Ok(()),
            None if is_error && header.request_id == 0 => Err(Error::decode(&frame.body)?),
            None => {
                let detail = format!("response for unknown request {}", header.request_id);
                Err(Error::protocol(detail))
            }
        }
    }

    /// Handles an error for a call.
    fn error_response(
        &mut self,
        connection: ConnectionId,
        id: CallId,
        body: &[u8],
        now_ms: u64,
    ) -> Result<(), Error> {
        let error = match ErrorBody::decode(body) {
            // Code 0 does not say what happened to the call.
            Ok(body) if body.code == ErrorCode::Ok.number() => {
                return self.invalid_response(id, Error::from_body(body));
            }
            Ok(decoded) => Error::from_frame(decoded, body),
            Err(e) => return self.invalid_response(id, e.into()),
        };
        let mut served = self.calls.get(&id.0).map(|call| call.request.operation());
        if error.code == ErrorCode::ClusterUnavailable {
            self.leadership.outage = Some(error.clone());
            if self.addresses.len() > 1 || self.is_cluster() {
                // Another member may be able to serve the call.
                self.leave_server(connection, &GoawayBody::default(), now_ms);
            }
        }
        if matches!(
            error.code,
            ErrorCode::ClusterUnavailable | ErrorCode::Closed | ErrorCode::Timeout
        ) {
            served = None;
        }
        self.left_by_response(id);
        self.refused(id, error, now_ms);
        self.note_served(connection, served, now_ms);
        Ok(())
    }

    /// Notes that the response to a call is complete, so that it is no longer in flight.
    fn left_by_response(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(&id.0) {
            call.stage = CallStage::Moving;
            let stream_id = call.append_stream();
            self.left_connection(stream_id);
        }
    }

    /// Handles a frame of the response to a call.
    fn call_response(
        &mut self,
        connection: ConnectionId,
        id: CallId,
        frame: Frame,
        ends: bool,
    ) -> Result<(), Error> {
        let Some(call) = self.calls.get_mut(&id.0) else {
            return Ok(());
        };
        let operation = call.request.operation();
        if frame.header.operation != operation.number() {
            let detail = format!(
                "the response to {} names operation {}",
                operation.name(),
                frame.header.operation
            );
            return self.invalid_response(id, Error::protocol(detail));
        }
        if !call.answered && call.body.is_none() {
            let decoded = Tagged::<Response>::decode(operation, &frame.body);
            let Tagged { body, tags } = match decoded {
                Ok(response) => response,
                Err(e) => return self.invalid_response(id, e.into()),
            };
            if let Err(e) = response_check::check(&call.request, &body, call.is_repeat) {
                return self.invalid_response(id, e);
            }
            if let Err(e) = response_check::check_name(&call.request, &body) {
                self.fail(id, e);
                return Ok(());
            }
            if call.stream.as_ref().is_some_and(|stream| stream.is_guard()) {
                self.names.learn_for_guard(&body, call.generation);
            } else if let Some(conn) = self.connections.get(&connection) {
                self.names.learn(&call.request, &body, conn.generation, call.generation);
            }
            if let Some(stream) = &call.stream {
                stream.reached_by(&mut call.request);
            }
            if call.kind == CallKind::Collect {
                call.body = Some(Tagged { body, tags });
            } else {
                call.answered = true;
                self.actions.push_back(Tagged { body: Action::Answer { call: id, body }, tags });
                if let Some(conn) = self.connections.get_mut(&connection) {
                    conn.has_subscribed |= operation.is_endless();
                    conn.note_streaming(frame.header.request_id);
                }
            }
        }
        if !frame.payload.is_empty() && !operation.has_response_payload() {
            let detail = format!("the response to {} has a payload", operation.name());
            return self.invalid_response(id, Error::protocol(detail));
        }
        if !frame.payload.is_empty()
            && let Err(e) = self.payload(connection, id, frame.payload, ends)
        {
            return self.invalid_response(id, e);
        }
        if ends && self.calls.contains_key(&id.0) {
            self.left_by_response(id);
            self.succeed(id);
        }
        Ok(())
    }

    /// Handles an invalid response. Sending the request again would not help, so both the call and
    /// the connection end.
    fn invalid_response(&mut self, id: CallId, error: Error) -> Result<(), Error> {
        self.fail(id, error.clone());
        Err(error)
    }

    /// Handles payload: checks the credit, and grants more for a call that collects its response.
    fn payload(
        &mut self,
        connection: ConnectionId,
        id: CallId,
        payload: Bytes,
        ends: bool,
    ) -> Result<(), Error> {
        let (Some(call), Some(conn)) =
            (self.calls.get_mut(&id.0), self.connections.get_mut(&connection))
        else {
            return Ok(());
        };
        let bytes = payload.len() as u64;
        let Some(credit_left) = call.credit_left.checked_sub(bytes) else {
            let detail = format!(
                "the server sent {bytes} bytes of payload with {} bytes of credit left",
                call.credit_left
            );
            return Err(Error::protocol(detail));
        };
        call.credit_left = credit_left;
        if call.kind == CallKind::Stream {
            self.actions.push_back(Action::Chunk { call: id, payload }.into());
            return Ok(());
        }
        call.payload.extend([payload]);
        call.ungranted_bytes += bytes;
        match call.payload.is_cut() {
            Err(e) => self.fail(id, e),
            Ok(true) => self.cut_response(id),
            Ok(false) => {
                if !ends
                    && call.ungranted_bytes * 2 >= conn.initial_credit
                    && let CallStage::Sent { request_id, .. } = call.stage
                {
                    let granted = std::mem::take(&mut call.ungranted_bytes);
                    call.credit_left += granted;
                    conn.send_credit(request_id, granted);
                    self.unsent.insert(connection);
                }
            }
        }
        Ok(())
    }

    /// Lets the server send more of a streaming call's payload.
    pub fn grant(&mut self, id: CallId, bytes: u64) {
        let Some(call) = self.calls.get_mut(&id.0).filter(|call| call.kind == CallKind::Stream)
        else {
            return;
        };
        let CallStage::Sent { connection, request_id } = call.stage else {
            return;
        };
        if let Some(conn) = self.connections.get_mut(&connection).filter(|_| bytes > 0) {
            call.credit_left = call.credit_left.saturating_add(bytes);
            conn.send_credit(request_id, bytes);
            self.unsent.insert(connection);
        }
    }

    /// Drops connections on which too many cancelled requests were never answered.
    pub(super) fn drop_clogged(&mut self, now_ms: u64) {
        let clogged = self.connections.iter().filter(|(_, conn)| conn.is_clogged());
        for id in clogged.map(|(id, _)| *id).collect::<Vec<ConnectionId>>() {
            let error = Error::new(ErrorCode::ConnectionFailed, "the server does not respond");
            self.drop_connection(id, error, now_ms);
        }
    }
}
