//! The table `_erasures`: the tenant's erasure requests, with a row for each thing that blocks one.

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_proof::{Hash, reference_hash};
use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::attribute_scan::check;
use kimberlite_sql::execution::tables::bounds::Comparison;
use kimberlite_sql::execution::tables::cell::Cell;
use kimberlite_sql::execution::tables::operands::Operands;
use kimberlite_sql::execution::tables::scan_plan::comparison_of;
use kimberlite_sql::execution::tables::virtual_table::{
    ColumnOutput, PlanRequest, TableCursor, VirtualTable,
};
use kimberlite_wire::Error;

use crate::sql::ErasureRow;
use crate::sql::system_rows::system_rows;

pub(crate) const ERASURES_TABLE: &str = "_erasures";

const COLUMN_REFERENCE: c_int = 0;
/// The number of the plan that looks up one request.
const BY_REFERENCE: c_int = 1;
const ESTIMATED_ROWS: u64 = 1_000;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

pub(crate) struct ErasuresTable(pub(crate) Arc<QueryState>);

impl VirtualTable for ErasuresTable {
    type Cursor = ErasuresCursor;

    fn schema() -> &'static CStr {
        c"CREATE TABLE x(reference TEXT, state TEXT, requested INTEGER, erased INTEGER, \
          kept INTEGER, blocker TEXT, name TEXT, stream TEXT, events INTEGER, until INTEGER, \
          detail TEXT, requested_ns INTEGER HIDDEN, until_ns INTEGER HIDDEN, \
          reference_hash BLOB HIDDEN, unnotified TEXT HIDDEN, request_stage TEXT HIDDEN)"
    }

    fn state(&self) -> &QueryState {
        &self.0
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        for (index, (column, operator, usable)) in request.conditions().into_iter().enumerate() {
            let is_equal = usable && matches!(comparison_of(operator), Some(Comparison::Equal));
            // SQLite still checks the condition, so the scan may return more rows.
            if is_equal
                && column == COLUMN_REFERENCE
                && request.is_binary(index)
                && !request.is_list(index)
                && request.observe(index, 0)
            {
                return request.respond(BY_REFERENCE, 1, 1.0, false);
            }
        }
        request.respond(0, ESTIMATED_ROWS, ESTIMATED_ROWS as f64, false);
    }

    fn open(&self) -> ErasuresCursor {
        ErasuresCursor { state: self.0.clone(), rows: Arc::default(), at: 0 }
    }
}

/// The rows that a query has loaded first, for one request or for all.
struct FirstScan {
    only: Option<Hash>,
    rows: Arc<Vec<ErasureRow>>,
}

struct AllRows(Arc<Vec<ErasureRow>>);

pub(crate) struct ErasuresCursor {
    state: Arc<QueryState>,
    rows: Arc<Vec<ErasureRow>>,
    at: usize,
}

impl TableCursor for ErasuresCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        // The rows come from the disk and from other members, so they need a query thread.
        self.state.begin_long_work()?;
        let reference = operands.short_string(0).filter(|_| plan == BY_REFERENCE);
        let wanted = reference.as_deref().map(reference_hash);
        let load = |only| {
            let rows = system_rows(&self.state)?.erasures(only, &|| check(may_continue()))?;
            Ok(Arc::new(rows))
        };
        // Each load asks all members, so a query that needs a second request gets all of them.
        let first = self.state.load_once(|| Ok(FirstScan { only: wanted, rows: load(wanted)? }))?;
        self.rows = if first.only.is_none() || first.only == wanted {
            first.rows.clone()
        } else {
            self.state.load_once(|| load(None).map(AllRows))?.0.clone()
        };
        self.at = 0;
        Ok(())
    }

    fn advance(&mut self) {
        self.at += 1;
    }

    fn is_at_end(&self) -> bool {
        self.at >= self.rows.len()
    }

    fn id(&self) -> i64 {
        self.at as i64
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let Some(ErasureRow { request, blocker }) = self.rows.get(self.at) else {
            return Cell::Null.output(&self.state, output);
        };
        let unless_zero = |number| if number == 0 { Cell::Null } else { Cell::unsigned(number) };
        let names;
        let cell = match column {
            0 => Cell::text_or_null(request.reference.as_bytes()),
            1 => Cell::Text(if blocker.kind.is_empty() { b"complete" } else { b"open" }),
            2 => Cell::unsigned(request.requested_ns / NANOS_PER_SECOND),
            3 => Cell::unsigned(request.erased),
            4 => Cell::unsigned(request.kept),
            5 => Cell::text_or_null(blocker.kind.as_bytes()),
            6 => Cell::text_or_null(blocker.name.as_bytes()),
            7 => Cell::text_or_null(blocker.stream.as_bytes()),
            8 => unless_zero(blocker.events),
            9 => unless_zero(blocker.until_ns / NANOS_PER_SECOND),
            10 => Cell::text_or_null(blocker.detail.as_bytes()),
            11 => Cell::unsigned(request.requested_ns),
            12 => unless_zero(blocker.until_ns),
            13 => Cell::Blob(&request.reference_hash),
            15 => Cell::Text(request.stage.as_bytes()),
            _ => {
                names = serde_json::json!(request.unnotified).to_string();
                Cell::Text(names.as_bytes())
            }
        };
        cell.output(&self.state, output)
    }
}
