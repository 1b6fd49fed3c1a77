//! Sizes, slow peers, budgets, shutdown, and what else shares the port.

use std::io::{Read, Write};
use std::time::Duration;

use kimberlite_server::{Server, TlsConfig};
use kimberlite_testbed::wait_until;
use kimberlite_wire::limit;
use serde_json::json;

use super::client::Http;
use super::queries::many_rows;
use super::{ADMIN, EVENTS, settings, start};
use crate::common::tls;

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// An oversized or unauthenticated request is rejected before its body is sent.
#[test]
fn sizes_are_limited() {
    let (server, mut http) = start("");
    let [most, too_many] = [0, 1].map(|more| (limit::REQUEST_FRAME_BYTES + more).to_string());
    let announce = |token, length| {
        let headers = [JSON, ("Content-Length", length), ("Expect", "100-continue")];
        Http::new(server.local_addr(), token).call("POST", EVENTS, &headers, b"")
    };
    assert_eq!(announce(ADMIN, &most).status, 100);
    assert_eq!(announce(ADMIN, &too_many).problem(413, "LIMIT_EXCEEDED")["value"], most);
    announce("wrong", &most).problem(401, "AUTH_FAILED");
    let chunked = [JSON, ("Transfer-Encoding", "chunked")];
    let parts = b"8\r\n{\"data\":\r\n18\r\n1,\"create_stream\":\"PHI\"}\r\n0\r\n\r\n";
    http.call("POST", EVENTS, &chunked, parts).ok();
    let subjects = vec!["p"; limit::FILTER_VALUES as usize + 1];
    http.post("read", json!({ "stream": "visits", "subjects": subjects[1..] })).ok();
    http.post("read", json!({ "stream": "visits", "subjects": subjects }))
        .problem(422, "LIMIT_EXCEEDED");
    assert_eq!(http.call("GET", "streams", &[("Padding", &"x".repeat(70_000))], b"").status, 431);
    let mut endless = Http::new(server.local_addr(), ADMIN);
    let length = limit::REQUEST_FRAME_BYTES as usize + 1;
    let body = [format!("{:x}\r\n", 2 * length).into_bytes(), vec![b' '; length]].concat();
    endless.call("POST", EVENTS, &chunked, &body).problem(413, "LIMIT_EXCEEDED");
    wait_until("the memory is released", || server.accounted_bytes().0 == 0);
}

/// Unfinished headers and bodies end by their time limits.
#[test]
fn slow_senders_are_dropped() {
    for option in ["handshake_timeout_ms", "idle_timeout_ms"] {
        let (_server, mut http) = start(&format!("[limits]\n{option} = 100"));
        if option == "idle_timeout_ms" {
            http.get("streams").ok();
        }
        http.write(b"GET /v1/tenants/1/streams HTTP/1.1\r\nHost: test\r\nAutho");
        assert_eq!(http.line(), "");
    }
    let (_server, mut http) = start("[limits]\nstall_timeout_ms = 100");
    let late = http.call("POST", EVENTS, &[JSON, ("Content-Length", "10")], b"{");
    assert_eq!(late.problem(408, "TIMEOUT")["outcome_unknown"], false);
}

/// A client that stops reading holds a bounded part of its result, and then loses its connection.
#[test]
fn slow_readers_are_dropped() {
    let (server, mut http) = start("[limits]\nstall_timeout_ms = 300\nmax_connections = 1");
    http.send("POST", "query", &[JSON], many_rows(1_000_000, 0).to_string().as_bytes());
    let head = http.head();
    wait_until("the connection is free", || {
        assert!(server.accounted_bytes().1 < 1 << 20);
        Http::new(server.local_addr(), ADMIN).get("streams").status == 200
    });
    assert!(!http.body(head).is_complete);
}

/// Connections, subscriptions and bodies count against the same limits as native ones, until their
/// client leaves.
#[test]
fn budgets_are_shared() {
    let (server, mut first) = start("[limits]\nmax_connections = 1");
    first.get("streams").ok();
    Http::new(server.local_addr(), ADMIN).get("streams").problem(429, "OVERLOADED");

    let (_server, mut http) = start("[limits]\ntotal_inflight_requests = 2");
    let subscription = http.subscribe("", &[]);
    http.get("subscribe").problem(429, "OVERLOADED");
    http.get("streams").ok();
    drop(subscription);
    wait_until("the subscription ends", || http.get("subscribe?until_now=true").status == 200);

    let (server, mut http) = start("[limits]\ntenant_queue_bytes = 18874368");
    let headers = [JSON, ("Content-Length", "10000000"), ("Expect", "100-continue")];
    assert_eq!(http.call("POST", EVENTS, &headers, b"").status, 100);
    Http::new(server.local_addr(), ADMIN)
        .call("POST", EVENTS, &headers, b"")
        .problem(429, "OVERLOADED");
    drop(http);
    wait_until("the memory is released", || server.accounted_bytes().0 == 0);
}

/// A shutdown finishes a request that has begun, and closes idle connections.
#[test]
fn a_shutdown_drains() {
    let (server, mut idle) = start("");
    idle.get("streams").ok();
    let (mut http, body) =
        (Http::new(server.local_addr(), ADMIN), br#"{"data":1,"create_stream":"PHI"}"#);
    let length = body.len().to_string();
    let headers = [JSON, ("Content-Length", &length), ("Expect", "100-continue")];
    assert_eq!(http.call("POST", EVENTS, &headers, b"").status, 100);
    let shutdown = std::thread::spawn(move || server.shutdown(Duration::from_secs(3_600)));
    assert_eq!(idle.line(), "");
    http.write(body);
    assert_eq!(http.reply().ok()["first_offset"], "0");
    shutdown.join().unwrap().unwrap();
}

/// A connection that has used the API still reaches the console.
#[test]
fn the_console_shares_connections() {
    let (_server, mut http) = start("[console]\nenabled = true");
    http.get("streams").ok();
    assert_eq!(http.get("/console/config").ok(), json!({ "oidc": null }));
    assert_eq!(http.connections, 1);
}

/// The API has the port's TLS, and no plaintext where TLS is required.
#[test]
fn tls_is_shared() {
    let (folder, mut settings) = (tempfile::tempdir().unwrap(), settings(""));
    let made = rcgen::generate_simple_self_signed(["localhost".to_string()]).unwrap();
    let [certificate_file, key_file] = ["pem", "key"].map(|name| folder.path().join(name));
    std::fs::write(&certificate_file, made.cert.pem()).unwrap();
    std::fs::write(&key_file, made.signing_key.serialize_pem()).unwrap();
    settings.tls = Some(TlsConfig { certificate_file, key_file, ..TlsConfig::default() });
    let server = Server::start(settings).unwrap();
    assert_eq!(Http::new(server.local_addr(), ADMIN).get("streams").status, 403);
    let mut stream = tls::connect(server.local_addr(), "localhost", made.cert.der(), None);
    let head = format!("GET /v1/tenants/1/streams HTTP/1.1\r\nAuthorization: bearer {ADMIN}\r\n");
    stream.write_all(format!("{head}\r\n{head}Connection: close\r\n\r\n").as_bytes()).unwrap();
    let mut responses = String::new();
    stream.read_to_string(&mut responses).unwrap();
    assert_eq!(responses.matches("\r\n\r\n{\"streams\":[]}\n").count(), 2, "{responses}");
}

/// Requests appear in the metrics, and neither tokens nor subjects in the log.
#[cfg(unix)]
#[test]
fn metrics_count_and_logs_reveal_nothing() {
    use crate::process::{ServerProcess, TOKEN};

    let log = tempfile::NamedTempFile::new().unwrap();
    let server = ServerProcess::start_with_log(log.reopen().unwrap(), "[http]\nenabled = true");
    let mut http = Http::new(server.address, TOKEN);
    http.post(EVENTS, r#"{"data":1,"subject":"SECRET","create_stream":"PHI"}"#).ok();
    http.post(EVENTS, "{").invalid("JSON");
    http.get(&format!("{EVENTS}?subjects=SECRET")).ok();
    http.token = "SECRET".into();
    http.get("streams?access_token=SECRET").problem(401, "AUTH_FAILED");
    let metrics = server.metrics();
    let appends = metrics.iter().filter(|(name, _)| {
        name.starts_with("kimberlite_requests_total") && name.contains("\"append\"")
    });
    assert_eq!(Vec::from_iter(appends.map(|(_, count)| *count)), [1.0, 1.0]);
    assert_eq!(metrics["kimberlite_auth_failures_total"], 1.0);
    assert!(
        metrics["kimberlite_received_bytes_total"] * metrics["kimberlite_sent_bytes_total"] > 0.0
    );
    let logged = || std::fs::read_to_string(log.path()).unwrap();
    wait_until("the close is logged", || logged().contains("connection closed"));
    assert!(!logged().contains("SECRET") && !logged().contains(TOKEN), "{}", logged());
}
