//! The requests that a session sends for calls by stream name.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::frame::{FrameDecoder, FrameHeader, encode_frame, flag};
use kimberlite_wire::session::{
    Action, Call, CallId, CallKind, ConnectionId, NamedStream, Session, SessionConfig,
};
use kimberlite_wire::*;

/// A session whose server responds when the test says so.
struct Script {
    session: Session,
    /// The requests without a response, except for Hello.
    requests: Vec<(ConnectionId, FrameHeader, Request)>,
    errors: Vec<Error>,
}

fn info(name: &str, stream_id: u64) -> StreamInfo {
    let data_class = DataClass::NonPhi.number();
    StreamInfo { name: name.into(), stream_id, data_class, ..Default::default() }
}

impl Script {
    fn new(pool_connections: u64) -> Script {
        let config = SessionConfig {
            addresses: vec!["server:5432".into()],
            tenant_id: 1,
            auth_token: String::new(),
            client_version: String::new(),
            options: ClientOptions { pool_connections, ..Default::default() },
            seed: 1,
        };
        Script { session: Session::new(config, 0), requests: Vec::new(), errors: Vec::new() }
    }

    fn run(&mut self) {
        while let Some(Tagged { body: action, .. }) = self.session.poll_action() {
            match action {
                Action::Dial { connection, .. } => self.session.connected(connection, 0),
                Action::Send { connection, pieces } => self.receive(connection, &pieces.concat()),
                Action::Done { result, .. } => self.errors.extend(result.err()),
                _ => {}
            }
        }
    }

    fn receive(&mut self, connection: ConnectionId, bytes: &[u8]) {
        let mut decoder = FrameDecoder::for_client();
        decoder.push(bytes);
        while let Some(frame) = decoder.next().unwrap() {
            if frame.header.kind != FrameKind::Request {
                continue;
            }
            let operation = Operation::from_number(frame.header.operation).unwrap();
            let request = Request::decode(operation, &frame.body).unwrap();
            self.requests.push((connection, frame.header, request));
            if operation == Operation::Hello {
                let hello = HelloResponse {
                    protocol_version: kimberlite_wire::PROTOCOL_VERSION,
                    ..Default::default()
                };
                self.respond(self.requests.len() - 1, Response::Hello(hello));
            }
        }
    }

    fn respond(&mut self, index: usize, body: Response) {
        self.send_frame(index, flag::END, |out| body.encode(out));
    }

    fn not_found(&mut self, index: usize) {
        let body = ErrorBody { code: ErrorCode::StreamNotFound.number(), ..Default::default() };
        self.send_frame(index, flag::ERROR, |out| body.encode(out));
    }

    fn send_frame(&mut self, index: usize, flags: u8, body: impl FnOnce(&mut Vec<u8>)) {
        let (connection, request, _) = self.requests.remove(index);
        let header = FrameHeader { kind: FrameKind::Response, flags, timeout_ms: 0, ..request };
        let mut bytes = Vec::new();
        encode_frame(&header, &mut bytes, body);
        self.session.received(connection, &bytes, 0);
        self.run();
    }

    fn found(&mut self, index: usize, name: &str, stream_id: u64) {
        let body = StreamInfoResponse { stream: info(name, stream_id), position: 0 };
        self.respond(index, Response::StreamInfo(body));
    }

    fn call(&mut self, name: Option<&str>, request: Request) -> CallId {
        self.call_with(name.map(NamedStream::new), request)
    }

    fn call_with(&mut self, names: Option<NamedStream>, request: Request) -> CallId {
        let call =
            Call { request, payload: Bytes::new(), deadline_ms: 1000, kind: CallKind::Collect };
        let id = self.session.call_named(None, names.map(Arc::new), call, 0);
        self.run();
        id
    }

    fn transact(&mut self, streams: &[&str], sequence: u64) {
        let mut names = None;
        for (index, name) in streams.iter().enumerate() {
            NamedStream::add_part(&mut names, index, name);
        }
        let appends = vec![StreamAppend::default(); streams.len()];
        let request = TransactRequest { appends, producer_id: 1, sequence, ..Default::default() };
        self.call_with(names, Request::Transact(request));
    }

    fn read(&mut self, name: &str) {
        self.call(Some(name), Request::Read(Default::default()));
    }

    fn append(&mut self, name: Option<&str>, stream_id: u64, sequence: u64) -> CallId {
        let request = AppendRequest { stream_id, producer_id: 1, sequence, ..Default::default() };
        self.call(name, Request::Append(request))
    }

    fn create_and_append(&mut self, name: &str, class: DataClass, sequence: u64) {
        let mut stream = NamedStream::new(name);
        stream.create = Some(class);
        let request =
            Request::Append(AppendRequest { producer_id: 1, sequence, ..Default::default() });
        let call =
            Call { request, payload: Bytes::new(), deadline_ms: 1000, kind: CallKind::Collect };
        self.session.call_named(None, Some(Arc::new(stream)), call, 0);
        self.run();
    }

    fn list(&mut self, streams: Vec<StreamInfo>) {
        self.call(None, Request::ListStreams(Default::default()));
        self.respond(
            0,
            Response::ListStreams(ListStreamsResponse { streams, ..Default::default() }),
        );
    }

    fn sent(&self) -> Vec<String> {
        let describe = |(_, _, request): &(_, _, Request)| match request {
            Request::StreamInfo(lookup) => format!("find {}", lookup.name),
            Request::Read(read) => format!("read {}", read.stream_id),
            Request::Append(append) => format!("#{} to {}", append.sequence, append.stream_id),
            Request::Transact(write) => {
                let ids = Vec::from_iter(write.appends.iter().map(|append| append.stream_id));
                format!("#{} to {ids:?}", write.sequence)
            }
            other => other.operation().name().into(),
        };
        self.requests.iter().map(describe).collect()
    }
}

/// Creating, listing and describing a stream each save the lookup. A description is never cached.
#[test]
fn responses_fill_the_cache() {
    let mut script = Script::new(1);
    let create = CreateStreamRequest { name: "a".into(), ..Default::default() };
    script.call(None, Request::CreateStream(create));
    script.respond(
        0,
        Response::CreateStream(CreateStreamResponse { stream_id: 1, ..Default::default() }),
    );
    script.list(vec![info("b", 2)]);
    for _ in 0..2 {
        script.call(None, NamedStream::new("c").lookup().unwrap());
        script.found(0, "c", 3);
    }
    ["a", "b", "c", "d"].into_iter().for_each(|name| script.read(name));
    assert_eq!(script.sent(), ["read 1", "read 2", "read 3", "find d"]);
    // Neither a missing name nor a stream that has disappeared stays in the cache.
    script.not_found(3);
    script.not_found(2);
    assert_eq!(script.sent()[2..], ["find c"]);
    script.not_found(2);
    assert_eq!(script.errors.len(), 2);
    ["c", "d"].into_iter().for_each(|name| script.read(name));
    assert_eq!(script.sent()[2..], ["find c", "find d"]);
}

/// A name in another case is looked up, and fails even if a server of 0.1.1 returns the stream.
#[test]
fn another_case_is_not_cached() {
    let mut script = Script::new(1);
    script.list(vec![info("a", 1)]);
    script.read("A");
    assert_eq!(script.sent(), ["find A"]);
    script.found(0, "a", 1);
    assert!(script.sent().is_empty());
    assert_eq!(script.errors.len(), 1);
}

/// Appends share one creation and keep their order. Only another data class asks the server again.
#[test]
fn appends_wait_for_a_creation() {
    let mut script = Script::new(1);
    script.create_and_append("a", DataClass::Phi, 1);
    script.append(Some("a"), 0, 2);
    script.create_and_append("a", DataClass::Phi, 3);
    assert_eq!(script.sent(), ["create_stream"]);
    let created = CreateStreamResponse { stream_id: 7, ..Default::default() };
    script.respond(0, Response::CreateStream(created));
    script.create_and_append("a", DataClass::Phi, 4);
    script.create_and_append("a", DataClass::NonPhi, 5);
    assert_eq!(script.sent(), ["#1 to 7", "#2 to 7", "#3 to 7", "#4 to 7", "create_stream"]);
}

/// If a creation fails, the next append sends its own lookup.
#[test]
fn a_failed_creation_affects_only_its_append() {
    let mut script = Script::new(1);
    script.create_and_append("a", DataClass::Phi, 1);
    script.append(Some("a"), 0, 2);
    script.append(Some("a"), 0, 3);
    script.not_found(0);
    assert_eq!(script.sent(), ["find a", "find a"]);
    (0..2).for_each(|_| script.found(0, "a", 7));
    assert_eq!(script.sent(), ["#2 to 7", "#3 to 7"]);
    assert_eq!(script.errors.len(), 1);
}

/// 100,000 names fit, and a larger number evicts some.
#[test] // slow
fn the_cache_is_bounded() {
    let mut script = Script::new(1);
    for (thousands, evicts) in [(0..100, false), (100..140, true)] {
        for first in thousands.map(|thousand| thousand * 1000 + 1) {
            script.list((first..first + 1000).map(|id| info(&id.to_string(), id)).collect());
        }
        let misses = (1..100_000).step_by(100).any(|id| {
            script.read(&id.to_string());
            let is_miss = script.sent()[0].starts_with("find");
            if !is_miss {
                script.respond(0, Response::Read(Default::default()));
            }
            is_miss
        });
        assert_eq!(misses, evicts);
    }
}

/// No append overtakes one whose name is being resolved, until that one ends.
#[test]
fn appends_keep_their_order() {
    let mut script = Script::new(1);
    script.append(Some("a"), 0, 1);
    script.append(None, 7, 2);
    script.append(Some("a"), 0, 3);
    let cancelled = script.append(Some("b"), 0, 4);
    script.append(None, 7, 5);
    script.found(1, "a", 7);
    assert_eq!(script.sent(), ["find a", "find b"]);
    script.found(0, "a", 7);
    assert_eq!(script.sent()[1..], ["#1 to 7", "#2 to 7", "#3 to 7"]);
    script.session.cancel(cancelled, 0);
    script.run();
    assert_eq!(script.sent()[4..], ["#5 to 7"]);
    assert_eq!(script.session.pending_calls(), 4);
}

/// A transaction waits for all of its names, and a later one does not overtake it.
#[test]
fn transactions_keep_their_order() {
    let mut script = Script::new(1);
    script.list(vec![info("b", 2)]);
    script.transact(&["a", "b", "c"], 1);
    script.transact(&["b"], 2);
    assert_eq!(script.sent(), ["find a"]);
    script.found(0, "a", 1);
    assert_eq!(script.sent(), ["find c"]);
    script.found(0, "c", 3);
    assert_eq!(script.sent(), ["#1 to [1, 2, 3]", "#2 to [2]"]);
}

/// A request that is resent after a reconnection needs its name to still have the same id.
#[test]
fn a_guard_stops_a_request_for_a_reassigned_id() {
    for (stream_id, resent) in [(1, vec!["verify"]), (2, vec![])] {
        let mut script = Script::new(1);
        let lookup = NamedStream::new("a").lookup().unwrap();
        script.call_with(Some(NamedStream::guard("a", 0)), lookup);
        script.found(0, "a", 1);
        let verify = Request::Verify(VerifyRequest { stream_id: 1 });
        script.call_with(Some(NamedStream::guard("a", 1)), verify);
        let (connection, ..) = script.requests.remove(0);
        script.session.disconnected(connection, Error::new(ErrorCode::ConnectionFailed, "lost"), 0);
        script.session.tick(500);
        script.run();
        assert_eq!(script.sent(), ["find a"]);
        script.found(0, "a", stream_id);
        assert_eq!(script.sent(), resent);
        assert_eq!(script.errors.len(), 1 - resent.len());
    }
}

/// A call ends at its deadline, during the lookup or after it, and leaves nothing behind.
#[test]
fn one_deadline_covers_both_steps() {
    let mut script = Script::new(1);
    ["a", "b"].into_iter().for_each(|name| script.read(name));
    script.found(0, "a", 1);
    script.session.tick(1000);
    script.run();
    assert_eq!(Vec::from_iter(script.errors.iter().map(|e| e.code)), [ErrorCode::Timeout; 2]);
    assert_eq!(script.session.pending_calls(), 0);
}

/// An additional connection may lead to a restarted server. The cache is used again once the first
/// connection has responded to a later request.
#[test]
fn a_new_connection_suspends_the_cache() {
    let mut script = Script::new(2);
    script.list(vec![info("a", 1), info("b", 2)]);
    (0..9).for_each(|_| script.read("a"));
    (0..9).for_each(|_| script.respond(0, Response::Read(Default::default())));
    (0..2).for_each(|_| script.read("a"));
    script.found(1, "a", 1);
    script.read("b");
    assert_eq!(script.sent(), ["find a", "read 1", "find b"]);
    script.found(0, "a", 1);
    script.read("b");
    assert_eq!(script.sent()[2..], ["read 1", "read 2"]);
}

/// A lone caller stays on one connection. Concurrent appends still spread, and a stream's next append
/// follows a cancelled one.
#[test]
fn lone_appends_share_the_connection_of_reads() {
    let mut script = Script::new(2);
    for _ in 0..9 {
        script.call(None, Request::Read(Default::default()));
    }
    let first = script.requests[0].0;
    (0..9).for_each(|_| script.respond(0, Response::Read(Default::default())));
    for stream_id in 1..5 {
        script.append(None, stream_id, stream_id);
        assert_eq!(script.requests[0].0, first);
        script.respond(0, Response::Append(Default::default()));
    }
    let cancelled = script.append(None, 7, 5);
    script.session.cancel(cancelled, 0);
    script.append(None, 8, 6);
    script.append(None, 7, 7);
    assert_eq!(
        Vec::from_iter(script.requests.iter().map(|sent| sent.0 == first)),
        [true, false, true]
    );
}

/// A command sends its names without a lookup. A server of 0.1.1 rejects it with a clear error.
#[test]
fn commands_need_a_new_server() {
    let parts = vec![CommandPart { stream: "accounts".into(), ..Default::default() }];
    let load = LoadHistoriesRequest { parts: parts.clone(), ..Default::default() };
    let commit = CommitCommandRequest { parts, producer_id: 1, sequence: 1, ..Default::default() };
    for request in [Request::LoadHistories(load), Request::CommitCommand(commit)] {
        let mut script = Script::new(1);
        let number = request.operation().number();
        script.call(None, request);
        assert_eq!(Vec::from_iter(script.requests.iter().map(|it| it.1.operation)), [number]);
        let rejection = Error::protocol(format!("this server does not support operation {number}"));
        script.send_frame(0, flag::ERROR, |out| rejection.encode(out));
        let [error] = &script.errors[..] else { panic!("not exactly one error") };
        assert_eq!(error.code, ErrorCode::VersionMismatch);
        assert!(error.detail.contains("upgrade the server first"), "{error}");
    }
}
