//! Runs a statement once.

use std::iter;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_wire::rows::RowBatchBuilder;
use kimberlite_wire::{Column, Error, ErrorCode, Value};
use rusqlite::ffi;

use super::compiled::{CompiledStatement, SHORT_STEPS};
use super::compiler::SystemTables;
use super::connection::{RUN_STEPS, SqliteFailure};
use super::errors;
use super::idle::IdleStatements;
use crate::execution::resources::limits::VALUE_BYTES;
use crate::execution::running::{Footprint, QueryScope};
use crate::execution::tables::KeyBounds;
use crate::execution::{EventTable, QueryLimits, SavedView, Snapshot, TableRead};

/// A batch of rows is passed on once it has this many bytes.
const BATCH_BYTES: usize = 64 << 10;

/// How much a short run may return.
const SHORT_BYTES: usize = 256 << 10;

/// A compiled statement with its parameters, ready to run once on any thread.
pub struct PreparedStatement {
    compiled: CompiledStatement,
    max_rows: u64,
    /// Set if the statement only counts the events of one stream, which the index can do.
    count: Option<(Arc<dyn EventTable>, KeyBounds)>,
    /// The parameters, if the statement may have to be compiled again.
    params: Vec<Value>,
    /// Where the statement goes after a run that succeeded.
    cache: Option<Arc<IdleStatements>>,
}

/// Compiles the one statement in `sql`, which may only read, and binds its parameters.
pub fn prepare(
    snapshot: Arc<dyn Snapshot>,
    system_tables: SystemTables,
    sql: &str,
    params: &[Value],
    limits: &QueryLimits,
) -> Result<PreparedStatement, Error> {
    let compiled = CompiledStatement::new(snapshot, system_tables, sql, params, limits)?;
    PreparedStatement::new(compiled, params, limits, None)
}

impl PreparedStatement {
    /// Binds the parameters of a statement whose query has begun.
    pub(super) fn new(
        compiled: CompiledStatement,
        params: &[Value],
        limits: &QueryLimits,
        cache: Option<Arc<IdleStatements>>,
    ) -> Result<PreparedStatement, Error> {
        {
            let _scope = QueryScope::enter(&compiled.state);
            compiled.statement.bind(params)?;
        }
        let count = compiled.count_of(params);
        let may_recompile = compiled.is_grouped || compiled.is_join;
        let params = if may_recompile { params.to_vec() } else { Vec::new() };
        Ok(PreparedStatement { compiled, max_rows: limits.rows, count, params, cache })
    }

    /// The columns of the result, in order.
    pub fn columns(&self) -> &[Column] {
        &self.compiled.columns
    }

    /// Every stream that the statement reads, each once.
    pub fn tables(&self) -> &[TableRead] {
        &self.compiled.tables
    }

    /// Whether the statement reads `_events`, and so can see streams that
    /// [`PreparedStatement::tables`] does not list.
    pub fn reads_all_streams(&self) -> bool {
        self.compiled.reads_all_streams
    }

    /// Every view that the statement uses, directly or indirectly.
    #[doc(hidden)]
    pub fn views(&self) -> &[Arc<dyn SavedView>] {
        &self.compiled.views
    }

    /// See [`crate::Plan::view_reads`].
    #[doc(hidden)]
    pub fn view_reads(&self) -> &[String] {
        &self.compiled.view_reads
    }

    /// Whether the statement reads `_access`.
    #[doc(hidden)]
    pub fn reads_report(&self) -> bool {
        self.compiled.reads_report
    }

    /// Makes the run note what it reads. `params` are those that it was prepared with. With
    /// `notes_performed`, [`Footprint::take_performed`] returns its scans.
    #[doc(hidden)]
    pub fn track_scans(
        &self,
        params: &[Value],
        notes_performed: bool,
    ) -> Result<Arc<Footprint>, Error> {
        let CompiledStatement { selections, state, traits, .. } = &self.compiled;
        let (_scope, footprint) =
            (QueryScope::enter(state), Arc::new(Footprint::new(*traits, notes_performed)));
        selections.iter().try_for_each(|selections| selections.bind(params))?;
        state.set_footprint(footprint.clone());
        Ok(footprint)
    }

    /// Whether the statement only counts offsets, and reads no event.
    #[doc(hidden)]
    pub fn is_count(&self) -> bool {
        self.count.is_some()
    }

    /// Runs the statement and passes each encoded batch of rows to `sink`. If `sink` returns false,
    /// the run ends without an error. CANCELLED soon after `cancelled` becomes true, TIMEOUT,
    /// LIMIT_EXCEEDED, CORRUPTION, QUERY_EXECUTION.
    ///
    /// Text that is not UTF-8, which a cast of `data` can produce, is returned as bytes.
    pub fn run(
        mut self,
        sink: &mut dyn FnMut(Bytes) -> bool,
        cancelled: &AtomicBool,
    ) -> Result<(), Error> {
        let started = Instant::now();
        let state = Arc::clone(&self.compiled.state);
        let mut sink = |batch| {
            state.feedback().may_restart = false;
            sink(batch)
        };
        if !self.is_count() {
            self.compiled.declare(cancelled, RUN_STEPS);
        }
        state.feedback().may_restart = self.compiled.is_join;
        // No batch is passed on before an error that leads to another attempt.
        while let Err(error) = self.run_once(&mut sink, cancelled, RUN_STEPS) {
            if !self.compiled.compile_without_groups(&self.params)
                && !self.compiled.plan_again(&self.params)?
            {
                return Err(self.locate(cancelled).unwrap_or(error));
            }
        }
        state.feedback().may_restart = false;
        self.return_to_cache(started.elapsed());
        Ok(())
    }

    /// Runs a statement that is expected to be short, and returns all batches. `None` if it takes
    /// longer or fails, which a whole run has to find out.
    #[doc(hidden)]
    pub fn run_short(self) -> Option<Vec<Bytes>> {
        let started = Instant::now();
        let (mut batches, mut bytes) = (Vec::new(), 0);
        let mut sink = |batch: Bytes| {
            bytes += batch.len();
            batches.push(batch);
            bytes <= SHORT_BYTES
        };
        self.compiled.state.set_short(true);
        let cancelled = AtomicBool::new(false);
        let is_declared = self.is_count() || self.compiled.declare(&cancelled, SHORT_STEPS);
        let result = is_declared.then(|| self.run_once(&mut sink, &cancelled, SHORT_STEPS));
        self.compiled.state.set_short(false);
        result?.ok()?;
        let is_complete = bytes <= SHORT_BYTES;
        // With a longer result, the statement is cached as one that is not short.
        self.return_to_cache(if is_complete { started.elapsed() } else { Duration::MAX });
        is_complete.then_some(batches)
    }

    /// After a run that a value has failed: repeats it without returning rows, to find the value's
    /// event. Returns the error that names it.
    fn locate(&self, cancelled: &AtomicBool) -> Option<Error> {
        let CompiledStatement { statement, connection, state, .. } = &self.compiled;
        let value = state.take_rejected_value().filter(|_| state.has_read_events())?;
        let _scope = QueryScope::enter(state);
        statement.rewind();
        state.restart();
        state.take_failure();
        state.feedback().may_restart = false;
        state.current_event().search_for(Some(value));
        let error = connection.watched(cancelled, RUN_STEPS, || {
            let code = iter::repeat_with(|| statement.step()).find(|it| *it != ffi::SQLITE_ROW)?;
            state.take_rejected_value()?;
            Some(errors::run(state, code, "", VALUE_BYTES))
        });
        state.current_event().search_for(None);
        error
    }

    fn return_to_cache(self, elapsed: Duration) {
        let PreparedStatement { mut compiled, cache, .. } = self;
        if let Some(cache) = cache
            && compiled.may_be_cached()
            && compiled.end(elapsed)
        {
            cache.insert(compiled);
        }
    }

    fn run_once(
        &self,
        sink: &mut dyn FnMut(Bytes) -> bool,
        cancelled: &AtomicBool,
        steps: i32,
    ) -> Result<(), Error> {
        let CompiledStatement { columns, connection, state, .. } = &self.compiled;
        if !state.may_continue(cancelled) {
            let unknown =
                || Error::new(ErrorCode::Internal, "the query stopped for an unknown reason");
            return Err(state.take_failure().unwrap_or_else(unknown));
        }
        let mut output = RowOutput {
            batch: RowBatchBuilder::new(u32::try_from(columns.len()).unwrap_or(u32::MAX)),
            rows: 0,
            max_rows: self.max_rows,
            footprint: state.footprint(),
            sink,
        };
        if let Some((table, bounds)) = &self.count {
            let rows = table.count_rows(bounds.ids(&**table)?);
            output.batch.push_i64(i64::try_from(rows).unwrap_or(i64::MAX));
            output.batch.finish_row();
            if output.finish_row()?.is_continue() {
                output.flush(true);
            }
            return Ok(());
        }
        let _scope = QueryScope::enter(state);
        connection.watched(cancelled, steps, || self.step_through(&mut output))
    }

    fn step_through(&self, output: &mut RowOutput<'_>) -> Result<(), Error> {
        let CompiledStatement { columns, statement, connection, state, .. } = &self.compiled;
        let max_batch_bytes = state.account.limit_bytes();
        loop {
            match statement.step() {
                ffi::SQLITE_ROW => {}
                ffi::SQLITE_DONE => {
                    for warning in &self.compiled.warnings {
                        // A query plan has three integer columns before its text.
                        (0..3).for_each(|_| output.batch.push_i64(0));
                        output.batch.push_str(warning);
                        output.batch.finish_row();
                        if output.finish_row()?.is_break() {
                            return Ok(());
                        }
                    }
                    output.flush(true);
                    return Ok(());
                }
                code => {
                    let SqliteFailure { message, .. } = connection.failure(code);
                    return Err(errors::run(state, code, &message, VALUE_BYTES));
                }
            }
            let is_pushed = statement.push_row(columns.len(), &mut output.batch, max_batch_bytes);
            if !is_pushed || state.account.exceeded() {
                return Err(state.memory_exceeded());
            }
            if output.finish_row()?.is_break() {
                return Ok(());
            }
        }
    }
}

/// The rows of a run, in batches.
struct RowOutput<'a> {
    batch: RowBatchBuilder,
    rows: u64,
    max_rows: u64,
    footprint: Option<Arc<Footprint>>,
    sink: &'a mut dyn FnMut(Bytes) -> bool,
}

impl RowOutput<'_> {
    /// Counts a row that was added to the batch, and passes a full batch on.
    fn finish_row(&mut self) -> Result<ControlFlow<()>, Error> {
        self.rows += 1;
        if self.rows > self.max_rows {
            let detail = format!(
                "the query returns more than its limit of {} rows (rows under [query] in a \
                 server's configuration); add a LIMIT or narrow its range",
                self.max_rows
            );
            return Err(Error::new(ErrorCode::LimitExceeded, detail).with_value(self.max_rows));
        }
        if self.batch.byte_len() < BATCH_BYTES || self.flush(false) {
            return Ok(ControlFlow::Continue(()));
        }
        Ok(ControlFlow::Break(()))
    }

    /// Passes the batch on if it has rows; false if the sink wants no more.
    fn flush(&mut self, is_last: bool) -> bool {
        self.footprint.iter().for_each(|footprint| footprint.set_progress(self.rows, is_last));
        match self.batch.finish() {
            Some(batch) => (self.sink)(batch),
            None => true,
        }
    }
}
