//! Records reads of health data before the first byte is sent.
//!
//! One durable start record covers what a principal repeats within a window: reads of the same
//! offsets of a stream, or runs of one statement with the same parameters. Reads beyond the
//! recorded offsets are recorded first. When a window ends, its totals are written; a crash loses
//! only those.
//!
//! A record without a last offset has a last timestamp instead, `until_ns`. It covers nothing once
//! the log has passed that time, whatever clocks do.
//!
//! A read-only database writes the same records to the process's log.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::Field;
use kimberlite_wire::{Error, ErrorCode, EventBatch};
use tokio::sync::watch;

use super::records::{self, AccessTotals, AuditedStatement, StatementAccess, StreamAccess};
use super::refusals::{Attempt, Refusal, RefusalWindows};
use super::windows::{
    AuditWindow, AuditWindows, JoinedWindow, StartRecord, WindowKey, WindowSubject,
};
use crate::caller::Caller;
use crate::clock::CommitClock;
use crate::options::EngineOptions;
use crate::queue::{CommitJob, CommitQueue, Deadline, ReplyTo, WriteOperation, reply};
use crate::response::BoxFuture;
use crate::state::AppliedState;
use crate::sync::{Mutex, lock};

/// How many records one call queues before it waits for them.
const RECORDS_AT_ONCE: usize = 256;

/// Writes the audit records that are not part of a change.
#[derive(Debug)]
pub(crate) struct AuditRecorder {
    queue: Arc<CommitQueue>,
    applied: Arc<AppliedState>,
    clock: Arc<CommitClock>,
    window: Duration,
    is_read_only: bool,
    windows: Mutex<AuditWindows>,
    refusals: Mutex<RefusalWindows>,
}

/// Ends once a record is durable, or cannot be.
pub(crate) type PendingRecord = BoxFuture<'static, Result<(), Error>>;

/// The right to read under an open window.
#[derive(Debug)]
pub(crate) struct AuditTicket {
    audit: Arc<AuditRecorder>,
    key: WindowKey,
    window_id: u64,
    ends: Instant,
    until_ns: u64,
}

impl AuditTicket {
    /// Whether the window is still open, and the log has nothing newer than the record covers.
    /// Otherwise reading on needs another ticket.
    pub(crate) fn is_valid(&self) -> bool {
        Instant::now() < self.ends && self.audit.applied.last_timestamp_ns() <= self.until_ns
    }

    /// The last timestamp of the events that its record covers.
    pub(crate) fn until_ns(&self) -> u64 {
        self.until_ns
    }

    /// Adds events that were sent to the window's totals.
    pub(crate) fn add(&self, first_offset: u64, end_offset: u64) {
        if end_offset <= first_offset {
            return;
        }
        let mut windows = lock(&self.audit.windows);
        if let Some(window) = windows.with_id(&self.key, self.window_id) {
            window.add(first_offset, end_offset);
        }
    }
}

/// What a caller is about to read.
struct NewAccess<'a> {
    /// The stream's name; empty for a statement.
    stream: &'a str,
    /// The offsets that the start record allows to be read.
    offsets: Range<u64>,
    /// Whether the record covers events that are not appended yet.
    is_open_ended: bool,
    /// What the start record says about the first call.
    started: AccessTotals,
}

impl AuditRecorder {
    pub(crate) fn new(
        queue: &Arc<CommitQueue>,
        applied: &Arc<AppliedState>,
        clock: &Arc<CommitClock>,
        options: &EngineOptions,
    ) -> AuditRecorder {
        AuditRecorder {
            queue: queue.clone(),
            applied: applied.clone(),
            clock: clock.clone(),
            window: Duration::from_millis(options.audit_window_ms),
            is_read_only: options.read_only,
            windows: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    /// Lets a caller read a stream of health data once that is recorded. If it cannot be, returns
    /// the log's error.
    pub(crate) async fn access(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        access: &StreamAccess<'_>,
    ) -> Result<AuditTicket, Error> {
        let (id, operation) = (access.stream_id, access.operation);
        let (subjects, is_partial) = (access.recorded_subjects().to_vec(), access.is_partial());
        let key =
            WindowKey::new(caller, WindowSubject::Stream { id, operation, subjects, is_partial });
        // The record counts the events of a call only if its end is known.
        let end_offset = access.end_offset.unwrap_or(access.from_offset);
        let started = AccessTotals {
            calls: 1,
            events: end_offset.saturating_sub(access.from_offset),
            first_offset: access.from_offset,
            end_offset,
        };
        // Without an end, the record allows everything from there on to be read.
        let offsets = access.from_offset..access.end_offset.unwrap_or(u64::MAX);
        let is_open_ended = access.end_offset.is_none();
        let new = NewAccess { stream: access.stream, offsets, is_open_ended, started };
        let record = |until_ns| records::access_started(caller.origin(), access, until_ns);
        self.request(key, new, record).await
    }

    /// Lets a caller run a statement that reads these streams once that is recorded.
    pub(crate) async fn statement(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        access: &StatementAccess<'_>,
    ) -> Result<AuditTicket, Error> {
        let mut encoded_params = Vec::new();
        access.params.iter().for_each(|value| value.put(&mut encoded_params));
        let statement = AuditedStatement {
            sql_sha256: content_hash(access.sql.as_bytes()),
            params_sha256: content_hash(&encoded_params),
            // A record of a query of the past covers no other position, least of all the present.
            past: access.past_ns.map(|_| access.position),
        };
        let key = WindowKey::new(caller, WindowSubject::Statement(statement));
        let started = AccessTotals { calls: 1, events: 0, first_offset: 0, end_offset: 0 };
        let is_open_ended = statement.past.is_none();
        let new = NewAccess { stream: "", offsets: 0..0, is_open_ended, started };
        let record =
            |until_ns| records::query_started(caller.origin(), access, &statement, until_ns);
        self.request(key, new, record).await
    }

    /// Lets a caller read the log from an entry and its timestamp on once that is recorded for
    /// each tenant whose events it gets. Each of these follows the tenant whose trail takes the
    /// record.
    pub(crate) async fn log_access(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        tenants: &[(u64, u64)],
        from: (u64, u64),
    ) -> Result<(), Error> {
        let record = async |&(trail, tenant_id): &(u64, u64)| {
            let mut key = WindowKey::new(caller, WindowSubject::Log { tenant_id });
            key.tenant_id = trail;
            let started = AccessTotals { calls: 1, events: 0, first_offset: 0, end_offset: 0 };
            let new =
                NewAccess { stream: "", offsets: from.0..u64::MAX, is_open_ended: true, started };
            let record = |until_ns| records::log_read(caller.origin(), tenant_id, from, until_ns);
            self.request(key, new, record).await
        };
        all_recorded(tenants.iter().map(record).collect()).await.map(drop)
    }

    /// [`AuditRecorder::access`] for many streams, whose records share commits.
    pub(crate) async fn accesses(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        accesses: &[StreamAccess<'_>],
    ) -> Result<Vec<AuditTicket>, Error> {
        all_recorded(accesses.iter().map(|access| self.access(caller, access)).collect()).await
    }

    /// Records a refusal, or only counts it if its principal has had many, and waits for that for
    /// at most `patience`.
    pub(crate) async fn refusal(
        &self,
        caller: &Caller,
        attempt: Attempt,
        error: &Error,
        patience: Duration,
    ) {
        let refusal = Refusal {
            principal: caller.principal().to_string(),
            actor: caller.actor().cloned(),
            attempt,
            detail: error.detail.clone(),
        };
        // Nobody else can make records in the trail of another tenant.
        let is_about_other =
            caller.is_admin_of_all() && ![0, caller.tenant_id()].contains(&attempt.tenant_id);
        let trails =
            is_about_other.then_some(attempt.tenant_id).into_iter().chain([caller.tenant_id()]);
        let queue = |tenant_id| {
            let record = lock(&self.refusals).admit(tenant_id, refusal.clone())?;
            Some(self.write(tenant_id, record, true))
        };
        let mut deadline = Deadline::after(Some(patience), &self.queue);
        for record in trails.filter_map(queue).collect::<Vec<_>>() {
            // Nothing was read or written, so a missing record is no reason for another error.
            let _ = deadline.bound("the audit record of a refusal", record).await;
        }
    }

    /// Queues a record that belongs to no window. It is written even if nobody waits for that.
    pub(crate) fn write(
        &self,
        tenant_id: u64,
        record: Result<EventBatch, Error>,
        spares_reserve: bool,
    ) -> PendingRecord {
        let (sender, receiver) = reply::channel();
        let queued = record.and_then(|events| {
            let Some(job) = self.job(tenant_id, events, spares_reserve) else { return Ok(false) };
            self.queue
                .push(CommitJob { reply: ReplyTo::Caller(sender), ..job }, false)
                .map(|_| true)
        });
        Box::pin(async move {
            if !queued? {
                return Ok(());
            }
            receiver.await.unwrap_or_else(|| Err(crate::errors::closed())).map(drop)
        })
    }

    /// The job that writes a record; `None` if a read-only database has logged it instead.
    fn job(&self, tenant_id: u64, events: EventBatch, spares_reserve: bool) -> Option<CommitJob> {
        if self.is_read_only {
            log_record(tenant_id, &events);
            return None;
        }
        Some(CommitJob::internal(WriteOperation::Audit { tenant_id, events, spares_reserve }))
    }

    /// `record` makes a start record from its `until_ns`.
    async fn request(
        self: &Arc<AuditRecorder>,
        key: WindowKey,
        new: NewAccess<'_>,
        record: impl FnOnce(u64) -> Result<EventBatch, Error>,
    ) -> Result<AuditTicket, Error> {
        let log_ns = self.applied.last_timestamp_ns();
        // Taken apart from the match, which would hold the lock to its end.
        let joined = lock(&self.windows).join(&key, &new.offsets, log_ns);
        let JoinedWindow { id, ends, records } = match joined {
            Some(joined) => joined,
            None => {
                let until_ns = self.until_ns(&new, log_ns);
                self.start_record(&key, new, record(until_ns)?, (log_ns, until_ns))
                    .map_err(not_recorded)?
            }
        };
        let until_ns = records.iter().map(|record| record.until_ns).min().unwrap_or(0);
        for StartRecord { id: record_id, mut written, .. } in records {
            let result = match written.wait_for(Option::is_some).await {
                Ok(result) => result.clone(),
                Err(_) => Some(Err(self.not_queued())),
            };
            if let Some(Err(error)) = result {
                self.forget_record(&key, id, record_id);
                return Err(not_recorded(error));
            }
        }
        Ok(AuditTicket { audit: self.clone(), key, window_id: id, ends, until_ns })
    }

    /// The last timestamp that a new record covers, if the log ends at `log_ns`.
    fn until_ns(&self, new: &NewAccess<'_>, log_ns: u64) -> u64 {
        let window_ns = u64::try_from(self.window.as_nanos()).unwrap_or(u64::MAX);
        if new.is_open_ended {
            self.clock.now_ns(log_ns).saturating_add(window_ns)
        } else {
            u64::MAX
        }
    }

    /// Queues a start record in the open window, or else in a new one, unless another thread was
    /// faster.
    fn start_record(
        &self,
        key: &WindowKey,
        new: NewAccess<'_>,
        events: EventBatch,
        (log_ns, until_ns): (u64, u64),
    ) -> Result<JoinedWindow, Error> {
        let (sender, written) = watch::channel(None);
        let mut windows = lock(&self.windows);
        if let Some(joined) = windows.join(key, &new.offsets, log_ns) {
            return Ok(joined);
        }
        let record = StartRecord { id: windows.next_id(), offsets: new.offsets, until_ns, written };
        let mut replaced = None;
        let (id, ends) = if let Some(window) = windows.current(key) {
            window.totals.calls += 1;
            window.remember(record.clone());
            (window.id, window.ends)
        } else {
            let window = AuditWindow {
                id: record.id,
                ends: Instant::now() + self.window,
                records: VecDeque::from([record.clone()]),
                stream: new.stream.to_string(),
                recorded_events: new.started.events,
                totals: AccessTotals { events: 0, ..new.started },
            };
            let opened = (window.id, window.ends);
            replaced = windows.insert(key, window);
            opened
        };
        drop(windows);
        let end_record = replaced.and_then(|window| self.end_record(key, &window));
        let Some(job) = self.job(key.tenant_id, events, false) else {
            sender.send_replace(Some(Ok(())));
            return Ok(JoinedWindow { id, ends, records: vec![record] });
        };
        let job = CommitJob { reply: ReplyTo::AuditedReaders(sender), ..job };
        for job in end_record.into_iter().chain([job]) {
            self.queue.push(job, false).inspect_err(|_| self.forget_record(key, id, record.id))?;
        }
        Ok(JoinedWindow { id, ends, records: vec![record] })
    }

    /// The error of callers that waited for a record which was never queued.
    fn not_queued(&self) -> Error {
        let overloaded = || Error::new(ErrorCode::Overloaded, "too much waits to be committed");
        self.queue.end_error().unwrap_or_else(overloaded)
    }

    /// Forgets a record that was not written, and the window if it has no other.
    fn forget_record(&self, key: &WindowKey, window_id: u64, record_id: u64) {
        let mut windows = lock(&self.windows);
        let Some(window) = windows.with_id(key, window_id) else { return };
        window.records.retain(|record| record.id != record_id);
        if window.records.is_empty() {
            windows.open.remove(key);
        }
    }

    /// When the next window ends.
    pub(crate) fn next_end(&self) -> Option<Instant> {
        let of_reads = lock(&self.windows).next_end();
        of_reads.into_iter().chain(lock(&self.refusals).next_end()).min()
    }

    /// Ends the windows whose time has come, or all of them; returns the jobs that write their
    /// totals.
    pub(crate) fn end_windows(&self, all: bool) -> Vec<CommitJob> {
        let now = Instant::now();
        let counts = lock(&self.refusals).take_ended(now, all);
        let counts = counts.into_iter().filter_map(|(id, record)| self.job(id, record, true));
        let mut windows = lock(&self.windows);
        let ended = std::iter::from_fn(|| windows.take_ended(now, all));
        ended.filter_map(|(key, window)| self.end_record(&key, &window)).chain(counts).collect()
    }

    /// The record of a window's totals, if they say more than its start record.
    fn end_record(&self, key: &WindowKey, window: &AuditWindow) -> Option<CommitJob> {
        let totals = &window.totals;
        let is_known = totals.calls == 1 && totals.events <= window.recorded_events;
        if is_known || !window.is_recorded() {
            return None;
        }
        let window_ms = self.window.as_millis() as u64;
        let record = match &key.subject {
            WindowSubject::Stream { id, operation, .. } => {
                let stream = (*id, &window.stream[..]);
                records::access_ended(key.origin(), operation, stream, totals, window_ms)
            }
            WindowSubject::Statement(statement) => {
                records::query_ended(key.origin(), statement, totals.calls, window_ms)
            }
            // Its start record covers the log to its end, and backups have many calls.
            WindowSubject::Log { .. } => return None,
        };
        // Without the totals, the start record still says what may have been read.
        self.job(key.tenant_id, record.ok()?, false)
    }
}

/// The tickets of many requests, in their order.
async fn all_recorded(
    requests: Vec<impl Future<Output = Result<AuditTicket, Error>>>,
) -> Result<Vec<AuditTicket>, Error> {
    let (mut tickets, mut requests) = (Vec::new(), requests.into_iter());
    while requests.len() > 0 {
        // The first poll queues a record, so that all of them share a commit.
        let mut begun = Vec::new();
        for request in requests.by_ref().take(RECORDS_AT_ONCE) {
            let mut request = Box::pin(request);
            begun.push((poll_fn(|cx| Poll::Ready(request.as_mut().poll(cx))).await, request));
        }
        for (polled, request) in begun {
            tickets.push(match polled {
                Poll::Ready(ticket) => ticket?,
                Poll::Pending => request.await?,
            });
        }
    }
    Ok(tickets)
}

/// Logs a record without its statement and subjects, which may hold health data.
fn log_record(tenant: u64, events: &EventBatch) {
    for event in events.iter() {
        let mut record: serde_json::Map<_, _> = serde_json::from_slice(event).unwrap_or_default();
        record.remove("sql");
        record.remove("subjects");
        let record = serde_json::Value::Object(record);
        tracing::warn!(tenant, %record, "an audit record that a read-only database cannot store");
    }
}

fn not_recorded(error: Error) -> Error {
    match error.code {
        ErrorCode::Closed | ErrorCode::TenantNotFound => error,
        _ => {
            let detail = format!(
                "the audit record of this access could not be written, so no PHI was read: {}",
                error.detail
            );
            Error { detail, ..error }
        }
    }
}
