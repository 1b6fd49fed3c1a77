//! Adds, merges, patches, rebuilds and deletes runs. The indexer and the compactor both take steps.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use kimberlite_wire::{Error, ErrorCode};

use super::reader::RunReader;
use super::reindexing::DeclaredFields;
use crate::disk::Preallocation;
use crate::disk::atomic_write::{Throttle, unthrottled, write_atomically};
use crate::disk::replacement::remove_if_present;
use crate::errors::{is_disk_full, storage};
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::format::run::RunId;
use crate::index::rebuild::{IndexResult, Unreadable};
use crate::index::run_set::{Run, RunSet, possible_merges};
use crate::index::run_state::{Merge, RunWork};
use crate::index::segment_index::{SegmentIndex, lock};
use crate::maintenance::job::JobKind;

/// Larger runs are not merged further, because a removal reads every run that it affects.
const MAX_RUN_BYTES: u64 = 2 << 30;
/// One merge applies at most this many patches, which bounds its memory.
const MAX_PATCHES: usize = 256;

impl SegmentIndex {
    /// Whether [`SegmentIndex::maintain_runs`] may have work. It does not access the disk.
    pub(crate) fn has_run_work(&self) -> bool {
        self.indexed() > 0 && !self.runs.is_idle.load(Ordering::SeqCst)
    }

    pub(crate) fn note_run_work(&self) {
        self.runs.is_idle.store(false, Ordering::SeqCst);
    }

    pub(crate) fn lock_runs(&self) -> MutexGuard<'_, RunWork> {
        lock(&self.runs.work)
    }

    /// Writes the run of a new segment, unless it has one. After a failure, a later step builds it.
    pub(crate) fn add_run(&self, segment: u64, run: Option<&[u8]>, throttle: Throttle<'_>) {
        let id = RunId::of_segment(segment);
        let is_covered = lock(&self.runs.set).all().any(|run| run.id.includes(id));
        if let Some(bytes) = run.filter(|_| !is_covered)
            && let Err(error) = self.write_run(id, bytes, throttle)
        {
            tracing::warn!(%error, segment, "cannot write a file of the index; trying again later");
        }
    }

    fn write_run(&self, id: RunId, bytes: &[u8], throttle: Throttle<'_>) -> io::Result<()> {
        if write_atomically(self.files.disk(), &file_names::run(id), bytes, throttle)? {
            self.change_runs(id, |set| set.insert(id));
        }
        Ok(())
    }

    /// Applies a change that returns the previous version of a run.
    fn change_runs(&self, id: RunId, change: impl FnOnce(&mut RunSet) -> Option<Arc<Run>>) {
        self.files.close_run(id, 0);
        let previous = change(&mut lock(&self.runs.set));
        self.rebuild_roots();
        self.note_run_work();
        previous.into_iter().for_each(|run| self.cache.remove_run(run.serial));
    }

    pub(super) fn delete_run(&self, work: &mut RunWork, id: RunId) -> io::Result<()> {
        work.abandon_merge_of(id);
        let is_whole = |run: Arc<Run>| run.root.get().is_some_and(|root| !root.is_split());
        work.may_have_unused_parts |=
            id.first < id.last && !lock(&self.runs.set).get(id).is_some_and(is_whole);
        self.change_runs(id, |set| set.remove(id));
        work.undeleted.push_back(id);
        self.finish_deletions(work)
    }

    fn finish_deletions(&self, work: &mut RunWork) -> io::Result<()> {
        while let Some(id) = work.undeleted.front() {
            remove_if_present(self.files.disk(), &file_names::run(*id))?;
            self.files.close_run(*id, 0);
            // Otherwise a crash could bring back a run without its patches.
            self.files.disk().sync_names()?;
            work.undeleted.pop_front();
        }
        if work.may_have_unused_parts {
            self.delete_unused_parts(work.merge.as_ref().map(|merge| merge.source.id))?;
            work.may_have_unused_parts = false;
        }
        Ok(())
    }

    /// Deletes the parts that no run refers to, except those of the run that is being written.
    fn delete_unused_parts(&self, unfinished: Option<RunId>) -> io::Result<()> {
        let disk = self.files.disk();
        // A run that has replaced another must be durable before the other's parts are gone.
        disk.sync_names()?;
        for name in disk.list()? {
            let Some((id, number @ 1..)) = file_names::run_file_id(&name) else { continue };
            let run = lock(&self.runs.set).get(id);
            let is_used = match run.as_ref().map(|run| RunReader { index: self, run }.root()) {
                Some(Ok(root)) => root.files().any(|used| used == number),
                Some(Err(Unreadable::Io(error))) => return Err(error),
                _ => false,
            };
            if !is_used && unfinished != Some(id) {
                remove_if_present(disk, &name)?;
                self.files.close_run(id, number);
            }
        }
        disk.sync_names()
    }

    /// Stops using a run that cannot be read, unless it has been replaced or merged meanwhile.
    pub(crate) fn discard_run(&self, serial: u64) {
        if self.find_run(serial).is_some() {
            self.discard_locked(&mut self.lock_runs(), serial);
            self.wake_for_runs();
        } else {
            // The thread that has replaced it may not have updated the roots yet, and a lookup
            // would use up its retries on them.
            self.rebuild_roots();
        }
    }

    pub(crate) fn wake_for_runs(&self) {
        self.note_run_work();
        if let Err(error) = self.files.scheduler.wake(JobKind::Preparation) {
            tracing::warn!(%error, "updating the index waits for the next segment");
        }
    }

    /// See [`crate::LogIndex::update_fields`].
    pub(crate) fn update_runs(&self) -> Result<(), Error> {
        self.wake_for_runs();
        let has_no_job = self.files.disk().preallocation() != Preallocation::Background;
        while has_no_job && self.maintain_runs(&mut unthrottled)? {}
        Ok(())
    }

    pub(super) fn find_run(&self, serial: u64) -> Option<RunId> {
        lock(&self.runs.set).all().find(|run| run.serial == serial).map(|run| run.id)
    }

    fn discard_locked(&self, work: &mut RunWork, serial: u64) {
        let Some(id) = self.find_run(serial) else { return };
        let file = file_names::run(id);
        tracing::warn!(
            file,
            "a file of the index is damaged; searches are slower until it is rebuilt"
        );
        // Without its patch, a larger run would pass for current.
        for id in self.runs_including(id) {
            // The next step tries again.
            let _ = self.delete_run(work, id);
        }
    }

    /// The longest first.
    fn runs_including(&self, id: RunId) -> Vec<RunId> {
        lock(&self.runs.set).all().map(|run| run.id).filter(|run| run.includes(id)).collect()
    }

    /// Stores the run of a segment that compaction is about to replace. If that is impossible, it
    /// deletes the runs that cover the segment.
    pub(crate) fn replace_run(
        &self,
        work: &mut RunWork,
        segment: u64,
        run: Option<&[u8]>,
    ) -> io::Result<()> {
        let (id, disk) = (RunId::of_segment(segment), self.files.disk());
        work.defers_patches = true;
        work.abandon_merge_of(id);
        if work.merge.is_none() {
            remove_if_present(disk, file_names::MERGING)?;
        }
        self.finish_deletions(work)?;
        if run.is_some_and(|bytes| self.write_run(id, bytes, &mut unthrottled).is_ok()) {
            return Ok(());
        }
        remove_if_present(disk, &file_names::unfinished(&file_names::run(id)))?;
        // A write that failed may have left a file that the set does not know.
        let mut stale = self.runs_including(id).into_iter().chain([id]);
        stale.try_for_each(|id| self.delete_run(work, id))
    }

    /// Takes a step towards applying all patches. Returns the bytes that it has written, or `None`
    /// once no run has keys that compaction has removed.
    pub(crate) fn apply_patches(&self) -> Result<Option<u64>, Error> {
        let work = &mut *self.lock_runs();
        work.defers_patches = false;
        let set = lock(&self.runs.set).clone();
        let Some(patched) = set.all().find(|run| set.within(run.id).next().is_some()) else {
            return self.finish_deletions(work).map(|()| None).map_err(write_failed);
        };
        match self.step(work, None, &mut unthrottled) {
            Ok(Some(bytes)) => Ok(Some(bytes)),
            Err(error) if !is_disk_full(&error) => Err(write_failed(error)),
            // Compaction frees space, so it must finish even if the copy does not fit.
            _ => self.delete_run(work, patched.id).map(|()| Some(0)).map_err(write_failed),
        }
    }

    /// Takes a step of the background work, and returns whether there was any.
    pub(crate) fn maintain_runs(&self, throttle: Throttle<'_>) -> Result<bool, Error> {
        let work = &mut *self.lock_runs();
        self.runs.is_idle.store(true, Ordering::SeqCst);
        if self.are_copies_paused() {
            return Ok(false);
        }
        let fields = DeclaredFields::of(self);
        let stepped = self.step(work, fields.as_ref(), throttle).map(|bytes| bytes.is_some());
        if !matches!(stepped, Ok(false)) {
            self.note_run_work();
        }
        stepped.map_err(write_failed)
    }

    /// Abandons the current merge, whose file must not outlast the lock of the directory.
    pub(crate) fn stop_merge(&self) {
        let work = &mut *self.lock_runs();
        work.may_have_unused_parts |= work.merge.take().is_some();
    }

    /// Returns the bytes that it has written; `None` if there was nothing to do. Without `fields`,
    /// patches do not wait for those of other segments.
    fn step(
        &self,
        work: &mut RunWork,
        fields: Option<&DeclaredFields<'_>>,
        throttle: Throttle<'_>,
    ) -> io::Result<Option<u64>> {
        self.try_step(work, fields, throttle).or_else(|failure| match failure {
            Unreadable::Run(serial) => {
                self.discard_locked(work, serial);
                Ok(Some(0))
            }
            Unreadable::Io(error) => Err(error),
            Unreadable::Footer(_) => Err(io::Error::other("a footer is damaged")),
        })
    }

    fn try_step(
        &self,
        work: &mut RunWork,
        fields: Option<&DeclaredFields<'_>>,
        throttle: Throttle<'_>,
    ) -> IndexResult<Option<u64>> {
        self.finish_deletions(work)?;
        if let Some(merge) = work.merge.take() {
            return self.continue_merge(work, merge).map(Some);
        }
        let set = lock(&self.runs.set).clone();
        let runs = set.outermost(self.indexed());
        // A crash can leave the inputs of a merge, and a truncation runs beyond the log's end.
        let inputs = runs.iter().flat_map(|run| set.within(run.id));
        let beyond = set.all().filter(|run| run.id.last > self.complete_count());
        if let Some(run) = inputs.filter(|run| run.id.first < run.id.last).chain(beyond).next() {
            self.delete_run(work, run.id)?;
            return Ok(Some(0));
        }
        let ((skipped, known_repairs), repairs) =
            (&mut work.skipped, self.known_damage().changes());
        if std::mem::replace(known_repairs, repairs) != repairs {
            skipped.clear();
        }
        let is_skipped = |segment| skipped.contains(&segment) || self.damage_of(segment).is_some();
        let (mut rewritten, mut unindexed) =
            (Vec::new(), set.newest_gap(self.indexed(), is_skipped));
        for run in runs.iter().rev() {
            let patches = set.patches_of(run.id).count();
            let fields = fields.filter(|_| patches < MAX_PATCHES);
            let lacking = fields.map_or(Ok(None), |it| it.next_lacking(&set, run, &is_skipped))?;
            unindexed = unindexed.or(lacking);
            let is_outdated = patches > 0 || fields.map_or(Ok(false), |it| it.has_dropped(run))?;
            if is_outdated && lacking.is_none() && !work.defers_patches {
                rewritten.push(std::slice::from_ref(run));
            }
        }
        for inputs in rewritten.into_iter().chain(possible_merges(&runs)) {
            work.merge = self.begin_merge(&set, inputs, fields)?;
            if work.merge.is_some() {
                return Ok(Some(0));
            }
        }
        Ok(unindexed.map(|segment| self.index_again(work, segment, throttle)).transpose()?)
    }

    /// `None` if the result would be too large.
    fn begin_merge(
        &self,
        set: &RunSet,
        runs: &[Arc<Run>],
        fields: Option<&DeclaredFields<'_>>,
    ) -> IndexResult<Option<Merge>> {
        let id = RunId { first: runs[0].id.first, last: runs[runs.len() - 1].id.last };
        let roots = runs.iter().map(|run| Ok(RunReader { index: self, run }.root()?.bytes()));
        let bytes = roots.sum::<IndexResult<u64>>()?;
        let source = self.run_source(id).filter(|_| runs.len() == 1 || bytes <= MAX_RUN_BYTES);
        let patches = runs.iter().flat_map(|run| set.patches_of(run.id));
        let patches = Vec::from_iter(patches.take(MAX_PATCHES).cloned());
        let field_ids =
            fields.filter(|fields| fields.is_current()).map(|fields| fields.ids.clone());
        source.map(|source| Merge::new(self, source, (runs, &patches), field_ids)).transpose()
    }

    fn continue_merge(&self, work: &mut RunWork, mut merge: Merge) -> IndexResult<u64> {
        let stepped = merge.step(self);
        work.may_have_unused_parts |=
            merge.part_bytes.is_some() && !matches!(stepped, Ok((_, false)));
        let (bytes, is_complete) = stepped?;
        if !is_complete {
            work.merge = Some(merge);
            return Ok(bytes);
        }
        let (id, inputs) = (merge.source.id, merge.inputs());
        if let Err(error) = merge.file.commit(&file_names::run(id)) {
            // The rename may have happened, and compaction would not know of that file.
            let _ = self.delete_run(work, id);
            return Err(error.into());
        }
        self.change_runs(id, |set| set.insert(id));
        // The patches go last, because the other inputs are outdated without them.
        let mut replaced = inputs.into_iter().filter(|input| *input != id);
        replaced.try_for_each(|input| self.delete_run(work, input))?;
        Ok(bytes)
    }

    /// Builds the run of a segment that has none, or one without a declared field. Returns the
    /// bytes that it has written.
    fn index_again(
        &self,
        work: &mut RunWork,
        segment: u64,
        throttle: Throttle<'_>,
    ) -> io::Result<u64> {
        let footer = self.stored_root(FooterId::of_segment(segment));
        let run = match self.build(segment, footer, throttle, &mut |_, _| Ok(())) {
            Ok(Some(built)) => built.run,
            Ok(None) => return Ok(0),
            Err(error) if error.code == ErrorCode::Corruption => None,
            Err(error) => return Err(io::Error::other(error)),
        };
        let Some(bytes) = run else {
            work.skipped.0.insert(segment);
            return Ok(0);
        };
        self.write_run(RunId::of_segment(segment), &bytes, throttle)?;
        Ok(bytes.len() as u64)
    }
}

fn write_failed(error: io::Error) -> Error {
    storage("update the index", &error)
}
