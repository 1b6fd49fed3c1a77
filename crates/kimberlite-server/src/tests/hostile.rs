//! Clients that violate the protocol, on purpose or not.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use kimberlite_testbed::{test_size, wait_until};
use kimberlite_wire::frame::{FRAME_HEADER_BYTES, encode_frame_head, flag};
use kimberlite_wire::{ErrorCode, FrameKind, GoawayBody, Operation, limit};

use super::common::{RawClient, assert_error, error_of, hello, read, request_bytes};
use super::{Stub, TOKEN, small, stream};

/// The header of a request frame with these lengths, without the rest.
fn header_only(body_len: u32, payload_len: u32) -> Vec<u8> {
    let mut bytes = request_bytes(9, &small(1), &[], 0);
    bytes.truncate(FRAME_HEADER_BYTES);
    bytes[16..20].copy_from_slice(&body_len.to_le_bytes());
    bytes[20..24].copy_from_slice(&payload_len.to_le_bytes());
    bytes
}

/// Bytes that are not a frame get a PROTOCOL error and a close, however many there are.
#[test]
fn garbage_is_refused() {
    let (server, _) = Stub::server(|_| {});
    for garbage in [&b"HELP\r\n"[..], b"\0", b"KMB\x02 of another framing", &[0xff; 100_000]] {
        let mut raw = RawClient::connect(server.local_addr());
        raw.send_bytes(garbage);
        let error = raw.last_error();
        assert_eq!(error.code, ErrorCode::Protocol, "{error}");
    }
    for seed in 0..50_u32 {
        let mut raw = RawClient::connect(server.local_addr());
        let mut bytes = request_bytes(1, &hello(1, TOKEN), &[], 0);
        let at = (seed as usize * 7) % bytes.len();
        bytes[at] ^= 1 << (seed % 8);
        // The server may answer and close before all is sent.
        let _ = raw.stream.write_all(&bytes);
        let _ = raw.stream.shutdown(std::net::Shutdown::Write);
        while raw.receive().is_some() {}
    }
    RawClient::open(server.local_addr(), 1, TOKEN).call(&small(1)).unwrap();
}

/// Frames are limited to 64 KiB before the hello and to 17 MiB after it. The error names the limit,
/// is sent before the rest arrives, and belongs to the request if there is one.
#[test]
fn oversized_frames_are_refused() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::connect(server.local_addr());
    raw.send_bytes(&header_only(65_537, 0));
    let error = raw.last_error();
    assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 65_536));
    for (body_len, payload_len) in [(u32::MAX, u32::MAX), (0, 17_825_793), (17_825_793, 0)] {
        let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
        let waiting = raw.send(&read(stream::SILENT, 0, 1), &[]);
        raw.send_bytes(&header_only(body_len, payload_len));
        assert_error(raw.answer(waiting), ErrorCode::Closed, "closing");
        let frame = raw.receive().unwrap();
        assert_eq!(frame.header.request_id, 9);
        let error = error_of(&frame);
        assert_eq!((error.code, error.value), (ErrorCode::LimitExceeded, 17_825_792));
        assert!(raw.receive().is_none());
    }
}

/// A frame with a wrong checksum ends the connection with a PROTOCOL error.
#[test]
fn bad_checksums_are_refused() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut bytes = request_bytes(5, &small(1), &[], 0);
    *bytes.last_mut().unwrap() ^= 1;
    raw.send_bytes(&bytes);
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "checksum");
}

/// A client that disconnects within a frame leaves nothing behind.
#[test]
fn truncated_frames_end_quietly() {
    let (server, stub) = Stub::server(|_| {});
    let bytes = request_bytes(5, &small(1), &[], 0);
    for cut in [1, 4, 31, 32, bytes.len() - 1] {
        let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
        raw.send_bytes(&bytes[..cut]);
        raw.stream.shutdown(std::net::Shutdown::Write).unwrap();
        assert!(raw.receive().is_none());
    }
    assert_eq!(stub.started(), 0);
}

/// An unknown operation, an invalid body, an unexpected payload and a second hello only fail their
/// request; the connection survives.
#[test]
fn invalid_requests_get_error_frames() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let invalid = |id: u64, operation: u16, body: &[u8], payload: &[u8]| {
        let mut out = Vec::new();
        let payload_len = payload.len() as u32;
        encode_frame_head(FrameKind::Request, 0, operation, id, 0, body, payload_len, &mut out);
        out.extend_from_slice(payload);
        out
    };
    let query = Operation::Query.number();
    let oversized_list = [&3_u64.to_le_bytes()[..], b"abc", &u64::MAX.to_le_bytes()].concat();
    let cases = [
        (invalid(100, 999, b"body", b"payload"), "operation 999"),
        (invalid(101, Operation::Read.number(), b"abc", b""), "is truncated"),
        (invalid(102, query, &u64::MAX.to_le_bytes(), b""), "is truncated"),
        (invalid(103, query, &oversized_list, b""), "more than 65536"),
        (invalid(104, Operation::Verify.number(), &[0; 8], b"x"), "no payload"),
    ];
    for (number, (bytes, words)) in cases.iter().enumerate() {
        raw.send_bytes(bytes);
        assert_error(raw.answer(100 + number as u64), ErrorCode::Protocol, words);
    }
    assert_error(raw.call(&hello(1, TOKEN)), ErrorCode::Protocol, "once");
    assert_eq!(stub.started(), 0);
    raw.call(&small(1)).unwrap();
}

/// A duplicate request id, the id 0, a response and an oversized ping end the connection: its
/// frames could no longer be told apart.
#[test]
fn ambiguous_frames_end_the_connection() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let id = raw.send(&read(stream::SILENT, 0, 1), &[]);
    raw.send_bytes(&request_bytes(id, &small(1), &[], 0));
    assert_error(raw.answer(id), ErrorCode::Closed, "closing");
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "still in flight");

    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    raw.send_bytes(&request_bytes(0, &small(1), &[], 0));
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "start at 1");

    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    raw.send_frame(FrameKind::Response, 3, &[]);
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "response");

    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    raw.send_frame(FrameKind::Ping, 3, &[0; 5_000]);
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::LimitExceeded, "ping");
}

/// An id may be reused once its response has ended.
#[test]
fn ids_may_be_reused() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    for _ in 0..3 {
        raw.send_bytes(&request_bytes(500, &small(1), &[], 0));
        raw.answer(500).unwrap();
    }
}

/// The first frame must be a hello; anything else is not processed.
#[test]
fn hello_comes_first() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::connect(server.local_addr());
    raw.send(&small(1), &[]);
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "hello");
    let mut raw = RawClient::connect(server.local_addr());
    raw.send_frame(FrameKind::Ping, 1, &[]);
    assert_error(Err::<(), _>(raw.last_error()), ErrorCode::Protocol, "hello");
    assert_eq!(stub.started(), 0);
}

/// A client may send requests without waiting for the response to its hello.
#[test]
fn requests_may_follow_the_hello_at_once() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::connect(server.local_addr());
    let mut bytes = request_bytes(1, &hello(1, TOKEN), &[], 0);
    bytes.extend(request_bytes(2, &small(1), &[], 0));
    raw.send_bytes(&bytes);
    raw.answer(1).unwrap();
    raw.answer(2).unwrap();
}

/// A client that sends its hello byte by byte, or sends nothing, is disconnected after the timeout.
#[test]
fn slow_handshakes_time_out() {
    let (server, _) = Stub::server(|config| config.limits.handshake_timeout_ms = 200);
    let start = Instant::now();
    let mut silent = RawClient::connect(server.local_addr());
    let mut slow = RawClient::connect(server.local_addr());
    let bytes = request_bytes(1, &hello(1, TOKEN), &[], 0);
    for byte in &bytes {
        if slow.stream.write_all(&[*byte]).is_err() {
            break;
        }
        // The whole hello would take longer than any stall of the server.
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(silent.receive().is_none() && slow.receive().is_none());
    assert!(start.elapsed() >= Duration::from_millis(200));
}

/// A TLS client of a server without TLS gets an alert.
#[test]
fn tls_without_tls_gets_an_alert() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::connect(server.local_addr());
    raw.send_bytes(&[0x16, 0x03, 0x01, 0x00, 0x05, 0, 0, 0, 0, 0]);
    let mut bytes = Vec::new();
    raw.stream.read_to_end(&mut bytes).unwrap();
    assert_eq!(bytes, [0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x0a]);
}

/// An idle connection is closed with a reason; pings and unanswered requests keep it open.
#[test]
fn idle_connections_are_closed() {
    let (server, _) = Stub::server(|config| config.limits.idle_timeout_ms = 3_000);
    let mut idle = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut pinging = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut waiting = RawClient::open(server.local_addr(), 1, TOKEN);
    waiting.send(&read(stream::SILENT, 0, 1), &[]);
    let mut subscribed = RawClient::open(server.local_addr(), 1, TOKEN);
    let id = subscribed.send(&super::subscribe(0), &[]);
    assert_eq!(subscribed.receive_for(id).payload.len(), 1_000);
    for _ in 0..18 {
        std::thread::sleep(Duration::from_millis(200));
        pinging.send_frame(FrameKind::Ping, 1, &[]);
        pinging.receive().unwrap();
    }
    for raw in [&mut idle, &mut subscribed] {
        let frame = raw.receive().unwrap();
        assert_eq!(frame.header.kind, FrameKind::Goaway);
        let reason = GoawayBody::decode(&frame.body).unwrap().reason;
        assert!(reason.contains("limits.idle_timeout_ms"), "{reason}");
        assert!(raw.receive().is_none());
    }
    waiting.send(&small(1), &[]);
    assert!(waiting.receive().is_some());
}

/// A reply to a ping gets no reply itself: otherwise two sides could reply to each other forever.
#[test]
fn ping_replies_get_no_reply() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    raw.send_frame(FrameKind::Ping, 1, &[]);
    let answer = raw.receive().unwrap();
    assert!(answer.header.has(flag::END), "{answer:?}");
    let mut reply = Vec::new();
    encode_frame_head(FrameKind::Ping, flag::END, 0, 1, 0, &[], 0, &mut reply);
    raw.send_bytes(&reply);
    raw.send_frame(FrameKind::Ping, 2, &[]);
    assert_eq!(raw.receive().unwrap().header.request_id, 2);
}

/// The server stops reading from a client that sends requests but reads no responses, so that it
/// holds a bounded amount. Once the client reads, it gets everything.
#[test] // slow
fn clients_that_do_not_read_are_throttled() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    // Each response has about 330 KB, far more in total than the buffers hold.
    let (count, elements) = (test_size(100, 600), 4_096);
    let mut writer = raw.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || {
        for id in 0..count {
            let bytes = request_bytes(10 + id, &super::long_list(elements), &[], 0);
            writer.write_all(&bytes).unwrap();
        }
    });
    let mut last = usize::MAX;
    wait_until("the server stops reading", || {
        std::thread::sleep(Duration::from_millis(100));
        std::mem::replace(&mut last, stub.started()) == stub.started() && last > 0
    });
    // Socket buffers hold some megabytes, the outbound buffer one megabyte and one response.
    assert!(stub.started() < 60, "{} responses were created", stub.started());
    for id in 0..count {
        raw.answer(10 + id).unwrap();
    }
    sending.join().unwrap();
    assert!(limit::LIST_STREAMS >= u64::from(elements));
}
