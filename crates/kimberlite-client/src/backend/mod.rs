//! Where a client's database is: behind a connection to a server, or in this process.
//!
//! [`Backend`] takes the same requests for both. Every call checks for a fork first and ends by its
//! deadline.

#[cfg(not(target_family = "wasm"))]
pub(crate) mod direct;
#[cfg(feature = "local")]
mod embedded;
mod read_streams;
mod response_stream;
pub(crate) mod server;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::constant::MAX_TIMEOUT_MS;
use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{Actor, ClientOptions, Error, Request, Response, Role, Tagged};

#[cfg(feature = "local")]
use self::embedded::EmbeddedBackend;
pub(crate) use self::response_stream::{FlowControl, ResponseStream};
use self::server::ServerBackend;
use crate::address::{self, Target};
use crate::answer::Answer;
use crate::cancellation::{ClosedFlag, Stop};
use crate::config::{CallOptions, Config};
use crate::connect_options::ConnectOptions;
use crate::process::{self, Process};
use crate::types::StreamId;

/// One client's database, and the person for whom its calls are made.
pub(crate) struct Backend {
    shared: Arc<SharedBackend>,
    actor: Option<Arc<Actor>>,
    /// Replaces the stream id in its requests.
    stream: Option<Arc<NamedStream>>,
}

/// The database, with the configuration that holds for every call.
struct SharedBackend {
    kind: BackendKind,
    addresses: Vec<String>,
    options: ClientOptions,
    tenant_id: u64,
    /// Set when the client is closed: buffered data is not returned after that.
    closed: ClosedFlag,
    read_streams: read_streams::ReadStreams,
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backend").field("addresses", &self.shared.addresses).finish_non_exhaustive()
    }
}

pub(crate) const UNKNOWN_LOG_ID: [u8; 16] = [0; 16];

enum BackendKind {
    Server(ServerBackend),
    #[cfg(feature = "local")]
    Embedded(Arc<EmbeddedBackend>),
    #[cfg(not(target_family = "wasm"))]
    Direct(direct::DirectBackend),
}

impl Backend {
    pub(crate) async fn open(config: Config, extra: ConnectOptions) -> Result<Backend, Error> {
        process::mark_used();
        config.check()?;
        if extra.token_file.is_some() && config.auth_token.is_some() {
            return Err(Error::invalid("auth_token and token_file are both set; use one of them"));
        }
        let tenant_id = config.tenant_id;
        let target = address::parse(&config.addresses)?;
        let (addresses, options) = (config.addresses.clone(), config.options.clone());
        let closed = ClosedFlag::default();
        let kind = match target {
            Target::Servers(servers) => {
                config.check_tls_is_used(&servers)?;
                BackendKind::Server(ServerBackend::connect(config, &extra, servers).await?)
            }
            #[cfg(feature = "local")]
            Target::Embedded(address, parameters) => {
                let opened =
                    EmbeddedBackend::open(&config, &extra, address, parameters, closed.clone());
                BackendKind::Embedded(opened.await?)
            }
            #[cfg(not(feature = "local"))]
            Target::Embedded(..) => {
                return Err(Error::invalid(format!(
                    "address {:?} names an embedded database, but this build has none; use a \
                     server",
                    addresses[0]
                )));
            }
        };
        let read_streams = Default::default();
        let shared =
            Arc::new(SharedBackend { kind, addresses, options, tenant_id, closed, read_streams });
        Ok(Backend { shared, actor: None, stream: None })
    }

    /// A database behind an executor, which also knows for whom the calls are made.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn direct(
        executor: Arc<dyn direct::Executor>,
        tenant_id: u64,
        log_id: [u8; 16],
    ) -> Backend {
        let shared = SharedBackend {
            kind: BackendKind::Direct(direct::DirectBackend { executor, log_id }),
            addresses: Vec::new(),
            options: ClientOptions::default(),
            tenant_id,
            closed: ClosedFlag::default(),
            read_streams: Default::default(),
        };
        Backend { shared: Arc::new(shared), actor: None, stream: None }
    }

    /// The same database for calls on behalf of a person.
    pub(crate) fn acting_for(&self, actor: Actor) -> Result<Backend, Error> {
        actor.check()?;
        Ok(Backend { shared: Arc::clone(&self.shared), actor: Some(Arc::new(actor)), stream: None })
    }

    /// The same database for reads or appends of the stream with this name.
    pub(crate) fn for_stream(&self, name: &str) -> Backend {
        self.with_names(NamedStream::new(name))
    }

    /// The same database for a call that depends on these stream names.
    pub(crate) fn with_names(&self, names: NamedStream) -> Backend {
        let stream = Some(Arc::new(names));
        Backend { shared: Arc::clone(&self.shared), actor: self.actor.clone(), stream }
    }

    /// The same database for requests that address streams by id.
    pub(crate) fn without_stream(&self) -> Backend {
        Backend { shared: Arc::clone(&self.shared), actor: self.actor.clone(), stream: None }
    }

    /// The same database for a subscription, which fails if a server has another id for the name.
    pub(crate) fn pinned_to(&self, name: &str, id: StreamId) -> Backend {
        let stream = NamedStream::new(name);
        stream.reached(id.0);
        Backend { stream: Some(Arc::new(stream)), ..self.without_stream() }
    }

    pub(crate) fn cached_stream_id(&self, name: &str) -> Option<StreamId> {
        match &self.shared.kind {
            BackendKind::Server(server) => server.cached_stream_id(name).map(StreamId),
            #[cfg(feature = "local")]
            BackendKind::Embedded(_) => None,
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(_) => None,
        }
    }

    pub(crate) fn read_streams(&self) -> &read_streams::ReadStreams {
        &self.shared.read_streams
    }

    /// The stream's name, unless a call has already reached the stream.
    pub(crate) fn unresolved_name(&self) -> Option<&str> {
        self.stream.as_ref().filter(|stream| stream.stream_id() == 0).map(|stream| stream.name())
    }

    /// Makes calls by name fail unless the name has this id.
    pub(crate) fn pin(&self, stream_id: u64) {
        self.stream.iter().for_each(|stream| stream.reached(stream_id));
    }

    /// The stream that a successful request for `requested` has reached.
    pub(crate) fn reached(&self, requested: StreamId) -> StreamId {
        self.stream.as_ref().map_or(requested, |stream| StreamId(stream.stream_id()))
    }

    pub(crate) fn actor(&self) -> Option<&Actor> {
        self.actor.as_deref()
    }

    pub(crate) fn addresses(&self) -> &[String] {
        &self.shared.addresses
    }

    pub(crate) fn options(&self) -> &ClientOptions {
        &self.shared.options
    }

    pub(crate) fn tenant_id(&self) -> u64 {
        self.shared.tenant_id
    }

    /// The process that opened the client. No other may use it.
    pub(crate) fn process(&self) -> Process {
        self.shared.closed.process
    }

    /// Tells whether the client was closed.
    pub(crate) fn closed(&self) -> &ClosedFlag {
        &self.shared.closed
    }

    /// Whether the database is in this process, so that calls may wait for its disk.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn is_embedded(&self) -> bool {
        !matches!(self.shared.kind, BackendKind::Server(_))
    }

    /// Whether the database has several members.
    pub(crate) fn is_cluster(&self) -> bool {
        match &self.shared.kind {
            BackendKind::Server(server) => server.is_cluster(),
            #[cfg(feature = "local")]
            BackendKind::Embedded(_) => false,
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(_) => false,
        }
    }

    /// The identity of the database, for which a client may first have to reach a server.
    pub(crate) async fn connected_log_id(&self, options: &CallOptions) -> Result<[u8; 16], Error> {
        self.process().check()?;
        if self.log_id() == UNKNOWN_LOG_ID
            && let BackendKind::Server(server) = &self.shared.kind
        {
            server.await_connection(Duration::from_millis(self.timeout_ms(options)?)).await?;
        }
        Ok(self.log_id())
    }

    /// The identity of the database; [`UNKNOWN_LOG_ID`] until a server has been reached.
    pub(crate) fn log_id(&self) -> [u8; 16] {
        match &self.shared.kind {
            BackendKind::Server(server) => server.log_id(),
            #[cfg(feature = "local")]
            BackendKind::Embedded(embedded) => embedded.identity.log_id,
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(direct) => direct.log_id,
        }
    }

    /// The deadline of a call with these options, in milliseconds. INVALID_ARGUMENT if it is out of
    /// bounds.
    pub(crate) fn timeout_ms(&self, options: &CallOptions) -> Result<u64, Error> {
        let timeout_ms = options.timeout_ms.unwrap_or(self.shared.options.timeout_ms);
        if !(1..=MAX_TIMEOUT_MS).contains(&timeout_ms) {
            let detail =
                format!("timeout_ms is {timeout_ms}; it must be from 1 to {MAX_TIMEOUT_MS}");
            return Err(Error::invalid(detail));
        }
        Ok(timeout_ms)
    }

    /// Sends a request and returns the whole response. `stop` can cancel it, so that the error of
    /// an append carries its key.
    pub(crate) fn call<'a>(
        &'a self,
        request: impl Into<Tagged<Request>>,
        payload: Bytes,
        options: &'a CallOptions,
        stop: Option<&'a Stop>,
    ) -> impl Future<Output = Result<Answer, Error>> {
        // Only this conversion is generic, so the future is compiled once.
        self.call_tagged(request.into(), payload, options, stop)
    }

    async fn call_tagged(
        &self,
        request: Tagged<Request>,
        payload: Bytes,
        options: &CallOptions,
        stop: Option<&Stop>,
    ) -> Result<Answer, Error> {
        self.process().check()?;
        let timeout = Duration::from_millis(self.timeout_ms(options)?);
        let stream = self.stream.as_ref().filter(|stream| stream.applies_to(&request.body));
        match &self.shared.kind {
            BackendKind::Server(server) => {
                let (actor, stream) = (self.actor.clone(), stream.cloned());
                server.call(actor, stream, request, payload, timeout, stop).await
            }
            #[cfg(feature = "local")]
            BackendKind::Embedded(embedded) => {
                embedded
                    .call(
                        self.actor.clone(),
                        stream.map(Arc::as_ref),
                        &mut { request },
                        payload,
                        timeout,
                        stop,
                    )
                    .await
            }
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(direct) => {
                Box::pin(direct.call(stream.map(Arc::as_ref), request, payload, timeout)).await
            }
        }
    }

    /// Sends a request and returns the response's body, and its payload as it arrives. The deadline
    /// bounds the wait for the body.
    pub(crate) async fn stream(
        &self,
        request: Tagged<Request>,
        options: &CallOptions,
    ) -> Result<(Tagged<Response>, ResponseStream), Error> {
        self.process().check()?;
        let timeout = Duration::from_millis(self.timeout_ms(options)?);
        match &self.shared.kind {
            BackendKind::Server(server) => {
                let (body, stream) = server
                    .stream(self.actor.clone(), self.stream.clone(), request, timeout)
                    .await?;
                Ok((body, ResponseStream::Server(stream)))
            }
            #[cfg(feature = "local")]
            BackendKind::Embedded(embedded) => {
                let (body, stream) = embedded.stream(self.actor.clone(), request, timeout).await?;
                Ok((body, ResponseStream::Embedded(stream)))
            }
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(direct) => {
                let execution =
                    Arc::clone(&direct.executor).execute(request, Bytes::new(), timeout);
                execution.await.map(|(body, chunks)| (body, ResponseStream::Direct(chunks)))
            }
        }
    }

    /// Replaces the token, and returns its principal and role.
    pub(crate) async fn set_token(
        &self,
        token: &str,
        options: &CallOptions,
    ) -> Result<(String, Role), Error> {
        self.closed().check()?;
        let timeout = Duration::from_millis(self.timeout_ms(options)?);
        match &self.shared.kind {
            BackendKind::Server(server) => server.set_token(token, timeout).await,
            #[cfg(feature = "local")]
            BackendKind::Embedded(embedded) => {
                Ok((embedded.identity.principal.clone(), Role::Admin))
            }
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(_) => Err(Error::invalid("this client has no token to replace")),
        }
    }

    pub(crate) async fn close(&self, timeout_ms: u64) -> Result<(), Error> {
        self.process().check()?;
        let timeout = Duration::from_millis(timeout_ms);
        self.shared.closed.set();
        match &self.shared.kind {
            BackendKind::Server(server) => server.close(timeout).await,
            #[cfg(feature = "local")]
            BackendKind::Embedded(embedded) => embedded.close(timeout).await,
            #[cfg(not(target_family = "wasm"))]
            BackendKind::Direct(_) => Ok(()),
        }
    }
}
