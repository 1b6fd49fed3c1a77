//! The state that all removals share, and their link to compaction.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kimberlite_log::{
    CompactionStatus, Compactor, Disk, EncryptedDisk, Job, LogReader, Removal, Removals,
    StreamRemovals,
};
use kimberlite_proof::LedgerEntry;
use kimberlite_wire::{Error, KeptEvents, MemberCompaction, Operation};

use super::kept::{add_kept, counts_of};
use super::members::{MemberProgress, MemberSurvey};
use crate::blocks::BlockLoader;
use crate::clock::{ClockReading, ClockTrust, CommitClock, MONTHLY_GAP_NS};
use crate::commit::WritePath;
use crate::ledger::LedgerPath;
use crate::options::EngineOptions;
use crate::read::{ReadPath, visit_removals};
use crate::state::{AppliedState, Ledger};
use crate::sync::{AtomicBool, AtomicU64, Mutex, Ordering, lock};
use crate::wait::block_on;

/// The key of [`RemovalPath::turns`] for backup reports. No tenant has this id.
pub(crate) const REPORTS_TURN: u64 = 0;

/// Whether an engine removes events, and how it compacts its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalSettings {
    /// Allows erasure and expiry, and keeps subjects in separate blocks. Committed removals are
    /// applied and compacted regardless.
    pub enabled: bool,
    /// How soon removed events should leave the files. Compaction starts after half this time.
    pub within: Duration,
    /// The maximum rate of background compaction, and that of compression.
    pub bytes_per_second: u64,
    /// Whether `erase` and `expire` compact before they return. It has no effect in a cluster.
    pub compacts_in_call: bool,
}

impl Default for RemovalSettings {
    fn default() -> RemovalSettings {
        RemovalSettings {
            enabled: false,
            within: Duration::from_secs(24 * 3_600),
            bytes_per_second: 50_000_000,
            compacts_in_call: false,
        }
    }
}

/// What an operator monitors about removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemovalStats {
    /// The age of the oldest removal that awaits compaction; zero if there is none.
    pub pending_for: Duration,
    /// Whether that exceeds [`RemovalSettings::within`].
    pub is_overdue: bool,
    /// The number of tenants whose automatic expiry is suspended; 0 while removal is disabled.
    pub suspended_tenants: u64,
    /// How often a tenant's automatic expiry has failed.
    pub expiry_failures: u64,
    /// The number of tenants with expiry policies or open erasure requests while removal is
    /// disabled. Frozen tenants do not count.
    pub stalled_tenants: u64,
}

#[derive(Debug)]
pub(crate) struct RemovalPath {
    pub(crate) reads: Arc<ReadPath>,
    pub(crate) writes: Arc<WritePath>,
    pub(crate) ledgers: Arc<LedgerPath>,
    pub(crate) log: LogReader,
    /// Has the report files of backups.
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<CommitClock>,
    pub(crate) compactor: Arc<Compactor>,
    /// Set on the members of a cluster.
    pub(crate) survey: OnceLock<Box<dyn MemberSurvey>>,
    /// The settings and the expiry job. Without them, removal uses no threads.
    pub(crate) configured: Mutex<Option<(RemovalSettings, Job)>>,
    /// The age at which segments are compressed in the background, if they are.
    pub(crate) compression_age: Mutex<Option<Duration>>,
    /// A tenant's removals take turns, because they would invalidate each other's searches.
    pub(crate) turns: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<()>>>>,
    /// The damage that has last stopped the work on an erasure request, by tenant and reference.
    pub(crate) stopped_requests: Mutex<HashMap<(u64, String), String>>,
    /// The commit time of the oldest removal that awaits compaction; 0 for none.
    pub(crate) pending_since_ns: AtomicU64,
    pub(crate) expiry_failures: AtomicU64,
    /// By tenant: the due events that this member's last search has kept.
    pub(crate) kept: Mutex<HashMap<u64, KeptEvents>>,
    /// Whether a client has read or written events since the database was opened.
    pub(crate) is_used: AtomicBool,
    /// Whether the previous process exited without closing, and its maintenance is still to do.
    pub(crate) is_abandoned: AtomicBool,
    /// Whether the log already warns of tenants whose removals wait because removal is disabled.
    pub(crate) is_stalled: AtomicBool,
}

impl RemovalPath {
    pub(crate) fn new(
        ledgers: &Arc<LedgerPath>,
        log: LogReader,
        clock: Arc<CommitClock>,
        options: &EngineOptions,
    ) -> Self {
        let (reads, writes) = (ledgers.reads.clone(), ledgers.writes.clone());
        let removals =
            AppliedRemovals { applied: reads.applied.clone(), loader: reads.loader.clone() };
        RemovalPath {
            compactor: Arc::new(Compactor::new(&log, Arc::new(removals))),
            reads,
            writes,
            ledgers: ledgers.clone(),
            log,
            disk: options.storage.disk(),
            clock,
            survey: OnceLock::new(),
            configured: Mutex::default(),
            compression_age: Mutex::default(),
            turns: Mutex::default(),
            stopped_requests: Mutex::default(),
            pending_since_ns: AtomicU64::new(0),
            expiry_failures: AtomicU64::new(0),
            kept: Mutex::default(),
            is_used: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
        }
    }

    pub(crate) fn read_clock(&self) -> ClockReading {
        self.clock.read(self.reads.applied.last_timestamp_ns())
    }

    /// The time by which an automatic pass would expire events now.
    pub(crate) fn maintenance_ns(&self) -> u64 {
        let lead_ns = if self.is_used.load(Ordering::Relaxed) { MONTHLY_GAP_NS } else { 0 };
        let ClockReading { wall_ns, log_ns, trust, .. } =
            self.clock.accept(self.reads.applied.last_timestamp_ns(), lead_ns);
        let is_near = wall_ns.saturating_sub(log_ns) <= MONTHLY_GAP_NS;
        if trust == ClockTrust::Proven && is_near { wall_ns } else { wall_ns.min(log_ns) }
    }

    pub(crate) fn set_abandoned(&self, is_abandoned: bool) {
        self.is_abandoned.store(is_abandoned, Ordering::Relaxed);
    }

    pub(crate) fn note_request(&self, operation: Operation) {
        use Operation::{LoadHistories, Query, Read, ReadBackwards, ReadFiltered};
        let reads = [Read, ReadFiltered, ReadBackwards, LoadHistories, Query];
        if !self.is_used.load(Ordering::Relaxed)
            && (operation.has_events() || operation.is_endless() || reads.contains(&operation))
        {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn settings(&self) -> Option<RemovalSettings> {
        lock(&self.configured).as_ref().map(|(settings, _)| *settings)
    }

    pub(crate) fn set_enabled(&self, enabled: bool) {
        self.reads
            .applied
            .removal_enabled
            .store(enabled && !self.ledgers.is_read_only, Ordering::Relaxed);
    }

    pub(crate) fn last_removal(&self) -> u64 {
        self.reads.applied.catalogue().removals.last_position
    }

    /// Whether the engine runs its compactor. The cluster runs a member's.
    pub(crate) fn owns_log(&self) -> bool {
        !self.reads.applied.may_lag && !self.ledgers.is_read_only
    }

    pub(crate) fn compact_now(&self) -> Result<(), Error> {
        self.reads.applied.check_open()?;
        if !self.owns_log() {
            return Err(Error::invalid("only a writable single node compacts on demand"));
        }
        self.reads.loader.partial_reads.clear();
        self.compactor.run(&|position| self.writes.roll(position))
    }

    /// Compacts now, and succeeds if all of one tenant's removals have left the files.
    pub(crate) fn compact_tenant(&self, tenant_id: u64) -> Result<(), Error> {
        let position = self.compactor.last_removal();
        let Err(error) = self.compact_now() else { return Ok(()) };
        let status = self.compactor.status_of(tenant_id);
        if status.compacted_through >= position { Ok(()) } else { Err(error) }
    }

    /// Starts converting files to the current key, each after its removed events are gone.
    pub(crate) fn start_conversion(self: &Arc<Self>, disk: &EncryptedDisk) {
        let path = Arc::downgrade(self);
        self.compactor.precede_conversion(disk, move || {
            if let Some(path) = path.upgrade() {
                path.start_compaction();
            }
        });
        disk.start_conversion();
    }

    /// Starts any requested compaction in the background.
    pub(crate) fn start_compaction(&self) {
        if self.owns_log() {
            let writes = self.writes.clone();
            self.compactor.run_in_background(move |position| writes.roll(position));
        }
    }

    /// The progress with the removals of one tenant, or of all.
    fn compaction_of(&self, tenant_id: Option<u64>) -> CompactionStatus {
        match tenant_id {
            Some(tenant_id) => self.compactor.status_of(tenant_id),
            None => self.compactor.status(),
        }
    }

    /// See [`crate::Engine::compaction_status`].
    pub(crate) fn compaction_status(
        &self,
        tenant_id: Option<u64>,
        position: u64,
        start: bool,
    ) -> MemberCompaction {
        if start {
            self.compactor.request(position);
            self.start_compaction();
        }
        let status = self.compaction_of(tenant_id);
        let is_removed = status.compacted_through >= position;
        let obstacle = status.obstacle.filter(|_| !is_removed).map(|error| error.detail);
        MemberCompaction {
            name: String::new(),
            is_removed,
            obstacle: obstacle.unwrap_or_default(),
            done_bytes: status.done_bytes,
            total_bytes: status.total_bytes,
        }
    }

    /// Up to which of these positions each member has compacted a tenant's removals. It blocks
    /// until all have responded.
    pub(crate) fn member_progress(
        &self,
        tenant_id: u64,
        positions: impl Iterator<Item = u64>,
    ) -> Result<Vec<MemberProgress>, Error> {
        if let Some(survey) = self.survey.get() {
            let positions = Vec::from_iter(BTreeSet::from_iter(positions));
            return block_on(survey.progress(tenant_id, positions));
        }
        let status = self.compactor.status_of(tenant_id);
        Ok(vec![MemberProgress {
            name: String::new(),
            compacted_through: status.compacted_through,
            obstacle: status.obstacle.map(|error| error.detail).unwrap_or_default(),
        }])
    }

    pub(crate) fn pending_for(&self) -> Option<Duration> {
        let since_ns = self.pending_since_ns.load(Ordering::Relaxed);
        // After the clock was set back, a removal is due early rather than late.
        (since_ns > 0).then(|| Duration::from_nanos(self.clock.wall_ns().abs_diff(since_ns)))
    }

    pub(crate) fn stats(&self) -> RemovalStats {
        let pending_for = self.pending_for().unwrap_or_default();
        let is_overdue = pending_for > self.settings().unwrap_or_default().within;
        let is_enabled = self.reads.applied.is_removal_enabled();
        let tenant_ids = self.reads.applied.catalogue().tenant_ids();
        let suspended = tenant_ids.into_iter().filter_map(|id| self.suspension(id));
        RemovalStats {
            pending_for,
            is_overdue,
            suspended_tenants: if is_enabled { suspended.count() as u64 } else { 0 },
            expiry_failures: self.expiry_failures.load(Ordering::Relaxed),
            stalled_tenants: self.stalled_tenants().len() as u64,
        }
    }

    /// See [`crate::Engine::kept_events`].
    pub(crate) fn kept_events(&self) -> Vec<(&'static str, u64)> {
        let mut total = KeptEvents::default();
        let catalogue = self.reads.applied.catalogue();
        for (tenant_id, kept) in lock(&self.kept).iter() {
            if catalogue.tenant(*tenant_id).is_some_and(|it| it.retention.has_periods()) {
                add_kept(&mut total, kept);
            }
        }
        counts_of(&total)
    }

    /// Stops compaction and maintenance. The log must still be open.
    pub(crate) fn close(&self) {
        lock(&self.configured).take();
        self.compactor.stop();
    }
}

/// The ledgers that have removals after a position.
pub(crate) fn ledgers_after(applied: &AppliedState, position: u64) -> Vec<Arc<Ledger>> {
    let catalogue = applied.catalogue();
    let last = |ledger: &Ledger| catalogue.removals.last_of(ledger.stream.identity.tenant_id).any;
    catalogue.ledgers().filter(|ledger| last(ledger) > position).cloned().collect()
}

/// Tells compaction and repair what was removed.
struct AppliedRemovals {
    applied: Arc<AppliedState>,
    loader: BlockLoader,
}

impl Removals for AppliedRemovals {
    fn last_position(&self) -> u64 {
        self.applied.catalogue().removals.last_position.min(self.applied.position())
    }

    fn visit(&self, after: u64, visit: &mut dyn FnMut(Removal)) -> Result<(), Error> {
        let positions = after + 1..self.applied.position() + 1;
        for ledger in ledgers_after(&self.applied, after) {
            let tenant_id = ledger.stream.identity.tenant_id;
            visit_removals(&self.loader, &ledger, positions.clone(), None, |removal| {
                let position = removal.position;
                let is_expiry = removal.record.is_expiry();
                let keeps_hashes = matches!(removal.record, LedgerEntry::ExpireRanges(_));
                let mut add = |stream_id, offsets, keeps_hashes| {
                    visit(Removal {
                        position,
                        tenant_id,
                        stream_id,
                        offsets,
                        is_expiry,
                        keeps_hashes,
                    })
                };
                for (stream_id, offsets) in removal.ranges() {
                    add(stream_id, offsets, keeps_hashes);
                }
                if let Some(prefix) = removal.record.expired_prefix().filter(|_| keeps_hashes) {
                    add(prefix.stream_id, prefix.first_offset..prefix.end_offset, false);
                }
                true
            })?;
        }
        Ok(())
    }

    fn of_block(&self, stream_id: u64, offsets: Range<u64>) -> StreamRemovals {
        let catalogue = self.applied.catalogue();
        let Some(removed) = catalogue.removals.streams.get(&stream_id) else {
            let expired_below = if catalogue.is_deleted(stream_id) { u64::MAX } else { 0 };
            return StreamRemovals { expired_below, erased: Vec::new() };
        };
        let removed = lock(removed);
        let erased = removed.redacted(offsets);
        StreamRemovals { expired_below: removed.first_offset, erased }
    }
}
