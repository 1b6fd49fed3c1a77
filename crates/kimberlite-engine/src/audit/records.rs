//! The records in `_audit`: one JSON object per event.
//!
//! docs/guides/audit.md lists them with their fields. A start record is durable before the first
//! byte that it covers is sent, so that a crash may only lose the records that end a window.

use kimberlite_wire::block::Hash as Sha256;
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, Origin};
use serde_json::{Value, json};

pub(super) fn encode_record(by: Origin<'_>, mut fields: Value) -> Result<EventBatch, Error> {
    fields["principal"] = json!(by.written_by);
    for (name, text) in [("acting_for", by.acting_for), ("purpose", by.purpose)] {
        if !text.is_empty() {
            fields[name] = json!(text);
        }
    }
    EventBatch::from_events([fields.to_string()]).map_err(|error| {
        let detail = format!("an audit record could not be encoded: {}", error.detail);
        Error::new(ErrorCode::Internal, detail)
    })
}

/// How much of a statement is stored, because callers that may only read must not be able to fill
/// the disk. The hash is that of the whole text.
const MAX_SQL_BYTES: usize = 4 << 10;

/// The creation or deletion of a tenant.
pub(crate) fn tenant_command(
    event: &str,
    by: Origin<'_>,
    by_tenant_id: u64,
    tenant_id: u64,
) -> Result<EventBatch, Error> {
    encode_record(
        by,
        json!({
            "event": event,
            "tenant_id": tenant_id,
            "by_tenant_id": by_tenant_id,
        }),
    )
}

/// The deletion of a named reader.
pub(crate) fn reader_deleted(by: Origin<'_>, name: &str) -> Result<EventBatch, Error> {
    encode_record(by, json!({ "event": "reader_deleted", "reader": name }))
}

/// A read of the log that returns events of a tenant. It covers later entries, too, up to a time.
pub(super) fn log_read(
    by: Origin<'_>,
    tenant_id: u64,
    (from_position, from_ns): (u64, u64),
    until_ns: u64,
) -> Result<EventBatch, Error> {
    encode_record(
        by,
        json!({
            "event": "log_read",
            "tenant_id": tenant_id,
            "from_position": from_position,
            "from_ns": from_ns,
            "until_ns": until_ns,
        }),
    )
}

/// An access to a stream that is about to begin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamAccess<'a> {
    pub(crate) operation: &'static str,
    pub(crate) stream_id: u64,
    pub(crate) stream: &'a str,
    pub(crate) data_class: DataClass,
    pub(crate) from_offset: u64,
    pub(crate) end_offset: Option<u64>,
    /// Unless empty, only events about these subjects are sent.
    pub(crate) subjects: &'a [String],
    /// Whether only events of some types are sent.
    pub(crate) has_types: bool,
}

/// The subjects that a record names. Without any, the record covers all.
fn recorded(subjects: &[String]) -> &[String] {
    // Each also takes its quotes and a comma.
    let bytes: usize = subjects.iter().map(|subject| subject.len() + 3).sum();
    if bytes <= MAX_SQL_BYTES { subjects } else { &[] }
}

impl StreamAccess<'_> {
    pub(super) fn recorded_subjects(&self) -> &[String] {
        recorded(self.subjects)
    }

    /// Whether a filter that its record does not show leaves events out.
    pub(super) fn is_partial(&self) -> bool {
        self.has_types || self.recorded_subjects().len() < self.subjects.len()
    }
}

/// The start of an access that the records of its window do not cover yet.
pub(super) fn access_started(
    by: Origin<'_>,
    access: &StreamAccess<'_>,
    until_ns: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "access_started",
        "operation": access.operation,
        "stream_id": access.stream_id,
        "stream": access.stream,
        "data_class": access.data_class.name(),
        "from_offset": access.from_offset,
    });
    match access.end_offset {
        Some(end_offset) => fields["end_offset"] = json!(end_offset),
        None => fields["until_ns"] = json!(until_ns),
    }
    if access.is_partial() {
        fields["partial"] = json!(true);
    }
    if let subjects @ [_, ..] = access.recorded_subjects() {
        fields["subjects"] = json!(subjects);
    }
    encode_record(by, fields)
}

/// A statement that is about to run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatementAccess<'a> {
    pub(crate) sql: &'a str,
    pub(crate) params: &'a [kimberlite_wire::Value],
    pub(crate) streams: &'a [(&'a str, DataClass)],
    /// Unless empty, it sees only events about these subjects.
    pub(crate) subjects: &'a [String],
    pub(crate) position: u64,
    /// For a query of the past, the timestamp of the newest event that it can see.
    pub(crate) past_ns: Option<u64>,
}

/// A statement with its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct AuditedStatement {
    pub(super) sql_sha256: Sha256,
    pub(super) params_sha256: Sha256,
    /// The position that a query of the past asked for.
    pub(super) past: Option<u64>,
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
    until_ns: u64,
) -> Result<EventBatch, Error> {
    let StatementAccess { sql, streams, subjects, position, past_ns, .. } = *access;
    let stream =
        |(name, class): &(&str, DataClass)| json!({ "stream": name, "data_class": class.name() });
    let streams: Vec<Value> = streams.iter().map(stream).collect();
    let only = match &streams[..] {
        [only] => Some(only["stream"].clone()),
        _ => None,
    };
    let mut fields = json!({
        "event": "query_started",
        "sql": truncated_sql(sql),
        "sql_sha256": hex(&statement.sql_sha256),
        "params_sha256": hex(&statement.params_sha256),
        "streams": streams,
        "position": position,
        "past": statement.past.is_some(),
        "until_ns": past_ns.unwrap_or(until_ns),
    });
    if let subjects @ [_, ..] = recorded(subjects) {
        fields["subjects"] = json!(subjects);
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
    totals: &AccessTotals,
    window_ms: u64,
) -> Result<EventBatch, Error> {
    encode_record(
        by,
        json!({
            "event": "access_ended",
            "operation": operation,
            "stream_id": stream_id,
            "stream": stream,
            "calls": totals.calls,
            "events": totals.events,
            "first_offset": totals.first_offset,
            "end_offset": totals.end_offset,
            "window_ms": window_ms,
        }),
    )
}

/// The end of a window for a statement.
pub(super) fn query_ended(
    by: Origin<'_>,
    statement: &AuditedStatement,
    calls: u64,
    window_ms: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "query_ended",
        "sql_sha256": hex(&statement.sql_sha256),
        "params_sha256": hex(&statement.params_sha256),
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
