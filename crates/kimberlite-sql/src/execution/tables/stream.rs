//! The table of a stream: `id` (the offset), `timestamp` (Unix seconds), `data`, and the hidden
//! `timestamp_ns`, `text` (the data if it is UTF-8, or else NULL) and attributes.

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_wire::{DataClass, Error};

use super::bounds::{Comparison, KeyBounds, KeyColumn};
use super::columns::{
    self, COLUMN_ID, COLUMN_PATH, COLUMN_SUBJECT, COLUMN_TIMESTAMP, COLUMN_TIMESTAMP_NS,
};
use super::event_scan::EventScan;
use super::field_probe::{FIELD_WORD, FieldProbe, is_seek};
use super::grouped_scan::{GroupPlan, GroupedScan};
use super::join_scan::{JoinScan, ScanRequest};
use super::operands::Operands;
use super::scan_plan::{
    RowEstimate, SEARCHED_COLUMNS, ScanPlan, comparison_of, direction_of, key_of,
};
use super::time_plan::{plan_times, planned_times};
use super::virtual_table::{ColumnOutput, PlanRequest, TableCursor, VirtualTable};
use super::wanted::WantedValues;
use crate::execution::EventTable;
use crate::execution::json::{FoundValue, PathColumn};
use crate::execution::running::QueryState;

/// The columns whose conditions become a range of ids.
const KEY_BITS: u64 = bit(COLUMN_ID) | bit(COLUMN_TIMESTAMP) | bit(COLUMN_TIMESTAMP_NS);
/// A scan of PHI is reported for every subject, so even a short stream prefers some lookups.
const AUDITED_SCAN_COST: f64 = 2_000.0;
/// With fewer rows, SQLite would start a join at a PHI stream's field rather than at a list.
const AUDITED_FIELD_ROWS: u64 = 32;
/// Follows the times in the text of a plan that has a second condition on the subject.
const SUBJECT_WORD: &str = " subjects";

/// The virtual table of a stream.
pub struct StreamTable {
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

    fn extra_columns(&self) -> String {
        columns::extra_paths(self.state.paths().len())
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
        let mut times = String::new();
        let is_phi = self.table.data_class() == DataClass::Phi;
        // The audit of a lookup by id is narrowed by its subject and type too.
        if self.state.may_search() && (is_phi || !estimate.is_one_row) {
            let other_subject = plan_search(request, &mut plan, &mut estimate).filter(|_| is_phi);
            times = plan_times(request, plan.time_operand(), &mut estimate);
            if other_subject.is_some_and(|index| request.observe(index, request.operand_count())) {
                times += SUBJECT_WORD;
            }
        }
        let seek = request.conditions().iter().position(|&(_, op, usable)| usable && is_seek(op));
        let seek = seek.filter(|_| !estimate.is_one_row);
        if let Some(index) = seek {
            request.consume(index, request.operand_count());
            estimate.search(COLUMN_SUBJECT);
            times += FIELD_WORD;
        }
        let mut groups = None;
        if let Some(descends) = direction_of(&request.order()) {
            request.consume_order();
            plan.backwards = descends;
        } else if self.state.may_group()
            && seek.is_none()
            && request.used() & KEY_BITS & !consumed == 0
            && let Some((COLUMN_PATH, descends)) = request.grouped(KEY_BITS)
        {
            request.consume_order();
            groups = Some(GroupPlan { column: COLUMN_PATH, descends, others: 0 });
        } else {
            groups = GroupPlan::for_hint(request, |further| {
                let direction = direction_within_groups(further);
                plan.backwards = direction == Some(true);
                direction.is_some()
            });
        }
        plan.groups = groups.is_some();
        if plan.groups || plan.searched[1] || !times.is_empty() {
            let prefix = groups.map(GroupPlan::prefix).unwrap_or_default();
            request.set_plan_text(&format!("{prefix}{}{times}", request.used()));
        }
        let is_lookup = estimate.is_one_row || plan.searched[1];
        let is_audited_scan = !is_lookup && is_phi;
        let cost = estimate.cost() + if is_audited_scan { AUDITED_SCAN_COST } else { 0.0 };
        let least_rows = if is_audited_scan && seek.is_some() { AUDITED_FIELD_ROWS } else { 1 };
        request.respond(plan.number(), estimate.rows.max(least_rows), cost, estimate.is_one_row);
    }

    fn open(&self) -> StreamCursor {
        let scan = EventScan::new(Arc::clone(&self.table), &self.state);
        let audited = self.table.data_class() == DataClass::Phi;
        let scan = JoinScan::new(scan, Arc::clone(&self.state), audited);
        StreamCursor { rows: GroupedScan::new(scan) }
    }
}

/// Whether a scan by id orders the rows of each group by these terms, and if so, whether it goes
/// backwards. SQLite's sorter leaves equal rows in ascending order, so a backward scan must have no
/// ties.
fn direction_within_groups(terms: &[(c_int, bool)]) -> Option<bool> {
    if terms.is_empty() {
        return Some(false);
    }
    let has_id = terms.iter().any(|(column, _)| key_of(*column) == Some(KeyColumn::Id));
    direction_of(terms).filter(|backwards| !backwards || has_id)
}

/// Gives the index the first condition `=` or IN on each attribute that it lists. Returns a second
/// one on the subject.
fn plan_search(
    request: &mut PlanRequest<'_>,
    plan: &mut ScanPlan,
    estimate: &mut RowEstimate,
) -> Option<usize> {
    let (conditions, mut second) = (request.conditions(), None);
    for (at, searched) in SEARCHED_COLUMNS.into_iter().enumerate() {
        let mut found = (0..conditions.len()).filter(|index| {
            let (column, operator, usable) = conditions[*index];
            usable && column == searched && comparison_of(operator) == Some(Comparison::Equal)
        });
        if found
            .next()
            .is_some_and(|index| request.observe(index, plan.searched_operand(at) as c_int))
        {
            plan.searched[at] = true;
            estimate.search(searched);
            second = found.next().filter(|_| searched == COLUMN_SUBJECT);
        }
    }
    second
}

/// A scan of a range of a stream's events.
pub struct StreamCursor {
    rows: GroupedScan<EventScan>,
}

impl TableCursor for StreamCursor {
    fn state(&self) -> &QueryState {
        &self.rows.scan.state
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
            bounds.try_narrow(key, comparison, operands.key(number))?;
        }
        let ids = bounds.ids(self.rows.scan.source.reader.table())?;
        let searched = [0, 1].map(|at| plan.searched[at].then(|| plan.searched_operand(at)));
        let (groups, text) = GroupPlan::split(operands.plan_text().unwrap_or_default());
        if plan.groups && groups.is_none() {
            return Err(self.state().memory_exceeded());
        }
        // The hint that has led to groups follows the operands of a field and of a second subject.
        let last = operands.last().saturating_sub(usize::from(plan.groups));
        let before_field = text.strip_suffix(FIELD_WORD);
        let field = before_field.and_then(|_| FieldProbe::new(self.state(), operands, last));
        let text = before_field.unwrap_or(text);
        let before_subject = text.strip_suffix(SUBJECT_WORD);
        let other_subject = before_subject.map(|_| last - usize::from(before_field.is_some()));
        let mut words = before_subject.unwrap_or(text).split(' ');
        let columns = words.next().and_then(|used| used.parse().ok());
        let times = planned_times(words, plan.time_operand(), operands);
        let request = ScanRequest {
            scope: ids,
            wanted: WantedValues::new(operands, searched, times, field)
                .and_then(|wanted| wanted.and_subject(operands, other_subject)),
            backwards: plan.backwards,
            columns,
        };
        self.rows.start(request, groups, may_continue)
    }

    #[inline]
    fn advance(&mut self) {
        self.rows.advance();
    }

    #[inline]
    fn is_at_end(&self) -> bool {
        self.rows.is_at_end()
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        self.rows.find_more(may_continue)
    }

    #[inline]
    fn id(&self) -> i64 {
        self.rows.id()
    }

    #[inline]
    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        self.rows.column(column, output)
    }
}

impl StreamCursor {
    /// Passes the event, and the place of its value at a path, to `take`.
    pub(super) fn value_at(
        &mut self,
        path: &PathColumn,
        take: impl FnOnce(&[u8], Option<FoundValue>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let id = self.id().cast_unsigned();
        let (event, found) = self.rows.scan.source.reader.find_path(path, id)?;
        take(event, found)
    }
}

const fn bit(column: c_int) -> u64 {
    if column < 0 { 0 } else { 1 << column }
}
