//! The events that a query's scans have passed to SQLite, for its audit records.
//!
//! Invariant: every row of a PHI stream that SQLite has received is covered by a result of
//! [`Footprint::take`]. A value from an event's data is never stored, because the trail cannot be
//! erased: a subject is either a constant of the statement, or that of an event.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kimberlite_wire::{Value, limit};

use crate::sql::ALL_EVENTS;
use crate::state::OffsetSet;

/// Beyond about this many bytes in a query's records, further scans cover their whole stream.
const MAX_BYTES: usize = 512 << 10;
/// The approximate size of a range of offsets in a record, in bytes.
const RANGE_BYTES: usize = 24;
/// Beyond this many entries, further scans of `_events` cover all streams.
const MAX_ENTRIES: usize = 256;

pub(crate) const ALL_OFFSETS: Range<u64> = 0..u64::MAX;

/// What a scan selects its rows by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ScanKind {
    Offset,
    Subject,
    Field,
}

/// Scans with the same key share an entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScanKey {
    /// A stream's name, or that of `_events` for all streams.
    pub(crate) table: Arc<str>,
    /// Empty for all types.
    pub(crate) types: Vec<String>,
    pub(crate) kind: ScanKind,
    /// The start and end of the offsets in which a subject is searched; zeros for other kinds.
    pub(crate) searched: (u64, u64),
}

impl ScanKey {
    pub(crate) fn by_offset(table: Arc<str>, types: Vec<String>) -> ScanKey {
        ScanKey { table, types, kind: ScanKind::Offset, searched: (0, 0) }
    }

    pub(crate) fn by_subject(table: Arc<str>, types: Vec<String>, ids: Range<u64>) -> ScanKey {
        ScanKey { table, types, kind: ScanKind::Subject, searched: (ids.start, ids.end) }
    }
}

/// The events of a table that have one of the subjects, types and offsets.
#[derive(Debug)]
pub(crate) struct ScannedEvents {
    pub(crate) table: Arc<str>,
    pub(crate) kind: ScanKind,
    /// Both lists are sorted, and empty for all values.
    pub(crate) subjects: Vec<String>,
    pub(crate) types: Vec<String>,
    /// A range that reaches the end of its stream ends at `u64::MAX`.
    pub(crate) offsets: OffsetSet,
}

/// What decides how precisely a statement's scans can be recorded.
#[derive(Debug, Default)]
pub(crate) struct StatementTraits {
    literals: BTreeSet<String>,
    /// Whether `=` may accept strings that differ.
    pub(crate) has_collation: bool,
    reads_all_streams: bool,
}

impl StatementTraits {
    /// `literals` are the strings in the statement and its views.
    pub(crate) fn new(
        mut literals: BTreeSet<String>,
        has_collation: bool,
        reads_all_streams: bool,
    ) -> StatementTraits {
        literals.retain(|text| may_be_attribute(text));
        StatementTraits { literals, has_collation, reads_all_streams }
    }
}

fn may_be_attribute(text: &str) -> bool {
    (1..=limit::ATTRIBUTE_BYTES).contains(&(text.len() as u64))
}

/// Shared by a query's cursors, and by the code that records them.
pub(crate) struct Footprint {
    pub(crate) statement: Arc<StatementTraits>,
    params: BTreeSet<String>,
    scans: Mutex<Scans>,
}

#[derive(Default)]
struct Entry {
    subjects: BTreeSet<String>,
    offsets: OffsetSet,
}

#[derive(Default)]
struct Scans {
    all: BTreeMap<ScanKey, Entry>,
    /// The part of `all` that has not been taken yet.
    new: BTreeMap<ScanKey, Entry>,
    /// The keys that cover all offsets.
    whole: BTreeSet<ScanKey>,
    /// The scans that are under way, with all that they may still reach.
    open: Vec<Option<(ScanKey, Range<u64>)>>,
    bytes: usize,
    sent_rows: u64,
    is_finished: bool,
}

impl Footprint {
    pub(crate) fn new(statement: Arc<StatementTraits>, params: &[Value]) -> Footprint {
        let string = |value: &Value| match value {
            Value::String(text) if may_be_attribute(text) => Some(text.clone()),
            _ => None,
        };
        let params = params.iter().filter_map(string).collect();
        Footprint { statement, params, scans: Mutex::default() }
    }

    fn scans(&self) -> MutexGuard<'_, Scans> {
        self.scans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The value as a string, if it is one of the statement's literals or parameters.
    pub(crate) fn constant<'a>(&self, value: &'a [u8]) -> Option<&'a str> {
        let is_known =
            |text: &&str| self.params.contains(*text) || self.statement.literals.contains(*text);
        str::from_utf8(value).ok().filter(is_known)
    }

    /// Adds offsets, and the subject that they have unless the scan is by offset.
    pub(crate) fn add(&self, key: &ScanKey, subject: Option<&str>, offsets: Range<u64>) {
        self.scans().add(key, subject, offsets, self.statement.reads_all_streams);
    }

    /// Whether every event of a table is covered already.
    pub(crate) fn covers(&self, table: &str) -> bool {
        self.scans().wider_keys(&ScanKey::by_offset(table.into(), Vec::new())).next().is_some()
    }

    /// Starts a scan whose actual extent is added when it ends. Returns its number.
    pub(crate) fn open(&self, key: ScanKey, offsets: Range<u64>) -> usize {
        let open = &mut self.scans().open;
        let number = open.iter().position(Option::is_none).unwrap_or(open.len());
        open.resize(open.len().max(number + 1), None);
        open[number] = Some((key, offsets));
        number
    }

    pub(crate) fn close(&self, number: usize) {
        self.scans().open[number] = None;
    }

    /// Notes how many rows the statement has passed on, including the batch that follows.
    pub(crate) fn set_progress(&self, sent_rows: u64, is_finished: bool) {
        let mut scans = self.scans();
        (scans.sent_rows, scans.is_finished) = (sent_rows, is_finished);
    }

    /// The arguments of the last [`Footprint::set_progress`].
    pub(crate) fn progress(&self) -> (u64, bool) {
        let scans = self.scans();
        (scans.sent_rows, scans.is_finished)
    }

    /// What has been read since the last call. Open scans count as if they were complete, so that a
    /// long scan needs only one record.
    pub(crate) fn take(&self) -> Vec<ScannedEvents> {
        let mut scans = self.scans();
        for (key, offsets) in scans.open.clone().into_iter().flatten() {
            scans.add(&key, None, offsets, self.statement.reads_all_streams);
        }
        let mut new = std::mem::take(&mut scans.new);
        new.retain(|key, _| scans.wider_keys(key).all(|wider| wider == *key));
        let scanned = |(key, Entry { subjects, offsets }): (ScanKey, Entry)| {
            let ScanKey { table, types, kind, .. } = key;
            ScannedEvents { table, kind, subjects: Vec::from_iter(subjects), types, offsets }
        };
        new.into_iter().map(scanned).collect()
    }
}

impl Scans {
    /// The keys in `whole` that include everything which a scan with this key can read.
    fn wider_keys(&self, key: &ScanKey) -> impl Iterator<Item = ScanKey> {
        let mut keys = Vec::new();
        if !self.whole.is_empty() {
            // Only the names of system tables begin with an underscore.
            let of_all = (!key.table.starts_with('_')).then(|| ALL_EVENTS.into());
            for table in of_all.into_iter().chain([key.table.clone()]) {
                keys.push(ScanKey::by_offset(table.clone(), Vec::new()));
                keys.push(ScanKey::by_offset(table, key.types.clone()));
            }
        }
        keys.into_iter().filter(|key| self.whole.contains(key))
    }

    fn add(&mut self, key: &ScanKey, subject: Option<&str>, offsets: Range<u64>, of_all: bool) {
        let is_known = self.all.get(key).is_some_and(|entry| {
            entry.offsets.covers(offsets.clone())
                && subject.is_none_or(|subject| entry.subjects.contains(subject))
        });
        if is_known || offsets.is_empty() || self.wider_keys(key).next().is_some() {
            return;
        }
        let is_new = !self.all.contains_key(key);
        if self.bytes < MAX_BYTES && (!is_new || self.all.len() < MAX_ENTRIES) {
            return self.insert(key, subject, offsets);
        }
        let is_stream = !key.table.starts_with('_');
        let table =
            if of_all && is_new && is_stream { ALL_EVENTS.into() } else { key.table.clone() };
        self.insert(&ScanKey::by_offset(table, key.types.clone()), None, ALL_OFFSETS);
    }

    fn insert(&mut self, key: &ScanKey, subject: Option<&str>, offsets: Range<u64>) {
        let known = self.all.get(key).map(|entry| &entry.offsets);
        let extends = known.is_some_and(|known| {
            known.contains(offsets.start.saturating_sub(1)) || known.contains(offsets.start)
        });
        self.bytes += if extends { 0 } else { RANGE_BYTES };
        self.bytes += subject.map_or(0, |subject| subject.len() + 3);
        for entries in [&mut self.all, &mut self.new] {
            let entry = entries.entry(key.clone()).or_default();
            entry.subjects.extend(subject.map(str::to_string));
            entry.offsets.insert(offsets.clone());
        }
        if key.kind == ScanKind::Offset && offsets == ALL_OFFSETS {
            self.whole.insert(key.clone());
        }
    }
}
