//! The job that fills the next segment with zeroes ahead of the writer, and runs the segment
//! indexer.
//!
//! Writing into zeroes that are already on disk is twice as fast as growing a file, because a sync
//! then has no lengths and extents to store. The job works in small steps and only as far ahead
//! as the writer's speed requires, so it hardly delays commits, and a small database never fills
//! much.
//!
//! The indexer runs between these steps: up to eight steps of 512 KiB are filled for each MiB that
//! it reads. As soon as the writer may have to wait for it, there are only four, and no pauses.

use std::io;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::fill::{FILL_STEP_BYTES, zero_fill};
use crate::disk::open_files::OpenFiles;
use crate::disk::{Disk, DiskFile};
use crate::errors::is_disk_full;
use crate::format::file_names;
use crate::index::segment_indexer::SegmentIndexer;
use crate::maintenance::job::{JobKind, JobStep};
use crate::maintenance::scheduler::Job;

/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(1);
/// The most filling steps between two steps of the indexer, which reads a MiB in each.
const FILLS_PER_INDEX_STEP: usize = 8;
/// The same while the writer may soon have to wait for the indexer.
const URGENT_FILLS_PER_INDEX_STEP: usize = 4;
/// With nothing to fill, the indexer pauses as long as its last step took, but at most this long.
const MAX_INDEX_PAUSE: Duration = Duration::from_millis(50);

/// The file that becomes the next segment.
#[derive(Debug)]
pub(crate) struct SpareSegment {
    pub file: Arc<dyn DiskFile>,
    /// The size of the finished segment.
    pub size: u64,
    /// The position up to which it is durably filled with zeroes.
    pub zeroed: u64,
}

#[derive(Debug)]
pub(crate) struct SegmentPreparer {
    shared: Arc<Shared>,
    /// `None` if the writer does the work itself.
    job: Option<Job>,
}

#[derive(Debug)]
struct Shared {
    files: Arc<OpenFiles>,
    indexer: Option<Arc<SegmentIndexer>>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    spare: Option<SpareSegment>,
    /// The job has taken the spare and works on it without the lock.
    filling: bool,
    /// The writer waits for the spare.
    wanted: bool,
    /// The position up to which the spare is to be filled now.
    target: u64,
    /// The size that a new spare will have.
    size: u64,
    /// The indexer may have work.
    index_due: bool,
    /// The zeroes that were written since the last step ended.
    filled_bytes: u64,
    stop: bool,
}

impl State {
    fn must_fill(&self) -> bool {
        let zeroed = self.spare.as_ref().map_or(0, |spare| spare.zeroed);
        !self.wanted && zeroed < self.target
    }
}

impl SegmentPreparer {
    pub(crate) fn new(
        files: Arc<OpenFiles>,
        background: bool,
        spare: Option<SpareSegment>,
        indexer: Option<Arc<SegmentIndexer>>,
    ) -> SegmentPreparer {
        let state = Mutex::new(State { spare, ..State::default() });
        let shared = Arc::new(Shared { files, indexer, state, changed: Condvar::new() });
        let job = background.then(|| {
            let stepping = Arc::clone(&shared);
            shared.files.scheduler.add(JobKind::Preparation, Box::new(move || Ok(stepping.step())))
        });
        SegmentPreparer { shared, job }
    }

    /// Requests that the spare, which will have this size, be filled up to `target`.
    pub(crate) fn fill_upto(&mut self, target: u64, size: u64) {
        if self.job.is_none() {
            return;
        }
        {
            let mut state = self.shared.lock();
            state.target = target.min(size);
            state.size = size;
        }
        self.wake();
    }

    /// Runs the indexer: in the job, or at once if there is none.
    pub(crate) fn index_segments(&mut self) {
        let Some(indexer) = &self.shared.indexer else { return };
        if self.job.is_some() {
            self.shared.lock().index_due = true;
            self.wake();
        } else if indexer.has_work() {
            indexer.run(&mut || ControlFlow::Continue(()));
        }
    }

    fn wake(&mut self) {
        if let Some(Err(error)) = self.job.as_ref().map(Job::wake) {
            tracing::warn!(%error, "the commit thread prepares segments itself");
            self.job = None;
        }
    }

    /// Takes the spare as far as it is filled, at once or after the current step. Nothing more is
    /// filled until the next request.
    pub(crate) fn take_spare(&mut self) -> Option<SpareSegment> {
        let mut state = self.shared.lock();
        state.wanted = true;
        state.target = 0;
        let filled = self.shared.changed.wait_while(state, |state| state.filling);
        state = filled.unwrap_or_else(PoisonError::into_inner);
        state.wanted = false;
        state.spare.take()
    }

    /// Returns a spare that could not be used yet.
    pub(crate) fn return_spare(&mut self, spare: SpareSegment) {
        self.shared.lock().spare = Some(spare);
    }

    /// Stops the job after the current step.
    pub(crate) fn stop(&mut self) {
        self.shared.lock().stop = true;
        self.shared.changed.notify_all();
        self.job = None;
    }
}

impl Drop for SegmentPreparer {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        // The fields are independent plain values, so a panic elsewhere leaves them valid.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn step(&self) -> JobStep {
        let mut state = self.lock();
        if state.stop {
            return JobStep::IDLE;
        }
        // A reader that finds a damaged run also wakes the job.
        let has_work = || self.indexer.as_ref().is_some_and(|indexer| indexer.has_work());
        if std::mem::take(&mut state.index_due) || has_work() {
            drop(state);
            self.index_segments();
            state = self.lock();
        } else if state.must_fill() {
            state = self.fill(state, PAUSE);
        }
        let interval = (state.index_due || state.must_fill()).then_some(Duration::ZERO);
        JobStep { bytes: std::mem::take(&mut state.filled_bytes), interval, ..JobStep::IDLE }
    }

    /// Fills one step, and pauses.
    fn fill<'a>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        pause: Duration,
    ) -> MutexGuard<'a, State> {
        let size = state.size;
        let spare = state.spare.take();
        state.filling = true;
        drop(state);
        let zeroed = |spare: &Option<SpareSegment>| spare.as_ref().map_or(0, |spare| spare.zeroed);
        let before = zeroed(&spare);
        // The writer may be waiting for the spare.
        let (spare, result) = catch_unwind(AssertUnwindSafe(|| self.fill_step(spare, size)))
            .unwrap_or_else(|_| (None, Err(io::Error::other("the step panicked"))));
        state = self.lock();
        state.filled_bytes += zeroed(&spare).saturating_sub(before);
        state.filling = false;
        state.spare = spare;
        if let Err(e) = result {
            // The writer runs into the same error when it needs the space, and reports it.
            tracing::warn!(error = %e, "cannot fill the next segment of the log with zeroes");
            state.target = 0;
        }
        self.changed.notify_all();
        self.pause(state, pause)
    }

    fn pause<'a>(&self, state: MutexGuard<'a, State>, time: Duration) -> MutexGuard<'a, State> {
        if time.is_zero() {
            return state;
        }
        let waited = self.changed.wait_timeout_while(state, time, |state| !state.stop);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Runs the indexer, and fills the spare between its steps.
    fn index_segments(&self) {
        let Some(indexer) = self.indexer.as_ref().filter(|indexer| indexer.has_work()) else {
            return;
        };
        let mut step_began = Instant::now();
        indexer.run(&mut || {
            let mut state = self.lock();
            let mut fills = 0;
            let urgent = indexer.is_urgent();
            let (max_fills, pause) = match urgent {
                true => (URGENT_FILLS_PER_INDEX_STEP, Duration::ZERO),
                false => (FILLS_PER_INDEX_STEP, PAUSE),
            };
            while !state.stop && state.must_fill() && fills < max_fills {
                state = self.fill(state, pause);
                fills += 1;
            }
            if fills == 0 && !urgent {
                state = self.pause(state, step_began.elapsed().clamp(PAUSE, MAX_INDEX_PAUSE));
            }
            step_began = Instant::now();
            if state.stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
    }

    /// Fills one step; returns the spare unless its file has failed.
    fn fill_step(
        &self,
        spare: Option<SpareSegment>,
        size: u64,
    ) -> (Option<SpareSegment>, io::Result<()>) {
        let disk = self.files.disk();
        let spare = match spare {
            Some(spare) => spare,
            None => match create_spare(disk, size) {
                Ok(spare) => spare,
                Err(e) => return (None, Err(e)),
            },
        };
        let upto = (spare.zeroed + FILL_STEP_BYTES).min(spare.size.max(spare.zeroed));
        match zero_fill(&*spare.file, spare.zeroed, upto) {
            Ok(()) => (Some(SpareSegment { zeroed: upto.max(spare.zeroed), ..spare }), Ok(())),
            Err(e) if is_disk_full(&e) => (Some(spare), Err(e)),
            Err(e) => {
                // A file that has failed once is not used again. If it cannot be removed either,
                // the next attempt truncates it.
                let _ = disk.remove(file_names::SPARE);
                (None, Err(e))
            }
        }
    }
}

/// Creates an empty spare.
pub(crate) fn create_spare(disk: &dyn Disk, size: u64) -> io::Result<SpareSegment> {
    Ok(SpareSegment { file: disk.create(file_names::SPARE)?, size, zeroed: 0 })
}
