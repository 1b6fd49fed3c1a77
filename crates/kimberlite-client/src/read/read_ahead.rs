//! Reads the next page while the caller works on the current one.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use kimberlite_wire::Error;
use tokio::task::JoinHandle;

use super::fetch::fetch_page;
use super::options::ReadOptions;
use super::page::Page;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::StreamId;
use crate::wait::block_on::block_on;
use crate::wait::timer::Timer;
use crate::{process, runtime};

/// Pages are read ahead only for callers that spend at least this long on each. Reading a large
/// page on another thread costs nearly as much in wakeups and cache misses.
pub(super) const MIN_WORK: Duration = Duration::from_micros(300);

/// The time at which a caller gets a page.
pub(super) fn now() -> Option<Instant> {
    Some(Instant::now())
}

/// A read of a page that nobody waits for yet. Dropping it cancels the read.
#[derive(Debug)]
pub(super) struct ReadAhead {
    /// `None` only while it is dropped.
    task: Option<JoinHandle<Result<Page, Error>>>,
}

impl ReadAhead {
    /// Starts to read a page; `None` if the runtime has no threads.
    pub(super) fn start(
        backend: &Arc<Backend>,
        stream: StreamId,
        next: &ReadOptions,
        options: &CallOptions,
    ) -> Option<ReadAhead> {
        let runtime = runtime::handle().ok()?;
        let (backend, next, options) = (Arc::clone(backend), next.clone(), *options);
        let waits_for_disk = backend.is_embedded();
        let read = async move { fetch_page(&backend, stream, &next, &options).await };
        let task = if waits_for_disk {
            // The two threads that serve all clients must not wait for a disk.
            runtime.spawn_blocking(move || block_on(read))
        } else {
            runtime.spawn(read)
        };
        Some(ReadAhead { task: Some(task) })
    }

    /// The page; `None` if it could not be read or does not come in time, so that the caller must
    /// read it.
    pub(super) async fn page(&mut self, timeout: Duration) -> Option<Page> {
        let task = self.task.as_mut()?;
        let mut timer = Timer::after(timeout);
        std::future::poll_fn(|context| {
            if let Poll::Ready(ended) = Pin::new(&mut *task).poll(context) {
                return Poll::Ready(ended.ok().and_then(Result::ok));
            }
            timer.poll(context).map(|_| None)
        })
        .await
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        let Some(task) = self.task.take() else { return };
        if process::is_forked() {
            // The task belongs to threads that the child process does not have.
            std::mem::forget(task);
        } else {
            task.abort();
        }
    }
}
