//! The tables `_append_rules`, `_holds`, `_indexes` and `_policies`.

use std::ffi::{CStr, c_int};
use std::marker::PhantomData;
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::cell::Cell;
use kimberlite_sql::execution::tables::operands::Operands;
use kimberlite_sql::execution::tables::virtual_table::{
    ColumnOutput, PlanRequest, TableCursor, VirtualTable,
};
use kimberlite_wire::Error;

use crate::sql::system_rows::{HoldRow, IndexRow, PolicyRow, RetentionRows, system_rows};
use crate::state::AppendRule;

/// The rows of all these tables, which are read once per query.
pub(super) fn retention_rows(state: &QueryState) -> Result<Arc<RetentionRows>, Error> {
    state.load_once(|| system_rows(state)?.retention())
}

/// A row of one of these tables.
pub(crate) trait RetentionRow: Sized + 'static {
    const TABLE: &'static str;
    const SCHEMA: &'static CStr;

    fn all(rows: &RetentionRows) -> &[Self];

    fn cell(&self, column: c_int) -> Cell<'_>;
}

impl RetentionRow for HoldRow {
    const TABLE: &'static str = "_holds";
    const SCHEMA: &'static CStr = c"CREATE TABLE x(name TEXT, stream TEXT, subject TEXT, \
        placed_by TEXT, placed INTEGER, placed_ns INTEGER HIDDEN)";

    fn all(rows: &RetentionRows) -> &[HoldRow] {
        &rows.holds
    }

    fn cell(&self, column: c_int) -> Cell<'_> {
        match column {
            0 => Cell::Text(self.name.as_bytes()),
            1 => Cell::text_or_null(self.stream.as_bytes()),
            2 => Cell::text_or_null(self.hold.subject.as_bytes()),
            3 => Cell::Text(self.hold.placed_by.as_bytes()),
            4 => Cell::unsigned(self.hold.placed_ns / 1_000_000_000),
            5 => Cell::unsigned(self.hold.placed_ns),
            _ => Cell::Null,
        }
    }
}

impl RetentionRow for PolicyRow {
    const TABLE: &'static str = "_policies";
    const SCHEMA: &'static CStr =
        c"CREATE TABLE x(stream TEXT, prefix TEXT, keep_for_ms INTEGER, locked INTEGER, \
        expire_after_ms INTEGER, whole_stream INTEGER, pack_blocks INTEGER, \
        delete_empty INTEGER HIDDEN, summary_types TEXT HIDDEN, expire_summaries INTEGER HIDDEN)";

    fn all(rows: &RetentionRows) -> &[PolicyRow] {
        &rows.policies
    }

    fn cell(&self, column: c_int) -> Cell<'_> {
        match column {
            0 => Cell::text_or_null(self.stream.as_bytes()),
            1 => Cell::text_or_null(self.prefix.as_bytes()),
            2 => Cell::unsigned(self.policy.keep_for_ms),
            3 => Cell::Integer(self.policy.locked.into()),
            4 => Cell::unsigned(self.policy.expire_after_ms),
            5 => Cell::Integer(self.policy.whole_stream.into()),
            6 => Cell::Integer(self.policy.pack_blocks.into()),
            7 => Cell::Integer(self.policy.delete_empty.into()),
            8 => Cell::text_or_null(self.summary_types.as_bytes()),
            9 => Cell::Integer(self.expire_summaries.into()),
            _ => Cell::Null,
        }
    }
}

impl RetentionRow for IndexRow {
    const TABLE: &'static str = "_indexes";
    const SCHEMA: &'static CStr = c"CREATE TABLE x(streams TEXT, path TEXT, ready INTEGER, \
        created_by TEXT, created INTEGER, created_ns INTEGER HIDDEN, is_unique INTEGER HIDDEN)";

    fn all(rows: &RetentionRows) -> &[IndexRow] {
        &rows.indexes
    }

    fn cell(&self, column: c_int) -> Cell<'_> {
        match column {
            0 => Cell::Text(self.index.streams.as_bytes()),
            1 => Cell::Text(self.index.path.as_bytes()),
            2 => Cell::Integer(self.is_ready.into()),
            3 => Cell::Text(self.index.created_by.as_bytes()),
            4 => Cell::unsigned(self.index.created_ns / 1_000_000_000),
            5 => Cell::unsigned(self.index.created_ns),
            6 => Cell::Integer(self.index.unique.is_some().into()),
            _ => Cell::Null,
        }
    }
}

impl RetentionRow for AppendRule {
    const TABLE: &'static str = "_append_rules";
    const SCHEMA: &'static CStr = c"CREATE TABLE x(streams TEXT, require_json INTEGER, \
        require_subject INTEGER, created_by TEXT, created INTEGER, created_ns INTEGER HIDDEN)";

    fn all(rows: &RetentionRows) -> &[AppendRule] {
        &rows.append_rules
    }

    fn cell(&self, column: c_int) -> Cell<'_> {
        match column {
            0 => Cell::Text(self.streams.as_bytes()),
            1 => Cell::Integer(self.requires.json.into()),
            2 => Cell::Integer(self.requires.subject.into()),
            3 => Cell::Text(self.created_by.as_bytes()),
            4 => Cell::unsigned(self.created_ns / 1_000_000_000),
            5 => Cell::unsigned(self.created_ns),
            _ => Cell::Null,
        }
    }
}

/// The virtual table with rows of type `R`.
pub(crate) struct RetentionTable<R> {
    state: Arc<QueryState>,
    row: PhantomData<R>,
}

impl<R> RetentionTable<R> {
    pub(crate) fn new(state: Arc<QueryState>) -> Result<RetentionTable<R>, Error> {
        retention_rows(&state)?;
        Ok(RetentionTable { state, row: PhantomData })
    }
}

impl<R: RetentionRow> VirtualTable for RetentionTable<R> {
    type Cursor = RetentionCursor<R>;

    fn schema() -> &'static CStr {
        R::SCHEMA
    }

    fn state(&self) -> &QueryState {
        &self.state
    }

    fn plan(&self, request: &mut PlanRequest<'_>) {
        let rows = retention_rows(&self.state).map_or(0, |rows| R::all(&rows).len() as u64);
        request.respond(0, rows, 20.0 + rows as f64, false);
    }

    fn open(&self) -> RetentionCursor<R> {
        RetentionCursor { state: self.state.clone(), rows: Arc::default(), at: 0, row: PhantomData }
    }
}

/// A full scan of a [`RetentionTable`].
pub(crate) struct RetentionCursor<R> {
    state: Arc<QueryState>,
    rows: Arc<RetentionRows>,
    at: usize,
    row: PhantomData<R>,
}

impl<R: RetentionRow> TableCursor for RetentionCursor<R> {
    fn state(&self) -> &QueryState {
        &self.state
    }

    fn filter(&mut self, _: i32, _: &Operands<'_>, _: &dyn Fn() -> bool) -> Result<(), Error> {
        // This also checks the role, because a cached statement may run for another caller.
        (self.rows, self.at) = (retention_rows(&self.state)?, 0);
        Ok(())
    }

    fn advance(&mut self) {
        self.at += 1;
    }

    fn is_at_end(&self) -> bool {
        self.at >= R::all(&self.rows).len()
    }

    fn id(&self) -> i64 {
        self.at as i64
    }

    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error> {
        let cell = R::all(&self.rows).get(self.at).map_or(Cell::Null, |row| row.cell(column));
        cell.output(&self.state, output)
    }
}
