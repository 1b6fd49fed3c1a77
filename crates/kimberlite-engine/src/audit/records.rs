//! The records in `_audit`: one JSON object per event.
//!
//! docs/guides/audit.md lists them with their fields. A start record is durable before the first
//! byte that it covers is sent, so that a crash may only lose the records that end a window.

use std::sync::Arc;

use kimberlite_wire::block::{Hash as Sha256, content_hash};
use kimberlite_wire::codec::{Field, put_bytes};
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, EventFilter, Origin};
use serde::Serialize;
use serde_json::{Value, json};

use super::deliveries::{Deliveries, Delivery};
use crate::grants::Grants;
use crate::sql::EventScope;
use crate::state::View;

pub(crate) fn encode_record(by: Origin<'_>, mut fields: Value) -> Result<EventBatch, Error> {
    fields["principal"] = json!(by.written_by);
    for (name, text) in [("acting_for", by.acting_for), ("purpose", by.purpose)] {
        if !text.is_empty() {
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
const MAX_SQL_BYTES: usize = 4 << 10;

/// The creation or deletion of a tenant, or a change of its quota.
pub(crate) fn tenant_command(
    event: &str,
    by: Origin<'_>,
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
pub(crate) fn reader_deleted(by: Origin<'_>, name: &str) -> Result<EventBatch, Error> {
    encode_record(by, json!({ "event": "reader_deleted", "reader": name }))
}

/// The rewinding of a named reader or worker group.
pub(crate) fn reader_rewound(
    by: Origin<'_>,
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
    by: Origin<'_>,
    name: &str,
    is_discarded: bool,
    events: &[[u64; 2]],
) -> Result<EventBatch, Error> {
    let event = if is_discarded { "parked_discarded" } else { "parked_replayed" };
    encode_record(by, json!({ "event": event, "reader": name, "parked": events }))
}

/// What the recorder decides about a new start record.
pub(super) struct StartTerms<'a> {
    /// The record covers no event with a later timestamp.
    pub(super) until_ns: u64,
    /// Set if further events may be delivered under it. The closing record lists them by this id.
    pub(super) access_id: Option<&'a str>,
    pub(super) window_name: &'a str,
}

/// A read of the log that returns events of a tenant. It covers later entries, too, up to a time.
pub(super) fn log_read(
    by: Origin<'_>,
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
        "delivered": Deliveries::of(positions).to_json(),
    });
    if let Some(access_id) = terms.access_id {
        fields["access_id"] = json!(access_id);
    }
    encode_record(by, fields)
}

/// The end of a window for the log.
pub(super) fn log_read_ended(
    by: Origin<'_>,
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
    /// Whether later events may follow under the same record.
    pub(crate) is_open_ended: bool,
    /// `None` if whole blocks are sent.
    pub(crate) filter: Option<&'a RecordedFilter>,
    /// Whether the thread that first polls the request may commit the record itself.
    pub(crate) may_block: bool,
}

/// The values of an attribute that a record names. Without any, the record covers all.
fn recorded(values: &[String]) -> &[String] {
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
    /// For each partition, `1` if it is read and otherwise `0`; empty if all are read.
    pub(crate) partitions: String,
}

impl RecordedFilter {
    pub(crate) fn new(filter: &EventFilter) -> RecordedFilter {
        let subjects = recorded(&filter.subjects).to_vec();
        let lacks_subjects = subjects.len() < filter.subjects.len();
        let types = if lacks_subjects { Vec::new() } else { recorded(&filter.types).to_vec() };
        let is_partial = lacks_subjects || !filter.types.is_empty();
        RecordedFilter { subjects, types, is_partial, partitions: String::new() }
    }
}

fn add_list(fields: &mut Value, name: &str, values: &[String]) {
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
    from_offset: u64,
    operation: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    partitions: &'a str,
    principal: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    purpose: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_end: Option<u64>,
    sent_from: u64,
    stream: &'a str,
    stream_id: u64,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    subjects: &'a [String],
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    types: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ns: Option<u64>,
}

/// The start of an access that the records of its window do not cover yet.
pub(super) fn access_started(
    by: Origin<'_>,
    access: &StreamAccess<'_>,
    terms: &StartTerms<'_>,
) -> Result<EventBatch, Error> {
    let Delivery { requested, sent } = &access.delivery;
    let is_open = access.is_open_ended;
    let record = AccessStarted {
        access_id: terms.access_id.filter(|_| is_open),
        acting_for: by.acting_for,
        data_class: access.data_class.name(),
        delivered: is_open.then(|| Deliveries::of(&access.delivery).to_json()),
        end_offset: (!is_open).then_some(requested.end),
        event: "access_started",
        from_offset: requested.start,
        operation: access.operation,
        partial: access.filter.is_some_and(|filter| filter.is_partial),
        partitions: access.filter.map_or("", |filter| &filter.partitions),
        principal: by.written_by,
        purpose: by.purpose,
        sent_end: (!is_open).then_some(sent.end),
        sent_from: sent.start,
        stream: access.stream,
        stream_id: access.stream_id,
        subjects: access.filter.map_or(&[], |filter| &filter.subjects),
        types: access.filter.map_or(&[], |filter| &filter.types),
        until_ns: is_open.then_some(terms.until_ns),
    };
    let mut json = Vec::with_capacity(512);
    serde_json::to_writer(&mut json, &record).map_err(|error| not_encoded(&error.to_string()))?;
    EventBatch::from_events([json]).map_err(|error| not_encoded(&error.detail))
}

/// A statement that is about to run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatementAccess<'a> {
    pub(crate) sql: &'a str,
    pub(crate) params: &'a [kimberlite_wire::Value],
    pub(crate) streams: &'a [(&'a str, DataClass)],
    pub(crate) views: &'a [Arc<View>],
    /// Whether it reads `_events`, and so can see every stream that the grants allow.
    pub(crate) all_streams: bool,
    pub(crate) grants: Option<&'a Grants>,
    pub(crate) scope: &'a EventScope,
    pub(crate) position: u64,
    /// Whether the query asked for that position.
    pub(crate) is_past: bool,
    /// The timestamp of the newest event that it can see.
    pub(crate) newest_ns: u64,
    /// Whether it only counts offsets, and reads no event.
    pub(crate) is_count: bool,
}

/// A statement with its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct AuditedStatement {
    /// The hash of the stored part of its text.
    sql_sha256: Sha256,
    /// Identifies repeats. It is never recorded, because it would confirm guessed parameters.
    input_hash: Sha256,
    /// The position that a query of the past asked for.
    past: Option<u64>,
}

impl AuditedStatement {
    pub(super) fn of(access: &StatementAccess<'_>) -> AuditedStatement {
        let (stored, mut input) = (truncated_sql(access.sql), Vec::new());
        put_bytes(&mut input, &access.sql.as_bytes()[stored.len()..]);
        // A replaced view may read other streams, so it needs a new record.
        (access.views.len() as u64).put(&mut input);
        access.views.iter().for_each(|view| view.version.put(&mut input));
        access.params.iter().for_each(|value| value.put(&mut input));
        AuditedStatement {
            sql_sha256: content_hash(stored.as_bytes()),
            input_hash: content_hash(&input),
            // A record of a query of the past covers no other position, least of all the present.
            past: access.is_past.then_some(access.position),
        }
    }
}

/// The field `params_sha256`, which links the records of one window. It does not depend on the
/// parameters: even a keyed hash would confirm a guess to anyone who can run the same statement.
fn window_digest(by: Origin<'_>, window_name: &str) -> String {
    hex(&content_hash(format!("{window_name} {} {}", by.written_by, by.acting_for).as_bytes()))
}

/// The part of a statement that is stored.
fn truncated_sql(sql: &str) -> &str {
    let mut end = sql.len().min(MAX_SQL_BYTES);
    while !sql.is_char_boundary(end) {
        end -= 1;
    }
    &sql[..end]
}

/// The first run of a statement within a window.
pub(super) fn query_started(
    by: Origin<'_>,
    access: &StatementAccess<'_>,
    statement: &AuditedStatement,
    terms: &StartTerms<'_>,
) -> Result<EventBatch, Error> {
    let StatementAccess { sql, streams, scope, position, .. } = *access;
    let stream =
        |(name, class): &(&str, DataClass)| json!({ "stream": name, "data_class": class.name() });
    let streams: Vec<Value> = streams.iter().map(stream).collect();
    let only = match &streams[..] {
        [only] if !access.all_streams => Some(only["stream"].clone()),
        _ => None,
    };
    let mut fields = json!({
        "event": "query_started",
        "sql": truncated_sql(sql),
        "sql_sha256": hex(&statement.sql_sha256),
        "params_sha256": window_digest(by, terms.window_name),
        "position": position,
        "past": statement.past.is_some(),
        "until_ns": terms.until_ns,
    });
    match access.all_streams {
        true => fields["all_streams"] = json!(true),
        false => fields["streams"] = json!(streams),
    }
    if let Some(grants) = access.grants.filter(|_| access.all_streams) {
        add_list(&mut fields, "grants", recorded(&grants.to_strings()));
    }
    add_list(&mut fields, "subjects", recorded(&scope.subjects));
    add_list(&mut fields, "types", recorded(&scope.types));
    if scope.offsets.start > 0 {
        fields["from_offset"] = json!(scope.offsets.start);
    }
    if let Ok(end_offset) = i64::try_from(scope.offsets.end) {
        fields["end_offset"] = json!(end_offset);
    }
    for view in access.views {
        fields["views"][view.name.as_str()] = json!(view.version);
    }
    if access.is_count {
        fields["count_only"] = json!(true);
    }
    if let Some(only) = only {
        fields["stream"] = only;
    }
    if sql.len() > MAX_SQL_BYTES {
        fields["sql_bytes"] = json!(sql.len());
    }
    encode_record(by, fields)
}

/// What was read within a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AccessTotals {
    pub(super) calls: u64,
    pub(super) events: u64,
    pub(super) first_offset: u64,
    pub(super) end_offset: u64,
}

/// The end of a window for a stream.
pub(super) fn access_ended(
    by: Origin<'_>,
    operation: &str,
    (stream_id, stream): (u64, &str),
    filter: Option<&RecordedFilter>,
    (totals, deliveries): (&AccessTotals, Option<Value>),
    window_ms: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "access_ended",
        "operation": operation,
        "stream_id": stream_id,
        "stream": stream,
        "calls": totals.calls,
        "events": totals.events,
        "first_offset": totals.first_offset,
        "end_offset": totals.end_offset,
        "window_ms": window_ms,
    });
    if let Some(deliveries) = deliveries {
        fields["deliveries"] = deliveries;
        // A search by subject then finds this record together with its start records.
        add_list(&mut fields, "subjects", filter.map_or(&[], |filter| &filter.subjects));
    }
    encode_record(by, fields)
}

/// The end of a window for a statement.
pub(super) fn query_ended(
    by: Origin<'_>,
    statement: &AuditedStatement,
    window_name: &str,
    calls: u64,
    window_ms: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "query_ended",
        "sql_sha256": hex(&statement.sql_sha256),
        "params_sha256": window_digest(by, window_name),
        "past": statement.past.is_some(),
        "calls": calls,
        "window_ms": window_ms,
    });
    if let Some(position) = statement.past {
        fields["position"] = json!(position);
    }
    encode_record(by, fields)
}

fn hex(hash: &Sha256) -> String {
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}
