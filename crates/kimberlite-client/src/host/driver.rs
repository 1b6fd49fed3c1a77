//! Feeds the session, and lets the host perform its actions.

use std::collections::HashMap;
use std::future::Ready;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kimberlite_wire::session::{Action, ConnectionId, Session};
use kimberlite_wire::{ClientOptions, Error};

use super::session_calls::{Routed, SessionCalls};
use super::session_config;
use crate::address::ServerAddress;
use crate::config::Config;
use crate::host::{self, host};

/// The server's log shows this name for clients that have no `client_name`.
const CLIENT_NAME: &str = "kimberlite-wasm";

/// One client's session, and the sockets of its connections.
pub(crate) struct SessionDriver {
    calls: Mutex<SessionCalls>,
    sockets: Mutex<HashMap<ConnectionId, u64>>,
}

impl SessionDriver {
    /// Creates a session, which dials with the first call.
    pub(super) fn start(
        config: Config,
        token_file: Option<&Path>,
        servers: &[ServerAddress],
    ) -> Result<Arc<SessionDriver>, Error> {
        if token_file.is_some() {
            return Err(Error::invalid("token_file is unavailable in WebAssembly; call setToken"));
        }
        check_tls(&config.options)?;
        let session = session_config(config, servers, CLIENT_NAME, (host().seed)());
        let calls = SessionCalls::new(Session::new(session, (host().now_ms)()));
        let driver = SessionDriver { calls: Mutex::new(calls), sockets: Mutex::default() };
        let driver = Arc::new(driver);
        host::add_driver(&driver);
        Ok(driver)
    }

    fn calls(&self) -> MutexGuard<'_, SessionCalls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sockets(&self) -> MutexGuard<'_, HashMap<ConnectionId, u64>> {
        self.sockets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The identity of the database; zeros until a server was reached.
    pub(super) fn log_id(&self) -> [u8; 16] {
        self.calls().session.log_id().unwrap_or_default()
    }

    pub(crate) fn next_wake_ms(&self) -> Option<u64> {
        self.calls().session.next_wake_ms()
    }

    /// Gives the session an input and performs the actions that follow, without any lock.
    pub(crate) fn drive<T>(
        self: &Arc<SessionDriver>,
        input: impl FnOnce(&mut SessionCalls, u64) -> T,
    ) -> T {
        let (mut actions, mut wakers) = (Vec::new(), Vec::new());
        let output = {
            let mut calls = self.calls();
            let output = input(&mut calls, (host().now_ms)());
            while let Some(action) = calls.session.poll_action() {
                match calls.route(action) {
                    Routed::ToCaller(waker) => wakers.extend(waker),
                    Routed::ToDriver(Action::Dial { connection, address }) => {
                        let address = calls.session.address(address).to_string();
                        actions.push((Action::Dial { connection, address: 0 }, address));
                    }
                    Routed::ToDriver(action) => actions.push((action, String::new())),
                }
            }
            output
        };
        actions.into_iter().for_each(|(action, address)| self.perform(action, &address));
        wakers.into_iter().for_each(std::task::Waker::wake);
        output
    }

    /// The host receives, so nothing is to be done.
    pub(super) fn await_response(&self, _waiter: &mut Option<usize>, _is_endless: bool) {}

    pub(super) fn end_wait(&self, _waiter: Option<usize>) {}

    fn perform(self: &Arc<SessionDriver>, action: Action, address: &str) {
        match action {
            Action::Dial { connection, .. } => {
                let socket = host::add_socket(self, connection);
                self.sockets().insert(connection, socket);
                (host().dial)(socket, address);
            }
            Action::Send { connection, pieces } => {
                let socket = self.sockets().get(&connection).copied();
                if let Some(socket) = socket {
                    (host().send)(socket, &pieces);
                }
            }
            Action::Drop { connection } => {
                let socket = self.sockets().remove(&connection);
                if let Some(socket) = socket {
                    host::remove_socket(socket);
                    (host().close)(socket);
                }
            }
            _ => {}
        }
    }

    /// Ends every call with CLOSED. The host closes the sockets itself, so there is nothing to wait
    /// for.
    pub(super) fn close(self: &Arc<SessionDriver>) -> Vec<Ready<()>> {
        self.drive(|calls, now_ms| calls.session.close(now_ms));
        Vec::new()
    }
}

/// INVALID_ARGUMENT for TLS options: the host decides which servers to trust, and to ignore an
/// option that should decide it would be unsafe.
fn check_tls(options: &ClientOptions) -> Result<(), Error> {
    let given = [
        ("tls_ca_file", &options.tls_ca_file),
        ("tls_client_cert_file", &options.tls_client_cert_file),
        ("tls_client_key_file", &options.tls_client_key_file),
        ("tls_server_name", &options.tls_server_name),
    ];
    match given.iter().find(|(_, value)| !value.is_empty()) {
        Some((name, _)) => Err(Error::invalid(format!(
            "{name} is set, but the browser or runtime controls TLS; omit it"
        ))),
        None => Ok(()),
    }
}
