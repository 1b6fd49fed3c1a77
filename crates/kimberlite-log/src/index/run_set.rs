//! The runs that exist, and which of them to merge next.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::format::footer::PartRef;
use crate::format::run::{ENTRY_BYTES, PageEntry, RunId, file_of};
use crate::format::run_key::RunPlace;

/// Merged runs cover a power of this many segments.
const FAN_OUT: u64 = 4;
/// The most runs that one merge reads, besides patches.
const MAX_INPUTS: usize = 64;

/// One version of a run.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) id: RunId,
    /// Distinguishes it from other versions, in the cache and in reports of damage.
    pub(crate) serial: u64,
    pub(super) root: OnceLock<RunRoot>,
    /// The ids of its fields, each with whether it has the keys of all segments.
    pub(super) fields: OnceLock<Vec<(u64, bool)>>,
}

/// The part of a run that stays in memory: 40 bytes for about 150 KB.
#[derive(Debug)]
pub(super) struct RunRoot {
    pub(super) directories: Vec<PageEntry>,
    /// The number of each directory's first page, and then the number of pages.
    pub(super) first_pages: Vec<usize>,
    /// The directories in each file.
    pub(super) parts: Vec<Range<usize>>,
}

impl RunRoot {
    pub(super) fn new(directories: Vec<PageEntry>) -> RunRoot {
        let (mut first_pages, mut parts, mut pages) = (vec![0], Vec::<Range<usize>>::new(), 0);
        for same in directories.chunk_by(|a, b| file_of(a.part.at).0 == file_of(b.part.at).0) {
            let start = first_pages.len() - 1;
            parts.push(start..start + same.len());
            for entry in same {
                pages += entry.part.len as usize / ENTRY_BYTES;
                first_pages.push(pages);
            }
        }
        RunRoot { directories, first_pages, parts }
    }

    pub(super) fn page_count(&self) -> usize {
        self.first_pages[self.directories.len()]
    }

    /// The last directory of each file, which ends that file's pages.
    fn ends(&self) -> impl Iterator<Item = PartRef> {
        self.parts.iter().map(|part| self.directories[part.end - 1].part)
    }

    /// The numbers of the files with its pages.
    pub(super) fn files(&self) -> impl Iterator<Item = u32> {
        self.ends().map(|end| file_of(end.at).0)
    }

    pub(super) fn file_sizes(&self) -> impl Iterator<Item = u64> {
        self.ends().map(|end| file_of(end.at).1 + u64::from(end.len))
    }

    pub(super) fn bytes(&self) -> u64 {
        self.file_sizes().sum()
    }

    pub(super) fn is_split(&self) -> bool {
        self.files().any(|number| number > 0)
    }

    /// The part to which a posting at this place belongs. The run must have postings.
    pub(super) fn part_of(&self, place: RunPlace) -> usize {
        let others = &self.parts[..self.parts.len() - 1];
        others.partition_point(|part| self.directories[part.end - 1].last <= place)
    }
}

impl Run {
    pub(super) fn new(id: RunId) -> Arc<Run> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let (serial, (root, fields)) = (SERIAL.fetch_add(1, Ordering::Relaxed), Default::default());
        Arc::new(Run { id, serial, root, fields })
    }
}

/// By their first segment, and the longest first, so that a run precedes those that it includes.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunSet(BTreeMap<(u64, Reverse<u64>), Arc<Run>>);

impl RunSet {
    /// Adds a run, and returns the version that it replaces.
    pub(crate) fn insert(&mut self, id: RunId) -> Option<Arc<Run>> {
        debug_assert!((1..=id.last).contains(&id.first));
        self.0.insert((id.first, Reverse(id.last)), Run::new(id))
    }

    pub(super) fn remove(&mut self, id: RunId) -> Option<Arc<Run>> {
        self.0.remove(&(id.first, Reverse(id.last)))
    }

    pub(super) fn get(&self, id: RunId) -> Option<Arc<Run>> {
        self.0.get(&(id.first, Reverse(id.last))).cloned()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.0.values()
    }

    /// The runs that no other includes, among those that end by a segment, in order.
    pub(crate) fn outermost(&self, upto: u64) -> Vec<Arc<Run>> {
        let mut covered = 0;
        let is_next = |run: &&Arc<Run>| {
            let is_next = covered < run.id.first && run.id.last <= upto;
            covered = if is_next { run.id.last } else { covered };
            is_next
        };
        self.all().filter(is_next).cloned().collect()
    }

    /// The other runs that a range of segments includes.
    pub(super) fn within(&self, id: RunId) -> impl Iterator<Item = &Arc<Run>> {
        let later = self.0.range((id.first, Reverse(id.last))..).map(|(_, run)| run);
        let inside = later.take_while(move |run| run.id.first <= id.last);
        inside.filter(move |run| run.id != id && id.includes(run.id))
    }

    /// The runs that replace segments of another.
    pub(super) fn patches_of(&self, id: RunId) -> impl Iterator<Item = &Arc<Run>> {
        self.within(id).filter(|run| run.id.first == run.id.last)
    }

    /// The newest segment up to `upto` that has no run and is not skipped.
    pub(super) fn newest_gap(&self, upto: u64, is_skipped: impl Fn(u64) -> bool) -> Option<u64> {
        let (runs, mut end) = (self.outermost(u64::MAX), upto);
        for id in runs.iter().rev().map(|run| run.id).chain([RunId::of_segment(0)]) {
            if let Some(gap) = (id.last + 1..=end).rev().find(|segment| !is_skipped(*segment)) {
                return Some(gap);
            }
            end = end.min(id.first.saturating_sub(1));
        }
        None
    }
}

/// The groups of adjacent runs that form a larger one, the longest first for each start.
pub(super) fn possible_merges(runs: &[Arc<Run>]) -> impl Iterator<Item = &[Arc<Run>]> {
    runs.chunk_by(|a, b| a.id.last + 1 == b.id.first).flat_map(|adjacent| {
        (0..adjacent.len()).flat_map(move |start| {
            let ends = (start + 2..=adjacent.len().min(start + MAX_INPUTS)).rev();
            ends.map(move |end| &adjacent[start..end]).filter(|group| {
                let (before, last) = (group[0].id.first - 1, group[group.len() - 1].id.last);
                let segments = last - before;
                FAN_OUT.pow(segments.ilog(FAN_OUT)) == segments && before.is_multiple_of(segments)
            })
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_of(ranges: &[(u64, u64)]) -> RunSet {
        let mut set = RunSet::default();
        ranges.iter().for_each(|&(first, last)| drop(set.insert(RunId { first, last })));
        set
    }

    /// The segment that completes several levels at once causes one merge, not one for each.
    #[test]
    fn a_merge_reaches_the_highest_level() {
        let set =
            set_of(&[(1, 4), (5, 8), (9, 12), (13, 13), (14, 14), (15, 15), (16, 16), (3, 3)]);
        let sizes = |upto| Vec::from_iter(possible_merges(&set.outermost(upto)).map(<[_]>::len));
        assert_eq!((sizes(15), sizes(16)), (vec![], vec![7, 4]));
        assert!(set.patches_of(RunId { first: 1, last: 4 }).map(|run| run.id.first).eq([3]));
    }

    /// Gaps are found from the newest segment down.
    #[test]
    fn gaps_are_filled_from_the_end() {
        let set = set_of(&[(2, 2), (5, 8), (6, 6)]);
        let gaps = [9, 7, 2, 0].map(|upto| set.newest_gap(upto, |segment| segment == 4));
        assert_eq!(gaps, [Some(9), Some(3), Some(1), None]);
    }
}
