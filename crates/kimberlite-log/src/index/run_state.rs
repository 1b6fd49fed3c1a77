//! The state of the background work on runs, which [`super::runs`] advances.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};
use std::fmt::Debug;
use std::hash::RandomState;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};

use super::run_set::{Run, RunSet};
use crate::disk::replacement::Replacement;
use crate::format::file_names::{self, COPIES_OFF};
use crate::format::run::{PageEntry, RunId, RunSource, RunWriter};
use crate::format::run_key::RunPlace;
use crate::format::run_page::RunPosting;

/// Keeps background work from writing removed events under a new key.
pub(crate) trait CopyGate: Debug + Send + Sync {
    fn is_closed(&self) -> bool;
}

#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// Never held during I/O.
    pub(crate) set: Mutex<RunSet>,
    /// Held during a step, and while a run is replaced or deleted.
    pub(super) work: Mutex<RunWork>,
    /// Whether nothing has changed since a step found no work.
    pub(super) is_idle: AtomicBool,
    /// The directory's setting for copies of events.
    pub(super) wants_copies: AtomicBool,
    /// Whether earlier releases refuse the log. They would never delete parts or copies.
    pub(super) is_exclusive: AtomicBool,
    pub(super) gate: OnceLock<Arc<dyn CopyGate>>,
}

impl Runs {
    /// The runs among the files of a directory. Each is validated when it is first read.
    pub(crate) fn new(listed: &[String]) -> Runs {
        let mut set = RunSet::default();
        let files = listed.iter().filter_map(|name| file_names::run_file_id(name));
        let (own, parts): (Vec<_>, _) = files.partition(|(_, number)| *number == 0);
        own.into_iter().for_each(|(id, _)| drop(set.insert(id)));
        let wants_copies = !listed.iter().any(|name| name == COPIES_OFF);
        let work =
            Mutex::new(RunWork { may_have_unused_parts: !parts.is_empty(), ..RunWork::default() });
        Runs { set: Mutex::new(set), work, wants_copies: wants_copies.into(), ..Runs::default() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct RunWork {
    pub(super) merge: Option<Merge>,
    /// Set while compaction may add patches, each of which would restart a rewrite.
    pub(super) defers_patches: bool,
    /// Segments that could not be indexed, and the number of repairs at that time.
    pub(super) skipped: (BTreeSet<u64>, u64),
    /// Runs whose files have yet to be deleted, in this order. They may have keys of removed
    /// events.
    pub(super) undeleted: VecDeque<RunId>,
    /// Whether files of parts may belong to no run. They may have removed events too.
    pub(super) may_have_unused_parts: bool,
}

impl RunWork {
    /// Abandons the current merge if it includes these segments.
    pub(super) fn abandon_merge_of(&mut self, id: RunId) {
        let merge = self.merge.take_if(|merge| merge.source.id.includes(id));
        self.may_have_unused_parts |= merge.is_some_and(|merge| merge.part_bytes.is_some());
    }
}

/// A merge in progress. Dropping it removes the unfinished file.
#[derive(Debug)]
pub(super) struct Merge {
    pub(super) source: RunSource,
    pub(super) cursors: Vec<Cursor>,
    /// The cursors that have a next posting, by its key and offset.
    pub(super) order: BinaryHeap<Reverse<(RunPlace, usize)>>,
    pub(super) field_ids: Option<Vec<u64>>,
    /// The length at which a part ends; `None` if the result is one file.
    pub(super) part_bytes: Option<u64>,
    /// Until it is known which parts the patches change.
    pub(super) comparison: Option<PartComparison>,
    /// For each part of the only run, whether it stays as it is. Empty if none does.
    pub(super) kept: Vec<bool>,
    pub(super) writer: RunWriter,
    pub(super) file: Replacement,
}

/// Compares the parts of a run with its patches.
#[derive(Debug)]
pub(super) struct PartComparison {
    pub(super) secret: RandomState,
    /// For each part, the hashes in the patches minus those in the run.
    pub(super) sums: Vec<u64>,
    pub(super) input: usize,
    pub(super) next_directory: usize,
}

/// Goes through the postings of one input of a merge.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) run: Arc<Run>,
    /// The ascending segments whose postings come from patches instead.
    pub(super) patched: Vec<u64>,
    pub(super) next_directory: usize,
    pub(super) pages: std::vec::IntoIter<PageEntry>,
    /// The current page, its copies once one was needed, and its other postings, the next last.
    pub(super) page: Vec<u8>,
    pub(super) copies: Vec<u8>,
    pub(super) postings: Vec<RunPosting>,
}
