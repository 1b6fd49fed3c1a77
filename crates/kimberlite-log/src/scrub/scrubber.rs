//! Reads all committed data in small steps, and keeps the known damage up to date.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::repair::DamagedRange;
use super::state_file::{self, ScrubCursor};
use super::walk::{self, Gap, SegmentWalk};
use crate::damage::REPAIR_ADVICE;
use crate::disk::Preallocation;
use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::errors::storage;
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::index::segment_index::{CommittedExtent, SegmentIndex, lock};
use crate::known_damage::{DamageRecord, KnownDamage};
use crate::reader::LogReader;
use crate::scan::UNCACHED_BYTES;

const DEFAULT_BYTES_PER_SECOND: u64 = 4 << 20;
/// The scrub pauses this many times longer than it works, so it takes at most 2 % of a slow or busy
/// disk's time.
const PAUSE_RATIO: u32 = 49;
/// A step that took longer was stalled or suspended, which says nothing about its cost.
const MAX_STEP_TIME: Duration = Duration::from_secs(2);
/// Keeps a small log from being read continuously.
const PASS_PAUSE: Duration = Duration::from_secs(30);
/// Progress is saved after steps 1, 2, 4 and so on, and then at this interval. A process therefore
/// keeps at least half of its progress, however briefly it runs.
const SAVE_INTERVAL_STEPS: u64 = 64;
/// How often the thread saves new damage and notices a new rate.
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
}

/// The outcome of [`Scrubber::step`].
#[derive(Clone, Copy, Debug)]
pub struct ScrubStep {
    min_pause: Duration,
}

impl ScrubStep {
    /// How long to wait before the next step, given the time that this one took.
    pub fn pause(self, elapsed: Duration) -> Duration {
        self.min_pause.max(elapsed.min(MAX_STEP_TIME) * PAUSE_RATIO)
    }
}

/// Scrubs an open log. A single node calls [`Scrubber::start`]; a member calls [`Scrubber::load`]
/// and schedules the steps itself.
#[derive(Debug)]
pub struct Scrubber {
    index: Arc<SegmentIndex>,
    bytes_per_second: AtomicU64,
    bytes: AtomicU64,
    passes: AtomicU64,
    progress: Mutex<Progress>,
    /// Dropping the sender stops the thread.
    thread: Mutex<Option<(mpsc::Sender<()>, JoinHandle<()>)>>,
}

#[derive(Debug, Default)]
struct Progress {
    cursor: ScrubCursor,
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
            thread: Mutex::default(),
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
        ScrubStats { bytes, passes, repairs: self.index.known_damage().repairs }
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
        let mut min_pause = POLL_INTERVAL;
        if rate > 0 && !progress.is_stopped {
            let bytes = self.advance(&mut progress.cursor);
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            min_pause = Duration::from_secs_f64(bytes as f64 / rate as f64);
            if progress.cursor.segment > progress.cursor.last_segment {
                progress.cursor = ScrubCursor::default();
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
        ScrubStep { min_pause }
    }

    /// Returns the number of bytes that it has read.
    fn advance(&self, cursor: &mut ScrubCursor) -> u64 {
        let active = self.index.complete_count() + 1;
        if !(1..=active).contains(&cursor.segment) {
            *cursor = ScrubCursor { segment: 1, last_segment: active, ..ScrubCursor::default() };
        }
        let from = *cursor;
        *cursor = ScrubCursor { segment: from.segment + 1, position: 0, next_index: 0, ..from };
        let Some(extent) = self.index.extent(from.segment) else { return 0 };
        let read = self.walk_from(from, extent).and_then(|reached| {
            let Some(reached) = reached else {
                return self.check(from.segment).map(|_| extent.end);
            };
            if reached.position < extent.end {
                *cursor = reached;
            } else {
                self.check_footer(from.segment)?;
            }
            Ok(reached.position - from.position)
        });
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
    ) -> Result<Option<ScrubCursor>, Error> {
        let known = self.index.damage_record(from.segment);
        let is_plain = known.ranges.is_empty() && from.position <= extent.end;
        let Some(file) = walk::open(&self.index, from.segment)?.filter(|_| is_plain) else {
            return Ok(None);
        };
        let mut walk = SegmentWalk::new(extent, &known, file)?;
        if from.position > 0 {
            (walk.position, walk.next_index) = (from.position, from.next_index);
        }
        let damage = walk.advance_to((from.position + 1).next_multiple_of(UNCACHED_BYTES))?;
        let SegmentWalk { position, next_index, .. } = walk;
        Ok(damage.is_none().then_some(ScrubCursor { position, next_index, ..from }))
    }

    /// A repair needs the footer, which can only be rebuilt while the segment is intact.
    fn check_footer(&self, segment: u64) -> Result<(), Error> {
        let footer = FooterId::of_segment(segment);
        if segment > self.index.indexed() {
            return Ok(());
        }
        self.index.files.close_footer(footer);
        if let Ok(file) = self.index.files.footer(footer) {
            // Not every system can bypass its cache.
            let _ = file.len().and_then(|len| file.drop_cache(0..len));
        }
        if self.index.is_intact(footer) { Ok(()) } else { self.index.rebuild(footer, false) }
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
        Ok(gaps.into_iter().map(|gap| DamagedRange::new(self.index.clone(), extent, gap)).collect())
    }

    /// Loads the saved state and scrubs in the thread `kimberlite-scrub` until [`Scrubber::stop`].
    /// Does nothing if the log is read-only or in memory, or if the thread is running.
    pub fn start(self: &Arc<Scrubber>) -> Result<(), Error> {
        let mut running = lock(&self.thread);
        if running.is_some() || self.index.files.disk().preallocation() == Preallocation::None {
            return Ok(());
        }
        self.load();
        let (scrubber, (stop, stopped)) = (self.clone(), mpsc::channel());
        let thread = thread::Builder::new().name("kimberlite-scrub".to_owned());
        let thread = thread.spawn(move || scrubber.run(&stopped)).map_err(|e| {
            Error::new(ErrorCode::Internal, format!("cannot start the scrub thread: {e}"))
        })?;
        *running = Some((stop, thread));
        Ok(())
    }

    /// Waits for the current step. Later steps and saves do nothing, and the thread exits.
    pub fn stop(&self) {
        if let Some((stop, thread)) = lock(&self.thread).take() {
            drop(stop);
            if thread.join().is_err() {
                tracing::error!("the scrub thread has panicked");
            }
        }
        lock(&self.progress).is_stopped = true;
    }

    fn run(&self, stopped: &mpsc::Receiver<()>) {
        // An operator may have repaired these segments while the log was closed.
        let mut unconfirmed = self.index.damage();
        let (mut wait, mut due) = (Duration::ZERO, Instant::now() + POLL_INTERVAL);
        while stopped.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
            let started = Instant::now();
            if let Some(damage) = unconfirmed.pop() {
                // The next pass reports a segment that cannot be opened.
                let _ = self.check(damage.segment);
                continue;
            }
            if started >= due {
                let pause = self.step().pause(started.elapsed());
                due = Instant::now() + pause;
            }
            if self.has_unsaved_damage() {
                self.save();
            }
            wait = due.saturating_duration_since(Instant::now()).min(POLL_INTERVAL);
        }
        if self.has_unsaved_damage() {
            self.save();
        }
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
