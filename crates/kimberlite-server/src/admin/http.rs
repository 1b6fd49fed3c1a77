//! The admin port: metrics and health checks over HTTP/1.1, within tight limits.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE};
use hyper::http::request::Parts;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use kimberlite_engine::RecoveryProgress;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tracing::{debug, warn};

use super::health::{HealthChecks, warnings};
use super::metrics_page;
use crate::state::SharedState;

/// Maximum number of connections; a new one evicts another.
const MAX_CONNECTIONS: usize = 32;
/// Time limits for a request's head and for a whole connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a request's head, in bytes and in lines.
const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
/// Pause after `accept` failed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

const NOT_FOUND: &str = "not found; use /metrics, /healthz or /readyz\n";
const PLAIN: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What the admin port reports on.
pub(crate) struct AdminState {
    pub(super) checks: Arc<HealthChecks>,
    pub(crate) recovery: Arc<RecoveryProgress>,
    /// Whether the server has had to wait for its cluster to form.
    pub(super) is_forming: AtomicBool,
    /// Set once the server has started.
    pub(super) shared: OnceLock<Arc<SharedState>>,
}

impl AdminState {
    /// What a server that has not started yet is doing.
    fn progress(&self) -> String {
        let total = self.recovery.segments.load(Ordering::Relaxed);
        let done = self.recovery.replayed_segments.load(Ordering::Relaxed);
        if total > 0 {
            format!("starting: recovering the database, {done} of {total} segments replayed\n")
        } else if self.is_forming.load(Ordering::Relaxed) {
            "starting: waiting for the cluster to form; the log shows why\n".to_string()
        } else {
            "starting: opening the database\n".to_string()
        }
    }
}

/// Serves until the server's threads end, so that it still responds during a shutdown.
pub(super) async fn serve(state: Arc<AdminState>, listener: TcpListener) {
    let mut connections = AdminConnections::default();
    loop {
        let tcp = match listener.accept().await {
            Ok((tcp, _)) => tcp,
            Err(error) => {
                warn!(%error, "cannot accept a connection to the admin port");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        connections.make_room();
        let state = state.clone();
        let has_request = Arc::new(AtomicBool::new(false));
        let request_seen = has_request.clone();
        let task = tokio::spawn(async move {
            // Whether it finished or timed out makes no difference here.
            let served = serve_connection(&state, tcp, &request_seen);
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, served).await;
        });
        connections.0.push_back(AdminConnection { task: task.abort_handle(), has_request });
    }
}

/// The connections, the oldest first.
#[derive(Default)]
struct AdminConnections(VecDeque<AdminConnection>);

struct AdminConnection {
    task: AbortHandle,
    /// Whether a complete request has arrived.
    has_request: Arc<AtomicBool>,
}

impl AdminConnections {
    /// Makes room for one more. The oldest connection that has sent no request is evicted first, so
    /// that idle connections cannot keep health checks out.
    fn make_room(&mut self) {
        self.0.retain(|connection| !connection.task.is_finished());
        while self.0.len() >= MAX_CONNECTIONS {
            let is_idle = |one: &AdminConnection| !one.has_request.load(Ordering::Relaxed);
            let idle = self.0.iter().position(is_idle);
            if let Some(connection) = self.0.remove(idle.unwrap_or(0)) {
                connection.task.abort();
                debug!("evicted an admin connection for a newer one");
            }
        }
    }
}

async fn serve_connection(state: &AdminState, tcp: TcpStream, has_request: &AtomicBool) {
    let service = service_fn(|request: Request<Incoming>| {
        has_request.store(true, Ordering::Relaxed);
        let Parts { method, uri, .. } = request.into_parts().0;
        async move { Ok::<_, Infallible>(route(state, &method, uri.path()).await) }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS)
        .serve_connection(TokioIo::new(tcp), service)
        .await;
    if let Err(error) = served {
        debug!(%error, "a connection to the admin port failed");
    }
}

/// Responds to a request; its body is ignored.
async fn route(state: &AdminState, method: &Method, path: &str) -> Response<Full<Bytes>> {
    if method != Method::GET && method != Method::HEAD {
        let mut refused = respond(StatusCode::METHOD_NOT_ALLOWED, PLAIN, "use GET or HEAD\n");
        refused.headers_mut().insert(ALLOW, hyper::header::HeaderValue::from_static("GET, HEAD"));
        return refused;
    }
    let checks = &state.checks;
    let Some(shared) = state.shared.get() else {
        return match path {
            "/healthz" => respond(StatusCode::OK, PLAIN, format!("ok\n{}", state.progress())),
            "/metrics" | "/readyz" => {
                respond(StatusCode::SERVICE_UNAVAILABLE, PLAIN, state.progress())
            }
            _ => respond(StatusCode::NOT_FOUND, PLAIN, NOT_FOUND),
        };
    };
    match path {
        "/metrics" => {
            let (health, disk, readers) =
                tokio::join!(checks.check(shared), checks.disk_use(), checks.readers.list(shared));
            let page = metrics_page::render(shared, health.is_ok(), disk, &readers);
            respond(StatusCode::OK, PROMETHEUS, page)
        }
        "/healthz" => health_response(checks.check(shared).await, warnings(shared)),
        "/readyz" => health_response(
            checks.check(shared).await.and_then(|()| shared.readiness()),
            // After a jump the server stays ready, or a balancer would block the confirmation.
            Vec::from_iter(shared.engine.clock_stats().warning),
        ),
        _ => respond(StatusCode::NOT_FOUND, PLAIN, NOT_FOUND),
    }
}

fn health_response(
    result: Result<(), &'static str>,
    warnings: Vec<String>,
) -> Response<Full<Bytes>> {
    let warnings = String::from_iter(warnings.iter().flat_map(|text| ["warning: ", text, "\n"]));
    match result {
        Ok(()) => respond(StatusCode::OK, PLAIN, format!("ok\n{warnings}")),
        Err(why) => respond(StatusCode::SERVICE_UNAVAILABLE, PLAIN, why),
    }
}

fn respond(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, hyper::header::HeaderValue::from_static("no-store"));
    response
}
