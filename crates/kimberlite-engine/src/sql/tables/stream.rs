//! The table of a stream: `id` (the offset), `timestamp` (Unix seconds), `data`, and the hidden
//! `timestamp_ns`, `text` (the data if it is UTF-8, or else NULL) and attributes.
//!
//! A scan is a range of ids, or the parts of it that the index of attributes leaves, and a
//! direction. A block is only read when a column needs something in it, so that counting, skipping
//! and everything else that needs only `id` reads nothing.

use std::ffi::{CStr, c_int};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use super::attribute_scan::AttributeScan;
use super::block_reader::BlockReader;
use super::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
use super::columns::{
    self, COLUMN_DATA, COLUMN_EVENT_ID, COLUMN_ID, COLUMN_METADATA, COLUMN_PATH, COLUMN_SUBJECT,
    COLUMN_TEXT, COLUMN_TIME, COLUMN_TIME_NS, COLUMN_TIMESTAMP, COLUMN_TIMESTAMP_NS, COLUMN_TYPE,
};
use super::columns::{COLUMN_ACTING_FOR, COLUMN_PURPOSE, COLUMN_WRITTEN_BY};
use super::groups::{GroupCounter, GroupedRows};
use super::operands::Operands;
use super::scan_plan::{
    RowEstimate, SEARCHED_COLUMNS, ScanPlan, comparison_of, direction_of, key_of,
};
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use crate::sql::EventTable;
use crate::sql::json::{FoundValue, PathColumn};
use crate::sql::running::QueryState;

/// The columns whose conditions become a range of ids.
const KEY_BITS: u64 = bit(COLUMN_ID) | bit(COLUMN_TIMESTAMP) | bit(COLUMN_TIMESTAMP_NS);
/// How many events a short run may count.
const SHORT_EVENTS: u64 = 1_000;
/// How many events are counted between two checks whether the query may continue.
const EVENTS_BETWEEN_CHECKS: u64 = 4_096;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The virtual table of a stream.
pub(crate) struct StreamTable {
    table: Arc<dyn EventTable>,
    state: Arc<QueryState>,
}

impl StreamTable {
    pub(crate) fn new(table: Arc<dyn EventTable>, state: Arc<QueryState>) -> StreamTable {
        StreamTable { table, state }
    }
}

impl VirtualTable for StreamTable {
    type Cursor = StreamCursor;

    fn schema() -> &'static CStr {
        columns::SCHEMA
    }

    fn state(&self) -> &QueryState {
        &self.state
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let mut plan = ScanPlan::default();
        let mut consumed = 0;
        let mut estimate = RowEstimate::new(self.table.count());
        for (index, (column, operator, usable)) in request.conditions().into_iter().enumerate() {
            let condition = key_of(column).zip(comparison_of(operator)).filter(|_| usable);
            let Some((key, comparison)) = condition else { continue };
            let Some(operand) = plan.push(key, comparison) else { break };
            request.consume(index, operand);
            consumed |= bit(column);
            estimate.narrow(key, comparison);
        }
        if self.state.may_search() && !estimate.is_one_row {
            plan_search(request, &mut plan, &mut estimate);
        }
        if let Some(descends) = direction_of(&request.order()) {
            request.consume_order();
            plan.backwards = descends;
        } else if self.state.may_group()
            && request.used() & KEY_BITS & !consumed == 0
            && let Some((COLUMN_PATH, descends)) = request.grouped(KEY_BITS)
        {
            request.consume_order();
            plan.backwards = descends;
            plan.groups = true;
        }
        request.respond(plan.number(), estimate.rows, estimate.cost(), estimate.is_one_row);
    }

    fn open(&self) -> StreamCursor {
        StreamCursor {
            reader: BlockReader::new(Arc::clone(&self.table), Arc::clone(&self.state)),
            state: Arc::clone(&self.state),
            at: 0,
            left: 0,
            step: 1,
            groups: None,
            search: None,
        }
    }
}

/// Gives the index the first condition `=` or IN on each attribute that it lists.
fn plan_search(request: &mut PlanRequest<'_>, plan: &mut ScanPlan, estimate: &mut RowEstimate) {
    let conditions = request.conditions();
    for (at, searched) in SEARCHED_COLUMNS.into_iter().enumerate() {
        let found = conditions.iter().position(|&(column, operator, usable)| {
            usable && column == searched && comparison_of(operator) == Some(Comparison::Equal)
        });
        if found.is_some_and(|index| request.observe(index, plan.searched_operand(at) as c_int)) {
            plan.searched[at] = true;
            estimate.search(searched);
        }
    }
}

/// What the index is asked for; `None` if no event can match.
fn attribute_filter(plan: ScanPlan, operands: &Operands<'_>) -> Option<AttributeFilter> {
    let [types, subjects] = [0, 1].map(|at| {
        match plan.searched[at].then(|| operands.texts(plan.searched_operand(at))).flatten() {
            Some(texts) if texts.is_empty() => None,
            texts => Some(texts.unwrap_or_default()),
        }
    });
    Some(AttributeFilter::new(&types?, &subjects?))
}

/// A scan of a range of a stream's events.
pub(crate) struct StreamCursor {
    reader: BlockReader,
    state: Arc<QueryState>,
    /// The id of the current event.
    at: u64,
    /// How many events are left, including the current one; in a search, of the current run.
    left: u64,
    /// 1, or -1 as two's complement.
    step: u64,
    /// Set if the rows are returned group by group.
    groups: Option<GroupedRows>,
    /// Set while the index may name further events.
    search: Option<AttributeScan>,
}

impl TableCursor for StreamCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let plan = ScanPlan::from_number(plan);
        let mut bounds = KeyBounds::new();
        for (number, (key, comparison)) in plan.conditions().enumerate() {
            let operand = operands.key(number);
            if key != KeyColumn::Id && operand == KeyOperand::AboveNumbers {
                return Err(not_a_time());
            }
            bounds.narrow(key, comparison, operand);
        }
        let ids = bounds.ids(self.reader.table())?;
        let filter = attribute_filter(plan, operands);
        let ids = if filter.is_some() { ids } else { 0..0 };
        let backwards = plan.backwards && !plan.groups;
        self.step = if backwards { u64::MAX } else { 1 };
        self.scan(ids.clone());
        self.reader.start(self.left, backwards);
        (self.groups, self.search) = (None, None);
        if let Some(filter) = filter.filter(|filter| !filter.allows_all()) {
            self.search = Some(AttributeScan::new(filter, ids, backwards));
            return self.find_more(may_continue);
        }
        if plan.groups {
            self.groups = Some(self.count_groups(ids, plan.backwards, may_continue)?);
        }
        Ok(())
    }

    fn advance(&mut self) {
        self.left = self.left.saturating_sub(1);
        if self.left == 0 {
            self.state.current_event().clear();
        }
        self.at = self.at.wrapping_add(self.step);
        if let Some(groups) = &mut self.groups {
            groups.advance();
        }
    }

    fn is_at_end(&self) -> bool {
        self.left == 0
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        let Some(search) = &mut self.search else { return Ok(()) };
        self.left = 0;
        if let Some(run) = search.next_run(self.reader.table(), &self.state, may_continue)? {
            self.scan(run.ids);
            self.reader.expect_bytes(run.bytes);
        }
        Ok(())
    }

    fn id(&self) -> i64 {
        signed(self.at)
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        if let Some(groups) = &self.groups {
            let path = self.state.paths().first().filter(|_| column == COLUMN_PATH);
            let Some(path) = path else { return Err(compile_without_groups(&self.state)) };
            let value = groups.value();
            return output.path(path, value, Some((!value.is_empty()).then_some(0..value.len())));
        }
        match column {
            COLUMN_ID => output.integer(signed(self.at)),
            COLUMN_TIMESTAMP => {
                output.integer(signed(self.reader.timestamp_ns(self.at)? / NANOS_PER_SECOND));
            }
            COLUMN_DATA => output.blob(self.reader.data(self.at)?),
            COLUMN_TIMESTAMP_NS => output.integer(signed(self.reader.timestamp_ns(self.at)?)),
            COLUMN_TEXT => match std::str::from_utf8(self.reader.data(self.at)?) {
                Ok(text) => output.text(text),
                Err(_) => output.null(),
            },
            COLUMN_TYPE => return self.text_attribute(Attribute::Type, output),
            COLUMN_SUBJECT => return self.text_attribute(Attribute::Subject, output),
            COLUMN_EVENT_ID => return self.text_attribute(Attribute::EventId, output),
            COLUMN_TIME => return self.time(signed(NANOS_PER_SECOND), output),
            COLUMN_TIME_NS => return self.time(1, output),
            COLUMN_METADATA => return self.text_attribute(Attribute::Metadata, output),
            COLUMN_WRITTEN_BY => output.text_or_null(self.reader.origin(self.at)?.written_by),
            COLUMN_ACTING_FOR => output.text_or_null(self.reader.origin(self.at)?.acting_for),
            COLUMN_PURPOSE => output.text_or_null(self.reader.origin(self.at)?.purpose),
            _ => return self.path(column - COLUMN_PATH, output),
        }
        Ok(())
    }
}

impl StreamCursor {
    /// Goes to the first of these events in the direction of the scan.
    fn scan(&mut self, ids: Range<u64>) {
        self.left = ids.end - ids.start;
        self.at = if self.step == 1 { ids.start } else { ids.end.wrapping_sub(1) };
    }

    /// Returns an attribute of the event that is a text.
    fn text_attribute(
        &mut self,
        attribute: Attribute,
        output: ColumnOutput<'_>,
    ) -> Result<(), Error> {
        match std::str::from_utf8(self.reader.attribute(attribute, self.at)?) {
            Ok(text) => output.text_or_null(text),
            Err(_) => return Err(self.reader.malformed(attribute, self.at)),
        }
        Ok(())
    }

    /// Returns the attribute `time` in a unit, rounded down.
    fn time(&mut self, unit_ns: i64, output: ColumnOutput<'_>) -> Result<(), Error> {
        let value = self.reader.attribute(Attribute::Time, self.at)?;
        match value.try_into() {
            Ok(bytes) => output.integer(i64::from_le_bytes(bytes).div_euclid(unit_ns)),
            Err(_) if value.is_empty() => output.null(),
            Err(_) => return Err(self.reader.malformed(Attribute::Time, self.at)),
        }
        Ok(())
    }

    /// Returns the value at a path of the event.
    fn path(&mut self, number: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let (state, reader, id) = (&self.state, &mut self.reader, self.at);
        let path = usize::try_from(number).ok().and_then(|number| state.paths().get(number));
        let Some(path) = path else {
            output.null();
            return Ok(());
        };
        look_up(reader, path, id, |text, found| output.path(path, text, found))
    }

    /// Passes the event, and the place of its value at a path, to `take`.
    pub(super) fn value_at(
        &mut self,
        path: &PathColumn,
        take: impl FnOnce(&[u8], Option<FoundValue>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        look_up(&mut self.reader, path, self.at, take)
    }

    /// Counts the events of each value at the statement's first path.
    fn count_groups(
        &mut self,
        ids: Range<u64>,
        descends: bool,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<GroupedRows, Error> {
        let (state, reader) = (&self.state, &mut self.reader);
        let path = state.paths().first().ok_or_else(|| compile_without_groups(state))?;
        let is_long = ids.end - ids.start > SHORT_EVENTS;
        if is_long && state.is_short() {
            return Err(Error::new(ErrorCode::Cancelled, "the query is not short"));
        }
        let mut counter = GroupCounter::default();
        for id in ids {
            if id % EVENTS_BETWEEN_CHECKS == 0 && !may_continue() {
                return Err(Error::new(ErrorCode::Cancelled, "the query was cancelled"));
            }
            look_up(reader, path, id, |text, found| {
                let value = found.map(|range| range.map_or(&text[..0], |range| &text[range]));
                value
                    .and_then(|value| counter.count(value))
                    .ok_or_else(|| compile_without_groups(state))
            })?;
        }
        state.current_event().clear();
        reader.charge(counter.bytes())?;
        Ok(counter.finish(descends))
    }
}

/// Finds the value at a path of an event and passes it to `take`. Notes if the event turns out to
/// be strict JSON.
fn look_up(
    reader: &mut BlockReader,
    path: &PathColumn,
    id: u64,
    take: impl FnOnce(&[u8], Option<FoundValue>) -> Result<(), Error>,
) -> Result<(), Error> {
    reader.seek(id)?;
    let is_strict = reader.is_strict(id);
    let text = reader.data(id)?;
    let found = path.find(text, is_strict);
    let is_newly_strict = found.is_some() && !is_strict;
    take(text, found)?;
    if is_newly_strict {
        reader.note_strict(id);
    }
    Ok(())
}

/// Makes the statement be compiled again, so that SQLite reads every row.
fn compile_without_groups(state: &QueryState) -> Error {
    state.set_may_group(false);
    Error::new(ErrorCode::Internal, "the rows of the groups could not be counted")
}

const fn bit(column: c_int) -> u64 {
    if column < 0 { 0 } else { 1 << column }
}

fn not_a_time() -> Error {
    let detail = "a column of times is compared with a text that is not a time: write '2026-01-31', \
        '2026-01-31T12:00:00Z' or seconds since 1970";
    Error::new(ErrorCode::QueryExecution, detail)
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
