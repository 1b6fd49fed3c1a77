//! The open files of segments, footers and runs, shared by the writer and all readers.

use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use super::packing::PackingDisk;
use super::reserve::Reserve;
use super::waits::wait_for_disk;
use super::{Disk, DiskFile};
use crate::bounded_cache::NumberMap;
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::format::run::RunId;
use crate::maintenance::scheduler::Scheduler;

/// By default, a log keeps open at most an eighth of the files that its process may have.
const DESCRIPTOR_SHARE: u64 = 8;
/// The bounds of that default.
const DEFAULT_OPEN_FILES: std::ops::RangeInclusive<u64> = 16..=512;

#[derive(Debug)]
pub(crate) struct OpenFiles {
    disk: PackingDisk,
    pub reserve: Arc<Reserve>,
    pub scheduler: Scheduler,
    files: RwLock<NumberMap<FileId, OpenFile>>,
    /// Counts uses, as a clock for `last_use`.
    uses: AtomicU64,
    /// Counts the calls of `close`.
    closes: AtomicU64,
    max_files: AtomicUsize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum FileId {
    Segment(u64),
    Footer(FooterId),
    /// With the number of the part, or 0.
    Run(RunId, u32),
}

impl FileId {
    fn name(self) -> String {
        match self {
            FileId::Segment(number) => file_names::segment(number),
            FileId::Footer(id) => file_names::footer(id.number),
            FileId::Run(id, number) => file_names::run_file(id, number),
        }
    }
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<dyn DiskFile>,
    last_use: AtomicU64,
}

impl OpenFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> OpenFiles {
        let share = crate::os::descriptor_limit().map_or(u64::MAX, |all| all / DESCRIPTOR_SHARE);
        let max_files = share.clamp(*DEFAULT_OPEN_FILES.start(), *DEFAULT_OPEN_FILES.end());
        OpenFiles {
            max_files: AtomicUsize::new(max_files as usize),
            scheduler: disk.scheduler().unwrap_or_default(),
            disk: PackingDisk::new(disk),
            reserve: Arc::default(),
            files: RwLock::default(),
            uses: AtomicU64::new(0),
            closes: AtomicU64::new(0),
        }
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &self.disk
    }

    pub(crate) fn packing(&self) -> &PackingDisk {
        &self.disk
    }

    /// The file of a segment, which is opened if necessary.
    pub(crate) fn segment(&self, segment: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.get(FileId::Segment(segment))
    }

    pub(crate) fn set_max_files(&self, max_files: usize) {
        self.max_files.store(max_files.max(1), Ordering::Relaxed);
    }

    pub(crate) fn segment_if_open(&self, segment: u64) -> Option<Arc<dyn DiskFile>> {
        let files = self.files.read().unwrap_or_else(PoisonError::into_inner);
        files.get(&FileId::Segment(segment)).map(|open| Arc::clone(&open.file))
    }

    /// A file of a run, which is opened if necessary.
    pub(crate) fn run(&self, id: RunId, number: u32) -> io::Result<Arc<dyn DiskFile>> {
        self.get(FileId::Run(id, number))
    }

    pub(crate) fn close_run(&self, id: RunId, number: u32) {
        self.close(FileId::Run(id, number));
    }

    /// The file of a footer, which is opened if necessary.
    pub(crate) fn footer(&self, id: FooterId) -> io::Result<Arc<dyn DiskFile>> {
        self.get(FileId::Footer(id))
    }

    /// Closes the file of a footer because another file replaces it.
    pub(crate) fn close_footer(&self, id: FooterId) {
        self.close(FileId::Footer(id));
    }

    fn close(&self, id: FileId) {
        self.closes.fetch_add(1, Ordering::SeqCst);
        self.remove(id);
    }

    fn remove(&self, id: FileId) {
        let closed = self.files.write().unwrap_or_else(PoisonError::into_inner).remove(&id);
        // Closing a deleted file frees its space, which is too slow to do under the lock.
        drop(closed);
    }

    /// Adds the file of a segment that is open already.
    pub(crate) fn add_segment(&self, segment: u64, file: &Arc<dyn DiskFile>) {
        self.add(FileId::Segment(segment), file);
    }

    fn get(&self, id: FileId) -> io::Result<Arc<dyn DiskFile>> {
        {
            let files = self.files.read().unwrap_or_else(PoisonError::into_inner);
            if let Some(found) = files.get(&id) {
                let now = self.uses.fetch_add(1, Ordering::Relaxed);
                found.last_use.store(now, Ordering::Relaxed);
                return Ok(Arc::clone(&found.file));
            }
        }
        let closes = self.closes.load(Ordering::SeqCst);
        let file = wait_for_disk(|| match id {
            FileId::Segment(number) => self.disk.reopen_segment(number),
            FileId::Footer(_) | FileId::Run(..) => self.disk.open(&id.name()),
        })?;
        self.add(id, &file);
        // The run may have been deleted meanwhile, and a descriptor would keep its events on disk.
        if matches!(id, FileId::Run(..)) && self.closes.load(Ordering::SeqCst) != closes {
            self.remove(id);
        }
        Ok(file)
    }

    /// Adds a file. Above the limit, the least recently used files are closed as soon as nobody
    /// reads or writes them any more. They go in batches, so that the search for them is rare.
    fn add(&self, id: FileId, file: &Arc<dyn DiskFile>) {
        let last_use = AtomicU64::new(self.uses.fetch_add(1, Ordering::Relaxed));
        let mut files = self.files.write().unwrap_or_else(PoisonError::into_inner);
        files.insert(id, OpenFile { file: Arc::clone(file), last_use });
        let max_files = self.max_files.load(Ordering::Relaxed);
        if files.len() > max_files {
            let used = files.iter().map(|(id, file)| (file.last_use.load(Ordering::Relaxed), *id));
            let mut used = Vec::from_iter(used);
            used.sort_unstable_by_key(|(last_use, _)| *last_use);
            used.truncate(files.len() - max_files + max_files / 16);
            let closed = Vec::from_iter(used.iter().map(|(_, id)| files.remove(id)));
            drop((files, closed));
        }
    }
}
