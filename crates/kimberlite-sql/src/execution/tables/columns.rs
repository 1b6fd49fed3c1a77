//! The columns of a stream's table.

use std::ffi::{CStr, c_int};

pub(super) const SCHEMA: &CStr = c"CREATE TABLE x(id INTEGER, timestamp INTEGER, data BLOB, \
    timestamp_ns INTEGER HIDDEN, text TEXT HIDDEN, \
    kimberlite_0 HIDDEN, kimberlite_1 HIDDEN, kimberlite_2 HIDDEN, \
    kimberlite_3 HIDDEN, kimberlite_4 HIDDEN, kimberlite_5 HIDDEN, \
    kimberlite_6 HIDDEN, kimberlite_7 HIDDEN, \
    kimberlite$type TEXT HIDDEN, kimberlite$subject TEXT HIDDEN, kimberlite$event_id TEXT HIDDEN, \
    kimberlite$time INTEGER HIDDEN, kimberlite$time_ns INTEGER HIDDEN, \
    kimberlite$metadata TEXT HIDDEN, kimberlite$written_by TEXT HIDDEN, \
    kimberlite$acting_for TEXT HIDDEN, kimberlite$purpose TEXT HIDDEN)";

pub(super) const COLUMN_ID: c_int = 0;
pub(super) const COLUMN_TIMESTAMP: c_int = 1;
pub(super) const COLUMN_DATA: c_int = 2;
pub(super) const COLUMN_TIMESTAMP_NS: c_int = 3;
pub(super) const COLUMN_TEXT: c_int = 4;
/// The first of the columns for JSON paths.
pub(super) const COLUMN_PATH: c_int = 5;
pub(super) const COLUMN_TYPE: c_int = 13;
pub(super) const COLUMN_SUBJECT: c_int = 14;
pub(super) const COLUMN_EVENT_ID: c_int = 15;
pub(super) const COLUMN_TIME: c_int = 16;
pub(super) const COLUMN_TIME_NS: c_int = 17;
pub(super) const COLUMN_METADATA: c_int = 18;
pub(super) const COLUMN_WRITTEN_BY: c_int = 19;
pub(super) const COLUMN_ACTING_FOR: c_int = 20;
pub(super) const COLUMN_PURPOSE: c_int = 21;
/// The first of the columns that only `_audit` has.
pub(super) const COLUMN_AUDIT: c_int = 22;
pub(super) const COLUMN_ROWID: c_int = -1;

/// The schema has columns for this many JSON paths. Those of further paths follow all others.
const SCHEMA_PATHS: c_int = COLUMN_TYPE - COLUMN_PATH;
/// How many JSON paths of one statement get columns.
pub(crate) const MAX_PATHS: usize = 255;

/// The definitions that a statement with this many paths adds to the schema.
pub(super) fn extra_paths(paths: usize) -> String {
    (SCHEMA_PATHS as usize..paths)
        .fold(String::new(), |all, number| all + &format!(", kimberlite_{number} HIDDEN"))
}

/// The number of a column's path.
#[inline]
pub(super) fn path_of(column: c_int) -> u8 {
    let first = if column < COLUMN_TYPE { COLUMN_PATH } else { COLUMN_PURPOSE + 1 - SCHEMA_PATHS };
    u8::try_from(column - first).unwrap_or(u8::MAX)
}

const TEXT: &str = "TEXT";
const INTEGER: &str = "INTEGER";
/// Times in nanoseconds.
const NANOS: &str = "BIGINT";

/// The fields of records that are columns of `_audit`, with their types. None may have the name of
/// a column of `_streams` or `json_each`.
pub(super) const AUDIT_FIELDS: [(&str, &str); 20] = [
    ("event", TEXT),
    ("principal", TEXT),
    ("operation", TEXT),
    ("stream", TEXT),
    ("stream_id", INTEGER),
    ("streams", TEXT),
    ("from_offset", INTEGER),
    ("end_offset", INTEGER),
    ("from_ns", NANOS),
    ("until_ns", NANOS),
    ("subjects", TEXT),
    ("partial", INTEGER),
    ("sql", TEXT),
    ("calls", INTEGER),
    ("tenant_id", INTEGER),
    ("token", TEXT),
    ("detail", TEXT),
    ("fingerprint", TEXT),
    ("peer", TEXT),
    ("rows", INTEGER),
];
