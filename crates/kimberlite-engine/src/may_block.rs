//! The mark by which the deprecated function `blocking` lets the engine block a thread.

use std::cell::Cell;

thread_local! {
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Marks this thread until it is dropped.
pub(crate) struct MayBlock {
    before: bool,
}

impl MayBlock {
    pub(crate) fn set() -> MayBlock {
        MayBlock { before: MAY_BLOCK.replace(true) }
    }
}

impl Drop for MayBlock {
    fn drop(&mut self) {
        MAY_BLOCK.set(self.before);
    }
}

/// Whether this thread is marked.
pub(crate) fn may_block() -> bool {
    MAY_BLOCK.get()
}
