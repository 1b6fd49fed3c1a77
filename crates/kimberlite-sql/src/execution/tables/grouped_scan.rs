//! A scan that can return its rows group by group, so that SQLite need not sort them.
//!
//! It copies every row that it reads, before SQLite can test any condition. The front end
//! therefore decides which scans may do so; see `rewrite::grouping`.

use std::ffi::c_int;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::attribute_scan::check;
use super::cell::Cell;
use super::columns::{COLUMN_SUBJECT, COLUMN_TYPE};
use super::groups::{GroupSorter, GroupedRows};
use super::join_scan::{JoinScan, RowSource, ScanRequest};
use super::virtual_table::{ColumnOutput, GROUP_HINT, PlanRequest};
use super::wanted::{SubjectMatcher, WantedValues};
use crate::execution::json::{write_sort_key, write_text_key};
use crate::execution::running::QueryState;

const ROWS_BETWEEN_CHECKS: u64 = 256;
/// Each run of the merge holds a key, so SQLite sorts the JSON values that are longer than this.
const MAX_VALUE_BYTES: usize = 4 << 10;

/// The column by which a scan groups its rows.
#[derive(Clone, Copy)]
pub(super) struct GroupPlan {
    pub(super) column: c_int,
    pub(super) descends: bool,
    /// The other columns that the statement reads, a bit for each.
    pub(super) others: u64,
}

impl GroupPlan {
    /// Accepts an order that begins with the column of the front end's hint. `is_scanned` says
    /// whether the scan itself supplies the further terms. The hint becomes the last operand.
    pub(super) fn for_hint(
        request: &mut PlanRequest<'_>,
        is_scanned: impl FnOnce(&[(c_int, bool)]) -> bool,
    ) -> Option<GroupPlan> {
        let order = request.order();
        let (&(column, descends), further) = order.split_first()?;
        let hint = request.conditions().into_iter().position(|(hinted, operator, usable)| {
            usable && hinted == column && c_int::from(operator) == GROUP_HINT
        })?;
        // The last bit stands for any number of columns.
        if request.used() >> 63 != 0 || !is_scanned(further) {
            return None;
        }
        debug_assert!((0..63).contains(&column));
        request.consume(hint, request.operand_count());
        request.consume_order();
        Some(GroupPlan { column, descends, others: request.used() & !(1 << column) })
    }

    /// The start of a plan's text.
    pub(super) fn prefix(self) -> String {
        format!("groups {} {} {};", self.column, self.descends, self.others)
    }

    /// Splits a plan's text into the plan in its prefix, if it has one, and the rest.
    pub(super) fn split(text: &str) -> (Option<GroupPlan>, &str) {
        let Some((prefix, rest)) = text.split_once(';') else { return (None, text) };
        (GroupPlan::parse(prefix), rest)
    }

    fn parse(prefix: &str) -> Option<GroupPlan> {
        let mut words = prefix.split(' ').skip(1);
        let column = words.next()?.parse().ok()?;
        let descends = words.next()?.parse().ok()?;
        let others = words.next()?.parse().ok()?;
        Some(GroupPlan { column, descends, others })
    }
}

/// The rows of a cursor: those of its scan, or their groups.
pub(super) struct GroupedScan<S: RowSource> {
    pub(super) scan: JoinScan<S>,
    groups: Option<(GroupPlan, GroupedRows)>,
}

impl<S: RowSource> GroupedScan<S> {
    pub(super) fn new(scan: JoinScan<S>) -> GroupedScan<S> {
        GroupedScan { scan, groups: None }
    }

    pub(super) fn start(
        &mut self,
        request: ScanRequest<S::Scope>,
        plan: Option<GroupPlan>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        self.groups = None;
        let Some(plan) = plan else { return self.scan.start(request, may_continue) };
        let types = request.wanted.as_ref().and_then(WantedValues::type_matcher);
        self.scan.start(request, may_continue)?;
        self.groups = Some((plan, self.group(plan, types.as_ref(), may_continue)?));
        Ok(())
    }

    /// Reads the scan to its end. The index selects only blocks by type, so `types` keeps their
    /// other events from being copied.
    fn group(
        &mut self,
        plan: GroupPlan,
        types: Option<&SubjectMatcher>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<GroupedRows, Error> {
        let state = Arc::clone(&self.scan.state);
        let is_other = |column: &c_int| plan.others & (1 << *column) != 0;
        let others: Vec<c_int> = (0..63).filter(is_other).collect();
        let mut sorter = GroupSorter::new(Arc::clone(&state), plan.descends, !others.is_empty());
        let mut key = Vec::new();
        let mut cells = Vec::new();
        let mut rows: u64 = 0;
        while !self.scan.is_at_end() {
            rows += 1;
            // SQLite counts no steps meanwhile, so it would never check.
            if rows.is_multiple_of(ROWS_BETWEEN_CHECKS) {
                check(may_continue() && !state.is_short())?;
            }
            if self.may_have_type(types)? {
                cells.clear();
                for column in &others {
                    let cell = self.scan.cell(*column)?;
                    cell.show_to_search(&state);
                    cell.encode(&mut cells);
                }
                let value = self.scan.cell(plan.column)?;
                value.show_to_search(&state);
                key.clear();
                write_key(value, &mut key).ok_or_else(|| compile_without_groups(&state))?;
                sorter.add(&key, value, &cells)?;
            }
            self.scan.advance();
            if self.scan.is_at_end() {
                self.scan.find_more(may_continue)?;
            }
        }
        // As after SQLite's own sort, the rows no longer belong to a current event.
        state.current_event().clear();
        sorter.finish()
    }

    fn may_have_type(&mut self, types: Option<&SubjectMatcher>) -> Result<bool, Error> {
        let Some(types) = types else { return Ok(true) };
        let found = self.scan.cell(S::SUBJECT_COLUMN - COLUMN_SUBJECT + COLUMN_TYPE)?;
        Ok(matches!(found, Cell::Text(text) if types.may_match(text)))
    }

    #[inline]
    pub(super) fn advance(&mut self) {
        match &mut self.groups {
            None => self.scan.advance(),
            Some((_, rows)) => rows.advance(),
        }
    }

    #[inline]
    pub(super) fn is_at_end(&self) -> bool {
        match &self.groups {
            None => self.scan.is_at_end(),
            Some((_, rows)) => rows.is_at_end(),
        }
    }

    pub(super) fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        match &mut self.groups {
            None => self.scan.find_more(may_continue),
            Some((_, rows)) => rows.find_more(),
        }
    }

    /// The rows of groups have no ids, so a statement that may read them is never grouped.
    #[inline]
    pub(super) fn id(&self) -> i64 {
        self.scan.id()
    }

    #[inline]
    pub(super) fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some((plan, rows)) = &self.groups else { return self.scan.column(column, output) };
        let bit = 1u64.checked_shl(column.cast_unsigned()).unwrap_or(0);
        let cell = if column == plan.column {
            rows.value()
        } else if plan.others & bit != 0 {
            rows.cell((plan.others & (bit - 1)).count_ones())
        } else {
            None
        };
        let state = &self.scan.state;
        cell.ok_or_else(|| compile_without_groups(state))?.output_copy(state, output)
    }
}

/// Writes the bytes by which a value sorts. `None` for a JSON value that SQLite has to sort.
#[inline]
fn write_key(value: Cell<'_>, key: &mut Vec<u8>) -> Option<()> {
    match value {
        Cell::Null => write_sort_key(b"", key),
        Cell::Text(text) => {
            write_text_key(text, key);
            Some(())
        }
        Cell::PathValue(_, json) if json.len() <= MAX_VALUE_BYTES => write_sort_key(json, key),
        _ => None,
    }
}

/// Makes the statement be compiled again, so that SQLite reads every row. Only the groups of a JSON
/// path can need that.
#[cold]
fn compile_without_groups(state: &QueryState) -> Error {
    state.set_may_group(false);
    Error::new(ErrorCode::Internal, "the rows of the groups could not be counted")
}
