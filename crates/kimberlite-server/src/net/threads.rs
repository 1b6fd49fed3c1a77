//! The I/O threads that serve connections.
//!
//! Each thread has its own runtime, and a connection stays on the thread it was assigned to.
//! Threads of a shared runtime wake each other whenever there is work, which takes longer than most
//! requests.

use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tracing::warn;

use super::disk_waits::{self, MAX_WAITING_THREADS};
use crate::config::ServerConfig;

/// The highest default number of threads.
const MAX_DEFAULT_THREADS: usize = 4;
/// How many tasks a busy thread runs before it checks for I/O events: only a few, so that a flood
/// on some connections does not delay the others.
const TASKS_PER_IO_CHECK: u32 = 7;
/// A thread that has been blocked by the disk for this long gets no new connections.
const BLOCKED_AFTER: Duration = Duration::from_millis(10);

/// The threads' runtimes, for as long as the server runs. Dropping them does not wait for the
/// threads: that would panic on a thread of another runtime.
#[derive(Debug)]
pub(crate) struct IoRuntimes {
    runtimes: Vec<Runtime>,
    threads: IoThreads,
}

/// Assigns connections to threads.
#[derive(Clone, Debug)]
pub(crate) struct IoThreads(Arc<[Arc<IoThread>]>);

#[derive(Debug)]
struct IoThread {
    handle: Handle,
    /// Whether it may block on the disk. The thread that accepts connections and serves the admin
    /// port never does.
    may_block: bool,
    connections: AtomicUsize,
    blocked_since: Mutex<Option<Instant>>,
}

/// Counts a connection on its thread for as long as it is served.
#[derive(Debug)]
pub(crate) struct AssignedThread(Arc<IoThread>);

impl IoRuntimes {
    pub(crate) fn start(config: &ServerConfig) -> Result<IoRuntimes, Error> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let count = match config.io_threads {
            0 => cores.min(MAX_DEFAULT_THREADS),
            count => count,
        };
        // A separate thread accepts connections, so that all those that serve them may block.
        let count = count + usize::from(count > 1);
        let start = |_| {
            Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("kimberlite-net")
                .max_blocking_threads(MAX_WAITING_THREADS)
                .on_thread_start(disk_waits::thread_setup())
                .event_interval(TASKS_PER_IO_CHECK)
                .enable_all()
                .build()
        };
        let runtimes = (0..count).map(start).collect::<io::Result<Vec<_>>>().map_err(|e| {
            Error::new(ErrorCode::Internal, format!("cannot start the I/O threads: {e}"))
        })?;
        let thread = |(number, runtime): (usize, &Runtime)| {
            Arc::new(IoThread {
                handle: runtime.handle().clone(),
                may_block: number > 0,
                connections: AtomicUsize::new(0),
                blocked_since: Mutex::new(None),
            })
        };
        let threads = IoThreads(runtimes.iter().enumerate().map(thread).collect());
        Ok(IoRuntimes { runtimes, threads })
    }

    /// The thread for everything except connections.
    pub(crate) fn first(&self) -> &Handle {
        // There is at least one: 0 in the configuration means the default number.
        self.runtimes[0].handle()
    }

    pub(crate) fn threads(&self) -> IoThreads {
        self.threads.clone()
    }
}

impl Drop for IoRuntimes {
    fn drop(&mut self) {
        self.runtimes.drain(..).for_each(Runtime::shutdown_background);
    }
}

impl IoThreads {
    /// Waits until every thread has run something.
    pub(crate) async fn probe(&self) {
        for thread in self.0.iter() {
            // This only fails when the server stops.
            let _ = thread.handle.spawn(async {}).await;
        }
    }

    /// Serves a connection on the thread with the fewest connections; on the first thread only if
    /// no other is available.
    pub(crate) fn serve<F>(
        &self,
        tcp: TcpStream,
        serve: impl FnOnce(TcpStream, AssignedThread) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send,
    {
        let free = self.0.iter().rev().filter(|thread| !thread.is_blocked());
        let thread = free.min_by_key(|t| (!t.may_block, t.connections.load(Ordering::Relaxed)));
        let Some(thread) = thread else { return };
        let assigned = AssignedThread::new(thread);
        // It is registered with the runtime that accepted it, which would be woken for every event.
        let deregistered = tcp.into_std();
        thread.handle.spawn(async move {
            match deregistered.and_then(TcpStream::from_std) {
                Ok(tcp) => serve(tcp, assigned).await,
                Err(error) => warn!(%error, "cannot move a connection to its thread"),
            }
        });
    }
}

impl IoThread {
    fn blocked_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.blocked_since.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_blocked(&self) -> bool {
        self.blocked_since().is_some_and(|since| since.elapsed() >= BLOCKED_AFTER)
    }
}

impl AssignedThread {
    fn new(thread: &Arc<IoThread>) -> AssignedThread {
        thread.connections.fetch_add(1, Ordering::Relaxed);
        AssignedThread(thread.clone())
    }

    /// Lets the caller wait for the disk on this thread until the result is dropped, but only if
    /// the thread serves no other connection. Blocking saves waking other threads.
    pub(crate) fn try_block(&self) -> Option<BlockedThread> {
        let thread = &self.0;
        if !thread.may_block || thread.connections.load(Ordering::Relaxed) > 1 {
            return None;
        }
        *thread.blocked_since() = Some(Instant::now());
        Some(BlockedThread(thread.clone()))
    }
}

impl Drop for AssignedThread {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Marks a thread as waiting for the disk, so that new connections avoid it if that takes long.
pub(crate) struct BlockedThread(Arc<IoThread>);

impl Drop for BlockedThread {
    fn drop(&mut self) {
        *self.0.blocked_since() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a thread that serves a single connection, and is not the first one, may block.
    #[test]
    fn threads_with_one_connection_may_block() {
        let config = ServerConfig { io_threads: 2, ..ServerConfig::default() };
        let threads = IoRuntimes::start(&config).unwrap();
        let [first, second, _] = &threads.threads.0[..] else { panic!("there are three") };
        let may_block = |assigned: &AssignedThread| {
            assigned.try_block().is_some_and(|_blocked| assigned.0.blocked_since().is_some())
        };
        assert!(!may_block(&AssignedThread::new(first)));
        let lone = AssignedThread::new(second);
        assert!(may_block(&lone));
        let other = AssignedThread::new(second);
        assert!(!may_block(&lone) && !may_block(&other));
        drop(other);
        assert!(may_block(&lone));
        assert!(lone.0.blocked_since().is_none());
    }
}
