//! Indexes complete segments beside the commits: writes their footers, runs, parity files and
//! checkpoints, and merges the runs. It works in steps, with pauses, in the thread that prepares
//! segments, or at once on a disk without that thread.
//!
//! An error here never fails the log: what is missing is made later, or when it is needed.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::backlog::Backlog;
use super::checkpoint_files;
use super::footer_builder::SegmentFiles;
use super::rebuild::SCAN_STEP_BYTES;
use super::segment_index::SegmentIndex;
use super::state_machine::{Database, StateMachine};
use crate::disk::atomic_write::Throttle;
use crate::errors::storage;
use crate::format::bytes::padded;
use crate::format::checkpoint::CheckpointHeader;
use crate::format::entry::{EntryLocation, EntryView};
use crate::format::footer::FooterId;
use crate::format::segment::SEGMENT_HEADER_BYTES;

/// While more segments wait, a checkpoint that is not small is written only after this many
/// segments.
const CHECKPOINT_INTERVAL: u64 = 8;
/// A checkpoint is small if the segment is at least this many times as large.
const SMALL_CHECKPOINT_RATIO: u64 = 4;
/// How long a clean shutdown may take to write its checkpoint.
const MAX_FINAL_CHECKPOINT: Duration = Duration::from_secs(1);
/// After this long, a clean shutdown begins no further parity file.
const MAX_FINAL_PARITY: Duration = Duration::from_secs(1);

pub(crate) struct SegmentIndexer {
    index: Arc<SegmentIndex>,
    database: Arc<dyn Database>,
    backlog: Backlog,
    work: Mutex<Work>,
}

#[derive(Default)]
struct Work {
    /// Indexed segments whose footers were missing when the log was opened.
    missing: Vec<u64>,
    /// Makes checkpoints; kept only while there are more entries to apply.
    replica: Option<Replica>,
    /// The index of the newest checkpoint.
    last_checkpoint: u64,
    /// The length of the last checkpoint that was written here.
    checkpoint_bytes: u64,
    /// The number of complete segments when something failed. The next one triggers another
    /// attempt.
    failed_at: Option<u64>,
}

/// A state machine that follows the log, and the last entry that it has applied.
struct Replica {
    machine: Box<dyn StateMachine + Send>,
    index: u64,
}

impl fmt::Debug for SegmentIndexer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SegmentIndexer").finish_non_exhaustive()
    }
}

impl SegmentIndexer {
    pub(crate) fn new(
        index: Arc<SegmentIndex>,
        database: Arc<dyn Database>,
        missing: Vec<u64>,
        last_checkpoint: u64,
        segment_bytes: u64,
    ) -> SegmentIndexer {
        let work = Work { missing, last_checkpoint, ..Work::default() };
        let backlog = Backlog::new(segment_bytes);
        let indexer = SegmentIndexer { index, database, backlog, work: Mutex::new(work) };
        indexer.update_backlog();
        indexer
    }

    /// Updates the backlog after a segment was completed.
    pub(crate) fn update_backlog(&self) {
        self.backlog.update(|| self.index.unindexed_bytes());
    }

    /// Whether the backlog is so large that the indexer should work without pauses.
    pub(crate) fn is_urgent(&self) -> bool {
        self.backlog.is_urgent()
    }

    /// Lets the writer wait while the backlog is too large. `active_bytes` is the length of the
    /// active segment.
    pub(crate) fn wait_for_backlog(&self, active_bytes: u64) {
        self.backlog.wait(active_bytes);
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        // What a panic has left unfinished is begun again.
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether there is something to do. Never waits for a run that is under way.
    pub(crate) fn has_work(&self) -> bool {
        let Ok(work) = self.work.try_lock() else { return false };
        let complete = self.index.complete_count();
        if work.failed_at == Some(complete) {
            return false;
        }
        self.index.indexed() < complete || !work.missing.is_empty() || self.index.has_run_work()
    }

    /// Does all work, unless the throttle stops it.
    pub(crate) fn run(&self, throttle: Throttle<'_>) {
        let mut work = self.work();
        self.backlog.set_stalled(false);
        let complete = self.index.complete_count();
        let mut stopped = false;
        let result = self.run_all(&mut work, &mut || {
            let flow = throttle();
            stopped |= flow.is_break();
            flow
        });
        match result {
            Ok(true) => work.replica = None,
            Ok(false) if stopped => self.index.stop_merge(),
            // A file could not be written, which was logged.
            Ok(false) => work.failed_at = Some(complete),
            Err(error) => {
                tracing::warn!(%error, "cannot index the log's segments; trying again later");
                work.failed_at = Some(complete);
                work.replica = None;
            }
        }
        if work.failed_at.is_some() {
            self.backlog.set_stalled(true);
        }
    }

    /// Makes sure that the complete segment with `position` has a footer and that a checkpoint
    /// covers that position, and deletes the earlier checkpoints. Returns `false` if another thread
    /// is still working towards that.
    pub(crate) fn supersede_checkpoints(
        &self,
        position: u64,
        throttle: Throttle<'_>,
    ) -> Result<bool, Error> {
        let (index, disk) = (&self.index, self.index.files.disk());
        let is_covered = || {
            index.indexed() >= index.segment_to_search(position)
                && checkpoint_files::covers(disk, index.identity, position)
        };
        if !is_covered() {
            let mut work = match self.work.try_lock() {
                Ok(work) => work,
                Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
                Err(TryLockError::WouldBlock) => return Ok(false),
            };
            let indexed = self.index_segments(&mut work, throttle);
            let written = if is_covered() { Ok(true) } else { self.renew(&mut work, throttle) };
            work.replica = None;
            if !is_covered() {
                indexed.and(written)?;
                let detail = "cannot write the footer and checkpoint that compaction needs; check \
                              the disk's free space";
                return Err(Error::new(ErrorCode::Storage, detail));
            }
        }
        let removed = checkpoint_files::remove_before(disk, position);
        removed.map(|()| true).map_err(|e| storage("delete outdated checkpoints", &e))
    }

    /// Like [`SegmentIndexer::supersede_checkpoints`] for a position in the active segment, which
    /// stays active. Returns `false` if the segment has to be completed instead.
    pub(crate) fn checkpoint_active(&self, position: u64, throttle: Throttle<'_>) -> bool {
        let Ok(mut work) = self.work.try_lock() else { return false };
        let (index, end) = (&self.index, self.index.committed_end());
        let indexed_segments = index.indexed();
        if end.segment != indexed_segments + 1 || end.next_index <= position {
            return false;
        }
        let mut replica = self.restore_replica(end.next_index - 1);
        if index.summary(indexed_segments).is_some_and(|last| replica.index < last.last_index) {
            return false;
        }
        // Unlike the committed end, the end of the last entry has no padding before it.
        let mut entries_end = SEGMENT_HEADER_BYTES;
        let reached = index.scan_active(end, &mut |view, location| {
            entries_end = location.position + padded(location.entry_len.into());
            replica.apply(view, location)
        });
        let Some(reached) = reached else { return false };
        let header = CheckpointHeader {
            identity: index.identity,
            index: reached.next_index - 1,
            last_timestamp_ns: reached.last_timestamp_ns,
            sequencer: reached.sequencer,
            segment: end.segment,
            position: entries_end,
            indexed_segments,
            complete: index.summaries(indexed_segments),
        };
        // This checkpoint replaces all others, so recovery must accept it.
        if !matches!(checkpoint_files::preceding_frame(&index.files, &header), Ok(Some(_))) {
            return false;
        }
        let body = replica.machine.encode(end.segment);
        if self.write_and_prune(&header, &body, throttle) != Ok(true) {
            return false;
        }
        work.last_checkpoint = work.last_checkpoint.max(header.index);
        checkpoint_files::remove_before(index.files.disk(), position).is_ok()
    }

    /// Writes the checkpoint of the last indexed segment, which was skipped or has been lost.
    fn renew(&self, work: &mut Work, throttle: Throttle<'_>) -> Result<bool, Error> {
        let segment = self.index.indexed();
        let replica = self.restore_replica(self.index.summary(segment).map_or(0, |s| s.last_index));
        (work.last_checkpoint, work.replica) = (replica.index, Some(replica));
        Ok(self.prepare_replica(work, segment + 1, throttle)?
            && self.write_checkpoint(work, segment, throttle)?)
    }

    /// Returns `false` if the throttle has stopped the work or a file could not be written, like
    /// the methods that it calls.
    fn run_all(&self, work: &mut Work, throttle: Throttle<'_>) -> Result<bool, Error> {
        // New segments come before each step of the other work, because the writer may wait for
        // them.
        while self.index_segments(work, throttle)? {
            if let Some(segment) = work.missing.pop() {
                let footer = FooterId::of_segment(segment);
                if !self.index.has_root(footer) {
                    self.index.rebuild(footer, false)?;
                }
            } else if !self.index.maintain_runs(throttle)?
                && !self.index.write_missing_parity(throttle)
            {
                return Ok(true);
            }
            if throttle().is_break() {
                break;
            }
        }
        Ok(false)
    }

    fn index_segments(&self, work: &mut Work, throttle: Throttle<'_>) -> Result<bool, Error> {
        while self.index.indexed() < self.index.complete_count() {
            if !self.index_segment(work, self.index.indexed() + 1, throttle)?
                || throttle().is_break()
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes a segment's footer and run, applies its entries to the replica, and may write a
    /// checkpoint.
    fn index_segment(
        &self,
        work: &mut Work,
        segment: u64,
        throttle: Throttle<'_>,
    ) -> Result<bool, Error> {
        if !self.prepare_replica(work, segment, throttle)? {
            return Ok(false);
        }
        let mut replica = work.replica.take();
        let mut step = || {
            self.backlog.add_progress(SCAN_STEP_BYTES);
            throttle()
        };
        let built =
            self.index.build(segment, None, &mut step, &mut |view, location| match &mut replica {
                Some(replica) => replica.apply(view, location),
                None => Ok(()),
            });
        // If the work was stopped, the replica is in the middle of the segment and resumes there.
        work.replica = replica;
        let Some(SegmentFiles { footer: bytes, run }) = built? else { return Ok(false) };
        let footer = FooterId::of_segment(segment);
        if !self.index.is_intact(footer) && !self.index.write_footer(footer, &bytes, throttle) {
            return Ok(false);
        }
        self.index.add_run(segment, run.as_deref(), throttle);
        self.index.add_parity(segment, throttle);
        self.index.set_indexed(segment);
        self.database.segments_indexed(segment);
        self.update_backlog();
        let Some(replica) = &mut work.replica else { return Ok(true) };
        replica.machine.drop_block_locations(segment);
        let segment_bytes = self.index.summary(segment).map_or(0, |summary| summary.end);
        let is_small = work.checkpoint_bytes < segment_bytes / SMALL_CHECKPOINT_RATIO;
        let more_wait = segment < self.index.complete_count();
        if more_wait && !is_small && !segment.is_multiple_of(CHECKPOINT_INTERVAL) {
            return Ok(true);
        }
        self.write_checkpoint(work, segment, throttle)
    }

    /// Makes sure that the replica has applied everything before the segment.
    fn prepare_replica(
        &self,
        work: &mut Work,
        segment: u64,
        throttle: Throttle<'_>,
    ) -> Result<bool, Error> {
        let last_index = |segment| self.index.summary(segment).map_or(0, |s| s.last_index);
        let upto = last_index(segment);
        if upto <= work.last_checkpoint && work.replica.is_none() {
            // There is a later checkpoint already.
            return Ok(true);
        }
        let replica = work.replica.get_or_insert_with(|| self.restore_replica(upto));
        for earlier in 1..segment {
            if last_index(earlier) <= replica.index {
                continue;
            }
            // Happens only if checkpoints were lost or removed while the log was open.
            let completed = self.index.scan_segment(earlier, throttle, &mut |view, location| {
                replica.apply(view, location)
            })?;
            if !completed {
                return Ok(false);
            }
            replica.machine.drop_block_locations(earlier);
        }
        Ok(true)
    }

    /// A replica from the newest usable checkpoint up to this index, or an empty one.
    fn restore_replica(&self, upto: u64) -> Replica {
        let disk = self.index.files.disk();
        let mut indexes = checkpoint_files::indexes(&disk.list().unwrap_or_default());
        indexes.retain(|index| *index <= upto);
        for index in indexes.into_iter().rev() {
            let Some(bytes) = checkpoint_files::read(disk, index) else { continue };
            let Some((header, body)) = CheckpointHeader::decode(&bytes) else { continue };
            let mut machine = self.database.machine();
            if header.identity == self.index.identity
                && header.index == index
                && machine.restore(body).is_ok()
            {
                return Replica { machine, index };
            }
        }
        Replica { machine: self.database.machine(), index: 0 }
    }

    /// Writes a checkpoint at the end of a segment, unless there is one.
    fn write_checkpoint(
        &self,
        work: &mut Work,
        segment: u64,
        throttle: Throttle<'_>,
    ) -> Result<bool, Error> {
        let header = self.index.checkpoint_header(segment);
        let (Some(replica), Some(header)) = (&work.replica, header) else { return Ok(true) };
        if header.index <= work.last_checkpoint {
            return Ok(true);
        }
        let body = replica.machine.encode(segment + 1);
        let written = self.write_and_prune(&header, &body, throttle);
        work.checkpoint_bytes = body.len() as u64;
        if matches!(written, Ok(true)) {
            work.last_checkpoint = header.index;
        }
        written
    }

    fn write_and_prune(
        &self,
        header: &CheckpointHeader,
        body: &[u8],
        throttle: Throttle<'_>,
    ) -> Result<bool, Error> {
        let disk = self.index.files.disk();
        let written = checkpoint_files::write(disk, header, body, throttle);
        let completed =
            written.map_err(|e| storage(format_args!("write {}", header.file_name()), &e))?;
        if completed {
            checkpoint_files::remove_old(disk);
        }
        Ok(completed)
    }

    /// Writes the parity files that are missing at a clean shutdown, as far as time permits.
    pub(crate) fn write_final_parity(&self) {
        self.index.write_parity_until(Instant::now() + MAX_FINAL_PARITY);
    }

    /// Writes the checkpoint of a clean shutdown, which it must not delay for long: without it, the
    /// next start only reads more of the log.
    pub(crate) fn write_final_checkpoint(
        &self,
        header: &CheckpointHeader,
        body: &[u8],
    ) -> Result<(), Error> {
        if self.work().last_checkpoint >= header.index {
            return Ok(());
        }
        let deadline = Instant::now() + MAX_FINAL_CHECKPOINT;
        let completed = self.write_and_prune(header, body, &mut || {
            if Instant::now() < deadline {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        if !completed {
            tracing::warn!(
                "the disk was too slow for a checkpoint at shutdown; the next start takes longer"
            );
        }
        Ok(())
    }
}

impl Replica {
    fn apply(&mut self, view: &EntryView<'_>, location: EntryLocation) -> Result<(), Error> {
        if location.index <= self.index {
            return Ok(());
        }
        self.machine.apply(view, location)?;
        self.index = location.index;
        Ok(())
    }
}
