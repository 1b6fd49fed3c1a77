//! The records in `_audit`: one JSON object per event.
//!
//! docs/guides/audit.md lists them with their fields. A start record is durable before the first
//! byte that it covers is sent, so that a crash may only lose the records that end a window.

use kimberlite_wire::block::Hash as Sha256;
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch};
use serde_json::{Value, json};

fn encode_record(fields: &Value) -> Result<EventBatch, Error> {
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
    principal: &str,
    by_tenant_id: u64,
    tenant_id: u64,
) -> Result<EventBatch, Error> {
    encode_record(&json!({
        "event": event,
        "principal": principal,
        "tenant_id": tenant_id,
        "by_tenant_id": by_tenant_id,
    }))
}

/// A read of the log that returns events of a tenant. It covers later entries, too.
pub(super) fn log_read(
    principal: &str,
    tenant_id: u64,
    from_position: u64,
) -> Result<EventBatch, Error> {
    encode_record(&json!({
        "event": "log_read",
        "principal": principal,
        "tenant_id": tenant_id,
        "from_position": from_position,
    }))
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
}

/// The start of an access that the records of its window do not cover yet.
pub(super) fn access_started(
    principal: &str,
    access: &StreamAccess<'_>,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "access_started",
        "principal": principal,
        "operation": access.operation,
        "stream_id": access.stream_id,
        "stream": access.stream,
        "data_class": access.data_class.name(),
        "from_offset": access.from_offset,
    });
    if let Some(end_offset) = access.end_offset {
        fields["end_offset"] = json!(end_offset);
    }
    encode_record(&fields)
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
    principal: &str,
    sql: &str,
    statement: &AuditedStatement,
    streams: &[(&str, DataClass)],
    position: u64,
) -> Result<EventBatch, Error> {
    let stream =
        |(name, class): &(&str, DataClass)| json!({ "stream": name, "data_class": class.name() });
    let streams: Vec<Value> = streams.iter().map(stream).collect();
    let only = match &streams[..] {
        [only] => Some(only["stream"].clone()),
        _ => None,
    };
    let mut fields = json!({
        "event": "query_started",
        "principal": principal,
        "sql": truncated_sql(sql),
        "sql_sha256": hex(&statement.sql_sha256),
        "params_sha256": hex(&statement.params_sha256),
        "streams": streams,
        "position": position,
        "past": statement.past.is_some(),
    });
    if let Some(only) = only {
        fields["stream"] = only;
    }
    if sql.len() > MAX_SQL_BYTES {
        fields["sql_bytes"] = json!(sql.len());
    }
    encode_record(&fields)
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
    principal: &str,
    operation: &str,
    (stream_id, stream): (u64, &str),
    totals: &AccessTotals,
    window_ms: u64,
) -> Result<EventBatch, Error> {
    encode_record(&json!({
        "event": "access_ended",
        "principal": principal,
        "operation": operation,
        "stream_id": stream_id,
        "stream": stream,
        "calls": totals.calls,
        "events": totals.events,
        "first_offset": totals.first_offset,
        "end_offset": totals.end_offset,
        "window_ms": window_ms,
    }))
}

/// The end of a window for a statement.
pub(super) fn query_ended(
    principal: &str,
    statement: &AuditedStatement,
    calls: u64,
    window_ms: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": "query_ended",
        "principal": principal,
        "sql_sha256": hex(&statement.sql_sha256),
        "params_sha256": hex(&statement.params_sha256),
        "past": statement.past.is_some(),
        "calls": calls,
        "window_ms": window_ms,
    });
    if let Some(position) = statement.past {
        fields["position"] = json!(position);
    }
    encode_record(&fields)
}

fn hex(hash: &Sha256) -> String {
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}
