//! If standard error is full, closed or not read, the server continues and counts the lost lines.
//! Clients cannot fill it.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::mpsc;
use std::thread;

use kimberlite_server::{ServerConfig, Tenants, TokenConfig};
use kimberlite_testbed::{TIMEOUT, test_size};
use kimberlite_wire::{EventBatch, HelloRequest, Request, Response, Role};

use crate::common::{RawClient, append};
use crate::process::ServerProcess;

/// Consecutive connections per client. Each produces about 800 bytes of log lines, more in total
/// than a pipe and the server's buffer can hold.
const CONNECTIONS: usize = 700;
const CLIENTS: u64 = 3;
/// Consecutive connections of one principal, of which every line is logged.
const CONNECTIONS_PER_PRINCIPAL: usize = 50;

fn token(client: u64, connection: usize) -> String {
    format!("the-token-{client}-{}", connection / CONNECTIONS_PER_PRINCIPAL)
}

/// Starts a server with the tokens of all clients.
fn start_with_log(log: impl Into<Stdio>) -> ServerProcess {
    let connections = (0..CONNECTIONS).step_by(CONNECTIONS_PER_PRINCIPAL);
    let tokens = (0..CLIENTS).flat_map(|client| connections.clone().map(move |i| token(client, i)));
    let entry = |token: String| TokenConfig::new(&token, Role::Admin, Tenants::All, &token);
    let tokens = tokens.map(|token| entry(token).unwrap()).collect();
    let mut config = ServerConfig::default();
    config.tokens = tokens;
    config.limits.auth_failures_burst = 1_000;
    ServerProcess::start_with_log(log, &toml::to_string(&config).unwrap())
}

/// Connects, appends and disconnects repeatedly, and returns the offset of the last event.
fn reconnect_and_append(address: SocketAddr, client: u64, connections: usize) -> u64 {
    let mut last = 0;
    for connection in 0..connections {
        let hello = Request::Hello(HelloRequest {
            protocol_version: kimberlite_wire::PROTOCOL_VERSION,
            tenant_id: 1,
            auth_token: token(client, connection),
            client_name: "n".repeat(128),
            client_version: "v".repeat(128),
        });
        let mut raw = RawClient::connect(address);
        assert!(matches!(raw.call(&hello), Ok((Response::Hello(_), _))));
        let stream_id = raw.create_stream(&format!("client{client}"));
        let (request, payload) =
            append(stream_id, crate::common::ANY, &EventBatch::from_events([b"one"]).unwrap());
        let id = raw.send(&request, &payload);
        last = raw.appended(id).unwrap().first_offset;
    }
    last
}

/// Every append is acknowledged and health checks succeed while no log line can be written.
fn serves_without_log(server: &mut ServerProcess, connections: usize) {
    let address = server.address;
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| thread::spawn(move || reconnect_and_append(address, client, connections)))
        .collect();
    for client in clients {
        assert_eq!(client.join().unwrap(), connections as u64 - 1);
    }
    for path in ["/healthz", "/readyz"] {
        assert!(server.get(path).starts_with("HTTP/1.1 200 "), "{path}");
    }
    server.wait_for_metrics("lines are lost", |now| now["kimberlite_log_lines_lost_total"] > 0.0);
}

/// Standard error is on a full disk.
#[test]
fn a_full_disk_stops_nothing() {
    let full = File::options().write(true).open("/dev/full").unwrap();
    let mut server = start_with_log(full);
    serves_without_log(&mut server, test_size(20, CONNECTIONS));
    server.signal("TERM");
    assert_eq!(server.exit_code(), Some(0));
}

/// The reader of standard error is gone.
#[test]
fn a_closed_pipe_stops_nothing() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut server = start_with_log(writer);
    serves_without_log(&mut server, test_size(20, CONNECTIONS));
    server.signal("TERM");
    assert_eq!(server.exit_code(), Some(0));
}

/// The reader of standard error hangs. When it continues, it learns how many lines are missing.
#[test] // slow
fn an_unread_pipe_blocks_nothing() {
    let (reader, writer) = std::io::pipe().unwrap();
    let mut server = start_with_log(writer);
    serves_without_log(&mut server, CONNECTIONS);
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        BufReader::new(reader).lines().try_for_each(|line| sender.send(line.unwrap()))
    });
    let find = |words: &str| loop {
        let line = lines.recv_timeout(TIMEOUT).expect(words);
        if line.contains(words) {
            break line;
        }
    };
    // Until the reader has come this far, the lines about a shutdown could be lost as well.
    let report = find("log lines were lost");
    assert!(report.contains("lost_since_start="), "{report}");
    server.signal("TERM");
    assert_eq!(server.exit_code(), Some(0));
    find("shut down");
}

/// Clients that keep being refused make a limited number of lines; the rest is counted in the log,
/// and each of them in the metrics. Lines about other clients are not displaced.
#[test]
fn refusals_do_not_fill_the_log() {
    const REFUSED: usize = 250;
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut server = start_with_log(log.reopen().unwrap());
    for _ in 0..REFUSED {
        assert!(RawClient::connect(server.address).hello(1, "wrong").is_err());
    }
    RawClient::open(server.address, 1, &token(0, 0));
    // A refusal is counted after its client has gone.
    server.wait_for_metrics("every refusal is counted", |now| {
        let refused = now.iter().filter(|(name, _)| name.contains("connections_refused_total"));
        refused.map(|(_, count)| count).sum::<f64>() == REFUSED as f64
    });
    server.signal("TERM");
    assert_eq!(server.exit_code(), Some(0));
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(log.matches(" connection refused peer=").count(), 100, "{log}");
    assert!(log.contains("one kind: connection refused left_out=150"), "{log}");
    assert!(log.contains("connection open"), "{log}");
}
