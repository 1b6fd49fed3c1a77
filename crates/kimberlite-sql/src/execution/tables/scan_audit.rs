//! Passes one cursor's scans to the query's [`Footprint`].
//!
//! An index also returns rows that do not match, and SQLite may evaluate any expression on them
//! before it rechecks the condition. An audited scan therefore withholds those rows, so that its
//! record need not cover them.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::DataClass;

use super::cell::Cell;
use super::wanted::{WantedValues, may_be_number};
use crate::execution::EventTable;
use crate::execution::running::{Footprint, ScanKey};

/// A longer list of types does not narrow a record.
const MAX_TYPES: usize = 256;

pub(super) struct ScanAudit {
    pub(super) footprint: Arc<Footprint>,
    /// Whether the scans only declare what they would read, and return no rows.
    pub(super) is_declaring: bool,
    /// The only values that SQLite's recheck accepts, sorted; empty if it may accept others.
    subjects: Vec<Vec<u8>>,
    types: Vec<Vec<u8>>,
    /// The key of a scan that also reaches other spellings of its subjects.
    inexact: Option<ScanKey>,
    /// The stream that a positional scan is in, the offsets that it has passed, and their limit.
    passed: Option<(Arc<str>, Range<u64>, u64)>,
}

/// Later events do not change the record of a scan that reaches the end of its stream.
pub(super) fn open_ended(offsets: Range<u64>, count: u64) -> Range<u64> {
    if offsets.end >= count && !offsets.is_empty() { offsets.start..u64::MAX } else { offsets }
}

impl ScanAudit {
    pub(super) fn new(footprint: Arc<Footprint>) -> ScanAudit {
        let (is_declaring, subjects, types) = (footprint.is_declaring(), Vec::new(), Vec::new());
        ScanAudit { footprint, is_declaring, subjects, types, inexact: None, passed: None }
    }

    /// Starts a scan that can reach these offsets of a table, and returns its key.
    pub(super) fn begin(
        &mut self,
        (table, offsets): (&str, Range<u64>),
        wanted: &WantedValues,
    ) -> ScanKey {
        self.subjects = self.exact_values(&wanted.subjects);
        self.types = self.exact_values(&wanted.types);
        let types = self.types.iter().filter(|_| self.types.len() <= MAX_TYPES);
        let types = types.map(|text| String::from_utf8_lossy(text).into_owned()).collect();
        let key =
            ScanKey { table: table.into(), types, searched: Some((offsets.start, offsets.end)) };
        self.inexact =
            (self.subjects.is_empty() && !wanted.subjects.is_empty()).then(|| key.clone());
        key
    }

    /// Notes that the footprint covers the scan for every subject.
    pub(super) fn allow_spellings(&mut self) {
        self.inexact = None;
    }

    fn exact_values(&self, values: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let is_exact = !self.footprint.statement.has_collation
            && !values.iter().any(|value| may_be_number(value));
        let mut values = if is_exact { values.to_vec() } else { Vec::new() };
        values.sort_unstable();
        values
    }

    /// Whether the scan must look at each row before SQLite gets it.
    pub(super) fn checks_rows(&self) -> bool {
        self.checks_subjects() || self.checks_types()
    }

    pub(super) fn checks_subjects(&self) -> bool {
        !self.subjects.is_empty() || self.is_inexact()
    }

    pub(super) fn is_inexact(&self) -> bool {
        self.inexact.is_some()
    }

    pub(super) fn checks_types(&self) -> bool {
        !self.types.is_empty()
    }

    pub(super) fn admits_type(&self, cell: Cell<'_>) -> bool {
        matches!(cell, Cell::Text(text) if contains(&self.types, text))
    }

    /// False if a row that a lookup has found must be withheld.
    pub(super) fn admits_subject(&self, subject: Cell<'_>) -> bool {
        let Cell::Text(subject) = subject else { return false };
        let Some(key) = &self.inexact else { return contains(&self.subjects, subject) };
        self.footprint.add_subjects(key, &[subject]);
        !self.is_declaring
    }

    /// Notes that a positional scan has reached an event. The ends of each run suffice.
    pub(super) fn pass(&mut self, table: &dyn EventTable, offset: u64) {
        if !self.footprint.statement.is_positional || table.data_class() != DataClass::Phi {
            return;
        } else if self.passed.as_ref().is_some_and(|(name, ..)| **name != *table.name()) {
            self.end();
        }
        let first = || (table.name().into(), offset..offset + 1, table.count());
        let (_, passed, _) = self.passed.get_or_insert_with(first);
        *passed = passed.start.min(offset)..passed.end.max(offset + 1);
    }

    /// Ends the scan. It may be called again.
    pub(super) fn end(&mut self) {
        if let Some((table, offsets, count)) = self.passed.take() {
            self.footprint.pass(table, open_ended(offsets, count));
        }
    }
}

fn contains(sorted: &[Vec<u8>], value: &[u8]) -> bool {
    sorted.binary_search_by(|known| known[..].cmp(value)).is_ok()
}
