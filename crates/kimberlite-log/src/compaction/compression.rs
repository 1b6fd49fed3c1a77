//! Compresses cold segments, the oldest first. It stores no progress: the files' headers say what
//! remains.
//!
//! Compression is a copy without removals. It runs under the compactor's lock and gives way to
//! every pass, so it can never bring back events that a pass has deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};

use super::compactor::{Compactor, Work};
use super::segment_copy::SegmentCopy;
use crate::disk::replacement::remove_if_present;
use crate::errors::storage;
use crate::format::file_names::COMPRESS;
use crate::index::segment_index::lock;
use crate::maintenance::job::{JobKind, JobStep};

/// How many headers one step reads in search of an uncompressed segment.
const HEADERS_PER_STEP: usize = 32;
/// The pause while compaction runs.
const YIELD_PAUSE: Duration = Duration::from_millis(100);
/// How often the clock is compared with the oldest uncompressed segment.
const CLOCK_PAUSE: Duration = Duration::from_secs(10);

/// Where compression stands.
#[derive(Debug, Default)]
pub(super) struct Compression {
    /// The segments up to this one are compressed or damaged.
    done: u64,
    /// The copy of the next segment.
    pub copy: Option<SegmentCopy>,
    /// The length of the cold segments after `done`, when the copy began.
    pending_bytes: u64,
    /// The last failure, until a segment is compressed.
    obstacle: Option<Error>,
}

impl Compactor {
    /// Whether the directory is marked for compression, as that of a new database is.
    pub fn is_compression_enabled(&self) -> bool {
        self.index.files.disk().open_for_reading(COMPRESS).is_ok()
    }

    /// Marks the directory for compression, or removes the mark and stops compressing. Segments that
    /// are compressed stay so.
    pub fn set_compression_enabled(&self, enabled: bool) -> Result<(), Error> {
        self.check_writable()?;
        if !enabled {
            drop(std::mem::take(&mut *lock(&self.compression_job)));
            lock(&self.work).compression.copy = None;
            self.index.cold_before_ns.store(0, Ordering::Relaxed);
        }
        let disk = self.index.files.disk();
        let changed = match (self.is_compression_enabled(), enabled) {
            (false, true) => disk.create(COMPRESS).map(drop),
            (true, false) => remove_if_present(disk, COMPRESS),
            _ => return Ok(()),
        };
        changed.and_then(|()| disk.sync_names()).map_err(|e| storage("change the compression", &e))
    }

    /// Compresses, until the log closes, each segment whose entries all precede the time that
    /// `cold_before_ns` returns. It starts after `delay`, and replaces an earlier call.
    pub fn compress_in_background(
        self: &Arc<Compactor>,
        delay: Duration,
        cold_before_ns: Box<dyn Fn() -> u64 + Send>,
    ) -> Result<(), Error> {
        self.check_writable()?;
        let (compactor, mut is_started) = (Arc::downgrade(self), false);
        let step = move || match compactor.upgrade() {
            Some(compactor) if std::mem::replace(&mut is_started, true) => {
                compactor.compress_step(cold_before_ns())
            }
            Some(_) => Ok(JobStep::again_after(delay)),
            None => Ok(JobStep::IDLE),
        };
        let job = self.index.files.scheduler.add(JobKind::Compression, Box::new(step));
        // Each new footer wakes it, so a small database needs no thread.
        let woken = if self.index.indexed() > 0 { job.wake() } else { Ok(()) };
        let earlier = lock(&self.compression_job).replace(job);
        drop(earlier);
        woken
    }

    /// Compresses the segments whose entries all precede a time, without a rate limit, and reports
    /// the bytes of each step and those that remain. It stops early if `progress` returns `false`.
    /// A compaction that has to come first runs as in [`Compactor::run`].
    pub fn compress(
        &self,
        cold_before_ns: u64,
        roll: &dyn Fn(u64) -> Result<(), Error>,
        progress: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<(), Error> {
        self.check_writable()?;
        if let Some(indexer) = self.indexer() {
            indexer.run(&mut || self.until_stopped());
        }
        loop {
            let step = self.compress_step(cold_before_ns)?;
            if step.pending_bytes == 0 || !progress(step.bytes, step.pending_bytes) {
                return Ok(());
            }
            if step.bytes == 0 && step.interval == Some(YIELD_PAUSE) {
                self.run(roll)?;
                // A received segment may be half packed.
                self.step()?;
            }
        }
    }

    fn compress_step(&self, cold_before_ns: u64) -> Result<JobStep, Error> {
        let work = &mut *lock(&self.work);
        if self.check_writable().is_err() {
            return Ok(JobStep::IDLE);
        }
        self.index.cold_before_ns.store(cold_before_ns, Ordering::Relaxed);
        self.note_repairs(work);
        let step = self.advance_compression(work);
        let Compression { copy, pending_bytes, obstacle, .. } = &mut work.compression;
        let step = step.inspect_err(|error| *obstacle = Some(error.clone()))?;
        let copied = copy.as_ref().map_or(0, |copy| copy.position);
        obstacle.take_if(|_| *pending_bytes == 0);
        Ok(step.with_pending(pending_bytes.saturating_sub(copied)).with_obstacle(obstacle.clone()))
    }

    fn advance_compression(&self, work: &mut Work) -> Result<JobStep, Error> {
        let must_yield =
            work.is_compacting() || self.would_reencrypt(lock(&self.status).compacted_through);
        let state = &mut work.compression;
        if state.copy.is_none() || must_yield {
            state.copy = None;
            if let Some(pause) = self.find_uncompressed(state, must_yield) {
                return Ok(pause);
            }
        }
        let segment = state.done + 1;
        match SegmentCopy::repack(&self.index, segment, &mut state.copy) {
            Ok(bytes) => {
                if state.copy.is_none() {
                    (state.done, state.obstacle) = (segment, None);
                }
                Ok(JobStep::processed(bytes, self.rate()))
            }
            // The damage is reported, and a repair makes the search start again.
            Err(error) if error.code == ErrorCode::Corruption => {
                state.done = segment;
                Ok(JobStep::again_after(Duration::ZERO))
            }
            Err(error) => Err(error),
        }
    }

    /// Moves on to a segment that can be compressed now, or returns the pause before the next try.
    fn find_uncompressed(&self, state: &mut Compression, must_yield: bool) -> Option<JobStep> {
        let (index, mut is_found) = (&self.index, false);
        let last = index.last_cold().min(index.indexed());
        for segment in (state.done + 1..=last).take(HEADERS_PER_STEP) {
            // The copy reports a header that cannot be read.
            let header = index.files.packing().packed_header(segment).ok().flatten();
            is_found = !header.is_some_and(|header| header.is_compressed);
            if is_found {
                break;
            }
            state.done = segment;
        }
        let summaries = (state.done + 1..=last).filter_map(|segment| index.summary(segment));
        state.pending_bytes = summaries.map(|summary| summary.end).sum();
        match is_found {
            true => must_yield.then(|| JobStep::again_after(YIELD_PAUSE)),
            false if state.done < last => Some(JobStep::again_after(Duration::ZERO)),
            false if state.done < index.indexed() => Some(JobStep::again_after(CLOCK_PAUSE)),
            false => Some(JobStep::IDLE),
        }
    }
}
