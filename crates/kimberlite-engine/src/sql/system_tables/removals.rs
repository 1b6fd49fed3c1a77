//! The table `_removals`: the removed ranges in the tenant's ledger, ordered by position.

use std::collections::VecDeque;
use std::ffi::{CStr, c_int};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::attribute_scan::check;
use kimberlite_sql::execution::tables::bounds::{KeyColumn, narrow_range};
use kimberlite_sql::execution::tables::cell::Cell;
use kimberlite_sql::execution::tables::operands::Operands;
use kimberlite_sql::execution::tables::scan_plan::{RowEstimate, ScanPlan, comparison_of};
use kimberlite_sql::execution::tables::virtual_table::{
    ColumnOutput, PlanRequest, TableCursor, VirtualTable,
};
use kimberlite_wire::Error;

use crate::sql::RemovalRow;
use crate::sql::system_rows::system_rows;

pub(crate) const REMOVALS_TABLE: &str = "_removals";

const COLUMN_POSITION: c_int = 0;
const ESTIMATED_ROWS: u64 = 100_000;

pub(crate) struct RemovalsTable(pub(crate) Arc<QueryState>);

impl VirtualTable for RemovalsTable {
    type Cursor = RemovalsCursor;

    fn schema() -> &'static CStr {
        c"CREATE TABLE x(position INTEGER, timestamp INTEGER, kind TEXT, stream TEXT, \
          stream_id INTEGER, first_offset INTEGER, end_offset INTEGER, reference_hash BLOB, \
          timestamp_ns INTEGER HIDDEN)"
    }

    fn state(&self) -> &QueryState {
        &self.0
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let (mut plan, mut estimate) = (ScanPlan::default(), RowEstimate::new(ESTIMATED_ROWS));
        for (index, (column, operator, usable)) in request.conditions().into_iter().enumerate() {
            if usable
                && column == COLUMN_POSITION
                && let Some(comparison) = comparison_of(operator)
                && let Some(operand) = plan.push(KeyColumn::Id, comparison)
            {
                request.consume(index, operand);
                estimate.narrow(KeyColumn::Id, comparison);
            }
        }
        if let [(COLUMN_POSITION, false)] = request.order()[..] {
            request.consume_order();
        }
        request.respond(plan.number(), estimate.rows, estimate.cost(), false);
    }

    fn open(&self) -> RemovalsCursor {
        RemovalsCursor { state: self.0.clone(), rows: VecDeque::new(), unread: 0..0 }
    }
}

pub(crate) struct RemovalsCursor {
    state: Arc<QueryState>,
    rows: VecDeque<RemovalRow>,
    /// The positions after `rows`.
    unread: Range<u64>,
}

impl TableCursor for RemovalsCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        self.unread = 0..u64::MAX;
        for (number, (_, comparison)) in ScanPlan::from_number(plan).conditions().enumerate() {
            self.unread = narrow_range(self.unread.clone(), comparison, operands.key(number));
        }
        self.find_more(may_continue)
    }

    fn advance(&mut self) {
        self.rows.pop_front();
    }

    fn is_at_end(&self) -> bool {
        self.rows.is_empty()
    }

    fn find_more(&mut self, may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        self.state.begin_long_work()?;
        check(may_continue())?;
        self.rows = system_rows(&self.state)?.removals(self.unread.clone())?.into();
        self.unread.start = self.rows.back().map_or(u64::MAX, |last| last.position + 1);
        Ok(())
    }

    fn id(&self) -> i64 {
        self.rows.front().map_or(0, |row| row.id.cast_signed())
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some(row) = self.rows.front() else { return Cell::Null.output(&self.state, output) };
        let cell = match column {
            COLUMN_POSITION => Cell::unsigned(row.position),
            1 => Cell::unsigned(row.timestamp_ns / 1_000_000_000),
            2 => Cell::Text(if row.reference.is_some() { b"erased" } else { b"expired" }),
            3 => row.stream.as_ref().map_or(Cell::Null, |s| Cell::Text(s.identity.name.as_bytes())),
            4 => Cell::unsigned(row.stream_id),
            5 => Cell::unsigned(row.offsets.start),
            6 => Cell::unsigned(row.offsets.end),
            7 => row.reference.as_ref().map_or(Cell::Null, |hash| Cell::Blob(hash)),
            _ => Cell::unsigned(row.timestamp_ns),
        };
        cell.output(&self.state, output)
    }
}
