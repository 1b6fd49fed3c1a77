//! Runs work that blocks or hashes megabytes beside the runtime's thread.

use kimberlite_wire::{Error, ErrorCode};
use tokio::task::JoinHandle;

/// Starts the work at once.
pub(crate) fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> impl Future<Output = Result<T, Error>> {
    joined(tokio::task::spawn_blocking(work))
}

/// The result of a task.
pub(crate) async fn joined<T>(task: JoinHandle<Result<T, Error>>) -> Result<T, Error> {
    task.await.unwrap_or_else(|e| Err(Error::new(ErrorCode::Panic, format!("a task failed: {e}"))))
}
