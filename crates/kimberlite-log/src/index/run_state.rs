//! The state of the background work on runs, which [`super::runs`] advances.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use super::run_set::{Run, RunSet};
use crate::disk::replacement::Replacement;
use crate::format::block_location::BlockLocation;
use crate::format::file_names;
use crate::format::run::{PageEntry, RunId, RunSource, RunWriter};
use crate::format::run_key::RunKey;

#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// Never held during I/O.
    pub(crate) set: Mutex<RunSet>,
    /// Held during a step, and while a run is replaced or deleted.
    pub(super) work: Mutex<RunWork>,
    /// Whether nothing has changed since a step found no work.
    pub(super) is_idle: AtomicBool,
}

impl Runs {
    /// The runs among the files of a directory. Each is validated when it is first read.
    pub(crate) fn new(listed: &[String]) -> Runs {
        let mut set = RunSet::default();
        listed
            .iter()
            .filter_map(|name| file_names::run_id(name))
            .for_each(|id| drop(set.insert(id)));
        Runs { set: Mutex::new(set), ..Runs::default() }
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
}

/// A merge in progress. Dropping it removes the unfinished file.
#[derive(Debug)]
pub(super) struct Merge {
    pub(super) source: RunSource,
    pub(super) cursors: Vec<Cursor>,
    /// The cursors that have a next posting, by its key and offset.
    pub(super) order: BinaryHeap<Reverse<((RunKey, u64), usize)>>,
    pub(super) field_ids: Option<Vec<u64>>,
    pub(super) writer: RunWriter,
    pub(super) file: Replacement,
}

/// Goes through the postings of one input of a merge.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) run: Arc<Run>,
    /// The ascending segments whose postings come from patches instead.
    pub(super) patched: Vec<u64>,
    pub(super) next_directory: usize,
    pub(super) pages: std::vec::IntoIter<PageEntry>,
    /// The rest of the current page, the next posting last.
    pub(super) postings: Vec<(RunKey, BlockLocation)>,
}
