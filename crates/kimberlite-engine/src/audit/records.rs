//! The records in `_audit`: one JSON object per event.
//!
//! docs/reference/audit.md lists them with their fields. A start record is durable before the first
//! byte that it covers is sent, so that a crash may only lose the records that end a window.

use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, EventFilter};
use serde::Serialize;
use serde_json::{Value, json};

use super::deliveries::{Deliveries, Delivery};
use crate::caller::{Caller, Requester};
use crate::grants::Grants;

pub(crate) fn encode_record(by: Requester<'_>, mut fields: Value) -> Result<EventBatch, Error> {
    let Requester { origin, fingerprint, peer } = by;
    fields["principal"] = json!(origin.written_by);
    for (name, text) in [
        ("acting_for", origin.acting_for),
        ("purpose", origin.purpose),
        ("fingerprint", fingerprint),
        ("peer", peer),
    ] {
        // A record about a token has that token's fingerprint.
        if !text.is_empty() && fields.get(name).is_none() {
            fields[name] = json!(text);
        }
    }
    EventBatch::from_events([fields.to_string()]).map_err(|error| not_encoded(&error.detail))
}

fn not_encoded(why: &str) -> Error {
    Error::new(ErrorCode::Internal, format!("an audit record could not be encoded: {why}"))
}

/// How much of a statement is stored, because callers that may only read must not be able to fill
/// the disk.
pub(super) const MAX_SQL_BYTES: usize = 4 << 10;

/// The creation or deletion of a tenant, or a change of its quota.
pub(crate) fn tenant_command(
    event: &str,
    by: Requester<'_>,
    by_tenant_id: u64,
    tenant_id: u64,
    mut fields: Value,
) -> Result<EventBatch, Error> {
    fields["event"] = json!(event);
    fields["tenant_id"] = json!(tenant_id);
    fields["by_tenant_id"] = json!(by_tenant_id);
    encode_record(by, fields)
}

/// The deletion of a named reader.
pub(crate) fn reader_deleted(by: Requester<'_>, name: &str) -> Result<EventBatch, Error> {
    encode_record(by, json!({ "event": "reader_deleted", "reader": name }))
}

/// The rewinding of a named reader or worker group.
pub(crate) fn reader_rewound(
    by: Requester<'_>,
    name: &str,
    from_position: u64,
    to_position: u64,
) -> Result<EventBatch, Error> {
    let fields = json!({
        "event": "reader_rewound",
        "reader": name,
        "from_position": from_position,
        "to_position": to_position,
    });
    encode_record(by, fields)
}

/// The replay or discarding of parked events, each given by its stream id and offset.
pub(crate) fn parked_resolved(
    by: Requester<'_>,
    name: &str,
    is_discarded: bool,
    events: &[[u64; 2]],
) -> Result<EventBatch, Error> {
    let event = if is_discarded { "parked_discarded" } else { "parked_replayed" };
    encode_record(by, json!({ "event": event, "reader": name, "parked": events }))
}

/// The longest audit window that a server accepts. A report on a period reads this far back.
pub(crate) const MAX_WINDOW_MS: u64 = 3_600_000;

/// What the recorder decides about a new start record.
pub(super) struct StartTerms<'a> {
    /// The record covers no event with a later timestamp.
    pub(super) until_ns: u64,
    /// Set if further events may be delivered under it. The closing record lists them by this id.
    pub(super) access_id: Option<&'a str>,
    pub(super) window_name: &'a str,
    /// For this long, repeats need no record of their own.
    pub(super) window_ms: u64,
}

/// A read of the log that returns events of a tenant. It covers later entries, too, up to a time.
pub(super) fn log_read(
    by: Requester<'_>,
    tenant_id: u64,
    (positions, from_ns): (&Delivery, u64),
    terms: &StartTerms<'_>,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "log_read",
        "tenant_id": tenant_id,
        "from_position": positions.requested.start,
        "from_ns": from_ns,
        "until_ns": terms.until_ns,
        "window_ms": terms.window_ms,
        "delivered": Deliveries::of(positions).to_json(),
    });
    if let Some(access_id) = terms.access_id {
        fields["access_id"] = json!(access_id);
    }
    encode_record(by, fields)
}

/// The end of a window for the log.
pub(super) fn log_read_ended(
    by: Requester<'_>,
    tenant_id: u64,
    deliveries: Value,
) -> Result<EventBatch, Error> {
    let fields =
        json!({ "event": "log_read_ended", "tenant_id": tenant_id, "deliveries": deliveries });
    encode_record(by, fields)
}

/// An access to a stream that is about to begin.
#[derive(Clone, Debug)]
pub(crate) struct StreamAccess<'a> {
    pub(crate) operation: &'static str,
    pub(crate) stream_id: u64,
    pub(crate) stream: &'a str,
    pub(crate) data_class: DataClass,
    /// The events that are sent once the record is durable.
    pub(crate) delivery: Delivery,
    /// The number of requested events among them.
    pub(crate) rows: u64,
    /// Whether later events may follow under the same record.
    pub(crate) is_open_ended: bool,
    /// `None` if whole blocks are sent.
    pub(crate) filter: Option<&'a RecordedFilter>,
    /// Whether the thread that first polls the request may commit the record itself.
    pub(crate) may_block: bool,
}

impl StreamAccess<'_> {
    /// A start record outside any window, for a write that commits it with its own events.
    pub(crate) fn record(&self, caller: &Caller) -> Result<EventBatch, Error> {
        debug_assert!(!self.is_open_ended);
        let terms =
            StartTerms { until_ns: u64::MAX, access_id: None, window_name: "", window_ms: 0 };
        access_started(caller.requester(), self, &terms)
    }
}

/// The values of an attribute that a record names. Without any, the record covers all.
pub(super) fn recorded(values: &[String]) -> &[String] {
    // Each also takes its quotes and a comma.
    let bytes: usize = values.iter().map(|value| value.len() + 3).sum();
    if bytes <= MAX_SQL_BYTES { values } else { &[] }
}

/// As much of a filter as a record holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RecordedFilter {
    subjects: Vec<String>,
    /// Empty unless both lists are complete, so that a record with types is exact.
    types: Vec<String>,
    /// Whether the filter omits events that the offsets and `subjects` cover.
    is_partial: bool,
    /// Whether the filter has types and subjects, even if their lists are too long to record.
    has_types: bool,
    has_subjects: bool,
    /// For each partition, `1` if it is read and otherwise `0`; empty if all are read.
    pub(crate) partitions: String,
    /// A search by type covers no older events.
    pub(crate) from_ns: u64,
}

impl RecordedFilter {
    pub(crate) fn new(filter: &EventFilter) -> RecordedFilter {
        let subjects = recorded(&filter.subjects).to_vec();
        let lacks_subjects = subjects.len() < filter.subjects.len();
        let types = if lacks_subjects { Vec::new() } else { recorded(&filter.types).to_vec() };
        let has_types = !filter.types.is_empty();
        RecordedFilter {
            subjects,
            types,
            is_partial: lacks_subjects || has_types,
            has_types,
            has_subjects: !filter.subjects.is_empty(),
            partitions: String::new(),
            from_ns: 0,
        }
    }

    /// Whether the offsets of its matches would tell the types of those events.
    pub(crate) fn is_by_type(&self) -> bool {
        self.has_types
    }

    /// Whether even one match would tell that a named subject had an event of a named type.
    pub(crate) fn hides_matches(&self) -> bool {
        self.has_types && self.has_subjects
    }
}

pub(super) fn add_list(fields: &mut Value, name: &str, values: &[String]) {
    if !values.is_empty() {
        fields[name] = json!(values);
    }
}

/// Most reads of PHI wait for this record, so it is serialized without building a map. Like those of
/// all records, its fields are in alphabetical order.
#[derive(Serialize)]
struct AccessStarted<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    access_id: Option<&'a str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    acting_for: &'a str,
    data_class: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivered: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end_offset: Option<u64>,
    event: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    fingerprint: &'a str,
    from_offset: u64,
    operation: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    partitions: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    peer: &'a str,
    principal: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    purpose: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    rows: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_end: Option<u64>,
    sent_from: u64,
    stream: &'a str,
    stream_id: u64,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    subjects: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ns: Option<u64>,
    window_ms: u64,
}

/// The start of an access that the records of its window do not cover yet.
pub(super) fn access_started(
    by: Requester<'_>,
    access: &StreamAccess<'_>,
    terms: &StartTerms<'_>,
) -> Result<EventBatch, Error> {
    let Delivery { requested, sent } = &access.delivery;
    let is_open = access.is_open_ended;
    let record = AccessStarted {
        access_id: terms.access_id.filter(|_| is_open),
        acting_for: by.origin.acting_for,
        data_class: access.data_class.name(),
        delivered: is_open.then(|| Deliveries::of(&access.delivery).to_json()),
        end_offset: (!is_open).then_some(requested.end),
        event: "access_started",
        fingerprint: by.fingerprint,
        from_offset: requested.start,
        operation: access.operation,
        partial: access.filter.is_some_and(|filter| filter.is_partial),
        partitions: access.filter.map_or("", |filter| &filter.partitions),
        peer: by.peer,
        principal: by.origin.written_by,
        purpose: by.origin.purpose,
        rows: (!is_open).then_some(access.rows),
        sent_end: (!is_open).then_some(sent.end),
        sent_from: sent.start,
        stream: access.stream,
        stream_id: access.stream_id,
        subjects: access.filter.map_or(&[], |filter| &filter.subjects),
        until_ns: is_open.then_some(terms.until_ns),
        window_ms: terms.window_ms,
    };
    let mut json = Vec::with_capacity(512);
    serde_json::to_writer(&mut json, &record).map_err(|error| not_encoded(&error.to_string()))?;
    EventBatch::from_events([json]).map_err(|error| not_encoded(&error.detail))
}

/// A read or subscription by type, which may send events once it is recorded.
pub(crate) struct TypeSearch<'a> {
    pub(crate) operation: &'static str,
    /// The id and name; `None` for all streams that the caller may read.
    pub(crate) stream: Option<(u64, &'a str)>,
    pub(crate) filter: &'a RecordedFilter,
    pub(crate) rows: u64,
    pub(crate) may_block: bool,
}

/// Records where a search may look until its window ends, and not where it finds events. It omits
/// its start too, because clients resume at their last match.
pub(super) fn search_started(
    caller: &Caller,
    search: &TypeSearch<'_>,
    terms: &StartTerms<'_>,
) -> Result<EventBatch, Error> {
    let RecordedFilter { subjects, types, partitions, from_ns, .. } = search.filter;
    let mut fields = json!({
        "event": "access_started",
        "operation": search.operation,
        "data_class": DataClass::Phi.name(),
        "searched": true,
        "partial": true,
        "from_ns": from_ns,
        "until_ns": terms.until_ns,
        "window_ms": terms.window_ms,
    });
    if !search.filter.hides_matches() {
        fields["rows"] = json!(search.rows);
    }
    if let Some((stream_id, name)) = search.stream {
        (fields["stream_id"], fields["stream"]) = (json!(stream_id), json!(name));
        fields["from_offset"] = json!(0);
    } else {
        (fields["all_streams"], fields["from_position"]) = (json!(true), json!(0));
        let grants = caller.grants().map(Grants::to_strings).unwrap_or_default();
        add_list(&mut fields, "grants", recorded(&grants));
    }
    add_list(&mut fields, "subjects", subjects);
    add_list(&mut fields, "types", types);
    if !partitions.is_empty() {
        fields["partitions"] = json!(partitions);
    }
    encode_record(caller.requester(), fields)
}

/// What was read within a window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct AccessTotals {
    pub(super) calls: u64,
    pub(super) events: u64,
    pub(super) first_offset: u64,
    pub(super) end_offset: u64,
}

/// The end of a window for a stream.
pub(super) fn access_ended(
    by: Requester<'_>,
    operation: &str,
    (stream_id, stream): (u64, &str),
    filter: Option<&RecordedFilter>,
    (totals, deliveries): (&AccessTotals, Option<Value>),
    window_ms: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "access_ended",
        "operation": operation,
        "calls": totals.calls,
        "events": totals.events,
        "window_ms": window_ms,
    });
    if stream_id != 0 {
        (fields["stream_id"], fields["stream"]) = (json!(stream_id), json!(stream));
    }
    if !filter.is_some_and(RecordedFilter::is_by_type) {
        fields["first_offset"] = json!(totals.first_offset);
        fields["end_offset"] = json!(totals.end_offset);
    }
    if let Some(deliveries) = deliveries {
        fields["deliveries"] = deliveries;
        // A search by subject then finds this record together with its start records.
        add_list(&mut fields, "subjects", filter.map_or(&[], |filter| &filter.subjects));
    }
    encode_record(by, fields)
}
