//! The host of a WebAssembly module, which has a clock and sockets that the module lacks.
//!
//! The module is one thread. After every call of a function here, the tasks that were woken must be
//! polled, and [`next_wake_ms`] says when to call [`tick`].

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use kimberlite_wire::session::ConnectionId;
use kimberlite_wire::{Error, ErrorCode};

use crate::backend::server::SessionDriver;
use crate::wait::timer;

/// The functions of the host. Sockets have numbers, which are never reused.
pub struct Host {
    /// Monotonic milliseconds.
    pub now_ms: fn() -> u64,
    /// Any number that differs from client to client.
    pub seed: fn() -> u64,
    /// Opens a socket to an address, then calls [`connected`] or [`disconnected`].
    pub dial: fn(socket: u64, address: &str),
    /// Writes these pieces in order, after those that were written before.
    pub send: fn(socket: u64, pieces: &[Bytes]),
    /// Closes a socket. The host reports nothing more about it.
    pub close: fn(socket: u64),
}

/// A task that nobody waits for.
pub type BackgroundTask = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

pub(crate) static SPAWN: OnceLock<fn(BackgroundTask)> = OnceLock::new();
pub(crate) static CLOCK: OnceLock<fn() -> u64> = OnceLock::new();
static HOST: OnceLock<Host> = OnceLock::new();
static SOCKETS: Mutex<Sockets> =
    Mutex::new(Sockets { last: 0, open: Vec::new(), drivers: Vec::new() });

/// The sockets with their connections, and all clients.
struct Sockets {
    last: u64,
    /// A list, because each client has its own module and only a few connections.
    open: Vec<(u64, Weak<SessionDriver>, ConnectionId)>,
    drivers: Vec<Weak<SessionDriver>>,
}

fn sockets() -> MutexGuard<'static, Sockets> {
    SOCKETS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sets the host. This must be the first call; later ones have no effect.
pub fn install(host: Host) {
    // This fails only if a host is set already, which stays.
    let _ = HOST.set(host);
}

/// Sets how tasks are started, which named readers need. `spawn` must not run the task before it
/// returns.
pub fn install_spawner(spawn: fn(BackgroundTask)) {
    // This fails only if one is set already, which stays.
    let _ = SPAWN.set(spawn);
}

/// Sets the time of day's source. Without one, `verify_history` treats no retention period as over.
pub fn install_clock(unix_time_ms: fn() -> u64) {
    // This fails only if one is set already, which stays.
    let _ = CLOCK.set(unix_time_ms);
}

/// The host. Without one, time stands still and no server can be reached.
pub(crate) fn host() -> &'static Host {
    static NONE: Host =
        Host { now_ms: || 0, seed: || 1, dial: |_, _| {}, send: |_, _| {}, close: |_| {} };
    HOST.get().unwrap_or(&NONE)
}

/// Adds a client, whose session [`tick`] wakes.
pub(crate) fn add_driver(driver: &Arc<SessionDriver>) {
    let mut sockets = sockets();
    sockets.drivers.retain(|driver| driver.strong_count() > 0);
    sockets.drivers.push(Arc::downgrade(driver));
}

/// Adds a socket for a connection and returns its number.
pub(crate) fn add_socket(driver: &Arc<SessionDriver>, connection: ConnectionId) -> u64 {
    let mut sockets = sockets();
    sockets.last += 1;
    let socket = sockets.last;
    sockets.open.push((socket, Arc::downgrade(driver), connection));
    socket
}

/// Removes a socket. Later reports about it are ignored.
pub(crate) fn remove_socket(socket: u64) {
    sockets().open.retain(|(number, ..)| *number != socket);
}

fn connection_of(socket: u64) -> Option<(Arc<SessionDriver>, ConnectionId)> {
    let (_, driver, connection) =
        sockets().open.iter().find(|(number, ..)| *number == socket)?.clone();
    Some((driver.upgrade()?, connection))
}

/// Reports that a socket is open.
pub fn connected(socket: u64) {
    if let Some((driver, id)) = connection_of(socket) {
        tracing::debug!(connection = id.0, "connected");
        driver.drive(|calls, now_ms| calls.session.connected(id, now_ms));
    }
}

/// Reports received bytes.
pub fn received(socket: u64, bytes: Vec<u8>) {
    if let Some((driver, id)) = connection_of(socket) {
        driver.drive(|calls, now_ms| calls.session.received(id, &bytes, now_ms));
    }
}

/// Reports that a socket could not be opened or was lost, and why.
pub fn disconnected(socket: u64, why: &str) {
    if let Some((driver, id)) = connection_of(socket) {
        remove_socket(socket);
        let error = Error::new(ErrorCode::ConnectionFailed, why);
        tracing::debug!(connection = id.0, %error, "disconnected");
        driver.drive(|calls, now_ms| calls.session.disconnected(id, error, now_ms));
    }
}

/// Lets timers fire and sessions act on deadlines.
pub fn tick() {
    let now_ms = (host().now_ms)();
    timer::fire(now_ms);
    for driver in drivers() {
        if driver.next_wake_ms().is_some_and(|at_ms| at_ms <= now_ms) {
            driver.drive(|calls, now_ms| calls.session.tick(now_ms));
        }
    }
}

/// When to call [`tick`] at the latest, on the host's clock.
pub fn next_wake_ms() -> Option<u64> {
    let sessions = drivers().into_iter().filter_map(|driver| driver.next_wake_ms());
    sessions.chain(timer::next_ms()).min()
}

fn drivers() -> Vec<Arc<SessionDriver>> {
    sockets().drivers.iter().filter_map(Weak::upgrade).collect()
}
