//! Locks and atomics: the standard library's, or, in tests that are built with `--cfg shuttle`,
//! those that let a test choose which thread goes on. docs/RELIABILITY.md says how to run them.

#[cfg(not(all(test, shuttle)))]
mod chosen {
    pub(crate) use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
    pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, RwLock};
    pub(crate) use std::thread::{Builder, ThreadId, current};
    pub(crate) use std::thread_local;

    pub(crate) use kimberlite_client::block_on_for;

    /// Runs a task on the I/O threads, which its submission has started.
    pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
        let _ = kimberlite_client::runtime::handle().map(|runtime| runtime.spawn(task));
    }

    /// Marks a system call, during which any other thread may run.
    #[inline]
    pub(crate) fn system_call() {}
}

#[cfg(all(test, shuttle))]
mod chosen {
    pub(crate) use shuttle::sync::atomic::{AtomicU8, AtomicU64, Ordering};
    pub(crate) use shuttle::sync::{Condvar, Mutex, MutexGuard, RwLock};
    pub(crate) use shuttle::thread::{Builder, ThreadId, current};
    pub(crate) use shuttle::thread_local;

    /// Schedules have no clock, so the timeout never expires.
    pub(crate) fn block_on_for<F: Future>(_: std::time::Duration, future: F) -> Option<F::Output> {
        Some(shuttle::future::block_on(future))
    }

    pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
        shuttle::thread::spawn(|| shuttle::future::block_on(task));
    }

    static SWITCH_POINT: AtomicU8 = AtomicU8::new(0);

    /// Marks a system call, during which any other thread may run.
    pub(crate) fn system_call() {
        SWITCH_POINT.load(Ordering::SeqCst);
    }
}

pub(crate) use chosen::*;
