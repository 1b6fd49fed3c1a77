//! The memory of one query.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::shared_memory::SharedMemory;

/// Counts the bytes that a query holds, in SQLite and in buffers of blocks, and bounds them. Only
/// the thread that works on the query changes it. A connection keeps its account from query to
/// query, because it keeps memory itself.
#[derive(Debug, Default)]
pub struct MemoryAccount {
    used: AtomicI64,
    limit: AtomicI64,
    exceeded: AtomicBool,
    /// How much was taken from the shared memory.
    taken: AtomicI64,
    source: Mutex<SharedSource>,
}

/// The memory that a query shares with others.
#[derive(Debug, Default)]
struct SharedSource {
    memory: Option<Arc<SharedMemory>>,
    /// The first limit that was exceeded, and its option.
    refused_by: Option<(u64, &'static str)>,
}

/// What a query may hold without taking it from the shared memory.
const FREE_BYTES: i64 = 1 << 20;
/// How much a query takes from the shared memory at a time.
const STEP_BYTES: i64 = 1 << 20;

impl MemoryAccount {
    /// Begins a query that may hold `limit_bytes`, taken from the shared memory if there is one.
    pub(crate) fn begin(&self, limit_bytes: u64, memory: Option<Arc<SharedMemory>>) {
        self.end();
        self.limit.store(i64::try_from(limit_bytes).unwrap_or(i64::MAX), Ordering::Relaxed);
        self.exceeded.store(false, Ordering::Relaxed);
        *self.source() = SharedSource { memory, refused_by: None };
    }

    /// Returns what was taken to the shared memory.
    pub(crate) fn end(&self) {
        let taken = self.taken.swap(0, Ordering::Relaxed);
        if let Some(memory) = self.source().memory.take() {
            memory.give(taken.unsigned_abs());
        }
    }

    fn source(&self) -> MutexGuard<'_, SharedSource> {
        self.source.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Bytes that are held at the moment.
    #[inline]
    pub fn used_bytes(&self) -> u64 {
        u64::try_from(self.used.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Whether the query may hold this many more bytes. If not, notes that a limit was exceeded.
    pub(crate) fn has_room(&self, bytes: i64) -> bool {
        let wanted = self.used.load(Ordering::Relaxed).saturating_add(bytes);
        let fits = wanted <= self.limit.load(Ordering::Relaxed) && self.take_shared(wanted);
        if !fits {
            self.set_exceeded();
        }
        fits
    }

    /// Takes enough shared memory for the query to hold `wanted` bytes in total.
    fn take_shared(&self, wanted: i64) -> bool {
        let taken = self.taken.load(Ordering::Relaxed);
        let missing = wanted.saturating_sub(FREE_BYTES).saturating_sub(taken);
        if missing <= 0 {
            return true;
        }
        let mut source = self.source();
        let Some(memory) = &source.memory else { return true };
        let step = missing.saturating_add(STEP_BYTES - 1) / STEP_BYTES * STEP_BYTES;
        let refused = memory.take(step.unsigned_abs()).map_err(SharedMemory::limit).err();
        match refused {
            None => self.taken.store(taken + step, Ordering::Relaxed),
            Some(limit) => _ = source.refused_by.get_or_insert(limit),
        }
        refused.is_none()
    }

    /// Returns unused memory to the shared memory, in large pieces.
    fn give_shared(&self, used: i64) {
        let taken = self.taken.load(Ordering::Relaxed);
        let spare = taken - used.max(0);
        if spare < 4 * STEP_BYTES {
            return;
        }
        if let Some(memory) = &self.source().memory {
            let back = spare / STEP_BYTES * STEP_BYTES;
            self.taken.store(taken - back, Ordering::Relaxed);
            memory.give(back.unsigned_abs());
        }
    }

    /// The shared limit that the query ran into, if any, and the option that sets it.
    pub(crate) fn refused_by(&self) -> Option<(u64, &'static str)> {
        self.source().refused_by
    }

    /// Changes what is held. Only one thread does so, so that no atomic addition is needed.
    pub(crate) fn change(&self, bytes: i64) {
        let used = self.used.load(Ordering::Relaxed);
        let used = used.saturating_add(bytes);
        self.used.store(used, Ordering::Relaxed);
        if bytes < 0 && self.taken.load(Ordering::Relaxed) > 0 {
            self.give_shared(used);
        }
    }

    /// Adds bytes; false if they exceed a limit.
    #[inline]
    pub fn charge(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let fits = self.has_room(bytes);
        if fits {
            self.change(bytes);
        }
        fits
    }

    /// Adds bytes that the query can do without, if it then uses at most `most_bytes`. A rejection
    /// does not fail the query.
    pub(crate) fn charge_below(&self, bytes: usize, most_bytes: u64) -> bool {
        let wanted = self.used_bytes().saturating_add(bytes as u64);
        let refused_by = self.refused_by();
        let fits = wanted <= most_bytes && self.take_shared(wanted.cast_signed());
        match fits {
            true => self.change(bytes as i64),
            false => self.source().refused_by = refused_by,
        }
        fits
    }

    /// Subtracts bytes that were charged.
    #[inline]
    pub fn release(&self, bytes: usize) {
        self.change(-i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    /// Whether the query has exceeded a limit.
    pub(crate) fn exceeded(&self) -> bool {
        self.exceeded.load(Ordering::Relaxed)
    }

    /// Notes that a limit was exceeded by what was measured elsewhere.
    pub(crate) fn set_exceeded(&self) {
        self.exceeded.store(true, Ordering::Relaxed);
    }

    /// How many bytes the query may hold.
    #[inline]
    pub fn limit_bytes(&self) -> u64 {
        self.limit.load(Ordering::Relaxed).unsigned_abs()
    }
}

impl Drop for MemoryAccount {
    fn drop(&mut self) {
        self.end();
    }
}
