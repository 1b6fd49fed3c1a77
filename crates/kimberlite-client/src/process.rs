//! Clients after a fork of the process.
//!
//! The child has copies of the sockets but none of the threads that serve them, and a lock that a
//! thread of the parent held stays locked forever. Code that is notified of forks (the C ABI is, by
//! `pthread_atfork`) calls [`mark_forked`] in the child. From then on every call fails with FORKED
//! at once, and neither calls nor drops touch an inherited descriptor or lock.

use std::sync::atomic::{AtomicBool, Ordering};

use kimberlite_wire::{Error, ErrorCode};

static FORKED: AtomicBool = AtomicBool::new(false);
static USED: AtomicBool = AtomicBool::new(false);

/// Marks this process as the child of a fork. This has no effect if the parent never used the
/// library, so that a process may load it, fork, and connect in the child. It only reads and stores
/// flags, so a fork handler may call it.
pub fn mark_forked() {
    if USED.load(Ordering::Relaxed) {
        FORKED.store(true, Ordering::Relaxed);
    }
}

#[cfg(all(unix, feature = "local"))]
pub use kimberlite_local::held_locks;

/// Notes that there are threads, sockets or databases that a child would not have.
pub(crate) fn mark_used() {
    USED.store(true, Ordering::Relaxed);
}

/// Whether [`mark_forked`] was called.
pub fn is_forked() -> bool {
    FORKED.load(Ordering::Relaxed)
}

/// FORKED after [`mark_forked`].
pub fn check() -> Result<(), Error> {
    if is_forked() {
        return Err(Error::new(
            ErrorCode::Forked,
            "this process was forked after its parent used Kimberlite; fork before the parent uses \
             it, or exec in the child. Closing clients is not enough",
        ));
    }
    Ok(())
}
