//! Reads all committed data in small steps, and keeps the known damage up to date.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kimberlite_wire::Error;

use super::parity_repair;
use super::repair::DamagedRange;
use super::state_file::{self, ScrubCursor};
use super::walk::{self, Gap, SegmentWalk};
use crate::damage::REPAIR_ADVICE;
use crate::disk::Preallocation;
use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::errors::storage;
use crate::format::file_names;
use crate::index::segment_check::SegmentCheck;
use crate::index::segment_index::{CommittedExtent, SegmentIndex, lock};
use crate::known_damage::{DamageRecord, KnownDamage};
use crate::maintenance::job::{JobKind, JobStep};
use crate::maintenance::scheduler::Job;
use crate::reader::LogReader;
use crate::scan::UNCACHED_BYTES;

const DEFAULT_BYTES_PER_SECOND: u64 = 4 << 20;
/// Keeps a small log from being read continuously.
const PASS_PAUSE: Duration = Duration::from_secs(30);
/// Progress is saved after steps 1, 2, 4 and so on, and then at this interval. A process therefore
/// keeps at least half of its progress, however briefly it runs.
const SAVE_INTERVAL_STEPS: u64 = 64;
/// How often a single node saves new damage, and a suspended scrub looks for a new rate.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubStats {
    /// Bytes that the scrub has validated.
    pub bytes: u64,
    /// Completed passes over the log.
    pub passes: u64,
    /// Damaged ranges that were rewritten.
    pub repairs: u64,
    /// Files of the index that had valid checksums, but did not agree with the log. This includes
    /// those that a verification has found.
    pub index_mismatches: u64,
}

/// The outcome of [`Scrubber::step`].
#[derive(Clone, Copy, Debug)]
pub struct ScrubStep {
    bytes: u64,
    min_pause: Duration,
}

impl ScrubStep {
    /// How long to wait before the next step, given the time that this one took.
    pub fn pause(self, elapsed: Duration) -> Duration {
        self.min_pause.max(JobKind::Scrub.pause_after(elapsed))
    }
}

/// Scrubs an open log. A single node calls [`Scrubber::start`]; a member calls [`Scrubber::load`]
/// and [`Scrubber::schedule`], and saves new damage itself.
#[derive(Debug)]
pub struct Scrubber {
    index: Arc<SegmentIndex>,
    bytes_per_second: AtomicU64,
    bytes: AtomicU64,
    passes: AtomicU64,
    progress: Mutex<Progress>,
    jobs: Mutex<Vec<Job>>,
}

#[derive(Debug, Default)]
struct Progress {
    cursor: ScrubCursor,
    index_check: SegmentCheck,
    steps: u64,
    /// The content of the state file.
    saved: Vec<u8>,
    has_save_failed: bool,
    is_stopped: bool,
}

impl From<&LogReader> for Scrubber {
    fn from(reader: &LogReader) -> Scrubber {
        Scrubber {
            index: reader.index().segments.clone(),
            bytes_per_second: AtomicU64::new(DEFAULT_BYTES_PER_SECOND),
            bytes: AtomicU64::new(0),
            passes: AtomicU64::new(0),
            progress: Mutex::default(),
            jobs: Mutex::default(),
        }
    }
}

impl Scrubber {
    /// Limits the read rate; 0 suspends the scrub. The default is 4 MiB per second.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// The limit of the read rate, in bytes per second.
    pub fn rate(&self) -> u64 {
        self.bytes_per_second.load(Ordering::Relaxed)
    }

    /// What it has done so far.
    pub fn stats(&self) -> ScrubStats {
        let [bytes, passes] = [&self.bytes, &self.passes].map(|n| n.load(Ordering::Relaxed));
        let index_mismatches = self.index.mismatches.load(Ordering::Relaxed);
        ScrubStats { bytes, passes, repairs: self.index.known_damage().repairs, index_mismatches }
    }

    /// Restores the progress and the known damage of the previous process.
    pub fn load(&self) {
        let salt = self.index.identity.salt;
        let (cursor, stored) = state_file::read(self.index.files.disk(), salt).unwrap_or_default();
        let saved = state_file::encode(salt, cursor, &stored);
        *lock(&self.progress) = Progress { cursor, saved, ..Progress::default() };
        for (segment, mut record) in stored.segments {
            // Recovery has validated or truncated everything after the committed data.
            let end = self.index.extent(segment).map_or(0, |extent| extent.end);
            let mut known = self.index.known_damage();
            known.has_changed = true;
            for (start, (end, why)) in record.ranges.range(..end) {
                known.add(segment, *start..*end, why);
            }
            if let Some(known) = known.segments.get_mut(&segment) {
                known.rejected_blocks.append(&mut record.rejected_blocks);
            }
        }
    }

    /// Whether the known damage has changed since the last [`Scrubber::save`].
    pub fn has_unsaved_damage(&self) -> bool {
        self.index.known_damage().has_changed
    }

    /// Makes the progress and the known damage durable. If that fails, each step tries again.
    pub fn save(&self) {
        let mut progress = lock(&self.progress);
        let bytes = {
            let mut known = self.index.known_damage();
            known.has_changed = false;
            state_file::encode(self.index.identity.salt, progress.cursor, &known)
        };
        if bytes == progress.saved || progress.is_stopped {
            return;
        }
        let disk = self.index.files.disk();
        let written = write_atomically(disk, state_file::NAME, &bytes, &mut unthrottled);
        let had_failed = std::mem::replace(&mut progress.has_save_failed, written.is_err());
        match written {
            Ok(_) => progress.saved = bytes,
            Err(error) if !had_failed => tracing::warn!(%error, "cannot save the scrub's state"),
            Err(_) => {}
        }
    }

    /// Validates about 2 MiB. If it finds damage, it checks that whole segment.
    pub fn step(&self) -> ScrubStep {
        let rate = self.rate();
        let mut progress = lock(&self.progress);
        let (mut bytes, mut min_pause) = (0, POLL_INTERVAL);
        if rate > 0 && !progress.is_stopped {
            let Progress { cursor, index_check, .. } = &mut *progress;
            if !index_check.is_reading_run() {
                bytes = self.advance(cursor, index_check);
                self.bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            bytes += index_check.read_run(&self.index);
            min_pause = Duration::from_secs_f64(bytes as f64 / rate as f64);
            if cursor.segment > cursor.last_segment && !index_check.is_reading_run() {
                *cursor = ScrubCursor::default();
                self.passes.fetch_add(1, Ordering::Relaxed);
                min_pause += PASS_PAUSE;
            }
        }
        progress.steps += 1;
        let Progress { cursor, steps, has_save_failed, .. } = *progress;
        drop(progress);
        let is_due = steps.is_power_of_two() || steps.is_multiple_of(SAVE_INTERVAL_STEPS);
        if is_due || cursor == ScrubCursor::default() || has_save_failed {
            self.save();
        }
        ScrubStep { bytes, min_pause }
    }

    /// Returns the number of bytes that it has read.
    fn advance(&self, cursor: &mut ScrubCursor, index_check: &mut SegmentCheck) -> u64 {
        let active = self.index.complete_count() + 1;
        if !(1..=active).contains(&cursor.segment) {
            *cursor = ScrubCursor { segment: 1, last_segment: active, ..ScrubCursor::default() };
        }
        let from = *cursor;
        *cursor = ScrubCursor { segment: from.segment + 1, position: 0, next_index: 0, ..from };
        let Some(extent) = self.index.extent(from.segment) else { return 0 };
        if from.position == 0 {
            index_check.begin(&self.index, from.segment);
        }
        let read = self.walk_from(from, extent, index_check).and_then(|reached| {
            let Some(reached) = reached else {
                return self.check(from.segment).map(|_| extent.end);
            };
            if reached.position < extent.end {
                *cursor = reached;
            } else {
                self.index.check_parity(from.segment);
                index_check.finish(&self.index, from.segment)?;
            }
            Ok(reached.position - from.position)
        });
        if cursor.segment > from.segment {
            index_check.leave(&self.index, from.segment);
        }
        read.unwrap_or_else(|error| {
            tracing::warn!(%error, segment = from.segment, "cannot scrub a segment");
            UNCACHED_BYTES
        })
    }

    /// `None` if the segment needs a full check. A cursor from before an offline repair can look
    /// like damage, so nothing is recorded here.
    fn walk_from(
        &self,
        from: ScrubCursor,
        extent: CommittedExtent,
        index_check: &mut SegmentCheck,
    ) -> Result<Option<ScrubCursor>, Error> {
        let known = self.index.damage_record(from.segment);
        let is_plain = known.ranges.is_empty() && from.position <= extent.end;
        let Some(file) = walk::open(&self.index, from.segment)?.filter(|_| is_plain) else {
            return Ok(None);
        };
        let mut walk = SegmentWalk::new(extent, &known, file)?;
        walk.index_check = Some(index_check);
        if from.position > 0 {
            (walk.position, walk.next_index) = (from.position, from.next_index);
        }
        let damage = walk.advance_to((from.position + 1).next_multiple_of(UNCACHED_BYTES))?;
        let SegmentWalk { position, next_index, .. } = walk;
        Ok(damage.is_none().then_some(ScrubCursor { position, next_index, ..from }))
    }

    /// Reads a segment's committed data from the disk, and returns its damaged ranges. They replace
    /// the damage that was known there.
    pub fn check(&self, segment: u64) -> Result<Vec<DamagedRange>, Error> {
        let Some(extent) = self.index.extent(segment) else { return Ok(Vec::new()) };
        let before = self.index.damage_record(segment);
        let gaps = match walk::open(&self.index, segment)? {
            Some(file) => {
                if !before.ranges.is_empty() {
                    // An interrupted repair may have left bytes that are only in the cache.
                    let synced = file.sync_data();
                    synced.map_err(|e| storage(format_args!("sync segment {segment}"), &e))?;
                }
                let gaps = SegmentWalk::new(extent, &before, file.clone())?.gaps()?;
                if gaps.is_empty() && extent.summary.is_some() {
                    // Readers may still have the descriptor of a file that was replaced.
                    self.index.files.add_segment(segment, &file);
                }
                gaps
            }
            None => {
                let indexes = extent.header.first_index..extent.next_index;
                vec![Gap { bytes: 0..extent.end, indexes, why: "the file is missing" }]
            }
        };
        replace_damage(&mut self.index.known_damage(), extent, &before, &gaps);
        if gaps.is_empty() && !before.ranges.is_empty() {
            // Its parity file may date from the time of the damage.
            self.index.request_parity(segment);
        }
        Ok(gaps.into_iter().map(|gap| DamagedRange::new(self.index.clone(), extent, gap)).collect())
    }

    /// Repairs a complete segment from its parity file. Returns `false` if the segment is intact,
    /// or if that file cannot repair all of its damage.
    #[doc(hidden)]
    pub fn repair_from_parity(&self, segment: u64, dry_run: bool) -> Result<bool, Error> {
        if self.index.summary(segment).is_none() {
            return Ok(false);
        }
        let disk = self.index.files.packing();
        let is_repairable =
            self.index.with_parity_locked(|| parity_repair::repair(disk, segment, dry_run))?;
        if is_repairable && !dry_run {
            self.index.known_damage().repairs += 1;
            self.check(segment)?;
            self.index.files.scheduler.retry_now(JobKind::Compaction);
        }
        Ok(is_repairable)
    }

    /// Repairs one damaged segment that was not `tried` during this pass of the scrub.
    fn repair_next(&self, tried: &mut BTreeSet<(u64, u64)>) {
        let pass = self.passes.load(Ordering::Relaxed);
        tried.retain(|(tried_in, _)| *tried_in == pass);
        let damaged = self.index.damage().into_iter().map(|damage| damage.segment);
        let mut complete = damaged.filter(|segment| self.index.summary(*segment).is_some());
        let Some(segment) = complete.find(|segment| tried.insert((pass, *segment))) else { return };
        match self.repair_from_parity(segment, false) {
            Ok(true) => _ = tried.remove(&(pass, segment)),
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "a damaged segment stays unrepaired"),
        }
    }

    /// Loads the saved state, and then scrubs and repairs from parity files in the background until
    /// [`Scrubber::stop`]. Does nothing if the log is read-only or in memory, or if it is being
    /// scrubbed.
    pub fn start(self: &Arc<Scrubber>) -> Result<(), Error> {
        let jobs = &mut *lock(&self.jobs);
        if !jobs.is_empty() || self.index.files.disk().preallocation() == Preallocation::None {
            return Ok(());
        }
        self.load();
        // An operator may have repaired these segments while the log was closed.
        let mut unconfirmed = self.index.damage();
        let mut tried = BTreeSet::new();
        self.add_job(jobs, move |scrubber| {
            if let Some(damage) = unconfirmed.pop() {
                // The next pass reports a segment that cannot be opened.
                let _ = scrubber.check(damage.segment);
                return JobStep::again_after(Duration::ZERO);
            }
            scrubber.repair_next(&mut tried);
            scrubber.save_damage();
            JobStep::again_after(POLL_INTERVAL)
        })?;
        self.add_passes(jobs, POLL_INTERVAL)
    }

    /// Takes steps in the background, the first after `delay`, until [`Scrubber::stop`].
    pub fn schedule(self: &Arc<Scrubber>, delay: Duration) -> Result<(), Error> {
        self.add_passes(&mut lock(&self.jobs), delay)
    }

    fn add_passes(self: &Arc<Scrubber>, jobs: &mut Vec<Job>, delay: Duration) -> Result<(), Error> {
        let mut delay = Some(delay);
        self.add_job(jobs, move |scrubber| {
            let ScrubStep { bytes, min_pause } = match delay.take() {
                Some(min_pause) => ScrubStep { bytes: 0, min_pause },
                None => scrubber.step(),
            };
            JobStep { bytes, ..JobStep::again_after(min_pause) }
        })
    }

    fn add_job(
        self: &Arc<Scrubber>,
        jobs: &mut Vec<Job>,
        mut step: impl FnMut(&Scrubber) -> JobStep + Send + 'static,
    ) -> Result<(), Error> {
        let scrubber = Arc::downgrade(self);
        let step = move || Ok(scrubber.upgrade().map_or(JobStep::IDLE, |it| step(&it)));
        let job = self.index.files.scheduler.add(JobKind::Scrub, Box::new(step));
        job.wake().map(|()| jobs.push(job))
    }

    fn save_damage(&self) {
        if self.has_unsaved_damage() {
            self.save();
        }
    }

    /// Waits for the current step. Later steps and saves do nothing.
    pub fn stop(&self) {
        let jobs = std::mem::take(&mut *lock(&self.jobs));
        if !jobs.is_empty() {
            drop(jobs);
            self.save_damage();
        }
        lock(&self.progress).is_stopped = true;
    }
}

/// Replaces the ranges that were known `before` a check by its result. Damage that was found during
/// the check, or beyond the checked extent, stays known.
fn replace_damage(
    known: &mut KnownDamage,
    extent: CommittedExtent,
    before: &DamageRecord,
    gaps: &[Gap],
) {
    let segment = extent.header.segment;
    let file = file_names::segment(segment);
    let end = if extent.summary.is_some() { u64::MAX } else { extent.end };
    let record = known.segments.entry(segment).or_default();
    record.ranges.retain(|start, _| *start >= end || !before.ranges.contains_key(start));
    if gaps.is_empty() && record.ranges.is_empty() {
        known.segments.remove(&segment);
        if !before.ranges.is_empty() {
            known.has_changed = true;
            known.healed += 1;
            tracing::warn!(file, "a damaged segment is intact again");
        }
    }
    for Gap { bytes, why, .. } in gaps {
        if known.add(segment, bytes.clone(), why) && !before.overlaps(bytes) {
            let position = bytes.start;
            tracing::error!(file, position, why, "stored data is damaged: {REPAIR_ADVICE}");
        }
    }
}
