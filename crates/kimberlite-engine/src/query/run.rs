//! The operation `query`: one SQL statement over one snapshot.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_wire::{
    Column, Error, ErrorCode, ErrorReason, Operation, QueryRequest, QueryResponse, Response, limit,
};
use tokio::sync::oneshot;

use super::as_of;
use super::audit::{QueryAudit, record_failure};
use super::query_path::QueryPath;
use crate::caller::Caller;
use crate::panics::guarded;
use crate::permissions;
use crate::pool::{
    MAX_AHEAD_BYTES, Pipe, PipeReader, RepeatableTask, SendOutcome, Trial, TrialOutcome,
};
use crate::queue::Deadline;
use crate::read::{AsOf, TenantSnapshot};
use crate::response::{OperationResult, PayloadStream, TaggedResponse};
use crate::sql::{PreparedStatement, QueryLimits, Snapshot};
use crate::wait::block_on;

/// How long a query waits for its reader before it is parked.
const READER_PATIENCE: Duration = Duration::from_millis(20);

pub(crate) async fn run_query(
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    request: QueryRequest,
    deadline: Deadline,
) -> OperationResult {
    start_query(queries, caller, request, false, deadline).await
}

/// Runs a query that is audited even if it reads no PHI or is rejected, and writes nothing else.
pub(crate) async fn run_audited_query(
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    request: QueryRequest,
    deadline: Deadline,
) -> OperationResult {
    queries.reads.check(&caller, Operation::Query)?;
    let result =
        start_query(queries.clone(), caller.clone(), request.clone(), true, deadline).await;
    if let Err(error) = &result {
        record_failure(&queries.reads, &caller, &request, error.code).await?;
    }
    result
}

async fn start_query(
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    request: QueryRequest,
    is_audited_read_only: bool,
    mut deadline: Deadline,
) -> OperationResult {
    queries.reads.check(&caller, Operation::Query)?;
    check_request(&request)?;
    queries.reads.wait_for_position(request.min_position, &mut deadline).await?;
    let as_of = as_of::requested(&request)?;
    let position = as_of::resolve(&queries, as_of, &mut deadline).await?;
    let mut snapshot = TenantSnapshot::new(&queries.reads, &caller, position, as_of);
    snapshot.erasures = Some(queries.removals.clone());
    snapshot.attester = (!is_audited_read_only).then(|| caller.clone());
    snapshot.views =
        queries.reads.applied.catalogue().tenant(caller.tenant_id()).map(|t| t.views.clone());
    let snapshot = Arc::new(snapshot);
    let query =
        Query { queries, caller, request, snapshot, is_always_audited: is_audited_read_only };
    if let Some(response) = query.run_inline(&mut deadline).await? {
        return Ok(response);
    }
    query.run_on_pool(&mut deadline).await
}

fn check_request(request: &QueryRequest) -> Result<(), Error> {
    let bytes = request.sql.len() as u64;
    if bytes > limit::SQL_BYTES {
        return Err(Error::limit("the length of sql in bytes", bytes, limit::SQL_BYTES));
    }
    let params = request.params.len() as u64;
    if params > limit::QUERY_PARAMS {
        return Err(Error::limit("the number of params", params, limit::QUERY_PARAMS));
    }
    Ok(())
}

/// A query whose snapshot is known.
struct Query {
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    request: QueryRequest,
    snapshot: Arc<TenantSnapshot>,
    is_always_audited: bool,
}

impl Query {
    /// Runs a statement that was short the last time on this thread, because waking another one
    /// would take many times as long. `None` if it is not known to be short, or takes longer now.
    async fn run_inline(&self, deadline: &mut Deadline) -> Result<Option<TaggedResponse>, Error> {
        let timeout = deadline.remaining(self.queries.timeout());
        let limits = self.queries.limits(self.caller.tenant_id(), timeout);
        let snapshot: Arc<dyn Snapshot> = self.snapshot.clone();
        let QueryRequest { sql, params, .. } = &self.request;
        let prepared = self.queries.statements.prepare_short(&snapshot, sql, params, &limits);
        let Some(prepared) = prepared else { return Ok(None) };
        let audit = self.admit(&prepared)?;
        let columns = prepared.columns().to_vec();
        // The caller learns nothing from a run that is abandoned, so that needs no record.
        let Some(batches) = prepared.run_short() else { return Ok(None) };
        if let Some(audit) = audit {
            deadline.bound("the audit record of a query", audit.finish()).await?;
        }
        let body = Response::Query(QueryResponse { columns, position: self.snapshot.position });
        Ok(Some(TaggedResponse::streaming(body, Box::new(BufferedRows(batches.into())))))
    }

    /// Runs the statement on a thread of the pool, and responds once its columns are known.
    async fn run_on_pool(self, deadline: &mut Deadline) -> OperationResult {
        let timeout = deadline.remaining(self.queries.timeout());
        let started = Instant::now();
        let pipe = Arc::new(Pipe::of_caller(&self.caller, started.checked_add(timeout)));
        // From here on, dropping the response or this future cancels the query.
        let reader = PipeReader(pipe.clone());
        let (sender, columns) = oneshot::channel();
        let reads = self.queries.reads.clone();
        let position = self.snapshot.position;
        let pooled = PooledQuery { query: self, started, timeout, pipe: pipe.clone() };
        let progress =
            Progress { sender: Some(sender), has_sent_rows: false, audit: AuditState::Unneeded };
        reads.statements.submit_repeatable(&pipe, Box::new(QueryTask { pooled, progress }))?;
        let columns = async { columns.await.unwrap_or_else(|_| Err(reads.applied.end_error())) };
        let columns = deadline.bound("the query", columns).await?;
        let body = Response::Query(QueryResponse { columns, position });
        Ok(TaggedResponse::streaming(body, Box::new(reader)))
    }

    /// Checks that the caller may read the statement's tables, and starts its audit.
    fn admit(&self, prepared: &PreparedStatement) -> Result<Option<QueryAudit<'_>>, Error> {
        let reads = &self.queries.reads;
        let catalogue = reads.applied.catalogue();
        if prepared.reads_all_streams() {
            permissions::check_streams(&catalogue, self.caller.tenant_id(), self.caller.role())?;
        }
        permissions::check_tables(&catalogue, &self.caller, prepared.tables())?;
        drop(catalogue);
        // Another caller may have compiled the statement.
        if prepared.reads_report() {
            permissions::check_audit(&self.caller, Operation::Query)?;
        }
        // Exports of a damaged log need `_streams`, so only queries of events are rejected.
        let has_events = prepared.reads_all_streams() || !prepared.tables().is_empty();
        let (as_of, end) = (self.snapshot.as_of, reads.applied.position());
        let is_latest = self.snapshot.position == end && as_of != AsOf::Position(end);
        if is_latest && (has_events || prepared.reads_report()) {
            reads.log_reads.check_end(end)?;
        }
        let query = (&*self.caller, &self.request);
        QueryAudit::begin(reads, query, &self.snapshot, prepared, self.is_always_audited)
    }
}

/// The rows of a statement that has ended.
struct BufferedRows(VecDeque<Bytes>);

impl PayloadStream for BufferedRows {
    fn poll_chunk(
        &mut self,
        _cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        let Some(batch) = self.0.front_mut() else { return Poll::Ready(None) };
        let chunk = batch.split_to(batch.len().min(max_bytes.max(1)));
        if batch.is_empty() {
            self.0.pop_front();
        }
        Poll::Ready(Some(Ok(chunk)))
    }
}

/// Receives the columns of a query that runs on the pool, or why it has none.
type ColumnSender = oneshot::Sender<Result<Vec<Column>, Error>>;

/// A query in the pool. All of its runs read the same snapshot.
struct QueryTask {
    pooled: PooledQuery,
    progress: Progress,
}

/// What the earlier runs of a query have done.
struct Progress {
    /// `None` once the caller has the columns.
    sender: Option<ColumnSender>,
    has_sent_rows: bool,
    audit: AuditState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AuditState {
    /// No run has read anything that is audited.
    Unneeded,
    /// Only unfinished trials have. A later run records the access, so that it counts once.
    Owed,
    Recorded,
}

impl Progress {
    fn send_columns(&mut self, columns: &mut Vec<Column>) {
        if let Some(sender) = self.sender.take() {
            let _ = sender.send(Ok(std::mem::take(columns)));
        }
    }
}

impl RepeatableTask for QueryTask {
    fn run(&mut self) -> Result<(), Error> {
        match guarded(|| self.pooled.run(&mut self.progress)) {
            // Reports may hold all of the shared memory, but a trial has its own.
            Err(error) if error.code == ErrorCode::Overloaded && !self.progress.has_sent_rows => {
                return Err(error);
            }
            result => self.finish(result),
        }
        Ok(())
    }

    fn run_trial(&mut self, trial: &Arc<Trial>) -> TrialOutcome {
        match guarded(|| self.pooled.run_trial(trial, &mut self.progress)) {
            Ok(TrialOutcome::Finished) => self.finish(Ok(())),
            Ok(outcome) => return outcome,
            Err(error) if trial.was_stopped() || is_limit(&error) => {
                return TrialOutcome::Unfinished;
            }
            Err(error) => self.finish(Err(error)),
        }
        TrialOutcome::Finished
    }

    fn fail(&mut self, error: Error) {
        let applied = &self.pooled.query.queries.reads.applied;
        let error = if applied.is_closed() { applied.end_error() } else { error };
        self.finish(Err(error));
    }
}

/// Whether a query could succeed with more than a trial's resources.
fn is_limit(error: &Error) -> bool {
    matches!(error.code, ErrorCode::LimitExceeded | ErrorCode::Overloaded)
}

impl QueryTask {
    fn finish(&mut self, result: Result<(), Error>) {
        if let Err(error) = &result
            && self.progress.audit == AuditState::Owed
        {
            self.pooled.record_unfinished(error.code);
        }
        let result = result.map_err(|error| self.pooled.name_time_limit(error));
        match (self.progress.sender.take(), result) {
            // It failed before the columns were known.
            (Some(sender), Err(error)) => drop(sender.send(Err(error))),
            (_, result) => self.pooled.pipe.finish(result),
        }
    }
}

/// The parts of a [`QueryTask`] that no run changes.
struct PooledQuery {
    query: Query,
    started: Instant,
    timeout: Duration,
    pipe: Arc<Pipe>,
}

impl PooledQuery {
    /// Streams the rows. An audited query responds only after its first record, so that it fails as
    /// a whole if the record cannot be written.
    fn run(&self, progress: &mut Progress) -> Result<(), Error> {
        let query = &self.query;
        let limits = query.queries.limits(query.caller.tenant_id(), self.time_left()?);
        let prepared = self.prepare(&limits)?;
        let mut audit = query.admit(&prepared)?;
        let mut columns = prepared.columns().to_vec();
        if audit.is_none() {
            progress.send_columns(&mut columns);
        } else {
            progress.audit = AuditState::Recorded;
        }
        let deadline = self.started + self.timeout;
        let mut recorded = Ok(());
        let mut sent = Ok(SendOutcome::Sent);
        let mut sink = |batch| {
            recorded = audit.as_mut().map_or(Ok(()), |audit| block_on(audit.record(false)));
            if recorded.is_err() {
                return false;
            }
            progress.send_columns(&mut columns);
            progress.has_sent_rows = true;
            sent = self.send(batch, deadline);
            sent == Ok(SendOutcome::Sent)
        };
        let result = prepared.run(&mut sink, self.pipe.cancelled());
        recorded?;
        audit.map_or(Ok(()), |audit| block_on(audit.finish()))?;
        progress.send_columns(&mut columns);
        self.conclude(result, sent?)
    }

    /// Collects the rows, and sends them only if the statement ends within the trial's limits.
    fn run_trial(
        &self,
        trial: &Arc<Trial>,
        progress: &mut Progress,
    ) -> Result<TrialOutcome, Error> {
        debug_assert!(!progress.has_sent_rows);
        let prepared = self.prepare(&self.query.queries.trial_limits(trial, self.time_left()?))?;
        let audit = self.query.admit(&prepared)?;
        if audit.is_some() && progress.audit == AuditState::Unneeded {
            progress.audit = AuditState::Owed;
        }
        let mut columns = prepared.columns().to_vec();
        let mut batches = Vec::new();
        let mut bytes = 0;
        let mut fits_pipe = true;
        let mut sink = |batch: Bytes| {
            fits_pipe = bytes < MAX_AHEAD_BYTES;
            bytes += batch.len();
            batches.push(batch);
            fits_pipe
        };
        let result = prepared.run(&mut sink, self.pipe.cancelled());
        if !fits_pipe {
            return Ok(TrialOutcome::TooLarge);
        }
        if trial.was_stopped() || result.as_ref().is_err_and(is_limit) {
            return Ok(TrialOutcome::Unfinished);
        }
        if let Some(audit) = audit {
            block_on(audit.finish())?;
            progress.audit = AuditState::Recorded;
        }
        progress.send_columns(&mut columns);
        let mut sent = SendOutcome::Sent;
        for batch in batches {
            sent = self.pipe.send(batch, self.started + self.timeout);
            debug_assert_ne!(sent, SendOutcome::TimedOut);
        }
        self.conclude(result, sent).map(|()| TrialOutcome::Finished)
    }

    fn time_left(&self) -> Result<Duration, Error> {
        self.timeout.checked_sub(self.started.elapsed()).ok_or_else(|| self.timed_out())
    }

    fn prepare(&self, limits: &QueryLimits) -> Result<PreparedStatement, Error> {
        let Query { queries, request, snapshot, .. } = &self.query;
        let snapshot = snapshot.clone();
        queries.statements.prepare(snapshot, &request.sql, &request.params, limits)
    }

    /// The end of the rows, given the statement's result and what became of its last batch.
    fn conclude(&self, result: Result<(), Error>, sent: SendOutcome) -> Result<(), Error> {
        let reads = &self.query.queries.reads;
        if let Err(error) = &result {
            reads.loader.damage().note_error(error);
        }
        let applied = &reads.applied;
        match sent {
            SendOutcome::TimedOut => Err(self.timed_out()),
            // Rows are missing. Either the reader has gone, and nobody gets the error, or the
            // engine closes, and the reader must not take the rows that it got for the whole
            // result.
            SendOutcome::Cancelled => Err(applied.end_error()),
            SendOutcome::Sent if applied.is_closed() => result.map_err(|_| applied.end_error()),
            SendOutcome::Sent => result,
        }
    }

    /// Records an audited statement that only had unfinished trials. Its caller has got no rows,
    /// but can tell that it was not short, which may depend on the data.
    fn record_unfinished(&self, code: ErrorCode) {
        let Query { queries, caller, request, .. } = &self.query;
        if queries.reads.applied.is_closed() {
            return;
        }
        if let Err(error) = block_on(record_failure(&queries.reads, caller, request, code)) {
            tracing::warn!(%error, "an unfinished query has no audit record");
        }
    }

    /// Hands rows on. While the reader takes none, the query is parked, and another one gets its
    /// place. OVERLOADED if too many are parked already.
    fn send(&self, batch: Bytes, deadline: Instant) -> Result<SendOutcome, Error> {
        let soon = deadline.min(Instant::now() + READER_PATIENCE);
        match self.pipe.send(batch.clone(), soon) {
            SendOutcome::TimedOut if soon < deadline => {}
            sent => return Ok(sent),
        }
        let pool = &self.query.queries.reads.statements;
        pool.park(&self.pipe)?;
        let sent = self.pipe.send(batch, deadline);
        pool.unpark(&self.pipe);
        Ok(sent)
    }

    /// If the database's limit stopped the query, a longer timeout in the call would not help.
    fn name_time_limit(&self, mut error: Error) -> Error {
        if error.code == ErrorCode::Timeout && self.timeout == self.query.queries.timeout() {
            error.detail = format!(
                "the query took longer than the database's limit of {} ms; narrow its range of id \
                 or timestamp, or raise query.timeout_ms in the server's configuration",
                self.timeout.as_millis()
            );
            return error.with_reason(ErrorReason::QueryTimeLimit);
        }
        error
    }

    fn timed_out(&self) -> Error {
        let detail = format!("the query took longer than {} ms", self.timeout.as_millis());
        Error::new(ErrorCode::Timeout, detail)
    }
}
