//! Accepts connections and takes each from the handshake to its close.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};
use tokio::net::{TcpListener, TcpStream};
use tracing::{debug, info, warn};

use crate::auth::pending::PendingHandshake;
use crate::connection::Connection;
use crate::console::Console;
use crate::handshake::{self, Authenticated, HandshakeError, note_refusal};
use crate::http_api::{self, HttpApi};
use crate::metrics::ServerLimit;
use crate::net::threads::AssignedThread;
use crate::net::transport::Transport;
use crate::state::SharedState;

/// Pause after `accept` failed, for example because the process ran out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between two log lines about failed accepts.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long a peer may take to read that the server has no file descriptor for it.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(200);
/// The retry hint for peers that are refused for lack of a file descriptor.
const FILES_RETRY_MS: u32 = 1_000;

/// The enabled services that respond to HTTP on the client port.
#[derive(Clone)]
pub(crate) struct HttpServices {
    pub(crate) console: Option<Arc<Console>>,
    pub(crate) api: Option<Arc<HttpApi>>,
}

/// Accepts connections until the server shuts down.
pub(crate) async fn accept(
    shared: Arc<SharedState>,
    services: HttpServices,
    listener: TcpListener,
) {
    let mut errors = AcceptErrors::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((tcp, peer)) => begin(&shared, services.clone(), tcp, peer),
                Err(error) => errors.handle(&shared, &listener, &error).await,
            },
            () = shared.shutting_down() => return,
        }
    }
}

/// Handles failed accepts. It keeps one spare file open: without a free descriptor the system would
/// leave connections waiting forever, so the spare is closed to accept one connection and refuse it
/// properly.
struct AcceptErrors {
    spare: Option<File>,
    last_logged: Option<Instant>,
    /// Failures since the last log line.
    unlogged: u64,
}

fn spare_file() -> Option<File> {
    // Any file will do; the program's own exists for as long as it runs.
    File::open(std::env::current_exe().ok()?).ok()
}

impl AcceptErrors {
    fn new() -> AcceptErrors {
        AcceptErrors { spare: spare_file(), last_logged: None, unlogged: 0 }
    }

    async fn handle(
        &mut self,
        shared: &Arc<SharedState>,
        listener: &TcpListener,
        error: &io::Error,
    ) {
        shared.metrics.accept_errors.add(1);
        self.unlogged += 1;
        if self.last_logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            warn!(%error, times = self.unlogged, "cannot accept connections");
            (self.last_logged, self.unlogged) = (Some(Instant::now()), 0);
        }
        if self.spare.take().is_some() {
            self.refuse_one(shared, listener).await;
            self.spare = spare_file();
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }

    /// Accepts one waiting connection in place of the spare file and tells the peer why it is
    /// refused.
    async fn refuse_one(&self, shared: &Arc<SharedState>, listener: &TcpListener) {
        let refused = async {
            let (tcp, peer) = listener.accept().await?;
            shared.metrics.reached(ServerLimit::OpenFiles);
            let detail = "the server has no free file descriptor; try again later";
            let mut error = Error::new(ErrorCode::Overloaded, detail);
            error.retry_after_ms = FILES_RETRY_MS;
            shared.metrics.refused(&error);
            // `establish` returns the refusal itself.
            let _ = handshake::establish(shared, tcp, peer, Some(error), &mut None).await;
            io::Result::Ok(())
        };
        // There may be no connection waiting, and a slow peer must not delay the others.
        let _ = tokio::time::timeout(REFUSAL_TIMEOUT, refused).await;
    }
}

/// Registers a new connection and hands it to an I/O thread.
fn begin(shared: &Arc<SharedState>, services: HttpServices, tcp: TcpStream, peer: SocketAddr) {
    shared.metrics.accepted.add(1);
    let (handshake, evicted) = shared.handshakes.enter();
    if evicted {
        shared.metrics.reached(ServerLimit::Handshakes);
    }
    let task = shared.begin_task();
    let served = shared.clone();
    shared.io_threads.serve(tcp, move |tcp, thread| async move {
        serve(served, services, tcp, peer, handshake, thread).await;
        drop(task);
    });
}

async fn serve(
    shared: Arc<SharedState>,
    services: HttpServices,
    tcp: TcpStream,
    peer: SocketAddr,
    handshake: PendingHandshake,
    thread: AssignedThread,
) {
    let bound = Duration::from_millis(shared.limits.handshake_timeout_ms);
    let mut web = None;
    let established = tokio::select! {
        established = handshake::establish(&shared, tcp, peer, None, &mut web) => established,
        () = tokio::time::sleep(bound) => {
            shared.metrics.reached(ServerLimit::HandshakeTimeout);
            info!(%peer, "connection refused: hello timed out");
            let why = "the client did not send its hello in time (limits.handshake_timeout_ms)";
            return handshake::close_websocket(web, ErrorCode::Timeout, why).await;
        }
        () = handshake.evicted() => {
            debug!(%peer, "connection closed: too many newer handshakes");
            let why = "too many newer connections arrived before the hello (limits.max_handshakes)";
            return handshake::close_websocket(web, ErrorCode::Overloaded, why).await;
        }
        // An unauthenticated client has no request in flight.
        () = shared.shutting_down() => {
            let why = "the server is shutting down";
            return handshake::close_websocket(web, ErrorCode::ClusterUnavailable, why).await;
        }
    };
    match established {
        Ok(authenticated) => {
            drop(handshake);
            serve_authenticated(shared, authenticated, peer, thread).await;
        }
        Err(HandshakeError::Http(http)) => {
            let api = services.api.filter(|_| http_api::serves(http.head.uri()));
            let (request, handshake) = match api {
                None => ((http.transport, http.head), handshake),
                Some(api) => {
                    let served =
                        Box::pin(http_api::serve(api, &shared, *http, peer, handshake, thread));
                    let Some(request) = served.await else { return };
                    (request, shared.handshakes.enter().0)
                }
            };
            // The peer stays among the handshakes, so that downloads cannot keep clients out.
            // A download that stalls ends sooner.
            let limits = &shared.limits;
            let bound =
                Duration::from_millis(limits.stall_timeout_ms.max(limits.max_request_timeout_ms));
            let response = Box::pin(serve_http(&shared, services.console, request, peer));
            tokio::select! {
                _ = tokio::time::timeout(bound, response) => {}
                () = handshake.evicted() => {}
                () = shared.shutting_down() => {}
            }
        }
        Err(HandshakeError::Refused(error)) => note_refusal(&shared, peer, &error),
        Err(HandshakeError::Disconnected(error)) => {
            drop(handshake);
            shared.metrics.lost.add(1);
            if error.kind() == io::ErrorKind::InvalidData {
                info!(%peer, %error, "connection refused: invalid TLS or WebSocket data");
                handshake::close_websocket(web, ErrorCode::Protocol, &error.to_string()).await;
            } else {
                debug!(%peer, %error, "connection lost before the hello");
            }
        }
    }
}

async fn serve_http(
    shared: &Arc<SharedState>,
    console: Option<Arc<Console>>,
    (transport, request): (Transport, hyper::Request<()>),
    peer: SocketAddr,
) -> io::Result<()> {
    if let Some(console) = console {
        return console.serve(shared, transport, request, peer).await;
    }
    note_refusal(shared, peer, &Error::protocol("the client uses HTTP"));
    handshake::refuse_http(shared, transport).await
}

async fn serve_authenticated(
    shared: Arc<SharedState>,
    authenticated: Authenticated,
    peer: SocketAddr,
    thread: AssignedThread,
) {
    let Authenticated {
        transport,
        decoder,
        grant,
        caller,
        client_name,
        client_version,
        permit: _permit,
    } = authenticated;
    let (tenant_id, principal) = (caller.tenant_id(), caller.principal().to_string());
    shared.metrics.opened.add(1);
    let connection = shared.next_id();
    let started = Instant::now();
    info!(
        connection,
        %peer,
        over = transport.name(),
        principal,
        tenant = tenant_id,
        role = caller.role().name(),
        client = client_name,
        version = client_version,
        "connection open"
    );
    let mut open = Connection::new(shared.clone(), transport, decoder, caller, grant, thread);
    let ended = open.run().await;
    let (mut transport, requests) = open.into_transport();
    info!(
        connection,
        %peer,
        principal,
        tenant = tenant_id,
        client = client_name,
        requests,
        open_ms = started.elapsed().as_millis() as u64,
        reason = ended.reason,
        "connection closed"
    );
    if ended.orderly {
        transport.explain(ended.code, &ended.reason);
        handshake::linger(&shared, &mut transport).await;
    }
}
