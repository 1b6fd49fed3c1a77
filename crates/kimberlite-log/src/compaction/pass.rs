//! Works through the segments of a plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::damaged_block;
use super::free_space;
use super::partial;
use super::plan::{Plan, SegmentTask};
use super::progress::Progress;
use super::removals::Removals;
use super::segment_copy::SegmentCopy;
use crate::disk::replacement::remove_if_present;
use crate::errors::storage;
use crate::format::file_names;
use crate::index::segment_index::SegmentIndex;

/// The segments that a pass could not compact, with their errors.
pub(super) type SkippedSegments = BTreeMap<u64, Error>;

/// How a pass has ended, if its progress is recorded.
pub(super) enum PassOutcome {
    Complete,
    /// There is at least one skipped segment.
    Partial(SkippedSegments),
}

#[derive(Debug)]
pub(super) struct Pass {
    index: Arc<SegmentIndex>,
    plan: Plan,
    /// The work on the plan's first segment.
    copy: Option<SegmentCopy>,
    finished_bytes: u64,
    pub total_bytes: u64,
    skipped: SkippedSegments,
    /// The segments that did not fit on the disk, with their errors.
    deferred: Vec<(u64, Error)>,
    /// Whether a segment was replaced since the first of them failed.
    has_freed_space: bool,
}

impl Pass {
    pub(super) fn new(index: Arc<SegmentIndex>, plan: Plan) -> Pass {
        let summaries = plan.segments.keys().filter_map(|segment| index.summary(*segment));
        let total_bytes = summaries.map(|summary| summary.end).sum();
        Pass {
            index,
            plan,
            copy: None,
            finished_bytes: 0,
            total_bytes,
            skipped: BTreeMap::new(),
            deferred: Vec::new(),
            has_freed_space: false,
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.plan.position
    }

    /// The error of the first segment that was skipped.
    pub(super) fn failure(&self) -> Option<&Error> {
        self.skipped.values().next()
    }

    pub(super) fn done_bytes(&self) -> u64 {
        self.finished_bytes + self.copy.as_ref().map_or(0, |copy| copy.position)
    }

    pub(super) fn is_between_segments(&self) -> bool {
        self.copy.is_none()
    }

    /// Returns the number of bytes that it has read, or `None` after the last segment.
    pub(super) fn step(&mut self, progress: &mut Progress) -> Option<u64> {
        if self.plan.segments.is_empty() && std::mem::take(&mut self.has_freed_space) {
            let again = self.deferred.drain(..).map(|(segment, _)| (segment, SegmentTask::Rewrite));
            self.plan.segments.extend(again);
        }
        let (&segment, &task) = self.plan.segments.first_key_value()?;
        let bytes = match self.advance(segment, task, progress) {
            Ok(bytes) => bytes,
            Err(error) if free_space::is_lacking(&self.index, segment, &error) => {
                self.plan.segments.remove(&segment);
                self.deferred.push((segment, error));
                0
            }
            Err(error) => {
                self.skipped.insert(segment, damaged_block::advise(&self.index, segment, error));
                0
            }
        };
        if self.copy.is_none() && self.plan.segments.get(&segment) == Some(&task) {
            self.plan.segments.remove(&segment);
            self.finished_bytes += self.index.summary(segment).map_or(0, |summary| summary.end);
        }
        Some(bytes)
    }

    fn advance(
        &mut self,
        segment: u64,
        task: SegmentTask,
        progress: &mut Progress,
    ) -> Result<u64, Error> {
        let (index, plan) = (&self.index, Some(&self.plan));
        let mut copy = match (self.copy.take(), task) {
            (Some(copy), _) => copy,
            (None, SegmentTask::Inspect) => SegmentCopy::inspect(index, segment)?,
            (None, SegmentTask::Rewrite) => SegmentCopy::rewrite(index, segment, plan)?,
        };
        let bytes = copy.step(plan)?;
        let is_unrecorded = copy.was_compacted && !progress.segments.contains_key(&segment);
        if task == SegmentTask::Inspect && (copy.is_changed || is_unrecorded) {
            self.plan.segments.insert(segment, SegmentTask::Rewrite);
        } else if !copy.is_at_end() {
            self.copy = Some(copy);
        } else if task == SegmentTask::Rewrite {
            if !self.plan.is_cumulative && progress.is_stale(index, segment) {
                let detail = format!("segment {segment} was replaced during its compaction");
                return Err(Error::new(ErrorCode::Storage, detail));
            }
            copy.commit()?;
            progress.segments.insert(segment, self.plan.position);
            progress.save(index)?;
            self.has_freed_space = !self.deferred.is_empty();
        }
        Ok(bytes)
    }

    /// Records what the pass has achieved. Fails if a file may still contain the removed events of
    /// any tenant.
    pub(super) fn finish(
        mut self,
        progress: &mut Progress,
        removals: &dyn Removals,
    ) -> Result<PassOutcome, Error> {
        // A full disk passes, and is not worth another record.
        if let Some((_, unfit)) = self.deferred.first() {
            return Err(self.failure().unwrap_or(unfit).clone());
        }
        let Some(failure) = self.failure().cloned() else {
            self.remove_leftovers()?;
            let segments = progress.segments.clone();
            let complete = Progress { through: self.plan.position, segments, partial: None };
            complete.save(&self.index)?;
            *progress = complete;
            return Ok(PassOutcome::Complete);
        };
        let numbers = self.skipped.keys().copied().collect();
        let partial = partial::describe(&self.index, removals, progress, self.position(), &numbers);
        // The segment's own error says more than one that it has caused.
        let partial = partial.ok().flatten().ok_or(failure)?;
        self.remove_leftovers()?;
        if progress.partial.as_ref() != Some(&partial) {
            let recorded = Progress { partial: Some(partial), ..progress.clone() };
            recorded.save(&self.index)?;
            *progress = recorded;
        }
        Ok(PassOutcome::Partial(std::mem::take(&mut self.skipped)))
    }

    /// Fails if a file other than a segment may still contain removed events.
    fn remove_leftovers(&self) -> Result<(), Error> {
        let (disk, failed) = (self.index.files.disk(), |e| storage("remove outdated files", &e));
        let listed = disk.list().map_err(failed)?;
        for name in listed.iter().filter(|name| is_leftover(name, self.plan.position)) {
            remove_if_present(disk, name).map_err(failed)?;
        }
        if let Some(name) = listed.iter().filter(|n| n.starts_with(file_names::SET_ASIDE)).min() {
            let detail = format!(
                "{name} in {} may contain removed events; delete the {}* files once you no longer \
                 need them",
                disk.description(),
                file_names::SET_ASIDE
            );
            return Err(Error::new(ErrorCode::Storage, detail));
        }
        disk.sync_names().map_err(failed)
    }
}

/// Whether an interrupted repair, compaction, earlier checkpoint or copy from another member has
/// left this file behind, or a start has failed to delete it.
fn is_leftover(name: &str, position: u64) -> bool {
    if name.starts_with(file_names::RECEIVED) || file_names::is_merged_footer(name) {
        return true;
    }
    let checkpoint = name.split('.').next().and_then(file_names::checkpoint_index);
    file_names::is_temporary(name)
        && (name.starts_with(file_names::REPAIRED)
            || [file_names::PACKING, file_names::UNPACKING].contains(&name)
            || checkpoint.is_some_and(|index| index < position))
}
