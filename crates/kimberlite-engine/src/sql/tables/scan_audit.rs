//! Notes the rows that one cursor passes to SQLite in the query's [`Footprint`].
//!
//! An index also returns rows that do not match, and SQLite may evaluate any expression on them
//! before it rechecks the condition. An audited scan therefore withholds those rows, so that its
//! record need not name their subjects.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::DataClass;

use super::cell::Cell;
use super::field_probe::FieldProbe;
use super::wanted::{WantedValues, may_be_number};
use crate::sql::EventTable;
use crate::sql::running::{ALL_OFFSETS, Footprint, ScanKey, ScanKind};

const SCANS_BETWEEN_CHECKS: u64 = 256;

pub(super) struct ScanAudit {
    footprint: Arc<Footprint>,
    scans: u64,
    /// The key of the current scan. Unless it is by subject, it has the current row's stream.
    key: ScanKey,
    /// The only values that SQLite's recheck accepts, sorted; empty if it may accept others.
    subjects: Vec<Vec<u8>>,
    types: Vec<Vec<u8>>,
    pub(super) field: Option<Arc<FieldProbe>>,
    /// The offsets in which this cursor first searched for a subject.
    first_searched: Option<Range<u64>>,
    last_subject: Vec<u8>,
    /// The scan's number in the footprint, while its extent is not known yet.
    open: Option<usize>,
    /// The offsets that the scan has passed in the key's stream, and the end of that stream.
    passed: Option<(Range<u64>, u64)>,
}

/// Later events do not change the record of a scan that reaches the end of its stream.
pub(super) fn open_ended(offsets: Range<u64>, count: u64) -> Range<u64> {
    if offsets.end >= count && !offsets.is_empty() { offsets.start..u64::MAX } else { offsets }
}

impl ScanAudit {
    pub(super) fn new(footprint: Arc<Footprint>, table: &str) -> ScanAudit {
        ScanAudit {
            footprint,
            scans: 0,
            key: ScanKey::by_offset(table.into(), Vec::new()),
            subjects: Vec::new(),
            types: Vec::new(),
            field: None,
            first_searched: None,
            last_subject: Vec::new(),
            open: None,
            passed: None,
        }
    }

    /// Whether further scans of a table can add nothing, which spares a large join their cost.
    pub(super) fn is_complete(&mut self, table: &str) -> bool {
        self.scans += 1;
        self.scans.is_multiple_of(SCANS_BETWEEN_CHECKS) && self.footprint.covers(table)
    }

    /// Starts a scan that can reach these offsets of a table.
    pub(super) fn begin(&mut self, table: &str, offsets: Range<u64>, wanted: &WantedValues) {
        debug_assert!(self.open.is_none() && self.passed.is_none());
        self.subjects = self.exact_values(&wanted.subjects);
        self.types = self.exact_values(&wanted.types);
        self.field.clone_from(&wanted.field);
        self.last_subject.clear();
        let constant = |value: &Vec<u8>| self.footprint.constant(value).map(str::to_string);
        let types = self.types.iter().map(constant).collect::<Option<_>>().unwrap_or_default();
        self.enter(table);
        self.key = ScanKey::by_offset(self.key.table.clone(), types);
        if !wanted.subjects.is_empty() {
            // A join may search in other offsets for each row, which would need an entry for each.
            let is_first = *self.first_searched.get_or_insert(offsets.clone()) == offsets;
            let offsets = if is_first { offsets } else { ALL_OFFSETS };
            let ScanKey { table, types, .. } = self.key.clone();
            self.key = ScanKey::by_subject(table, types, offsets.clone());
            for subject in wanted.subjects.iter().filter_map(|it| self.footprint.constant(it)) {
                self.footprint.add(&self.key, Some(subject), offsets.clone());
            }
        } else if self.field.is_some() {
            self.key.kind = ScanKind::Field;
        } else {
            self.open = Some(self.footprint.open(self.key.clone(), offsets));
        }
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
        self.is_lookup() || self.checks_types()
    }

    pub(super) fn is_lookup(&self) -> bool {
        self.key.kind != ScanKind::Offset
    }

    pub(super) fn checks_types(&self) -> bool {
        !self.types.is_empty()
    }

    pub(super) fn admits_type(&self, cell: Cell<'_>) -> bool {
        matches!(cell, Cell::Text(text) if contains(&self.types, text))
    }

    /// Notes a row that a lookup has found. False if the row must be withheld.
    pub(super) fn admits_subject(&mut self, subject: Cell<'_>, offset: u64) -> bool {
        let Cell::Text(subject) = subject else {
            // Only a lookup by field can want an event without a subject.
            let is_wanted = self.key.kind == ScanKind::Field;
            if is_wanted {
                let key = ScanKey::by_offset(self.key.table.clone(), Vec::new());
                self.footprint.add(&key, None, offset..offset + 1);
            }
            return is_wanted;
        };
        if !self.subjects.is_empty() && !contains(&self.subjects, subject) {
            return false;
        }
        let offsets = match self.key.kind {
            ScanKind::Field => offset..offset + 1,
            _ if self.last_subject == subject => return true,
            _ => self.key.searched.0..self.key.searched.1,
        };
        subject.clone_into(&mut self.last_subject);
        self.footprint.add(&self.key, Some(&String::from_utf8_lossy(subject)), offsets);
        true
    }

    /// Notes the stream of the row that a lookup by field has found. False unless it is audited.
    pub(super) fn enter_audited(&mut self, table: &dyn EventTable) -> bool {
        self.enter(table.name());
        table.data_class() == DataClass::Phi
    }

    /// Notes that a scan by offset has reached an event. The ends of each run suffice.
    pub(super) fn pass(&mut self, table: &dyn EventTable, offset: u64) {
        if self.enter_audited(table) {
            let (passed, _) =
                self.passed.get_or_insert_with(|| (offset..offset + 1, table.count()));
            *passed = passed.start.min(offset)..passed.end.max(offset + 1);
        }
    }

    fn enter(&mut self, table: &str) {
        if *self.key.table != *table {
            self.add_passed();
            self.key.table = table.into();
        }
    }

    fn add_passed(&mut self) {
        if let Some((offsets, count)) = self.passed.take() {
            self.footprint.add(&self.key, None, open_ended(offsets, count));
        }
    }

    /// Ends the scan. It may be called again.
    pub(super) fn end(&mut self) {
        self.add_passed();
        self.open.take().into_iter().for_each(|number| self.footprint.close(number));
    }
}

fn contains(sorted: &[Vec<u8>], value: &[u8]) -> bool {
    sorted.binary_search_by(|known| known[..].cmp(value)).is_ok()
}
