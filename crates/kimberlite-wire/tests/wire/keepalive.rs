//! When a session takes a connection for dead.

use bytes::Bytes;
use kimberlite_wire::frame::{FrameHeader, encode_frame, flag};
use kimberlite_wire::session::{Action, Call, CallKind, ConnectionId, Session, SessionConfig};
use kimberlite_wire::{
    AppendRequest, ClientOptions, FrameKind, HelloResponse, Operation, PROTOCOL_VERSION, Request,
    Tagged,
};

const KEEPALIVE_MS: u64 = 1000;

/// A session at time 0 with one open connection.
fn connected() -> (Session, ConnectionId) {
    let options =
        ClientOptions { keepalive_ms: KEEPALIVE_MS, pool_connections: 1, ..Default::default() };
    let config = SessionConfig {
        addresses: vec!["server:5432".into()],
        tenant_id: 1,
        auth_token: String::new(),
        client_version: "0.1.0".into(),
        options,
        seed: 1,
    };
    let mut session = Session::new(config, 0);
    session.connect(1_000_000, 0);
    let Some(Action::Dial { connection, .. }) = session.poll_action().map(|it| it.body) else {
        panic!("no dial")
    };
    session.connected(connection, 0);
    let welcome = HelloResponse {
        protocol_version: PROTOCOL_VERSION,
        server_version: String::new(),
        log_id: [1; 16],
        principal: String::new(),
        role: 1,
        leader: String::new(),
        members: Vec::new(),
        max_request_bytes: 0,
        initial_credit_bytes: 1 << 20,
        position: 0,
    };
    let header = FrameHeader {
        kind: FrameKind::Response,
        flags: flag::END,
        operation: Operation::Hello.number(),
        request_id: 1,
        body_len: 0,
        payload_len: 0,
        timeout_ms: 0,
    };
    let mut bytes = Vec::new();
    encode_frame(&header, &mut bytes, |out| welcome.encode(out));
    session.received(connection, &bytes, 0);
    while session.poll_action().is_some() {}
    (session, connection)
}

/// When it drops a connection that stays silent after an append of this many bytes.
fn dropped_after_ms(payload_bytes: usize) -> u64 {
    let (mut session, connection) = connected();
    let request = AppendRequest {
        stream_id: 1,
        expected_offset: u64::MAX,
        producer_id: 1,
        sequence: 1,
        acked_below: 0,
        count: 1,
        payload_crc: 0,
    };
    let call = Call {
        request: Request::Append(request),
        payload: Bytes::from(vec![0; payload_bytes]),
        deadline_ms: 10_000_000,
        kind: CallKind::Collect,
    };
    session.call(call, 0);
    let mut now_ms = 0;
    loop {
        while let Some(Tagged { body: action, .. }) = session.poll_action() {
            if action == (Action::Drop { connection }) {
                return now_ms;
            }
        }
        now_ms = session.next_wake_ms().expect("it watches the connection");
        session.tick(now_ms);
    }
}

/// A ping that waits behind a large append has as long as a slow network needs for that; without
/// one a silent connection is given up after a ping's time.
#[test]
fn slow_uploads_are_not_cut() {
    let (little_ms, much_ms) = (dropped_after_ms(100), dropped_after_ms(8 << 20));
    assert!((2 * KEEPALIVE_MS..2 * KEEPALIVE_MS + 10).contains(&little_ms), "{little_ms}");
    assert!((128_000..140_000).contains(&much_ms), "{much_ms}");
}
