//! Converts one file to the current key while it is in use: copies it, verifies the copy, and
//! renames the copy over the original. Chunks that change meanwhile are copied again.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::directory::Directory;
use super::file::{CHUNK_BYTES, FileFormat, FileHandle, FileView, SharedFile, WriteState, lock};
use super::probe::Probe;
use super::sectors::{PartialSector, ReadOutcome, stored_range};
use crate::disk::DiskFile;
use crate::disk::replacement::Replacement;
use crate::format::file_names::CONVERSION;

/// The most chunks that are copied while writes wait.
const FINAL_CHUNKS: usize = 2;
/// A commit can wait for the sync of a step, so steps are small while the log is being written.
const BUSY_STEP_BYTES: u64 = CHUNK_BYTES / 16;

fn bytes_of(chunk: u64) -> Range<u64> {
    chunk * CHUNK_BYTES..(chunk + 1) * CHUNK_BYTES
}

#[derive(Debug)]
pub(super) struct FileCopy {
    source: FileHandle,
    /// The content of `replacement`.
    target: FileView,
    replacement: Replacement,
    /// The chunks of the first pass that remain. None of them makes writes wait.
    first_pass: Range<u64>,
    /// The bytes of the current chunk that remain.
    rest: Range<u64>,
    stored_bytes: u64,
    claim: Claim,
}

/// Stops tracking changes when it is dropped.
#[derive(Debug)]
struct Claim {
    directory: Arc<Directory>,
    shared: Arc<SharedFile>,
    name: String,
}

impl Drop for Claim {
    fn drop(&mut self) {
        lock(&self.shared.writes).uncopied = None;
        // If this fails, the next conversion or start removes the copy.
        let _ = self.directory.cancel_conversion(&mut lock(&self.directory.names), &self.name);
    }
}

impl FileCopy {
    pub(super) fn begin(directory: &Arc<Directory>, name: &str) -> io::Result<FileCopy> {
        let mut names = lock(&directory.names);
        let source = directory.open(&mut names, name, false)?;
        let replacement = Replacement::create(directory.context.inner.clone(), CONVERSION)?;
        names.converting = Some(name.to_owned());
        drop(names);
        let shared = source.shared.clone();
        lock(&shared.writes).uncopied = Some(Default::default());
        let claim = Claim { directory: directory.clone(), shared, name: name.to_owned() };
        let format = FileFormat::for_new_file(&directory.context.keys())?;
        let target = FileView { file: replacement.file().clone(), format };
        let len = source.len()?;
        let (first_pass, stored_bytes) = (0..len.div_ceil(CHUNK_BYTES), stored_range(0..len).end);
        let copy =
            FileCopy { source, target, replacement, first_pass, rest: 0..0, stored_bytes, claim };
        copy.check_space()?;
        copy.target.store_header(0..2)?;
        Ok(copy)
    }

    /// Copies up to a chunk and returns the size, or ends the conversion. If the name was
    /// changed meanwhile, it ends without effect.
    pub(super) fn step(mut self) -> io::Result<ControlFlow<(), (FileCopy, u64)>> {
        if lock(&self.claim.directory.names).converting.is_none() {
            return Ok(ControlFlow::Break(()));
        }
        let Some(range) = self.take_range()? else { return self.finish().map(ControlFlow::Break) };
        self.check_space()?;
        let bytes = self.copy(range, |position, buffer| self.source.read(position, buffer))?;
        Ok(ControlFlow::Continue((self, bytes)))
    }

    fn take_range(&mut self) -> io::Result<Option<Range<u64>>> {
        if self.rest.is_empty() || self.rest.start >= self.source.len()? {
            let Some(chunk) = self.take_chunk() else { return Ok(None) };
            self.rest = bytes_of(chunk);
        }
        let is_busy = self.claim.directory.context.is_busy.swap(false, Ordering::Relaxed);
        // The copy of the active segment must outrun its writer.
        let is_active = lock(&self.source.shared.writes).locked_by.is_some();
        let step = if is_busy && !is_active { BUSY_STEP_BYTES } else { CHUNK_BYTES };
        let start = self.rest.start;
        self.rest.start = self.rest.end.min(start + step);
        Ok(Some(start..self.rest.start))
    }

    fn take_chunk(&mut self) -> Option<u64> {
        let mut writes = lock(&self.source.shared.writes);
        let uncopied = writes.uncopied.as_mut()?;
        let changed = uncopied.first().copied().filter(|_| uncopied.len() > FINAL_CHUNKS);
        let chunk = self.first_pass.next().or(changed)?;
        uncopied.remove(&chunk);
        Some(chunk)
    }

    fn check_space(&self) -> io::Result<()> {
        self.replacement.check_space(self.target.file.len()?, self.stored_bytes)
    }

    /// Invalid and unwritten sectors stay so: damage is neither hidden nor an obstacle to rotation.
    fn copy(
        &self,
        Range { start, end }: Range<u64>,
        read: impl Fn(u64, &mut [u8]) -> io::Result<ReadOutcome>,
    ) -> io::Result<u64> {
        let mut content = vec![0; self.source.len()?.min(end).saturating_sub(start) as usize];
        let range = start..start + content.len() as u64;
        let mut original = read(start, &mut content)?;
        // The damage may be only in the page cache.
        if !original.invalid.is_empty() && self.source.drop_cache(range.clone()).is_ok() {
            original = read(start, &mut content)?;
        }
        content.truncate(original.count);
        let (target, mut done) = (self.target.sectors(), 0);
        for run in original.unwritten.iter().chain([&(content.len()..content.len())]) {
            let [from, gap, end] = [done, run.start, run.end].map(|at| start + at as u64);
            target.write(from, &[&content[done..run.start]], PartialSector::Merge)?;
            target.clear(gap..end, PartialSector::Merge)?;
            done = run.end;
        }
        for part in &original.invalid {
            target.invalidate(start + part.start as u64)?;
        }
        let mut stored = vec![0; content.len()];
        self.replacement.verify(self.target.stored_range(range), &mut || {
            Ok(self.target.read(start, &mut stored)? == original && stored == content)
        })?;
        Ok(content.len() as u64)
    }

    fn finish(mut self) -> io::Result<()> {
        let (directory, shared) = (self.claim.directory.clone(), self.claim.shared.clone());
        let mut names = lock(&directory.names);
        let mut writes = lock(&shared.writes);
        writes.check_attached()?;
        // An operator may also have removed or replaced the file.
        let named = directory.context.inner.open_for_reading(&self.claim.name)?;
        let layout = directory.probe(&self.claim.name, Some(&shared), &*named)?.layout;
        // Freeing the original's space is slow. An open descriptor defers it until writes resume.
        let _original = cfg!(unix).then_some(named);
        if names.converting.is_none() || layout != shared.layout() {
            return Ok(());
        }
        for chunk in writes.uncopied.take().unwrap_or_default() {
            self.copy(bytes_of(chunk), |position, buffer| {
                self.source.view().read(position, buffer)
            })?;
        }
        if Probe::read(&*self.target.file)?.is_intact != [true; 2] {
            return Err(io::Error::other("the copy's header is damaged when it is read back"));
        }
        if writes.locked_by.is_some() {
            self.target.file.lock()?;
        }
        shared.is_name_unsynced.store(true, Ordering::SeqCst);
        self.close_and_rename(&mut writes)?;
        (names.converting, writes.is_header_durable) = (None, true);
        names.note_new_header(&self.claim.name);
        drop((writes, names));
        directory.copy_headers();
        shared.sync_name()
    }

    /// Some file systems on Windows cannot replace an open file. Readers therefore use the
    /// identical copy during the rename, and return to the original if it fails.
    fn close_and_rename(&mut self, writes: &mut WriteState) -> io::Result<()> {
        let shared = self.claim.shared.clone();
        let format = self.source.view().format;
        shared.switch_to(&self.target).into_iter().for_each(|original| original.unlock());
        let Err(error) = self.rename(writes) else { return Ok(()) };
        if !std::mem::replace(&mut writes.is_detached, true) {
            let file = self.claim.directory.context.inner.open(&self.claim.name)?;
            writes.locked_by.map_or(Ok(()), |_| file.lock())?;
            // A commit that began earlier may have synced only the copy.
            file.sync_data()?;
            shared.switch_to(&FileView { file, format });
            writes.is_detached = false;
        }
        Err(error)
    }

    /// A rename that reports an error may have happened. Writes to the original would then be lost.
    fn rename(&mut self, writes: &mut WriteState) -> io::Result<()> {
        let (disk, name) = (&self.claim.directory.context.inner, &self.claim.name);
        let Err(error) = self.replacement.rename(name) else { return Ok(()) };
        let found = disk.open_for_reading(name).and_then(|file| Probe::read(&*file));
        writes.is_detached |= found.is_err();
        if found?.layout == self.target.format.layout { Ok(()) } else { Err(error) }
    }
}
