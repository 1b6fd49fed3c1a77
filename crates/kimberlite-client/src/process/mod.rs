//! Clients after a fork of the process.
//!
//! The child has copies of the sockets but none of the threads that serve them, and a lock that a
//! thread of the parent held stays locked forever. Code that is notified of forks (the C ABI is, by
//! `pthread_atfork`) calls [`mark_forked`] in the child, which then starts afresh:
//!
//! - Shared state, such as the I/O threads, is a [`PerProcess`], of which the child gets its own.
//! - An object that owns a socket, a task or a lock remembers its [`Process`]. In a child, its
//!   calls fail with FORKED, and dropping it touches nothing.
//! - The engine's shared state includes SQLite's locks, which cannot be replaced. A child can
//!   therefore open embedded databases only if none was open at the fork.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use kimberlite_wire::{Error, ErrorCode};

mod per_process;

pub use per_process::PerProcess;

/// How many forks separate this process from the first one that used the library.
static DEPTH: AtomicU32 = AtomicU32::new(0);
static USED: AtomicBool = AtomicBool::new(false);

/// Marks this process as the child of a fork. This has no effect if the parent never connected, so
/// that a process may prepare options, fork, and use them in the child. It only reads and stores
/// atomics, so a fork handler may call it.
pub fn mark_forked() {
    if USED.swap(false, Ordering::Relaxed) {
        DEPTH.fetch_add(1, Ordering::Relaxed);
        #[cfg(feature = "local")]
        databases::mark_inherited();
    }
}

#[cfg(feature = "local")]
pub(crate) use databases::OpenDatabase;

/// Notes that there are threads, sockets or databases that a child would not have.
pub(crate) fn mark_used() {
    USED.store(true, Ordering::Relaxed);
}

/// Whether this process was forked after one of its ancestors had connected.
pub fn is_forked() -> bool {
    Process::FIRST.is_ancestor()
}

/// FORKED if [`is_forked`].
pub fn check() -> Result<(), Error> {
    Process::FIRST.check()
}

/// The process that created an object: the current one, or one that it was forked from.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process(u32);

impl Process {
    const FIRST: Process = Process(0);

    /// The running process.
    #[inline]
    pub fn current() -> Process {
        Process(if cfg!(target_family = "wasm") { 0 } else { DEPTH.load(Ordering::Relaxed) })
    }

    /// A number that differs from those of the process's ancestors.
    pub fn depth(self) -> u32 {
        self.0
    }

    /// Whether the running process has inherited this one's objects.
    #[inline]
    pub fn is_ancestor(self) -> bool {
        !cfg!(target_family = "wasm") && self != Process::current()
    }

    /// FORKED for an ancestor.
    #[inline]
    pub fn check(self) -> Result<(), Error> {
        if self.is_ancestor() { Err(inherited("the client")) } else { Ok(()) }
    }
}

impl Default for Process {
    fn default() -> Process {
        Process::current()
    }
}

/// FORKED, for an object of the parent.
#[doc(hidden)]
#[cold]
pub fn inherited(what: &str) -> Error {
    let detail = format!("{what} belongs to the parent process; connect again after the fork");
    Error::new(ErrorCode::Forked, detail)
}

#[cfg(feature = "local")]
mod databases {
    use std::sync::atomic::AtomicUsize;

    use super::{AtomicBool, Error, ErrorCode, Ordering};

    static OPEN: AtomicUsize = AtomicUsize::new(0);
    static INHERITED: AtomicBool = AtomicBool::new(false);

    pub(super) fn mark_inherited() {
        INHERITED.fetch_or(OPEN.load(Ordering::SeqCst) > 0, Ordering::Relaxed);
    }

    /// Counts an embedded database, from before it is opened until its threads have ended.
    pub(crate) struct OpenDatabase(());

    impl OpenDatabase {
        /// FORKED if an embedded database was open at a fork.
        pub(crate) fn new() -> Result<OpenDatabase, Error> {
            if INHERITED.load(Ordering::Relaxed) {
                let detail = "the parent process had an embedded database open at the fork, so \
                              this one can only connect to servers; close embedded clients before \
                              forking";
                return Err(Error::new(ErrorCode::Forked, detail));
            }
            OPEN.fetch_add(1, Ordering::SeqCst);
            Ok(OpenDatabase(()))
        }
    }

    impl Drop for OpenDatabase {
        fn drop(&mut self) {
            OPEN.fetch_sub(1, Ordering::SeqCst);
        }
    }
}
