//! The disk through which a log sees its files. It wraps the user's disk, above any encryption.
//!
//! - A packed segment reads like the original. The first write to it, which only a repair makes,
//!   unpacks the file.
//! - Renaming a file over a segment, footer or run switches all open handles to it. No descriptor
//!   keeps removed bytes alive, and each read sees either the old file or the new one.
//! - A segment's layout and key outlive its descriptor, so opening it again reads nothing.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, Weak};

use super::chunk_decoder::{ChunkDecoder, lock};
use super::packed_reader::{PackedReader, SegmentLayout, fill_invalid, probe};
use super::replacement::Replacement;
use super::{Disk, DiskFile, DiskLock, FileMemo, Preallocation};
use crate::bounded_cache::BoundedCache;
use crate::format::file_names::{self, RESERVE, SPARE, UNPACKING};
use crate::format::packed::PackedHeader;

/// How much is unpacked per sync, and how much is lost if the disk cannot read it.
const UNPACK_BYTES: usize = 1 << 20;
const PAGE_BYTES: usize = 4096;
/// The memory for what is known of segments, and what one takes with its key.
const MAX_KNOWN_BYTES: usize = 8 << 20;
const KNOWN_SEGMENT_BYTES: usize = 1 << 10;

type Handles = HashMap<String, Vec<Weak<FileHandle>>>;

/// Clones are the same disk.
#[derive(Clone, Debug)]
pub(crate) struct PackingDisk {
    inner: Arc<dyn Disk>,
    /// Held while a name is resolved or changed.
    handles: Arc<Mutex<Handles>>,
    /// Changed only while `handles` is held.
    known: Arc<Mutex<BoundedCache<u64, KnownSegment>>>,
    unpacking: Arc<Mutex<()>>,
    pub decoder: Arc<ChunkDecoder>,
}

#[derive(Clone, Debug, Default)]
struct KnownSegment {
    /// Another length, or another memo, shows that an operator has replaced the file.
    file_len: u64,
    layout: Arc<SegmentLayout>,
    memo: FileMemo,
}

#[derive(Debug)]
struct FileHandle {
    disk: PackingDisk,
    /// The segment as which it was opened or last replaced.
    segment: OnceLock<u64>,
    /// Held for reading during every operation.
    stored: RwLock<StoredFile>,
    is_locked: AtomicBool,
}

#[derive(Debug)]
struct StoredFile {
    file: Arc<dyn DiskFile>,
    /// `None` unless the file is a segment.
    segment: Option<(Arc<SegmentLayout>, Arc<ChunkDecoder>)>,
    /// False if a failed rename has left the handle with a file that has no name.
    is_named: bool,
}

impl StoredFile {
    fn new(disk: &PackingDisk, name: &str, file: Arc<dyn DiskFile>, is_named: bool) -> StoredFile {
        let new = |_| (Arc::default(), disk.decoder.clone());
        StoredFile { file, segment: file_names::segment_number(name).map(new), is_named }
    }

    fn packed(&self) -> Option<PackedReader<'_>> {
        let (layout, decoder) = self.segment.as_ref()?;
        layout.reader(&*self.file, decoder)
    }
}

impl PackingDisk {
    /// Wraps a disk, unless it is wrapped already.
    pub(crate) fn new(inner: Arc<dyn Disk>) -> PackingDisk {
        let same = inner.as_any().and_then(|disk| disk.downcast_ref()).cloned();
        let (handles, unpacking, decoder) = Default::default();
        let known = Arc::new(Mutex::new(BoundedCache::new(MAX_KNOWN_BYTES)));
        same.unwrap_or(PackingDisk { inner, handles, known, unpacking, decoder })
    }

    /// Opens a segment, and relies on what was read of it when it was last open.
    pub(super) fn reopen_segment(&self, segment: u64) -> io::Result<Arc<dyn DiskFile>> {
        let name = &file_names::segment(segment);
        if self.inner.is_read_only() {
            // Another process may replace the file at any time.
            return self.open(name);
        }
        self.track_stored(name, || {
            let mut known = lock(&self.known).get(&segment).cloned().unwrap_or_default();
            let before = known.memo.clone();
            let file = self.inner.reopen(name, &mut known.memo)?;
            let is_same = match (&before, &known.memo) {
                (Some(before), Some(now)) => Arc::ptr_eq(before, now),
                (_, Some(_)) => false,
                (_, None) => std::mem::replace(&mut known.file_len, file.len()?) == known.file_len,
            };
            if !is_same {
                known.layout = Arc::default();
            }
            let layout = known.layout.clone();
            lock(&self.known).insert(segment, known, KNOWN_SEGMENT_BYTES);
            Ok(StoredFile { file, segment: Some((layout, self.decoder.clone())), is_named: true })
        })
    }

    /// Forgets what was read of a file that may have been replaced.
    fn forget(&self, name: &str) {
        if let Some(segment) = file_names::segment_number(name) {
            lock(&self.known).retain(|known| *known != segment);
        }
    }

    /// The header of a segment's file, if it is packed.
    pub(crate) fn packed_header(&self, segment: u64) -> io::Result<Option<PackedHeader>> {
        probe(&*self.inner.open_for_reading(&file_names::segment(segment))?)
    }

    /// The disk on which packed segments read as they are stored.
    pub(crate) fn stored(&self) -> &Arc<dyn Disk> {
        &self.inner
    }

    /// Lets a file of another name be read as a segment. It shares no cache with a log.
    pub(crate) fn read_as_segment(
        disk: Arc<dyn Disk>,
        file: Arc<dyn DiskFile>,
    ) -> Arc<dyn DiskFile> {
        let disk = PackingDisk::new(disk);
        let stored = RwLock::new(StoredFile::new(&disk, &file_names::segment(1), file, false));
        Arc::new(FileHandle { disk, segment: OnceLock::new(), stored, is_locked: false.into() })
    }

    fn handles(&self) -> MutexGuard<'_, Handles> {
        lock(&self.handles)
    }

    fn track(
        &self,
        name: &str,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        if !is_tracked(name) {
            return open();
        }
        self.track_stored(name, || Ok(StoredFile::new(self, name, open()?, true)))
    }

    /// Opens a file of any name for reading as a segment, which may be packed.
    pub(crate) fn open_as(&self, segment: u64, kept_as: &str) -> io::Result<Arc<dyn DiskFile>> {
        let (name, file) = (&file_names::segment(segment), self.inner.open_for_reading(kept_as)?);
        self.track_stored(name, || Ok(StoredFile::new(self, name, file, false)))
    }

    fn track_stored(
        &self,
        name: &str,
        open: impl FnOnce() -> io::Result<StoredFile>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let (mut handles, segment) = (self.handles(), file_names::segment_number(name));
        let handle = Arc::new(FileHandle {
            disk: self.clone(),
            segment: segment.map(OnceLock::from).unwrap_or_default(),
            stored: RwLock::new(open()?),
            is_locked: AtomicBool::new(false),
        });
        let open = handles.entry(name.to_owned()).or_default();
        open.retain(|handle| handle.strong_count() > 0);
        open.push(Arc::downgrade(&handle));
        Ok(handle)
    }

    /// Some file systems on Windows cannot replace an open file, so the handles switch first.
    fn replace(&self, from: &str, to: &str, handles: &[Arc<FileHandle>]) -> io::Result<()> {
        let switch = |file: &Arc<dyn DiskFile>, is_named| {
            handles.iter().for_each(|handle| handle.switch(to, file.clone(), is_named));
        };
        let new = self.inner.open(from)?;
        switch(&new, false);
        let renamed = self.inner.rename(from, to);
        // A rename that reports an error may have happened.
        switch(&if renamed.is_ok() { new } else { self.inner.open(to)? }, true);
        renamed
    }
}

/// Whether a file is a footer or a run, or is or may become a segment.
fn is_tracked(name: &str) -> bool {
    [SPARE, RESERVE].contains(&name)
        || file_names::segment_number(name).is_some()
        || file_names::footer_number(name).is_some()
        || file_names::run_id(name).is_some()
}

impl Disk for PackingDisk {
    fn description(&self) -> String {
        self.inner.description()
    }

    fn lock(&self) -> io::Result<Box<dyn DiskLock>> {
        self.inner.lock()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.track(name, || {
            // The scrub opens a file by name to notice that it was replaced.
            self.forget(name);
            self.inner.open(name)
        })
    }

    fn open_for_reading(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.track(name, || self.inner.open_for_reading(name))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.inner.create(name)?;
        self.track(name, || {
            self.forget(name);
            Ok(file)
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if !is_tracked(from) && !is_tracked(to) {
            return self.inner.rename(from, to);
        }
        // Freeing the original's space is slow. A descriptor defers it until the lock is released.
        let _original = cfg!(unix).then(|| self.inner.open_for_reading(to));
        let mut handles = self.handles();
        [from, to].into_iter().for_each(|name| self.forget(name));
        let open = Vec::from_iter(handles.get(to).into_iter().flatten().filter_map(Weak::upgrade));
        if open.is_empty() { self.inner.rename(from, to) } else { self.replace(from, to, &open) }?;
        if let Some(segment) = file_names::segment_number(to) {
            self.decoder.forget(segment);
        }
        if let Some(moved) = handles.remove(from) {
            handles.entry(to.to_owned()).or_default().extend(moved);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)?;
        let mut handles = self.handles();
        handles.remove(name);
        self.forget(name);
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        self.inner.sync_names()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.inner.free_bytes()
    }

    fn preallocation(&self) -> Preallocation {
        self.inner.preallocation()
    }

    fn is_read_only(&self) -> bool {
        self.inner.is_read_only()
    }

    fn as_any(&self) -> Option<&dyn std::any::Any> {
        Some(self)
    }
}

impl FileHandle {
    fn stored(&self) -> RwLockReadGuard<'_, StoredFile> {
        self.stored.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn switch(&self, name: &str, file: Arc<dyn DiskFile>, is_named: bool) {
        if let Some(segment) = file_names::segment_number(name) {
            self.segment.get_or_init(|| segment);
        }
        let mut stored = self.stored.write().unwrap_or_else(PoisonError::into_inner);
        let keeps_lock = !self.is_locked.load(Ordering::SeqCst) || file.lock().is_ok();
        *stored = StoredFile::new(&self.disk, name, file, is_named && keeps_lock);
    }

    fn writable(&self) -> io::Result<RwLockReadGuard<'_, StoredFile>> {
        let current = || Some(self.stored()).filter(|it| it.is_named && it.packed().is_none());
        if let Some(stored) = current() {
            return Ok(stored);
        }
        self.unpack()?;
        current().ok_or_else(|| io::Error::other("the file was being replaced"))
    }

    /// Damage stays damage, and the rest of the segment keeps its bytes.
    fn unpack(&self) -> io::Result<()> {
        let _unpacking = lock(&self.disk.unpacking);
        let stored = self.stored();
        let Some((packed, segment)) = stored.packed().zip(self.segment.get()) else {
            return Ok(());
        };
        let plain = Replacement::create(Arc::new(self.disk.clone()), UNPACKING)?;
        for start in (0..packed.header.len).step_by(UNPACK_BYTES) {
            let mut bytes = vec![0; UNPACK_BYTES.min((packed.header.len - start) as usize)];
            for (page, at) in bytes.chunks_mut(PAGE_BYTES).zip((start..).step_by(PAGE_BYTES)) {
                if packed.read_at(at, page).is_err() {
                    // Only a bad sector is given up, not a disk that is unavailable for a moment.
                    probe(&*stored.file)?;
                    packed.read_at(at, page).map_or_else(|_| fill_invalid(page), drop);
                }
            }
            plain.write(start, &bytes)?;
        }
        drop(stored);
        plain.commit(&file_names::segment(*segment))
    }
}

impl DiskFile for FileHandle {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let stored = self.stored();
        match stored.packed() {
            Some(packed) => packed.read_at(position, buffer),
            None => stored.file.read_at(position, buffer),
        }
    }

    fn read_sparse_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let stored = self.stored();
        match stored.packed() {
            Some(packed) => packed.read_at(position, buffer),
            None => stored.file.read_sparse_at(position, buffer),
        }
    }

    fn coded_chunk(&self, position: u64) -> Option<Range<u64>> {
        let stored = self.stored();
        stored.packed()?.coded_chunk(position)
    }

    fn needs_padding(&self) -> bool {
        self.stored().file.needs_padding()
    }

    fn is_damaged(&self, range: Range<u64>) -> io::Result<bool> {
        let stored = self.stored();
        match stored.packed() {
            Some(packed) => stored.file.is_damaged(packed.stored_range(range)?),
            None => stored.file.is_damaged(range),
        }
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.writable()?.file.write_at(position, bytes)
    }

    fn write_parts_at(&self, position: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.writable()?.file.write_parts_at(position, parts)
    }

    fn clear(&self, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() { Ok(()) } else { self.writable()?.file.clear(range) }
    }

    fn write_again(&self, range: Range<u64>) -> io::Result<()> {
        self.writable()?.file.write_again(range)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.stored().file.sync_data()
    }

    fn prefetch(&self, range: Range<u64>) {
        let stored = self.stored();
        stored.file.prefetch(match stored.packed() {
            Some(packed) => packed.stored_range(range).unwrap_or_default(),
            None => range,
        });
    }

    fn drop_cache(&self, range: Range<u64>) -> io::Result<()> {
        let stored = self.stored();
        match stored.packed() {
            Some(packed) => stored.file.drop_cache(packed.stored_range(range)?),
            None => stored.file.drop_cache(range),
        }
    }

    fn len(&self) -> io::Result<u64> {
        let stored = self.stored();
        stored.packed().map_or_else(|| stored.file.len(), |packed| packed.len())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.writable()?.file.truncate(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.writable()?.file.allocate(len)
    }

    fn lock(&self) -> io::Result<()> {
        self.stored().file.lock().inspect(|()| self.is_locked.store(true, Ordering::SeqCst))
    }

    fn unlock(&self) {
        let stored = self.stored();
        self.is_locked.store(false, Ordering::SeqCst);
        stored.file.unlock();
    }
}
