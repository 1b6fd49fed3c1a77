//! The events that a query may read, for its audit records.
//!
//! The trail cannot be erased, so it must not show what a query has found: not even which of its
//! scans ran, or where they stopped. Before a statement runs, its selections therefore declare all
//! that the caller's own values select. A scan beyond that adds its whole table.
//!
//! Invariant: every row of a PHI stream that SQLite has received is covered by a result of
//! [`Footprint::take`], and also by one of [`Footprint::take_performed`] if that is requested.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kimberlite_log::offset_set::OffsetSet;

use crate::execution::ALL_EVENTS;

/// Beyond about this many bytes in a query's records, further scans cover their whole stream.
const MAX_BYTES: usize = 512 << 10;
/// The approximate size of a range of offsets in a record, in bytes.
const RANGE_BYTES: usize = 24;
/// Beyond this many entries, further scans of `_events` cover all streams.
const MAX_ENTRIES: usize = 256;

pub const ALL_OFFSETS: Range<u64> = 0..u64::MAX;

/// Scans with the same key share an entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScanKey {
    /// A stream's name, or that of `_events` for all streams.
    pub table: Arc<str>,
    /// Sorted, and empty for all types.
    pub types: Vec<String>,
    /// The start and end of the offsets in which subjects are searched; `None` for all subjects.
    pub searched: Option<(u64, u64)>,
}

impl ScanKey {
    pub fn by_offset(table: Arc<str>, types: Vec<String>) -> ScanKey {
        ScanKey { table, types, searched: None }
    }

    /// Only the names of system tables begin with an underscore.
    fn is_stream(&self) -> bool {
        !self.table.starts_with('_')
    }

    /// Whether its table and types include those of another key.
    fn includes(&self, other: &ScanKey) -> bool {
        let is_listed = |name| self.types.binary_search(name).is_ok();
        (self.table == other.table || (&*self.table == ALL_EVENTS && other.is_stream()))
            && (self.types.is_empty()
                || !other.types.is_empty() && other.types.iter().all(is_listed))
    }
}

/// The events of a table that have one of the subjects, types and offsets.
#[derive(Debug)]
pub struct ScannedEvents {
    pub table: Arc<str>,
    /// Both lists are sorted, and empty for all values.
    pub subjects: Vec<String>,
    pub types: Vec<String>,
    /// A range that reaches the end of its stream ends at `u64::MAX`.
    pub offsets: OffsetSet,
}

/// What decides how precisely a statement's scans can be recorded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatementTraits {
    /// Whether `=` may accept strings that differ.
    pub(crate) has_collation: bool,
    /// See [`crate::Plan::is_positional`].
    pub(crate) is_positional: bool,
    pub(crate) reads_all_streams: bool,
}

/// Shared by a query's cursors, and by the code that records them.
pub struct Footprint {
    pub(crate) statement: StatementTraits,
    state: Mutex<FootprintState>,
}

#[derive(Default)]
struct FootprintState {
    declared: Scans,
    /// What the scan of a positional statement has passed.
    passed: Scans,
    /// The scans that the statement has started; `None` unless it has found values. They depend on
    /// data, so the engine records them only in encrypted form.
    performed: Option<Scans>,
    is_declared: bool,
    is_taken: bool,
    sent_rows: u64,
    is_finished: bool,
}

#[derive(Default)]
struct Entry {
    subjects: BTreeSet<String>,
    offsets: OffsetSet,
    is_taken: bool,
}

#[derive(Default)]
struct Scans {
    entries: BTreeMap<ScanKey, Entry>,
    bytes: usize,
}

impl Footprint {
    pub(crate) fn new(statement: StatementTraits, notes_performed: bool) -> Footprint {
        let performed = notes_performed.then(Scans::default);
        let state = FootprintState { performed, ..FootprintState::default() };
        Footprint { statement, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, FootprintState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the statement's selections are running, rather than the statement.
    pub fn is_declaring(&self) -> bool {
        !self.state().is_declared
    }

    pub(crate) fn end_declaring(&self) {
        self.state().is_declared = true;
    }

    /// Whether it has a key's events at these offsets, of a subject or else of all.
    pub(crate) fn covers(&self, key: &ScanKey, subject: Option<&str>, offsets: Range<u64>) -> bool {
        self.state().declared.covers(key, subject, &offsets)
    }

    /// Whether no scan of a table can add anything.
    pub(crate) fn has_whole(&self, table: Arc<str>) -> bool {
        let (state, key) = (self.state(), ScanKey::by_offset(table, Vec::new()));
        state
            .performed
            .iter()
            .chain([&state.declared])
            .all(|it| it.covers(&key, None, &ALL_OFFSETS))
    }

    /// Adds a scan, or the whole table if the scan was not declared.
    pub fn add(&self, key: &ScanKey, subject: Option<&str>, offsets: Range<u64>) {
        let (mut state, of_all) = (self.state(), self.statement.reads_all_streams);
        if !state.is_declared {
            return state.declared.add(key, subject, offsets, of_all);
        }
        if let Some(performed) = &mut state.performed {
            performed.add(key, subject, offsets.clone(), of_all);
        }
        if !state.declared.covers(key, subject, &offsets) {
            // The name of a stream can be a finding too.
            let table =
                if of_all && key.is_stream() { ALL_EVENTS.into() } else { key.table.clone() };
            state.declared.insert(ScanKey::by_offset(table, Vec::new()), None, ALL_OFFSETS);
        }
    }

    /// Adds lookups of subjects in the offsets that a key searches.
    pub fn add_subjects(&self, key: &ScanKey, subjects: &[impl AsRef<[u8]>]) {
        let (start, end) = key.searched.unwrap_or((0, u64::MAX));
        for subject in subjects.iter().map(AsRef::as_ref).filter(|it| !it.is_empty()) {
            self.add(key, Some(&String::from_utf8_lossy(subject)), start..end);
        }
    }

    /// Notes offsets that the scan of a positional statement has passed.
    pub(crate) fn pass(&self, table: Arc<str>, offsets: Range<u64>) {
        let key = ScanKey::by_offset(table, Vec::new());
        self.state().passed.add(&key, None, offsets, self.statement.reads_all_streams);
    }

    /// Notes how many rows the statement has passed on, including the batch that follows.
    pub(crate) fn set_progress(&self, sent_rows: u64, is_finished: bool) {
        let mut state = self.state();
        (state.sent_rows, state.is_finished) = (sent_rows, is_finished);
    }

    /// The arguments of the last [`Footprint::set_progress`].
    pub fn progress(&self) -> (u64, bool) {
        let state = self.state();
        (state.sent_rows, state.is_finished)
    }

    /// What has been added since the last call.
    pub fn take(&self) -> Vec<ScannedEvents> {
        let state = &mut *self.state();
        // An error or a full batch would stop even a positional scan at a place that data decides.
        if !std::mem::replace(&mut state.is_taken, true)
            && state.is_finished
            && self.statement.is_positional
        {
            state.declared = std::mem::take(&mut state.passed);
        }
        state.declared.take()
    }

    /// The scans that have started since the last call.
    pub fn take_performed(&self) -> Vec<ScannedEvents> {
        let Some(performed) = &mut self.state().performed else { return Vec::new() };
        let scans = performed.take();
        // Otherwise each batch of a long join would repeat all earlier subjects.
        performed.entries.clear();
        scans
    }
}

impl Scans {
    fn take(&mut self) -> Vec<ScannedEvents> {
        let entries = &mut self.entries;
        let is_whole = |key: &ScanKey, entry: &Entry| {
            key.searched.is_none() && entry.offsets.covers(ALL_OFFSETS)
        };
        let whole = entries.iter().filter(|(key, entry)| is_whole(key, entry));
        let whole = Vec::from_iter(whole.map(|(key, _)| key.clone()));
        entries.retain(|key, _| !whole.iter().any(|wider| wider != key && wider.includes(key)));
        let scanned = |(key, entry): (&ScanKey, &mut Entry)| {
            (!std::mem::replace(&mut entry.is_taken, true)).then(|| ScannedEvents {
                table: key.table.clone(),
                subjects: entry.subjects.iter().cloned().collect(),
                types: key.types.clone(),
                offsets: entry.offsets.clone(),
            })
        };
        entries.iter_mut().filter_map(scanned).collect()
    }

    fn covers(&self, key: &ScanKey, subject: Option<&str>, offsets: &Range<u64>) -> bool {
        offsets.is_empty()
            || self.entries.iter().any(|(known, entry)| {
                known.includes(key)
                    && entry.offsets.covers(offsets.clone())
                    && (known.searched.is_none()
                        || subject.is_some_and(|subject| entry.subjects.contains(subject)))
            })
    }

    fn add(&mut self, key: &ScanKey, subject: Option<&str>, mut offsets: Range<u64>, of_all: bool) {
        if self.covers(key, subject, &offsets) {
            return;
        }
        let mut key = key.clone();
        if subject.is_some() && self.entries.len() >= MAX_ENTRIES / 2 {
            // A list may have other offsets for each subject, which would need an entry for each.
            (key.searched, offsets) = (Some((0, u64::MAX)), ALL_OFFSETS);
        }
        let is_new = !self.entries.contains_key(&key);
        if self.bytes < MAX_BYTES && (!is_new || self.entries.len() < MAX_ENTRIES) {
            return self.insert(key, subject, offsets);
        }
        let table = if of_all && is_new && key.is_stream() { ALL_EVENTS.into() } else { key.table };
        self.insert(ScanKey::by_offset(table, Vec::new()), None, ALL_OFFSETS);
    }

    fn insert(&mut self, key: ScanKey, subject: Option<&str>, offsets: Range<u64>) {
        let type_bytes: usize = key.types.iter().map(|name| name.len() + 3).sum();
        let entry = self.entries.entry(key).or_default();
        let known = &entry.offsets;
        let extends =
            known.contains(offsets.start.saturating_sub(1)) || known.contains(offsets.start);
        self.bytes += if known.is_empty() { type_bytes } else { 0 };
        self.bytes += if extends { 0 } else { RANGE_BYTES };
        self.bytes += subject.map_or(0, |subject| subject.len() + 3);
        entry.subjects.extend(subject.map(str::to_string));
        entry.offsets.insert(offsets);
        entry.is_taken = false;
    }
}
