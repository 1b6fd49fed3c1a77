//! Keeps a parity file for each complete segment.
//!
//! A parity file can reveal the events of its segment. It is therefore deleted before the segment
//! changes, and is never written from an earlier version of the segment.

use std::io;
use std::time::Instant;

use super::segment_index::{SegmentIndex, lock};
use crate::disk::atomic_write::{Throttle, unthrottled, write_atomically};
use crate::disk::{Preallocation, parity_file};
use crate::format::file_names;

/// With less free space, the disk is left to the log and to compaction.
const MIN_FREE_BYTES: u64 = 16 << 20;

impl SegmentIndex {
    /// Writes the parity file of a complete segment. A failure costs only that file, for which the
    /// scrub or the next start asks again.
    pub(crate) fn write_parity(&self, segment: u64, throttle: Throttle<'_>) {
        let changes = {
            let mut state = lock(&self.parity);
            state.pending.insert(segment);
            state.changes
        };
        // Earlier releases would keep the file when they compact its segment.
        if !self.is_exclusive() {
            return;
        }
        let encoded = self.encode_parity(segment, throttle);
        let mut state = lock(&self.parity);
        if state.changes != changes || matches!(encoded, Ok(ParityBytes::Stopped)) {
            // The segment stays pending, because it may have changed while it was read.
            self.note_run_work();
            return;
        }
        state.pending.remove(&segment);
        let written = encoded.and_then(|encoded| match encoded {
            ParityBytes::Complete(bytes) => {
                let name = file_names::parity(segment);
                write_atomically(self.files.disk(), &name, &bytes, &mut unthrottled).map(drop)
            }
            ParityBytes::Skipped | ParityBytes::Stopped => Ok(()),
        });
        if let Err(error) = written {
            tracing::warn!(%error, segment, "cannot write a parity file; trying again later");
        }
    }

    fn encode_parity(&self, segment: u64, throttle: Throttle<'_>) -> io::Result<ParityBytes> {
        let disk = self.files.disk();
        let has_space = disk.free_bytes().is_none_or(|free| free >= MIN_FREE_BYTES);
        let is_in_memory = disk.preallocation() == Preallocation::None;
        let is_wanted = has_space && !is_in_memory && self.damage_record(segment).ranges.is_empty();
        let extent = self.extent(segment).filter(|extent| extent.summary.is_some());
        let Some(extent) = extent.filter(|_| is_wanted) else { return Ok(ParityBytes::Skipped) };
        let parity =
            parity_file::compute(self.files.packing(), extent.header, extent.end, throttle)?;
        Ok(parity.map_or(ParityBytes::Stopped, |parity| ParityBytes::Complete(parity.encode())))
    }

    /// Writes the parity file of a segment that was just indexed, or leaves it for later.
    pub(super) fn add_parity(&self, segment: u64, throttle: Throttle<'_>) {
        if self.is_parity_paused() {
            lock(&self.parity).pending.insert(segment);
        } else {
            self.write_parity(segment, throttle);
        }
    }

    /// Writes one of the missing parity files, and returns whether there was any to write.
    pub(super) fn write_missing_parity(&self, throttle: Throttle<'_>) -> bool {
        let next = lock(&self.parity).pending.last().copied();
        let Some(segment) = next.filter(|_| !self.is_parity_paused()) else { return false };
        self.note_run_work();
        self.write_parity(segment, throttle);
        true
    }

    /// Writes missing parity files until a deadline, because a short-lived program may never run
    /// the indexer. Each file is finished, so that every call makes progress.
    pub(super) fn write_parity_until(&self, deadline: Instant) {
        if self.is_parity_paused() {
            return;
        }
        for segment in self.indexed() + 1..=self.complete_count() {
            if self.files.disk().open_for_reading(&file_names::parity(segment)).is_err() {
                lock(&self.parity).pending.insert(segment);
            }
        }
        let pending = lock(&self.parity).pending.clone();
        for segment in pending.into_iter().rev().take_while(|_| Instant::now() < deadline) {
            self.write_parity(segment, &mut unthrottled);
        }
    }

    /// During a key conversion, only compaction may copy segments that have removed events.
    fn is_parity_paused(&self) -> bool {
        !self.is_exclusive() || self.runs.gate.get().is_some_and(|gate| gate.is_closed())
    }

    /// Asks for a new parity file unless an intact, indexed segment has a valid one.
    pub(crate) fn check_parity(&self, segment: u64) {
        let is_expected = self.is_exclusive() && segment <= self.indexed();
        let Some(extent) = self.extent(segment).filter(|_| is_expected) else { return };
        let disk = self.files.packing();
        let parity = parity_file::load(disk, segment).filter(|it| it.header == extent.header);
        // A segment that cannot be read right now must keep its parity.
        let is_current =
            |parity| parity_file::is_current(disk, &parity, extent.end).unwrap_or(true);
        if !parity.is_some_and(is_current) {
            self.request_parity(segment);
        }
    }

    /// Has the indexer write a segment's parity file.
    pub(crate) fn request_parity(&self, segment: u64) {
        if self.is_exclusive() && segment <= self.indexed() {
            lock(&self.parity).pending.insert(segment);
            self.wake_for_runs();
        }
    }

    /// Deletes a segment's parity file, durably, and then lets `change` write or replace the
    /// segment.
    pub(crate) fn change_segment(
        &self,
        segment: u64,
        change: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.with_parity_locked(|| {
            let (disk, name) = (self.files.disk(), file_names::parity(segment));
            for name in [file_names::unfinished(&name), name] {
                // A file that cannot be opened must go too.
                let is_absent = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
                if disk.open_for_reading(&name).is_err_and(|error| is_absent(&error)) {
                    continue;
                }
                match disk.remove(&name) {
                    Err(error) if is_absent(&error) => {}
                    removed => removed.and_then(|()| disk.sync_names())?,
                }
            }
            change()
        })
    }

    /// Runs `work`, which may change complete segments, while no parity file is being written.
    pub(crate) fn with_parity_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut state = lock(&self.parity);
        state.changes += 1;
        work()
    }
}

enum ParityBytes {
    Complete(Vec<u8>),
    /// The segment is damaged, or the disk is nearly full or in memory.
    Skipped,
    Stopped,
}
