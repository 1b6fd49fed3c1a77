//! Schedules the passes of an open log.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};

use super::compression::Compression;
use super::damaged_block;
use super::free_space;
use super::pass::{Pass, PassOutcome, SkippedSegments};
use super::plan::Plan;
use super::progress::{PartialPass, Progress};
use super::removals::Removals;
use super::segment_copy::SegmentCopy;
use crate::disk::reserve::ReserveLoan;
use crate::encryption::converter::PendingConversion;
use crate::encryption::disk::EncryptedDisk;
use crate::errors::read_only;
use crate::format::block_location::BlockLocation;
use crate::index::checkpoint_files;
use crate::index::segment_index::{SegmentIndex, lock};
use crate::index::segment_indexer::SegmentIndexer;
use crate::maintenance::job::{JobKind, JobStep, cost_of};
use crate::maintenance::scheduler::Job;
use crate::options::LogOptions;
use crate::reader::LogReader;
use crate::space::fill::MIN_FILL_AHEAD_BYTES;

const DEFAULT_BYTES_PER_SECOND: u64 = 50_000_000;
/// With less free space, removals should not wait for their batch.
const URGENT_BELOW_BYTES: u64 = 4 * LogOptions::DEFAULT.segment_bytes;
/// The pause while the writer completes a segment, or the indexer writes a checkpoint.
const WAIT_PAUSE: Duration = Duration::from_millis(5);
/// Continuous removals during a conversion must not keep a pass from ever finishing.
const MAX_RESTARTS: u32 = 8;

/// How far compaction has come.
#[derive(Clone, Debug, Default)]
pub struct CompactionStatus {
    /// No file contains events that were removed at or before this position.
    pub compacted_through: u64,
    /// How much the current pass has processed.
    pub done_bytes: u64,
    /// The size of the segments in the current pass; 0 between passes.
    pub total_bytes: u64,
    /// The last failure, until a pass succeeds.
    pub obstacle: Option<Error>,
}

/// The outcome of [`Compactor::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionStep {
    /// Nothing is due.
    Idle,
    /// The segment with this position must be completed first.
    Roll(u64),
    /// The disk is full. Rolling to this position makes a single node's writer free its space.
    MakeRoom(u64),
    /// The segment indexer has to catch up first.
    Waiting,
    /// It has made progress, for which the rate limit allows this much time.
    Worked(Duration),
}

impl CompactionStep {
    /// How long a caller without a [`crate::Scheduler`] should wait before the next step, given the
    /// time that this one took.
    pub fn pause(self, elapsed: Duration) -> Duration {
        match self {
            CompactionStep::Worked(Duration::ZERO) | CompactionStep::MakeRoom(_) => Duration::ZERO,
            CompactionStep::Worked(allowed) => {
                allowed.saturating_sub(elapsed).max(cost_of(elapsed))
            }
            CompactionStep::Idle | CompactionStep::Roll(_) | CompactionStep::Waiting => WAIT_PAUSE,
        }
    }
}

/// Deletes removed events from the files of an open log, and compresses cold segments. A log must
/// have only one compactor.
pub struct Compactor {
    pub(super) index: Arc<SegmentIndex>,
    pub(super) encrypted_disk: OnceLock<EncryptedDisk>,
    indexer: Option<Weak<SegmentIndexer>>,
    pub(crate) removals: Arc<dyn Removals>,
    bytes_per_second: AtomicU64,
    requested: AtomicU64,
    /// The number of repairs when the segments were last checked for staleness.
    checked_repairs: AtomicU64,
    is_stopped: AtomicBool,
    status: Mutex<CompactionStatus>,
    /// Locked after `status`.
    by_tenant: Mutex<TenantProgress>,
    /// Held during a step.
    pub(super) work: Mutex<Work>,
    compaction_job: Mutex<Option<Job>>,
    pub(super) compression_job: Mutex<Option<Job>>,
}

/// What tells the tenants' progress from that of the whole log.
#[derive(Default)]
struct TenantProgress {
    /// Absent unless it describes the current files.
    partial: Option<PartialPass>,
    /// Those of the last partial pass. After a restart, the next pass finds their errors again.
    skipped: SkippedSegments,
    /// Whether the status's obstacle is a skipped segment, which only stuck tenants wait for.
    is_obstacle_skipped: bool,
    /// The position of the partial pass that the last step has ended, if it did.
    paused_at: Option<u64>,
}

/// At most one copy exists at a time, because all have the same temporary name.
#[derive(Default)]
pub(super) struct Work {
    progress: Progress,
    /// The position of the next pass, while it waits for its segment and checkpoint.
    target: Option<u64>,
    pass: Option<Pass>,
    /// How often the pass was restarted in order to include newer removals.
    restarts: u32,
    /// Lasts until the pass ends or fails.
    loan: Option<ReserveLoan>,
    /// The copy of a segment that arrived with expired blocks.
    packing: Option<SegmentCopy>,
    pub compression: Compression,
}

impl Work {
    pub(super) fn is_compacting(&self) -> bool {
        self.target.is_some() || self.pass.is_some() || self.packing.is_some()
    }
}

impl fmt::Debug for Compactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Compactor").field(&self.status()).finish()
    }
}

impl Compactor {
    /// Reads the recorded progress and the headers of compacted segments, and deletes the runs and
    /// checkpoints that contradict them.
    pub fn new(reader: &LogReader, removals: Arc<dyn Removals>) -> Compactor {
        let index = reader.index().segments.clone();
        let progress = Progress::read(&index).unwrap_or_default();
        index.reject_outdated_runs(&progress.segments);
        checkpoint_files::remove_superseded(index.files.disk(), index.identity, progress.through);
        let compactor = Compactor {
            index,
            encrypted_disk: OnceLock::new(),
            indexer: reader.indexer.clone(),
            removals,
            bytes_per_second: AtomicU64::new(DEFAULT_BYTES_PER_SECOND),
            requested: AtomicU64::new(0),
            checked_repairs: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
            status: Mutex::default(),
            by_tenant: Mutex::default(),
            work: Mutex::new(Work { progress, ..Work::default() }),
            compaction_job: Mutex::default(),
            compression_job: Mutex::default(),
        };
        compactor.check_segments(&lock(&compactor.work).progress);
        compactor
    }

    /// Limits how many bytes of segments it processes per second. The default is 50 million.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    pub(super) fn rate(&self) -> u64 {
        self.bytes_per_second.load(Ordering::Relaxed)
    }

    /// The position of the newest applied removal; 0 if there is none.
    pub fn last_removal(&self) -> u64 {
        self.removals.last_position()
    }

    /// Makes the removals up to a position due, including any that are applied only later.
    pub fn request(&self, position: u64) {
        self.requested.fetch_max(position, Ordering::SeqCst);
        // Other tenants' removals must not wait for the next attempt at a skipped segment.
        let is_newer = lock(&self.by_tenant).paused_at.is_some_and(|paused| paused < position);
        if is_newer {
            self.index.files.scheduler.retry_now(JobKind::Compaction);
        }
    }

    /// Its progress. It does not access the disk.
    pub fn status(&self) -> CompactionStatus {
        lock(&self.status).clone()
    }

    /// Its progress with one tenant's removals, which a segment that cannot be rewritten delays
    /// only if it contains some of their events. It does not access the disk.
    #[doc(hidden)]
    pub fn status_of(&self, tenant_id: u64) -> CompactionStatus {
        let whole = lock(&self.status);
        let by_tenant = lock(&self.by_tenant);
        let mut status = whole.clone();
        if by_tenant.is_obstacle_skipped {
            status.obstacle = None;
        }
        let Some(partial) = &by_tenant.partial else { return status };
        status.compacted_through =
            whole.compacted_through.max(partial.compacted_through(tenant_id));
        if let Some(stuck) = partial.stuck.get(&tenant_id) {
            let unknown = || {
                let detail = format!("the last pass could not rewrite segment {}", stuck.segment);
                Error::new(ErrorCode::Storage, detail)
            };
            let skipped = by_tenant.skipped.get(&stuck.segment).cloned();
            status.obstacle = skipped.or(whole.obstacle.clone()).or_else(|| Some(unknown()));
        }
        status
    }

    /// Whether a step would do anything. It does not access the disk.
    pub fn has_work(&self) -> bool {
        let has_unpacked = !lock(&self.index.unpacked).is_empty();
        self.check_writable().is_ok() && (has_unpacked || self.is_due() || self.has_new_repairs())
    }

    /// Whether segments that have arrived with expired blocks wait to be packed, and take more than
    /// about `max_bytes` besides the first one. On a disk that is nearly full, any are too many.
    pub fn is_packing_behind(&self, max_bytes: u64) -> bool {
        let unpacked = lock(&self.index.unpacked).clone();
        let waiting = unpacked.iter().skip(1).filter_map(|segment| self.index.summary(*segment));
        waiting.map(|summary| summary.end + MIN_FILL_AHEAD_BYTES).sum::<u64>() > max_bytes
            || (!unpacked.is_empty() && self.is_urgent())
    }

    /// Whether the disk is so full that pending removals should be compacted now.
    pub fn is_urgent(&self) -> bool {
        let files = &self.index.files;
        files.reserve.is_spent()
            || files.disk().free_bytes().is_some_and(|free| free < URGENT_BELOW_BYTES)
    }

    fn is_due(&self) -> bool {
        let through = lock(&self.status).compacted_through;
        self.requested.load(Ordering::SeqCst) > through && self.removals.last_position() > through
    }

    fn has_new_repairs(&self) -> bool {
        self.index.known_damage().changes() != self.checked_repairs.load(Ordering::SeqCst)
    }

    pub(super) fn check_writable(&self) -> Result<(), Error> {
        let is_closed = self.indexer.as_ref().is_some_and(|indexer| indexer.strong_count() == 0);
        if is_closed || self.is_stopped.load(Ordering::SeqCst) {
            return Err(Error::new(ErrorCode::Closed, "the database was closed during compaction"));
        }
        if self.index.files.disk().is_read_only() { Err(read_only()) } else { Ok(()) }
    }

    /// Publishes the progress. Stale segments and interrupted passes are due at once.
    fn check_segments(&self, progress: &Progress) {
        let repairs = self.index.known_damage().changes();
        let stale = progress.stale(&self.index);
        self.request(progress.newest());
        let mut status = lock(&self.status);
        status.compacted_through = if stale.is_empty() { progress.through } else { 0 };
        let partial = progress.partial.as_ref().filter(|partial| stale.is_subset(&partial.stale));
        lock(&self.by_tenant).partial = partial.cloned();
        self.checked_repairs.store(repairs, Ordering::SeqCst);
    }

    /// Processes 64 KiB, or up to 1 MiB while the log is idle. After an error, the next step starts
    /// a new attempt, which keeps the segments that are done.
    pub fn step(&self) -> Result<CompactionStep, Error> {
        let work = &mut *lock(&self.work);
        self.check_writable()?;
        let result = self.advance(work).map_err(|error| free_space::explain(&self.index, error));
        if result.is_err() || (work.pass.is_none() && work.target.is_none()) {
            work.loan = None;
        }
        let (mut status, pass) = (lock(&self.status), work.pass.as_ref());
        (status.done_bytes, status.total_bytes) =
            pass.map_or((0, 0), |pass| (pass.done_bytes(), pass.total_bytes));
        if let Some(error) = result.as_ref().err().or(pass.and_then(Pass::failure)) {
            status.obstacle = Some(error.clone());
            let mut by_tenant = lock(&self.by_tenant);
            by_tenant.is_obstacle_skipped = result.is_ok() || by_tenant.paused_at.is_some();
        }
        result
    }

    /// A repair unpacks its segment, and may bring back removed events.
    pub(super) fn note_repairs(&self, work: &mut Work) {
        if self.has_new_repairs() {
            (work.pass, work.packing, work.compression) = (None, None, Compression::default());
            self.check_segments(&work.progress);
            self.index.wake_compression();
        }
    }

    fn advance(&self, work: &mut Work) -> Result<CompactionStep, Error> {
        lock(&self.by_tenant).paused_at = None;
        self.note_repairs(work);
        if work.pass.as_ref().is_none_or(Pass::is_between_segments) && self.pack_received(work) {
            // It has to keep up with replication, and writes little.
            return Ok(CompactionStep::Worked(Duration::ZERO));
        }
        if work.restarts < MAX_RESTARTS
            && work.pass.take_if(|pass| self.would_reencrypt(pass.position())).is_some()
        {
            work.restarts += 1;
        }
        let Some(mut pass) = work.pass.take() else { return self.begin_pass(work) };
        let stepped = pass.step(&mut work.progress);
        if let Some(bytes) =
            stepped.map_or_else(|| self.index.apply_patches(), |it| Ok(Some(it)))?
        {
            work.pass = Some(pass);
            let seconds = bytes as f64 / self.rate() as f64;
            return Ok(CompactionStep::Worked(Duration::from_secs_f64(seconds)));
        }
        work.restarts = 0;
        let position = pass.position();
        match pass.finish(&mut work.progress, &*self.removals)? {
            PassOutcome::Complete => lock(&self.by_tenant).skipped.clear(),
            PassOutcome::Partial(skipped) => return self.end_partially(work, position, skipped),
        }
        lock(&self.status).obstacle = None;
        self.check_segments(&work.progress);
        if self.encrypted_disk.get().is_some() && self.index.has_copies() {
            // The background work on runs may have waited for this pass.
            self.index.wake_for_runs();
        }
        tracing::info!(position = work.progress.through, "removed events are deleted from disk");
        Ok(CompactionStep::Worked(Duration::ZERO))
    }

    /// Publishes a partial pass. Fails with its first error, unless later removals are due.
    fn end_partially(
        &self,
        work: &Work,
        position: u64,
        mut skipped: SkippedSegments,
    ) -> Result<CompactionStep, Error> {
        let failure = skipped.values().next().cloned();
        for error in skipped.values_mut() {
            *error = free_space::explain(&self.index, error.clone());
        }
        lock(&self.by_tenant).skipped = skipped;
        self.check_segments(&work.progress);
        lock(&self.by_tenant).paused_at = Some(position);
        let due = self.requested.load(Ordering::SeqCst).min(self.removals.last_position());
        match failure {
            Some(failure) if due <= position => Err(failure),
            _ => Ok(CompactionStep::Worked(Duration::ZERO)),
        }
    }

    /// Whether a copy that has only the removals up to a position could write the events of a newer
    /// one under a new key.
    pub(super) fn would_reencrypt(&self, position: u64) -> bool {
        self.encrypted_disk.get().is_some_and(|disk| disk.pending() != PendingConversion::default())
            && self.removals.last_position() > position
    }

    fn begin_pass(&self, work: &mut Work) -> Result<CompactionStep, Error> {
        if !self.is_due() {
            work.target = None;
            return Ok(CompactionStep::Idle);
        }
        work.compression.copy = None;
        let position = work.target.unwrap_or_else(|| self.removals.last_position());
        let last_segment = self.index.segment_to_search(position);
        let is_outside = |segment| !(1..=last_segment).contains(segment);
        if position < work.progress.newest() || work.progress.segments.keys().any(is_outside) {
            // The log is not the one that the record describes, so nothing in it can be trusted.
            work.progress = Progress::default();
        }
        let (is_first_try, files) = (work.target.replace(position).is_none(), &self.index.files);
        let is_active = last_segment > self.index.complete_count();
        if is_active && !(is_first_try && self.spares_active(&work.progress, position)) {
            return Ok(CompactionStep::Roll(position));
        }
        if work.loan.is_none() && files.reserve.is_needed(files.disk()) {
            work.loan = Some(files.reserve.lend(files.disk()));
            return Ok(CompactionStep::MakeRoom(position));
        }
        if let Some(indexer) = self.indexer().filter(|_| !is_active)
            && !indexer.supersede_checkpoints(position, &mut || self.until_stopped()).map_err(
                |error| damaged_block::advise(&self.index, self.index.indexed() + 1, error),
            )?
        {
            return Ok(CompactionStep::Waiting);
        }
        work.target = None;
        // The search opens every compacted segment, and is repeated before the pass is reported.
        let CompactionStatus { compacted_through, obstacle, .. } = self.status();
        let is_suspect = obstacle.is_some() || compacted_through < work.progress.through.max(1);
        let stale = if is_suspect { work.progress.stale(&self.index) } else { Default::default() };
        let plan = Plan::new(&self.index, &*self.removals, &work.progress, position, &stale)?;
        work.pass = Some(Pass::new(self.index.clone(), plan));
        Ok(CompactionStep::Worked(Duration::ZERO))
    }

    /// Prepares a pass that leaves the active segment as it is, if only earlier segments have
    /// events that are due. Otherwise, daily expiry would complete a segment every day.
    fn spares_active(&self, progress: &Progress, position: u64) -> bool {
        let mut is_earlier = !self.is_urgent() && progress.stale(&self.index).is_empty();
        let mut page = None;
        let visited = self.removals.visit(progress.through, &mut |removal| {
            is_earlier = is_earlier
                && removal.is_expiry
                && self
                    .index
                    .segments_with(removal.stream_id, removal.offsets, &mut page)
                    .is_some();
        });
        let indexer = self.indexer().filter(|_| is_earlier && visited.is_ok());
        indexer.is_some_and(|it| it.checkpoint_active(position, &mut || self.until_stopped()))
    }

    /// A new member would otherwise need space for all expired events until it has caught up.
    /// Returns whether there was work.
    fn pack_received(&self, work: &mut Work) -> bool {
        let Some(segment) = lock(&self.index.unpacked).front().copied() else { return false };
        work.compression.copy = None;
        let is_packed = || matches!(self.index.files.packing().packed_header(segment), Ok(Some(_)));
        if (work.packing.is_some() || !is_packed())
            && let Err(error) = SegmentCopy::repack(&self.index, segment, &mut work.packing)
        {
            tracing::warn!(%error, "a segment stays unpacked until the next compaction");
        }
        if work.packing.is_none() {
            lock(&self.index.unpacked).pop_front();
        }
        true
    }

    /// Replaces a damaged block, all of whose events are removed, by its compacted form. The damage
    /// stays known until the segment is checked again.
    #[doc(hidden)]
    pub fn replace_damaged(&self, location: &BlockLocation, bytes: &[u8]) -> Result<(), Error> {
        self.check_writable()?;
        self.between_steps(|index| damaged_block::overwrite(index, location, bytes))?;
        self.index.files.scheduler.retry_now(JobKind::Compaction);
        Ok(())
    }

    /// Runs `work` on the log while no segment, footer or run is being replaced.
    pub(crate) fn between_steps<T>(&self, work: impl FnOnce(&SegmentIndex) -> T) -> T {
        let _compaction = lock(&self.work);
        let _merges = self.index.pause_runs();
        work(&self.index)
    }

    pub(super) fn indexer(&self) -> Option<Arc<SegmentIndexer>> {
        self.indexer.as_ref()?.upgrade()
    }

    pub(super) fn until_stopped(&self) -> ControlFlow<()> {
        match self.is_stopped.load(Ordering::SeqCst) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    fn step_and_roll(
        &self,
        roll: &dyn Fn(u64) -> Result<(), Error>,
    ) -> Result<CompactionStep, Error> {
        let step = self.step()?;
        if let CompactionStep::Roll(position) | CompactionStep::MakeRoom(position) = step
            && let Err(error) = roll(position)
        {
            let error = free_space::explain(&self.index, error);
            lock(&self.work).loan = None;
            lock(&self.status).obstacle = Some(error.clone());
            lock(&self.by_tenant).is_obstacle_skipped = false;
            return Err(error);
        }
        Ok(step)
    }

    /// Compacts all applied removals, without a rate limit. `roll` must make the writer call
    /// [`crate::LogWriter::roll`] with its argument, and need not wait for that.
    pub fn run(&self, roll: &dyn Fn(u64) -> Result<(), Error>) -> Result<(), Error> {
        let (position, mut previous) = (self.removals.last_position(), CompactionStep::Idle);
        self.request(position);
        while self.has_new_repairs() || self.status().compacted_through < position {
            let step = self.step_and_roll(roll)?;
            if step == previous && !matches!(step, CompactionStep::Worked(_)) {
                thread::sleep(WAIT_PAUSE);
            }
            previous = step;
        }
        Ok(())
    }

    /// Does what is due in the background, and retries after failures. Call it periodically. For
    /// `roll`, of which it keeps the first, see [`Compactor::run`].
    pub fn run_in_background(
        self: &Arc<Compactor>,
        roll: impl Fn(u64) -> Result<(), Error> + Send + 'static,
    ) {
        let mut job = lock(&self.compaction_job);
        if !self.has_work() {
            return;
        }
        let job = job.get_or_insert_with(|| {
            let compactor = Arc::downgrade(self);
            let step =
                move || compactor.upgrade().map_or(Ok(JobStep::IDLE), |it| it.job_step(&roll));
            self.index.files.scheduler.add(JobKind::Compaction, Box::new(step))
        });
        if let Err(error) = job.wake() {
            tracing::error!(%error, "cannot start compaction");
        }
    }

    fn job_step(&self, roll: &dyn Fn(u64) -> Result<(), Error>) -> Result<JobStep, Error> {
        let step = match self.has_work().then(|| self.step_and_roll(roll)).transpose() {
            Ok(None | Some(CompactionStep::Idle)) => JobStep::IDLE,
            Ok(Some(CompactionStep::Worked(allowed))) => {
                let bytes = (allowed.as_secs_f64() * self.rate() as f64).round() as u64;
                JobStep::processed(bytes, self.rate())
            }
            Ok(Some(waiting)) => JobStep::again_after(waiting.pause(Duration::ZERO)),
            Err(_) if self.check_writable().is_err() => JobStep::IDLE,
            Err(error) => return Err(error),
        };
        let CompactionStatus { done_bytes, total_bytes, obstacle, .. } = self.status();
        Ok(step.with_pending(total_bytes.saturating_sub(done_bytes)).with_obstacle(obstacle))
    }

    /// Waits for the current step and ends all work. Call it before closing the log.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        drop([&self.compaction_job, &self.compression_job].map(|job| lock(job).take()));
        *lock(&self.work) = Work::default();
        self.index.stop_merge();
    }
}
