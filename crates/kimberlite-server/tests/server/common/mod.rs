//! A minimal client for tests that sends and receives frames.
#![allow(dead_code)]

pub mod tls;

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kimberlite_testbed::TIMEOUT;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::frame::{Frame, FrameDecoder, encode_frame_head, flag};
use kimberlite_wire::{
    AppendRequest, AppendResponse, CreateStreamRequest, CreditBody, DataClass, Error, ErrorCode,
    EventBatch, FrameKind, HelloRequest, HelloResponse, Operation, ReadRequest, Request, Response,
};

/// The expected offset of an append that accepts any.
pub const ANY: u64 = u64::MAX;

/// A byte stream that a test drives.
pub trait Stream: Read + Write {
    /// Sets the timeout of reads.
    fn set_timeout(&self, timeout: Duration);
}

impl Stream for TcpStream {
    fn set_timeout(&self, timeout: Duration) {
        self.set_read_timeout(Some(timeout)).unwrap();
    }
}

/// A connection that exchanges frames.
pub struct RawClient<S> {
    pub stream: S,
    decoder: FrameDecoder,
    stash: VecDeque<Frame>,
    next_id: u64,
}

/// A response: its body and its complete payload.
pub type CallResult = Result<(Response, Bytes), Error>;

impl RawClient<TcpStream> {
    /// Connects without sending anything.
    pub fn connect(address: SocketAddr) -> RawClient<TcpStream> {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        RawClient::over(stream)
    }

    /// Connects and authenticates.
    pub fn open(address: SocketAddr, tenant_id: u64, token: &str) -> RawClient<TcpStream> {
        let mut raw = RawClient::connect(address);
        raw.hello(tenant_id, token).unwrap();
        raw
    }
}

/// A hello as an SDK sends it.
pub fn hello(tenant_id: u64, token: &str) -> Request {
    Request::Hello(HelloRequest {
        protocol_version: kimberlite_wire::PROTOCOL_VERSION,
        tenant_id,
        auth_token: token.to_string(),
        client_name: "raw".to_string(),
        client_version: "1".to_string(),
    })
}

/// The bytes of a request frame.
pub fn request_bytes(id: u64, request: &Request, payload: &[u8], timeout_ms: u32) -> Vec<u8> {
    let mut body = Vec::new();
    request.encode(&mut body);
    let mut out = Vec::new();
    let (kind, operation) = (FrameKind::Request, request.operation().number());
    encode_frame_head(kind, 0, operation, id, timeout_ms, &body, payload.len() as u32, &mut out);
    out.extend_from_slice(payload);
    out
}

/// The bytes of a frame that is not a request and has no payload.
fn frame_bytes(kind: FrameKind, id: u64, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_frame_head(kind, 0, 0, id, 0, body, 0, &mut out);
    out
}

/// The bytes of a frame that grants credit.
pub fn credit_bytes(id: u64, bytes: u64) -> Vec<u8> {
    let mut body = Vec::new();
    CreditBody { bytes }.encode(&mut body);
    frame_bytes(FrameKind::Credit, id, &body)
}

/// An append of a batch.
pub fn append(stream_id: u64, expected_offset: u64, batch: &EventBatch) -> (Request, Bytes) {
    let request = Request::Append(AppendRequest {
        stream_id,
        expected_offset,
        producer_id: 0,
        sequence: 0,
        acked_below: 0,
        count: batch.count(),
        payload_crc: batch.crc(),
    });
    (request, batch.payload().clone())
}

/// A read of at most `max_events` events.
pub fn read(stream_id: u64, from_offset: u64, max_events: u64) -> Request {
    Request::Read(ReadRequest { stream_id, from_offset, max_events, ..ReadRequest::default() })
}

impl<S: Stream> RawClient<S> {
    /// Uses an established stream.
    pub fn over(stream: S) -> RawClient<S> {
        stream.set_timeout(TIMEOUT);
        let decoder = FrameDecoder::for_client();
        RawClient { stream, decoder, stash: VecDeque::new(), next_id: 1 }
    }

    /// Authenticates.
    pub fn hello(&mut self, tenant_id: u64, token: &str) -> Result<HelloResponse, Error> {
        match self.call(&hello(tenant_id, token))?.0 {
            Response::Hello(welcome) => Ok(welcome),
            other => panic!("{other:?}"),
        }
    }

    /// Sends bytes as they are.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
        self.stream.flush().unwrap();
    }

    /// Sends a request and returns its id.
    pub fn send(&mut self, request: &Request, payload: &[u8]) -> u64 {
        self.send_within(request, payload, 0)
    }

    /// Sends a request with a timeout and returns its id.
    pub fn send_within(&mut self, request: &Request, payload: &[u8], timeout_ms: u32) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.send_bytes(&request_bytes(id, request, payload, timeout_ms));
        id
    }

    /// Sends a frame that is not a request and has no payload.
    pub fn send_frame(&mut self, kind: FrameKind, id: u64, body: &[u8]) {
        self.send_bytes(&frame_bytes(kind, id, body));
    }

    /// Grants credit for payload bytes.
    pub fn credit(&mut self, id: u64, bytes: u64) {
        self.send_bytes(&credit_bytes(id, bytes));
    }

    /// The next frame, whatever it belongs to; `None` once the server has closed the connection.
    pub fn receive(&mut self) -> Option<Frame> {
        if let Some(frame) = self.stash.pop_front() {
            return Some(frame);
        }
        self.receive_new()
    }

    fn receive_new(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.decoder.next().unwrap() {
                return Some(frame);
            }
            let mut buffer = [0; 65_536];
            match self.stream.read(&mut buffer) {
                Ok(0) => return None,
                Ok(count) => self.decoder.push(&buffer[..count]),
                Err(e) if e.kind() == std::io::ErrorKind::ConnectionReset => return None,
                Err(e) => panic!("no frame arrived: {e}"),
            }
        }
    }

    /// The next frame of this request; frames of others are kept for later.
    pub fn receive_for(&mut self, id: u64) -> Frame {
        if let Some(at) = self.stash.iter().position(|frame| frame.header.request_id == id) {
            return self.stash.remove(at).unwrap();
        }
        loop {
            let frame = self.receive_new().expect("the server closed the connection");
            if frame.header.request_id == id {
                return frame;
            }
            self.stash.push_back(frame);
        }
    }

    /// Whether nothing arrives for this long.
    pub fn is_quiet(&mut self, wait: Duration) -> bool {
        if !self.stash.is_empty() {
            return false;
        }
        self.stream.set_timeout(wait);
        let mut buffer = [0; 65_536];
        let quiet = match self.stream.read(&mut buffer) {
            Ok(count) => {
                self.decoder.push(&buffer[..count]);
                false
            }
            Err(_) => true,
        };
        self.stream.set_timeout(TIMEOUT);
        quiet
    }

    /// The complete response to a request; credit is granted as needed.
    pub fn answer(&mut self, id: u64) -> CallResult {
        let mut body = None;
        let mut payload = BytesMut::new();
        loop {
            let frame = self.receive_for(id);
            if frame.header.has(flag::ERROR) {
                return Err(error_of(&frame));
            }
            if body.is_none() {
                let operation = Operation::from_number(frame.header.operation).unwrap();
                body = Some(Response::decode(operation, &frame.body).unwrap());
            }
            payload.extend_from_slice(&frame.payload);
            if frame.header.has(flag::END) {
                return Ok((body.unwrap(), payload.freeze()));
            }
            assert!(frame.header.has(flag::MORE), "neither END nor MORE: {frame:?}");
            if !frame.payload.is_empty() {
                self.credit(id, frame.payload.len() as u64);
            }
        }
    }

    /// Sends a request and waits for its response.
    pub fn call(&mut self, request: &Request) -> CallResult {
        let id = self.send(request, &[]);
        self.answer(id)
    }

    /// Creates a stream.
    pub fn create_stream(&mut self, name: &str) -> u64 {
        let name = name.to_string();
        let data_class = DataClass::NonPhi.number();
        let request = Request::CreateStream(CreateStreamRequest { name, data_class });
        match self.call(&request).unwrap().0 {
            Response::CreateStream(created) => created.stream_id,
            other => panic!("{other:?}"),
        }
    }

    /// Appends events and waits for the result.
    pub fn append(&mut self, stream_id: u64, events: &[&[u8]]) -> Result<AppendResponse, Error> {
        let (request, payload) = append(stream_id, ANY, &EventBatch::from_events(events)?);
        let id = self.send(&request, &payload);
        self.appended(id)
    }

    /// The response to an append.
    pub fn appended(&mut self, id: u64) -> Result<AppendResponse, Error> {
        match self.answer(id)?.0 {
            Response::Append(appended) => Ok(appended),
            other => panic!("{other:?}"),
        }
    }

    /// Every event of a stream from an offset on, with as many reads as necessary.
    pub fn read_all(&mut self, stream_id: u64, mut from_offset: u64) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        loop {
            let (_, payload) = self.call(&read(stream_id, from_offset, u64::MAX)).unwrap();
            let events = events_of(&payload, from_offset);
            if events.is_empty() {
                return all;
            }
            from_offset += events.len() as u64;
            all.extend(events);
        }
    }

    /// The error with which the server ends the connection; checks that it does end.
    pub fn last_error(&mut self) -> Error {
        let frame = self.receive().expect("the server closed the connection without an error");
        assert!(frame.header.has(flag::ERROR), "{frame:?}");
        assert!(self.receive().is_none(), "the connection is still open");
        error_of(&frame)
    }
}

/// The error in an error frame.
pub fn error_of(frame: &Frame) -> Error {
    assert!(frame.header.has(flag::ERROR | flag::END), "{frame:?}");
    Error::decode(&frame.body).unwrap()
}

/// The events in consecutive blocks, from an offset on.
pub fn events_of(blocks: &[u8], from_offset: u64) -> Vec<Vec<u8>> {
    let (mut rest, mut events, mut expected) = (blocks, Vec::new(), None);
    while !rest.is_empty() {
        let (block, consumed) = BlockView::parse(rest).unwrap().expect("a complete block");
        let first = block.header.first_offset;
        assert!(expected.is_none_or(|offset| offset == first), "offsets have a gap");
        block.verify_content().unwrap();
        let skipped = from_offset.saturating_sub(first) as usize;
        events.extend(block.events().skip(skipped).map(<[u8]>::to_vec));
        expected = Some(block.end_offset());
        rest = &rest[consumed..];
    }
    events
}

/// Asserts that the server closes or resets a connection, whatever it sends first.
#[track_caller]
pub fn assert_closes(mut stream: TcpStream, timeout: Duration) {
    stream.set_timeout(timeout);
    if let Err(error) = stream.read_to_end(&mut Vec::new()) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "{error}");
    }
}

/// Asserts that a call failed with this code and these words.
#[track_caller]
pub fn assert_error<T: std::fmt::Debug>(result: Result<T, Error>, code: ErrorCode, words: &str) {
    let error = result.expect_err("it must fail");
    assert_eq!(error.code, code, "{error}");
    assert!(error.detail.contains(words), "{:?} lacks {words:?}", error.detail);
}
