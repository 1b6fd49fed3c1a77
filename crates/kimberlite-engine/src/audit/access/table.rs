//! The columns, plans and cursors of `_access`.

use std::cell::Cell;
use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_sql::EventTable;
use kimberlite_sql::execution::ACCESS_TABLE;
use kimberlite_sql::execution::running::{ALL_OFFSETS, QueryState, ScanKey};
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_sql::execution::tables::bounds::{Comparison, KeyOperand};
use kimberlite_sql::execution::tables::cell::Cell as Value;
use kimberlite_sql::execution::tables::operands::Operands;
use kimberlite_sql::execution::tables::scan_plan::comparison_of;
use kimberlite_sql::execution::tables::virtual_table::{
    ColumnOutput, PlanRequest, TableCursor, VirtualTable,
};
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::access_time::first_candidate;
use super::by_caller::CallerFilter;
use super::coverage::Certainty;
use super::findings::Findings;
use super::merged::MergedRanges;
use super::removed::RemovedStreams;
use super::row::AccessRow;
use super::scan::{AccessScan, ReportSources};
use super::sources::StreamSource;
use super::spellings::Spellings;
use super::subject_events::SubjectEvents;
use super::trail_index::{TrailIndex, hash};
use crate::audit::records::MAX_WINDOW_MS;

// `column` knows each by its number, so new ones come last.
const SCHEMA: &CStr = c"CREATE TABLE x(id INTEGER, timestamp INTEGER, subject TEXT, seen TEXT, \
    principal TEXT, acting_for TEXT, purpose TEXT, operation TEXT, stream TEXT, events INTEGER, \
    first_offset INTEGER, last_offset INTEGER, timestamp_ns INTEGER HIDDEN, \
    by_subject INTEGER HIDDEN, sql TEXT HIDDEN, kimberlite$fingerprint TEXT HIDDEN, \
    kimberlite$peer TEXT HIDDEN, kimberlite$rows INTEGER HIDDEN, \
    kimberlite$until_ns INTEGER HIDDEN, kimberlite$inventory INTEGER HIDDEN, \
    kimberlite$data_class TEXT HIDDEN, kimberlite$merged INTEGER HIDDEN, \
    kimberlite$records INTEGER HIDDEN, kimberlite$first_ns INTEGER HIDDEN, \
    kimberlite$writes INTEGER HIDDEN, kimberlite$similar_to TEXT HIDDEN)";
const COLUMN_ID: c_int = 0;
const COLUMN_TIMESTAMP: c_int = 1;
const COLUMN_SUBJECT: c_int = 2;
const COLUMN_PRINCIPAL: c_int = 4;
const COLUMN_ACTING_FOR: c_int = 5;
const COLUMN_TIMESTAMP_NS: c_int = 12;
const COLUMN_FINGERPRINT: c_int = 15;
const COLUMN_UNTIL_NS: c_int = 18;
const COLUMN_INVENTORY: c_int = 19;
const COLUMN_MERGED: c_int = 21;
const COLUMN_RECORDS: c_int = 22;
const COLUMN_FIRST_NS: c_int = 23;
const COLUMN_WRITES: c_int = 24;
const COLUMN_SIMILAR_TO: c_int = 25;

/// The columns that merging leaves as they are, a bit for each: `subject`, `seen`, `stream` and
/// `data_class`.
const UNMERGED_COLUMNS: u64 = 1 << COLUMN_SUBJECT | 1 << 3 | 1 << 8 | 1 << 20;
/// The columns that describe all the records of a merged row, or the newest.
const MERGED_COLUMNS: u64 = 1 << COLUMN_ID
    | 1 << COLUMN_TIMESTAMP
    | 1 << COLUMN_TIMESTAMP_NS
    | 1 << COLUMN_UNTIL_NS
    | 0b1111 << COLUMN_MERGED;
/// Set in a plan whose statement uses no column that a merged row lacks.
const MAY_MERGE: c_int = 1 << 30;

/// The columns that name the subjects of a scan. The first one with an operand counts.
const SUBJECT_COLUMNS: [c_int; 2] = [COLUMN_SIMILAR_TO, COLUMN_SUBJECT];
/// In the order of [`CallerFilter::values`].
const CALLER_COLUMNS: [c_int; 3] = [COLUMN_PRINCIPAL, COLUMN_ACTING_FOR, COLUMN_FINGERPRINT];
const TIME_COLUMNS: [c_int; 3] = [COLUMN_TIMESTAMP, COLUMN_TIMESTAMP_NS, COLUMN_UNTIL_NS];

/// A plan has a bit for each column with an operand. Operands are in the order of their columns.
fn operand_of(plan: c_int, column: c_int) -> Option<usize> {
    (plan >> column & 1 == 1).then(|| (plan & ((1 << column) - 1)).count_ones() as usize)
}

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const NANOS_PER_MILLI: u64 = 1_000_000;
/// How many records or blocks are read between two checks whether the query may continue.
const STEPS_BETWEEN_CHECKS: u32 = 32;

/// The virtual table `_access`.
pub(crate) struct AccessTable {
    state: Arc<QueryState>,
    streams: StreamSource,
}

impl AccessTable {
    /// PERMISSION_DENIED unless the caller may read the audit trail.
    pub(crate) fn new(state: Arc<QueryState>, streams: StreamSource) -> Result<AccessTable, Error> {
        audit_trail(&state)?;
        Ok(AccessTable { state, streams })
    }
}

fn audit_trail(state: &QueryState) -> Result<Arc<dyn EventTable>, Error> {
    state.snapshot()?.audit()?.ok_or_else(denied)
}

fn denied() -> Error {
    let detail = "reading the table _access needs the role Auditor or Admin";
    Error::new(ErrorCode::PermissionDenied, detail)
}

impl VirtualTable for AccessTable {
    type Cursor = AccessCursor;

    fn schema() -> &'static CStr {
        SCHEMA
    }

    fn state(&self) -> &QueryState {
        &self.state
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let conditions = request.conditions();
        let mut plan: c_int = 0;
        let mut find = |column: c_int| {
            conditions.iter().enumerate().position(|(index, &(own, operator, usable))| {
                own == column
                    && match comparison_of(operator).filter(|_| usable) {
                        Some(Comparison::Above | Comparison::AtLeast) => {
                            TIME_COLUMNS.contains(&column)
                        }
                        Some(Comparison::AtMost) => column == COLUMN_FIRST_NS,
                        Some(Comparison::Equal)
                            if [COLUMN_INVENTORY, COLUMN_MERGED, COLUMN_WRITES]
                                .contains(&column) =>
                        {
                            !request.is_list(index)
                        }
                        Some(Comparison::Equal) => {
                            (SUBJECT_COLUMNS.contains(&column) || CALLER_COLUMNS.contains(&column))
                                && request.is_binary(index)
                        }
                        _ => false,
                    }
            })
        };
        let found = Vec::from_iter((0..=COLUMN_SIMILAR_TO).filter_map(|it| Some((it, find(it)?))));
        let has_subject = found.iter().any(|(column, _)| SUBJECT_COLUMNS.contains(column));
        for (column, index) in found {
            let is_used = !(has_subject && CALLER_COLUMNS.contains(&column));
            if is_used && request.observe(index, plan.count_ones().cast_signed()) {
                plan |= 1 << column;
            }
        }
        let is_by = |column: &c_int| operand_of(plan, *column).is_some();
        let is_by_subject = SUBJECT_COLUMNS.iter().any(is_by);
        if !is_by_subject && !CALLER_COLUMNS.iter().any(is_by) {
            // SQLite chooses this plan only if no join order supplies a subject or a caller.
            return request.respond(plan, 1 << 40, 1e60, false);
        }
        let callers = CALLER_COLUMNS.iter().filter(|it| is_by(it));
        let alike = callers.fold(UNMERGED_COLUMNS, |all, column| all | 1 << column);
        let may_merge = match is_by(&COLUMN_MERGED) {
            true => request.used() & !(alike | MERGED_COLUMNS) == 0,
            false => request.used() & !alike == 0 && request.is_distinct(),
        };
        if let [(COLUMN_ID | COLUMN_TIMESTAMP | COLUMN_TIMESTAMP_NS, true)] = request.order()[..]
            && !is_by(&COLUMN_MERGED)
            && !is_by(&COLUMN_WRITES)
        {
            request.consume_order();
        }
        // Rows that mark a gap differ between the two, so the choice must not depend on sizes.
        let cost = if is_by_subject { 1e9 } else { 1e20 };
        request.respond(plan | if may_merge { MAY_MERGE } else { 0 }, 100, cost, false);
    }

    fn open(&self) -> AccessCursor {
        let state = Arc::clone(&self.state);
        AccessCursor {
            state,
            streams: self.streams,
            sources: None,
            is_merged: false,
            similar_to: None,
            has_scanned: false,
            index: None,
            scan: None,
        }
    }
}

pub(crate) struct AccessCursor {
    state: Arc<QueryState>,
    streams: StreamSource,
    /// The trail and the streams. Every run requests them, which checks its caller's role.
    sources: Option<(BlockReader, Arc<ReportSources>)>,
    /// Whether the scan has the condition `merged = 1`.
    is_merged: bool,
    similar_to: Option<Spellings>,
    has_scanned: bool,
    /// Built for the second scan, which indicates a join.
    index: Option<TrailIndex>,
    scan: Option<AccessScan>,
}

impl TableCursor for AccessCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        self.scan = None;
        let (state, check) = (&self.state, checker(may_continue));
        state.begin_long_work()?;
        if note_subjects(state, plan, operands) {
            return Ok(());
        }
        let (trail, sources) = match &mut self.sources {
            Some(sources) => sources,
            none => {
                let mut trail = BlockReader::new(audit_trail(state)?, Arc::clone(state));
                let audited = (self.streams)(state)?.ok_or_else(denied)?;
                let removed = RemovedStreams::of(&audited);
                let findings = Findings::new(&audited, &mut trail)?;
                none.insert((trail, Arc::new(ReportSources { audited, removed, findings })))
            }
        };
        let ReportSources { audited, removed, findings } = &**sources;
        self.similar_to = strings(plan, operands, COLUMN_SIMILAR_TO)?.map(Spellings::new);
        let is_set = |column| bound(plan, operands, column) == Some(1);
        let is_inventory = is_set(COLUMN_INVENTORY) || self.similar_to.is_some();
        let is_writes = is_set(COLUMN_WRITES);
        let period = bound(plan, operands, COLUMN_UNTIL_NS).unwrap_or(0)
            ..=bound(plan, operands, COLUMN_FIRST_NS).unwrap_or(u64::MAX);
        self.is_merged = is_set(COLUMN_MERGED);
        let stream_ids = if is_inventory { &audited.listed_ids } else { &audited.stream_ids };
        let streams = (&*audited.directory, &stream_ids[..]);
        let (subjects, caller) = match &self.similar_to {
            Some(spellings) => (spellings.find_stored(streams, state, &check)?, None),
            None => wanted(plan, operands)?,
        };
        let events = SubjectEvents::find(subjects, streams, state, &check)?;
        let table = trail.table();
        let since_ns = since_ns(plan, operands, audited.window_ms);
        let mut ids = table.first_id_at_or_after(since_ns)?..table.count();
        let reaches_expired =
            ids.start > 0 && ids.start == table.first_id() && !is_inventory && !is_writes;
        ids.start = first_candidate(trail, ids.start)?;
        if is_inventory || is_writes || (events.subjects.is_empty() && caller.is_none()) {
            ids.start = ids.end;
        } else if caller.is_none()
            && std::mem::replace(&mut self.has_scanned, true)
            && self.index.is_none()
        {
            let (ids, tenant_id, known) = (ids.clone(), audited.tenant_id, (removed, findings));
            self.index = Some(TrailIndex::build(trail, ids, tenant_id, known, state, &check)?);
        }
        let index = self.index.as_ref().filter(|_| !ids.is_empty() && caller.is_none());
        let scan = self.scan.insert(AccessScan::new((events, caller), sources, ids, index, state));
        scan.reaches_expired = reaches_expired;
        if is_inventory {
            return scan.add_inventory();
        } else if is_writes {
            scan.add_writes(trail, &period, state, &check)?;
        } else if plan & MAY_MERGE != 0 && scan.caller.as_ref().is_some_and(CallerFilter::is_single)
        {
            scan.merged = Some((period, MergedRanges::default()));
        }
        self.find_more(may_continue)
    }

    fn advance(&mut self) {
        if let Some(scan) = &mut self.scan {
            scan.rows.pop();
        }
    }

    fn is_at_end(&self) -> bool {
        self.scan.as_ref().is_none_or(|scan| scan.rows.is_empty())
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        if let (Some(scan), Some((trail, ..))) = (&mut self.scan, &mut self.sources) {
            scan.next_record(trail, &checker(may_continue))?;
            self.state.current_event().clear();
        }
        Ok(())
    }

    /// SQLite merges the scans of an OR by row id, so it must be the same in every scan.
    fn id(&self) -> i64 {
        let key = self.scan.as_ref().and_then(|scan| {
            let row = scan.rows.last()?;
            // Writes have no record, so their caller tells them apart.
            let is_write = scan.record.tally.is_some_and(|tally| tally.records == 0);
            let writer = scan.caller.as_ref().filter(|_| is_write).map(|caller| &caller.values);
            Some((scan.record.id, &row.subject, &row.stream, row.disclosure.seen.name(), writer))
        });
        hash(key).cast_signed()
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let current = self.scan.as_ref().and_then(|scan| Some((scan, scan.rows.last()?)));
        let value = match current {
            _ if column == COLUMN_MERGED => Value::Integer(self.is_merged.into()),
            Some((_, row)) if column == COLUMN_SIMILAR_TO => {
                let both = self.similar_to.as_ref().zip(row.subject.as_deref());
                let given = both.and_then(|(spellings, stored)| spellings.given(stored));
                given.map_or(Value::Null, |given| Value::Text(given.as_bytes()))
            }
            Some((scan, row)) => value_of(scan, row, column),
            None => Value::Null,
        };
        value.output(&self.state, output)
    }
}

fn value_of<'a>(scan: &'a AccessScan, row: &'a AccessRow, column: c_int) -> Value<'a> {
    let (record, disclosure) = (&scan.record, &row.disclosure);
    let text = |text: &'a str| Value::Text(text.as_bytes());
    let text_or_null = |text: &'a str| Value::text_or_null(text.as_bytes());
    // A row that marks a gap must not suggest that the record's principal saw this subject.
    let is_gap = disclosure.seen == Certainty::Incomplete;
    // Like a merged row, it must pass the query's conditions on a caller, however.
    let of_gap = |at: usize| scan.caller.as_ref()?.values[at].as_ref()?.first().map(|it| text(it));
    let (tally, is_write) = (record.tally, record.tally.is_some_and(|tally| tally.records == 0));
    match column {
        COLUMN_PRINCIPAL if is_gap || tally.is_some() => of_gap(0).unwrap_or(text("")),
        COLUMN_ACTING_FOR if is_gap || tally.is_some() => of_gap(1).unwrap_or(Value::Null),
        COLUMN_FINGERPRINT if is_gap || tally.is_some() => of_gap(2).unwrap_or(Value::Null),
        7 if is_gap => text(""),
        7 if is_write => text("append"),
        COLUMN_RECORDS => Value::unsigned(tally.map_or(1, |tally| tally.records)),
        // A gap may hide accesses of any earlier time.
        COLUMN_FIRST_NS if is_gap => Value::Integer(0),
        COLUMN_FIRST_NS => Value::unsigned(tally.map_or(record.timestamp_ns, |it| it.first_ns)),
        COLUMN_WRITES => Value::Integer(is_write.into()),
        6 | 14 | 16 | 17 if is_gap => Value::Null,
        COLUMN_ID => Value::unsigned(record.id),
        COLUMN_TIMESTAMP => Value::unsigned(record.timestamp_ns / NANOS_PER_SECOND),
        COLUMN_SUBJECT => row.subject.as_deref().map_or(Value::Null, text),
        3 => text(disclosure.seen.name()),
        COLUMN_PRINCIPAL => text(&record.principal),
        COLUMN_ACTING_FOR => text_or_null(&record.acting_for),
        6 => text_or_null(&record.purpose),
        7 => text(&record.operation),
        8 => text(&row.stream),
        9 => Value::unsigned(disclosure.events),
        10 => Value::unsigned(disclosure.first_offset),
        11 => Value::unsigned(disclosure.last_offset),
        COLUMN_TIMESTAMP_NS => Value::unsigned(record.timestamp_ns),
        13 => Value::Integer(disclosure.by_subject.into()),
        14 => text_or_null(&record.sql),
        COLUMN_FINGERPRINT => text_or_null(&record.fingerprint),
        16 => text_or_null(&record.peer),
        17 => record.rows.map_or(Value::Null, Value::unsigned),
        COLUMN_UNTIL_NS => {
            let window_ns = record.window_ms.saturating_mul(NANOS_PER_MILLI);
            Value::unsigned(record.timestamp_ns.saturating_add(window_ns))
        }
        COLUMN_INVENTORY => Value::Integer((disclosure.seen == Certainty::Stored).into()),
        20 => match scan.events.stream_number(row.stream.as_bytes()) {
            Some(number) => text(scan.events.streams[number].data_class),
            None if is_gap => Value::Null,
            None => text(DataClass::Phi.name()),
        },
        _ => Value::Null,
    }
}

/// The strings with which a plan compares a column.
fn strings(
    plan: c_int,
    operands: &Operands<'_>,
    column: c_int,
) -> Result<Option<Vec<String>>, Error> {
    let Some(number) = operand_of(plan, column) else { return Ok(None) };
    let texts = operands.texts(number).ok_or_else(|| {
        let detail = "a subject or caller in _access is compared with a value that is not a valid \
                      one, or with more than 10000 values; pass strings, and use a join for a \
                      longer list";
        Error::new(ErrorCode::QueryExecution, detail)
    })?;
    Ok(Some(Vec::from_iter(texts.into_iter().filter_map(|text| String::from_utf8(text).ok()))))
}

/// The subjects that a scan is about, or else its caller.
fn wanted(
    plan: c_int,
    operands: &Operands<'_>,
) -> Result<(Vec<String>, Option<CallerFilter>), Error> {
    if let Some(subjects) = strings(plan, operands, COLUMN_SUBJECT)? {
        return Ok((subjects, None));
    }
    let [principals, persons, fingerprints] =
        CALLER_COLUMNS.map(|column| strings(plan, operands, column));
    let values = [principals?, persons?, fingerprints?];
    if values.iter().all(Option::is_none) {
        let detail = "the table _access needs exact subjects or a caller; add WHERE subject = ?, \
                      subject IN (?, ?) or a join on subject, or do the same with principal, \
                      fingerprint or acting_for, without LIKE or COLLATE";
        return Err(Error::new(ErrorCode::QueryExecution, detail));
    }
    Ok((Vec::new(), Some(CallerFilter::new(values))))
}

/// Adds the subjects of a report to the query's own audit record. True if the scan only declares
/// them.
fn note_subjects(state: &QueryState, plan: c_int, operands: &Operands<'_>) -> bool {
    let Some(footprint) = state.footprint() else { return false };
    let key = ScanKey::by_offset(ACCESS_TABLE.into(), Vec::new());
    let operand = SUBJECT_COLUMNS.into_iter().find_map(|column| operand_of(plan, column));
    match operand.and_then(|number| operands.texts(number)) {
        Some(all) => {
            footprint.add_subjects(&ScanKey { searched: Some((0, u64::MAX)), ..key }, &all)
        }
        None => footprint.add(&key, None, ALL_OFFSETS),
    }
    footprint.is_declaring()
}

/// The number with which a plan compares a column, without its fraction.
fn bound(plan: c_int, operands: &Operands<'_>, column: c_int) -> Option<u64> {
    match operands.key(operand_of(plan, column)?) {
        KeyOperand::Integer(number) => Some(u64::try_from(number).unwrap_or(0)),
        KeyOperand::Real(number) => Some(number as u64),
        _ => None,
    }
}

/// A time before which no record has a matching row. SQLite still checks the conditions.
fn since_ns(plan: c_int, operands: &Operands<'_>, window_ms: u64) -> u64 {
    let bound = |column| bound(plan, operands, column).unwrap_or(0);
    let window_ns = window_ms.max(MAX_WINDOW_MS).saturating_mul(NANOS_PER_MILLI);
    let of_repeats = bound(COLUMN_UNTIL_NS).saturating_sub(window_ns);
    let of_seconds = bound(COLUMN_TIMESTAMP).saturating_mul(NANOS_PER_SECOND);
    of_repeats.max(of_seconds).max(bound(COLUMN_TIMESTAMP_NS))
}

/// Returns a function that is cheap to call often, and fails soon after the query must stop.
fn checker(may_continue: &dyn Fn() -> bool) -> impl Fn() -> Result<(), Error> {
    let steps = Cell::new(0);
    move || {
        let is_due = steps.replace((steps.get() + 1) % STEPS_BETWEEN_CHECKS) == 0;
        if is_due && !may_continue() {
            return Err(Error::new(ErrorCode::Cancelled, "the query was cancelled"));
        }
        Ok(())
    }
}
