//! Pipelining, flow control, fairness, cancellation and deadlines.

use std::time::{Duration, Instant};

use kimberlite_testbed::wait_until;
use kimberlite_wire::frame::flag;
use kimberlite_wire::{ErrorCode, EventBatch, FrameKind, Response, limit};

use super::common::{ANY, RawClient, append, assert_error, error_of, read, request_bytes};
use super::{QUIET, Stub, TOKEN, pattern, small, stream, subscribe};

const CHUNK: usize = limit::RESPONSE_PAYLOAD_BYTES as usize;
const INITIAL: usize = limit::INITIAL_CREDIT_BYTES as usize;

/// A thousand requests sent before any response is read are all answered, each under its id.
#[test]
fn requests_are_pipelined() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let ids: Vec<u64> = (0..1_000).map(|number| raw.send(&small(number), &[])).collect();
    for (number, id) in ids.into_iter().enumerate().rev() {
        match raw.answer(id).unwrap().0 {
            Response::Verify(verified) => assert_eq!(verified.count, number as u64),
            other => panic!("{other:?}"),
        }
    }
}

/// Appends reach the engine in the order in which they were sent, however the bytes are split.
#[test]
fn appends_stay_in_order() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut bytes = Vec::new();
    for number in 1..=300 {
        let batch = EventBatch::from_events([vec![7; number * 13]]).unwrap();
        let (request, payload) = append(1, ANY, &batch);
        bytes.extend(request_bytes(1_000 + number as u64, &request, &payload, 0));
    }
    for part in bytes.chunks(4_093) {
        raw.send_bytes(part);
    }
    for number in 1..=300 {
        raw.appended(1_000 + number).unwrap();
    }
    let wanted: Vec<usize> = (1..=300).map(|number| 4 + number * 13).collect();
    assert_eq!(*stub.appended.lock().unwrap(), wanted);
}

/// If the disk hangs while a thread waits for it on behalf of one client, other clients are still
/// served.
#[test]
fn a_hanging_disk_blocks_only_its_writer() {
    let (server, stub) = Stub::server(|config| config.io_threads = 2);
    let mut writer = RawClient::open(server.local_addr(), 1, TOKEN);
    let (request, payload) = append(1, ANY, &EventBatch::from_events([b"one"]).unwrap());
    for _ in 0..20 {
        let id = writer.send(&request, &payload);
        writer.appended(id).unwrap();
    }
    let disk = stub.disk.lock().unwrap();
    let id = writer.send(&request, &payload);
    wait_until("the append waits for the disk", || stub.started() == 21);
    // New connections avoid a thread only after it has been blocked for a minimum time.
    std::thread::sleep(QUIET);
    let mut others = [0; 4].map(|_| RawClient::open(server.local_addr(), 1, TOKEN));
    for other in &mut others {
        other.call(&small(1)).unwrap();
    }
    drop(disk);
    writer.appended(id).unwrap();
}

/// A read that waits for the disk does not delay the other connections of its thread.
#[test]
fn a_cold_read_blocks_no_other_connection() {
    let (server, stub) = Stub::server(|config| config.io_threads = 1);
    let [mut other, mut readers @ ..] =
        [0; 4].map(|_| RawClient::open(server.local_addr(), 1, TOKEN));
    let disk = stub.disk.lock().unwrap();
    let ids = readers.each_mut().map(|reader| reader.send(&read(stream::COLD, 0, 1), &[]));
    wait_until("the reads wait for the disk together", || stub.started() == 3);
    other.call(&small(1)).unwrap();
    drop(disk);
    readers.iter_mut().zip(ids).for_each(|(reader, id)| _ = reader.answer(id).unwrap());
}

/// A connection whose thread has handed off the others still yields when its budget is spent.
#[test]
fn a_busy_connection_continues_after_a_cold_read() {
    let (server, stub) = Stub::server(|config| config.io_threads = 1);
    let [mut other, mut reader] = [0; 2].map(|_| RawClient::open(server.local_addr(), 1, TOKEN));
    let disk = stub.disk.lock().unwrap();
    let id = reader.send(&read(stream::COLD_AND_BUSY, 0, 1), &[]);
    wait_until("the read waits for the disk", || stub.started() == 1);
    other.call(&small(1)).unwrap();
    drop(disk);
    reader.answer(id).unwrap();
}

/// A response sends exactly as much as its credit allows, while other requests are served; more
/// credit lets it continue.
#[test]
fn credit_limits_a_response() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let total = 3 * INITIAL + 12_345;
    let id = raw.send(&read(stream::BYTES, 0, total as u64), &[]);
    let mut got = Vec::new();
    while got.len() < INITIAL {
        let frame = raw.receive_for(id);
        assert!(frame.header.has(flag::MORE) && frame.payload.len() <= CHUNK);
        got.extend_from_slice(&frame.payload);
    }
    assert_eq!(got.len(), INITIAL);
    assert!(raw.is_quiet(QUIET), "it sent more than its credit");
    raw.call(&small(1)).unwrap();
    raw.credit(id, 1_000);
    let frame = raw.receive_for(id);
    assert_eq!(frame.payload.len(), 1_000);
    got.extend_from_slice(&frame.payload);
    assert!(raw.is_quiet(QUIET));
    raw.credit(id, u64::MAX);
    let (_, rest) = rest_of(&mut raw, id);
    got.extend_from_slice(&rest);
    assert!(got == pattern(0, total), "the bytes differ");
}

/// Receives until the end without granting credit.
fn rest_of(raw: &mut RawClient<std::net::TcpStream>, id: u64) -> (usize, Vec<u8>) {
    let (mut frames, mut bytes) = (0, Vec::new());
    loop {
        let frame = raw.receive_for(id);
        assert!(!frame.header.has(flag::ERROR), "{:?}", error_of(&frame));
        frames += 1;
        bytes.extend_from_slice(&frame.payload);
        if frame.header.has(flag::END) {
            return (frames, bytes);
        }
    }
}

/// A response that uses exactly its credit ends without needing more, and a small one is a single
/// frame.
#[test]
fn the_last_frame_has_the_end_flag() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    for (bytes, frames) in [(0, 1), (1, 1), (CHUNK, 1), (CHUNK + 1, 2), (INITIAL, 4)] {
        let id = raw.send(&read(stream::BYTES, 0, bytes as u64), &[]);
        let (count, got) = rest_of(&mut raw, id);
        assert_eq!((count, got.len()), (frames, bytes));
    }
}

/// Large responses of one connection take turns, and a small one does not wait for them.
#[test]
fn large_responses_do_not_block_small_ones() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let total = 64 << 20;
    let big = [100, 101];
    // In one write, or the first would fill the socket's buffers before the second has its credit.
    let requests = big.map(|id| request_bytes(id, &read(stream::BYTES, 0, total), &[], 0));
    let credits = big.map(|id| super::common::credit_bytes(id, total));
    raw.send_bytes(&[requests.concat(), credits.concat()].concat());
    let mut counts = [0_u64; 2];
    let mut small_id = None;
    let mut small_after = None;
    while counts.iter().sum::<u64>() < 2 * total {
        let frame = raw.receive().unwrap();
        let id = frame.header.request_id;
        if let Some(place) = big.iter().position(|big| *big == id) {
            counts[place] += frame.payload.len() as u64;
            let gap = counts[0].abs_diff(counts[1]);
            // The first used its initial credit before the second was requested.
            let bound = (INITIAL + 3 * CHUNK) as u64;
            assert!(gap <= bound || counts[place] == total, "no turns: {counts:?}");
        } else if Some(id) == small_id {
            small_after = Some(counts.iter().sum::<u64>());
        }
        if small_id.is_none() && counts[0] >= total / 4 {
            small_id = Some(raw.send(&small(1), &[]));
        }
    }
    let after = small_after.expect("the small response came last");
    assert!(after < 2 * total * 9 / 10, "the small response waited for {after} bytes");
}

/// A client that grants no credit to a hundred responses only stalls those: other connections, and
/// small requests on the same one, continue.
#[test]
fn stalled_responses_block_nothing_else() {
    let (server, stub) = Stub::server(|_| {});
    let mut stalled = RawClient::open(server.local_addr(), 1, TOKEN);
    for _ in 0..100 {
        stalled.send(&read(stream::BYTES, 0, 1 << 40), &[]);
    }
    wait_until("all are started", || stub.started() == 100);
    let mut other = RawClient::open(server.local_addr(), 1, TOKEN);
    other.call(&small(1)).unwrap();
    other.call(&read(stream::BYTES, 0, 5_000_000)).unwrap();
    // Payload within the initial credit was sent earlier and has to be read first.
    stalled.call(&small(1)).unwrap();
}

/// Cancelling drops the work and ends the request with CANCELLED once; later cancels are ignored.
#[test]
fn cancel_stops_the_work() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let silent = raw.send(&read(stream::SILENT, 0, 1), &[]);
    let endless = raw.send(&read(stream::ENDLESS, 0, 1), &[]);
    assert_eq!(raw.receive_for(endless).payload, pattern(0, 1_000));
    assert_eq!(stub.dropped(), 0);
    for id in [silent, endless] {
        raw.send_frame(FrameKind::Cancel, id, &[]);
        assert_error(raw.answer(id), ErrorCode::Cancelled, "client");
        // Repeated cancels, and credit for finished requests, are ignored.
        raw.send_frame(FrameKind::Cancel, id, &[]);
        raw.credit(id, 5);
    }
    assert_eq!(stub.dropped(), 2);
    raw.call(&small(1)).unwrap();
    assert!(raw.is_quiet(QUIET));
}

/// A client's in-flight requests are dropped when it disconnects.
#[test]
fn disconnecting_cancels_requests() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    raw.send(&read(stream::SILENT, 0, 1), &[]);
    raw.send(&subscribe(0), &[]);
    wait_until("both are started", || stub.started() == 2);
    drop(raw);
    wait_until("both are dropped", || stub.dropped() == 2);
}

/// A request's deadline applies while it waits and while its response is sent; so does the server's
/// own limit. An established subscription has no deadline.
#[test]
fn deadlines_are_enforced() {
    let (server, stub) = Stub::server(|config| config.limits.max_request_timeout_ms = 300);
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let start = Instant::now();
    let subscribed = raw.send_within(&subscribe(0), &[], 50);
    let silent = raw.send_within(&read(stream::SILENT, 0, 1), &[], 50);
    let endless = raw.send_within(&read(stream::ENDLESS, 0, 1), &[], 100);
    let forever = raw.send_within(&read(stream::SILENT, 0, 1), &[], 3_600_000);
    assert_error(raw.answer(silent), ErrorCode::Timeout, "deadline");
    assert!(start.elapsed() >= Duration::from_millis(50));
    assert_error(raw.answer(endless), ErrorCode::Timeout, "deadline");
    assert_error(raw.answer(forever), ErrorCode::Timeout, "deadline");
    assert!(start.elapsed() >= Duration::from_millis(300));
    assert_eq!(stub.dropped(), 3);
    raw.send_frame(FrameKind::Cancel, subscribed, &[]);
    assert_error(raw.answer(subscribed), ErrorCode::Cancelled, "client");
}

/// A subscription starts with the credit that it requests.
#[test]
fn a_subscription_requests_its_credit() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let id = raw.send(&subscribe(10), &[]);
    let mut got = 0;
    while got < 10 {
        got += raw.receive_for(id).payload.len();
    }
    assert_eq!(got, 10);
    assert!(raw.is_quiet(QUIET));
    raw.credit(id, 990);
    assert_eq!(raw.receive_for(id).payload.len(), 990);
}

/// A panic ends its own request with INTERNAL; the connection and its other requests continue. A
/// response that fails halfway ends with the error.
#[test]
fn failures_stay_with_their_request() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let waiting = raw.send(&read(stream::ENDLESS, 0, 1), &[]);
    for id in [stream::PANIC_AT_ONCE, stream::PANIC_LATER, stream::PANIC_AMID] {
        assert_error(raw.call(&read(id, 0, 1)), ErrorCode::Internal, "server bug");
    }
    assert_error(raw.call(&read(stream::FAIL_AMID, 0, 1)), ErrorCode::InvalidArgument, "command");
    raw.call(&small(1)).unwrap();
    assert_eq!(raw.receive_for(waiting).payload.len(), 1_000);
}

/// A ping is returned unchanged, with the END flag.
#[test]
fn pings_are_returned() {
    let (server, _) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    raw.send_frame(FrameKind::Ping, 77, b"anyone there");
    let frame = raw.receive().unwrap();
    assert_eq!((frame.header.kind, frame.header.flags), (FrameKind::Ping, flag::END));
    assert_eq!((frame.header.request_id, &frame.body[..]), (77, &b"anyone there"[..]));
}
