//! Processes incoming frames: requests, credit, cancels and pings.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_wire::codec::Reader;
use kimberlite_wire::frame::{Frame, FrameHeader, flag};
use kimberlite_wire::{
    Actor, CreditBody, Error, ErrorCode, FrameKind, Operation, Request, Tagged, limit,
};

use super::execution::{self, Submission, memory_exhausted, overloaded, shutting_down, usable};
use super::inflight::{InflightRequest, RequestState};
use super::{Connection, ConnectionPhase};
use crate::metrics::ServerLimit;
use crate::net::threads::BlockedThread;
use crate::state::Permit;

/// The longest content of a ping.
const MAX_PING_BYTES: usize = 4_096;
/// Frames that are processed before responses are sent and other connections get their turn.
pub(super) const FRAMES_PER_TURN: usize = 256;
/// Shorter payloads are copied, so that they do not keep the receive buffer alive that they share
/// with others.
const COPY_BELOW_BYTES: usize = 32 << 10;

impl Connection {
    /// Whether another frame may be processed: not while the client leaves its responses unread or
    /// has too many bytes in flight.
    pub(super) fn can_process_frames(&self) -> bool {
        !matches!(self.phase, ConnectionPhase::Closing(..))
            && self.outbound.waiting_bytes() < self.allowance
            && self.queued_bytes < self.shared.limits.connection_queue_bytes
    }

    /// Processes complete frames and returns how many. There may be more if the result is
    /// `FRAMES_PER_TURN`.
    pub(super) fn process_frames(&mut self) -> usize {
        let mut taken = 0;
        while taken < FRAMES_PER_TURN && self.can_process_frames() {
            taken += 1;
            match self.decoder.next() {
                Ok(Some(frame)) => {
                    self.large_frame = None;
                    self.stall_detector.frame_done();
                    self.process_frame(frame);
                }
                Ok(None) => {
                    if !self.decoder.buffer_mut().is_empty() {
                        self.stall_detector.frame_begun(self.decoder.missing());
                    }
                    return taken - 1;
                }
                Err(error) => {
                    let request_id = self.oversized_request_id(&error);
                    self.fail_connection(request_id, error);
                }
            }
        }
        taken
    }

    /// The id of the request whose frame exceeds the limit; 0 if it is unknown.
    fn oversized_request_id(&mut self, error: &Error) -> u64 {
        let header = self.decoder.buffer_mut().first_chunk().map(FrameHeader::decode);
        match header {
            Some(Ok(header))
                if error.code == ErrorCode::LimitExceeded && header.kind == FrameKind::Request =>
            {
                header.request_id
            }
            _ => 0,
        }
    }

    fn process_frame(&mut self, frame: Frame) {
        let id = frame.header.request_id;
        match frame.header.kind {
            FrameKind::Request => self.process_request(frame),
            FrameKind::Credit => match CreditBody::decode(&frame.body) {
                Ok(credit) => self.add_credit(id, credit.bytes),
                Err(error) => self.fail_connection(0, Error::from(error)),
            },
            FrameKind::Cancel => self.cancel(id),
            FrameKind::Ping => self.reply_to_ping(&frame),
            // Only servers ask the other side to reconnect elsewhere, so it is ignored.
            FrameKind::Goaway => {}
            FrameKind::Response => {
                self.fail_connection(0, Error::protocol("a client sent a response frame"));
            }
        }
    }

    fn add_credit(&mut self, request_id: u64, bytes: u64) {
        let Some(slot) = self.inflight.find(request_id) else { return };
        let Some((entry, _)) = self.inflight.get_mut(slot) else { return };
        entry.credit = entry.credit.saturating_add(bytes);
        if matches!(entry.state, RequestState::Streaming(_)) && !entry.queued {
            entry.queued = true;
            self.sending.push_back(slot);
        }
    }

    fn cancel(&mut self, request_id: u64) {
        // The request may have ended just before.
        if let Some(slot) = self.inflight.find(request_id) {
            let error = Error::new(ErrorCode::Cancelled, "the client cancelled the request");
            self.fail_request(slot, &error);
        }
    }

    fn reply_to_ping(&mut self, ping: &Frame) {
        if ping.header.has(flag::END) {
            // This is a reply.
            return;
        }
        let len = ping.body.len() + ping.payload.len();
        if len > MAX_PING_BYTES {
            let bound = MAX_PING_BYTES as u64;
            return self.fail_connection(0, Error::limit("a ping's length", len as u64, bound));
        }
        let FrameHeader { operation, request_id, .. } = ping.header;
        let payload = ping.payload.clone();
        self.outbound.frame(FrameKind::Ping, flag::END, operation, request_id, payload, |out| {
            out.extend_from_slice(&ping.body);
        });
    }

    fn process_request(&mut self, frame: Frame) {
        let FrameHeader { request_id, operation: number, .. } = frame.header;
        if request_id == 0 {
            return self
                .fail_connection(0, Error::protocol("a request has the id 0; ids start at 1"));
        }
        if self.inflight.find(request_id).is_some() {
            // Responses with the same id could not be told apart, so the connection ends.
            return self.fail_connection(
                0,
                Error::protocol(format!(
                    "request id {request_id} is still in flight; use a new id for every request"
                )),
            );
        }
        if let Err(error) = self.start_request(frame) {
            if let Some(operation) = Operation::from_number(number) {
                self.shared.metrics.failed(operation, &error);
            }
            self.outbound.error(number, request_id, &error);
        }
    }

    /// Starts a request, or returns why it was refused.
    fn start_request(&mut self, frame: Frame) -> Result<(), Error> {
        let number = frame.header.operation;
        let operation = Operation::from_number(number).ok_or_else(|| {
            Error::protocol(format!("this server does not support operation {number}"))
        })?;
        if matches!(self.phase, ConnectionPhase::Draining(_)) {
            return Err(if self.shared.is_shutting_down() { shutting_down() } else { sent_on() });
        }
        if operation == Operation::Hello {
            return Err(Error::protocol("hello was sent twice; send it only once per connection"));
        }
        if !operation.has_events() && !frame.payload.is_empty() {
            let name = operation.name();
            return Err(Error::protocol(format!("a {name} request takes no payload")));
        }
        let permit = self.request_permit(operation)?;
        let bytes = frame.body.len() + frame.payload.len();
        let (actor, request) = decode_request(operation, &frame)?;
        let reservation = self
            .budget
            .request(bytes)
            .map_err(|refused| memory_exhausted(&self.shared, refused))?;
        let timeout = self.timeout(&frame.header);
        let credit = request.body.credit_bytes().unwrap_or(limit::INITIAL_CREDIT_BYTES);
        let payload = if frame.payload.len() < COPY_BELOW_BYTES {
            Bytes::copy_from_slice(&frame.payload)
        } else {
            frame.payload
        };
        // It is held through the first poll, in which a read commits its audit record.
        let blocked = self.try_block(operation);
        let submission =
            Submission { actor, request, payload, timeout, may_block: blocked.is_some() };
        let future = submission.submit(&self.shared, &self.caller, &self.relay, true)?;
        let started = Instant::now();
        let deadline = started + timeout;
        self.next_deadline = Some(self.next_deadline.map_or(deadline, |next| next.min(deadline)));
        self.queued_bytes += reservation.bytes();
        self.request_count += 1;
        let slot = self.inflight.insert(InflightRequest {
            request_id: frame.header.request_id,
            operation,
            deadline: Some(deadline),
            started,
            _permit: permit,
            subscription: None,
            credit,
            reservation: Some(reservation),
            state: RequestState::Waiting(future),
            queued: false,
        });
        // The first poll registers the waker, and responds immediately if the result is ready.
        self.poll_slot(slot);
        Ok(())
    }

    /// Counts one more request, or refuses it.
    fn request_permit(&self, operation: Operation) -> Result<Permit, Error> {
        let (bound, note) = usable(self.shared.limits.inflight_requests, operation);
        if self.inflight.len() >= bound {
            let what = format!("{bound} requests are in flight on this connection{note}");
            return Err(overloaded(&self.shared, ServerLimit::InflightRequests, &what));
        }
        execution::request_permit(&self.shared, operation)
    }

    /// Lets the engine commit a lone append, or the audit record of a lone read, on this thread.
    fn try_block(&mut self, operation: Operation) -> Option<BlockedThread> {
        let is_lone = self.inflight.is_empty() && self.decoder.buffer_mut().is_empty();
        self.lone_requests = if is_lone { self.lone_requests.saturating_add(1) } else { 0 };
        execution::try_block(&self.shared, &self.thread, operation, self.lone_requests)
    }

    fn timeout(&self, header: &FrameHeader) -> Duration {
        let longest = self.shared.limits.max_request_timeout_ms;
        let requested = u64::from(header.timeout_ms);
        Duration::from_millis(if requested == 0 { longest } else { requested.min(longest) })
    }
}

/// A request, and the person whom it names.
fn decode_request(
    operation: Operation,
    frame: &Frame,
) -> Result<(Option<Actor>, Tagged<Request>), Error> {
    let reader = &mut Reader::new(&frame.body);
    let actor = frame.header.has(flag::ACTOR).then(|| reader.required("actor")).transpose()?;
    let body = reader.take(reader.len())?;
    Ok((actor, Tagged::<Request>::decode(operation, body)?))
}

/// The error for requests that arrive after a member has asked the client to go elsewhere.
fn sent_on() -> Error {
    let detail = "this member rejected an earlier request on the connection, so it did not \
                  execute this one; reconnect";
    Error::new(ErrorCode::ClusterUnavailable, detail)
}
