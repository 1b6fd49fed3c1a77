//! Memory that counts toward a query's limit until it is dropped.

use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_wire::Error;

pub(super) struct ChargedMemory {
    state: Arc<QueryState>,
    bytes: usize,
}

impl ChargedMemory {
    pub(super) fn new(state: &Arc<QueryState>) -> ChargedMemory {
        ChargedMemory { state: Arc::clone(state), bytes: 0 }
    }

    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Error> {
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        self.bytes += bytes;
        Ok(())
    }

    pub(super) fn shrink(&mut self, bytes: usize) {
        self.state.account.release(bytes);
        self.bytes -= bytes;
    }

    pub(super) fn clear(&mut self) {
        self.shrink(self.bytes);
    }

    /// Appends to a list, and charges for its capacity.
    pub(super) fn push<T>(&mut self, list: &mut Vec<T>, item: T) -> Result<(), Error> {
        if list.len() == list.capacity() {
            let more = list.len() / 2 + 1;
            self.grow(more * size_of::<T>())?;
            list.reserve_exact(more);
        }
        list.push(item);
        Ok(())
    }
}

impl Drop for ChargedMemory {
    fn drop(&mut self) {
        self.state.account.release(self.bytes);
    }
}
