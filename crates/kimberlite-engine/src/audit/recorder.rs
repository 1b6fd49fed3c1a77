//! Records reads of health data before the first byte is sent.
//!
//! One durable start record covers what a principal repeats within a window: reads of the same
//! offsets of a stream, or runs of one statement with the same parameters. Reads beyond the
//! recorded offsets are recorded first. When a window ends, its totals are written; a crash loses
//! only those.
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
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, Value};
use tokio::sync::watch;

use super::records::{self, AccessTotals, AuditedStatement, StreamAccess};
use super::windows::{
    AuditWindow, AuditWindows, JoinedWindow, StartRecord, WindowKey, WindowSubject,
};
use crate::caller::Caller;
use crate::options::EngineOptions;
use crate::queue::{CommitJob, CommitQueue, ReplyTo, WriteOperation};
use crate::sync::{Mutex, lock};

/// How many records one read of the log queues before it waits for them.
const RECORDS_AT_ONCE: usize = 256;

/// Writes the audit records of reads and queries.
#[derive(Debug)]
pub(crate) struct AuditRecorder {
    queue: Arc<CommitQueue>,
    window: Duration,
    is_read_only: bool,
    windows: Mutex<AuditWindows>,
}

/// The right to read under an open window.
#[derive(Debug)]
pub(crate) struct AuditTicket {
    audit: Arc<AuditRecorder>,
    key: WindowKey,
    window_id: u64,
    ends: Instant,
}

impl AuditTicket {
    /// Whether the window is still open. After its end, reading on needs another ticket.
    pub(crate) fn is_valid(&self) -> bool {
        Instant::now() < self.ends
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
    /// What the start record says about the first call.
    started: AccessTotals,
}

impl AuditRecorder {
    pub(crate) fn new(queue: &Arc<CommitQueue>, options: &EngineOptions) -> AuditRecorder {
        AuditRecorder {
            queue: queue.clone(),
            window: Duration::from_millis(options.audit_window_ms),
            is_read_only: options.read_only,
            windows: Mutex::default(),
        }
    }

    /// Lets a caller read a stream of health data once that is recorded. If it cannot be, returns
    /// the log's error.
    pub(crate) async fn access(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        access: &StreamAccess<'_>,
    ) -> Result<AuditTicket, Error> {
        let key = WindowKey {
            tenant_id: caller.tenant_id(),
            principal: caller.principal().to_string(),
            subject: WindowSubject::Stream { id: access.stream_id, operation: access.operation },
        };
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
        let new = NewAccess { stream: access.stream, offsets, started };
        self.request(key, new, || records::access_started(caller.principal(), access)).await
    }

    /// Lets a caller run a statement that reads these streams once that is recorded.
    pub(crate) async fn statement(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        (sql, params): (&str, &[Value]),
        streams: &[(&str, DataClass)],
        position: u64,
        is_past: bool,
    ) -> Result<AuditTicket, Error> {
        let mut encoded_params = Vec::new();
        params.iter().for_each(|value| value.put(&mut encoded_params));
        let statement = AuditedStatement {
            sql_sha256: content_hash(sql.as_bytes()),
            params_sha256: content_hash(&encoded_params),
            // A record of a query of the past covers no other position, least of all the present.
            past: is_past.then_some(position),
        };
        let key = WindowKey {
            tenant_id: caller.tenant_id(),
            principal: caller.principal().to_string(),
            subject: WindowSubject::Statement(statement),
        };
        let started = AccessTotals { calls: 1, events: 0, first_offset: 0, end_offset: 0 };
        let new = NewAccess { stream: "", offsets: 0..0, started };
        let record =
            || records::query_started(caller.principal(), sql, &statement, streams, position);
        self.request(key, new, record).await
    }

    /// Lets a caller read the log from an entry on once that is recorded for each tenant whose
    /// events it gets. Each of these follows the tenant whose trail takes the record.
    pub(crate) async fn log_access(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        tenants: &[(u64, u64)],
        from_index: u64,
    ) -> Result<(), Error> {
        let record = async |&(trail, tenant_id): &(u64, u64)| {
            let (principal, subject) = (caller.principal(), WindowSubject::Log { tenant_id });
            let key = WindowKey { tenant_id: trail, principal: principal.to_string(), subject };
            let started = AccessTotals { calls: 1, events: 0, first_offset: 0, end_offset: 0 };
            let new = NewAccess { stream: "", offsets: from_index..u64::MAX, started };
            self.request(key, new, || records::log_read(principal, tenant_id, from_index)).await
        };
        for some in tenants.chunks(RECORDS_AT_ONCE) {
            // The first poll queues a record, so that all of them share a commit.
            let mut waiting = Vec::new();
            for tenant in some {
                let mut recorded = Box::pin(record(tenant));
                match poll_fn(|cx| Poll::Ready(recorded.as_mut().poll(cx))).await {
                    Poll::Ready(ticket) => drop(ticket?),
                    Poll::Pending => waiting.push(recorded),
                }
            }
            for recorded in waiting {
                recorded.await?;
            }
        }
        Ok(())
    }

    async fn request(
        self: &Arc<AuditRecorder>,
        key: WindowKey,
        new: NewAccess<'_>,
        record: impl FnOnce() -> Result<EventBatch, Error>,
    ) -> Result<AuditTicket, Error> {
        // Taken apart from the match, which would hold the lock to its end.
        let joined = lock(&self.windows).join(&key, &new.offsets);
        let JoinedWindow { id, ends, records } = match joined {
            Some(joined) => joined,
            None => self.start_record(&key, new, record()?).map_err(not_recorded)?,
        };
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
        Ok(AuditTicket { audit: self.clone(), key, window_id: id, ends })
    }

    /// Queues a start record in the open window, or else in a new one, unless another thread was
    /// faster.
    fn start_record(
        &self,
        key: &WindowKey,
        new: NewAccess<'_>,
        events: EventBatch,
    ) -> Result<JoinedWindow, Error> {
        let (sender, written) = watch::channel(None);
        let mut windows = lock(&self.windows);
        if let Some(joined) = windows.join(key, &new.offsets) {
            return Ok(joined);
        }
        let record = StartRecord { id: windows.next_id(), offsets: new.offsets, written };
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
        if self.is_read_only {
            log_record(key.tenant_id, &events);
            sender.send_replace(Some(Ok(())));
            return Ok(JoinedWindow { id, ends, records: vec![record] });
        }
        let operation = WriteOperation::Audit { tenant_id: key.tenant_id, events };
        let job = CommitJob { operation, reply: ReplyTo::AuditedReaders(sender), deadline: None };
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
        lock(&self.windows).next_end()
    }

    /// Ends the windows whose time has come, or all of them; returns the jobs that write their
    /// totals.
    pub(crate) fn end_windows(&self, all: bool) -> Vec<CommitJob> {
        let now = Instant::now();
        let mut windows = lock(&self.windows);
        let ended = std::iter::from_fn(|| windows.take_ended(now, all));
        ended.filter_map(|(key, window)| self.end_record(&key, &window)).collect()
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
            WindowSubject::Stream { id, operation } => {
                let stream = (*id, &window.stream[..]);
                records::access_ended(&key.principal, operation, stream, totals, window_ms)
            }
            WindowSubject::Statement(statement) => {
                records::query_ended(&key.principal, statement, totals.calls, window_ms)
            }
            // Its start record covers the log to its end, and backups have many calls.
            WindowSubject::Log { .. } => return None,
        };
        // Without the totals, the start record still says what may have been read.
        let (tenant_id, events) = (key.tenant_id, record.ok()?);
        if self.is_read_only {
            log_record(tenant_id, &events);
            return None;
        }
        Some(CommitJob::internal(WriteOperation::Audit { tenant_id, events }))
    }
}

/// Logs a record without the text of its statement, which may hold health data.
fn log_record(tenant: u64, events: &EventBatch) {
    for event in events.iter() {
        let mut record: serde_json::Map<_, _> = serde_json::from_slice(event).unwrap_or_default();
        record.remove("sql");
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
