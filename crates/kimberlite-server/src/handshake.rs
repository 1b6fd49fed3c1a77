//! The handshake: from an accepted socket to an authenticated connection. Nobody unauthenticated
//! makes the server hold more than 64 KiB.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_engine::Caller;
use kimberlite_wire::frame::{FrameDecoder, FrameHeader, flag};
use kimberlite_wire::{
    Error, ErrorCode, FrameKind, HelloRequest, HelloResponse, Operation, PROTOCOL_VERSION, Request,
    Role, Tagged, limit, versions,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tracing::info;

use crate::auth::registry::TokenGrant;
use crate::auth::rights::{Rejection, Rights};
use crate::metrics::ServerLimit;
use crate::net::outbound::OutboundBuffer;
use crate::net::transport::Transport;
use crate::net::websocket::{self, HttpRequest};
use crate::state::{Permit, SharedState};
use crate::truncate::truncated;

/// The first byte of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
/// A fatal TLS alert, unexpected_message, for TLS clients of a server without TLS. A TLS server
/// never responds like this to a first message, so clients can tell the two apart.
const TLS_ALERT: [u8; 7] = [0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x0a];
/// The response to plain HTTP, for example from a browser's address bar or a health check.
const HTTP_RESPONSE: &[u8] = b"HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\n\
    Sec-WebSocket-Version: 13\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 94\r\n\
    Connection: upgrade, close\r\n\r\n\
    This is a Kimberlite server. It speaks its own protocol here, also within WebSocket, not HTTP.";
/// The response to a WebSocket without TLS if the server requires TLS.
const TLS_ONLY_RESPONSE: &[u8] = b"HTTP/1.1 403 Forbidden\r\n\
    Content-Type: text/plain; charset=utf-8\r\nContent-Length: 65\r\nConnection: close\r\n\r\n\
    This Kimberlite server takes TLS only at this address; use wss://";
/// How long a close waits until the peer has read everything.
const LINGER: Duration = Duration::from_millis(500);
/// The same during a shutdown, which has to wait for it.
const SHUTDOWN_LINGER: Duration = Duration::from_millis(100);
/// How long sending a WebSocket close with its reason may take.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
/// Names given by clients are cut to this length in the log.
const MAX_LOGGED_BYTES: usize = 128;
/// The retry hint for clients that are refused because the server is full or lacks keys.
const RETRY_MS: u32 = 1_000;

/// An authenticated client.
pub(crate) struct Authenticated {
    pub(crate) transport: Transport,
    pub(crate) decoder: FrameDecoder,
    pub(crate) grant: TokenGrant,
    pub(crate) caller: Arc<Caller>,
    pub(crate) client_name: String,
    pub(crate) client_version: String,
    /// Counts it among the connections.
    pub(crate) permit: Permit,
}

/// Why a handshake failed.
pub(crate) enum HandshakeError {
    /// The server refused the connection and told the peer why.
    Refused(Error),
    /// The peer disconnected or its TLS was unacceptable.
    Disconnected(io::Error),
    /// The peer sent an HTTP request other than an upgrade, and awaits a response.
    Http(Box<HttpRequest<Transport>>),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> HandshakeError {
        HandshakeError::Disconnected(error)
    }
}

/// Turns a socket into an authenticated connection, or refuses it with `refusal` or another error.
/// The caller limits the time; if it cancels this, `web` holds the WebSocket to close with a
/// reason.
pub(crate) async fn establish(
    shared: &Arc<SharedState>,
    tcp: TcpStream,
    peer: SocketAddr,
    refusal: Option<Error>,
    web: &mut Option<Transport>,
) -> Result<Authenticated, HandshakeError> {
    // Responses are gathered before they are written, so Nagle's algorithm would only delay them.
    tcp.set_nodelay(true)?;
    let mut transport = open(shared, tcp).await?;
    if let Some(error) = refusal {
        return refuse(shared, transport, 0, error).await;
    }
    let bound = limit::UNAUTHENTICATED_FRAME_BYTES as usize;
    let mut decoder = FrameDecoder::new(bound);
    let mut hello = read_hello(&mut transport, &mut decoder).await?;
    if hello.is_err() && is_http(decoder.buffer_mut()) {
        let socket = web.insert(upgrade(shared, transport, decoder.buffer_mut()).await?);
        decoder = FrameDecoder::new(bound);
        hello = read_hello(socket, &mut decoder).await?;
        // It is still there: nobody else has access while this runs.
        transport = web.take().ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    }
    let (header, hello) = match hello {
        Ok(hello) => hello,
        Err(error) => return refuse(shared, transport, 0, error).await,
    };
    match admit(shared, header.timeout_ms, &hello, peer).await {
        Ok((grant, caller, permit)) => {
            welcome(shared, &mut transport, &header, &hello, &grant.rights).await?;
            Ok(Authenticated {
                transport,
                decoder,
                grant,
                caller,
                client_name: truncated(&hello.client_name, MAX_LOGGED_BYTES).to_string(),
                client_version: truncated(&hello.client_version, MAX_LOGGED_BYTES).to_string(),
                permit,
            })
        }
        Err(error) => refuse(shared, transport, header.request_id, error).await,
    }
}

/// Distinguishes TLS from plain connections by their first byte, and does the TLS handshake.
async fn open(shared: &Arc<SharedState>, mut tcp: TcpStream) -> Result<Transport, HandshakeError> {
    let mut first = [0];
    if tcp.peek(&mut first).await? == 0 {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    match (first[0] == TLS_HANDSHAKE, shared.tls()) {
        (true, Some(acceptor)) => {
            let tls = acceptor.accept(tcp).await?;
            Ok(Transport::Tls(Box::new(tls)))
        }
        (true, None) => {
            tcp.write_all(&TLS_ALERT).await?;
            linger(shared, &mut Transport::Plain(tcp)).await;
            Err(HandshakeError::Refused(Error::protocol(
                "the client uses TLS, but this server has no TLS at this address; configure \
                 [tls] on the server, or begin the client's address with tcp://",
            )))
        }
        // HTTP gets an HTTP response later.
        (false, _) if shared.allow_plaintext || is_http(&first) => Ok(Transport::Plain(tcp)),
        (false, _) => {
            let detail = "this server accepts TLS only at this address; put tls:// before it";
            refuse(shared, Transport::Plain(tcp), 0, Error::protocol(detail)).await
        }
    }
}

/// Upgrades to WebSocket if the HTTP request asks for it.
async fn upgrade(
    shared: &Arc<SharedState>,
    mut transport: Transport,
    received: &[u8],
) -> Result<Transport, HandshakeError> {
    if matches!(transport, Transport::Plain(_)) && !shared.allow_plaintext {
        transport.write_all(TLS_ONLY_RESPONSE).await?;
        linger(shared, &mut transport).await;
        let why = "the client uses HTTP without TLS, but this server accepts TLS only";
        return Err(HandshakeError::Refused(Error::protocol(why)));
    }
    match websocket::accept(transport, received).await? {
        Ok(socket) => Ok(Transport::WebSocket(Box::new(socket))),
        Err(other) => Err(HandshakeError::Http(Box::new(other))),
    }
}

/// Responds to an HTTP request if the server has no console.
pub(crate) async fn refuse_http(shared: &SharedState, mut transport: Transport) -> io::Result<()> {
    transport.write_all(HTTP_RESPONSE).await?;
    linger(shared, &mut transport).await;
    Ok(())
}

/// Authenticates the token of an HTTP request like that of a hello. Unlike a hello, it does not
/// wait for a leader.
pub(crate) async fn http_caller(
    shared: &Arc<SharedState>,
    token: &str,
    tenant_id: u64,
    peer: SocketAddr,
) -> Result<Arc<Caller>, Error> {
    let hello = HelloRequest {
        protocol_version: PROTOCOL_VERSION,
        tenant_id,
        auth_token: token.into(),
        ..HelloRequest::default()
    };
    let patience = Duration::from_millis(shared.limits.handshake_timeout_ms);
    let grant = authenticate(shared, &hello, peer, patience).await?;
    let caller = grant.caller(&shared.engine, tenant_id, peer.ip())?;
    match check_tenant(shared, tenant_id, &grant.rights) {
        Ok(()) => Ok(caller),
        Err(error) => Err(shared.engine.refuse_hello(&caller, error, Some(patience)).await),
    }
}

/// Whether the bytes may be the beginning of an HTTP request.
fn is_http(received: &[u8]) -> bool {
    const METHODS: [&[u8]; 7] =
        [b"GET ", b"HEAD ", b"POST ", b"PUT ", b"PATCH ", b"DELETE ", b"OPTIONS "];
    let begins = |method: &&[u8]| received.starts_with(method) || method.starts_with(received);
    !received.is_empty() && METHODS.iter().any(begins)
}

/// Reads the first frame, which must be a hello. The inner error is for the peer.
async fn read_hello(
    transport: &mut Transport,
    decoder: &mut FrameDecoder,
) -> io::Result<Result<(FrameHeader, HelloRequest), Error>> {
    loop {
        match decoder.next() {
            Ok(Some(frame)) => {
                let header = frame.header;
                let hello = header.kind == FrameKind::Request
                    && header.operation == Operation::Hello.number();
                if !hello || header.request_id == 0 {
                    let detail = "the first frame must be a hello request with an id";
                    return Ok(Err(Error::protocol(detail)));
                }
                return Ok(decode_hello(&frame.body).map(|hello| (header, hello)));
            }
            Ok(None) => {}
            Err(error) => return Ok(Err(error)),
        }
        let wanted = decoder.missing().max(1_024);
        let buffer = decoder.buffer_mut();
        buffer.reserve(wanted);
        if transport.read_buf(buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// VERSION_MISMATCH if the hello requires a field that this release does not know.
fn decode_hello(body: &[u8]) -> Result<HelloRequest, Error> {
    let hello = HelloRequest::decode(body)?;
    Tagged::<Request>::decode(Operation::Hello, body)?;
    Ok(hello)
}

/// Admits an authenticated client. Free capacity is checked first, because that costs nothing.
/// A `timeout_ms` of 0 means none.
pub(crate) async fn admit(
    shared: &Arc<SharedState>,
    timeout_ms: u32,
    hello: &HelloRequest,
    peer: SocketAddr,
) -> Result<(TokenGrant, Arc<Caller>, Permit), Error> {
    let full = || {
        shared.metrics.reached(ServerLimit::Connections);
        let bound = shared.max_connections;
        let option = ServerLimit::Connections.option();
        let detail = format!(
            "the server already has the maximum of {bound} connections ({option}); try again later"
        );
        let mut error = Error::new(ErrorCode::Overloaded, detail);
        error.retry_after_ms = RETRY_MS;
        error
    };
    // A client that waits for the provider's keys must not occupy a connection.
    drop(shared.connection_permit().ok_or_else(full)?);
    let timeout_ms = Some(timeout_ms).filter(|ms| *ms != 0).map_or(u64::MAX, u64::from);
    let bound = Duration::from_millis(timeout_ms.min(shared.limits.handshake_timeout_ms));
    // Without a valid token, a client learns nothing about tenants and members.
    let grant = authenticate(shared, hello, peer, bound * 3 / 4).await?;
    let permit = shared.connection_permit().ok_or_else(full)?;
    let caller = grant.caller(&shared.engine, hello.tenant_id, peer.ip())?;
    if let Some(cluster) = &shared.cluster {
        // The rest of the time is for the answer to arrive.
        cluster.hold_hello(hello.tenant_id, bound * 3 / 4).await?;
    }
    match check_tenant(shared, hello.tenant_id, &grant.rights) {
        Ok(()) => Ok((grant, caller, permit)),
        Err(error) => {
            drop(permit);
            Err(shared.engine.refuse_hello(&caller, error, Some(bound / 4)).await)
        }
    }
}

/// Checks version and token.
async fn authenticate(
    shared: &Arc<SharedState>,
    hello: &HelloRequest,
    peer: SocketAddr,
    patience: Duration,
) -> Result<TokenGrant, Error> {
    versions::check_client(hello)?;
    let wait = shared.login_throttle().wait(peer.ip(), Instant::now());
    if let Some(wait) = wait {
        shared.metrics.reached(ServerLimit::AuthFailures);
        let detail = "too many wrong tokens came from this address; wait, even with a valid token \
                      (limits.auth_failures_burst, limits.auth_failures_per_minute)";
        let mut error = Error::new(ErrorCode::Overloaded, detail);
        error.retry_after_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1);
        return Err(error);
    }
    check_token(shared, hello, peer, patience).await
}

fn check_tenant(shared: &SharedState, tenant_id: u64, rights: &Rights) -> Result<(), Error> {
    if !shared.engine.tenant_exists(tenant_id) {
        if !matches!(rights.role, Role::None | Role::Auditor) {
            shared.engine.check_not_moved(tenant_id)?;
        }
        let was_deleted = shared.engine.tenant_was_deleted(tenant_id);
        let detail = match rights.role {
            Role::Auditor if was_deleted => return Ok(()),
            Role::Admin if was_deleted => format!(
                "tenant {tenant_id} was deleted; an auditor's token can still read its _audit"
            ),
            _ => format!("tenant {tenant_id} does not exist"),
        };
        return Err(Error::new(ErrorCode::TenantNotFound, detail));
    }
    if rights.role == Role::None {
        let name = &rights.principal;
        let detail = format!("the token of {name:?} grants no role on tenant {tenant_id}");
        return Err(Error::new(ErrorCode::PermissionDenied, detail));
    }
    Ok(())
}

/// What the token grants. `patience` limits the wait for the provider's keys.
async fn check_token(
    shared: &Arc<SharedState>,
    hello: &HelloRequest,
    peer: SocketAddr,
    patience: Duration,
) -> Result<TokenGrant, Error> {
    if hello.auth_token.is_empty() {
        let detail = "the client sent no token; set its auth token";
        return Err(Error::new(ErrorCode::AuthFailed, detail));
    }
    let length = hello.auth_token.len() as u64;
    if length > limit::TOKEN_BYTES {
        return Err(Error::limit("the token's length in bytes", length, limit::TOKEN_BYTES));
    }
    let (token, generation) = (&hello.auth_token, shared.signal.borrow().generation);
    // Repeats are not throttled, so they must not cost a hash for every configured token. Only a
    // reload changes those, but a provider's keys may change at any time.
    let is_repeat = shared.login_throttle().rejected_by(peer.ip(), token) == Some(generation);
    let check = || match is_repeat {
        true => shared.tokens().of_access_token(token, hello.tenant_id),
        false => shared.tokens().grant(token, hello.tenant_id),
    };
    let mut checked = check();
    if checked == Err(Rejection::UnknownKey) {
        let tokens = shared.tokens();
        let is_current = tokio::time::timeout(patience, tokens.refresh_keys(token)).await;
        checked = check();
        if checked == Err(Rejection::UnknownKey) && is_current != Ok(true) {
            // The token may be valid, so the client must keep trying.
            let detail = "the server cannot fetch the OIDC provider's keys; its log has the cause";
            let mut error = Error::new(ErrorCode::Overloaded, detail);
            error.retry_after_ms = RETRY_MS;
            return Err(error);
        }
    }
    let rejection = match checked {
        Ok(grant) => return Ok(grant),
        Err(rejection) => rejection,
    };
    shared.metrics.wrong_tokens.add(1);
    // One client with an expired token must not lock out the others at its address.
    if matches!(rejection, Rejection::Invalid(_) | Rejection::UnknownKey) {
        shared.login_throttle().failed(peer.ip(), token, generation, Instant::now());
    }
    let error = Error::new(ErrorCode::AuthFailed, rejection.detail());
    let Rejection::Lapsed { principal, .. } = rejection else { return Err(error) };
    let holder = shared.engine.caller(&principal, hello.tenant_id, Role::None, false);
    let fingerprint = shared.tokens().lapsed_fingerprint(token);
    let holder =
        Arc::new(holder.connected_with(&fingerprint, &peer.ip().to_canonical().to_string()));
    Err(shared.engine.refuse_hello(&holder, error, Some(patience / 3)).await)
}

async fn welcome(
    shared: &Arc<SharedState>,
    transport: &mut Transport,
    header: &FrameHeader,
    hello: &HelloRequest,
    rights: &Rights,
) -> io::Result<()> {
    let welcome = HelloResponse {
        protocol_version: hello.protocol_version.min(PROTOCOL_VERSION),
        server_version: env!("CARGO_PKG_VERSION").to_string(),
        log_id: shared.engine.log_id(),
        principal: rights.principal.clone(),
        role: rights.role.number(),
        leader: shared.leader_address(),
        members: shared.member_addresses(),
        max_request_bytes: limit::REQUEST_FRAME_BYTES as u32,
        initial_credit_bytes: limit::INITIAL_CREDIT_BYTES as u32,
        position: shared.engine.position(),
    };
    let mut outbound = OutboundBuffer::default();
    let (kind, operation) = (FrameKind::Response, Operation::Hello.number());
    outbound.frame(kind, flag::END, operation, header.request_id, Bytes::new(), |out| {
        welcome.encode(out);
    });
    send(transport, outbound).await
}

async fn send(transport: &mut Transport, mut outbound: OutboundBuffer) -> io::Result<()> {
    std::future::poll_fn(|cx| outbound.poll_send(transport, cx, &mut 0)).await
}

/// Sends the error to the peer, closes the connection, and returns the error.
async fn refuse<T>(
    shared: &SharedState,
    mut transport: Transport,
    request_id: u64,
    error: Error,
) -> Result<T, HandshakeError> {
    let mut outbound = OutboundBuffer::default();
    outbound.error(Operation::Hello.number(), request_id, &error);
    send(&mut transport, outbound).await?;
    transport.explain(error.code, &error.detail);
    linger(shared, &mut transport).await;
    Err(HandshakeError::Refused(error))
}

/// Counts and logs a peer that was not admitted.
pub(crate) fn note_refusal(shared: &SharedState, peer: SocketAddr, error: &Error) {
    shared.metrics.refused(error);
    info!(%peer, code = error.code.name(), detail = error.detail, "connection refused");
}

/// Closes a WebSocket and gives the reason.
pub(crate) async fn close_websocket(web: Option<Transport>, code: ErrorCode, why: &str) {
    if let Some(mut transport) = web {
        transport.explain(code, why);
        // A peer that does not read it in time is disconnected anyway.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, transport.shutdown()).await;
    }
}

/// Closes properly: ends the outgoing side, then reads what the peer was still sending. Unread
/// bytes would make the operating system reset the connection and drop what the peer has not read
/// yet.
pub(crate) async fn linger(shared: &SharedState, transport: &mut Transport) {
    let drained = async {
        transport.shutdown().await?;
        let mut ignored = vec![0; 16 << 10];
        while transport.read(&mut ignored).await? > 0 {}
        io::Result::Ok(())
    };
    // A peer that stays is disconnected; whether it closed properly makes no difference here.
    let bound = if shared.is_shutting_down() { SHUTDOWN_LINGER } else { LINGER };
    let _ = tokio::time::timeout(bound, drained).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The HTTP response states its actual length.
    #[test]
    fn http_response_is_well_formed() {
        let text = std::str::from_utf8(HTTP_RESPONSE).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{}", body.len());
        assert!(is_http(b"GET / HTTP/1.1") && is_http(b"G") && !is_http(b"") && !is_http(b"GIT "));
    }
}
