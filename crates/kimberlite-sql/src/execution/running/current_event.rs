//! The event that a query reads, for the errors that it causes.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::value_search::ValueSearch;

/// The event that a query reads at the moment, if any.
#[derive(Default)]
pub struct CurrentEvent {
    /// The streams that the query reads.
    streams: Mutex<Vec<NumberedStream>>,
    /// The number of the stream, from 1; 0 while no event is read.
    stream: AtomicUsize,
    id: AtomicU64,
    has_read: AtomicBool,
    is_searching: AtomicBool,
    search: Mutex<Option<ValueSearch>>,
}

struct NumberedStream {
    name: String,
    /// Whether several readers may use the number.
    is_shared: bool,
}

impl CurrentEvent {
    /// Forgets what the last query read.
    pub(super) fn reset(&self) {
        self.clear();
        self.streams.lock().unwrap_or_else(PoisonError::into_inner).clear();
        self.has_read.store(false, Ordering::Relaxed);
    }

    fn search(&self) -> MutexGuard<'_, Option<ValueSearch>> {
        self.search.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes errors name the event that has this value, or again the current one for `None`.
    pub(crate) fn search_for(&self, value: Option<Vec<u8>>) {
        self.clear();
        self.is_searching.store(value.is_some(), Ordering::Relaxed);
        *self.search() = value.map(ValueSearch::new);
    }

    /// Whether tables must pass their columns to [`CurrentEvent::observe`].
    #[inline(always)]
    pub(crate) fn is_searching(&self) -> bool {
        self.is_searching.load(Ordering::Relaxed)
    }

    #[cold]
    pub(crate) fn observe(&self, column: &[u8]) {
        if let Some(search) = &mut *self.search() {
            search.observe(column, self.place(), || self.describe());
        }
    }

    fn place(&self) -> (usize, u64) {
        (self.stream.load(Ordering::Relaxed), self.id.load(Ordering::Relaxed))
    }

    /// The number of a stream, for [`CurrentEvent::set`].
    pub(crate) fn stream_number(&self, name: &str) -> usize {
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        let known = streams.iter().position(|known| known.is_shared && known.name == name);
        let at = known.unwrap_or_else(|| {
            streams.push(NumberedStream { name: name.to_string(), is_shared: true });
            streams.len() - 1
        });
        at + 1
    }

    /// The number for a reader that moves on from `stream`. Such a reader reuses one number, so
    /// that the list does not grow with the number of streams.
    pub(crate) fn next_stream_number(&self, stream: usize, name: &str) -> usize {
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(own) = streams.get_mut(stream - 1).filter(|known| !known.is_shared) {
            name.clone_into(&mut own.name);
            return stream;
        }
        streams.push(NumberedStream { name: name.to_string(), is_shared: false });
        streams.len()
    }

    /// Notes which event is read now.
    #[inline]
    pub(crate) fn set(&self, stream: usize, id: u64) {
        self.stream.store(stream, Ordering::Relaxed);
        self.id.store(id, Ordering::Relaxed);
        self.has_read.store(true, Ordering::Relaxed);
    }

    /// Notes that no event is read now.
    #[inline]
    pub fn clear(&self) {
        self.stream.store(0, Ordering::Relaxed);
    }

    /// Whether the query has read any event so far.
    pub(super) fn has_read(&self) -> bool {
        self.has_read.load(Ordering::Relaxed)
    }

    /// The end of an error's message: which event caused it, as far as that is known.
    pub(crate) fn advice(&self) -> String {
        let found = self.search().as_ref().and_then(|search| search.other_than(self.place()));
        found
            .or_else(|| self.describe())
            .map_or_else(String::new, |event| format!(", with {event}; exclude it by id"))
    }

    /// Describes the event that is read now.
    pub(crate) fn describe(&self) -> Option<String> {
        let at = self.stream.load(Ordering::Relaxed).checked_sub(1)?;
        let streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        let id = self.id.load(Ordering::Relaxed);
        Some(format!("the event at offset {id} of the stream {:?}", streams.get(at)?.name))
    }
}
