//! The table `_views`.

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::cell::Cell;
use kimberlite_sql::execution::tables::operands::Operands;
use kimberlite_sql::execution::tables::virtual_table::{
    ColumnOutput, PlanRequest, TableCursor, VirtualTable,
};
use kimberlite_wire::Error;

use crate::sql::system_rows::system_rows;
use crate::state::View;

pub(crate) const VIEWS_TABLE: &str = "_views";

pub(crate) struct ViewsTable(pub(crate) Arc<QueryState>);

impl VirtualTable for ViewsTable {
    type Cursor = ViewsCursor;

    fn schema() -> &'static CStr {
        c"CREATE TABLE x(name TEXT, sql TEXT, columns TEXT, version INTEGER, created_by TEXT, \
        created INTEGER, created_ns INTEGER HIDDEN)"
    }

    fn state(&self) -> &QueryState {
        &self.0
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        request.respond(0, 20, 40.0, false);
    }

    fn open(&self) -> ViewsCursor {
        ViewsCursor { state: self.0.clone(), rows: None, at: 0 }
    }
}

pub(crate) struct ViewsCursor {
    state: Arc<QueryState>,
    /// Loaded by the first scan.
    rows: Option<Vec<Arc<View>>>,
    at: usize,
}

impl ViewsCursor {
    fn row(&self) -> Option<&Arc<View>> {
        self.rows.as_ref()?.get(self.at)
    }
}

impl TableCursor for ViewsCursor {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(&mut self, _: i32, _: &Operands<'_>, _: &dyn Fn() -> bool) -> Result<(), Error> {
        if self.rows.is_none() {
            self.rows = Some(system_rows(&self.state)?.views());
        }
        self.at = 0;
        Ok(())
    }

    fn advance(&mut self) {
        self.at += 1;
    }

    fn is_at_end(&self) -> bool {
        self.row().is_none()
    }

    fn id(&self) -> i64 {
        self.at as i64
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let cell = self.row().map_or(Cell::Null, |view| match column {
            0 => Cell::Text(view.name.as_bytes()),
            1 => Cell::Text(view.sql.as_bytes()),
            2 => Cell::Text(view.columns.as_bytes()),
            3 => Cell::unsigned(view.version),
            4 => Cell::Text(view.created_by.as_bytes()),
            5 => Cell::unsigned(view.created_ns / 1_000_000_000),
            _ => Cell::unsigned(view.created_ns),
        });
        cell.output(&self.state, output)
    }
}
