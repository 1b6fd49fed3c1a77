//! Keeps the buffers of pages for reuse. Freeing a page of 100 KB costs several times as much as
//! filling it, because the system's allocator then trims the heap after every read.

use std::sync::PoisonError;

use crate::process::PerProcess;
use crate::sync::{Mutex, MutexGuard};

/// A pool keeps at most this many sets of buffers.
const MAX_IDLE: usize = 8;

/// A set of buffers.
pub(super) trait Reusable: Default + Send {
    fn capacity_bytes(&self) -> usize;

    /// Removes the contents, but keeps the memory.
    fn clear(&mut self);
}

pub(super) struct BufferPool<T> {
    idle: PerProcess<Mutex<Vec<T>>>,
    max_bytes: usize,
}

impl<T: Reusable> BufferPool<T> {
    pub(super) const fn new(max_bytes: usize) -> BufferPool<T> {
        BufferPool { idle: PerProcess::new(), max_bytes }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<T>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn take(&self) -> T {
        self.idle().pop().unwrap_or_default()
    }

    /// Keeps the buffers if the pool has room. Otherwise they are freed after the lock is released.
    pub(super) fn recycle(&self, mut buffers: T) {
        let bytes = buffers.capacity_bytes();
        if bytes == 0 {
            return;
        }
        buffers.clear();
        let mut idle = self.idle();
        let kept: usize = idle.iter().map(T::capacity_bytes).sum();
        if idle.len() < MAX_IDLE && kept + bytes <= self.max_bytes {
            idle.push(buffers);
        }
    }

    pub(super) fn trim(&self) {
        let idle = std::mem::take(&mut *self.idle());
        drop(idle);
    }
}

#[cfg(all(test, not(shuttle)))]
mod tests {
    use super::*;

    impl Reusable for Vec<u8> {
        fn capacity_bytes(&self) -> usize {
            self.capacity()
        }

        fn clear(&mut self) {
            Vec::clear(self);
        }
    }

    /// The pool returns emptied buffers, and stays within both of its bounds.
    #[test]
    fn the_pool_is_bounded() {
        let pool = BufferPool::new(1000);
        for (bytes, expected) in [(10, MAX_IDLE), (300, 3), (1001, 0)] {
            (0..40).for_each(|_| pool.recycle(vec![1u8; bytes]));
            let taken: Vec<_> = (0..40).map(|_| pool.take()).collect();
            assert!(taken.iter().all(Vec::is_empty));
            assert_eq!(taken.iter().filter(|buffer| buffer.capacity() > 0).count(), expected);
        }
    }
}
