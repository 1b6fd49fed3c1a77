//! A statement that is compiled on a connection of its own and can run again and again: each time
//! for another query, with another snapshot.

use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kimberlite_value::{Scalar, TimeForm};
use kimberlite_wire::{Column, Error, ErrorCode, Value};
use rusqlite::ffi;

use super::bound_stream::BoundStream;
use super::compiler::{Compiler, SystemTables};
use super::connection::{SqliteConnection, start_sqlite};
use super::count_bounds::key_bounds;
use super::sqlite_statement::SqliteStatement;
use crate::execution::running::{QueryScope, QueryState, StatementTraits};
use crate::execution::tables::KeyBounds;
use crate::execution::{
    ACCESS_TABLE, ALL_EVENTS, EventTable, PathIndex, QueryLimits, SavedView, Snapshot, TableRead,
};
use crate::{Condition, StringForm};

/// A statement is not cached if its connection holds more than this after a query.
const MAX_IDLE_BYTES: u64 = 512 << 10;

/// Statements with longer texts are not cached.
const MAX_TEXT_BYTES: usize = 16 << 10;

/// How many steps of SQLite's machine, and how long, a statement may run to count as short: then
/// the next run is tried on the caller's thread.
pub(super) const SHORT_STEPS: i32 = 400;
const SHORT_TIME: Duration = Duration::from_millis(1);

/// Stops the selections after two million steps, because only a LIMIT may end a recursive list.
const SELECTION_CHECKS: u64 = 10_000;

/// A compiled statement.
pub(super) struct CompiledStatement {
    sql: String,
    system_tables: SystemTables,
    /// The types of its parameters, what numbers mean as times, and how strings compare.
    param_types: Vec<(Discriminant<Value>, TimeForm, StringForm)>,
    /// Whether it is valid only for the values that its string parameters had, or is a DESCRIBE,
    /// whose permissions only the compiler checks.
    is_single_use: bool,
    pub(super) columns: Vec<Column>,
    /// See [`crate::Plan::warnings`].
    pub(super) warnings: Vec<String>,
    /// Every stream that it reads, each once.
    pub(super) tables: Vec<TableRead>,
    /// The definitions that it was compiled with.
    pub(super) views: Vec<Arc<dyn SavedView>>,
    pub(super) view_reads: Vec<String>,
    /// Whether it reads `_events`.
    pub(super) reads_all_streams: bool,
    /// Whether it reads `_access`.
    pub(super) reads_report: bool,
    pub(super) traits: StatementTraits,
    /// The conditions of the rows that it counts.
    conditions: Vec<Condition>,
    streams: Vec<Arc<BoundStream>>,
    /// Whether it only counts the rows of one table.
    is_count: bool,
    /// Whether its tables count the rows of each group.
    pub(super) is_grouped: bool,
    /// Whether it has a join that [`CompiledStatement::plan_again`] could change.
    pub(super) is_join: bool,
    /// Whether its last run was short.
    pub(super) is_short: bool,
    // Dropped in this order: the statements, their connection, and what all use.
    pub(super) selections: Option<SqliteStatement>,
    pub(super) statement: SqliteStatement,
    pub(super) connection: SqliteConnection,
    pub(super) state: Arc<QueryState>,
}

impl CompiledStatement {
    /// Compiles a statement for a query that begins now.
    pub(super) fn new(
        snapshot: Arc<dyn Snapshot>,
        system_tables: SystemTables,
        sql: &str,
        params: &[Value],
        limits: &QueryLimits,
    ) -> Result<CompiledStatement, Error> {
        let charges_allocations = start_sqlite();
        let state = Arc::new(QueryState::new(charges_allocations));
        state.begin(Arc::clone(&snapshot), limits);
        let scope = QueryScope::enter(&state);
        let connection = SqliteConnection::open(Arc::clone(&state))?;
        let mut compiler = Compiler::new(&state, system_tables);
        let (statement, plan) = compiler.compile(&connection, sql, params)?;
        let (streams, selections) = (compiler.streams, compiler.selections.take());
        let reads_all_streams = !plan.is_describe && compiler.schemas.contains_key(ALL_EVENTS);
        let reads_report = !plan.is_describe && compiler.schemas.contains_key(ACCESS_TABLE);
        drop(scope);
        // Deleting a stream may hide a view from the caller.
        let hidden = || Error::new(ErrorCode::QuerySyntax, "a view's stream has just been deleted");
        let views = plan.views.iter().map(|name| snapshot.view(name).ok_or_else(hidden));
        Ok(CompiledStatement {
            sql: sql.to_string(),
            system_tables,
            param_types: params.iter().map(type_of).collect(),
            is_single_use: plan.interpreted_strings > 0 || plan.is_describe,
            columns: plan.columns,
            warnings: plan.warnings,
            tables: if plan.is_describe { Vec::new() } else { tables_of(&streams) },
            views: views.collect::<Result<_, _>>()?,
            view_reads: plan.view_reads,
            reads_all_streams,
            reads_report,
            traits: StatementTraits {
                has_collation: plan.has_collation,
                is_positional: plan.is_positional,
                reads_all_streams,
            },
            conditions: plan.conditions,
            streams,
            is_count: plan.is_count,
            is_grouped: state.may_group(),
            is_join: plan.has_avoidable_index || plan.functions.contains("kimberlite_build"),
            is_short: false,
            selections,
            statement,
            connection,
            state,
        })
    }

    /// After a run that failed because a table could not count the rows of each group: compiles the
    /// statement again, so that SQLite reads every row. False if that was not the reason.
    pub(super) fn compile_without_groups(&mut self, params: &[Value]) -> bool {
        if !self.is_grouped || self.state.may_group() {
            return false;
        }
        self.is_grouped = false;
        self.state.take_failure();
        let _scope = QueryScope::enter(&self.state);
        let Some(statement) = self.connection.compile_again(&self.statement) else { return false };
        self.statement = statement;
        self.statement.bind(params).is_ok()
    }

    /// After a run that stopped because a join key matched many rows: plans the statement with that
    /// knowledge. False if that was not the reason.
    pub(super) fn plan_again(&mut self, params: &[Value]) -> Result<bool, Error> {
        if !self.state.feedback().take_news() {
            return Ok(false);
        }
        let _scope = QueryScope::enter(&self.state);
        // SQLite replaces tables and functions only while no statement uses them.
        (self.statement, self.selections) = (SqliteStatement(std::ptr::null_mut()), None);
        self.state.restart();
        let mut compiler = Compiler::new(&self.state, self.system_tables);
        self.statement = compiler.compile(&self.connection, &self.sql, params)?.0;
        (self.streams, self.selections) = (compiler.streams, compiler.selections);
        self.statement.bind(params).map(|()| true)
    }

    /// Whether a query with this text and these parameters compiles to the same statement.
    pub(super) fn is_for(&self, sql: &str, params: &[Value]) -> bool {
        self.sql == sql && self.param_types.iter().copied().eq(params.iter().map(type_of))
    }

    /// Whether its text and parameters allow it to be cached.
    pub(super) fn may_be_cached(&self) -> bool {
        !self.is_single_use && self.sql.len() <= MAX_TEXT_BYTES
    }

    /// The stream and the conditions, if the statement only counts the events of one stream.
    pub(super) fn count_of(&self, params: &[Value]) -> Option<(Arc<dyn EventTable>, KeyBounds)> {
        let stream = self.streams.first().filter(|_| self.is_count)?;
        let bounds = key_bounds(&self.conditions, params)?;
        Some((Arc::clone(stream) as Arc<dyn EventTable>, bounds))
    }

    /// Begins another query. False if the statement has to be compiled again for its snapshot.
    pub(super) fn begin(&self, snapshot: &Arc<dyn Snapshot>, limits: &QueryLimits) -> bool {
        self.state.begin(Arc::clone(snapshot), limits);
        let is_current = |view: &Arc<dyn SavedView>| {
            snapshot.view(view.name()).is_some_and(|now| Arc::ptr_eq(&now, view))
        };
        let has_same_indexes = |known: &Vec<Arc<dyn PathIndex>>| {
            let id = |index: &Arc<dyn PathIndex>| index.id();
            snapshot.indexes().iter().map(id).eq(known.iter().map(id))
        };
        self.views.iter().all(is_current)
            && self.state.indexes.get().is_none_or(has_same_indexes)
            && self.streams.iter().all(|stream| stream.bind(&**snapshot))
    }

    /// Declares a query's footprint by running its selections. After an error or too many steps,
    /// the footprint is only less exact; false then.
    pub(super) fn declare(&self, cancelled: &AtomicBool, steps: i32) -> bool {
        let Some(footprint) = self.state.footprint() else { return true };
        let _scope = QueryScope::enter(&self.state);
        let is_complete = self.selections.as_ref().is_none_or(|selections| {
            self.state.checks_left.store(SELECTION_CHECKS, Ordering::Relaxed);
            let code = self.connection.watched(cancelled, steps, || selections.step());
            self.state.checks_left.store(u64::MAX, Ordering::Relaxed);
            selections.reset();
            self.state.restart();
            self.state.take_failure();
            code == ffi::SQLITE_ROW
        });
        footprint.end_declaring();
        is_complete
    }

    /// Ends a query that succeeded after this time, and releases everything that it used. False if
    /// the connection holds too much to be cached.
    pub(super) fn end(&mut self, elapsed: Duration) -> bool {
        let scope = QueryScope::enter(&self.state);
        let steps = self.statement.reset();
        drop(scope);
        self.is_short =
            !self.state.has_long_work() && steps < SHORT_STEPS / 2 && elapsed < SHORT_TIME;
        self.streams.iter().for_each(|stream| stream.release());
        self.state.end();
        self.state.account.used_bytes() <= MAX_IDLE_BYTES
    }
}

fn type_of(param: &Value) -> (Discriminant<Value>, TimeForm, StringForm) {
    let string =
        if let Value::String(text) = param { StringForm::of(text) } else { StringForm::Plain };
    (discriminant(param), Scalar::of(param).map_or(TimeForm::Other, Scalar::time_form), string)
}

fn tables_of(streams: &[Arc<BoundStream>]) -> Vec<TableRead> {
    let mut tables: Vec<TableRead> = Vec::with_capacity(streams.len());
    for stream in streams {
        if !tables.contains(stream.planned()) {
            tables.push(stream.planned().clone());
        }
    }
    tables
}
