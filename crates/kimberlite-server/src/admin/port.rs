//! Opens the admin port before the database, so that a supervisor can tell a long recovery from a
//! dead process.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};

use kimberlite_wire::Error;
use tokio::net::TcpSocket;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::health::HealthChecks;
use super::http::{self, AdminState};
use crate::net::listen;
use crate::state::SharedState;

/// The listeners of a server that is starting. Dropping it frees their ports.
pub(crate) struct AdminPort {
    pub(crate) state: Arc<AdminState>,
    addresses: Vec<SocketAddr>,
    tasks: Vec<JoinHandle<()>>,
    runtime: Handle,
}

impl AdminPort {
    /// The caller must have entered `runtime`.
    pub(crate) fn open(
        sockets: Vec<TcpSocket>,
        checks: Arc<HealthChecks>,
        runtime: &Handle,
    ) -> Result<AdminPort, Error> {
        let state = Arc::new(AdminState {
            checks,
            recovery: Arc::default(),
            is_forming: AtomicBool::new(false),
            shared: OnceLock::new(),
        });
        let (listeners, addresses): (Vec<_>, Vec<_>) = listen::listen(sockets)?.into_iter().unzip();
        let serve = |listener| runtime.spawn(http::serve(state.clone(), listener));
        let tasks = listeners.into_iter().map(serve).collect();
        Ok(AdminPort { state, addresses, tasks, runtime: runtime.clone() })
    }

    /// Returns a function that records that the server is waiting for its cluster to form.
    pub(crate) fn forming_reporter(&self) -> impl Fn() + Send + Sync + use<> {
        let state = self.state.clone();
        move || state.is_forming.store(true, Ordering::Relaxed)
    }

    /// Reports on the running server from now on. Returns the addresses and their tasks.
    pub(crate) fn attach(
        mut self,
        shared: &Arc<SharedState>,
    ) -> (Vec<SocketAddr>, Vec<JoinHandle<()>>) {
        self.state.shared.get_or_init(|| shared.clone());
        (std::mem::take(&mut self.addresses), std::mem::take(&mut self.tasks))
    }
}

impl Drop for AdminPort {
    fn drop(&mut self) {
        // The runtime ends in the background, but the ports must be free for a next start.
        for task in self.tasks.drain(..) {
            let (done, finished) = mpsc::sync_channel(1);
            task.abort();
            self.runtime.spawn(async move { done.send(task.await.is_ok()) });
            let _ = finished.recv();
        }
    }
}
