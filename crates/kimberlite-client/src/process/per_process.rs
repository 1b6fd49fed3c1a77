//! Shared state that a forked child does not inherit.

use std::marker::PhantomData;
use std::ops::Deref;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering};

use super::Process;

/// A default value that is created on first use, and again in a forked child. The parent's value is
/// leaked there, because its locks may be held and its threads are gone.
///
/// `LazyLock` cannot replace this: a child would wait forever for a thread of the parent that was
/// initializing it.
#[doc(hidden)]
pub struct PerProcess<T> {
    newest: AtomicPtr<(Process, T)>,
    owns: PhantomData<T>,
}

impl<T> PerProcess<T> {
    /// Creates no value yet.
    #[allow(clippy::new_without_default)]
    pub const fn new() -> PerProcess<T> {
        PerProcess { newest: AtomicPtr::new(null_mut()), owns: PhantomData }
    }

    /// Leaks the value, so that the next use creates another. A fork handler may call this.
    pub fn abandon(&self) {
        self.newest.store(null_mut(), Ordering::Release);
    }
}

impl<T: Default + Send> PerProcess<T> {
    /// Replaces `outdated`, unless another thread was faster, and returns the pointer in use.
    #[cold]
    fn replace(&self, outdated: *mut (Process, T)) -> *mut (Process, T) {
        let new = Box::into_raw(Box::new((Process::current(), T::default())));
        match self.newest.compare_exchange(outdated, new, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => new,
            Err(other) => {
                // SAFETY: the box was created above and never shared.
                drop(unsafe { Box::from_raw(new) });
                other
            }
        }
    }
}

impl<T: Default + Send> Deref for PerProcess<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        let mut newest = self.newest.load(Ordering::Acquire);
        loop {
            // SAFETY: a stored box is freed only by `drop`, which cannot run during this borrow.
            match unsafe { newest.as_ref() } {
                Some((process, value)) if !process.is_ancestor() => return value,
                _ => newest = self.replace(newest),
            }
        }
    }
}

impl<T> Drop for PerProcess<T> {
    fn drop(&mut self) {
        let newest = *self.newest.get_mut();
        // SAFETY: the pointer is NULL or a box from `replace`, which nothing borrows any more.
        unsafe {
            if newest.as_ref().is_some_and(|(process, _)| !process.is_ancestor()) {
                drop(Box::from_raw(newest));
            }
        }
    }
}
