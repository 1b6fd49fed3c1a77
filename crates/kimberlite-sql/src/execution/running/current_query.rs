//! What SQLite's callbacks need to know: which query this thread works on, and whether it may
//! continue. SQLite calls the allocator and the file system without naming a connection.

use std::cell::Cell;
use std::marker::PhantomData;
use std::ptr;
use std::sync::atomic::{AtomicBool, Ordering};

use super::query_state::QueryState;

thread_local! {
    static CURRENT: Cell<*const QueryState> = const { Cell::new(ptr::null()) };
}

/// While it lives, this thread works on a query: the query is charged for what SQLite allocates,
/// and owns the temporary files that SQLite opens.
pub(crate) struct QueryScope<'a> {
    outer: *const QueryState,
    state: PhantomData<&'a QueryState>,
}

impl QueryScope<'_> {
    pub(crate) fn enter(state: &QueryState) -> QueryScope<'_> {
        QueryScope { outer: CURRENT.replace(ptr::from_ref(state)), state: PhantomData }
    }
}

impl Drop for QueryScope<'_> {
    fn drop(&mut self) {
        CURRENT.set(self.outer);
    }
}

/// The query on which this thread works, if any.
pub(super) fn current_query<'a>() -> Option<&'a QueryState> {
    // While a thread ends, its locals may be gone; allocations then belong to no query.
    let state = CURRENT.try_with(Cell::get).unwrap_or(ptr::null());
    // SAFETY: the pointer is null or was set by a scope, which borrows the state until it restores
    // the outer one; the callers use the reference only within one call from SQLite.
    unsafe { state.as_ref() }
}

/// Whether the query may continue; notes the reason if not. Work that takes long in one step of
/// SQLite calls this now and then.
///
/// # Safety
/// SQLite has called this thread back on the query's connection.
pub(crate) unsafe fn may_continue(state: &QueryState) -> bool {
    let cancelled = state.cancelled.load(Ordering::Relaxed);
    // SAFETY: it is null, or the flag that `SqliteConnection::watched` borrows further down on this
    // thread's stack.
    let cancelled = unsafe { cancelled.as_ref() };
    state.may_continue(cancelled.unwrap_or(&AtomicBool::new(false)))
}
