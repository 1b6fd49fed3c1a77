//! The audit records of SQL statements.
//!
//! A start record's `subjects`, `types` and offsets are an upper bound for all its streams.
//! Unless that bound is exact, `scans` lists what was searched.
//!
//! Values that the caller has found in data narrow neither. If the start record has a
//! `findings_key`, records of the type `query_found` have the same fields for those values,
//! encrypted with that key.

use std::collections::BTreeSet;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use kimberlite_crypto::{KeyRing, encrypt_object};
use kimberlite_sql::TableRead;
use kimberlite_sql::execution::running::{ALL_OFFSETS, ScannedEvents};
use kimberlite_sql::execution::snapshot::SavedView;
use kimberlite_sql::execution::{ACCESS_TABLE, ALL_EVENTS};
use kimberlite_sql::has_found_mark;
use kimberlite_wire::block::{Hash as Sha256, content_hash};
use kimberlite_wire::codec::{Field, put_bytes};
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch};
use serde_json::{Value, json};

use super::access::FINDINGS_NAME;
use super::records::{AccessTotals, MAX_SQL_BYTES, StartTerms, add_list, encode_record, recorded};
use crate::caller::Requester;
use crate::grants::Grants;

/// Findings are padded to a multiple of this size before encryption, to hide a subject's length.
const FINDINGS_BYTES: usize = 384;

/// A statement whose rows or error are about to be sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StatementAccess<'a> {
    /// The statement as the caller wrote it, which only identifies repeats.
    pub(crate) sql: &'a str,
    /// The statement without its values, which is recorded.
    pub(crate) masked_sql: &'a str,
    pub(crate) params: &'a [kimberlite_wire::Value],
    pub(crate) streams: &'a [TableRead],
    pub(crate) views: &'a [Arc<dyn SavedView>],
    /// Whether it reads `_events`, and so can see every stream that the grants allow.
    pub(crate) all_streams: bool,
    pub(crate) grants: Option<&'a Grants>,
    /// False if it is audited because it reads `trail_tables`, or at its caller's request.
    pub(crate) reads_phi: bool,
    pub(crate) trail_tables: &'a [&'static str],
    /// What it has read, and no earlier record of this run covers.
    pub(crate) scans: &'a [ScannedEvents],
    /// Whether this run has such a record.
    pub(crate) is_continued: bool,
    /// The key of its findings, if they are recorded.
    pub(crate) findings_key: Option<&'a KeyRing>,
    /// Whether `scans` are those findings.
    pub(crate) is_found: bool,
    /// The number of its rows, if they may be counted, and it sends them all under this record.
    pub(crate) rows: Option<u64>,
    pub(crate) position: u64,
    /// Whether the query asked for that position.
    pub(crate) is_past: bool,
    /// The timestamp of the newest event that it can see.
    pub(crate) newest_ns: u64,
    /// Whether it only counts offsets, and reads no event.
    pub(crate) is_count: bool,
    /// The error of a statement that is recorded only because it failed.
    pub(crate) error: Option<ErrorCode>,
}

impl StatementAccess<'_> {
    /// Whether the number of its rows may be recorded. If a record singles out subjects or events,
    /// that number would show whether they matched, even after their erasure.
    pub(crate) fn may_count_rows(&self) -> bool {
        let is_whole =
            |scan: &ScannedEvents| scan.subjects.is_empty() && scan.offsets.covers(ALL_OFFSETS);
        self.findings_key.is_none() && self.scans.iter().all(is_whole)
    }
}

/// Why a statement is audited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum StatementKind {
    Phi,
    Found,
    Trail,
    Requested,
}

impl StatementKind {
    /// The event names of a statement's start record and closing record.
    fn events(self) -> [&'static str; 2] {
        match self {
            StatementKind::Phi => ["query_started", "query_ended"],
            StatementKind::Found => ["query_found", ""],
            StatementKind::Trail => ["trail_read", "trail_read_ended"],
            StatementKind::Requested => ["query_logged", "query_logged_ended"],
        }
    }
}

/// A statement with its parameters and what it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct AuditedStatement {
    /// The hash of its recorded text.
    sql_sha256: Sha256,
    /// Identifies repeats. It is never recorded, because it would confirm guessed values.
    input_hash: Sha256,
    /// The position that a query of the past asked for.
    past: Option<u64>,
    kind: StatementKind,
    /// See [`StatementAccess::may_count_rows`].
    counts_rows: bool,
}

impl AuditedStatement {
    pub(super) fn of(access: &StatementAccess<'_>) -> AuditedStatement {
        let mut input = Vec::new();
        put_bytes(&mut input, access.sql.as_bytes());
        put_bytes(&mut input, access.error.map_or("", ErrorCode::name).as_bytes());
        // A replaced view may read other streams, so it needs a new record.
        (access.views.len() as u64).put(&mut input);
        access.views.iter().for_each(|view| view.version().put(&mut input));
        access.findings_key.map(|key| key.current().0.to_vec()).unwrap_or_default().put(&mut input);
        // The lookups of one join share a start record, because their keys narrow nothing in it.
        let params = if has_found_mark(access.sql) { &[] } else { access.params };
        (params.len() as u64).put(&mut input);
        params.iter().for_each(|value| value.put(&mut input));
        for scan in access.scans {
            put_bytes(&mut input, scan.table.as_bytes());
            scan.types.put(&mut input);
            scan.subjects.put(&mut input);
            scan.offsets.put(&mut input);
        }
        AuditedStatement {
            sql_sha256: content_hash(truncated_sql(access.masked_sql).as_bytes()),
            input_hash: content_hash(&input),
            // A record of a query of the past covers no other position, least of all the present.
            past: access.is_past.then_some(access.position),
            kind: match access.trail_tables {
                _ if access.is_found => StatementKind::Found,
                _ if access.reads_phi => StatementKind::Phi,
                [] => StatementKind::Requested,
                _ => StatementKind::Trail,
            },
            counts_rows: access.may_count_rows(),
        }
    }

    /// Whether the statement's window gets a closing record. A window of findings has none,
    /// because that of its start record counts the calls.
    pub(super) fn has_totals(&self) -> bool {
        self.kind != StatementKind::Found
    }
}

/// The field `params_sha256`, which links the records of one window. It does not depend on the
/// parameters: even a keyed hash would confirm a guess to anyone who can run the same statement.
fn window_digest(Requester { origin, .. }: Requester<'_>, window_name: &str) -> String {
    let text = format!("{window_name} {} {}", origin.written_by, origin.acting_for);
    HEXLOWER.encode(&content_hash(text.as_bytes()))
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
    by: Requester<'_>,
    access: &StatementAccess<'_>,
    statement: &AuditedStatement,
    terms: &StartTerms<'_>,
) -> Result<EventBatch, Error> {
    let StatementAccess { masked_sql, position, reads_phi, .. } = *access;
    let mut fields = json!({
        "event": statement.kind.events()[0],
        "sql": truncated_sql(masked_sql),
        "sql_sha256": HEXLOWER.encode(&statement.sql_sha256),
        "params_sha256": window_digest(by, terms.window_name),
        "position": position,
        "past": statement.past.is_some(),
        "window_ms": terms.window_ms,
    });
    let (reports, scans): (Vec<_>, Vec<_>) =
        access.scans.iter().partition(|scan| &*scan.table == ACCESS_TABLE);
    let reported = union(&reports, |scan| &scan.subjects);
    add_list(&mut fields, if reads_phi { "report_subjects" } else { "subjects" }, &reported);
    if reads_phi {
        fields["until_ns"] = json!(terms.until_ns);
        match access.findings_key.filter(|_| access.is_found) {
            Some(key) => fields["findings"] = json!(encrypted_scans(key, access, &scans)?),
            None => add_scans(&mut fields, access, &scans),
        }
    }
    if let Some(key) = access.findings_key {
        fields["findings_key"] = json!(key.current().to_string());
    }
    if statement.kind != StatementKind::Trail {
        add_streams(&mut fields, access);
    }
    if !access.trail_tables.is_empty() {
        fields["trail_tables"] = json!(access.trail_tables);
    }
    for view in access.views {
        fields["views"][view.name()] = json!(view.version());
    }
    // Earlier releases recorded what a statement found, and `searched` tells their records apart.
    let is_search = reads_phi || !reports.is_empty();
    for (name, is_set) in [
        ("count_only", access.is_count),
        ("continued", access.is_continued),
        ("searched", is_search),
    ] {
        if is_set {
            fields[name] = json!(true);
        }
    }
    if let Some(rows) = access.rows {
        debug_assert!(statement.counts_rows);
        fields["rows"] = json!(rows);
    }
    if let Some(code) = access.error {
        fields["error"] = json!(code.name());
    }
    if masked_sql.len() > MAX_SQL_BYTES {
        fields["sql_bytes"] = json!(masked_sql.len());
    }
    encode_record(by, fields)
}

fn add_streams(fields: &mut Value, access: &StatementAccess<'_>) {
    if access.all_streams {
        fields["all_streams"] = json!(true);
        let grants = access.grants.map(Grants::to_strings).unwrap_or_default();
        return add_list(fields, "grants", recorded(&grants));
    }
    let stream = |it: &TableRead| json!({ "stream": it.name, "data_class": it.data_class.name() });
    fields["streams"] = access.streams.iter().map(stream).collect();
    if let [only] = access.streams {
        fields["stream"] = json!(only.name);
    }
}

fn add_scans(fields: &mut Value, access: &StatementAccess<'_>, scans: &[&ScannedEvents]) {
    let is_scanned = |name: &str| scans.iter().any(|scan| *scan.table == *name);
    let mut audited = access.streams.iter().filter(|stream| stream.data_class == DataClass::Phi);
    let is_same = |a: &ScannedEvents, b: &ScannedEvents| {
        (&a.subjects, &a.types, &a.offsets) == (&b.subjects, &b.types, &b.offsets)
    };
    let is_exact =
        match access.all_streams {
            true => is_scanned(ALL_EVENTS),
            false => audited.all(|stream| is_scanned(&stream.name)),
        } && scans.iter().all(|scan| scan.offsets.ranges().count() == 1 && is_same(scan, scans[0]));
    let subjects = union(scans, |scan| &scan.subjects);
    add_list(fields, "subjects", if is_exact { &subjects } else { recorded(&subjects) });
    add_list(fields, "types", &union(scans, |scan| &scan.types));
    let ranges = || scans.iter().flat_map(|scan| scan.offsets.ranges());
    if let Some(from_offset @ 1..) = ranges().map(|range| range.start).min() {
        fields["from_offset"] = json!(from_offset);
    }
    if let Some(end_offset) = ranges().map(|range| range.end).max().filter(|end| *end < u64::MAX) {
        fields["end_offset"] = json!(end_offset);
    }
    if !is_exact && !access.is_count {
        fields["scans"] = scans.iter().map(|scan| scan_fields(scan)).collect();
    }
}

fn encrypted_scans(
    key: &KeyRing,
    access: &StatementAccess<'_>,
    scans: &[&ScannedEvents],
) -> Result<String, Error> {
    let mut fields = json!({});
    add_scans(&mut fields, access, scans);
    let mut text = fields.to_string().into_bytes();
    text.resize(text.len().next_multiple_of(FINDINGS_BYTES), b' ');
    // Base64 has separators, between which a search could find a short subject as a word.
    Ok(HEXLOWER.encode(&encrypt_object(key, FINDINGS_NAME, &text)?))
}

/// The subjects have another key here, because a search for `subjects` must find the upper bound.
fn scan_fields(scan: &ScannedEvents) -> Value {
    let range = |range: std::ops::Range<u64>| {
        json!([range.start, Some(range.end).filter(|end| *end < u64::MAX)])
    };
    let offsets: Value = scan.offsets.ranges().map(range).collect();
    let mut fields = json!({ "stream": *scan.table, "offsets": offsets });
    add_list(&mut fields, "about", &scan.subjects);
    add_list(&mut fields, "types", &scan.types);
    fields
}

/// The values of all scans; empty if one of them allows every value.
fn union(scans: &[&ScannedEvents], list: fn(&ScannedEvents) -> &Vec<String>) -> Vec<String> {
    if scans.iter().any(|scan| list(scan).is_empty()) {
        return Vec::new();
    }
    let values: BTreeSet<&String> = scans.iter().flat_map(|scan| list(scan)).collect();
    values.into_iter().cloned().collect()
}

/// The end of a window for a statement.
pub(super) fn query_ended(
    by: Requester<'_>,
    statement: &AuditedStatement,
    window_name: &str,
    totals: &AccessTotals,
    window_ms: u64,
) -> Result<EventBatch, Error> {
    let mut fields = json!({
        "event": statement.kind.events()[1],
        "sql_sha256": HEXLOWER.encode(&statement.sql_sha256),
        "params_sha256": window_digest(by, window_name),
        "past": statement.past.is_some(),
        "calls": totals.calls,
        "window_ms": window_ms,
    });
    if statement.counts_rows {
        fields["rows"] = json!(totals.events);
    }
    if let Some(position) = statement.past {
        fields["position"] = json!(position);
    }
    encode_record(by, fields)
}
