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
use crate::pool::{Pipe, PipeReader, SendOutcome};
use crate::queue::Deadline;
use crate::read::{AsOf, TenantSnapshot};
use crate::response::{OperationResult, PayloadStream, TaggedResponse};
use crate::sql::{PreparedStatement, Snapshot};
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
        let pipe = Arc::new(Pipe::new(self.caller.tenant_id(), started.checked_add(timeout)));
        // From here on, dropping the response or this future cancels the query.
        let reader = PipeReader(pipe.clone());
        let (sender, columns) = oneshot::channel();
        let reads = self.queries.reads.clone();
        let position = self.snapshot.position;
        let running = RunningQuery { query: self, started, timeout, pipe: pipe.clone() };
        reads.statements.submit(&pipe, Box::new(move || running.run(sender)))?;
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

/// A query on a thread of the pool.
struct RunningQuery {
    query: Query,
    started: Instant,
    timeout: Duration,
    pipe: Arc<Pipe>,
}

impl RunningQuery {
    fn run(self, sender: ColumnSender) {
        let mut sender = Some(sender);
        let result = guarded(|| self.send_columns_and_rows(&mut sender));
        let result = result.map_err(|error| self.name_time_limit(error));
        match (sender, result) {
            // It failed before the columns were known.
            (Some(sender), Err(error)) => drop(sender.send(Err(error))),
            (_, result) => self.pipe.finish(result),
        }
    }

    fn send_columns_and_rows(&self, sender: &mut Option<ColumnSender>) -> Result<(), Error> {
        let Some(left) = self.timeout.checked_sub(self.started.elapsed()) else {
            return Err(self.timed_out());
        };
        let query = &self.query;
        let QueryRequest { sql, params, .. } = &query.request;
        let snapshot = query.snapshot.clone();
        let limits = query.queries.limits(query.caller.tenant_id(), left);
        let prepared = query.queries.statements.prepare(snapshot, sql, params, &limits)?;
        let audit = query.admit(&prepared)?;
        let mut columns = Some(prepared.columns().to_vec());
        let mut send_columns = || {
            if let Some((sender, columns)) = sender.take().zip(columns.take()) {
                let _ = sender.send(Ok(columns));
            }
        };
        self.send_rows(prepared, audit, &mut send_columns)
    }

    /// An audited query responds only after its first record, so that it fails as a whole if the
    /// record cannot be written.
    fn send_rows(
        &self,
        prepared: PreparedStatement,
        mut audit: Option<QueryAudit<'_>>,
        send_columns: &mut dyn FnMut(),
    ) -> Result<(), Error> {
        let deadline = self.started + self.timeout;
        if audit.is_none() {
            send_columns();
        }
        let (mut recorded, mut sent) = (Ok(()), Ok(SendOutcome::Sent));
        let mut sink = |batch| {
            recorded = audit.as_mut().map_or(Ok(()), |audit| block_on(audit.record(false)));
            if recorded.is_err() {
                return false;
            }
            send_columns();
            sent = self.send(batch, deadline);
            sent == Ok(SendOutcome::Sent)
        };
        let result = prepared.run(&mut sink, self.pipe.cancelled());
        recorded?;
        audit.map_or(Ok(()), |audit| block_on(audit.finish()))?;
        send_columns();
        if let Err(error) = &result {
            self.query.queries.reads.loader.damage().note_error(error);
        }
        let applied = &self.query.queries.reads.applied;
        match sent {
            Err(error) => Err(error),
            Ok(SendOutcome::TimedOut) => Err(self.timed_out()),
            // Rows are missing. Either the reader has gone, and nobody gets the error, or the
            // engine closes, and the reader must not take the rows that it got for the whole
            // result.
            Ok(SendOutcome::Cancelled) => Err(applied.end_error()),
            _ if applied.is_closed() => result.map_err(|_| applied.end_error()),
            _ => result,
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
