//! The rows of `_access`.

use std::sync::Arc;

use super::coverage::Disclosure;
use super::record::AuditRecord;

/// The columns that all rows of one record share.
#[derive(Default)]
pub(super) struct RecordColumns {
    pub(super) id: u64,
    pub(super) timestamp_ns: u64,
    /// For this long after the timestamp, repeats had no record of their own.
    pub(super) window_ms: u64,
    pub(super) principal: String,
    pub(super) acting_for: String,
    pub(super) fingerprint: String,
    pub(super) peer: String,
    pub(super) purpose: String,
    pub(super) operation: String,
    pub(super) sql: String,
    pub(super) rows: Option<u64>,
    /// Set if the row stands for several records, or for writes.
    pub(super) tally: Option<Tally>,
}

/// The records that a row stands for. Tallies of single records are ordered by time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tally {
    /// These three describe the newest record.
    pub(super) timestamp_ns: u64,
    pub(super) id: u64,
    pub(super) window_ms: u64,
    pub(super) first_ns: u64,
    pub(super) records: u64,
}

impl Tally {
    pub(super) fn of(id: u64, timestamp_ns: u64, window_ms: u64) -> Tally {
        Tally { timestamp_ns, id, window_ms, first_ns: timestamp_ns, records: 1 }
    }

    pub(super) fn merge(self, other: Tally) -> Tally {
        let (first_ns, records) = (self.first_ns.min(other.first_ns), self.records + other.records);
        Tally { first_ns, records, ..self.max(other) }
    }
}

impl RecordColumns {
    /// `window_ms` applies to a record of a release that did not store it.
    pub(super) fn of(id: u64, record: AuditRecord<'_>, window_ms: u64) -> RecordColumns {
        RecordColumns {
            id,
            timestamp_ns: 0,
            window_ms: record.window_ms.unwrap_or(window_ms),
            operation: record.operation().to_string(),
            principal: record.principal.into_owned(),
            acting_for: record.acting_for.into_owned(),
            fingerprint: record.fingerprint.into_owned(),
            peer: record.peer.into_owned(),
            purpose: record.purpose.into_owned(),
            sql: record.sql.into_owned(),
            rows: record.rows,
            tally: None,
        }
    }
}

pub(super) struct AccessRow {
    /// Only a report by caller has `None`: for events without a subject, the trail, and gaps.
    pub(super) subject: Option<Arc<str>>,
    pub(super) stream: Arc<str>,
    pub(super) disclosure: Disclosure,
}

impl AccessRow {
    /// Events without a subject store an empty one.
    pub(super) fn new(subject: &[u8], stream: &Arc<str>, disclosure: Disclosure) -> AccessRow {
        let subject = (!subject.is_empty()).then(|| String::from_utf8_lossy(subject).into());
        AccessRow { subject, stream: Arc::clone(stream), disclosure }
    }
}
