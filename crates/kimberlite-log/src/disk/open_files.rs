//! The open files of segments and footers, shared by the writer and all readers.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use super::packing::PackingDisk;
use super::reserve::Reserve;
use super::{Disk, DiskFile};
use crate::bounded_cache::NumberMap;
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::maintenance::scheduler::Scheduler;

/// The most files that stay open, so that a large log does not exhaust the descriptors of its
/// process.
const MAX_OPEN_FILES: usize = 128;

#[derive(Debug)]
pub(crate) struct OpenFiles {
    disk: PackingDisk,
    pub reserve: Arc<Reserve>,
    pub scheduler: Scheduler,
    files: RwLock<NumberMap<FileId, OpenFile>>,
    /// Counts uses, as a clock for `last_use`.
    uses: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum FileId {
    Segment(u64),
    Footer(FooterId),
}

impl FileId {
    fn name(self) -> String {
        match self {
            FileId::Segment(number) => file_names::segment(number),
            FileId::Footer(id) => file_names::footer(id.level, id.number),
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
        OpenFiles {
            scheduler: disk.scheduler().unwrap_or_default(),
            disk: PackingDisk::new(disk),
            reserve: Arc::default(),
            files: RwLock::default(),
            uses: AtomicU64::new(0),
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

    pub(crate) fn segment_if_open(&self, segment: u64) -> Option<Arc<dyn DiskFile>> {
        let files = self.files.read().unwrap_or_else(PoisonError::into_inner);
        files.get(&FileId::Segment(segment)).map(|open| Arc::clone(&open.file))
    }

    /// The file of a footer, which is opened if necessary.
    pub(crate) fn footer(&self, id: FooterId) -> io::Result<Arc<dyn DiskFile>> {
        self.get(FileId::Footer(id))
    }

    /// Closes the file of a footer because another file replaces it.
    pub(crate) fn close_footer(&self, id: FooterId) {
        let mut files = self.files.write().unwrap_or_else(PoisonError::into_inner);
        files.remove(&FileId::Footer(id));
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
        let file = self.disk.open(&id.name())?;
        self.add(id, &file);
        Ok(file)
    }

    /// Adds a file. Above the limit, the least recently used file is closed as soon as nobody reads
    /// or writes it any more.
    fn add(&self, id: FileId, file: &Arc<dyn DiskFile>) {
        let last_use = AtomicU64::new(self.uses.fetch_add(1, Ordering::Relaxed));
        let mut files = self.files.write().unwrap_or_else(PoisonError::into_inner);
        files.insert(id, OpenFile { file: Arc::clone(file), last_use });
        if files.len() > MAX_OPEN_FILES {
            let oldest = files.iter().min_by_key(|(_, file)| file.last_use.load(Ordering::Relaxed));
            let oldest = oldest.map(|(id, _)| *id);
            oldest.and_then(|id| files.remove(&id));
        }
    }
}
