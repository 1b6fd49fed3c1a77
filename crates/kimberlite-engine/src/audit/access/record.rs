//! The fields of an audit record that determine which events it covers, in every released format.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use kimberlite_sql::execution::ALL_EVENTS;
use kimberlite_wire::partition::partition_of;
use kimberlite_wire::{DataClass, Error, ErrorCode, Operation};
use serde::Deserialize;

use crate::grants::{Action, Grants};

#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum RecordKind {
    AccessStarted,
    QueryStarted,
    /// It counts only once `Findings` has turned it into `QueryStarted`.
    QueryFound,
    LogRead,
    LogReadEnded,
    TrailRead,
    /// Earlier records may be missing.
    #[serde(alias = "log_truncated", alias = "loss_accepted", alias = "migration_sealed")]
    DatabaseRestored,
    #[default]
    #[serde(other)]
    Other,
}

impl RecordKind {
    /// The names of the records that start an access to events, or list its deliveries.
    pub(super) const ACCESSES: [&str; 6] = [
        "access_started",
        "access_ended",
        "query_started",
        "query_found",
        "log_read",
        "log_read_ended",
    ];
    /// The name of [`RecordKind::TrailRead`].
    pub(super) const TRAIL_READ: &str = "trail_read";
    /// The names of [`RecordKind::DatabaseRestored`].
    pub(super) const GAPS: [&str; 4] =
        ["database_restored", "log_truncated", "loss_accepted", "migration_sealed"];
}

/// Offsets, or positions of the log, that an open-ended access received.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct DeliveredRange {
    pub(super) from: u64,
    pub(super) end: u64,
    pub(super) sent_from: u64,
}

#[derive(Deserialize)]
struct QueriedStream<'a> {
    #[serde(borrow)]
    stream: Cow<'a, str>,
}

/// The events that a statement has read with one kind of scan. Empty lists allow every value.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct RecordedScan {
    stream: String,
    /// Sorted, like the offsets.
    pub(super) about: Vec<String>,
    pub(super) types: Vec<String>,
    offsets: Vec<(u64, Option<u64>)>,
    /// Only earlier releases set this, and then listed the subjects that they found.
    pub(super) by_field: bool,
}

impl RecordedScan {
    pub(super) fn is_of(&self, stream: &str) -> bool {
        self.stream == ALL_EVENTS || self.stream == stream
    }

    pub(super) fn includes(&self, stream: &str, subject: &str, event_type: &[u8]) -> bool {
        self.is_of(stream)
            && allows(&self.about, subject.as_bytes())
            && allows(&self.types, event_type)
    }

    pub(super) fn has_offset(&self, offset: u64) -> bool {
        let before = &self.offsets[..self.offsets.partition_point(|(from, _)| *from <= offset)];
        before.last().is_some_and(|(_, end)| end.is_none_or(|end| offset < end))
    }
}

/// Whether a sorted list is empty or has a value.
pub(super) fn allows(list: &[String], value: &[u8]) -> bool {
    list.is_empty() || list.binary_search_by(|known| known.as_bytes().cmp(value)).is_ok()
}

/// An upper bound on some of the events that an access has received.
pub(super) struct AccessPart<'a> {
    /// `None` for all streams that the caller could read.
    pub(super) streams: Option<Vec<&'a str>>,
    /// Empty for all subjects.
    pub(super) subjects: &'a [String],
    pub(super) offsets: Vec<Range<u64>>,
    pub(super) by_subject: bool,
}

/// docs/reference/audit.md describes the fields. Absent strings and lists are empty.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct AuditRecord<'a> {
    pub(super) event: RecordKind,
    #[serde(borrow)]
    pub(super) principal: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) acting_for: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) purpose: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) fingerprint: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) peer: Cow<'a, str>,
    #[serde(borrow)]
    operation: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) sql: Cow<'a, str>,
    #[serde(borrow)]
    stream: Cow<'a, str>,
    #[serde(borrow)]
    streams: Vec<QueriedStream<'a>>,
    /// Distinguishes the streams that have had the same name. Queries record only names.
    pub(super) stream_id: Option<u64>,
    all_streams: bool,
    grants: Option<Vec<String>>,
    tenant_id: u64,
    count_only: bool,
    pub(super) subjects: Vec<String>,
    pub(super) types: Vec<String>,
    pub(super) trail_tables: Vec<String>,
    pub(super) report_subjects: Vec<String>,
    pub(super) scans: Option<Vec<RecordedScan>>,
    #[serde(borrow)]
    pub(super) findings_key: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) findings: Cow<'a, str>,
    /// Whether other records have its findings, and can be decrypted.
    #[serde(skip)]
    pub(super) is_replaced: bool,
    pub(super) rows: Option<u64>,
    partial: bool,
    #[serde(borrow)]
    pub(super) partitions: Cow<'a, str>,
    pub(super) from_offset: u64,
    pub(super) end_offset: Option<u64>,
    pub(super) sent_from: Option<u64>,
    sent_end: Option<u64>,
    pub(super) from_position: u64,
    pub(super) from_ns: u64,
    /// The name of the token that the record is about.
    pub(super) token: Option<String>,
    pub(super) clock_ns: u64,
    /// The original time of a record that a restore has carried over.
    pub(super) accessed_ns: Option<u64>,
    /// The last position that a restore has kept.
    pub(super) kept_position: Option<u64>,
    pub(super) window_ms: Option<u64>,
    pub(super) until_ns: Option<u64>,
    pub(super) access_id: Option<String>,
    pub(super) delivered: Option<Vec<DeliveredRange>>,
    pub(super) deliveries: BTreeMap<String, Vec<DeliveredRange>>,
}

impl<'a> AuditRecord<'a> {
    pub(super) fn parse(id: u64, json: &'a [u8]) -> Result<AuditRecord<'a>, Error> {
        let parsed = str::from_utf8(json).ok().and_then(|json| serde_json::from_str(json).ok());
        let mut record: AuditRecord<'a> = parsed.ok_or_else(|| {
            let detail =
                format!("record {id} of _audit is malformed, so _access would be incomplete");
            Error::new(ErrorCode::Corruption, detail).with_value(id)
        })?;
        record.subjects.sort_unstable();
        record.types.sort_unstable();
        if record.event == RecordKind::LogRead {
            // The repeats of a backup are bounded only by its position.
            record.from_ns = 0;
        }
        Ok(record)
    }

    /// Whether it starts an access that can return this tenant's events, or results derived from
    /// them.
    pub(super) fn discloses_events(&self, tenant_id: u64) -> bool {
        match self.event {
            RecordKind::AccessStarted => self.operation != Operation::Verify.name(),
            RecordKind::QueryStarted => !self.count_only,
            RecordKind::LogRead => self.tenant_id == tenant_id,
            RecordKind::LogReadEnded
            | RecordKind::QueryFound
            | RecordKind::TrailRead
            | RecordKind::DatabaseRestored
            | RecordKind::Other => false,
        }
    }

    pub(super) fn operation(&self) -> &str {
        match self.event {
            RecordKind::QueryStarted | RecordKind::TrailRead => Operation::Query.name(),
            RecordKind::LogRead => Operation::ReadLog.name(),
            _ => &self.operation,
        }
    }

    /// The names of its streams; `None` for all streams.
    pub(super) fn stream_names(&self) -> Option<impl Iterator<Item = &str>> {
        let is_of_log = matches!(self.event, RecordKind::LogRead | RecordKind::LogReadEnded);
        let only = self.streams.is_empty().then_some(&*self.stream);
        let names = self.streams.iter().map(|queried| &*queried.stream).chain(only);
        (!is_of_log && !self.all_streams).then_some(names)
    }

    /// `closed` has the deliveries from the closing record, if there is one.
    pub(super) fn parts(&self, closed: Option<&[DeliveredRange]>) -> Vec<AccessPart<'_>> {
        let Some(scans) = &self.scans else {
            // The deliveries of a backup are positions, which expired events no longer have.
            let offsets = match closed.filter(|_| self.event != RecordKind::LogRead) {
                Some(ranges) => ranges.iter().map(|range| range.sent_from..range.end).collect(),
                None => Vec::from_iter([self.sent()]),
            };
            let (streams, subjects) = (self.stream_names().map(Vec::from_iter), &self.subjects);
            return vec![AccessPart {
                streams,
                subjects,
                offsets,
                by_subject: !subjects.is_empty(),
            }];
        };
        let parts = scans.iter().map(|scan| AccessPart {
            streams: (scan.stream != ALL_EVENTS).then(|| vec![&scan.stream[..]]),
            subjects: &scan.about,
            offsets: scan
                .offsets
                .iter()
                .map(|(from, end)| *from..end.unwrap_or(u64::MAX))
                .collect(),
            by_subject: !scan.about.is_empty() && !scan.by_field,
        });
        parts.collect()
    }

    /// Tests whether an access to all streams included the PHI stream with a name.
    pub(super) fn readable_streams(&self) -> impl Fn(&str) -> bool {
        // Grants that only a later release can parse rule nothing out.
        let grants = self.grants.as_deref().and_then(|list| Grants::parse(list).ok());
        move |name| grants.as_ref().is_none_or(|g| g.allow(Action::Read, name, DataClass::Phi))
    }

    pub(super) fn requested(&self) -> Range<u64> {
        self.from_offset..self.end_offset.unwrap_or(u64::MAX)
    }

    /// No event outside these offsets left the database.
    pub(super) fn sent(&self) -> Range<u64> {
        let Range { start, end } = self.requested();
        self.sent_from.unwrap_or(start)..self.sent_end.unwrap_or(end)
    }

    /// False if a worker made the access, and the subject is not in its partitions.
    pub(super) fn reads_partition_of(&self, subject: &str) -> bool {
        let digits = self.partitions.as_bytes();
        let partition = || partition_of(Some(subject.as_bytes()), 0, digits.len() as u32);
        // The partition of an event without a subject depends on its stream.
        digits.is_empty() || subject.is_empty() || digits[partition() as usize] != b'0'
    }

    /// Whether the access had a filter that the record does not state.
    pub(super) fn has_unknown_filter(&self) -> bool {
        self.partial && self.types.is_empty()
    }
}
