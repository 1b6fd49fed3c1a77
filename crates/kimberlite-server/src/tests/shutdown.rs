//! How a shutdown affects connections.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use kimberlite_testbed::{TIMEOUT, reserve_address, wait_until};
use kimberlite_wire::{ErrorCode, FrameKind, GoawayBody};

use super::common::{RawClient, assert_error, read};
use super::{Stub, TOKEN, small, stream, subscribe};

/// Clients get a goaway, in-flight requests are finished, later ones are refused without effect,
/// subscriptions end with a retryable error, and then everything is closed.
#[test]
fn a_shutdown_finishes_in_flight_requests() {
    let (server, stub) = Stub::server(|config| config.listen = vec![reserve_address().unwrap()]);
    let address = server.local_addr();
    let mut idle = RawClient::open(address, 1, TOKEN);
    let mut raw = RawClient::open(address, 1, TOKEN);
    let held = raw.send(&read(stream::HELD, 0, 1), &[]);
    let subscribed = raw.send(&subscribe(0), &[]);
    wait_until("both are started", || stub.started() == 2);
    let stopping = thread::spawn(move || server.shutdown(TIMEOUT));
    let goaway = idle.receive().unwrap();
    assert_eq!(goaway.header.kind, FrameKind::Goaway);
    assert!(GoawayBody::decode(&goaway.body).unwrap().reason.contains("shutting down"));
    assert!(idle.receive().is_none());
    let error = raw.answer(subscribed).unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterUnavailable);
    assert!(error.is_retryable());
    assert_error(raw.call(&small(1)), ErrorCode::ClusterUnavailable, "was not executed");
    stub.release();
    raw.answer(held).unwrap();
    assert_eq!(raw.receive().unwrap().header.kind, FrameKind::Goaway);
    assert!(raw.receive().is_none());
    stopping.join().unwrap().unwrap();
    assert!(std::net::TcpStream::connect(address).is_err());
}

/// Requests that are not finished within the grace period end with CLOSED.
#[test]
fn the_grace_period_ends() {
    let (server, stub) = Stub::server(|_| {});
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let id = raw.send(&read(stream::SILENT, 0, 1), &[]);
    let endless = raw.send(&read(stream::ENDLESS, 0, 1), &[]);
    wait_until("both are started", || stub.started() == 2);
    let start = Instant::now();
    let stopping = thread::spawn(move || server.shutdown(Duration::from_millis(200)));
    assert_error(raw.answer(id), ErrorCode::Closed, "shut down");
    assert_error(raw.answer(endless), ErrorCode::Closed, "shut down");
    assert!(start.elapsed() >= Duration::from_millis(200));
    drop(raw);
    stopping.join().unwrap().unwrap();
    assert_eq!(stub.dropped(), 2);
}

/// A client that does not read cannot delay a shutdown.
#[test]
fn clients_that_do_not_read_do_not_delay_it() {
    let (server, stub) = Stub::server(|config| {
        // Only the shutdown may close the connection.
        config.limits.stall_timeout_ms = 3_600_000;
        config.limits.idle_timeout_ms = 3_600_000;
    });
    let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
    let id = raw.send(&read(stream::BYTES, 0, 1 << 40), &[]);
    raw.credit(id, 1 << 40);
    wait_until("it is started", || stub.started() == 1);
    let stopping = thread::spawn(move || server.shutdown(Duration::from_millis(100)));
    wait_until("the shutdown finishes", || stopping.is_finished());
    stopping.join().unwrap().unwrap();
}

/// Dropping a server stops it, even on a thread of another runtime.
#[test]
fn a_dropped_server_is_gone() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let (server, _) = Stub::server(|config| config.listen = vec![reserve_address().unwrap()]);
        let mut raw = RawClient::open(server.local_addr(), 1, TOKEN);
        raw.call(&small(1)).unwrap();
        let address = server.local_addr();
        drop(server);
        while raw.receive().is_some() {}
        assert!(std::net::TcpStream::connect(address).is_err());
    });
}

/// A server whose database has stopped reports a failure and fails its health check.
#[test]
fn a_stopped_database_is_detected() {
    let (server, _) = Stub::server(|config| config.admin.listen = vec!["127.0.0.1:0".to_string()]);
    assert_eq!(server.failure(), None);
    let health = || {
        let mut stream = TcpStream::connect(server.admin_addrs()[0]).unwrap();
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    };
    assert!(health().starts_with("HTTP/1.1 200 "));
    server.engine().close();
    assert!(health().starts_with("HTTP/1.1 503 "));
    assert!(server.failure().is_some());
}
