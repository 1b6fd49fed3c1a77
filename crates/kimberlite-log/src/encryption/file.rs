//! The open files of an encrypted directory.
//!
//! All handles of a file share its format and its write lock, and a conversion switches them to the
//! copy together. Each handle has its own descriptor, because the scrub opens files by name to
//! notice that they were replaced. Readers take the write lock only to confirm an invalid sector.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kimberlite_crypto::{FileKey, KeyRing, fill_random};
use kimberlite_wire::{Error, ErrorCode};

use super::probe::{Layout, Probe, has_current_header};
use super::sectors::{PartialSector, ReadOutcome, Sectors, stored_range};
use crate::disk::{Disk, DiskFile, Preallocation};
use crate::format::encryption_header::{CONTENT_BYTES, EncryptionHeader, HEADER_PAGE_BYTES};

/// The content that a conversion copies at a time, which takes 1 MiB on the disk.
pub(super) const CHUNK_BYTES: u64 = 2048 * CONTENT_BYTES as u64;
/// The pauses before an invalid sector is read again if another process may be writing it.
const REREAD_PAUSES_MS: [u64; 4] = [1, 4, 16, 128];

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What the files of a directory have in common.
#[derive(Debug)]
pub(super) struct DiskContext {
    pub inner: Arc<dyn Disk>,
    pub keys: Mutex<KeyRing>,
    /// Whether the directory was locked through this disk, so that nobody else writes to it.
    pub is_locked: AtomicBool,
    /// Whether a file was synced since the last step of a conversion.
    pub is_busy: AtomicBool,
}

impl DiskContext {
    pub(super) fn keys(&self) -> KeyRing {
        lock(&self.keys).clone()
    }

    pub(super) fn is_locked(&self) -> bool {
        self.is_locked.load(Ordering::SeqCst)
    }

    /// Disks in memory belong to one process.
    fn may_have_other_writer(&self) -> bool {
        !self.is_locked() && self.inner.preallocation() == Preallocation::Background
    }
}

/// A file's layout and, if it has a header, its key.
#[derive(Debug)]
pub(super) struct FileFormat {
    pub layout: Layout,
    key: Option<FileKey>,
}

impl FileFormat {
    /// Fails unless the keys permit reading the file `name`.
    pub(super) fn unlock(layout: Layout, keys: &KeyRing, name: &str) -> Result<Self, Error> {
        let key = match layout {
            Layout::Plaintext if !keys.allows_plaintext() => {
                let detail = format!(
                    "{name} is not encrypted. To convert existing data, keep the line `plaintext` \
                     in the key list until `kimberlite key status` shows none; if the conversion \
                     was complete, this file has been replaced"
                );
                return Err(Error::new(ErrorCode::KeyUnavailable, detail));
            }
            Layout::Plaintext | Layout::Headerless => None,
            Layout::Encrypted(header) if !header.is_supported() => {
                let detail = format!("{name} was encrypted by a later release; upgrade Kimberlite");
                return Err(Error::new(ErrorCode::VersionMismatch, detail));
            }
            Layout::Encrypted(header) => Some(keys.file_key(header.key(), &header.0, name)?),
        };
        Ok(FileFormat { layout, key })
    }

    pub(super) fn for_new_file(keys: &KeyRing) -> io::Result<Arc<FileFormat>> {
        let layout = EncryptionHeader::random(keys.current()).map(Layout::Encrypted);
        let format = layout.and_then(|layout| FileFormat::unlock(layout, keys, "a new file"));
        format.map(Arc::new).map_err(io::Error::other)
    }
}

/// A stored file and its format.
#[derive(Clone, Debug)]
pub(super) struct FileView {
    pub file: Arc<dyn DiskFile>,
    pub format: Arc<FileFormat>,
}

impl FileView {
    pub(super) fn sectors(&self) -> Sectors<'_> {
        Sectors { file: &*self.file, key: self.format.key.as_ref() }
    }

    fn is_plaintext(&self) -> bool {
        matches!(self.format.layout, Layout::Plaintext)
    }

    pub(super) fn read(&self, position: u64, buffer: &mut [u8]) -> io::Result<ReadOutcome> {
        if self.is_plaintext() {
            let count = self.file.read_at(position, buffer)?;
            return Ok(ReadOutcome { count, ..ReadOutcome::default() });
        }
        let mut outcome = self.sectors().read(position, buffer)?;
        if matches!(self.format.layout, Layout::Encrypted(header) if header.is_first_version()) {
            outcome.unwritten.retain(|run| {
                !self.sectors().is_long_run(position + run.start as u64..position + run.end as u64)
            });
        }
        Ok(outcome)
    }

    /// Writes the header to these pages, durably.
    pub(super) fn store_header(&self, pages: Range<usize>) -> io::Result<()> {
        let Layout::Encrypted(header) = self.format.layout else { return Ok(()) };
        let mut page = [0; HEADER_PAGE_BYTES];
        page[..header.0.len()].copy_from_slice(&header.encode());
        self.file.write_at((pages.start * HEADER_PAGE_BYTES) as u64, &page.repeat(pages.len()))?;
        self.file.sync_data()
    }

    pub(super) fn stored_range(&self, range: Range<u64>) -> Range<u64> {
        match range.start {
            _ if self.is_plaintext() => range,
            0 => 0..stored_range(range).end,
            _ => stored_range(range),
        }
    }

    pub(super) fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        self.file.drop_cache(self.stored_range(range))
    }
}

/// The state that the handles of one file share.
#[derive(Debug)]
pub(super) struct SharedFile {
    context: Arc<DiskContext>,
    /// Held during writes, but not during syncs.
    pub writes: Mutex<WriteState>,
    /// Never held during I/O.
    handles: Mutex<Handles>,
    /// Set from a conversion's rename until the directory is synced.
    pub is_name_unsynced: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct WriteState {
    /// A header that was only read may be the remains of a failed sync.
    pub is_header_durable: bool,
    /// Whether no change of a shared sector can be unfinished.
    is_consistent: bool,
    /// The handle that has locked the file.
    pub locked_by: Option<u64>,
    /// While a conversion runs: the chunks that it must copy.
    pub uncopied: Option<BTreeSet<u64>>,
    /// Whether a failed rename may have left the handles with a file that has no name.
    pub is_detached: bool,
}

impl WriteState {
    pub(super) fn check_attached(&self) -> io::Result<()> {
        match self.is_detached {
            true => Err(io::Error::other("the disk failed while the file was being converted")),
            false => Ok(()),
        }
    }
}

#[derive(Debug)]
struct Handles {
    format: Arc<FileFormat>,
    files: BTreeMap<u64, Arc<dyn DiskFile>>,
    last_id: u64,
}

impl SharedFile {
    pub(super) fn new(context: Arc<DiskContext>, format: FileFormat) -> Arc<SharedFile> {
        let handles =
            Mutex::new(Handles { format: Arc::new(format), files: BTreeMap::new(), last_id: 0 });
        let (writes, is_name_unsynced) = Default::default();
        Arc::new(SharedFile { context, writes, handles, is_name_unsynced })
    }

    pub(super) fn layout(&self) -> Layout {
        lock(&self.handles).format.layout
    }

    pub(super) fn has_key(&self) -> bool {
        matches!(self.layout(), Layout::Encrypted(_))
    }

    /// Switches all handles to a copy, and returns their previous descriptors.
    pub(super) fn switch_to(&self, copy: &FileView) -> Vec<Arc<dyn DiskFile>> {
        let mut handles = lock(&self.handles);
        handles.format = copy.format.clone();
        handles.files.values_mut().map(|file| std::mem::replace(file, copy.file.clone())).collect()
    }

    pub(super) fn sync_name(&self) -> io::Result<()> {
        if self.is_name_unsynced.load(Ordering::SeqCst) {
            // The lock keeps another rename from happening before the flag is cleared.
            let writes = lock(&self.writes);
            writes.check_attached()?;
            self.context.inner.sync_names()?;
            self.is_name_unsynced.store(false, Ordering::SeqCst);
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct FileHandle {
    pub shared: Arc<SharedFile>,
    id: u64,
    /// Whether it has created the file. Unless it also locks it, nothing relies on the content yet.
    pub is_creator: bool,
}

impl FileHandle {
    pub(super) fn new(shared: Arc<SharedFile>, file: Arc<dyn DiskFile>) -> FileHandle {
        let mut handles = lock(&shared.handles);
        handles.last_id += 1;
        let id = handles.last_id;
        handles.files.insert(id, file);
        drop(handles);
        FileHandle { shared, id, is_creator: false }
    }

    pub(super) fn view(&self) -> FileView {
        let handles = lock(&self.shared.handles);
        FileView { file: handles.files[&self.id].clone(), format: handles.format.clone() }
    }

    /// A read that overlaps a write can see half of a sector, so invalid sectors are read again.
    pub(super) fn read(&self, position: u64, buffer: &mut [u8]) -> io::Result<ReadOutcome> {
        let mut outcome = self.view().read(position, buffer)?;
        if !outcome.invalid.is_empty() {
            let _writes = lock(&self.shared.writes);
            outcome = self.view().read(position, buffer)?;
        }
        for pause_ms in REREAD_PAUSES_MS {
            if outcome.invalid.is_empty() || !self.shared.context.may_have_other_writer() {
                break;
            }
            std::thread::sleep(Duration::from_millis(pause_ms));
            self.adopt_new_header()?;
            outcome = self.view().read(position, buffer)?;
        }
        Ok(outcome)
    }

    /// Another process may have written the first bytes since the file was opened.
    fn adopt_new_header(&self) -> io::Result<()> {
        let view = self.view();
        if view.format.layout == Layout::Headerless {
            let (layout, keys) = (Probe::read(&*view.file)?.layout, self.shared.context.keys());
            let format = FileFormat::unlock(layout, &keys, "the file").map_err(io::Error::other)?;
            lock(&self.shared.handles).format = Arc::new(format);
        }
        Ok(())
    }

    /// Changes a range under the write lock, after the header is durable.
    fn change(
        &self,
        range: Range<u64>,
        change: impl FnOnce(FileView, PartialSector) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut writes = lock(&self.shared.writes);
        writes.check_attached()?;
        if let Some(uncopied) = &mut writes.uncopied {
            uncopied.extend(range.start / CHUNK_BYTES..range.end.div_ceil(CHUNK_BYTES));
        }
        let view = self.view();
        if !writes.is_consistent && !view.is_plaintext() {
            view.sectors().finish_interrupted()?;
        }
        if !writes.is_header_durable {
            self.ensure_header()?;
            writes.is_header_durable = true;
        }
        let is_new = self.is_creator && writes.locked_by.is_none();
        let partial = if is_new { PartialSector::Merge } else { PartialSector::Protect };
        let changed = change(self.view(), partial);
        writes.is_consistent = changed.is_ok();
        changed
    }

    fn ensure_header(&self) -> io::Result<()> {
        let view = self.view();
        if view.format.layout != Layout::Headerless {
            // One page at a time, so that a power failure cannot damage both.
            return view.store_header(0..1).and_then(|()| view.store_header(1..2));
        }
        // The keys stay locked until a reload can see which one this file uses.
        let keys = lock(&self.shared.context.keys);
        lock(&self.shared.handles).format = FileFormat::for_new_file(&keys)?;
        drop(keys);
        self.view().store_header(0..2)
    }
}

impl Drop for FileHandle {
    fn drop(&mut self) {
        // After a conversion, other handles keep this descriptor open.
        self.unlock();
        let file = lock(&self.shared.handles).files.remove(&self.id);
        // Closing can be slow, so it happens outside the lock.
        drop(file);
    }
}

/// Fills parts of a buffer with random bytes, which nobody can arrange to match a checksum. They
/// repeat, because reading ahead can cover megabytes of unwritten space.
fn scramble(buffer: &mut [u8], parts: &[Range<usize>]) -> io::Result<()> {
    for part in parts {
        let mut pattern = [0; CONTENT_BYTES];
        fill_random(&mut pattern).map_err(io::Error::other)?;
        for chunk in buffer[part.clone()].chunks_mut(CONTENT_BYTES) {
            chunk.copy_from_slice(&pattern[..chunk.len()]);
        }
    }
    Ok(())
}

impl DiskFile for FileHandle {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let ReadOutcome { count, invalid, unwritten } = self.read(position, buffer)?;
        scramble(buffer, &invalid)?;
        scramble(buffer, &unwritten).map(|()| count)
    }

    fn read_sparse_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let ReadOutcome { count, invalid, .. } = self.read(position, buffer)?;
        scramble(buffer, &invalid).map(|()| count)
    }

    fn needs_padding(&self) -> bool {
        self.shared.layout() != Layout::Plaintext
    }

    fn is_damaged(&self, range: Range<u64>) -> io::Result<bool> {
        // An append starts a new sector, and only after the current header is durable.
        let view = self.view();
        if range.start.is_multiple_of(CONTENT_BYTES as u64)
            && has_current_header(&*view.file, view.format.layout)
        {
            return Ok(false);
        }
        for start in range.clone().step_by(CHUNK_BYTES as usize) {
            let mut buffer = vec![0; CHUNK_BYTES.min(range.end - start) as usize];
            let read = self.read(start, &mut buffer)?;
            if !read.invalid.is_empty() || read.count < buffer.len() {
                return Ok(!read.invalid.is_empty());
            }
        }
        Ok(false)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_parts_at(position, &[bytes])
    }

    fn write_parts_at(&self, position: u64, parts: &[&[u8]]) -> io::Result<()> {
        let len: u64 = parts.iter().map(|part| part.len() as u64).sum();
        self.change(position..position.saturating_add(len), |view, partial| {
            match view.is_plaintext() {
                true => view.file.write_parts_at(position, parts),
                false => view.sectors().write(position, parts, partial),
            }
        })
    }

    fn clear(&self, range: Range<u64>) -> io::Result<()> {
        self.change(range.clone(), |view, partial| match view.is_plaintext() {
            true => view.file.clear(range),
            false => view.sectors().clear(range, partial),
        })
    }

    fn write_again(&self, range: Range<u64>) -> io::Result<()> {
        self.change(0..0, |view, _| match view.is_plaintext() {
            true => view.file.write_again(range),
            false => view.file.write_again(stored_range(range)),
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.shared.context.is_busy.store(true, Ordering::Relaxed);
        self.view().file.sync_data()?;
        self.shared.sync_name()
    }

    fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        self.view().drop_cache(range)
    }

    fn prefetch(&self, range: Range<u64>) {
        let view = self.view();
        view.file.prefetch(view.stored_range(range));
    }

    fn len(&self) -> io::Result<u64> {
        let view = self.view();
        if view.is_plaintext() { view.file.len() } else { view.sectors().len() }
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let (writes, view) = (lock(&self.shared.writes), self.view());
        writes.check_attached()?;
        if writes.uncopied.is_some() {
            return Err(io::Error::other("the file is being converted"));
        }
        view.file.truncate(view.stored_range(0..len).end)
    }

    /// The length is rounded up to whole sectors.
    fn allocate(&self, len: u64) -> io::Result<()> {
        self.change(0..len, |view, _| view.file.allocate(view.stored_range(0..len).end))
    }

    fn lock(&self) -> io::Result<()> {
        let mut writes = lock(&self.shared.writes);
        self.view().file.lock()?;
        writes.locked_by = Some(self.id);
        Ok(())
    }

    fn unlock(&self) {
        let mut writes = lock(&self.shared.writes);
        if writes.locked_by.take_if(|id| *id == self.id).is_some() {
            self.view().file.unlock();
        }
    }
}
