//! Records reads of health data before the first byte is sent.
//!
//! One durable start record covers what a principal repeats within a window: reads of the same
//! offsets of a stream, or runs of one statement with the same parameters. Reads beyond the
//! recorded offsets are recorded first. When a window ends, its totals are written; a crash loses
//! only those.
//!
//! A record without a last offset has a last timestamp instead, `until_ns`. It covers nothing once
//! the log has passed that time, whatever clocks do. Every delivery under it is noted in its window
//! before it is sent, so the closing record lists them all.
//!
//! A read-only database writes the same records to the process's log.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode, ErrorReason, EventBatch};
use tokio::sync::watch;

use super::deliveries::{Deliveries, Delivery};
use super::denial::Denial;
use super::records::{self, AccessTotals, StartTerms, StreamAccess, TypeSearch};
use super::refusals::{Attempt, Refusal, RefusalWindows};
use super::statement_records::{self, AuditedStatement, StatementAccess};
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

/// Ended windows wait up to this fraction of their length, so that they share a wakeup and a commit.
const SWEEPS_PER_WINDOW: u32 = 64;

/// Commits on the calling thread while nothing else waits, and queues the job otherwise.
pub(crate) trait InlineCommitter: Send + Sync {
    fn commit_or_queue(&self, job: CommitJob) -> Result<(), Error>;
}

/// Writes the audit records that are not part of a change.
#[derive(Debug)]
pub(crate) struct AuditRecorder {
    queue: Arc<CommitQueue>,
    /// Not set on a member of a cluster.
    pub(crate) committer: OnceLock<Weak<dyn InlineCommitter>>,
    applied: Arc<AppliedState>,
    clock: Arc<CommitClock>,
    window: Duration,
    is_read_only: bool,
    windows: Mutex<AuditWindows>,
    refusals: Mutex<RefusalWindows>,
    /// The last recorded value of each option, once they are loaded.
    pub(crate) options: Mutex<Option<BTreeMap<String, serde_json::Value>>>,
}

/// Ends once a record is durable, or cannot be.
pub(crate) type PendingRecord = BoxFuture<'static, Result<(), Error>>;

/// The right to read under an open window.
#[derive(Debug)]
pub(crate) struct AuditTicket {
    audit: Arc<AuditRecorder>,
    key: WindowKey,
    window_id: u64,
    window_name: Arc<str>,
    record_id: u64,
    pub(crate) until_ns: u64,
    /// The delivery for which it was requested.
    first: Delivery,
}

impl AuditTicket {
    /// Continues an open-ended access with events that are loaded already. False if they need
    /// another ticket, because the window has ended or the log has passed the record's last time.
    #[must_use]
    pub(crate) fn extend(&self, offsets: &Range<u64>) -> bool {
        if self.audit.applied.last_timestamp_ns() > self.until_ns {
            return false;
        }
        let mut windows = lock(&self.audit.windows);
        let Some(window) = windows.current(&self.key) else { return false };
        let is_noted = window.deliver(self.record_id, &self.first.up_to(offsets.end));
        if is_noted {
            window.add(offsets.start, offsets.end);
        }
        is_noted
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

    /// Counts a statement's rows. If they are in no start record and the window has ended, they get
    /// a closing record of their own.
    pub(crate) fn add_rows(&self, rows: u64, is_recorded: bool) {
        if let Some(window) = lock(&self.audit.windows).with_id(&self.key, self.window_id) {
            return window.add(0, rows);
        }
        if let (WindowSubject::Statement(statement), false) = (&self.key.subject, is_recorded) {
            let (by, totals) =
                (self.key.requester(), AccessTotals { events: rows, ..AccessTotals::default() });
            let (name, window_ms) = (&self.window_name, self.audit.window_ms());
            let record = statement_records::query_ended(by, statement, name, &totals, window_ms);
            drop(self.audit.write(self.key.tenant_id, record, false));
        }
    }
}

/// What a caller is about to read.
struct NewAccess<'a> {
    /// The stream's name; empty for a statement.
    stream: &'a str,
    /// What is sent first. A statement requests no offsets, and sends the rows that it records.
    delivery: Delivery,
    extent: Extent,
    may_block: bool,
}

/// How far a start record reaches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// To the end of its delivery.
    Delivery,
    /// To the end of the window, including events that are not appended yet.
    Window,
    /// The same, without a list of its deliveries.
    Search,
    /// To the newest event that a statement can see.
    Snapshot { newest_ns: u64 },
}

impl NewAccess<'_> {
    /// The offsets that the start record allows to be read.
    fn offsets(&self) -> Range<u64> {
        let Range { start, end } = self.delivery.requested;
        start..if self.extent == Extent::Window { u64::MAX } else { end }
    }

    /// A window that begins with this access.
    fn open_window(&self, record: StartRecord, name: Arc<str>, ends: Instant) -> AuditWindow {
        let Range { start, end } = self.delivery.sent;
        AuditWindow {
            id: record.id,
            name,
            ends,
            records: VecDeque::from([record]),
            stream: self.stream.to_string(),
            recorded_events: end.saturating_sub(start),
            totals: AccessTotals { calls: 1, events: 0, first_offset: start, end_offset: end },
        }
    }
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
            committer: OnceLock::new(),
            applied: applied.clone(),
            clock: clock.clone(),
            window: Duration::from_millis(options.audit_window_ms),
            is_read_only: options.read_only,
            windows: Mutex::default(),
            refusals: Mutex::default(),
            options: Mutex::default(),
        }
    }

    pub(crate) fn window_ms(&self) -> u64 {
        u64::try_from(self.window.as_millis()).unwrap_or(u64::MAX)
    }

    /// Lets a caller read a stream of health data once that is recorded. If it cannot be, returns
    /// the log's error.
    pub(crate) async fn access(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        access: &StreamAccess<'_>,
    ) -> Result<AuditTicket, Error> {
        let (id, operation, filter) = (access.stream_id, access.operation, access.filter.cloned());
        let key = WindowKey::new(caller, WindowSubject::Stream { id, operation, filter });
        let extent = if access.is_open_ended { Extent::Window } else { Extent::Delivery };
        let StreamAccess { stream, may_block, .. } = *access;
        let new = NewAccess { stream, delivery: access.delivery.clone(), extent, may_block };
        self.request(key, new, |terms| records::access_started(caller.requester(), access, terms))
            .await
    }

    /// Lets a caller receive the matches of a search by type. Its window counts them from offset 0.
    pub(crate) async fn search(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        search: &TypeSearch<'_>,
    ) -> Result<AuditTicket, Error> {
        let TypeSearch { operation, filter, rows, may_block, .. } = *search;
        let ((id, stream), filter) = (search.stream.unwrap_or_default(), Some(filter.clone()));
        let key = WindowKey::new(caller, WindowSubject::Stream { id, operation, filter });
        let delivery = Delivery { requested: 0..u64::MAX, sent: 0..rows };
        let new = NewAccess { stream, delivery, extent: Extent::Search, may_block };
        let ticket = self.request(key, new, |terms| records::search_started(caller, search, terms));
        ticket.await.inspect(|ticket| ticket.add(0, rows))
    }

    /// Records a search that may continue for `span`, outside any window. Returns the last
    /// timestamp that the record covers, once it is durable.
    pub(crate) fn standing_search(
        &self,
        caller: &Caller,
        search: &TypeSearch<'_>,
        span: Duration,
    ) -> BoxFuture<'static, Result<u64, Error>> {
        let window_ms = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let now_ns = self.clock.now_ns(self.applied.last_timestamp_ns());
        let until_ns = now_ns.saturating_add(window_ms.saturating_mul(1_000_000));
        let terms = StartTerms { until_ns, access_id: None, window_name: "", window_ms };
        let record = records::search_started(caller, search, &terms);
        let written = self.write(caller.tenant_id(), record, false);
        Box::pin(async move { written.await.map(|()| until_ns).map_err(not_recorded) })
    }

    /// Lets a caller receive a statement's results once its scans are recorded.
    pub(crate) async fn statement(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        access: &StatementAccess<'_>,
    ) -> Result<AuditTicket, Error> {
        let statement = AuditedStatement::of(access);
        let key = WindowKey::new(caller, WindowSubject::Statement(statement));
        let extent = Extent::Snapshot { newest_ns: access.newest_ns };
        let delivery = Delivery { requested: 0..0, sent: 0..access.rows.unwrap_or(0) };
        let new = NewAccess { stream: "", delivery, extent, may_block: false };
        let record = |terms: &StartTerms<'_>| {
            statement_records::query_started(caller.requester(), access, &statement, terms)
        };
        self.request(key, new, record).await
    }

    /// Lets a caller read entries of the log, none older than `from_ns`, once that is recorded for
    /// each tenant whose events it gets. Each of these follows the tenant whose trail takes the
    /// record.
    pub(crate) async fn log_access(
        self: &Arc<AuditRecorder>,
        caller: &Caller,
        tenants: &[(u64, u64)],
        positions: Range<u64>,
        from_ns: u64,
    ) -> Result<(), Error> {
        let delivery = Delivery::exactly(positions);
        let record = async |&(trail, tenant_id): &(u64, u64)| {
            let mut key = WindowKey::new(caller, WindowSubject::Log { tenant_id });
            key.tenant_id = trail;
            let new = NewAccess {
                stream: "",
                delivery: delivery.clone(),
                extent: Extent::Window,
                may_block: false,
            };
            let record = |terms: &StartTerms<'_>| {
                records::log_read(caller.requester(), tenant_id, (&delivery, from_ns), terms)
            };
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
    pub(super) async fn refusal(
        &self,
        caller: &Caller,
        attempt: Attempt,
        denial: Denial,
        error: &Error,
        patience: Duration,
    ) {
        let named_tenant = attempt.tenant_id;
        // An unknown table's name may be a value, as in `name IN 'Ada'`. The record of the failed
        // statement names the tables that exist.
        let detail = match error.reason() {
            ErrorReason::UnknownTable => "a table does not exist, or is hidden".to_string(),
            _ => error.detail.clone(),
        };
        let refusal = Refusal {
            principal: caller.principal().to_string(),
            actor: caller.actor().cloned(),
            source: caller.source().cloned(),
            attempt,
            denial,
            detail,
        };
        // Nobody else can make records in the trail of another tenant.
        let is_about_other =
            caller.is_admin_of_all() && ![0, caller.tenant_id()].contains(&named_tenant);
        let trails = is_about_other.then_some(named_tenant).into_iter().chain([caller.tenant_id()]);
        let queue = |tenant_id| {
            // A caller can name any number of tenants that do not exist.
            self.applied.catalogue().audit(tenant_id).ok()?;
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

    /// Stores a key for a tenant's findings, and ends once this process can read it.
    pub(crate) async fn store_key(&self, tenant_id: u64, event: EventBatch) -> Result<(), Error> {
        if self.is_read_only {
            return Ok(());
        }
        let (sender, receiver) = reply::channel();
        let job = CommitJob::internal(WriteOperation::FindingsKey { tenant_id, event });
        self.queue.push(CommitJob { reply: ReplyTo::Caller(sender), ..job }, false)?;
        receiver.await.unwrap_or_else(|| Err(crate::errors::closed())).map(drop)
    }

    /// The job that writes a record; `None` if a read-only database has logged it instead.
    fn job(&self, tenant_id: u64, events: EventBatch, spares_reserve: bool) -> Option<CommitJob> {
        if self.is_read_only {
            log_record(tenant_id, &events);
            return None;
        }
        Some(CommitJob::internal(WriteOperation::Audit { tenant_id, events, spares_reserve }))
    }

    /// `record` makes a start record if the open window has none that covers the access.
    async fn request(
        self: &Arc<AuditRecorder>,
        key: WindowKey,
        new: NewAccess<'_>,
        record: impl FnOnce(&StartTerms<'_>) -> Result<EventBatch, Error>,
    ) -> Result<AuditTicket, Error> {
        let JoinedWindow { id, name: window_name, records } =
            self.join_or_start(&key, &new, record).map_err(not_recorded)?;
        let record_id = records.first().map_or(0, |record| record.id);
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
        let (audit, first) = (self.clone(), new.delivery);
        Ok(AuditTicket { audit, key, window_id: id, window_name, record_id, until_ns, first })
    }

    /// The last timestamp that a new record covers, if the log ends at `log_ns`.
    fn until_ns(&self, extent: Extent, is_repeat: bool, log_ns: u64) -> u64 {
        let window_ns = u64::try_from(self.window.as_nanos()).unwrap_or(u64::MAX);
        match extent {
            Extent::Delivery => u64::MAX,
            // Most statements run once. One that polls a growing stream needs two records a window.
            Extent::Snapshot { newest_ns } if !is_repeat => newest_ns,
            Extent::Snapshot { .. } | Extent::Window | Extent::Search => {
                self.clock.now_ns(log_ns).saturating_add(window_ns)
            }
        }
    }

    /// Joins the open window if its records cover the access. Otherwise queues a start record in
    /// that window or a new one.
    fn join_or_start(
        &self,
        key: &WindowKey,
        new: &NewAccess<'_>,
        record: impl FnOnce(&StartTerms<'_>) -> Result<EventBatch, Error>,
    ) -> Result<JoinedWindow, Error> {
        let (log_ns, position) = (self.applied.last_timestamp_ns(), self.applied.position());
        let newest_ns = match new.extent {
            Extent::Snapshot { newest_ns } => newest_ns,
            Extent::Delivery | Extent::Window | Extent::Search => log_ns,
        };
        let mut windows = lock(&self.windows);
        if let Some(joined) = windows.join(key, &new.offsets(), &new.delivery, newest_ns) {
            return Ok(joined);
        }
        // The commit thread must wake for the first window, to learn when it ends.
        let may_block = new.may_block && windows.next_end().is_some();
        let open_name = windows.current(key).map(|window| window.name.clone());
        let until_ns = self.until_ns(new.extent, open_name.is_some(), log_ns);
        let id = windows.next_id();
        // The position and the time distinguish it from the ids of other processes.
        let new_name = || format!("{position:x}-{until_ns:x}-{id:x}");
        let access_id = (new.extent == Extent::Window && !self.window.is_zero()).then(new_name);
        let name = open_name.unwrap_or_else(|| new_name().into());
        let (window_name, window_ms) = (&*name, self.window_ms());
        let terms =
            StartTerms { until_ns, access_id: access_id.as_deref(), window_name, window_ms };
        let events = record(&terms)?;
        let delivered = access_id.map(|access_id| (access_id, Deliveries::of(&new.delivery)));
        let (sender, written) = watch::channel(None);
        let record = StartRecord { id, offsets: new.offsets(), until_ns, delivered, written };
        let (id, replaced) = if let Some(window) = windows.current(key) {
            window.totals.calls += 1;
            window.remember(record.clone());
            (window.id, None)
        } else {
            let window =
                new.open_window(record.clone(), name.clone(), Instant::now() + self.window);
            (id, windows.insert(key, window))
        };
        drop(windows);
        let end_record = replaced.and_then(|window| self.end_record(key, &window));
        let Some(job) = self.job(key.tenant_id, events, false) else {
            sender.send_replace(Some(Ok(())));
            return Ok(JoinedWindow { id, name, records: vec![record] });
        };
        let job = CommitJob { reply: ReplyTo::AuditedReaders(sender), ..job };
        let queue = |job| self.queue.push(job, false).map(drop);
        let committer = self.committer.get().filter(|_| may_block).and_then(Weak::upgrade);
        let submitted = end_record.map_or(Ok(()), queue).and_then(|()| match committer {
            Some(committer) => committer.commit_or_queue(job),
            None => queue(job),
        });
        submitted.inspect_err(|_| self.forget_record(key, id, record.id))?;
        Ok(JoinedWindow { id, name, records: vec![record] })
    }

    /// The error of callers that waited for a record which was never queued.
    fn not_queued(&self) -> Error {
        let overloaded = || Error::new(ErrorCode::Overloaded, "the commit queue is full");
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

    /// When [`AuditRecorder::end_windows`] is due next.
    pub(crate) fn next_end(&self) -> Option<Instant> {
        let of_reads =
            lock(&self.windows).next_end().map(|at| at + self.window / SWEEPS_PER_WINDOW);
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
        let (totals, deliveries) = (&window.totals, window.deliveries());
        let is_known = totals.calls == 1 && totals.events <= window.recorded_events;
        if (is_known && deliveries.is_none()) || !window.is_recorded() {
            return None;
        }
        let window_ms = self.window_ms();
        let record = match &key.subject {
            // Even the number of calls could tell a match, because clients then read the next page.
            WindowSubject::Stream { filter: Some(filter), .. } if filter.hides_matches() => {
                return None;
            }
            WindowSubject::Stream { id, operation, filter } => {
                let stream = (*id, &window.stream[..]);
                let (filter, sent) = (filter.as_ref(), (totals, deliveries));
                records::access_ended(key.requester(), operation, stream, filter, sent, window_ms)
            }
            WindowSubject::Statement(statement) if !statement.has_totals() => return None,
            WindowSubject::Statement(statement) => {
                let by = key.requester();
                statement_records::query_ended(by, statement, &window.name, totals, window_ms)
            }
            WindowSubject::Log { tenant_id } => {
                records::log_read_ended(key.requester(), *tenant_id, deliveries?)
            }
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

/// Logs a record without its statement and filter, which may hold health data.
fn log_record(tenant: u64, events: &EventBatch) {
    for event in events.iter() {
        let mut record: serde_json::Map<_, _> = serde_json::from_slice(event).unwrap_or_default();
        for field in ["sql", "sql_sha256", "subjects", "report_subjects", "types", "scans"] {
            record.remove(field);
        }
        let record = serde_json::Value::Object(record);
        tracing::warn!(tenant, %record, "an audit record that a read-only database cannot store");
    }
}

fn not_recorded(error: Error) -> Error {
    match error.code {
        ErrorCode::Closed | ErrorCode::TenantNotFound | ErrorCode::TenantMoved => error,
        _ => {
            let detail = format!(
                "the audit record of this access could not be written, so no PHI was returned: {}",
                error.detail
            );
            error.with_detail(detail)
        }
    }
}
