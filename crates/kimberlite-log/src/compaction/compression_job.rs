//! The compactor's methods for compression.
//!
//! Compression runs under the compactor's lock and gives way to every pass, so it can never bring
//! back events that a pass has deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kimberlite_wire::Error;

use super::compactor::Compactor;
use super::compression::YIELD_PAUSE;
use crate::disk::replacement::remove_if_present;
use crate::errors::storage;
use crate::format::file_names::COMPRESS;
use crate::index::segment_index::lock;
use crate::maintenance::job::{JobKind, JobStep};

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
        let compacted_through = self.status().compacted_through;
        let must_yield = work.is_compacting() || self.would_reencrypt(compacted_through);
        work.compression.step(&self.index, must_yield, self.rate())
    }
}
