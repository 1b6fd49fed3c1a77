//! Feeds the session with bytes and time, and performs its actions.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use kimberlite_wire::session::{Action, ConnectionId, Session};
use kimberlite_wire::{ClientOptions, Error, ErrorCode};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::task::coop::consume_budget;

use super::connection::{Connection, Written};
use super::dial::dial;
use super::foreign_server::{POSTGRES, is_postgres, recognise};
use super::session_calls::{Routed, SessionCalls};
use super::session_config;
use super::tls::TlsSetup;
use super::token_file::TokenFile;
use crate::address::{ServerAddress, parse_server};
use crate::config::Config;
use crate::runtime;
use crate::sync::lock;
use crate::wait::lending::Lending;
use crate::wait::poller::{Poller, Source};

/// The server's log shows this name for clients that have no `client_name`.
const CLIENT_NAME: &str = "kimberlite-rust";
/// How often a token file is read, in addition to before each handshake.
const TOKEN_FILE_INTERVAL: Duration = Duration::from_secs(10);

/// One client's session, its connections and their tasks.
pub(crate) struct SessionDriver {
    state: Mutex<DriverState>,
    handle: Handle,
    started: Instant,
    options: ClientOptions,
    tls: OnceLock<Result<TlsSetup, Error>>,
    token_file: Option<TokenFile>,
    /// The session must be woken earlier than the ticker knows.
    earlier: Notify,
    lending: Lending,
}

/// What the lock protects.
struct DriverState {
    calls: SessionCalls,
    connections: HashMap<ConnectionId, Arc<Connection>>,
    /// The task that dials a connection and then receives on it.
    tasks: HashMap<ConnectionId, JoinHandle<()>>,
    /// The ticker, and the tasks that expire loans and watch the token file.
    timers: Vec<JoinHandle<()>>,
    /// When the ticker next wakes the session, at the latest.
    armed_ms: u64,
}

/// What remains to be done after the lock is released.
#[derive(Default)]
struct DeferredWork {
    flush: Vec<Arc<Connection>>,
    wakers: Vec<Waker>,
    earlier: bool,
    /// Other calls are in flight, so more requests are likely to follow at once.
    batch_writes: bool,
}

/// The most consecutive reads of a lent socket, so that an event loop stays responsive.
const READS_PER_TURN: usize = 4;

/// From this many calls in flight on, the connection's task writes the requests, together with all
/// that were queued until it runs: one write for many requests takes little more than a write for
/// one. Fewer callers write their requests themselves, which is sooner.
const BATCH_WRITES_FROM: usize = 4;

impl DriverState {
    fn perform(&mut self, driver: &Arc<SessionDriver>) -> DeferredWork {
        let mut deferred = DeferredWork::default();
        while let Some(action) = self.calls.session.poll_action() {
            match self.calls.route(action) {
                Routed::ToCaller(waker) => deferred.wakers.extend(waker),
                Routed::ToDriver(Action::Dial { connection, address }) => {
                    let address = self.calls.session.address(address).to_string();
                    let task = driver.handle.spawn(serve(Arc::clone(driver), connection, address));
                    self.tasks.insert(connection, task);
                }
                Routed::ToDriver(Action::Send { connection, pieces }) => {
                    if let Some(connection) = self.connections.get(&connection) {
                        connection.queue(pieces);
                        deferred.flush.push(Arc::clone(connection));
                    }
                }
                Routed::ToDriver(Action::Drop { connection }) => {
                    if let Some(connection) = self.connections.remove(&connection) {
                        connection.socket.shutdown();
                    }
                    if let Some(task) = self.tasks.remove(&connection) {
                        task.abort();
                    }
                }
                // No other action concerns a connection.
                Routed::ToDriver(_) => {}
            }
        }
        deferred.batch_writes = self.calls.len() >= BATCH_WRITES_FROM;
        let wake_ms = self.calls.session.next_wake_ms().unwrap_or(u64::MAX);
        if wake_ms < self.armed_ms {
            self.armed_ms = wake_ms;
            deferred.earlier = true;
        }
        deferred
    }
}

impl SessionDriver {
    /// Creates a session, which dials with the first call.
    pub(super) fn start(
        mut config: Config,
        token_file: Option<&Path>,
        servers: &[ServerAddress],
    ) -> Result<Arc<SessionDriver>, Error> {
        let handle = runtime::handle()?;
        let (token_file, token) = token_file.map(TokenFile::open).transpose()?.unzip();
        config.auth_token = token.or(config.auth_token);
        let options = config.options.clone();
        let session = session_config(config, servers, CLIENT_NAME, seed());
        let driver = Arc::new(SessionDriver {
            state: Mutex::new(DriverState {
                calls: SessionCalls::new(Session::new(session, 0)),
                connections: HashMap::new(),
                tasks: HashMap::new(),
                timers: Vec::new(),
                armed_ms: u64::MAX,
            }),
            handle,
            started: Instant::now(),
            options,
            tls: OnceLock::new(),
            token_file,
            earlier: Notify::new(),
            lending: Lending::default(),
        });
        if servers.iter().any(|server| server.tls) {
            // A file that cannot be used is an error of the call, not of one address.
            driver.tls()?;
        }
        let mut timers = vec![driver.handle.spawn(tick(Arc::clone(&driver)))];
        let lender = Arc::clone(&driver);
        timers.push(driver.handle.spawn(async move { lender.lending.expire_loans().await }));
        if driver.token_file.is_some() {
            timers.push(driver.handle.spawn(watch_token_file(Arc::clone(&driver))));
        }
        lock(&driver.state).timers = timers;
        Ok(driver)
    }

    async fn check_token_file(self: &Arc<SessionDriver>) {
        if let Some(file) = &self.token_file {
            let renew = |token: &str| self.drive(|calls, now| calls.session.set_token(token, now));
            file.check(renew).await;
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn tls(&self) -> Result<&TlsSetup, Error> {
        self.tls.get_or_init(|| TlsSetup::new(&self.options)).as_ref().map_err(Clone::clone)
    }

    /// The identity of the database; zeros until a server was reached.
    pub(super) fn log_id(&self) -> [u8; 16] {
        lock(&self.state).calls.session.log_id().unwrap_or_default()
    }

    /// Gives the session an input about its calls and performs the actions that follow.
    pub(super) fn drive<T>(
        self: &Arc<SessionDriver>,
        input: impl FnOnce(&mut SessionCalls, u64) -> T,
    ) -> T {
        self.drive_state(|state, now_ms| input(&mut state.calls, now_ms))
    }

    fn drive_state<T>(
        self: &Arc<SessionDriver>,
        input: impl FnOnce(&mut DriverState, u64) -> T,
    ) -> T {
        let (output, deferred) = {
            let mut state = lock(&self.state);
            let output = input(&mut state, self.now_ms());
            (output, state.perform(self))
        };
        for connection in &deferred.flush {
            if deferred.batch_writes {
                connection.request_flush();
            } else {
                self.flush(connection);
            }
        }
        deferred.wakers.into_iter().for_each(Waker::wake);
        if deferred.earlier {
            self.earlier.notify_one();
        }
        output
    }

    /// Writes what is queued. If the socket is full, a task continues.
    fn flush(self: &Arc<SessionDriver>, connection: &Arc<Connection>) {
        match connection.flush() {
            Ok(Written::All) => {}
            Ok(Written::Blocked) => {
                let (driver, connection) = (Arc::clone(self), Arc::clone(connection));
                self.handle.spawn(async move {
                    if let Err(e) = write_rest(&connection).await {
                        driver.disconnected(connection.id, connection_failed(&e));
                    }
                });
            }
            Err(e) => self.disconnected(connection.id, connection_failed(&e)),
        }
    }

    /// Receives once and gives the session the bytes. Returns whether more may have arrived.
    fn receive(self: &Arc<SessionDriver>, connection: &Arc<Connection>) -> Result<bool, Error> {
        let mut received = connection.lock_received();
        let bytes = match connection.receive(&mut received) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            result => result.map_err(|e| connection_failed(&e))?,
        };
        if bytes.is_empty() {
            let detail = "the server closed the connection";
            return Err(Error::new(ErrorCode::ConnectionFailed, detail));
        }
        if !connection.answered.swap(true, Ordering::Relaxed)
            && let Some(other_server) = recognise(&bytes)
        {
            return Err(Error::new(ErrorCode::ConnectionFailed, other_server));
        }
        let may_have_more = received.may_have_more();
        self.drive_state(|state, now_ms| {
            state.calls.session.received_buffer(connection.id, bytes, now_ms);
            // The session has these bytes, so another thread may receive the next ones.
            drop(received);
        });
        // TLS may have something to send on its own, such as new keys.
        self.flush(connection);
        Ok(may_have_more)
    }

    /// Receives in place of the connection's task; `false` if the connection is lost.
    fn receive_lent(self: &Arc<SessionDriver>, connection: &Arc<Connection>) -> bool {
        for _ in 0..READS_PER_TURN {
            match self.receive(connection) {
                Ok(true) => {}
                Ok(false) => break,
                Err(e) => {
                    self.disconnected(connection.id, e);
                    return false;
                }
            }
        }
        true
    }

    /// Ensures that a pending call's response is received, by its caller or by an I/O thread.
    pub(super) fn await_response(&self, waiter: &mut Option<usize>, is_endless: bool) {
        if cfg!(target_os = "linux") {
            // A subscription must also receive after the thread that polled it has returned.
            let poller = Poller::current().filter(|poller| !is_endless || poller.is_event_loop());
            self.lending.wait(waiter, poller);
        }
    }

    pub(super) fn end_wait(&self, waiter: Option<usize>) {
        self.lending.end_wait(waiter);
    }

    fn disconnected(self: &Arc<SessionDriver>, id: ConnectionId, error: Error) {
        if let Some(Ok(tls)) = self.tls.get() {
            tls.connection_lost();
        }
        tracing::debug!(connection = id.0, %error, "disconnected");
        self.drive_state(|state, now_ms| {
            if let Some(connection) = state.connections.remove(&id) {
                connection.socket.shutdown();
            }
            if let Some(task) = state.tasks.remove(&id) {
                task.abort();
            }
            state.calls.session.disconnected(id, error, now_ms);
        });
    }

    /// Ends every call with CLOSED and aborts the tasks. Returns them, so that the caller can wait
    /// for their end.
    pub(super) fn close(self: &Arc<SessionDriver>) -> Vec<JoinHandle<()>> {
        self.drive_state(|state, now_ms| {
            // Taken first: when the session closes, its connections are dropped with their tasks.
            let tasks = std::mem::take(&mut state.tasks).into_values();
            let aborted: Vec<JoinHandle<()>> = tasks.chain(state.timers.drain(..)).collect();
            aborted.iter().for_each(JoinHandle::abort);
            state.calls.session.close(now_ms);
            aborted
        })
    }
}

/// A connection as a poller borrows it.
struct LendableConnection {
    driver: Arc<SessionDriver>,
    connection: Arc<Connection>,
}

impl Source for LendableConnection {
    fn descriptor(&self) -> i32 {
        self.connection.socket.descriptor()
    }

    fn receive(&self) -> bool {
        self.driver.lending.renew();
        self.driver.receive_lent(&self.connection)
    }

    fn set_lent(&self, is_lent: bool) {
        if self.connection.lent.swap(is_lent, Ordering::SeqCst) != is_lent {
            self.connection.request_flush();
        }
    }
}

/// A number that differs from client to client; from the clock if the system has no entropy.
fn seed() -> u64 {
    let mut bytes = [0; 8];
    if getrandom::fill(&mut bytes).is_err() {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        return now.map_or(1, |now| now.as_nanos() as u64);
    }
    u64::from_le_bytes(bytes)
}

/// Calls the session's `tick` whenever it is due.
async fn tick(driver: Arc<SessionDriver>) {
    loop {
        let armed_ms = lock(&driver.state).armed_ms;
        // Nothing is armed for more than a year ahead.
        let pause_ms = armed_ms.saturating_sub(driver.now_ms()).min(31_536_000_000);
        let earlier = driver.earlier.notified();
        if pause_ms > 0
            && tokio::time::timeout(Duration::from_millis(pause_ms), earlier).await.is_ok()
        {
            continue;
        }
        // A response that a stalled borrower has not read must not count as a timeout.
        let connections: Vec<_> = lock(&driver.state).connections.values().cloned().collect();
        for connection in connections.iter().filter(|c| c.lent.load(Ordering::SeqCst)) {
            driver.receive_lent(connection);
        }
        driver.drive_state(|state, now_ms| {
            state.calls.session.tick(now_ms);
            state.armed_ms = u64::MAX;
        });
    }
}

/// Moves to a new token early, so that no cursor starts on a connection that is about to expire.
async fn watch_token_file(driver: Arc<SessionDriver>) {
    loop {
        tokio::time::sleep(TOKEN_FILE_INTERVAL).await;
        driver.check_token_file().await;
    }
}

/// A connection's task: dials it, then receives on it until it is lost.
async fn serve(driver: Arc<SessionDriver>, id: ConnectionId, address: String) {
    if let Err(error) = serve_until_lost(&driver, id, &address).await {
        driver.disconnected(id, error);
    }
}

async fn serve_until_lost(
    driver: &Arc<SessionDriver>,
    id: ConnectionId,
    address: &str,
) -> Result<(), Error> {
    let broken = |e: io::Error| connection_failed(&e);
    let target = parse_server(address)?;
    let tls = if target.tls { Some(driver.tls()?) } else { None };
    driver.check_token_file().await;
    let transport = dial(&target, tls).await?;
    tracing::debug!(connection = id.0, address, "connected");
    let connection = Arc::new(Connection::new(id, transport).map_err(broken)?);
    let early = connection.take_early().map_err(broken)?;
    driver.drive_state(|state, now_ms| {
        if !state.tasks.contains_key(&id) {
            // Another address was faster, and the session has dropped this connection.
            return;
        }
        state.connections.insert(id, Arc::clone(&connection));
        state.calls.session.connected(id, now_ms);
        if !early.is_empty() {
            state.calls.session.received_buffer(id, early, now_ms);
        }
    });
    let mut watch = connection.socket.watch().map_err(broken)?;
    let mut offered = None;
    loop {
        if offered.is_none() && connection.answered.load(Ordering::Relaxed) {
            let source = LendableConnection {
                driver: Arc::clone(driver),
                connection: Arc::clone(&connection),
            };
            offered = Some(driver.lending.offer(Arc::new(source)));
        }
        if connection.lent.load(Ordering::SeqCst) {
            // Otherwise the runtime would wake its thread for everything that the borrower reads.
            drop(watch);
            while connection.lent.load(Ordering::SeqCst) {
                connection.flush_requested().await;
                driver.flush(&connection);
            }
            watch = connection.socket.watch().map_err(broken)?;
        }
        let flush_requested = connection.flush_requested();
        let Some(readable) = unless_first(flush_requested, watch.readable()).await else {
            driver.flush(&connection);
            continue;
        };
        let readable = readable.map_err(broken)?;
        match driver.receive(&connection) {
            // Lets other tasks run on this thread, however much arrives.
            Ok(true) => consume_budget().await,
            Ok(false) => readable.clear(),
            Err(e) => return Err(unless_postgres(driver, &connection, &target, e).await),
        }
    }
}

/// Why a connection ended. If no server has ever answered, this checks whether PostgreSQL does.
async fn unless_postgres(
    driver: &SessionDriver,
    connection: &Connection,
    target: &ServerAddress,
    error: Error,
) -> Error {
    let answered = connection.answered.load(Ordering::Relaxed) || driver.log_id() != [0; 16];
    if !answered && is_postgres(target).await {
        return Error::new(ErrorCode::ConnectionFailed, POSTGRES);
    }
    error
}

/// The output of `work`; `None` if `other` is ready first.
async fn unless_first<T>(
    other: impl Future<Output = ()>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let (mut other, mut work) = (pin!(other), pin!(work));
    poll_fn(|context| {
        if other.as_mut().poll(context).is_ready() {
            return Poll::Ready(None);
        }
        work.as_mut().poll(context).map(Some)
    })
    .await
}

/// CONNECTION_FAILED.
fn connection_failed(e: &io::Error) -> Error {
    Error::new(ErrorCode::ConnectionFailed, e.to_string())
}

async fn write_rest(connection: &Connection) -> io::Result<()> {
    loop {
        connection.writable().await?;
        if connection.continue_writing()? == Written::All {
            return Ok(());
        }
    }
}
