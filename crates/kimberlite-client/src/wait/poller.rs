//! Lets a blocked thread or an event loop read the sockets on which its responses arrive.
//!
//! An I/O thread that receives a response has to wake the caller, which costs about as much as the
//! rest of a small call. [`super::lending`] decides which poller gets a client's sockets.

use std::cell::Cell;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::epoll::Epoll;
use crate::sync::lock;

/// A socket that a poller can borrow.
pub(crate) trait Source: Send + Sync {
    /// The descriptor, which stays open as long as the source exists.
    fn descriptor(&self) -> i32;

    /// Processes a bounded amount of input without blocking; `false` if the socket has failed.
    fn receive(&self) -> bool;

    /// Tells the socket's I/O task to stop or resume watching it.
    fn set_lent(&self, is_lent: bool);
}

/// The sockets that one thread or event loop has borrowed.
#[derive(Default)]
pub struct Poller {
    /// A thread's set is created when it first borrows a socket.
    epoll: OnceLock<Option<Epoll>>,
    sources: Mutex<Vec<Arc<dyn Source>>>,
    is_event_loop: bool,
}

/// Readable descriptors. If there are more, the next wait returns them.
pub struct ReadySockets([Option<i32>; 8]);

thread_local! {
    static CURRENT: Cell<*const Arc<Poller>> = const { Cell::new(std::ptr::null()) };
}

/// Restores [`CURRENT`], also after a panic.
struct PollerScope(*const Arc<Poller>);

impl Drop for PollerScope {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

impl Poller {
    /// Returns a poller, and a descriptor that is readable while `wake` or a borrowed socket is.
    /// `None` if the system does not support this or has run out of descriptors.
    pub fn for_event_loop(wake: i32) -> Option<(Arc<Poller>, i32)> {
        let epoll = Epoll::new().ok()?;
        epoll.add(wake, false).ok()?;
        let (descriptor, epoll) = (epoll.descriptor(), OnceLock::from(Some(epoll)));
        Some((Arc::new(Poller { epoll, is_event_loop: true, ..Poller::default() }), descriptor))
    }

    /// Runs `poll`. The calls that it leaves pending may lend their sockets to this poller.
    #[inline]
    pub fn enter<T>(self: &Arc<Poller>, poll: impl FnOnce() -> T) -> T {
        let _scope = PollerScope(CURRENT.replace(self));
        poll()
    }

    /// The poller that this thread has entered.
    pub(crate) fn current() -> Option<Arc<Poller>> {
        // SAFETY: `enter` borrows the value for as long as the pointer is set.
        unsafe { CURRENT.get().as_ref() }.cloned()
    }

    /// Whether its sockets are also watched between calls.
    pub(crate) fn is_event_loop(&self) -> bool {
        self.is_event_loop
    }

    /// Whether it has borrowed a socket.
    pub fn has_sockets(&self) -> bool {
        !lock(&self.sources).is_empty()
    }

    fn epoll(&self) -> Option<&Epoll> {
        self.epoll.get()?.as_ref()
    }

    /// Borrows a socket; `false` if the system cannot watch it.
    pub(super) fn add(&self, source: &Arc<dyn Source>) -> bool {
        let Some(epoll) = self.epoll.get_or_init(|| Epoll::new().ok()) else { return false };
        let mut sources = lock(&self.sources);
        // Several threads may wait for an event loop's set, and input should wake only one.
        let added = epoll.add(source.descriptor(), self.is_event_loop);
        added.map(|()| sources.push(Arc::clone(source))).is_ok()
    }

    pub(super) fn remove(&self, source: &Arc<dyn Source>) {
        let mut sources = lock(&self.sources);
        if let Some(epoll) = self.epoll()
            && let Some(index) = sources.iter().position(|other| Arc::ptr_eq(other, source))
        {
            epoll.remove(sources.swap_remove(index).descriptor());
        }
    }

    /// Waits for input, an interrupt or the timeout. It may return earlier. Pass the result to
    /// [`Poller::receive`].
    pub fn wait(&self, timeout: Option<Duration>) -> ReadySockets {
        ReadySockets(self.epoll().map(|epoll| epoll.wait(timeout)).unwrap_or_default())
    }

    /// Makes every wait return immediately, until the next [`Poller::receive`].
    pub fn interrupt(&self) {
        if let Some(epoll) = self.epoll() {
            epoll.signal();
        }
    }

    /// Reads sockets, which wakes the calls whose responses have arrived.
    pub fn receive(&self, ready: &ReadySockets) {
        let Some(epoll) = self.epoll() else { return };
        for descriptor in ready.0.into_iter().flatten() {
            if descriptor == epoll.event() {
                epoll.reset();
            } else if let Some(source) = self.source(descriptor) {
                if !source.receive() {
                    self.remove(&source);
                } else if self.is_event_loop {
                    epoll.rearm(descriptor);
                }
            }
        }
    }

    fn source(&self, descriptor: i32) -> Option<Arc<dyn Source>> {
        lock(&self.sources).iter().find(|source| source.descriptor() == descriptor).cloned()
    }
}
