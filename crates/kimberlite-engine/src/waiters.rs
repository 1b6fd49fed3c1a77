//! Tasks that wait for something to change.

use std::collections::HashMap;
use std::task::Waker;

use crate::sync::{AtomicBool, Mutex, Ordering, lock};

/// The wakers of tasks that wait for the same thing. A task registers its waker and then checks
/// once more whether it still has to wait. Whoever makes the change does so under a lock that the
/// check takes as well, and then wakes all tasks.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// Whether any waker is registered, so that nobody takes the lock in vain.
    has_any: AtomicBool,
    /// Allocated on first use, because every stream has waiters.
    registered: Mutex<Option<Box<RegisteredWakers>>>,
}

#[derive(Debug, Default)]
struct RegisteredWakers {
    last_id: u64,
    wakers: HashMap<u64, Waker>,
}

/// Identifies one task among [`Waiters`]; the task removes its waker when it stops waiting.
#[derive(Debug, Default)]
pub(crate) struct WaiterId(Option<u64>);

impl Waiters {
    /// Registers the task's waker in place of its earlier one.
    pub(crate) fn register(&self, waiter: &mut WaiterId, waker: &Waker) {
        let mut registered = lock(&self.registered);
        let registered = registered.get_or_insert_default();
        let id = *waiter.0.get_or_insert_with(|| {
            registered.last_id += 1;
            registered.last_id
        });
        match registered.wakers.get_mut(&id) {
            Some(present) => present.clone_from(waker),
            None => drop(registered.wakers.insert(id, waker.clone())),
        }
        self.has_any.store(true, Ordering::SeqCst);
    }

    /// Removes the task's waker.
    pub(crate) fn remove(&self, waiter: &mut WaiterId) {
        if let Some(id) = waiter.0.take() {
            lock(&self.registered).as_mut().and_then(|registered| registered.wakers.remove(&id));
        }
    }

    /// Wakes every task once.
    pub(crate) fn wake_all(&self) {
        if !self.has_any.load(Ordering::SeqCst) {
            return;
        }
        let wakers = {
            let mut registered = lock(&self.registered);
            self.has_any.store(false, Ordering::SeqCst);
            registered.as_mut().map(|it| std::mem::take(&mut it.wakers)).unwrap_or_default()
        };
        wakers.into_values().for_each(Waker::wake);
    }
}
