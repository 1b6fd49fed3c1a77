//! Indexes the segments of a log that is being restored, while the system still has them in
//! memory. Otherwise the first opening would read the whole log again, on one core.

use std::sync::Arc;
use std::thread::JoinHandle;

use crate::disk::atomic_write::unthrottled;
use crate::disk::open_files::OpenFiles;
use crate::disk::packing::PackingDisk;
use crate::format::segment::LogIdentity;
use crate::format::segment_summary::SegmentSummary;
use crate::index::segment_index::SegmentIndex;
use crate::index::segment_indexer::SegmentIndexer;
use crate::index::state_machine::Database;
use crate::options::LogOptions;

/// With more segments than this left to index, the writer waits.
const MAX_WAITING_SEGMENTS: u64 = 8;

/// Writes footers, runs and checkpoints. Nothing here fails: opening the log applies every entry
/// after the last checkpoint, and reports what is wrong with it. Dropping it waits for its thread.
#[derive(Debug)]
pub(super) struct EarlyIndex {
    index: Arc<SegmentIndex>,
    indexer: Arc<SegmentIndexer>,
    thread: Option<JoinHandle<()>>,
}

impl EarlyIndex {
    pub(super) fn new(
        disk: &PackingDisk,
        identity: LogIdentity,
        database: Arc<dyn Database>,
    ) -> EarlyIndex {
        let LogOptions { index_cache_bytes, segment_bytes, .. } = LogOptions::DEFAULT;
        let files = Arc::new(OpenFiles::new(Arc::new(disk.clone())));
        let index = SegmentIndex::new(files, identity, index_cache_bytes, Vec::new(), 0, &[]);
        let index = Arc::new(index);
        let indexer = SegmentIndexer::new(index.clone(), database, Vec::new(), 0, segment_bytes);
        EarlyIndex { index, indexer: Arc::new(indexer), thread: None }
    }

    /// Takes the next segment, which is sealed.
    pub(super) fn add(&mut self, summary: SegmentSummary) {
        self.index.add_complete(summary);
        let waiting = self.index.complete_count() - self.index.indexed();
        // A thread that is at work goes on with this segment.
        if waiting > MAX_WAITING_SEGMENTS
            || self.thread.as_ref().is_none_or(JoinHandle::is_finished)
        {
            self.wait();
            let indexer = self.indexer.clone();
            let thread = std::thread::Builder::new().name("kimberlite-index".to_owned());
            self.thread = thread.spawn(move || indexer.run(&mut unthrottled)).ok();
        }
    }

    /// Returns once every segment that it has taken is indexed.
    pub(super) fn settle(&mut self) {
        self.wait();
        self.indexer.run(&mut unthrottled);
    }

    fn wait(&mut self) {
        // A panic was reported when it happened.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Drop for EarlyIndex {
    fn drop(&mut self) {
        self.wait();
    }
}
