//! Opening an engine, inspecting it, and closing it.

mod requests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_log::{
    Database, Disk, EncryptedDisk, FsDisk, LogOptions, LogReader, LogWriter, Scrubber, StateMachine,
};
use kimberlite_proof::Signer;
use kimberlite_wire::{Error, ErrorCode, Request, Role};

use crate::audit::{AdminAct, Attempt, AuditRecorder};
use crate::blocks::{BlockLoader, Damage, HELD_BYTES, LogRole};
use crate::caller::{Caller, LOCAL_PRINCIPAL, Requester};
use crate::clock::CommitClock;
use crate::commit::{Committer, Decider, WritePath, checks};
use crate::conditional::LookupQueue;
use crate::ledger::LedgerPath;
use crate::options::{EngineOptions, Storage};
use crate::panics::log_panic;
use crate::pool::QueryPool;
use crate::query::QueryPath;
use crate::queue::WriteOperation;
use crate::read::{BackupProgress, LogReads, ReadPath};
use crate::removal::RemovalPath;
use crate::response::{BoxFuture, TaggedResponse, ready};
use crate::sql::DeclaredIndexes;
use crate::state::{AppliedState, EngineStateMachine};
use crate::stats::{CommitStats, Load, WorkerGroupStats};
use crate::sync::thread::{JoinHandle, current};
use crate::sync::{Mutex, lock};
use crate::wait::block_on;

/// The bounds of a segment's size: a block's position in it is stored in 32 bits.
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = 1 << 16..=2 << 30;

/// An open database. Clones are the same engine; dropping the last one closes it. The payload of a
/// response does not keep it open.
#[derive(Clone, Debug)]
pub struct Engine {
    inner: Arc<EngineInner>,
}

/// Closes the engine when the last clone is dropped.
#[derive(Debug)]
struct EngineInner {
    log_id: [u8; 16],
    is_new: bool,
    is_read_only: bool,
    encrypted_disk: Option<EncryptedDisk>,
    allows_deletions: bool,
    writes: Arc<WritePath>,
    lookups: Arc<LookupQueue>,
    reads: Arc<ReadPath>,
    ledgers: Arc<LedgerPath>,
    removals: Arc<RemovalPath>,
    scrubber: Arc<Scrubber>,
    queries: Arc<QueryPath>,
    stats: Arc<CommitStats>,
    clock: Arc<CommitClock>,
    commit_thread: Mutex<Option<JoinHandle<()>>>,
}

impl Drop for EngineInner {
    fn drop(&mut self) {
        self.close();
    }
}

impl EngineInner {
    fn close(&self) {
        // Held throughout, so that a second call of `close` also returns when the engine is closed.
        let mut commit_thread = lock(&self.commit_thread);
        // First, because the commit thread releases the directory.
        self.scrubber.stop();
        self.removals.close();
        self.writes.queue.close();
        self.reads.applied.close();
        self.reads.statements.close();
        self.reads.pool.close();
        self.lookups.close();
        self.queries.statements.clear();
        if let Some(thread) = commit_thread.take()
            && thread.thread().id() != current().id()
        {
            log_panic(thread.join());
        }
    }
}

impl Engine {
    /// Opens the database, recovers its state from the log, and starts its commit thread.
    ///
    /// STORAGE if the folder cannot be used, another engine holds it, or it has no database and
    /// none may or can be created there; CORRUPTION if the log is damaged; INVALID_ARGUMENT for an
    /// option out of bounds.
    pub fn open(options: EngineOptions) -> Result<Engine, Error> {
        crate::commit::discard_unused_salts();
        kimberlite_log::PendingRepair::check_absent(&*options.storage.disk())?;
        Engine::open_for_repair(options)
    }

    /// Like [`Engine::open`], but also opens a database whose repair is unfinished.
    #[doc(hidden)]
    pub fn open_for_repair(options: EngineOptions) -> Result<Engine, Error> {
        let (machine, writer, log) = recover(&options)?;
        let decider = Decider::new(machine, &options);
        let engine = Engine::around(&decider, &options, writer.log_id(), writer.is_new(), log);
        engine.removals().set_abandoned(!writer.ends_cleanly());
        let ancestors = writer.ancestors().to_vec();
        let thread = engine.inner.writes.clone().start(Committer::new(decider, writer))?;
        *lock(&engine.inner.commit_thread) = Some(thread);
        if !options.read_only && !ancestors.is_empty() {
            // A database on a full disk must still open for reading.
            if let Err(error) = block_on(engine.inner.ledgers.record_ancestors(&ancestors)) {
                tracing::warn!(%error, "earlier signed checkpoints verify only after a restart");
            }
        }
        Ok(engine)
    }

    /// An engine whose writes wait in the queue of this decider.
    pub(crate) fn around(
        decider: &Decider,
        options: &EngineOptions,
        log_id: [u8; 16],
        is_new: bool,
        log: LogReader,
    ) -> Engine {
        let (applied, audit) = (decider.machine.applied.clone(), decider.audit.clone());
        let (stats, clock) = (decider.stats.clone(), decider.clock.clone());
        let has_disk = !matches!(options.storage, Storage::Memory);
        let encrypted_disk = options.encrypted_disk().cloned();
        let writes = Arc::new(WritePath::new(decider, has_disk));
        let statements =
            QueryPool::for_statements(options.query_threads, options.query_slow_threads);
        let pool = QueryPool::for_own_work();
        let scrubber = Arc::new(Scrubber::from(&log));
        let log_reads = Arc::new(LogReads::new(log_id, log.clone(), options.clock.clone()));
        let role = match (options.read_only, applied.may_lag) {
            (true, _) => LogRole::ReadOnly,
            (false, true) => LogRole::Member,
            (false, false) => LogRole::Owner,
        };
        let loader = BlockLoader::new(log.clone(), role, &applied, options.index_cache_bytes);
        let index = applied.index.get_or_init(|| loader.index().clone()).clone();
        applied.log.get_or_init(|| log.clone());
        let has_format_5 = applied.catalogue().has_format_5;
        // Before the fields are known, because the index would otherwise drop its copies.
        if has_format_5 {
            index.exclude_earlier_releases();
        }
        index.set_field_source(Arc::new(DeclaredIndexes(Arc::downgrade(&applied))));
        let cached_loader = loader.with_cache(&applied);
        let reads = Arc::new(ReadPath {
            applied,
            audit,
            loader,
            cached_loader,
            statements,
            pool,
            log_reads,
        });
        let lookups = Arc::new(LookupQueue::new(&reads, &writes));
        let ledgers = Arc::new(LedgerPath {
            successors: Mutex::new(Some(Arc::default())),
            reads: reads.clone(),
            writes: writes.clone(),
            log_id,
            disk: options.storage.disk(),
            is_read_only: options.read_only,
            keys: Mutex::default(),
        });
        let removals = Arc::new(RemovalPath::new(&ledgers, log, clock.clone(), options));
        let queries = Arc::new(QueryPath::new(options, &reads, &writes, &clock, &removals));
        lock(&reads.applied.tails).max_bytes =
            usize::try_from(options.index_cache_bytes).unwrap_or(usize::MAX);
        let commit_thread = Mutex::new(None);
        let inner = EngineInner {
            log_id,
            is_new,
            is_read_only: options.read_only,
            encrypted_disk,
            allows_deletions: options.allow_delete_tenant,
            writes,
            lookups,
            reads,
            removals,
            ledgers,
            scrubber,
            queries,
            stats,
            clock,
            commit_thread,
        };
        if let Some(disk) = inner.encrypted_disk.as_ref().filter(|_| !options.read_only) {
            inner.removals.start_conversion(disk);
        }
        if has_format_5 && !options.read_only {
            // This resumes adding or dropping copies.
            index.exclude_earlier_releases();
        }
        Engine { inner: Arc::new(inner) }
    }

    pub(crate) fn writes(&self) -> &WritePath {
        &self.inner.writes
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.inner.is_read_only
    }

    pub(crate) fn audit(&self) -> &AuditRecorder {
        &self.inner.reads.audit
    }

    pub(crate) fn removals(&self) -> &Arc<RemovalPath> {
        &self.inner.removals
    }

    pub(crate) fn read_paths(&self) -> (Arc<ReadPath>, Arc<LogReads>) {
        (self.inner.reads.clone(), self.inner.reads.log_reads.clone())
    }

    /// The identity of the database.
    pub fn log_id(&self) -> [u8; 16] {
        self.inner.log_id
    }

    /// The newest applied position.
    pub fn position(&self) -> u64 {
        self.inner.reads.applied.position()
    }

    /// What was counted about commits since the database was opened.
    pub fn commit_stats(&self) -> &CommitStats {
        &self.inner.stats
    }

    /// The background scrub. On a single node, it runs from [`Scrubber::start`] until the engine
    /// closes.
    pub fn scrubber(&self) -> &Arc<Scrubber> {
        &self.inner.scrubber
    }

    /// Whether the database was opened with keys. Some files may still await conversion.
    pub fn is_encrypted(&self) -> bool {
        self.inner.encrypted_disk.is_some()
    }

    /// The disk of an encrypted database, which rotates keys and reports the progress.
    pub fn encrypted_disk(&self) -> Option<&EncryptedDisk> {
        self.inner.encrypted_disk.as_ref()
    }

    /// The number of checkpoints that recovery rejected, and that would have shortened its replay.
    #[doc(hidden)]
    pub fn rejected_checkpoints(&self) -> u64 {
        self.inner.reads.loader.index().rejected_checkpoints()
    }

    /// The known damage that has not been repaired.
    pub fn damage(&self) -> &Damage {
        self.inner.reads.loader.damage()
    }

    /// How far backups have come, if one has reported that since the database was opened.
    pub fn backup_progress(&self) -> Option<BackupProgress> {
        self.inner.reads.log_reads.progress()
    }

    /// Whether opening it created a new, empty database. If one was expected to exist, its disk may
    /// not be mounted.
    pub fn is_new(&self) -> bool {
        self.inner.is_new
    }

    /// What runs and waits at the moment.
    pub fn load(&self) -> Load {
        let statements = self.inner.reads.statements.load();
        let own_work = self.inner.reads.pool.load();
        Load {
            queries_running: statements.running + own_work.running,
            queries_waiting: statements.waiting + own_work.waiting,
            queries_aside: statements.aside + own_work.aside,
            query_bytes: self.inner.queries.memory.total.used(),
            queued_bytes: self.inner.writes.queue.bytes(),
        }
    }

    /// Waits until the commit thread has processed a job, for health checks. CLOSED or PANIC if the
    /// thread has ended, OVERLOADED while too much waits for it.
    pub fn probe(&self) -> BoxFuture<'static, Result<(), Error>> {
        let writes = self.inner.writes.clone();
        // The job passes the queue like every write, but only expires producers that are due. Any
        // result, even an error, shows that the thread works, so a full disk does not fail the
        // check.
        let operation = WriteOperation::ExpireProducers;
        Box::pin(async move { writes.run_on_commit_thread(operation, None).await.map(drop) })
    }

    /// Whether it takes calls: not after it was closed, or has ended because of a defect.
    pub fn is_open(&self) -> bool {
        !self.inner.reads.applied.is_closed()
    }

    /// A caller whom the backend has authenticated. Whether the tenant exists is checked by each
    /// operation.
    pub fn caller(
        &self,
        principal: &str,
        tenant_id: u64,
        role: Role,
        admin_of_all: bool,
    ) -> Arc<Caller> {
        Arc::new(Caller::new(principal, tenant_id, role, admin_of_all))
    }

    /// Creates the tenant unless it exists, and waits until that is durable: for configuration and
    /// for opening an embedded database. It blocks, so async code must not call it.
    ///
    /// INVALID_ARGUMENT for tenant 0 and for a deleted tenant, whose number is never used again.
    pub fn ensure_tenant(&self, tenant_id: u64) -> Result<(), Error> {
        if self.tenant_exists(tenant_id) {
            return Ok(());
        }
        checks::check_tenant_id(tenant_id)?;
        let create = WriteOperation::CreateTenant { caller: None, tenant_id };
        block_on(self.inner.writes.submit(create, None, false)).map(drop)
    }

    /// Replaces the keys that sign checkpoints and proofs. Every key signs, and the name of the
    /// first begins the origin. Without keys, those operations fail with KEY_UNAVAILABLE. With
    /// keys, subjects do not share new blocks.
    pub fn set_signing_keys(&self, keys: Vec<Signer>) {
        self.inner.ledgers.set_keys(keys);
    }

    /// Keeps up to this much of the newest and the repeatedly read small blocks in memory; none by
    /// default. Reads use them, but verification, proofs, queries and the scrub always read the
    /// files.
    pub fn set_block_cache_bytes(&self, max_bytes: u64) {
        self.inner.reads.applied.block_cache.resize(max_bytes);
    }

    /// Limits how many segments and index files stay open. The default is an eighth of the
    /// process's limit, and at most 512.
    pub fn set_max_open_files(&self, max_files: usize) {
        self.inner.reads.loader.set_max_open_files(max_files);
    }

    /// The memory of the events that wait for slow readers and subscribers, and its limit, in
    /// bytes.
    pub fn unsent_bytes(&self) -> (usize, usize) {
        (HELD_BYTES - self.inner.reads.loader.held.available_permits(), HELD_BYTES)
    }

    /// The keys that verify its signatures.
    pub fn public_keys(&self) -> Vec<String> {
        lock(&self.inner.ledgers.keys).iter().map(|key| key.public_key().to_string()).collect()
    }

    /// Records in every ledger that this database was restored from another log. Call it before
    /// any other write; a repeat adds nothing. It blocks until the records are durable.
    pub fn record_restore(&self, previous_log_id: [u8; 16]) -> Result<(), Error> {
        block_on(self.inner.ledgers.record_restore(previous_log_id))
    }

    /// Whether the tenant exists.
    pub fn tenant_exists(&self, tenant_id: u64) -> bool {
        self.inner.reads.applied.catalogue().tenant(tenant_id).is_some()
    }

    /// Whether the tenant was deleted, which leaves only its audit trail.
    pub fn tenant_was_deleted(&self, tenant_id: u64) -> bool {
        let catalogue = self.inner.reads.applied.catalogue();
        catalogue.tenant(tenant_id).is_none() && catalogue.audit(tenant_id).is_ok()
    }

    /// Accepts the wall clock as it is. Because timestamps never go back, commits fail with
    /// INTERNAL after the clock has jumped more than an hour ahead while the engine was open; this
    /// is how an operator confirms that the new time is right. Every tenant's audit trail records
    /// the jump.
    pub fn confirm_clock(&self) {
        let reading = self.removals().read_clock();
        let Some(ahead_s) = self.inner.clock.confirm(&reading) else { return };
        for tenant_id in self.tenant_ids() {
            drop(self.record_act(tenant_id, None, "", &AdminAct::ClockConfirmed(ahead_s)));
        }
    }

    /// The tenants that exist, in order.
    pub fn tenant_ids(&self) -> Vec<u64> {
        self.inner.reads.applied.catalogue().tenant_ids()
    }

    /// Adds an act of a caller, or else of the operator, to a tenant's audit trail. `server` names
    /// the member of a cluster where it happened, or is empty. The record is queued before this
    /// returns, and durable when the future ends. TENANT_NOT_FOUND unless the tenant exists.
    pub fn record_act(
        &self,
        tenant_id: u64,
        by: Option<&Caller>,
        server: &str,
        act: &AdminAct,
    ) -> BoxFuture<'static, Result<(), Error>> {
        let requester = by.map_or(Requester::named(LOCAL_PRINCIPAL), Caller::requester);
        match act.record(requester, server) {
            Ok(events) if by.is_none() && !self.inner.is_read_only => {
                self.inner.writes.enqueue(WriteOperation::OwnAudit { tenant_id, events })
            }
            record => self.inner.reads.audit.write(tenant_id, record, false),
        }
    }

    /// Records that a caller was not let into its tenant, as [`Engine::execute`] records refused
    /// requests, and returns the error. Only PERMISSION_DENIED and AUTH_FAILED get a record.
    pub fn refuse_hello(
        &self,
        caller: &Arc<Caller>,
        error: Error,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, Error> {
        self.audited(caller, Attempt::HELLO, timeout).fail(error)
    }

    /// Ends a request with an error of the backend, and audits it as [`Engine::execute`] would.
    pub fn reject(
        &self,
        caller: &Arc<Caller>,
        request: &Request,
        error: Error,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        self.audited(caller, Attempt::of(request), timeout).observe(ready(Err(error)))
    }

    /// The worker groups of all tenants, in order.
    pub fn worker_groups(&self) -> Vec<WorkerGroupStats> {
        let catalogue = self.inner.reads.applied.catalogue();
        let groups = catalogue.readers().filter_map(|(tenant_id, name, reader)| {
            let group = reader.group.as_ref()?;
            let (workers, parked_events) = (group.live_workers().len(), group.parked.len());
            Some(WorkerGroupStats { tenant_id, name: name.clone(), workers, parked_events })
        });
        groups.collect()
    }

    /// The tenants that have named readers, in order.
    pub fn tenants_with_readers(&self) -> Vec<u64> {
        let catalogue = self.inner.reads.applied.catalogue();
        let mut tenant_ids: Vec<u64> = catalogue.readers().map(|(id, ..)| id).collect();
        tenant_ids.dedup();
        tenant_ids
    }

    /// Finishes the writes that were accepted and stops. Later calls get CLOSED, as do queries and
    /// subscriptions that are under way. Calling it again is harmless. It blocks until the engine's
    /// threads have ended; a query that SQLite cannot interrupt is left behind after two seconds
    /// and ends by itself.
    pub fn close(&self) {
        self.inner.close();
    }

    /// Why the log was not closed cleanly, after the engine was closed; `None` if it was, or is
    /// still open. What was acknowledged is durable in any case.
    pub fn close_error(&self) -> Option<Error> {
        self.inner.writes.close_error.get().cloned()
    }
}

/// What the log needs from the engine besides its commits.
pub(crate) struct EngineDatabase {
    applied: Arc<AppliedState>,
    is_member: bool,
}

impl EngineDatabase {
    pub(crate) fn of(machine: &EngineStateMachine) -> Arc<EngineDatabase> {
        let (applied, is_member) = (machine.applied.clone(), machine.cluster.is_some());
        Arc::new(EngineDatabase { applied, is_member })
    }
}

impl Database for EngineDatabase {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        let new =
            if self.is_member { EngineStateMachine::of_member } else { EngineStateMachine::new };
        Box::new(new(Arc::new(AppliedState::new())))
    }

    fn segments_indexed(&self, segment: u64) {
        self.applied.forget_segments(segment);
    }
}

/// A single node's database as a log's indexer needs it, for a log that no engine has open.
pub fn database_for_indexer() -> Arc<dyn Database> {
    EngineDatabase::of(&EngineStateMachine::new(Arc::new(AppliedState::new())))
}

/// Creates a database's folder and those above it if they are missing, for their owner alone, and
/// makes their names durable, so that a crash cannot lose the database with a folder's name. For
/// callers that need the folder's canonical path before they open the database.
pub fn make_folder(folder: &Path) -> Result<(), Error> {
    FsDisk::new(folder).make_folder().map_err(|error| {
        let detail = format!("the directory {} cannot be used: {error}", folder.display());
        Error::new(ErrorCode::Storage, detail)
    })
}

/// Checks whether an engine could open the database in this folder, or `create` one there. Changes
/// nothing, and the database may be open. STORAGE says what is wrong.
pub fn check_folder(folder: &Path, create: bool) -> Result<(), Error> {
    let options = LogOptions { create, ..LogOptions::default() };
    kimberlite_log::check_folder(&FsDisk::new(folder), &options)
}

/// Where and how the log is stored. INVALID_ARGUMENT for an option out of bounds.
pub(crate) fn disk(options: &EngineOptions) -> Result<(Arc<dyn Disk>, LogOptions), Error> {
    if !SEGMENT_BYTES.contains(&options.segment_bytes) {
        let (least, most) = (SEGMENT_BYTES.start(), SEGMENT_BYTES.end());
        let actual = options.segment_bytes;
        let detail = format!("segment_bytes is {actual}; it must be from {least} to {most}");
        return Err(Error::invalid(detail));
    }
    let log_options = LogOptions {
        segment_bytes: options.segment_bytes,
        index_cache_bytes: usize::try_from(options.index_cache_bytes).unwrap_or(usize::MAX),
        create: options.create,
        ..LogOptions::default()
    };
    Ok((options.storage.disk(), log_options))
}

/// Opens the log and applies it: what follows its newest checkpoint, or all of it.
pub(crate) fn recover(
    options: &EngineOptions,
) -> Result<(EngineStateMachine, LogWriter, LogReader), Error> {
    let (machine, writer, log) = recover_unsealed(options)?;
    machine.applied.catalogue().check_sealed()?;
    Ok((machine, writer, log))
}

/// Like [`recover`], but also opens the log of a migration that is not sealed.
pub(crate) fn recover_unsealed(
    options: &EngineOptions,
) -> Result<(EngineStateMachine, LogWriter, LogReader), Error> {
    let (disk, log_options) = disk(options)?;
    // What is only read cannot diverge, so it may be the log of a cluster.
    let new =
        if options.read_only { EngineStateMachine::of_member } else { EngineStateMachine::new };
    let mut machine = new(Arc::new(AppliedState::new()));
    machine.recovery = options.recovery.clone();
    let database = EngineDatabase::of(&machine);
    let (writer, log) = match options.read_only {
        true => kimberlite_log::open_read_only(disk, log_options, &mut machine)?,
        false => kimberlite_log::open_database(disk, log_options, &mut machine, database)?,
    };
    machine.streams_per_tenant = options.streams_per_tenant;
    // The owners in an embedded database have ended with the process that had it open.
    for (.., reader) in machine.applied.catalogue().readers() {
        if reader.record.principal == LOCAL_PRINCIPAL {
            reader.end_lease();
        } else {
            reader.renew_lease();
        }
    }
    machine.publish(writer.next_index().saturating_sub(1));
    Ok((machine, writer, log))
}
