//! What a member needs of the world.

use std::fmt::Debug;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kimberlite_engine::BoxFuture;
use kimberlite_wire::{Error, ErrorCode};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;

/// A stream of bytes to or from another member, who is known to be one.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// The network and the threads of a member: real ones, or those of a simulation.
pub trait Environment: Debug + Send + Sync {
    /// Connects to the member at this address.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;

    /// The next connection from another member; `None` once there will be no more.
    fn accept(&self) -> BoxFuture<'_, Option<Box<dyn Connection>>>;

    /// Starts work that waits for the disk.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);

    /// Starts a step of the log's writer, which waits for the disk. There is one at a time.
    fn spawn_log_step(&self, work: Box<dyn FnOnce() + Send>) {
        self.spawn_blocking(work);
    }

    /// The format that the member announces. A simulation lowers it to test an upgrade.
    #[doc(hidden)]
    fn member_format(&self) -> u16 {
        crate::members::FORMAT
    }
}

/// Runs work that waits for the disk, without stopping the member's other tasks.
pub(crate) async fn run_blocking<T: Send + 'static>(
    environment: &dyn Environment,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let (sender, receiver) = oneshot::channel();
    environment.spawn_blocking(Box::new(move || drop(sender.send(work()))));
    receiver.await.map_err(|_| panicked())
}

/// Like [`run_blocking`], for a step of the log's writer.
pub(crate) async fn run_log_step<T: Send + 'static>(
    environment: &dyn Environment,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let (sender, receiver) = oneshot::channel();
    environment.spawn_log_step(Box::new(move || drop(sender.send(work()))));
    receiver.await.map_err(|_| panicked())
}

fn panicked() -> Error {
    Error::new(ErrorCode::Panic, "the member's log task panicked")
}

/// Locks a mutex even after a panic, which stops the member anyway.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// CLUSTER_UNAVAILABLE: nothing was done.
pub(crate) fn unavailable(detail: impl Into<String>) -> Error {
    Error::new(ErrorCode::ClusterUnavailable, detail).without_effect()
}
