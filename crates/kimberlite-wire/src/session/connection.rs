//! One connection: its phase, the data to write, and the requests in flight.

use std::collections::VecDeque;

use bytes::Bytes;

use super::types::CallId;
use super::util::IdMap;
use crate::codec::Field;
use crate::error::Error;
use crate::frame::{FRAME_HEADER_BYTES, FrameDecoder, FrameHeader, encode_frame, flag};
use crate::generated_contract::{FrameKind, limit};
use crate::generated_messages::{Actor, CreditBody, Request};
use crate::tags::Tags;

/// Payloads up to this length are copied into the buffer of the frame, which is cheaper than
/// another piece.
const COPIED_PAYLOAD_BYTES: usize = 4096;
/// While much data is on its way, the server may be silent for longer: for as long as the data
/// takes at this rate, which is also the slowest that servers accept.
const SLOWEST_BYTES_PER_SECOND: u64 = 64 << 10;
/// After this many cancelled requests without a response, the connection is considered broken.
const MAX_ABANDONED: usize = 1024;
/// While a caller waits, a silent server is pinged after a tenth of the call's time, within these
/// bounds. That is soon enough to find another connection in time, and rare enough to cost nothing.
const MAX_SILENCE_MS: (u64, u64) = (100, 1000);
/// The upper bound for a cluster's member: with the wait for the ping it is about as long as the
/// other members wait for a silent leader.
const MAX_MEMBER_SILENCE_MS: u64 = 300;

/// The phases of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionPhase {
    /// The driver is opening the transport.
    Dialing,
    /// Hello was sent.
    Greeting,
    /// The server accepted Hello.
    Ready,
    /// It accepts no new requests and is dropped after the last response.
    Draining,
}

/// Who waits for the response to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InFlight {
    /// A call waits for it to begin.
    Awaited(CallId),
    /// A streaming response has begun. It may pause for any time.
    Streaming(CallId),
    /// Nobody: the response is ignored.
    Abandoned,
}

/// A ping without a response so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ping {
    pub(super) sent_ms: u64,
    /// When it has arrived even on a slow network, after the data sent before it.
    pub(super) arrived_ms: u64,
}

/// One connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: usize,
    pub(super) phase: ConnectionPhase,
    pub(super) dialled_ms: u64,
    /// When the handshake must be complete.
    pub(super) dial_deadline_ms: u64,
    pub(super) hello_sent_ms: u64,
    /// Its Hello had a token that no server had accepted yet.
    pub(super) offers_token: bool,
    /// The generation of the name cache that it started.
    pub(super) generation: u64,
    /// The server is a member of a cluster, so another one can take its place.
    pub(super) is_to_member: bool,
    /// A subscription was opened on it.
    pub(super) has_subscribed: bool,
    pub(super) decoder: FrameDecoder,
    pub(super) requests: IdMap<InFlight>,
    abandoned: usize,
    /// How many callers wait for a response to begin.
    waiting: usize,
    /// The shortest timeout among them.
    shortest_timeout_ms: u64,
    next_request: u64,
    tail: Vec<u8>,
    pieces: Vec<Bytes>,
    pub(super) last_received_ms: u64,
    /// Since when a caller has waited without receiving anything.
    pub(super) silent_since_ms: u64,
    pub(super) ping: Option<Ping>,
    /// Callers wait, and the server does not even answer a ping: another connection is opened as
    /// well.
    pub(super) suspect: bool,
    /// Requests that may not have arrived yet, with their lengths.
    unconfirmed: VecDeque<(u64, u64)>,
    unconfirmed_bytes: u64,
    pub(super) initial_credit: u64,
    pub(super) max_request_bytes: u64,
    /// Whether a request was ever answered, which proves that the connection works.
    pub(super) answered: bool,
}

impl Connection {
    pub(super) fn new(address: usize, dialled_ms: u64, dial_deadline_ms: u64) -> Connection {
        Connection {
            address,
            phase: ConnectionPhase::Dialing,
            dialled_ms,
            dial_deadline_ms,
            hello_sent_ms: 0,
            offers_token: false,
            generation: 0,
            is_to_member: false,
            has_subscribed: false,
            decoder: FrameDecoder::for_client(),
            requests: IdMap::default(),
            abandoned: 0,
            waiting: 0,
            shortest_timeout_ms: u64::MAX,
            next_request: 1,
            tail: Vec::new(),
            pieces: Vec::new(),
            last_received_ms: 0,
            silent_since_ms: 0,
            ping: None,
            suspect: false,
            unconfirmed: VecDeque::new(),
            unconfirmed_bytes: 0,
            initial_credit: limit::INITIAL_CREDIT_BYTES,
            max_request_bytes: limit::REQUEST_FRAME_BYTES,
            answered: false,
        }
    }

    pub(super) const fn is_dialing(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Dialing | ConnectionPhase::Greeting)
    }

    pub(super) fn has_room(&self) -> bool {
        (self.requests.len() as u64) < limit::INFLIGHT_REQUESTS
    }

    /// Whether too many cancelled requests were never answered.
    pub(super) const fn is_clogged(&self) -> bool {
        self.abandoned >= MAX_ABANDONED
    }

    pub(super) fn is_drained(&self) -> bool {
        self.phase == ConnectionPhase::Draining && self.requests.is_empty()
    }

    /// Writes a request, and returns its number. LIMIT_EXCEEDED if it is too long for the server.
    pub(super) fn send_request(
        &mut self,
        request: &Request,
        tags: &Tags,
        actor: Option<&Actor>,
        payload: &Bytes,
        timeout_ms: u32,
    ) -> Result<u64, Error> {
        let request_id = self.next_request;
        let header = FrameHeader {
            operation: request.operation().number(),
            flags: if actor.is_some() { flag::ACTOR } else { 0 },
            timeout_ms,
            // A payload of more than 4 GiB is refused below.
            payload_len: u32::try_from(payload.len()).unwrap_or(u32::MAX),
            ..empty_header(FrameKind::Request, request_id)
        };
        let start = self.tail.len();
        encode_frame(&header, &mut self.tail, |out| {
            actor.into_iter().for_each(|actor| actor.put(out));
            request.encode(out);
            out.extend_from_slice(tags.as_bytes());
        });
        let len = (self.tail.len() - start - FRAME_HEADER_BYTES + payload.len()) as u64;
        if len > self.max_request_bytes {
            self.tail.truncate(start);
            return Err(Error::limit("the request's length in bytes", len, self.max_request_bytes));
        }
        if payload.len() <= COPIED_PAYLOAD_BYTES {
            self.tail.extend_from_slice(payload);
        } else {
            self.pieces.push(Bytes::from(std::mem::take(&mut self.tail)));
            self.pieces.push(payload.clone());
        }
        self.unconfirmed.push_back((request_id, len));
        self.unconfirmed_bytes += len;
        self.next_request += 1;
        Ok(request_id)
    }

    pub(super) fn send_cancel(&mut self, request_id: u64) {
        encode_frame(&empty_header(FrameKind::Cancel, request_id), &mut self.tail, |_| {});
    }

    pub(super) fn send_credit(&mut self, request_id: u64, bytes: u64) {
        let header = empty_header(FrameKind::Credit, request_id);
        encode_frame(&header, &mut self.tail, |out| CreditBody { bytes }.encode(out));
    }

    /// Notes that something was received, which proves that the server is alive.
    pub(super) const fn note_received(&mut self, now_ms: u64) {
        self.last_received_ms = now_ms;
        self.silent_since_ms = now_ms;
        self.ping = None;
    }

    /// Whether the server is known to have received every request.
    pub(super) const fn has_delivered_all(&self) -> bool {
        self.unconfirmed_bytes == 0
    }

    /// Notes that the server has received this request, and thus everything before it.
    pub(super) fn note_arrived(&mut self, request_id: u64) {
        while let Some((id, bytes)) = self.unconfirmed.front().copied()
            && id <= request_id
        {
            self.unconfirmed.pop_front();
            self.unconfirmed_bytes -= bytes;
        }
    }

    /// Adds a request whose response a call awaits for at most this time.
    pub(super) fn add_request(
        &mut self,
        request_id: u64,
        call: CallId,
        timeout_ms: u64,
        now_ms: u64,
    ) {
        if self.waiting == 0 {
            (self.silent_since_ms, self.shortest_timeout_ms) = (now_ms, timeout_ms);
        }
        self.waiting += 1;
        self.shortest_timeout_ms = self.shortest_timeout_ms.min(timeout_ms);
        self.requests.insert(request_id, InFlight::Awaited(call));
    }

    /// Whether silence is a reason to look for another connection: callers wait, or subscribers
    /// could get their events from another member.
    pub(super) fn is_watched(&self) -> bool {
        let is_streaming = self.requests.len() > self.waiting + self.abandoned;
        self.waiting > 0 || (self.is_to_member && self.has_subscribed && is_streaming)
    }

    /// How long the server may be silent before it is pinged, while the connection is watched.
    pub(super) fn max_silence_ms(&self) -> u64 {
        let (least_ms, most_ms) = MAX_SILENCE_MS;
        if self.waiting == 0 {
            return most_ms;
        }
        let most_ms = if self.is_to_member { MAX_MEMBER_SILENCE_MS } else { most_ms };
        (self.shortest_timeout_ms / 10).clamp(least_ms, most_ms)
    }

    /// Pings the server. The response also proves that the last request has arrived.
    pub(super) fn send_ping(&mut self, now_ms: u64) {
        let upload_ms = self.unconfirmed_bytes * 1000 / SLOWEST_BYTES_PER_SECOND;
        self.ping = Some(Ping { sent_ms: now_ms, arrived_ms: now_ms.saturating_add(upload_ms) });
        self.write_ping(0, self.next_request - 1, &[]);
    }

    /// Writes a ping, or the response to one.
    pub(super) fn write_ping(&mut self, flags: u8, request_id: u64, body: &[u8]) {
        let header = FrameHeader { flags, ..empty_header(FrameKind::Ping, request_id) };
        encode_frame(&header, &mut self.tail, |out| out.extend_from_slice(body));
    }

    /// Takes all data to write.
    pub(super) fn take_output(&mut self) -> Vec<Bytes> {
        let mut pieces = std::mem::take(&mut self.pieces);
        if !self.tail.is_empty() {
            pieces.push(Bytes::from(std::mem::take(&mut self.tail)));
        }
        pieces
    }

    /// Removes a request whose response is complete.
    pub(super) fn response_ended(&mut self, request_id: u64) {
        match self.requests.remove(&request_id) {
            Some(InFlight::Awaited(_)) => self.waiting -= 1,
            Some(InFlight::Abandoned) => self.abandoned -= 1,
            Some(InFlight::Streaming(_)) | None => {}
        }
    }

    /// Notes that a streaming response has begun.
    pub(super) fn note_streaming(&mut self, request_id: u64) {
        if let Some(request) = self.requests.get_mut(&request_id)
            && let InFlight::Awaited(call) = *request
        {
            *request = InFlight::Streaming(call);
            self.waiting -= 1;
        }
    }

    /// Cancels a request: the server is asked to stop, and the response is ignored.
    pub(super) fn abandon(&mut self, request_id: u64) {
        if let Some(request @ (InFlight::Awaited(_) | InFlight::Streaming(_))) =
            self.requests.get_mut(&request_id)
        {
            self.waiting -= usize::from(matches!(request, InFlight::Awaited(_)));
            *request = InFlight::Abandoned;
            self.abandoned += 1;
            self.send_cancel(request_id);
        }
    }
}

fn empty_header(kind: FrameKind, request_id: u64) -> FrameHeader {
    FrameHeader {
        kind,
        flags: 0,
        operation: 0,
        request_id,
        body_len: 0,
        payload_len: 0,
        timeout_ms: 0,
    }
}
