//! Reads the next page while the caller works on the current one.

use std::fmt;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use super::fetch::fetch_page;
use super::options::ReadOptions;
use super::page::Page;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::process::Process;
use crate::runtime;
use crate::sync::lock;
use crate::types::StreamId;
use crate::wait::block_on::block_on;
use crate::wait::timer::Timer;

/// Another thread reads ahead only for callers that spend at least this long on each page, because
/// that costs nearly as much in wakeups and cache misses.
const MIN_WORK: Duration = Duration::from_micros(300);
/// Faster callers only send the next request early, so that the server works while they do. Pages
/// below this size suggest that the caller will stop soon.
const MIN_PAGE_BYTES: usize = 64 << 10;

type PageFuture = Pin<Box<dyn Future<Output = Option<Page>> + Send>>;

/// The time at which a caller gets a page.
pub(super) fn now() -> Option<Instant> {
    Some(Instant::now())
}

/// A read of a page that nobody waits for yet. Dropping it cancels the read.
pub(super) struct ReadAhead {
    /// `None` only while it is dropped. The mutex makes it `Sync`.
    read: Option<Mutex<PageFuture>>,
    process: Process,
}

impl ReadAhead {
    /// Starts to read the page after `current`, if that pays for a caller that has `worked` this
    /// long on the previous one.
    pub(super) fn start(
        backend: &Arc<Backend>,
        stream: StreamId,
        next: &ReadOptions,
        options: &CallOptions,
        current: &Page,
        worked: Duration,
    ) -> Option<ReadAhead> {
        let (is_fast, waits_for_disk) = (worked < MIN_WORK, backend.is_embedded());
        if is_fast && (waits_for_disk || current.data().len() < MIN_PAGE_BYTES) {
            return None;
        }
        let runtime = runtime::handle().ok()?;
        let (backend, next, options) = (Arc::clone(backend), next.clone(), *options);
        let mut read: PageFuture =
            Box::pin(async move { fetch_page(&backend, stream, &next, &options).await.ok() });
        if waits_for_disk {
            // The two threads that serve all clients must not wait for a disk.
            read = Box::pin(ReadTask(runtime.spawn_blocking(move || block_on(read))));
        } else if !is_fast {
            read = Box::pin(ReadTask(runtime.spawn(read)));
        } else if let Poll::Ready(page) =
            read.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            read = Box::pin(ready(page));
        }
        Some(ReadAhead { read: Some(Mutex::new(read)), process: Process::current() })
    }

    /// The page; `None` if it could not be read or does not come in time, so that the caller must
    /// read it.
    pub(super) async fn page(&mut self, timeout: Duration) -> Option<Page> {
        let read = self.read.as_ref()?;
        let mut timer = Timer::after(timeout);
        std::future::poll_fn(|context| {
            if let Poll::Ready(page) = lock(read).as_mut().poll(context) {
                return Poll::Ready(page);
            }
            timer.poll(context).map(|_| None)
        })
        .await
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        if self.process.is_ancestor() {
            // The read belongs to threads that the child process does not have.
            std::mem::forget(self.read.take());
        }
    }
}

impl fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReadAhead")
    }
}

/// A read on another thread, which is aborted on drop.
struct ReadTask(JoinHandle<Option<Page>>);

impl Future for ReadTask {
    type Output = Option<Page>;

    fn poll(mut self: Pin<&mut ReadTask>, context: &mut Context<'_>) -> Poll<Option<Page>> {
        Pin::new(&mut self.0).poll(context).map(|ended| ended.ok().flatten())
    }
}

impl Drop for ReadTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
