//! Conditions whose errors wait until the row's other conditions hold; see `planner::guards`.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Default)]
pub(crate) struct Trials {
    is_trying: AtomicBool,
    has_current_failed: AtomicBool,
    has_any_failed: AtomicBool,
}

impl Trials {
    pub(super) fn reset(&self) {
        self.finish();
        self.has_any_failed.store(false, Relaxed);
    }

    /// Precedes a condition. Trials do not nest, because such a condition has no subquery.
    #[inline]
    pub(crate) fn start(&self) {
        debug_assert!(!self.is_trying.load(Relaxed));
        self.has_current_failed.store(false, Relaxed);
        self.is_trying.store(true, Relaxed);
    }

    /// Follows the condition, and returns whether it has failed.
    #[inline]
    pub(crate) fn finish(&self) -> bool {
        self.is_trying.store(false, Relaxed);
        self.has_current_failed.load(Relaxed)
    }

    /// Notes an error about a value. Returns false if no condition is being tried.
    pub(super) fn absorb(&self) -> bool {
        let is_trying = self.is_trying.load(Relaxed);
        if is_trying {
            self.has_current_failed.store(true, Relaxed);
            self.has_any_failed.store(true, Relaxed);
        }
        is_trying
    }

    /// Whether any condition has failed in this run.
    #[inline]
    pub(crate) fn has_failed(&self) -> bool {
        self.has_any_failed.load(Relaxed)
    }
}
