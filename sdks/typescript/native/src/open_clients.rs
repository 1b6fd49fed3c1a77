//! The clients that JavaScript has not closed. They close with their thread or the process.

use std::collections::BTreeMap;
use std::ptr::{null_mut, without_provenance_mut};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use kimberlite_ffi::{KMB_CLOSE_TIMEOUT_MS, KmbClient, KmbQueue, kmb_client_close};

/// The handle of each client, and that of its queue.
static CLIENTS: Mutex<BTreeMap<usize, usize>> = Mutex::new(BTreeMap::new());

fn clients() -> MutexGuard<'static, BTreeMap<usize, usize>> {
    CLIENTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Remembers a client that has connected.
pub fn add(client: *mut KmbClient, queue: *mut KmbQueue) {
    #[cfg(unix)]
    exit::register();
    clients().insert(client.addr(), queue.addr());
}

/// Forgets a client that its owner closes.
pub fn remove(client: *mut KmbClient) {
    clients().remove(&client.addr());
}

/// Forgets the clients of a queue, and returns them.
pub fn take(queue: *mut KmbQueue) -> Vec<*mut KmbClient> {
    let mut taken = Vec::new();
    clients().retain(|client, owner| {
        if *owner == queue.addr() {
            taken.push(without_provenance_mut(*client));
        }
        *owner != queue.addr()
    });
    taken
}

/// Closes clients with one shared timeout, so that the process ends in time however many there are.
pub fn close(clients: impl IntoIterator<Item = *mut KmbClient>) {
    let began = Instant::now();
    for client in clients {
        let taken = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let left = KMB_CLOSE_TIMEOUT_MS.saturating_sub(taken);
        // SAFETY: closing a handle is harmless at any time.
        unsafe { kmb_client_close(client, left, null_mut()) };
    }
}

/// `process.exit` skips Node's cleanup hooks, and Next.js calls it after its last request. Windows
/// has ended the library's threads by the time it runs a library's exit handlers.
#[cfg(unix)]
mod exit {
    use std::ffi::c_int;
    use std::ptr::{null_mut, without_provenance_mut};
    use std::sync::Once;

    use kimberlite_ffi::kmb_queue_close;

    unsafe extern "C" {
        safe fn atexit(handler: extern "C" fn()) -> c_int;
        #[cfg(target_os = "linux")]
        safe fn at_quick_exit(handler: extern "C" fn()) -> c_int;
    }

    pub fn register() {
        static REGISTERED: Once = Once::new();
        REGISTERED.call_once(|| {
            atexit(close_all);
            // On Linux, Bun ends the process with `quick_exit`.
            #[cfg(target_os = "linux")]
            at_quick_exit(close_all);
        });
    }

    extern "C" fn close_all() {
        let open = std::mem::take(&mut *super::clients());
        if open.is_empty() {
            return;
        }
        let close = move || {
            for queue in open.values() {
                // SAFETY: closing a handle is harmless at any time.
                unsafe { kmb_queue_close(without_provenance_mut(*queue), null_mut()) };
            }
            super::close(open.into_keys().map(without_provenance_mut));
        };
        // The exiting thread has already destroyed its thread-local variables.
        if let Ok(thread) = std::thread::Builder::new().spawn(close) {
            let _ = thread.join();
        }
    }
}
