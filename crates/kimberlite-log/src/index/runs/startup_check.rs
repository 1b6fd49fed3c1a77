//! Rejects the runs in a directory that were not built from its segments as they are now.

use std::collections::{BTreeMap, BTreeSet};

use super::reader::RunReader;
use crate::format::file_names;
use crate::format::run::is_earlier_version;
use crate::index::rebuild::{IndexResult, Unreadable};
use crate::index::segment_index::{SegmentIndex, lock};

impl SegmentIndex {
    /// Deletes the runs of other logs and members, and those of another state of compaction: an
    /// earlier one has the keys of erased events, and a later one lacks keys. `passes` has the
    /// position of each compacted segment's last recorded pass.
    pub(crate) fn reject_outdated_runs(&self, passes: &BTreeMap<u64, u64>) {
        let mut work = self.lock_runs();
        let mut runs = Vec::from_iter(lock(&self.runs.set).all().cloned());
        // Patches come first, because only a valid one excuses its segment in a larger run.
        runs.sort_by_key(|run| run.id.last - run.id.first);
        for run in &runs {
            let (reader, file) = (RunReader { index: self, run }, file_names::run(run.id));
            match reader.is_current(passes) {
                Ok(true) | Err(Unreadable::Io(_)) => continue,
                Ok(false) => tracing::warn!(
                    file,
                    "a file of the index is from another state of its segments; searches are \
                     slower until it is rebuilt"
                ),
                Err(_) if reader.header().is_ok_and(|header| is_earlier_version(&header)) => {
                    tracing::info!(file, "rebuilding a file of the index from an earlier release");
                }
                Err(_) => tracing::warn!(
                    file,
                    "a file of the index is damaged, or from another member or database; searches \
                     are slower until it is rebuilt"
                ),
            }
            // The next step tries again, and compaction does not finish before it succeeds.
            let _ = self.delete_run(&mut work, run.id);
        }
        drop(work);
        if runs.iter().any(|run| self.find_run(run.serial).is_none()) {
            self.wake_for_runs();
        }
    }
}

impl RunReader<'_> {
    fn is_current(self, passes: &BTreeMap<u64, u64>) -> IndexResult<bool> {
        let (id, own) = (self.run.id, self.compactions()?);
        let recorded = passes.range(id.segments()).map(|(segment, _)| segment);
        let mut compacted = BTreeSet::from_iter(own.keys().chain(recorded));
        for patch in lock(&self.index.runs.set).patches_of(id) {
            compacted.remove(&patch.id.first);
        }
        // A pass is recorded after it has replaced a segment, so the segment can be ahead.
        Ok(compacted.into_iter().all(|segment| {
            own.get(segment) == passes.get(segment)
                || own.get(segment).map_or(0, |pass| *pass)
                    == self.index.compacted_through(*segment)
        }))
    }
}
