//! An HTTP/1.1 connection, from its first request to its close.

use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use kimberlite_wire::limit;
use tracing::info;

use super::service::{HttpApi, Peer};
use super::socket::Socket;
use crate::auth::pending::PendingHandshake;
use crate::connection::CLOSING_TIMEOUT;
use crate::handshake::linger;
use crate::metrics::ServerLimit;
use crate::net::threads::AssignedThread;
use crate::net::transport::Transport;
use crate::net::websocket::HttpRequest;
use crate::state::{ServerStage, SharedState};

/// Serves a connection whose first request is for the API. Returns a later request that is not,
/// because browsers and proxies reuse connections for the console.
pub(crate) async fn serve(
    api: Arc<HttpApi>,
    shared: &Arc<SharedState>,
    HttpRequest { transport, head, received }: HttpRequest<Transport>,
    address: SocketAddr,
    handshake: PendingHandshake,
    thread: AssignedThread,
) -> Option<(Transport, Request<()>)> {
    drop(head);
    let peer = Arc::new(Peer {
        api,
        shared: shared.clone(),
        address,
        thread: Arc::new(thread),
        authenticated: Default::default(),
        state: Default::default(),
    });
    let socket = Socket::new(shared.clone(), transport, received);
    let is_authenticated = socket.is_authenticated.clone();
    let mut evicted = pin!(async {
        tokio::select! {
            () = handshake.evicted() => return,
            () = peer.authenticated.notified() => drop(handshake),
        }
        is_authenticated.store(true, Ordering::Relaxed);
        // This wakes the task, so that the connection reads on.
        tokio::task::yield_now().await;
        pending().await
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(Duration::from_millis(shared.limits.idle_timeout_ms))
        .max_header_size(limit::UNAUTHENTICATED_FRAME_BYTES as usize)
        .max_buf_size(limit::UNAUTHENTICATED_FRAME_BYTES as usize)
        .serve_connection(
            TokioIo::new(socket),
            service_fn(|request| Box::pin(peer.clone().respond(request))),
        );
    let mut result = tokio::select! {
        biased;
        result = poll_fn(|cx| connection.poll_without_shutdown(cx)) => Some(result),
        () = &mut evicted => return None,
        () = shared.shutting_down() => None,
    };
    if result.is_none() {
        Pin::new(&mut connection).graceful_shutdown();
        result = tokio::select! {
            result = poll_fn(|cx| connection.poll_without_shutdown(cx)) => Some(result),
            () = &mut evicted => return None,
            () = overdue(shared) => None,
        };
    }
    let mut transport = connection.into_parts().io.into_inner().transport;
    let error = result.and_then(Result::err);
    if error.as_ref().is_some_and(hyper::Error::is_timeout) {
        shared.metrics.reached(ServerLimit::IdleTimeout);
    }
    let state = std::mem::take(&mut *peer.state());
    if let Some(connection) = state.connection {
        let reason = error.map(|error| error.to_string());
        info!(connection, peer = %address, requests = state.requests, reason, "connection closed");
    }
    match state.foreign_request {
        // Only a new connection can become a WebSocket. The close makes a proxy open one.
        Some(request) if !request.headers().contains_key(header::UPGRADE) => {
            Some((transport, request))
        }
        _ => {
            linger(shared, &mut transport).await;
            None
        }
    }
}

/// Waits until a shutdown has no more time for this connection.
async fn overdue(shared: &SharedState) {
    // The sender lives in `shared`, so this only returns when the stage changes.
    let _ = shared.signal.subscribe().wait_for(|signal| signal.stage == ServerStage::Closing).await;
    tokio::time::sleep(CLOSING_TIMEOUT).await;
}
