//! The table `_audit`: that of a stream, with the fields of its records as further hidden columns.
//!
//! They are read from each record's JSON, so records of every release have them.

use std::ffi::{CStr, CString, c_int};
use std::sync::LazyLock;

use kimberlite_wire::{Error, Operation};
use serde_json::Value as Json;

use super::columns::{self, AUDIT_FIELDS, COLUMN_ACTING_FOR, COLUMN_AUDIT, COLUMN_PURPOSE};
use super::operands::Operands;
use super::stream::{StreamCursor, StreamTable};
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use crate::ATTRIBUTE_PREFIX;
use crate::execution::json::PathColumn;
use crate::execution::running::QueryState;

static SCHEMA: LazyLock<CString> = LazyLock::new(|| {
    let mut of_stream = columns::SCHEMA.to_string_lossy().into_owned();
    // Records have no attributes, so `WHERE subject = ?` would answer "nobody". The columns keep
    // their numbers, under names that no statement uses.
    for name in ["type", "subject", "event_id", "time", "time_ns", "metadata", "written_by"] {
        of_stream = of_stream.replace(&format!("${name} "), &format!("$absent_{name} "));
    }
    let fields =
        AUDIT_FIELDS.map(|(name, kind)| format!(", {ATTRIBUTE_PREFIX}{name} HIDDEN {kind}"));
    let schema = format!("{}{})", of_stream.trim_end_matches(')'), fields.concat());
    CString::new(schema).unwrap_or_default()
});

/// The columns that are fields, each with the field's name and path.
static FIELDS: LazyLock<Vec<(c_int, &str, PathColumn)>> = LazyLock::new(|| {
    let of_actor = [(COLUMN_ACTING_FOR, "acting_for"), (COLUMN_PURPOSE, "purpose")];
    let all = of_actor.into_iter().chain((COLUMN_AUDIT..).zip(AUDIT_FIELDS.map(|(name, _)| name)));
    all.filter_map(|(column, name)| Some((column, name, PathColumn::new(name.as_bytes())?)))
        .collect()
});

/// The virtual table `_audit`.
pub struct AuditTable(pub(crate) StreamTable);

impl VirtualTable for AuditTable {
    type Cursor = AuditCursor;

    fn schema() -> &'static CStr {
        &SCHEMA
    }

    fn extra_columns(&self) -> String {
        self.0.extra_columns()
    }

    fn state(&self) -> &QueryState {
        self.0.state()
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        self.0.plan(request);
    }

    fn open(&self) -> AuditCursor {
        AuditCursor(self.0.open())
    }
}

/// A scan of a range of records.
pub struct AuditCursor(StreamCursor);

impl TableCursor for AuditCursor {
    fn state(&self) -> &QueryState {
        self.0.state()
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        self.0.filter(plan, operands, may_continue)
    }

    fn advance(&mut self) {
        self.0.advance();
    }

    fn is_at_end(&self) -> bool {
        self.0.is_at_end()
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        self.0.find_more(may_continue)
    }

    fn id(&self) -> i64 {
        self.0.id()
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some((_, name, path)) = FIELDS.iter().find(|(number, ..)| *number == column) else {
            let fields_before = if column < COLUMN_AUDIT { 0 } else { AUDIT_FIELDS.len() as c_int };
            return self.0.column(column - fields_before, output);
        };
        self.0.value_at(path, |text, found| {
            let record = || serde_json::from_slice(text).unwrap_or_default();
            match (*name, &found) {
                ("streams", _) => match &stream_names(&record())[..] {
                    [] => output.null(),
                    names => output.text(&Json::from(names).to_string()),
                },
                // Older records of statements have only the list.
                ("stream", Some(None)) => match stream_names(&record())[..] {
                    [only] => output.text(only),
                    _ => output.null(),
                },
                ("operation", Some(None)) => output.text_or_null(implied_operation(&record())),
                _ => return output.path(path, text, found),
            }
            Ok(())
        })
    }
}

fn stream_names(record: &Json) -> Vec<&str> {
    let streams = record["streams"].as_array().map_or(std::slice::from_ref(record), Vec::as_slice);
    streams.iter().filter_map(|stream| stream["stream"].as_str()).collect()
}

/// The operation of a record whose kind says it; empty for any other.
fn implied_operation(record: &Json) -> &'static str {
    match record["event"].as_str() {
        Some(event) if event.starts_with("query_") => Operation::Query.name(),
        Some("log_read" | "log_read_ended") => Operation::ReadLog.name(),
        _ => "",
    }
}
