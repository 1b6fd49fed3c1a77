//! The web console's HTTP side: its files, its sign-in settings, the user's rights and the server's
//! health. The page gets everything else as an ordinary WebSocket client of the same port.

mod files;
mod health;
mod response;
mod session;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::{Method, Request, StatusCode, header};
use kimberlite_engine::Caller;
use kimberlite_wire::{Error, ErrorCode};
use serde_json::{Value, json};

use self::files::Files;
use self::response::Response;
use crate::admin::health::HealthChecks;
use crate::config::console::origin;
use crate::config::{ConsoleConfig, ServerConfig};
use crate::handshake;
use crate::net::transport::Transport;
use crate::state::SharedState;

const PREFIX: &str = "/console/";

/// The content security policy. Further origins are appended to its last directive.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; \
    img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; connect-src 'self'";

/// An enabled console.
pub(crate) struct Console {
    config: ConsoleConfig,
    is_removal_enabled: bool,
    /// The current `oidc.issuer`.
    issuer: Mutex<String>,
    files: Result<Files, Error>,
    checks: Arc<HealthChecks>,
}

impl std::fmt::Debug for Console {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Console").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Console {
    /// Returns `None` if it is disabled. Missing files do not prevent the database from starting.
    pub(crate) fn load(config: &ServerConfig, checks: &Arc<HealthChecks>) -> Option<Arc<Self>> {
        let files = config.console.enabled.then(|| Files::load(&config.console.directory))?;
        let issuer = Mutex::new(config.oidc.issuer.clone());
        Some(Arc::new(Console {
            config: config.console.clone(),
            is_removal_enabled: config.removal.enabled,
            issuer,
            files,
            checks: checks.clone(),
        }))
    }

    pub(crate) fn reload(&self, config: &ServerConfig) {
        self.issuer.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&config.oidc.issuer);
    }

    /// Its URL, or why its files are unavailable.
    pub(crate) fn url(&self, address: SocketAddr, has_tls: bool) -> Result<String, Error> {
        let scheme = if has_tls { "https" } else { "http" };
        self.files.as_ref().map(|_| format!("{scheme}://{address}{PREFIX}")).map_err(Error::clone)
    }

    /// Responds to one request and closes the connection.
    pub(crate) async fn serve(
        &self,
        shared: &Arc<SharedState>,
        mut transport: Transport,
        request: Request<()>,
        peer: SocketAddr,
    ) -> io::Result<()> {
        let response = self.respond(shared, &request, peer).await;
        let policy = self.policy(shared);
        let stall = Duration::from_millis(shared.limits.stall_timeout_ms);
        response.send(&mut transport, &policy, request.method() != Method::HEAD, stall).await?;
        handshake::linger(shared, &mut transport).await;
        Ok(())
    }

    async fn respond(
        &self,
        shared: &Arc<SharedState>,
        request: &Request<()>,
        peer: SocketAddr,
    ) -> Response {
        if ![Method::GET, Method::HEAD].contains(request.method()) {
            return Response::status(StatusCode::METHOD_NOT_ALLOWED).with("Allow", "GET, HEAD");
        }
        let path = request.uri().path();
        match (path.strip_prefix(PREFIX), &self.files) {
            (None, _) if matches!(path, "/" | "/console") => {
                // A relative location keeps the prefix that a proxy has removed.
                Response::status(StatusCode::FOUND).with("Location", "console/")
            }
            (None, _) => Response::status(StatusCode::NOT_FOUND),
            (Some("config"), _) => Response::json(&json!({ "oidc": self.oidc() })),
            (Some("health"), _) => self.health(shared, request, peer).await.unwrap_or_else(failure),
            (Some("session"), _) => {
                caller(shared, request, peer).await.map_or_else(failure, |who| {
                    let idle_ms = self.config.idle_timeout_ms;
                    Response::json(&session::report(&who, self.is_removal_enabled, idle_ms))
                })
            }
            (Some(name), Ok(files)) => files.get(name, header_text(request, header::IF_NONE_MATCH)),
            // The error has a path, which is only for the operator.
            (Some(_), Err(_)) => Response::text(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("The console is not installed. {}", files::REMEDY),
            ),
        }
    }

    /// Like `cluster_status`, the report is only for admins of all tenants; others get null.
    async fn health(
        &self,
        shared: &Arc<SharedState>,
        request: &Request<()>,
        peer: SocketAddr,
    ) -> Result<Response, Error> {
        if !caller(shared, request, peer).await?.is_admin_of_all() {
            return Ok(Response::json(&Value::Null));
        }
        Ok(Response::json(&health::report(shared, &self.checks).await))
    }

    /// The provider, if single sign-on is configured.
    fn issuer(&self) -> Option<String> {
        let issuer = self.issuer.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (!issuer.is_empty() && !self.config.client_id.is_empty()).then_some(issuer)
    }

    fn oidc(&self) -> Option<Value> {
        let issuer = self.issuer()?;
        Some(json!({
            "issuer": issuer,
            "clientId": self.config.client_id,
            "scope": self.config.scope,
            "resource": self.config.resource,
            "audience": self.config.audience,
        }))
    }

    /// Members are allowed because a client follows the leader.
    fn policy(&self, shared: &SharedState) -> String {
        let members = shared.member_addresses().into_iter().map(|address| {
            let member = kimberlite_wire::endpoint::Endpoint::of(&address);
            format!("{}://{}", if member.is_tls { "wss" } else { "ws" }, member.name)
        });
        let urls = members.chain(self.issuer()).chain(self.config.connect_origins.iter().cloned());
        let origins = urls.filter_map(|url| origin(&url));
        std::iter::once(POLICY.to_string()).chain(origins).collect::<Vec<_>>().join(" ")
    }
}

async fn caller(
    shared: &Arc<SharedState>,
    request: &Request<()>,
    peer: SocketAddr,
) -> Result<Arc<Caller>, Error> {
    let tenant = request.uri().query().and_then(|q| q.strip_prefix("tenant=")?.parse().ok());
    let tenant = tenant.ok_or_else(|| Error::invalid("the query must be ?tenant=NUMBER"))?;
    let token = header_text(request, header::AUTHORIZATION).strip_prefix("Bearer ");
    handshake::http_caller(shared, token.unwrap_or_default(), tenant, peer).await
}

/// The value of a header; empty if it is absent or not UTF-8.
fn header_text(request: &Request<()>, name: header::HeaderName) -> &str {
    let value = request.headers().get(name);
    value.and_then(|value| std::str::from_utf8(value.as_bytes()).ok()).unwrap_or_default()
}

fn failure(error: Error) -> Response {
    let status = match error.code {
        ErrorCode::AuthFailed => {
            let response = Response::text(StatusCode::UNAUTHORIZED, error.detail);
            return response.with("WWW-Authenticate", "Bearer");
        }
        ErrorCode::PermissionDenied | ErrorCode::TenantNotFound => StatusCode::FORBIDDEN,
        _ if error.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    Response::text(status, error.detail)
}
