//! Memory and handles that pass into the caller's ownership.

use kimberlite_client::process::Process;

/// A handle, or a pointer to a result, on its way to the caller, who will own it.
pub(crate) struct ResultPointer<C>(pub(crate) *mut C);

// SAFETY: a handle is a number; a result belongs to whoever has the pointer, on any thread.
unsafe impl<C> Send for ResultPointer<C> {}

/// A C struct together with the memory that its pointers point into. The struct comes first, so
/// that a pointer to it is a pointer to both.
///
/// cbindgen:ignore
#[repr(C)]
pub(crate) struct OwnedResult<C, M> {
    pub(crate) public: C,
    pub(crate) memory: M,
    process: Process,
}

impl<C, M> OwnedResult<C, M> {
    /// The memory must stay where it is when `memory` itself moves, as that of a `Vec` does.
    pub(crate) fn new(public: C, memory: M) -> Box<OwnedResult<C, M>> {
        Box::new(OwnedResult { public, memory, process: Process::current() })
    }

    /// The pointer for the caller, who frees it.
    pub(crate) fn into_pointer(self: Box<OwnedResult<C, M>>) -> ResultPointer<C> {
        ResultPointer(Box::into_raw(self).cast())
    }

    /// Frees what [`OwnedResult::into_pointer`] gave; NULL is harmless.
    ///
    /// # Safety
    /// It must come from the same type and not be freed yet.
    pub(crate) unsafe fn free(pointer: *mut C) {
        if !pointer.is_null() {
            // SAFETY: the caller's promise.
            let result = unsafe { Box::from_raw(pointer.cast::<OwnedResult<C, M>>()) };
            if result.process.is_ancestor() {
                // Its memory may be on loan from one of the parent's connections or databases.
                std::mem::forget(result);
            }
        }
    }
}
