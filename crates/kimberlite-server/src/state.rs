//! The state that all connections of a server share: limits, counters, tokens, and the shutdown.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockWriteGuard};

use kimberlite_cluster::{Member, Role};
use kimberlite_engine::{BoxFuture, Engine, TaggedResponse};
use kimberlite_wire::Error;
use tokio::sync::{Notify, watch};
use tokio_rustls::TlsAcceptor;

use crate::auth::login_throttle::LoginThrottle;
use crate::auth::oidc::provider::Provider;
use crate::auth::pending::PendingHandshakes;
use crate::auth::registry::TokenRegistry;
use crate::budget::{BufferMemory, RequestMemory};
use crate::cluster::Cluster;
use crate::config::tls::{CertificateFile, TlsSettings};
use crate::config::validity::CertificateValidity;
use crate::config::{LimitsConfig, ServerConfig, tls};
use crate::metrics::Metrics;
use crate::net::threads::IoThreads;
use crate::process::descriptor_limit;
use crate::reload_status::ReloadStatus;

/// Files other than connections: the log's, the admin port's, and what the system needs.
const OTHER_FILES: u64 = 2 * crate::config::RESERVED_FILES;
/// Minimum number of connections, however few files the process may open.
const MIN_CONNECTIONS: u64 = 16;

/// The stages of a server's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ServerStage {
    /// Accepting connections and requests.
    #[default]
    Running,
    /// Finishing in-flight requests.
    Draining,
    /// Ending the remaining requests and closing.
    Closing,
}

/// What every connection watches for changes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ServerSignal {
    pub(crate) stage: ServerStage,
    /// Incremented by every reload of the tokens, and when a provider withdraws a key.
    pub(crate) generation: u64,
    /// Incremented whenever a member has been without a leader for too long.
    pub(crate) outages: u64,
}

/// The engine's response to one request.
pub(crate) type ResponseFuture = BoxFuture<'static, Result<TaggedResponse, Error>>;
/// Answers a request with its payload, in a test.
#[cfg(test)]
type StubHandler = dyn Fn(kimberlite_wire::Request, bytes::Bytes) -> ResponseFuture + Send + Sync;

/// The state that all connections of a server share.
pub(crate) struct SharedState {
    pub(crate) engine: Engine,
    /// `None` on a single node.
    pub(crate) cluster: Option<Cluster>,
    /// Once a test has set it, it gets the requests instead of the engine.
    #[cfg(test)]
    pub(crate) stub: std::sync::OnceLock<Box<StubHandler>>,
    pub(crate) io_threads: IoThreads,
    pub(crate) limits: LimitsConfig,
    /// Maximum number of authenticated connections: as configured, or fewer if the process may not
    /// open enough files.
    pub(crate) max_connections: usize,
    pub(crate) requests: RequestMemory,
    pub(crate) buffers: Arc<BufferMemory>,
    pub(crate) query_total_bytes: u64,
    /// `resources.memory_bytes`.
    pub(crate) memory_bytes: u64,
    pub(crate) handshakes: Arc<PendingHandshakes>,
    pub(crate) metrics: Metrics,
    pub(crate) reloads: ReloadStatus,
    pub(crate) signal: watch::Sender<ServerSignal>,
    pub(crate) allow_plaintext: bool,
    credentials: RwLock<Credentials>,
    login_throttle: Mutex<LoginThrottle>,
    connections: Arc<AtomicUsize>,
    inflight: Arc<AtomicUsize>,
    subscriptions: Arc<AtomicUsize>,
    /// Number of tasks that serve or refuse a connection.
    tasks: AtomicUsize,
    tasks_done: Notify,
    next_id: AtomicUsize,
}

/// What a reload replaces: tokens and certificates.
pub(crate) struct Credentials {
    pub(crate) tokens: Arc<TokenRegistry>,
    pub(crate) tls: Option<TlsSettings>,
    /// The certificates of the links between members.
    pub(crate) link_files: Vec<CertificateFile>,
}

impl std::fmt::Debug for SharedState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedState").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Reads the files. INVALID_ARGUMENT names the one that is unusable.
    pub(crate) fn load(config: &ServerConfig) -> Result<Credentials, Error> {
        let tls = config.tls.as_ref().map(tls::load).transpose()?;
        let (providers, loaded) = Provider::load_all(config, &[]);
        loaded?;
        let tokens = Arc::new(TokenRegistry::default().replaced_by(config, providers));
        Ok(Credentials { tokens, tls, link_files: Vec::new() })
    }

    /// The files that are used with clients and members.
    fn files(&self) -> impl Iterator<Item = &CertificateFile> {
        self.tls.iter().flat_map(|tls| &tls.files).chain(&self.link_files)
    }
}

impl SharedState {
    /// Expects a valid configuration.
    pub(crate) fn new(
        config: &ServerConfig,
        engine: Engine,
        cluster: Option<Cluster>,
        credentials: Credentials,
        io_threads: IoThreads,
    ) -> Arc<SharedState> {
        Arc::new(SharedState {
            engine,
            cluster,
            #[cfg(test)]
            stub: std::sync::OnceLock::new(),
            io_threads,
            limits: config.limits.clone(),
            memory_bytes: config.resources.memory_bytes,
            max_connections: max_connections(&config.limits),
            requests: RequestMemory::new(
                config.limits.total_queue_bytes,
                config.limits.tenant_queue_bytes,
            ),
            buffers: BufferMemory::new(config.limits.total_buffer_bytes),
            query_total_bytes: config.query.total_memory_bytes,
            handshakes: PendingHandshakes::new(config.limits.max_handshakes),
            metrics: Metrics::new(),
            reloads: ReloadStatus::default(),
            signal: watch::Sender::new(ServerSignal::default()),
            allow_plaintext: config.allow_plaintext || config.tls.is_none(),
            credentials: RwLock::new(credentials),
            login_throttle: Mutex::new(LoginThrottle::new(&config.limits)),
            connections: Arc::default(),
            inflight: Arc::default(),
            subscriptions: Arc::default(),
            tasks: AtomicUsize::new(0),
            tasks_done: Notify::new(),
            next_id: AtomicUsize::new(1),
        })
    }

    /// The tokens and certificates, for a reload.
    pub(crate) fn credentials_mut(&self) -> RwLockWriteGuard<'_, Credentials> {
        // Its fields are only replaced as a whole, so a poisoned lock still holds a valid value.
        self.credentials.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the connections whose tokens no longer grant the same.
    pub(crate) fn recheck_tokens(&self) {
        self.signal.send_modify(|signal| signal.generation += 1);
    }

    /// The current tokens.
    pub(crate) fn tokens(&self) -> Arc<TokenRegistry> {
        self.credentials.read().unwrap_or_else(PoisonError::into_inner).tokens.clone()
    }

    /// The current TLS settings, if any.
    pub(crate) fn tls(&self) -> Option<TlsAcceptor> {
        let credentials = self.credentials.read().unwrap_or_else(PoisonError::into_inner);
        credentials.tls.as_ref().map(|tls| TlsAcceptor::from(tls.rustls.clone()))
    }

    /// The validity of every certificate file in use.
    pub(crate) fn certificates(&self) -> Vec<CertificateValidity> {
        let credentials = self.credentials.read().unwrap_or_else(PoisonError::into_inner);
        credentials.files().filter_map(|file| file.validity.clone()).collect()
    }

    /// Those files, and the CAs and key files of the OIDC providers.
    pub(crate) fn certificate_files(&self) -> Vec<CertificateFile> {
        let credentials = self.credentials.read().unwrap_or_else(PoisonError::into_inner);
        let of_provider = credentials.tokens.providers.iter().flat_map(|oidc| &oidc.files);
        credentials.files().chain(of_provider).cloned().collect()
    }

    /// Why clients reject this server's certificate chain, if they do.
    pub(crate) fn certificate_problem(&self) -> Option<&'static str> {
        let credentials = self.credentials.read().unwrap_or_else(PoisonError::into_inner);
        credentials.tls.as_ref()?.problem()
    }

    pub(crate) fn login_throttle(&self) -> MutexGuard<'_, LoginThrottle> {
        // Nothing can panic while it is held.
        self.login_throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does a member's work in the background, for as long as the server runs.
    pub(crate) async fn serve_cluster(self: Arc<SharedState>) {
        let Some(cluster) = &self.cluster else { return };
        let report_outages = async {
            let mut role = cluster.member.role();
            while role.changed().await.is_ok() {
                if *role.borrow() == Role::Unavailable {
                    self.signal.send_modify(|signal| signal.outages += 1);
                }
            }
        };
        tokio::join!(cluster.keep_tenants(), report_outages);
    }

    /// Where clients should send their writes; empty for here, or if that is unknown.
    pub(crate) fn leader_address(&self) -> String {
        self.named_member().and_then(Member::leader_address).unwrap_or_default()
    }

    /// Where else clients can reach the database.
    pub(crate) fn member_addresses(&self) -> Vec<String> {
        self.named_member().map(Member::client_addresses).unwrap_or_default()
    }

    /// This member, if clients can reach members by their own addresses.
    fn named_member(&self) -> Option<&Member> {
        self.cluster.as_ref().filter(|cluster| !cluster.is_behind_balancer).map(|c| &*c.member)
    }

    /// Enters a stage.
    pub(crate) fn enter(&self, stage: ServerStage) {
        self.signal.send_modify(|signal| signal.stage = stage);
    }

    /// Waits until the server shuts down.
    pub(crate) async fn shutting_down(&self) {
        let mut receiver = self.signal.subscribe();
        // The sender lives in `self`, so this only returns when the stage changes.
        let _ = receiver.wait_for(|signal| signal.stage != ServerStage::Running).await;
    }

    /// Whether the server has begun to shut down.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.signal.borrow().stage != ServerStage::Running
    }

    /// Whether clients should connect to this server, or why not.
    pub(crate) fn readiness(&self) -> Result<(), &'static str> {
        if self.is_shutting_down() {
            Err("the server is shutting down\n")
        } else if self.certificate_problem().is_some() {
            Err("a certificate in tls.certificate_file has expired or is not valid yet\n")
        } else if self.cluster.as_ref().is_some_and(|cluster| !cluster.is_ready()) {
            Err("this member has no leader, or is still catching up\n")
        } else {
            Ok(())
        }
    }

    /// The number of a new connection in the log.
    pub(crate) fn next_id(&self) -> usize {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Whether the log accepts changes: not after it has failed or the database has stopped.
    pub(crate) fn accepts_changes(&self) -> bool {
        self.engine.is_open() && !self.engine.commit_stats().failed.load(Ordering::Relaxed)
    }

    /// Counts an authenticated connection, unless there are too many.
    pub(crate) fn connection_permit(&self) -> Option<Permit> {
        Permit::acquire(&self.connections, self.max_connections)
    }

    /// Counts an in-flight request, unless there are too many.
    pub(crate) fn request_permit(&self, bound: usize) -> Option<Permit> {
        Permit::acquire(&self.inflight, bound)
    }

    /// Counts a subscription until the result is dropped.
    pub(crate) fn count_subscription(&self) -> Option<Permit> {
        Permit::acquire(&self.subscriptions, usize::MAX)
    }

    pub(crate) fn connections_open(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn requests_inflight(&self) -> usize {
        self.inflight.load(Ordering::Relaxed)
    }

    pub(crate) fn subscriptions(&self) -> usize {
        self.subscriptions.load(Ordering::Relaxed)
    }

    /// Counts a task that serves a connection until the result is dropped.
    pub(crate) fn begin_task(self: &Arc<SharedState>) -> ConnectionTask {
        self.tasks.fetch_add(1, Ordering::AcqRel);
        ConnectionTask(self.clone())
    }

    /// Waits until no task is left.
    pub(crate) async fn all_tasks_done(&self) {
        while self.tasks.load(Ordering::Acquire) > 0 {
            self.tasks_done.notified().await;
        }
    }
}

/// The configured maximum of connections, reduced to what the limit of open files allows.
fn max_connections(limits: &LimitsConfig) -> usize {
    let wanted = limits.max_connections as u64;
    let others = limits.max_handshakes as u64 + OTHER_FILES;
    let Some(files) = descriptor_limit().filter(|files| *files < wanted + others) else {
        return limits.max_connections;
    };
    let possible = files.saturating_sub(others).max(MIN_CONNECTIONS).min(wanted);
    tracing::warn!(
        open_files = files,
        max_connections = possible,
        "limits.max_connections is {wanted}, but the process may only open {files} files; raise \
         that limit (ulimit -n, LimitNOFILE) to {}, or lower limits.max_connections",
        wanted + others + crate::config::MAX_DEFAULT_OPEN_FILES
    );
    // It is at most the configured number, which is a usize.
    possible as usize
}

/// One of a limited number of permits, returned on drop.
#[derive(Debug)]
pub(crate) struct Permit(Arc<AtomicUsize>);

impl Permit {
    fn acquire(taken: &Arc<AtomicUsize>, limit: usize) -> Option<Permit> {
        let more = |count: usize| (count < limit).then_some(count + 1);
        taken.try_update(Ordering::AcqRel, Ordering::Relaxed, more).ok()?;
        Some(Permit(taken.clone()))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Counts a task that serves a connection, until it is dropped.
pub(crate) struct ConnectionTask(Arc<SharedState>);

impl Drop for ConnectionTask {
    fn drop(&mut self) {
        if self.0.tasks.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.tasks_done.notify_one();
        }
    }
}
