//! An HTTP response. The handshake has already parsed the request, and a connection has only one.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::net::transport::Transport;

const FIXED_HEADERS: &str = "X-Content-Type-Options: nosniff\r\nReferrer-Policy: no-referrer\r\n\
    Cross-Origin-Opener-Policy: same-origin\r\nCross-Origin-Resource-Policy: same-origin\r\n\
    Connection: close\r\n";

/// Limits how much TLS buffers for a peer that does not read.
const CHUNK_BYTES: usize = 16 << 10;

pub(super) struct Response {
    status: StatusCode,
    cache_control: &'static str,
    headers: String,
    body: Bytes,
}

impl Response {
    pub(super) fn new(status: StatusCode, media_type: &str, body: Bytes) -> Response {
        Response { status, cache_control: "no-store", headers: String::new(), body }
            .with("Content-Type", media_type)
    }

    pub(super) fn text(status: StatusCode, text: String) -> Response {
        Response::new(status, "text/plain; charset=utf-8", text.into())
    }

    pub(super) fn status(status: StatusCode) -> Response {
        Response::text(status, status.to_string())
    }

    pub(super) fn json(value: &serde_json::Value) -> Response {
        Response::new(StatusCode::OK, "application/json", value.to_string().into())
    }

    /// Adds a header, whose value must not come from the request.
    pub(super) fn with(mut self, name: &str, value: &str) -> Response {
        self.headers.extend([name, ": ", value, "\r\n"]);
        self
    }

    /// Lets browsers keep the body, and omits it if this one already has it.
    pub(super) fn cacheable(self, etag: &str, cached_etags: &str) -> Response {
        let is_cached = cached_etags.contains(etag);
        let status = if is_cached { StatusCode::NOT_MODIFIED } else { self.status };
        Response { status, cache_control: "no-cache", ..self }.with("ETag", etag)
    }

    /// Fails if the peer accepts no chunk for the time `stall`.
    pub(super) async fn send(
        self,
        transport: &mut Transport,
        policy: &str,
        wants_body: bool,
        stall: Duration,
    ) -> io::Result<()> {
        let Response { status, cache_control, headers, body } = self;
        let head = format!(
            "HTTP/1.1 {status}\r\n{headers}Content-Length: {}\r\nCache-Control: {cache_control}\r\n\
             Content-Security-Policy: {policy}\r\n{FIXED_HEADERS}\r\n",
            body.len()
        );
        let body =
            if wants_body && status != StatusCode::NOT_MODIFIED { body } else { Bytes::new() };
        for chunk in std::iter::once(head.as_bytes()).chain(body.chunks(CHUNK_BYTES)) {
            timeout(stall, transport.write_all(chunk)).await??;
            timeout(stall, transport.flush()).await??;
        }
        Ok(())
    }
}
