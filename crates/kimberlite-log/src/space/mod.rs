//! Disk space for what will be written: segments ahead of the writer, the reserve, and repairs. The
//! writer asks the [`SegmentAllocator`] before it writes a group, so a full disk is noticed while
//! nothing is half done. A background job fills segments with zeroes.

pub(crate) mod available;
pub(crate) mod fill;
pub(crate) mod preparer;
pub(crate) mod repairs;
pub(crate) mod segment;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use kimberlite_wire::Error;

use crate::disk::open_files::OpenFiles;
use crate::disk::{DiskFile, Preallocation};
use crate::errors::{WriteError, lock_failed, storage};
use crate::format::file_names;
use crate::format::segment_summary::SegmentSummary;
use crate::index::segment_indexer::SegmentIndexer;
use crate::options::LogOptions;
use available::LogSpace;
use fill::{fill_ahead, is_blank, zero_fill};
use preparer::{SegmentPreparer, SpareSegment, create_spare};
use repairs::{Repair, Repairs};
use segment::WritableSegment;

/// The size of a log's first segment: quick to create, and enough for a small database.
const FIRST_SEGMENT_BYTES: u64 = 1 << 20;
/// Each segment may be this many times larger than the previous one, up to the full size.
const GROWTH: u64 = 2;
/// The least increase that the preparer is asked for.
const FILL_REQUEST_BYTES: u64 = 256 << 10;
/// Smaller groups come from a writer that leaves the disk time for other work.
const SMALL_GROUP_BYTES: u64 = 64 << 10;
/// The used part of the active segment at which filling the next one starts for such a writer.
const SLOW_FILL_START: f64 = 0.25;

/// What recovery has found to write into.
#[derive(Debug, Default)]
pub(crate) struct PreparedFiles {
    /// Empty segments that already have their file names, in order.
    pub next: VecDeque<WritableSegment>,
    pub spare: Option<Arc<dyn DiskFile>>,
    pub reserve: Option<Arc<dyn DiskFile>>,
    /// What a full disk has left to do before anything is written.
    pub repairs: Repairs,
}

#[derive(Debug)]
pub(crate) struct SegmentAllocator {
    files: Arc<OpenFiles>,
    options: LogOptions,
    preallocation: Preallocation,
    preparer: SegmentPreparer,
    /// The target of the last request to the preparer.
    requested: u64,
    /// Empty segments that already have their file names, in order.
    next: VecDeque<WritableSegment>,
    last_number: u64,
    last_size: u64,
    /// Whether the last measurement found too little space to fill a segment in advance.
    is_low: bool,
    /// Runs before anything else is written.
    pub(crate) repairs: Repairs,
}

/// The size of a log's first segment.
pub(crate) fn first_segment_size(options: &LogOptions) -> u64 {
    options.segment_bytes.min(FIRST_SEGMENT_BYTES)
}

/// The size of the segment that follows one of this size.
fn next_segment_size(options: &LogOptions, size: u64) -> u64 {
    options.segment_bytes.min((size.saturating_mul(GROWTH)).max(FIRST_SEGMENT_BYTES))
}

/// The size of the segment with this number, unless a large entry has made an earlier one larger.
pub(crate) fn planned_segment_size(options: &LogOptions, number: u64) -> u64 {
    let steps = 1..number.min(u64::BITS.into());
    steps.fold(first_segment_size(options), |size, _| next_segment_size(options, size))
}

impl SegmentAllocator {
    pub(crate) fn new(
        files: Arc<OpenFiles>,
        options: LogOptions,
        active: &WritableSegment,
        prepared: PreparedFiles,
        indexer: Option<Arc<SegmentIndexer>>,
    ) -> SegmentAllocator {
        let PreparedFiles { next, spare, reserve, repairs } = prepared;
        let preallocation = files.disk().preallocation();
        let has_reserve = preallocation != Preallocation::None;
        files.reserve.set(if has_reserve { options.reserve_bytes } else { 0 }, reserve);
        let newest = next.back().unwrap_or(active);
        let (last_number, last_size) = (newest.number, newest.size);
        // All of the spare is zeroes, because it is renamed before anything else is written to it.
        let spare = spare.and_then(|file| {
            let zeroed = file.len().ok()?;
            let size = next_segment_size(&options, last_size).max(zeroed);
            Some(SpareSegment { file, size, zeroed })
        });
        let background = preallocation == Preallocation::Background;
        let preparer = SegmentPreparer::new(Arc::clone(&files), background, spare, indexer);
        SegmentAllocator {
            files,
            options,
            preallocation,
            preparer,
            requested: 0,
            next,
            last_number,
            last_size,
            is_low: false,
            repairs,
        }
    }

    /// The segment at this position in the queue of empty ones.
    pub(crate) fn queued_mut(&mut self, position: usize) -> Option<&mut WritableSegment> {
        self.next.get_mut(position)
    }

    /// Takes the segment that follows the active one.
    pub(crate) fn take_next(&mut self) -> Option<WritableSegment> {
        self.requested = 0;
        self.next.pop_front()
    }

    /// Replaces the active segment, which is empty again, by the sealed one before it.
    pub(crate) fn return_to_previous(
        &mut self,
        active: &mut WritableSegment,
        seal: &SegmentSummary,
    ) -> Result<(), Error> {
        let number = active.number - 1;
        let failed = |e| storage(format_args!("open segment {number}"), &e);
        let file = self.files.segment(number).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        file.lock().map_err(|e| lock_failed(&self.files.disk().description(), &e))?;
        let mut previous = WritableSegment::existing(&self.files, &self.options, number, file, len);
        (previous.end, previous.first_index, previous.sealed) = (seal.end, seal.first_index, true);
        self.next.push_front(std::mem::replace(active, previous));
        Ok(())
    }

    /// The number of the segment that follows the active one; 0 if it does not exist yet.
    pub(crate) fn next_number(&self) -> u64 {
        self.next.front().map_or(0, |segment| segment.number)
    }

    /// Has the next segment filled in step with the active one, after a group of `group_bytes`.
    /// Each step of filling delays a commit or two. A writer of small groups leaves time for them
    /// until the active segment is full; one of large groups needs the next segment when it is half
    /// full.
    pub(crate) fn prepare_ahead(&mut self, active: &WritableSegment, group_bytes: u64) {
        let is_low = self.is_low || self.files.reserve.is_spent();
        if self.preallocation != Preallocation::Background || !self.next.is_empty() || is_low {
            return;
        }
        let size = next_segment_size(&self.options, active.size);
        let used = active.end as f64 / active.size as f64;
        let filled = if group_bytes < SMALL_GROUP_BYTES {
            (used - SLOW_FILL_START) / (1.0 - SLOW_FILL_START)
        } else if used < 0.125 {
            0.0
        } else {
            used * 2.0
        };
        let target = (size as f64 * filled.max(0.0)) as u64;
        let is_larger = target >= self.requested + FILL_REQUEST_BYTES;
        if is_larger || (target >= size && self.requested < size) {
            self.requested = target;
            self.preparer.fill_upto(target, size);
        }
    }

    /// Measures the space of a member's log. While it is low, the next segment is not filled in
    /// advance, because the active one may need that space first.
    pub(crate) fn measure(&mut self, active: &WritableSegment) -> LogSpace {
        let Some(free) = self.files.disk().free_bytes() else { return LogSpace::UNLIMITED };
        self.is_low = free / 2 < self.options.segment_bytes;
        let reserve = self.files.reserve.held_bytes();
        let planned = planned_segment_size(&self.options, active.number);
        let allocated = active.file.len().unwrap_or(0).min(planned);
        let space = LogSpace::estimate(free, reserve, allocated.saturating_sub(active.end));
        // The space of a released reserve looks free, but is not for appends.
        if self.files.reserve.is_spent() { LogSpace { bytes: 0, ..space } } else { space }
    }

    /// Queues a segment with space for frames of this length. If the disk is full and
    /// `may_use_reserve` is set, the reserve becomes that segment.
    pub(crate) fn add_segment(
        &mut self,
        frame_bytes: u64,
        may_use_reserve: bool,
    ) -> Result<(), WriteError> {
        match self.add_spare(frame_bytes) {
            Err(WriteError::DiskFull(e)) if may_use_reserve => self.add_reserve(frame_bytes, e),
            other => other,
        }
    }

    fn add_spare(&mut self, frame_bytes: u64) -> Result<(), WriteError> {
        let what = "prepare the next segment";
        let size = next_segment_size(&self.options, self.last_size);
        let disk = self.files.disk();
        let mut spare = match self.preparer.take_spare() {
            Some(spare) => spare,
            None => create_spare(disk, size).map_err(|e| WriteError::new(what, &e))?,
        };
        let least = WritableSegment::size_for(&*spare.file, frame_bytes);
        spare.size = spare.size.max(least);
        if self.preallocation == Preallocation::None {
            spare.zeroed = u64::MAX;
        } else if spare.zeroed < least {
            match fill_ahead(&*spare.file, spare.zeroed, least, spare.size, &self.files.reserve) {
                Ok(zeroed) => spare.zeroed = zeroed,
                Err(e) => {
                    self.preparer.return_spare(spare);
                    return Err(WriteError::new(what, &e));
                }
            }
        }
        self.name_segment(file_names::SPARE, spare)
    }

    fn add_reserve(&mut self, frame_bytes: u64, mut why: Error) -> Result<(), WriteError> {
        let size = self.options.reserve_bytes;
        match self
            .files
            .reserve
            .take_if(|file| size >= WritableSegment::size_for(file, frame_bytes))
        {
            Some(file) => {
                // A copy of a running database may have caught the file while it became a segment.
                let cleared = is_blank(&*file, 0).and_then(|is_blank| match is_blank {
                    true => Ok(()),
                    false => zero_fill(&*file, 0, file.len()?),
                });
                cleared.map_err(|e| WriteError::new("clear the reserve", &e))?;
                tracing::warn!("the disk is full: audit and control entries use the reserve");
                self.name_segment(file_names::RESERVE, SpareSegment { file, size, zeroed: size })
            }
            None => {
                why.detail += &format!(
                    "; the reserve is used up too, so free at least {} MiB",
                    size.max(frame_bytes).div_ceil(1 << 20)
                );
                Err(WriteError::DiskFull(why))
            }
        }
    }

    /// Renames a prepared file to a segment, durably. From then on it may hold entries.
    fn name_segment(&mut self, name: &str, prepared: SpareSegment) -> Result<(), WriteError> {
        let number = self.last_number + 1;
        let disk = self.files.disk();
        let what = format_args!("name segment {number}");
        let locked = prepared.file.lock();
        locked.map_err(|e| WriteError::Fatal(lock_failed(&disk.description(), &e)))?;
        if let Err(e) = disk.rename(name, &file_names::segment(number)) {
            match name {
                file_names::RESERVE => self.files.reserve.set(prepared.size, Some(prepared.file)),
                _ => self.preparer.return_spare(prepared),
            }
            return Err(WriteError::new(what, &e));
        }
        let SpareSegment { file, size, zeroed } = prepared;
        self.last_number = number;
        self.last_size = size;
        let mut segment = WritableSegment::existing(&self.files, &self.options, number, file, size);
        (segment.size, segment.zeroed) = (size, zeroed);
        self.next.push_back(segment);
        disk.sync_names().map_err(|e| {
            // Nothing may be written to the segment before its name is durable.
            self.repairs.push(Repair::SyncNames);
            WriteError::new(what, &e)
        })
    }

    /// Repairs what a full disk has left unfinished.
    pub(crate) fn run_repairs(&mut self) -> Result<(), WriteError> {
        self.repairs.run(self.files.disk())
    }

    /// Creates the reserve if it is missing, so that only the other space is used up.
    pub(crate) fn ensure_reserve(&mut self) -> Result<(), WriteError> {
        let allocate = |file: &dyn DiskFile, len| match file.allocate(len) {
            Err(e) if e.kind() == io::ErrorKind::Unsupported => zero_fill(file, 0, len),
            other => other,
        };
        let created = self.files.reserve.ensure(self.files.disk(), allocate);
        created.map_err(|e| WriteError::new("reserve space for audit and control entries", &e))
    }

    /// Frees the reserve's space for audit and control entries on a disk where overwriting takes
    /// new space. Returns `false` if there is no reserve.
    pub(crate) fn release_reserve(&mut self) -> bool {
        self.files.reserve.release(self.files.disk())
    }

    /// On a full disk, frees the reserve and all preallocated space, for compaction.
    pub(crate) fn make_room(&mut self, active: &mut WritableSegment) -> Result<(), WriteError> {
        if !self.files.reserve.is_needed(self.files.disk()) {
            return Ok(());
        }
        self.release_reserve();
        self.requested = 0;
        if self.preparer.take_spare().is_some() {
            // If this fails to truncate it, compaction reports the lack of space.
            let _ = self.files.disk().create(file_names::SPARE);
        }
        self.run_repairs()?;
        self.next.iter_mut().chain([active]).for_each(WritableSegment::trim);
        Ok(())
    }

    /// Runs the segment indexer, in the background if the disk allows it.
    pub(crate) fn index_segments(&mut self) {
        self.preparer.index_segments();
    }

    /// Stops the background job.
    pub(crate) fn stop(&mut self) {
        self.preparer.stop();
    }
}
