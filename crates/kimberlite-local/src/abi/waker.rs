//! Passes a waker across the interface. Only a future that keeps the waker allocates.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::task::{Context, RawWaker, RawWakerVTable, Wake, Waker};

use super::{Owner, contain_panic};

/// Wakes the task that waits for a call. Any thread may use it, any number of times.
#[repr(C)]
pub struct WakeHandle {
    waker: Owner,
    wake: unsafe extern "C" fn(waker: &Owner),
    duplicate: unsafe extern "C" fn(waker: &Owner) -> WakeHandle,
}

impl WakeHandle {
    /// Wraps a waker of this side.
    pub fn new(waker: Waker) -> WakeHandle {
        unsafe extern "C" fn wake(waker: &Owner) {
            // SAFETY: `new` stores this function with an owner of this type.
            contain_panic(|| unsafe { waker.get() }.map(Waker::wake_by_ref));
        }
        unsafe extern "C" fn duplicate(waker: &Owner) -> WakeHandle {
            // SAFETY: as above.
            let copy = contain_panic(|| unsafe { waker.get::<Waker>() }.cloned()).flatten();
            WakeHandle::new(copy.unwrap_or_else(|| Waker::noop().clone()))
        }
        WakeHandle { waker: Owner::new(waker), wake, duplicate }
    }

    /// Calls `poll` with a context that wakes the other side's task.
    pub fn with_context<T>(&self, poll: impl FnOnce(&mut Context<'_>) -> T) -> T {
        // SAFETY: the waker is only lent to `poll`, and its clones do not refer to `self`.
        let waker = unsafe { Waker::new(std::ptr::from_ref(self).cast(), &BORROWED) };
        poll(&mut Context::from_waker(&waker))
    }

    fn notify(&self) {
        // SAFETY: the function belongs to this owner.
        unsafe { (self.wake)(&self.waker) }
    }
}

impl Wake for WakeHandle {
    fn wake(self: Arc<WakeHandle>) {
        self.notify();
    }

    fn wake_by_ref(self: &Arc<WakeHandle>) {
        self.notify();
    }
}

/// The functions of a waker that points to a [`WakeHandle`] without owning it.
static BORROWED: RawWakerVTable =
    RawWakerVTable::new(clone_borrowed, wake_borrowed, wake_borrowed, |_| ());

unsafe fn clone_borrowed(handle: *const ()) -> RawWaker {
    // SAFETY: the handle outlives the borrowed waker, and the function belongs to its owner.
    let copy = unsafe {
        let handle = &*handle.cast::<WakeHandle>();
        (handle.duplicate)(&handle.waker)
    };
    let waker = ManuallyDrop::new(Waker::from(Arc::new(copy)));
    RawWaker::new(waker.data(), waker.vtable())
}

unsafe fn wake_borrowed(handle: *const ()) {
    // SAFETY: the handle outlives the borrowed waker.
    unsafe { &*handle.cast::<WakeHandle>() }.notify();
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[derive(Default)]
    struct Counter(AtomicUsize);

    impl Wake for Counter {
        fn wake(self: Arc<Counter>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A clone outlives the poll and its handle, and every reference is released in the end.
    #[test]
    fn clones_outlive_the_poll() {
        let counter = Arc::new(Counter::default());
        let kept = WakeHandle::new(Arc::clone(&counter).into()).with_context(|context| {
            context.waker().wake_by_ref();
            context.waker().clone()
        });
        assert_eq!(Arc::strong_count(&counter), 2);
        std::thread::spawn(move || kept.wake()).join().unwrap();
        assert_eq!(counter.0.load(Ordering::Relaxed), 2);
        assert_eq!(Arc::strong_count(&counter), 1);
    }
}
