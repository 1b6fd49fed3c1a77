//! Appends over HTTP whose outcome the server cannot know.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc;

use kimberlite_testbed::TIMEOUT;
use kimberlite_wire::{Request, Response, StreamInfoResponse};
use serde_json::Value;

use super::{TOKEN, answer};
use crate::{Server, ServerConfig};

/// Neither a deadline nor a revocation makes a pending append look rejected.
#[test]
fn an_interrupted_append_has_an_unknown_outcome() {
    let mut settings = ServerConfig::development(TOKEN);
    settings.http.enabled = true;
    let server = Server::start(settings).unwrap();
    let (started, pending) = mpsc::channel();
    let stub = move |request, _| match request {
        Request::StreamInfo(_) => answer(Response::StreamInfo(StreamInfoResponse::default())),
        _ => {
            started.send(()).unwrap();
            Box::pin(std::future::pending())
        }
    };
    assert!(server.shared.stub.set(Box::new(stub)).is_ok());
    for (timeout_ms, code) in [(10, "TIMEOUT"), (600_000, "CLOSED")] {
        let mut stream = TcpStream::connect(server.local_addr()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let request = format!(
            "POST /v1/tenants/1/streams/s/events?timeout_ms={timeout_ms} HTTP/1.1\r\n\
             Authorization: Bearer {TOKEN}\r\nContent-Type: application/json\r\n\
             Connection: close\r\nContent-Length: 10\r\n\r\n{{\"data\":1}}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        pending.recv_timeout(TIMEOUT).unwrap();
        if code == "CLOSED" {
            server.reload(&ServerConfig::development("another")).unwrap();
        }
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 504 ") && !head.contains("retry-after"), "{head}");
        let problem: Value = serde_json::from_str(body).unwrap();
        assert!(problem["code"] == code && problem["outcome_unknown"] == true, "{problem}");
        assert_eq!(problem["retryable"], false);
    }
}
