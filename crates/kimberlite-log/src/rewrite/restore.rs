//! Writes a new single node's log from the entries of a backup.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use kimberlite_wire::{Error, ErrorCode};

use super::early_index::EarlyIndex;
use super::segment_file::{Framing, SegmentFile};
use crate::disk::packed_writer::PackedWriter;
use crate::disk::packing::PackingDisk;
use crate::disk::{Disk, DiskFile, DiskLock};
use crate::encryption::probe::check_all_decrypted;
use crate::errors::{lock_failed, storage};
use crate::format::entry::{EntryDraft, EntryKind};
use crate::format::file_names;
use crate::format::log_entry::LogEntry;
use crate::format::segment::{LogIdentity, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format::segment_summary::{LogCursor, SegmentSummary};
use crate::index::state_machine::Database;
use crate::lineage::{Ancestor, Lineage};
use crate::recovery::create::random_identity;
use crate::scan::SegmentScanner;

/// No log has this many empty segments in a row; an entry that says so would fill the folder.
const MAX_SEGMENT_STEP: u64 = 1024;
/// No commit waits for these syncs, so they can be large.
const COMPRESSED_BYTES_PER_SYNC: usize = 16 << 20;

/// Writes a new log from given entries. It has their indexes, times and segments, but an id of its
/// own, and nothing of the cluster that they may come from: every term is 1, and membership entries
/// become blank ones. Each complete segment is compressed while the next is written.
///
/// Before [`RestoredLog::finish`] has returned, the folder holds a part of the log that may open,
/// so give it its name only afterwards.
#[derive(Debug)]
pub struct RestoredLog {
    disk: PackingDisk,
    identity: LogIdentity,
    active: SegmentFile,
    /// The segment that the last entry named. If `finish` sealed that one before the restore was
    /// interrupted, its remaining entries go into the active segment.
    last_segment: u64,
    /// Compresses or syncs the previous segment. Declared before the lock, like the index.
    previous: Background,
    /// Declared before the lock, so that its thread ends first.
    index: Option<EarlyIndex>,
    _lock: Box<dyn DiskLock>,
}

impl RestoredLog {
    /// Locks the folder and begins the log. STORAGE if the folder has one already. With the
    /// `database` that will open it, complete segments get their footers and checkpoints meanwhile.
    pub fn create(
        disk: Arc<dyn Disk>,
        database: Option<Arc<dyn Database>>,
    ) -> Result<RestoredLog, Error> {
        let disk = PackingDisk::new(disk);
        let folder = disk.description();
        let lock = disk.lock().map_err(|e| lock_failed(&folder, &e))?;
        let listed = disk.list().map_err(|e| storage(format_args!("list {folder}"), &e))?;
        if listed.iter().any(|name| file_names::is_data(name) || name == file_names::VOTE) {
            let detail = format!("{folder} already has a database; restore into a new directory");
            return Err(Error::new(ErrorCode::Storage, detail));
        }
        let identity = random_identity()?;
        disk.create(file_names::COMPRESS)
            .map_err(|e| storage(format_args!("write to {folder}"), &e))?;
        let active = begin_segment(&disk, identity, 1, LogCursor::START)?;
        let index = database.map(|database| EarlyIndex::new(&disk, identity, database));
        Ok(RestoredLog {
            disk,
            identity,
            active,
            last_segment: 1,
            previous: Background(None),
            index,
            _lock: lock,
        })
    }

    /// Reopens the log of an interrupted restore, and discards everything after its intact prefix.
    /// `visit` receives the entries that are kept, and may reject them. STORAGE if there is no log.
    pub fn resume(
        disk: Arc<dyn Disk>,
        database: Option<Arc<dyn Database>>,
        visit: &mut dyn FnMut(LogEntry) -> Result<(), Error>,
    ) -> Result<RestoredLog, Error> {
        let disk = PackingDisk::new(disk);
        let folder = disk.description();
        let failed = |e| storage(format_args!("resume the restore in {folder}"), &e);
        check_all_decrypted(&disk)?;
        let lock = disk.lock().map_err(|e| lock_failed(&folder, &e))?;
        let identity = open_segment(&disk, 1).map_err(failed)?.1.identity;
        let mut last_segment = 1;
        let (complete, active) = scan_prefix(&disk, identity, &mut |entry| {
            last_segment = entry.segment;
            visit(entry)
        })?;
        // Footers and checkpoints may describe discarded entries, so they are rebuilt.
        for name in disk.list().map_err(failed)? {
            let is_kept = file_names::segment_number(&name).is_some_and(|n| n <= active.number());
            if !is_kept && name != file_names::LOCK {
                disk.remove(&name).map_err(failed)?;
            }
        }
        disk.create(file_names::COMPRESS).map_err(failed)?;
        let mut index = database.map(|database| EarlyIndex::new(&disk, identity, database));
        if let Some(index) = &mut index {
            complete.into_iter().for_each(|summary| index.add(summary));
        }
        let previous = Background(None);
        Ok(RestoredLog { disk, identity, active, previous, last_segment, index, _lock: lock })
    }

    /// The id of the new log.
    pub fn log_id(&self) -> [u8; 16] {
        self.identity.log_id
    }

    /// Writes the next entries, the more at a time the faster. CORRUPTION if they do not continue
    /// the log. After an error the folder is of no use.
    pub fn append(&mut self, entries: &[LogEntry]) -> Result<(), Error> {
        for run in entries.chunk_by(|a, b| a.segment == b.segment) {
            let (LogEntry { index, segment, .. }, last) = (&run[0], self.last_segment);
            if !(last..=last + MAX_SEGMENT_STEP).contains(segment) {
                let detail = format!(
                    "entry {index} is in segment {segment}, which cannot follow segment {last}"
                );
                return Err(Error::new(ErrorCode::Corruption, detail));
            }
            while self.active.number() < *segment {
                self.roll()?;
            }
            self.last_segment = *segment;
            self.active.append(&run.iter().map(without_cluster).collect::<Vec<_>>())?;
        }
        Ok(())
    }

    /// Records the logs whose history it continues, oldest first.
    pub fn set_ancestors(&mut self, ancestors: &[Ancestor]) -> Result<(), Error> {
        let mut lineage = Lineage::original(self.identity.log_id);
        if ancestors.iter().any(|ancestor| [lineage.log_id, [0; 16]].contains(&ancestor.log_id)) {
            return Err(Error::invalid("an ancestor must have the id of another log"));
        }
        ancestors.iter().for_each(|ancestor| lineage.push(*ancestor));
        lineage.store(&self.disk)
    }

    /// Makes the log durable and releases the folder.
    pub fn finish(mut self) -> Result<(), Error> {
        if self.active.is_packing() {
            // Only a complete segment can be packed.
            self.roll()?;
        }
        self.active.shut_down()?.sync_data().map_err(|e| storage("sync a restored segment", &e))?;
        self.previous.wait()?;
        self.index = None;
        self.disk.sync_names().map_err(|e| storage("sync the restored directory", &e))
    }

    /// Waits until every complete segment is compressed and indexed, so that finishing is quick.
    #[doc(hidden)]
    pub fn settle(&mut self) -> Result<(), Error> {
        self.index.iter_mut().for_each(EarlyIndex::settle);
        self.previous.wait()
    }

    /// Completes the active segment, and begins the next.
    fn roll(&mut self) -> Result<(), Error> {
        // Sealing may pack the segment, under the temporary name that compression uses.
        self.previous.wait()?;
        let (file, summary) = (self.active.seal(true)?, self.active.summary());
        let (disk, number) = (self.disk.clone(), self.active.number());
        let store = move || match compress(&disk, number, summary.end) {
            // The copy needs room, but the segment may fit as it is.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => file.sync_data(),
            result => result,
        };
        let thread = std::thread::Builder::new().name("kimberlite-pack".to_owned());
        self.previous.0 = Some(thread.spawn(store).map_err(|e| storage("start a thread", &e))?);
        if let Some(index) = &mut self.index {
            index.add(summary);
        }
        self.active = begin_segment(&self.disk, self.identity, number + 1, self.active.cursor())?;
        Ok(())
    }
}

/// A thread that stores a segment. Dropping it waits, so that the directory is no longer in use.
#[derive(Debug)]
struct Background(Option<JoinHandle<io::Result<()>>>);

impl Background {
    fn wait(&mut self) -> Result<(), Error> {
        let Some(thread) = self.0.take() else { return Ok(()) };
        let stored = thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread panicked")));
        stored.map_err(|e| storage("store a restored segment", &e))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // The restore has ended without this segment, and resuming checks it.
        let _ = self.wait();
    }
}

/// Durably replaces a sealed segment of this length by its compressed form.
fn compress(disk: &PackingDisk, number: u64, len: u64) -> io::Result<()> {
    let (file, header) = open_segment(disk, number)?;
    // The backup may lack later removals, so the position 0 leaves them all to compaction.
    let mut packed = PackedWriter::create(disk, header, len, 0)?.compressing()?;
    packed.write_bytes = COMPRESSED_BYTES_PER_SYNC;
    let mut piece = vec![0; len.min(1 << 20) as usize];
    for start in (SEGMENT_HEADER_BYTES..len).step_by(piece.len()) {
        piece.truncate((len - start) as usize);
        let count = file.read_at(start, &mut piece)?;
        packed.push(&piece[..count])?;
    }
    packed.finish()?;
    packed.commit()
}

fn open_segment(disk: &dyn Disk, number: u64) -> io::Result<(Arc<dyn DiskFile>, SegmentHeader)> {
    let file = disk.open(&file_names::segment(number))?;
    let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
    file.read_at(0, &mut bytes)?;
    let header = SegmentHeader::decode(&bytes).map_err(|_| io::ErrorKind::InvalidData)?;
    Ok((file, header))
}

/// Returns the complete segments at the start of the log, and the segment to write next.
fn scan_prefix(
    disk: &PackingDisk,
    identity: LogIdentity,
    visit: &mut dyn FnMut(LogEntry) -> Result<(), Error>,
) -> Result<(Vec<SegmentSummary>, SegmentFile), Error> {
    let (mut complete, mut cursor) = (Vec::new(), LogCursor::START);
    loop {
        let (segment, first_index) = (complete.len() as u64 + 1, cursor.next_index);
        let expected = SegmentHeader { identity, segment, first_index };
        let opened = open_segment(disk, segment).ok().filter(|(_, header)| *header == expected);
        let Some((file, header)) = opened else {
            return Ok((complete, begin_segment(disk, identity, segment, cursor)?));
        };
        let end = SegmentScanner {
            identity,
            cursor: &mut cursor,
            visit: &mut |view, _| visit(LogEntry::from_view(segment, view)),
        }
        .scan(segment, &file, SEGMENT_HEADER_BYTES)?;
        if !end.sealed {
            return Ok((complete, SegmentFile::reopen(disk, file, header, cursor, end.end)?));
        }
        // The interrupted process may not have synced it.
        file.sync_data().map_err(|e| storage("sync a restored segment", &e))?;
        complete.push(cursor.summary(first_index, end.end));
    }
}

fn begin_segment(
    disk: &PackingDisk,
    identity: LogIdentity,
    number: u64,
    cursor: LogCursor,
) -> Result<SegmentFile, Error> {
    let name = file_names::segment(number);
    SegmentFile::create(disk, &name, (identity, number), cursor, Framing::Alone)
}

fn without_cluster(entry: &LogEntry) -> LogEntry {
    let draft = match entry.draft.kind {
        EntryKind::Membership => Arc::new(EntryDraft {
            kind: EntryKind::Blank,
            command: Vec::new(),
            ..EntryDraft::clone(&entry.draft)
        }),
        _ => entry.draft.clone(),
    };
    LogEntry { term: 1, index: entry.index, segment: entry.segment, draft }
}
