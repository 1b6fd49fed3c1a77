//! Takes one request from its head to the start of its response.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Uri};
use kimberlite_client::{CallOptions, Client};
use kimberlite_wire::{Actor, ClientOptions, Error, ErrorCode, Operation};
use tokio::sync::Notify;
use tracing::info;

use super::fields::Fields;
use super::handlers::Call;
use super::output::{EVENT_STREAM, Flushed, JSON, Output, Producer, ResponseBody, Work};
use super::output::{problem_response, response};
use super::problem::Problem;
use super::routes::{OPENAPI, ROUTES, Route, TENANTS};
use super::session::{RequestExecutor, Session};
use super::{input, openapi};
use crate::config::HttpConfig;
use crate::connection::execution::shutting_down;
use crate::handshake::note_refusal;
use crate::net::threads::AssignedThread;
use crate::state::SharedState;

/// The API of a server that has enabled it.
pub(crate) struct HttpApi {
    allowed_origins: Vec<String>,
    document: Bytes,
    default_timeout_ms: u64,
}

impl HttpApi {
    pub(crate) fn new(config: &HttpConfig) -> Option<Arc<HttpApi>> {
        let document = config.enabled.then(|| format!("{:#}\n", openapi::document()))?.into();
        let allowed_origins = config.allowed_origins.clone();
        let default_timeout_ms = ClientOptions::default().timeout_ms;
        Some(Arc::new(HttpApi { allowed_origins, document, default_timeout_ms }))
    }
}

/// Whether a URL belongs to the API.
pub(crate) fn serves(uri: &Uri) -> bool {
    uri.path().starts_with("/v1/") || uri.path() == "/v1"
}

/// What the requests of one connection share.
pub(super) struct Peer {
    pub(super) api: Arc<HttpApi>,
    pub(super) shared: Arc<SharedState>,
    pub(super) address: SocketAddr,
    pub(super) thread: Arc<AssignedThread>,
    /// Notified by the first valid token.
    pub(super) authenticated: Notify,
    pub(super) state: Mutex<PeerState>,
}

#[derive(Default)]
pub(super) struct PeerState {
    session: Option<Arc<Session>>,
    /// Its number in the log, once it has authenticated.
    pub(super) connection: Option<usize>,
    pub(super) requests: u32,
    /// A request that is not for the API, which ends the API's part in the connection.
    pub(super) foreign_request: Option<Request<()>>,
}

impl Peer {
    pub(super) fn state(&self) -> MutexGuard<'_, PeerState> {
        // Nothing can panic while it is held.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An error ends the connection without a response.
    pub(super) async fn respond(
        self: Arc<Peer>,
        request: Request<Incoming>,
    ) -> Result<Response<ResponseBody>, Error> {
        if !serves(request.uri()) {
            self.state().foreign_request = Some(request.map(drop));
            return Err(Error::protocol("the request is not for the API"));
        }
        let (head, body) = request.into_parts();
        let is_allowed =
            |origin: &&HeaderValue| self.api.allowed_origins.iter().any(|o| *origin == o);
        let origin = head.headers.get(header::ORIGIN).filter(is_allowed);
        let response = match head.method == Method::OPTIONS {
            true => preflight(&head, origin.is_some()),
            false => self.route(&head, body).await,
        };
        let mut response = response.unwrap_or_else(|problem| problem_response(&problem));
        let headers = response.headers_mut();
        let mut set = |name, value| headers.insert(name, HeaderValue::from_static(value));
        set(header::CACHE_CONTROL, "no-store");
        set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        // Only a valid token lets a peer keep its connection.
        if !self.state().session.as_ref().is_some_and(|session| session.is_current()) {
            set(header::CONNECTION, "close");
        }
        if let Some(origin) = origin {
            set(header::ACCESS_CONTROL_EXPOSE_HEADERS, "Retry-After");
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        }
        Ok(response)
    }

    async fn route(&self, head: &Parts, body: Incoming) -> Result<Response<ResponseBody>, Problem> {
        if self.shared.is_shutting_down() {
            return Err(shutting_down().into());
        }
        if head.uri.path() == OPENAPI && head.method == Method::GET {
            return Ok(response(StatusCode::OK, JSON, self.api.document.clone()));
        }
        let rest = head.uri.path().strip_prefix(TENANTS).and_then(|rest| rest.split_once('/'));
        let (tenant, path) = rest.unwrap_or_default();
        let candidates = || ROUTES.iter().filter_map(|route| Some((route, route.matches(path)?)));
        let Some((route, stream)) = candidates().find(|(route, _)| head.method == route.method)
        else {
            return Ok(no_route(&Vec::from_iter(candidates().map(|(route, _)| route.method))));
        };
        let tenant_id = tenant.parse().ok().filter(|id| *id != 0 && !tenant.starts_with('+'));
        let tenant_id =
            tenant_id.ok_or_else(|| Error::invalid("the tenant must be a number from 1"))?;
        let session = self.authenticate(head, tenant_id).await?;
        let flushed = Flushed::default();
        let prepared = input::receive(&session, body).await.and_then(|(body, reservation)| {
            let (fields, cloud_events) = input::parse(route, stream, head, &body)?;
            let out = Output::new(&self.shared, flushed.clone());
            Ok((self.prepare(route, &session, fields, cloud_events, out)?, reservation))
        });
        let (work, _reservation) = prepared
            .inspect_err(|p: &Problem| self.shared.metrics.failed(route.operation, &p.error))?;
        let media_type = if route.operation.is_endless() { EVENT_STREAM } else { JSON };
        let producer = Producer { work: guarded(route, session, work), flushed, media_type };
        let response = producer.respond().await;
        if route.is_write() { response.map_err(Problem::of_write) } else { response }
    }

    /// Verifies the token, unless the connection's previous request had the same one.
    async fn authenticate(&self, head: &Parts, tenant_id: u64) -> Result<Arc<Session>, Error> {
        let credentials = head.headers.get(header::AUTHORIZATION).map(HeaderValue::as_bytes);
        let credentials =
            credentials.and_then(|value| std::str::from_utf8(value).ok()?.split_once(' '));
        let bearer = credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token = bearer.map_or("", |(_, token)| token.trim_ascii());
        let known = self.state().session.take().filter(|session| session.covers(token, tenant_id));
        let session = match known {
            Some(session) => Ok(session),
            None if token.is_empty() => {
                let detail = "the request has no token; send Authorization: Bearer TOKEN";
                Err(Error::new(ErrorCode::AuthFailed, detail))
            }
            None => Session::open(&self.shared, token, tenant_id, self.address).await.map(Arc::new),
        };
        let session =
            session.inspect_err(|error| note_refusal(&self.shared, self.address, error))?;
        let mut state = self.state();
        state.session = Some(session.clone());
        state.requests = state.requests.saturating_add(1);
        if state.connection.is_none() {
            let connection = *state.connection.insert(self.shared.next_id());
            let (peer, principal, tenant) = (self.address, session.caller.principal(), tenant_id);
            info!(connection, %peer, over = "http", principal, tenant, "connection open");
            self.shared.metrics.opened.add(1);
            self.authenticated.notify_one();
        }
        Ok(session)
    }

    /// Validates the fields. Nothing is executed yet.
    fn prepare(
        &self,
        route: &Route,
        session: &Arc<Session>,
        mut fields: Fields,
        cloud_events: Option<Vec<kimberlite_wire::NewEvent>>,
        out: Output,
    ) -> Result<Work, Error> {
        let longest_ms = self.shared.limits.max_request_timeout_ms;
        // The engine has its own limit for queries.
        let is_query = route.operation == Operation::Query;
        let default_ms = if is_query { longest_ms } else { self.api.default_timeout_ms };
        let timeout_ms = fields.number("timeout_ms").unwrap_or(default_ms).min(longest_ms);
        if timeout_ms == 0 {
            return Err(Error::invalid("timeout_ms is 0; it must be at least 1"));
        }
        let executor = Arc::new(RequestExecutor {
            session: session.clone(),
            actor: actor(&mut fields, session)?,
            thread: self.thread.clone(),
            lone_requests: self.state().requests,
            used_ids: OnceLock::new(),
        });
        // A client remembers the streams that it has read, so requests must not share one.
        let (tenant_id, log_id) = (session.caller.tenant_id(), self.shared.engine.log_id());
        let client = Client::direct(executor.clone(), tenant_id, log_id);
        let options = CallOptions::timeout_ms(timeout_ms);
        let call = Call { client, executor, options, cloud_events, out };
        let work = (route.handler)(call, &mut fields)?;
        fields.finish().map(|()| work)
    }
}

/// The person who holds a token may state a purpose without repeating their name.
fn actor(fields: &mut Fields, session: &Session) -> Result<Option<Actor>, Error> {
    let (user, purpose) = (fields.text("Kimberlite-Acting-For"), fields.text("Kimberlite-Purpose"));
    if user.is_none() && purpose.is_none() {
        return Ok(None);
    }
    let user = user.or_else(|| Some(session.caller.actor()?.user.clone()));
    let user =
        user.ok_or_else(|| Error::invalid("Kimberlite-Purpose needs Kimberlite-Acting-For"))?;
    let actor = Actor { user, purpose: purpose.unwrap_or_default() };
    actor.check().map(|()| Some(actor))
}

/// Ends the work when its token lapses or the server stops.
fn guarded(route: &'static Route, session: Arc<Session>, work: Work) -> Work {
    Box::pin(async move {
        tokio::select! {
            biased;
            error = session.interruption(route.operation.is_endless()) => match route.is_write() {
                // The write may still commit, so the cause would be mistaken for its rejection.
                true => Err(Error::new(ErrorCode::Closed, error.detail).into()),
                false => Err(error.into()),
            },
            result = work => result,
        }
    })
}

/// The response to a path that has only these methods.
fn no_route(methods: &[&str]) -> Response<ResponseBody> {
    let status =
        if methods.is_empty() { StatusCode::NOT_FOUND } else { StatusCode::METHOD_NOT_ALLOWED };
    let detail = format!("no route has this method and path; GET {OPENAPI} lists the routes");
    let mut response = problem_response(&Problem::new(status, Error::invalid(detail)));
    let allowed = methods.join(", ").parse().ok().filter(|_| !methods.is_empty());
    response.headers_mut().extend(allowed.map(|methods: HeaderValue| (header::ALLOW, methods)));
    response
}

fn preflight(head: &Parts, is_allowed: bool) -> Result<Response<ResponseBody>, Problem> {
    if !is_allowed {
        let detail = "the request's Origin is not in http.allowed_origins";
        return Err(Error::new(ErrorCode::PermissionDenied, detail).into());
    }
    let mut response = response(StatusCode::NO_CONTENT, JSON, Bytes::new());
    let headers = response.headers_mut();
    // CloudEvents can have any extension, so no fixed list of headers would do.
    let requested = head.headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
    headers.extend(requested.map(|names| (header::ACCESS_CONTROL_ALLOW_HEADERS, names)));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, 600.into());
    Ok(response)
}
