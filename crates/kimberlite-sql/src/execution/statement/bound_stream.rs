//! A stream that a compiled statement names. Each run binds it to the stream in its snapshot.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use kimberlite_log::partial_reads::PartialReads;
use kimberlite_log::{AttributeFilter, BlockLocation, Candidates};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{DataClass, Error, ErrorCode};

use crate::execution::{EventTable, Snapshot, TableRead};
use crate::is_audit;

/// A plan remains good while a stream has grown or shrunk by at most this power of two.
const SAME_SIZE_BITS: u32 = 4;

/// The table of a stream in a compiled statement.
pub(crate) struct BoundStream {
    /// Its name in the statement.
    pub(super) name: String,
    /// The stream for which the statement was planned, and how many events it had.
    planned: TableRead,
    planned_count: u64,
    table: Mutex<Option<Arc<dyn EventTable>>>,
}

impl BoundStream {
    /// The stream with this name in a snapshot, if there is one.
    pub(crate) fn find(
        snapshot: &dyn Snapshot,
        name: &str,
    ) -> Result<Option<Arc<dyn EventTable>>, Error> {
        if is_audit(name) { snapshot.audit() } else { snapshot.stream(name) }
    }

    /// Binds a name to the stream for which the statement is planned.
    pub(crate) fn new(name: &str, table: Arc<dyn EventTable>) -> BoundStream {
        let planned = TableRead { name: table.name().to_string(), data_class: table.data_class() };
        let planned_count = table.count();
        BoundStream {
            name: name.to_string(),
            planned,
            planned_count,
            table: Mutex::new(Some(table)),
        }
    }

    /// Binds the name to the stream in another snapshot. False if the statement must be compiled
    /// again, because there is none, or one with another name, data class or size.
    pub(crate) fn bind(&self, snapshot: &dyn Snapshot) -> bool {
        let Ok(Some(table)) = BoundStream::find(snapshot, &self.name) else { return false };
        let bits = |count: u64| u64::BITS - count.leading_zeros();
        let is_similar = self.planned.name == table.name()
            && self.planned.data_class == table.data_class()
            && bits(self.planned_count).abs_diff(bits(table.count())) <= SAME_SIZE_BITS;
        *self.lock() = is_similar.then_some(table);
        is_similar
    }

    /// Releases the stream.
    pub(crate) fn release(&self) {
        self.lock().take();
    }

    /// The stream for which the statement was planned.
    pub(crate) fn planned(&self) -> &TableRead {
        &self.planned
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Arc<dyn EventTable>>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn table(&self) -> Result<Arc<dyn EventTable>, Error> {
        let missing = || Error::new(ErrorCode::Internal, "a statement ran without its streams");
        self.lock().clone().ok_or_else(missing)
    }
}

impl EventTable for BoundStream {
    fn name(&self) -> &str {
        &self.planned.name
    }

    fn data_class(&self) -> DataClass {
        self.planned.data_class
    }

    fn count(&self) -> u64 {
        self.lock().as_ref().map_or(0, |table| table.count())
    }

    fn first_id(&self) -> u64 {
        self.lock().as_ref().map_or(0, |table| table.first_id())
    }

    fn take_retained(&self, ids: &mut Range<u64>, backwards: bool) -> Range<u64> {
        match self.lock().as_ref() {
            Some(table) => table.take_retained(ids, backwards),
            None => std::mem::take(ids),
        }
    }

    fn has_removed(&self, ids: Range<u64>) -> bool {
        self.lock().as_ref().is_some_and(|table| table.has_removed(ids))
    }

    fn first_id_at_or_after(&self, timestamp_ns: u64) -> Result<u64, Error> {
        self.table()?.first_id_at_or_after(timestamp_ns)
    }

    fn load(&self, id: u64, max_bytes: usize, backwards: bool) -> Result<(Bytes, usize), Error> {
        self.table()?.load(id, max_bytes, backwards)
    }

    fn visit(
        &self,
        id: u64,
        max_bytes: usize,
        backwards: bool,
        visit: &mut dyn FnMut(&BlockView<'_>),
    ) -> Result<Bytes, Error> {
        self.table()?.visit(id, max_bytes, backwards, visit)
    }

    fn partial_reads(&self) -> Option<Arc<PartialReads>> {
        self.table().ok()?.partial_reads()
    }

    fn locate(&self, id: u64) -> Result<Option<BlockLocation>, Error> {
        self.table()?.locate(id)
    }

    fn principal(&self, number: u32) -> Option<Arc<str>> {
        self.table().ok()?.principal(number)
    }

    fn candidates(
        &self,
        filter: &AttributeFilter,
        ids: Range<u64>,
        backwards: bool,
    ) -> Result<Option<Candidates>, Error> {
        self.table()?.candidates(filter, ids, backwards)
    }
}
