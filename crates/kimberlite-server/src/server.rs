//! A running server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use kimberlite_cluster::MemberThread;
use kimberlite_engine::{BoxFuture, Engine, EngineOptions, Storage};
use kimberlite_wire::{Error, ErrorCode};
use tokio::task::JoinHandle;

use crate::accept::{HttpServices, accept};
use crate::admin::health::{HealthChecks, memory_warning};
use crate::admin::port::AdminPort;
use crate::certificate_monitor::monitor_certificates;
use crate::cluster::Cluster;
use crate::config::addresses::Endpoint;
use crate::config::{ClusterConfig, Problems, ResourcesConfig, ServerConfig, addresses};
use crate::config_audit::ConfigAudit;
use crate::console::Console;
use crate::http_api::HttpApi;
use crate::net::listen;
use crate::net::threads::IoRuntimes;
use crate::oidc_refresh::refresh_keys;
use crate::reload::{PendingReload, ReloadScope, Reloader, set_signing_keys};
use crate::state::{Credentials, ServerStage, SharedState};

/// How long connections may take to send their last responses and close after the grace period.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the database may take to close after that, beyond its last commit. Statements that do
/// not stop are abandoned; only a hanging disk takes longer.
const DATABASE_CLOSING_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a restart waits for in-flight requests. Clients repeat the others on another member.
const RESTART_GRACE: Duration = Duration::from_millis(200);

/// A running server. Dropping it stops it without a grace period; [`Server::shutdown`] lets it
/// finish first.
#[derive(Debug)]
pub struct Server {
    pub(crate) shared: Arc<SharedState>,
    /// The configuration at startup, to find changes that a reload does not apply.
    started_with: ServerConfig,
    reloader: Arc<Reloader>,
    console: Option<Arc<Console>>,
    addresses: Vec<SocketAddr>,
    admin_addresses: Vec<SocketAddr>,
    /// The tasks that accept connections; they end with the server.
    listening: Vec<JoinHandle<()>>,
    /// The thread of a cluster's member.
    member_thread: Option<MemberThread>,
    /// `None` once the server has stopped.
    runtimes: Option<IoRuntimes>,
}

impl Server {
    /// Opens the database, binds every address and starts to serve on the server's own threads. It
    /// blocks until then, and a server that is to join a cluster until the others answer, or else
    /// fails with CLUSTER_UNAVAILABLE. INVALID_ARGUMENT names the wrong option or the address that cannot be
    /// bound, STORAGE the problem with the data directory.
    pub fn start(config: ServerConfig) -> Result<Server, Error> {
        Server::start_at(config, None)
    }

    /// Creates the database of a single server, or lets the members of a new cluster create theirs.
    /// STORAGE if the data directory has a database, or if the marker says that it had one.
    pub fn init(config: &ServerConfig) -> Result<(), Error> {
        config.check()?;
        config.check_unambiguous()?;
        config.init(options_with_keys(&config.sized())?)
    }

    /// `bound` has the client and admin addresses of a server that this one replaces.
    fn start_at(config: ServerConfig, bound: Option<[Vec<Endpoint>; 2]>) -> Result<Server, Error> {
        let mut problems = Problems::default();
        config.find_problems(&mut problems);
        let [endpoints, admin_endpoints] = bound.unwrap_or_else(|| {
            [addresses::resolve, addresses::resolve_admin].map(|it| it(&config, &mut problems))
        });
        let credentials = problems.note(Credentials::load(&config));
        problems.into_result()?;
        config.check_unambiguous()?;
        config.check_database()?;
        // It is only missing if there was a problem.
        let mut credentials = credentials.map_or_else(|| Credentials::load(&config), Ok)?;
        let runtimes = IoRuntimes::start(&config)?;
        let entered = runtimes.first().enter();
        // Sockets are bound before the database is opened, so that a port in use is reported
        // immediately. They listen only afterwards, so that no client waits for a recovery.
        let sockets = listen::bind(&endpoints)?;
        let checks = Arc::new(HealthChecks::new(&config));
        let admin =
            AdminPort::open(listen::bind(&admin_endpoints)?, checks.clone(), runtimes.first())?;
        let signing_keys = config.signing.load(&config)?;
        log_notes(&config);
        let sized = config.sized();
        let ResourcesConfig { memory_bytes, open_files } = sized.resources;
        tracing::info!(memory_bytes, open_files, "the budgets for memory and files");
        let recovery = admin.state.recovery.clone();
        let options = EngineOptions { recovery, ..options_with_keys(&sized)? };
        let (engine, cluster, member_thread) = match config.cluster.load_tls()? {
            None => (open_alone(&sized, options)?, None, None),
            Some((tls, files)) => {
                credentials.link_files = files;
                let clients =
                    sockets[0].local_addr().map_err(|e| Error::invalid(format!("listen: {e}")))?;
                let (cluster, thread) =
                    Cluster::start(&config, options, tls, clients, admin.forming_reporter())?;
                (cluster.member.engine().clone(), Some(cluster), Some(thread))
            }
        };
        config.note_database()?;
        engine.set_max_open_files(usize::try_from(open_files).unwrap_or(usize::MAX));
        engine.set_block_cache_bytes(if config.memory { 0 } else { sized.cache.block_bytes });
        set_signing_keys(&engine, signing_keys);
        engine.set_successors(Some(config.listed_successors()));
        engine.configure_removal(config.removal.settings())?;
        configure_storage(&engine, &config);
        cluster.iter().for_each(|cluster| cluster.configure(&config));
        let shared = SharedState::new(&sized, engine, cluster, credentials, runtimes.threads());
        memory_warning(&shared).inspect(|warning| tracing::warn!("{warning}"));
        runtimes.first().spawn(shared.clone().serve_cluster());
        runtimes.first().spawn(monitor_certificates(shared.clone()));
        runtimes.first().spawn(refresh_keys(shared.clone()));
        let config_audit = ConfigAudit::start(&shared, &config, runtimes.first());
        let reloader = Reloader::new(&shared, &config, config_audit);
        let console = Console::load(&config, &checks);
        let services = HttpServices { console: console.clone(), api: HttpApi::new(&config.http) };
        let listeners = listen::listen(sockets)?;
        let addresses = listeners.iter().map(|(_, address)| *address).collect();
        let mut listening = Vec::new();
        for (listener, _) in listeners {
            listening.push(runtimes.first().spawn(accept(
                shared.clone(),
                services.clone(),
                listener,
            )));
        }
        let (admin_addresses, admin_tasks) = admin.attach(&shared);
        listening.extend(admin_tasks);
        drop(entered);
        let (started_with, runtimes) = (config, Some(runtimes));
        Ok(Server {
            shared,
            started_with,
            reloader,
            console,
            addresses,
            admin_addresses,
            listening,
            member_thread,
            runtimes,
        })
    }

    /// The first address that the server listens on, with the actual port.
    pub fn local_addr(&self) -> SocketAddr {
        // A valid configuration has at least one address, and the first one is always bound.
        self.addresses[0]
    }

    /// Every address that the server listens on.
    pub fn local_addrs(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Every address of the admin port.
    pub fn admin_addrs(&self) -> &[SocketAddr] {
        &self.admin_addresses
    }

    /// The URL of the web console. The error says that it is disabled, or how to install its files.
    pub fn console_url(&self) -> Result<String, Error> {
        let console =
            self.console.as_ref().ok_or_else(|| Error::invalid("console.enabled is false"))?;
        console.url(self.local_addr(), self.started_with.tls.is_some())
    }

    /// Accounted bytes: of in-flight requests, and buffered for connections.
    pub fn accounted_bytes(&self) -> (usize, usize) {
        (self.shared.requests.used(), self.shared.buffers.used())
    }

    /// Whether clients should connect: the server is not shutting down, its certificate is valid
    /// and, in a cluster, it has a leader, votes, and is at most a second behind.
    pub fn is_ready(&self) -> bool {
        self.shared.readiness().is_ok()
    }

    /// The server's database.
    pub fn engine(&self) -> &Engine {
        &self.shared.engine
    }

    /// Why the server can no longer work although it was not stopped: its database ended because of
    /// a defect, or an address no longer accepts connections. Check it from time to time, and start
    /// a new server if it returns an error.
    pub fn failure(&self) -> Option<Error> {
        let engine = &self.shared.engine;
        if !engine.is_open() {
            let stopped = || Error::new(ErrorCode::Internal, "the database has stopped");
            let of_member = self.shared.cluster.as_ref().and_then(|c| c.member.failure());
            return Some(of_member.or_else(|| engine.close_error()).unwrap_or_else(stopped));
        }
        let has_stopped_listening = self.listening.iter().any(JoinHandle::is_finished);
        has_stopped_listening
            .then(|| Error::new(ErrorCode::Internal, "an address no longer accepts connections"))
    }

    /// Lets a member that is new or far behind copy another one's files, and completes when it has
    /// them. The caller must then call [`Server::restart`]. It never completes on a single node.
    #[doc(hidden)]
    pub fn copy_files(&self) -> BoxFuture<'static, ()> {
        let Some(cluster) = &self.shared.cluster else { return Box::pin(std::future::pending()) };
        let member = cluster.member.clone();
        member.enable_file_copies();
        Box::pin(async move { member.has_copied_files().await })
    }

    /// Shuts down, and starts again with the same directory and ports, and with the tokens and
    /// other settings of the last reload.
    #[doc(hidden)]
    pub fn restart(mut self) -> Result<Server, Error> {
        let reloaded = self.reloader.in_force();
        let old = &self.started_with;
        // The other options need a restart by the operator, who may not have prepared it yet.
        let config = ServerConfig {
            tokens: reloaded.tokens,
            oidc: reloaded.oidc,
            oidc_providers: reloaded.oidc_providers,
            tenants: reloaded.tenants,
            tls: reloaded.tls,
            encryption: reloaded.encryption,
            signing: reloaded.signing,
            successors: reloaded.successors,
            cluster: ClusterConfig {
                certificate_file: reloaded.cluster.certificate_file,
                key_file: reloaded.cluster.key_file,
                ca_file: reloaded.cluster.ca_file,
                ..old.cluster.clone()
            },
            ..old.clone()
        };
        let bound = [("listen", &self.addresses), ("admin.listen", &self.admin_addresses)]
            .map(|(option, all)| all.iter().map(|at| Endpoint::bound(option, *at)).collect());
        let scrub_rate = self.engine().scrubber().rate();
        self.stop(RESTART_GRACE)?;
        drop(self);
        let server = Server::start_at(config, Some(bound))?;
        server.engine().scrubber().set_rate(scrub_rate);
        Ok(server)
    }

    /// Stops accepting, finishes in-flight requests for at most `grace`, ends the rest with CLOSED
    /// and closes the database. It blocks until all of that is done, at most some seconds longer
    /// than `grace` or the last commit of accepted changes. TIMEOUT means that the database was
    /// still not closed then, STORAGE that its log could not be closed properly. Acknowledged
    /// changes are durable in any case.
    pub fn shutdown(mut self, grace: Duration) -> Result<(), Error> {
        self.stop(grace)
    }

    fn stop(&mut self, grace: Duration) -> Result<(), Error> {
        let Some(runtimes) = self.runtimes.take() else { return Ok(()) };
        let (shared, listening) = (self.shared.clone(), std::mem::take(&mut self.listening));
        let (done, finished) = mpsc::sync_channel(1);
        runtimes.first().spawn(async move {
            if let Some(cluster) = shared.cluster.as_ref().filter(|_| !grace.is_zero()) {
                cluster.member.hand_over().await;
            }
            shared.enter(ServerStage::Draining);
            if tokio::time::timeout(grace, shared.all_tasks_done()).await.is_err() {
                shared.enter(ServerStage::Closing);
                // Tasks that remain are dropped with the runtime.
                let _ = tokio::time::timeout(CLOSING_TIMEOUT, shared.all_tasks_done()).await;
            }
            // The runtime ends in the background, but the ports must be free for a next start.
            for task in listening {
                task.abort();
                let _ = task.await;
            }
            // The receiver waits below.
            let _ = done.send(());
        });
        let finished = finished.recv();
        let engine = self.shared.engine.clone();
        let closing = engine.clone();
        let is_proven = || engine.commit_stats().proven.load(Ordering::Relaxed);
        let commits = || engine.commit_stats().groups.load(Ordering::Relaxed);
        let member = self.shared.cluster.as_ref().map(|cluster| cluster.member.clone());
        let runtime = runtimes.first().clone();
        let closed = close_within(DATABASE_CLOSING_TIMEOUT, commits, is_proven, move || {
            if let Some(member) = member {
                return runtime.block_on(member.stop());
            }
            closing.close();
            closed_cleanly(&closing)
        });
        drop(self.member_thread.take());
        finished
            .map_err(|_| Error::new(ErrorCode::Internal, "the server's runtime has stopped"))?;
        closed
    }

    /// Counts a reload that failed before its configuration could be read.
    pub fn note_failed_reload(&self) {
        self.reloader.note_failure("configuration");
    }

    /// Applies only the tokens, certificates, keys and new tenants of another configuration.
    /// Connections whose token was removed or grants something else now are closed. An invalid
    /// configuration changes nothing. If certificates or keys are unusable, the previous ones stay
    /// in use, everything else is applied, and the error names them.
    /// Returns the changed options that need a restart.
    pub fn reload(&self, config: &ServerConfig) -> Result<Vec<String>, Error> {
        self.begin_reload(config, ReloadScope::Everything)?.finish()
    }

    /// [`Server::reload`] without waiting for the keys, whose commands may hang. Unless this
    /// returns an error, another thread applies them and passes the result to `done`.
    pub fn start_reload(
        &self,
        config: &ServerConfig,
        done: impl FnOnce(Result<Vec<String>, Error>) + Send + 'static,
    ) -> Result<(), Error> {
        self.finish_in_background(self.begin_reload(config, ReloadScope::Everything)?, done)
    }

    /// [`Server::start_reload`] with the last valid configuration, after a newer one was rejected.
    /// It applies rotated certificates and keys, but does not count as a successful reload.
    pub fn start_file_reload(
        &self,
        last_valid: &ServerConfig,
        done: impl FnOnce(Result<Vec<String>, Error>) + Send + 'static,
    ) -> Result<(), Error> {
        self.finish_in_background(self.begin_reload(last_valid, ReloadScope::Files)?, done)
    }

    fn finish_in_background(
        &self,
        pending: PendingReload,
        done: impl FnOnce(Result<Vec<String>, Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let thread = std::thread::Builder::new().name("kimberlite-keys".to_string());
        thread.spawn(move || done(pending.finish())).map(drop).map_err(|error| {
            self.reloader.note_failure("keys");
            Error::new(ErrorCode::Internal, format!("only the keys were not reloaded: {error}"))
        })
    }

    fn begin_reload(
        &self,
        config: &ServerConfig,
        scope: ReloadScope,
    ) -> Result<PendingReload, Error> {
        config.check().inspect_err(|_| self.note_failed_reload())?;
        self.console.iter().for_each(|console| console.reload(config));
        log_notes(config);
        let member = self.member_thread.as_ref();
        // A cluster's leader creates them in the background.
        let create_tenants =
            || if member.is_some() { Ok(()) } else { ensure_tenants(self.engine(), config) };
        Ok(self.reloader.begin(config, scope, member, create_tenants))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // There is nobody left to report an error to.
        let _ = self.stop(Duration::ZERO);
    }
}

/// Closes the database on a separate thread and waits until a period of `bound` has passed without
/// new `commits`. That is an error unless the end of the log `is_proven`.
fn close_within(
    bound: Duration,
    commits: impl Fn() -> u64,
    is_proven: impl FnOnce() -> bool,
    close: impl FnOnce() -> Result<(), Error> + Clone + Send + 'static,
) -> Result<(), Error> {
    let (done, closed) = mpsc::sync_channel(1);
    let closing = close.clone();
    let thread = std::thread::Builder::new().name("kimberlite-close".to_string());
    let spawned = thread.spawn(move || {
        // After a timeout nobody is waiting any more.
        let _ = done.send(closing());
    });
    if spawned.is_err() {
        // Without a thread there is no way to limit the wait.
        return close();
    }
    let outcome = loop {
        let before = commits();
        match closed.recv_timeout(bound) {
            Err(mpsc::RecvTimeoutError::Timeout) if commits() != before => {}
            outcome => break outcome,
        }
    };
    match outcome {
        Ok(result) => result,
        Err(mpsc::RecvTimeoutError::Disconnected) => {
            Err(Error::new(ErrorCode::Internal, "closing the database panicked"))
        }
        Err(mpsc::RecvTimeoutError::Timeout) if is_proven() => {
            tracing::warn!(
                "the disk was too slow to write the last checkpoint; the next start takes longer"
            );
            Ok(())
        }
        Err(mpsc::RecvTimeoutError::Timeout) => {
            let bound_ms = bound.as_millis();
            let detail = format!(
                "the database did not close within {bound_ms} ms and was abandoned, most likely \
                 because the disk does not respond; every acknowledged change is durable"
            );
            tracing::error!(detail, "the shutdown took too long");
            Err(Error::new(ErrorCode::Timeout, detail))
        }
    }
}

/// The error of a closed database's log, if any.
fn closed_cleanly(engine: &Engine) -> Result<(), Error> {
    engine.close_error().map_or(Ok(()), |error| {
        let detail = format!("the log was not closed cleanly: {}", error.detail);
        Err(error.with_detail(detail))
    })
}

/// Opens the database of a single node, with the configured tenants.
fn open_alone(config: &ServerConfig, options: EngineOptions) -> Result<Engine, Error> {
    let engine = Engine::open(options).map_err(|error| {
        let place = config.data_dir.display();
        if config.memory { error } else { error.with_context(place) }
    })?;
    if engine.is_new() && !config.memory {
        let folder = config.data_dir.display();
        tracing::warn!(%folder, "created a new, empty database; if there should have been one, \
            its disk may not be mounted (a configuration file or --require-init prevents this)");
    }
    if !config.read_only {
        engine.require_plausible_clock();
    }
    ensure_tenants(&engine, config)?;
    engine.scrubber().start()?;
    Ok(engine)
}

/// Failures are only logged, because a server must also start on a full disk.
fn configure_storage(engine: &Engine, config: &ServerConfig) {
    if config.memory {
        return;
    }
    if let Err(error) = engine.configure_compression(config.compression.settings()) {
        tracing::warn!(%error, "no segment is compressed until the next start");
    }
    if let Err(error) = engine.configure_index_copies(config.index.copies.enabled()) {
        tracing::warn!(%error, "index.copies has no effect until the next start");
    }
}

fn log_notes(config: &ServerConfig) {
    if config.read_only {
        tracing::warn!(
            "the database is read-only: it stays as it was at startup, writes are rejected, \
             and reads of PHI are recorded in this log instead of _audit"
        );
    }
    for note in &config.notes {
        tracing::warn!("{note}");
    }
}

fn options_with_keys(config: &ServerConfig) -> Result<EngineOptions, Error> {
    let index_cache_bytes = config.cache.index_bytes;
    let options = EngineOptions { index_cache_bytes, ..engine_options(config) };
    let options = options.with_keys(config.encryption.load(config)?.as_ref())?;
    if let Some(disk) = options.encrypted_disk() {
        disk.set_rate(config.encryption.bytes_per_second);
    }
    Ok(options)
}

fn engine_options(config: &ServerConfig) -> EngineOptions {
    EngineOptions {
        storage: if config.memory {
            Storage::Memory
        } else {
            Storage::Folder(config.data_dir.clone())
        },
        create: config.create,
        read_only: config.read_only,
        allow_delete_tenant: config.allow_delete_tenant,
        segment_bytes: config.storage.segment_bytes,
        query_timeout_ms: config.query.timeout_ms,
        query_memory_bytes: config.query.memory_bytes,
        query_total_memory_bytes: config.query.total_memory_bytes,
        query_tenant_memory_bytes: config.query.tenant_memory_bytes,
        query_temporary_bytes: config.query.temporary_bytes,
        query_rows: config.query.rows,
        query_threads: config.query.threads,
        query_slow_threads: config.query.slow_threads,
        audit_window_ms: config.audit.window_ms,
        streams_per_tenant: config.limits.max_streams_per_tenant,
        ..EngineOptions::default()
    }
}

/// Creates the tenants that the configuration and its tokens name.
fn ensure_tenants(engine: &Engine, config: &ServerConfig) -> Result<(), Error> {
    for tenant_id in config.tenants_from_start() {
        match engine.ensure_tenant(tenant_id) {
            // Numbers of deleted tenants are never reused; the server still serves the others.
            Err(error) if error.code == ErrorCode::InvalidArgument => {
                let detail = error.detail;
                tracing::warn!(
                    tenant = tenant_id,
                    detail,
                    "the configuration names a deleted tenant"
                );
            }
            Err(error) if error.code == ErrorCode::PermissionDenied && config.read_only => {
                tracing::warn!(tenant = tenant_id, "the read-only database lacks this tenant");
            }
            other => other?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limits of statements are passed on to the database.
    #[test]
    fn bounds_of_statements_reach_the_database() {
        let mut config = ServerConfig::default();
        (config.query.threads, config.query.slow_threads) = (5, 7);
        (config.query.total_memory_bytes, config.query.tenant_memory_bytes) = (11 << 20, 9 << 20);
        config.query.temporary_bytes = 13 << 20;
        let options = engine_options(&config);
        assert_eq!(options.query_temporary_bytes, 13 << 20);
        assert_eq!((options.query_threads, options.query_slow_threads), (5, 7));
        assert_eq!(options.query_total_memory_bytes, 11 << 20);
        assert_eq!(options.query_tenant_memory_bytes, 9 << 20);
    }

    /// A close within the time returns its result. One that takes longer is abandoned, with TIMEOUT
    /// unless the end of the log is proven, but not while it commits. A panic is an error.
    #[test]
    fn closing_is_bounded() {
        let within_ms = |bound_ms, close: fn() -> Result<(), Error>, is_proven: bool| {
            close_within(Duration::from_millis(bound_ms), || 0, || is_proven, close)
        };
        let refused = || Err(Error::invalid("no"));
        assert_eq!(within_ms(60_000, || Ok(()), false), Ok(()));
        assert_eq!(within_ms(60_000, refused, true), refused());
        let long = || {
            std::thread::sleep(Duration::from_secs(60));
            Ok(())
        };
        assert_eq!(within_ms(20, long, false).unwrap_err().code, ErrorCode::Timeout);
        assert_eq!(within_ms(20, long, true), Ok(()));
        let commits = std::cell::Cell::new(0);
        let slow = || {
            std::thread::sleep(Duration::from_millis(50));
            Ok(())
        };
        let advancing = || commits.replace(commits.get() + 1);
        assert_eq!(close_within(Duration::from_millis(1), advancing, || false, slow), Ok(()));
        let defect = within_ms(60_000, || panic!("on command"), false);
        assert_eq!(defect.unwrap_err().code, ErrorCode::Internal);
    }
}
