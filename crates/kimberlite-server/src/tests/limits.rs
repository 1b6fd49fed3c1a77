//! Limits on connections, requests and bytes.

use std::io::Write;

use kimberlite_testbed::wait_until;
use kimberlite_wire::frame::{encode_frame_head, flag};
use kimberlite_wire::{AppendRequest, ErrorCode, FrameKind, Request};

use super::common::{RawClient, assert_error, hello, read, request_bytes};
use super::{QUIET, Stub, TOKEN, small, stream};

/// One connection too many gets an error, and a closed one makes room.
#[test]
fn connections_are_bounded() {
    let (server, _) = Stub::server(|config| config.limits.max_connections = 2);
    let first = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut second = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut third = RawClient::connect(server.local_addr());
    third.send(&hello(1, TOKEN), &[]);
    let error = third.last_error();
    assert_eq!(error.code, ErrorCode::Overloaded);
    assert!(error.detail.contains("2 connections") && error.retry_after_ms > 0, "{error:?}");
    second.call(&small(1)).unwrap();
    drop(first);
    wait_until("there is room again", || {
        let mut raw = RawClient::connect(server.local_addr());
        raw.send(&hello(1, TOKEN), &[]);
        raw.receive().is_some_and(|frame| !frame.header.has(flag::ERROR))
    });
}

/// One request too many on a connection gets OVERLOADED; it can be repeated once there is room.
#[test]
fn in_flight_requests_are_bounded() {
    let (server, _) = Stub::server(|config| config.limits.inflight_requests = 3);
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let ids = [(); 3].map(|()| raw.send(&read(stream::SILENT, 0, 1), &[]));
    assert_error(raw.call(&small(1)), ErrorCode::Overloaded, "3 requests");
    raw.send_frame(FrameKind::Cancel, ids[1], &[]);
    assert_error(raw.answer(ids[1]), ErrorCode::Cancelled, "");
    raw.call(&small(1)).unwrap();
}

/// A read that never completes, padded to this many bytes.
fn long_silent(id: u64, bytes: usize) -> Vec<u8> {
    let mut body = Vec::new();
    read(stream::SILENT, 0, 1).encode(&mut body);
    // The padding is an optional tagged field that no version knows.
    body.extend(30_000u16.to_le_bytes());
    let padding_bytes = bytes - body.len() - size_of::<u32>();
    body.extend((padding_bytes as u32).to_le_bytes());
    body.resize(bytes, 0);
    let mut out = Vec::new();
    let operation = read(stream::SILENT, 0, 1).operation().number();
    let kind = FrameKind::Request;
    encode_frame_head(kind, 0, operation, id, 0, &body, 0, &mut out);
    out
}

/// The server stops reading from a connection with too many bytes in flight until some requests
/// complete.
#[test]
fn bytes_of_a_connection_are_bounded() {
    let frame = 8 << 20;
    let (server, stub) = Stub::server(|config| {
        config.limits.connection_queue_bytes = 17_825_792;
        config.limits.total_queue_bytes = 1 << 30;
        config.limits.tenant_queue_bytes = 1 << 30;
    });
    let raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut writer = raw.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || {
        for id in 100..106 {
            writer.write_all(&long_silent(id, frame)).unwrap();
        }
    });
    // The third frame exceeds the limit, so nothing more is read.
    wait_until("three are taken", || stub.started() == 3);
    std::thread::sleep(QUIET);
    assert_eq!(stub.started(), 3);
    // A cancel would not be read either, so the client can only disconnect.
    raw.stream.shutdown(std::net::Shutdown::Both).unwrap();
    assert!(sending.join().is_err());
}

/// All connections together hold a bounded number of bytes: large frames wait for room, and small
/// requests only get OVERLOADED when the last quarter is used up too.
#[test]
fn bytes_of_all_connections_are_bounded() {
    let (server, stub) = Stub::server(|config| config.limits.total_queue_bytes = 35_651_584);
    let frame = 12 << 20;
    let mut one = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut two = RawClient::open(server.local_addr(), 1, TOKEN);
    one.send_bytes(&long_silent(100, frame));
    one.send_bytes(&long_silent(101, frame));
    wait_until("both are taken", || stub.started() == 2);
    let mut writer = two.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || writer.write_all(&long_silent(200, frame)).unwrap());
    std::thread::sleep(QUIET);
    assert_eq!(stub.started(), 2, "a large frame was accepted beyond the limit");
    // A small request on another connection uses the quarter that large frames may not.
    let mut three = RawClient::open(server.local_addr(), 1, TOKEN);
    three.call(&small(1)).unwrap();
    one.send_frame(FrameKind::Cancel, 100, &[]);
    assert_error(one.answer(100), ErrorCode::Cancelled, "");
    wait_until("the waiting frame is taken", || stub.started() == 4);
    sending.join().unwrap();
    two.call(&small(1)).unwrap();
}

/// Small requests, which are accepted without a reservation, are refused once everything is used.
#[test]
fn small_requests_are_refused_when_all_is_used() {
    let (server, stub) = Stub::server(|config| {
        config.limits.total_queue_bytes = 35_651_584;
        config.limits.connection_queue_bytes = 64 << 20;
    });
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let size = 100_000;
    // Each counts 1 KiB more than its own bytes.
    let fitting = 35_651_584 / (size as u64 + 1_024);
    for id in 0..fitting {
        raw.send_bytes(&long_silent(1_000 + id, size));
    }
    raw.send_bytes(&long_silent(9_000, size));
    assert_error(raw.answer(9_000), ErrorCode::Overloaded, "35651584 bytes");
    assert_eq!(stub.started() as u64, fitting);
}

/// The largest possible append is accepted: 16 MiB of events and their end offsets.
#[test]
fn the_largest_append_is_accepted() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let payload = vec![7; (16 << 20) + 4 * 65_536];
    let request = Request::Append(AppendRequest::default());
    raw.send_bytes(&request_bytes(50, &request, &payload, 0));
    raw.appended(50).unwrap();
    assert_eq!(*stub.appended.lock().unwrap(), [payload.len()]);
}

/// One tenant's requests leave room for others. A request that finds no room waits briefly and is
/// then refused with the name of the limit; its connection survives.
#[test]
fn bytes_of_a_tenant_are_bounded() {
    let (server, stub) = Stub::server(|config| {
        config.limits.tenant_queue_bytes = 18_874_368;
        config.limits.total_queue_bytes = 1 << 30;
        config.tenants = vec![1, 2];
    });
    let mut one = RawClient::open(server.local_addr(), 1, TOKEN);
    one.send_bytes(&long_silent(100, 12 << 20));
    wait_until("it is taken", || stub.started() == 1);
    let mut same = RawClient::open(server.local_addr(), 1, TOKEN);
    same.send_bytes(&long_silent(200, 12 << 20));
    assert_error(same.answer(200), ErrorCode::Overloaded, "limits.tenant_queue_bytes");
    same.call(&small(1)).unwrap();
    let mut other = RawClient::open(server.local_addr(), 2, TOKEN);
    other.send_bytes(&long_silent(300, 12 << 20));
    wait_until("the other tenant's is taken", || stub.started() == 3);
    one.send_frame(FrameKind::Cancel, 100, &[]);
    assert_error(one.answer(100), ErrorCode::Cancelled, "");
    same.send_bytes(&long_silent(201, 12 << 20));
    wait_until("there is room again", || stub.started() == 4);
}

/// In-flight requests are counted across all connections.
#[test]
fn requests_of_all_connections_are_bounded() {
    let (server, _) = Stub::server(|config| config.limits.total_inflight_requests = 3);
    let mut one = RawClient::open(server.local_addr(), 1, TOKEN);
    let mut two = RawClient::open(server.local_addr(), 1, TOKEN);
    let ids = [(); 3].map(|()| one.send(&read(stream::SILENT, 0, 1), &[]));
    // Requests on the same connection are processed in order, so all three count by then.
    for raw in [&mut one, &mut two] {
        let refused = raw.call(&small(1)).expect_err("there is no room");
        assert!(refused.detail.contains("limits.total_inflight_requests"), "{refused}");
    }
    one.send_frame(FrameKind::Cancel, ids[0], &[]);
    assert_error(one.answer(ids[0]), ErrorCode::Cancelled, "");
    two.call(&small(1)).unwrap();
}

/// Of many surplus connections, each one gets the error.
#[test]
fn every_surplus_connection_gets_an_error() {
    let (server, _) = Stub::server(|config| config.limits.max_connections = 2);
    let mut inside = [(); 2].map(|()| RawClient::open(server.local_addr(), 1, TOKEN));
    let mut crowd: Vec<_> = (0..300).map(|_| RawClient::connect(server.local_addr())).collect();
    for raw in &mut crowd {
        raw.send(&hello(1, TOKEN), &[]);
    }
    for raw in &mut crowd {
        let error = raw.last_error();
        assert_eq!(error.code, ErrorCode::Overloaded, "{error}");
        assert!(error.detail.contains("limits.max_connections"), "{error}");
    }
    inside.iter_mut().for_each(|raw| assert!(raw.call(&small(1)).is_ok()));
}

/// Subscriptions cannot use up the requests of a connection, or those of the server.
#[test]
fn subscriptions_leave_room_for_other_requests() {
    for limits in [(128, 1000), (1000, 128)] {
        let (server, stub) = Stub::server(|config| {
            (config.limits.inflight_requests, config.limits.total_inflight_requests) = limits;
        });
        let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
        for _ in 0..130 {
            raw.send(&Request::Subscribe(Default::default()), &[]);
        }
        let id = raw.send(&small(1), &[]);
        let response = std::iter::from_fn(|| raw.receive()).find(|f| f.header.request_id == id);
        assert!(!response.unwrap().header.has(flag::ERROR));
        assert_eq!(stub.started(), 126 + 1);
    }
}
