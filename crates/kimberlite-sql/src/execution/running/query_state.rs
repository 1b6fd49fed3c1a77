//! What the parts of a query share: its snapshot, its limits, and its first error.

use std::any::Any;
use std::collections::BTreeMap;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicPtr, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kimberlite_value::ImpliedUnits;
use kimberlite_wire::{Error, ErrorCode, overloaded};
use rusqlite::ffi;

use super::current_event::CurrentEvent;
use super::footprint::Footprint;
use super::join_feedback::JoinFeedback;
use super::lookups::Lookups;
use super::trials::Trials;
use super::value_sets::ValueSets;
use crate::execution::json::PathColumn;
use crate::execution::resources::MemoryAccount;
use crate::execution::resources::limits::TimeSlice;
use crate::execution::resources::temporary_space::{QuerySpace, TemporaryFile};
use crate::execution::{PathIndex, QueryLimits, Snapshot};

/// How long to wait before a retry when other queries hold all the memory.
const RETRY_AFTER_MS: u32 = 200;

/// Shared by a connection with its tables and cursors, which one thread at a time uses. The
/// connection keeps it from query to query, but nothing in it that belongs to one of them.
pub struct QueryState {
    /// The memory that the query holds.
    pub account: MemoryAccount,
    /// Whether SQLite's allocator charges the account; if not, the process is measured now and
    /// then.
    charges_allocations: bool,
    process_bytes_before: AtomicI64,
    /// Set once the caller cancels; null while the connection does not work.
    pub(crate) cancelled: AtomicPtr<AtomicBool>,
    query: Mutex<CurrentQuery>,
    sets: Mutex<ValueSets>,
    lookups: Mutex<Lookups>,
    lookup_rows: AtomicU64,
    feedback: Mutex<JoinFeedback>,
    selects: AtomicBool,
    /// Whether the run ends at SQLite's first check, because it is expected to be short.
    short: AtomicBool,
    /// Whether the query has done work that a short run must not do.
    has_long_work: AtomicBool,
    /// How many more of its checks SQLite may pass.
    pub(crate) checks_left: AtomicU64,
    current_event: CurrentEvent,
    pub(crate) trials: Trials,
    /// The JSON paths that the compiled statement reads as columns.
    paths: OnceLock<Vec<PathColumn>>,
    /// The indexes with which it was compiled, if any could matter.
    pub(crate) indexes: OnceLock<Vec<Arc<dyn PathIndex>>>,
    /// Whether tables may count the rows of each group.
    may_group: AtomicBool,
    /// Whether tables may ask the index of attributes.
    may_search: AtomicBool,
    /// See [`crate::Plan::has_numeric_affinity`].
    has_numeric_affinity: AtomicBool,
}

/// What belongs to one query alone.
#[derive(Default)]
struct CurrentQuery {
    snapshot: Option<Arc<dyn Snapshot>>,
    /// The results of [`QueryState::load_once`].
    loaded: Vec<Arc<dyn Any + Send + Sync>>,
    files: Option<Arc<QuerySpace>>,
    footprint: Option<Arc<Footprint>>,
    deadline: Option<Instant>,
    timeout_ms: u64,
    time_slice: Option<Arc<dyn TimeSlice>>,
    failure: Option<Error>,
    /// The value that has caused the failure, if a function has rejected one.
    rejected_value: Option<Vec<u8>>,
    now_seconds: Option<f64>,
    /// The units of the numbers read so far, for each time column of a view that declares none.
    units: BTreeMap<Box<[u8]>, ImpliedUnits>,
}

impl QueryState {
    /// The state of a connection without a query. `charges_allocations` says whether SQLite's
    /// allocator is wrapped.
    pub(crate) fn new(charges_allocations: bool) -> QueryState {
        QueryState {
            account: MemoryAccount::default(),
            charges_allocations,
            process_bytes_before: AtomicI64::new(0),
            cancelled: AtomicPtr::new(ptr::null_mut()),
            query: Mutex::default(),
            sets: Mutex::default(),
            lookups: Mutex::default(),
            lookup_rows: AtomicU64::new(0),
            feedback: Mutex::default(),
            selects: AtomicBool::new(false),
            short: AtomicBool::new(false),
            has_long_work: AtomicBool::new(false),
            checks_left: AtomicU64::new(u64::MAX),
            current_event: CurrentEvent::default(),
            trials: Trials::default(),
            paths: OnceLock::new(),
            indexes: OnceLock::new(),
            may_group: AtomicBool::new(false),
            may_search: AtomicBool::new(false),
            has_numeric_affinity: AtomicBool::new(true),
        }
    }

    fn query(&self) -> MutexGuard<'_, CurrentQuery> {
        self.query.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a query. Nothing but the statement remains from the one before.
    pub(crate) fn begin(&self, snapshot: Arc<dyn Snapshot>, limits: &QueryLimits) {
        self.account.begin(limits.memory_bytes, limits.shared.clone());
        let process_bytes = if self.charges_allocations { 0 } else { used_by_process() };
        self.process_bytes_before.store(process_bytes, Ordering::Relaxed);
        let query = CurrentQuery {
            snapshot: Some(snapshot),
            files: limits.temporary.as_ref().map(QuerySpace::new),
            // A timeout beyond the range of the clock never ends.
            deadline: Instant::now().checked_add(Duration::from_millis(limits.timeout_ms)),
            timeout_ms: limits.timeout_ms,
            time_slice: limits.time_slice.clone(),
            ..CurrentQuery::default()
        };
        drop(std::mem::replace(&mut *self.query(), query));
        self.current_event.reset();
        self.has_long_work.store(false, Ordering::Relaxed);
    }

    /// Ends the query and drops everything that belongs to it.
    pub(crate) fn end(&self) {
        let query = std::mem::take(&mut *self.query());
        self.restart();
        drop(query);
        self.account.end();
    }

    /// Drops what a run of the query has computed.
    pub(crate) fn restart(&self) {
        self.account.release(std::mem::take(&mut *self.sets()).charged_bytes());
        self.lookups().clear(&self.account);
        self.trials.reset();
    }

    /// What the statement's runs have learned about its joins.
    pub(crate) fn feedback(&self) -> MutexGuard<'_, JoinFeedback> {
        self.feedback.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where scans note what they read, if the query is audited.
    pub fn footprint(&self) -> Option<Arc<Footprint>> {
        self.query().footprint.clone()
    }

    pub(crate) fn set_footprint(&self, footprint: Arc<Footprint>) {
        self.query().footprint = Some(footprint);
    }

    /// The sets of the query's IN operators.
    pub(crate) fn sets(&self) -> MutexGuard<'_, ValueSets> {
        self.sets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The temporary indexes of the query's joins.
    pub(crate) fn lookups(&self) -> MutexGuard<'_, Lookups> {
        self.lookups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many rows the connection's lookups have returned.
    pub(crate) fn lookup_rows(&self) -> u64 {
        self.lookup_rows.load(Ordering::Relaxed)
    }

    pub(crate) fn count_lookup_row(&self) {
        self.lookup_rows.store(self.lookup_rows() + 1, Ordering::Relaxed);
    }

    /// Leaves an error about a value to the condition that is being tried, or stores it in the
    /// lookup field that is being computed. Otherwise returns it.
    #[cold]
    pub(crate) fn defer(&self, error: Error) -> Result<(), Error> {
        if error.code == ErrorCode::QueryExecution && self.trials.absorb() {
            return Ok(());
        }
        let mut lookups = self.lookups();
        let position = lookups.deferring.filter(|_| error.code == ErrorCode::QueryExecution);
        let Some(position) = position else { return Err(error) };
        lookups.deferred.push((position, error.detail + &self.current_event.advice()));
        Ok(())
    }

    pub(crate) fn indexes(&self) -> &[Arc<dyn PathIndex>] {
        self.indexes.get().map_or(&[], Vec::as_slice)
    }

    pub fn snapshot(&self) -> Result<Arc<dyn Snapshot>, Error> {
        let missing =
            || Error::new(ErrorCode::Internal, "a statement was compiled without a query");
        self.query().snapshot.clone().ok_or_else(missing)
    }

    /// The query's one value of type `T`, such as rows that must not change between its scans.
    pub fn load_once<T: Any + Send + Sync>(
        &self,
        load: impl FnOnce() -> Result<T, Error>,
    ) -> Result<Arc<T>, Error> {
        if let Some(known) = self.query().loaded.iter().find_map(|it| it.clone().downcast().ok()) {
            return Ok(known);
        }
        let value = Arc::new(load()?);
        self.query().loaded.push(value.clone());
        Ok(value)
    }

    /// A temporary file on the disk. `None` if the query has no space there or the file cannot be
    /// created: SQLite then uses the query's memory.
    pub(crate) fn temporary_file(&self) -> Option<TemporaryFile> {
        let files = self.query().files.clone()?;
        match files.open() {
            Ok(file) => Some(file),
            Err(error) => {
                tracing::warn!(%error, "no temporary file for a query, which sorts in memory");
                None
            }
        }
    }

    /// Notes the error of a callback, unless there is one already. The call into SQLite that led to
    /// the callback returns it.
    pub(crate) fn fail(&self, error: Error) {
        self.query().failure.get_or_insert(error);
    }

    /// Like [`QueryState::fail`], for an error about this value.
    pub(crate) fn fail_for(&self, error: Error, value: Option<Vec<u8>>) {
        let mut query = self.query();
        if query.failure.is_none() {
            query.rejected_value = value.filter(|_| error.code == ErrorCode::QueryExecution);
            query.failure = Some(error);
        }
    }

    pub(crate) fn take_rejected_value(&self) -> Option<Vec<u8>> {
        self.query().rejected_value.take()
    }

    /// Takes the error that a callback noted.
    pub(crate) fn take_failure(&self) -> Option<Error> {
        self.query().failure.take()
    }

    /// Whether the query may continue; notes the reason if not.
    pub(crate) fn may_continue(&self, cancelled: &AtomicBool) -> bool {
        if cancelled.load(Ordering::Relaxed) {
            self.fail(Error::new(ErrorCode::Cancelled, "the query was cancelled while it ran"));
            return false;
        }
        let query = self.query();
        let deadline = query.deadline;
        let is_slice_spent = query.time_slice.as_ref().is_some_and(|slice| slice.is_spent());
        drop(query);
        if is_slice_spent {
            self.fail(Error::new(ErrorCode::Cancelled, "the query has spent its time slice"));
            return false;
        }
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            self.fail(self.timed_out());
            return false;
        }
        if !self.charges_allocations {
            let before = self.process_bytes_before.load(Ordering::Relaxed);
            let used = used_by_process() - before;
            if used > i64::try_from(self.account.limit_bytes()).unwrap_or(i64::MAX) {
                self.account.set_exceeded();
                self.fail(self.memory_exceeded());
                return false;
            }
        }
        true
    }

    /// Lets the query run until its deadline, before it has an effect that must not be repeated.
    pub fn lift_time_slice(&self) {
        self.query().time_slice = None;
    }

    fn timed_out(&self) -> Error {
        let detail = format!(
            "the query took longer than its limit of {} ms; narrow its range of id or timestamp, \
             or raise the timeout",
            self.query().timeout_ms
        );
        Error::new(ErrorCode::Timeout, detail)
    }

    /// The error of a query that needs more memory than it may have.
    pub fn memory_exceeded(&self) -> Error {
        if let Some((bytes, option)) = self.account.refused_by() {
            let detail = format!(
                "queries use {bytes} bytes of memory, their combined limit ({option}); try again \
                 when others finish"
            );
            return overloaded(detail, RETRY_AFTER_MS).with_value(bytes);
        }
        let bytes = self.account.limit_bytes();
        let detail = format!(
            "the query needs more than its limit of {bytes} bytes of memory (memory_bytes under \
             [query] in a server's configuration); sort or group fewer rows"
        );
        Error::new(ErrorCode::LimitExceeded, detail).with_value(bytes)
    }

    /// Sets whether the run ends at SQLite's first check.
    pub(crate) fn set_short(&self, short: bool) {
        self.short.store(short, Ordering::Relaxed);
    }

    /// Whether the run ends at SQLite's first check.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.short.load(Ordering::Relaxed)
    }

    /// Precedes work that SQLite's steps do not bound. It ends a short run, and keeps the
    /// statement's next run from being one.
    pub fn begin_long_work(&self) -> Result<(), Error> {
        self.has_long_work.store(true, Ordering::Relaxed);
        if self.is_short() {
            return Err(Error::new(ErrorCode::Cancelled, "the query is not short"));
        }
        Ok(())
    }

    pub(crate) fn has_long_work(&self) -> bool {
        self.has_long_work.load(Ordering::Relaxed)
    }

    /// Notes a number of a view's time column. Returns false if the column's unit is ambiguous.
    pub(crate) fn admit_units(&self, column: &[u8], units: ImpliedUnits) -> bool {
        let columns = &mut self.query().units;
        match columns.get_mut(column) {
            Some(known) => known.admit(units),
            None => columns.entry(column.into()).or_default().admit(units),
        }
    }

    /// The time that `now` stands for throughout the query, with milliseconds.
    pub(crate) fn now_seconds(&self) -> f64 {
        *self.query().now_seconds.get_or_insert_with(|| {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            now.as_millis() as f64 / 1e3
        })
    }

    /// The JSON paths that the compiled statement reads as columns of its streams.
    pub(crate) fn paths(&self) -> &[PathColumn] {
        self.paths.get().map_or(&[], |paths| paths)
    }

    /// Sets the paths, once.
    pub(crate) fn set_paths(&self, paths: Vec<PathColumn>) {
        let _ = self.paths.set(paths);
    }

    /// Whether tables may count the rows of each group.
    pub(crate) fn may_group(&self) -> bool {
        self.may_group.load(Ordering::Relaxed)
    }

    /// Sets that before the statement is compiled. A table that cannot do it resets it, and the
    /// statement is compiled again.
    pub(crate) fn set_may_group(&self, may_group: bool) {
        self.may_group.store(may_group, Ordering::Relaxed);
    }

    /// Whether tables may ask the index of attributes.
    pub(crate) fn may_search(&self) -> bool {
        self.may_search.load(Ordering::Relaxed)
    }

    /// Sets that before the statement is compiled.
    pub(crate) fn set_may_search(&self, may_search: bool) {
        self.may_search.store(may_search, Ordering::Relaxed);
    }

    /// Whether SQLite may compare a table's strings as numbers.
    pub(crate) fn has_numeric_affinity(&self) -> bool {
        self.has_numeric_affinity.load(Ordering::Relaxed)
    }

    /// Sets that before the statement runs.
    pub(crate) fn set_numeric_affinity(&self, has_numeric_affinity: bool) {
        self.has_numeric_affinity.store(has_numeric_affinity, Ordering::Relaxed);
    }

    #[inline]
    pub fn current_event(&self) -> &CurrentEvent {
        &self.current_event
    }

    /// Whether the query has read any event so far.
    pub(crate) fn has_read_events(&self) -> bool {
        self.current_event.has_read()
    }

    /// Notes that the statement selects something.
    pub(crate) fn note_select(&self) {
        self.selects.store(true, Ordering::Relaxed);
    }

    /// Whether the statement selects anything.
    pub(crate) fn selects(&self) -> bool {
        self.selects.load(Ordering::Relaxed)
    }
}

/// The bytes that SQLite holds in the whole process.
#[allow(unsafe_code)]
fn used_by_process() -> i64 {
    // SAFETY: the function has no preconditions.
    unsafe { ffi::sqlite3_memory_used() }
}
