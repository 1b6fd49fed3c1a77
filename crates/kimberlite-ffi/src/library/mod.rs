//! The library as a whole: its version, its start, its engine and its log. Whatever opens a thread
//! or a descriptor calls [`start`] first; after that the library stays loaded and notices forks.

mod engine;
pub(crate) mod log;
mod pin;

use std::ffi::{CStr, c_char};
use std::sync::atomic::{AtomicBool, Ordering};

pub use engine::{kmb_engine_is_needed, kmb_engine_load};
pub use log::{KmbLogCallback, kmb_log_set_callback};

use crate::generated::KMB_ABI_VERSION;

/// The version with a NUL behind it.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\0");

/// Prepares for threads and descriptors of the library's own. Threads that start at the same time
/// repeat this, which is harmless; a `Once` would block a child that is forked in the middle.
pub(crate) fn start() {
    static STARTED: AtomicBool = AtomicBool::new(false);
    if !STARTED.load(Ordering::Acquire) {
        pin::pin_library();
        watch_forks();
        STARTED.store(true, Ordering::Release);
    }
}

#[cfg(unix)]
fn watch_forks() {
    extern "C" fn prepare() {
        kimberlite_local::fork::prepare();
    }
    extern "C" fn in_parent() {
        kimberlite_local::fork::in_parent();
    }
    extern "C" fn in_child() {
        kimberlite_client::process::mark_forked();
        log::abandon();
        release_database_files();
    }
    // SAFETY: the child's handler calls only functions that are allowed after a fork, and all stay
    // in memory because the library is pinned. This fails only if memory runs out; forks then go
    // unnoticed.
    unsafe { libc::pthread_atfork(Some(prepare), Some(in_parent), Some(in_child)) };
}

/// Replaces the file behind every descriptor of the parent's databases. The descriptors stay open
/// if possible, so that nothing else gets their numbers.
#[cfg(unix)]
fn release_database_files() {
    // SAFETY: open, dup2, fcntl and close are allowed after a fork; the descriptors are those of
    // the engine, and the child has no thread that uses them.
    unsafe {
        let null_file = libc::open(c"/dev/null".as_ptr(), libc::O_RDONLY | libc::O_CLOEXEC);
        while let Some(descriptor) = kimberlite_local::fork::take_inherited() {
            if libc::dup2(null_file, descriptor) < 0 {
                libc::close(descriptor);
            } else {
                libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC);
            }
        }
        if null_file >= 0 {
            libc::close(null_file);
        }
    }
}

#[cfg(not(unix))]
fn watch_forks() {}

/// The version of this C ABI. A wrapper compares it with the KMB_ABI_VERSION that it was built for,
/// and rejects any other.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_abi_version() -> u32 {
    KMB_ABI_VERSION
}

/// The library's version, such as `0.1.0`. Static: always valid, never freed.
#[unsafe(no_mangle)]
pub extern "C" fn kmb_version() -> *const c_char {
    CStr::from_bytes_with_nul(VERSION.as_bytes()).unwrap_or_default().as_ptr()
}
