//! Kimberlite's log: the append-only files that are the database.
//!
//! A log is a folder of segments. A segment is a header and then groups; a group is a frame and the
//! entries that were written and synced together. An entry holds blocks of events with the requests
//! that they came from, or a command to the state machine. Everything else that a database knows
//! can be rebuilt by applying the entries in order.
//!
//! - [`open`] locks the folder, recovers the log, and visits every committed entry.
//!   [`open_database`] restores the newest checkpoint and applies only the entries after it.
//! - [`open_read_only`] and [`ReadOnlyLog`] take no lock and write nothing.
//! - [`salvage()`] ends a log before damage that keeps it from opening.
//! - [`LogWriter::commit`] makes a group durable with one write and one sync.
//! - [`MemberLog`] takes its place on a cluster's member, where entries are committed later.
//! - [`LogReader`] reads the bytes of entries from any thread; [`LogIndex`] finds blocks.
//! - [`RestoredLog`] and [`LogRepair`] write a whole log or single segments from a copy.
//! - [`Scrubber`] finds latent damage in an open log, and [`DamagedRange`] repairs it in place.
//! - [`Compactor`] deletes erased and expired events from complete segments, and compresses cold
//!   ones.
//! - [`Scheduler`] runs all background work.
//! - [`Disk`] is what a log needs of a disk: [`FsDisk`], [`MemoryDisk`] and, with the feature
//!   `test-disk`, a simulated disk that tears writes and fails. [`EncryptedDisk`] wraps any of
//!   them.
//!
//! # Guarantees
//!
//! - What `commit` has returned survives a crash at any moment, in whatever order the disk has
//!   written. Of a group whose commit did not return, only complete entries survive, from its first
//!   one on.
//! - Damage to data that was provably durable is reported as CORRUPTION with segment and byte, and
//!   never cut off. A missing or truncated segment is damage if anything proves that it existed: a
//!   checkpoint, a footer, a seal, or a later segment. Where a checkpoint has the effects of the
//!   damaged part, the log opens, and only reading that part fails.
//! - A failed write or sync is final until the log is opened again. A full disk is not: nothing of
//!   the refused group was written, except for its [`LogWriter::durable_prefix`].
//!
//! # Files
//!
//! - `segment-<number>`: the log itself.
//! - `spare`: the next segment while it is filled with zeroes.
//! - `reserve`: space for audit and control entries on a full disk.
//! - `lock`: locked while the log is open.
//! - `vote`: a member's id and vote. A single node refuses a folder with this file.
//! - `integrity`: how far a member's log reached, and whether it may have lost entries.
//! - `.scrub`: the scrub's progress and the known damage.
//! - `.compacted`: the removals that compaction has applied to each segment.
//! - `.compress`: exists if cold segments are compressed.
//! - `.headers`: copies of the segments' encryption headers.
//! - `packing.unfinished`, `unpacking.unfinished`: the next version of a segment.
//! - `lineage`: the id and ancestors of a log that was restored or truncated.
//! - `.received-<source>.<version>-<name>`: a file that was copied from another member.
//! - `.replacing`, `.placing`: the list of those files, while they replace the log.
//! - `.repairing`: exists until a truncating repair is complete.
//! - `set-aside-<repair>-<name>`: what a repair has taken out of the log.
//! - `conversion.unfinished`: the copy of a file that is being converted to the current key.
//! - `state-<index>`: the checkpoint at an entry.
//! - `footer-0-<number>`: the contents of a segment.
//! - `index-<first>-<last>`: the sorted run that indexes these segments.
//! - `parity-<number>`: repairs a few damaged pages of a complete segment.
//!
//! Checkpoints, footers, runs and parity files are made from the segments, and made again if they
//! are missing or damaged.

mod block_scan;
mod bounded_cache;
mod committed;
mod compaction;
mod damage;
mod disk;
mod encryption;
mod entries;
mod errors;
#[doc(hidden)]
pub mod event_copies;
#[doc(hidden)]
pub mod event_directory;
mod format;
mod index;
mod integrity;
mod known_damage;
mod last_removal;
mod lineage;
mod maintenance;
mod member;
#[doc(hidden)]
pub mod offset_set;
mod options;
pub mod os;
pub mod packed_bytes;
#[doc(hidden)]
pub mod partial_reads;
mod read_only;
mod reader;
mod recovery;
mod rewrite;
mod scan;
mod scrub;
mod space;
mod uncommitted;
mod watch;
mod writer;

use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

pub use block_scan::{BlockScan, ScanOutcome, ScanVisitor};
pub use bounded_cache::BoundedCache;
pub use committed::CommittedEntries;
pub use compaction::compactor::{CompactionStatus, CompactionStep, Compactor};
pub use compaction::removals::{Removal, Removals, StreamRemovals};
pub use damage::{REPAIR_ADVICE, SegmentDamage};
#[cfg(feature = "test-disk")]
#[doc(hidden)]
pub use disk::cold::{ColdDisk, DiskCost};
#[doc(hidden)]
pub use disk::descriptors;
#[cfg(any(test, feature = "test-disk"))]
pub use disk::faulty::{DiskFault, FaultyDisk, UnsyncedWrites};
pub use disk::file_system::FsDisk;
pub use disk::memory::MemoryDisk;
#[doc(hidden)]
pub use disk::waits::{WaitHook, set_wait_hook, wait_for_disk, without_waiting};
pub use disk::{Disk, DiskFile, DiskLock, Preallocation};
pub use encryption::converter::PendingConversion;
pub use encryption::disk::{EncryptedDisk, open_directory};
pub use encryption::status::{KeyStatus, KeyUsage};
pub use encryption::temporary::EncryptedTemporaryFile;
pub use entries::Entries;
pub use format::block_location::{
    BlockLocation, decode_block_locations, decode_timestamps, encode_block_locations,
    encode_timestamps,
};
pub use format::entry::{
    ENTRY_HEADER_BYTES, EntryDraft, EntryHeader, EntryKind, EntryLocation, EntryView,
    REQUEST_ROW_BYTES, RequestRow,
};
#[doc(hidden)]
pub use format::file_names::{SEALING_MIGRATION, UNSEALED_MIGRATION};
pub use format::log_entry::LogEntry;
pub use format::sequencer::SequencerPosition;
#[doc(hidden)]
pub use format::spelling_key::fold_subject;
pub use format::vote::Vote;
pub use format::word_key::unquoted_layers;
pub use index::attribute_filter::{AttributeFilter, Candidates};
#[doc(hidden)]
pub use index::fields::{FieldSource, IndexedField};
#[doc(hidden)]
pub use index::listing_check::ListingCheck;
pub use index::recent_search::RecentSearch;
pub use index::state_machine::{Database, StateMachine};
pub use index::{BlockPage, LogIndex};
pub use integrity::{LogIntegrity, PossibleLoss};
pub use kimberlite_crypto::KeyRing;
pub use lineage::{Ancestor, Lineage};
pub use maintenance::job::{JobKind, JobStatus, JobStep};
pub use maintenance::scheduler::{Job, JobDriver, JobTurn, Scheduler};
#[doc(hidden)]
pub use member::file_list::{FileList, ListedFile, Listing};
pub use member::log::MemberLog;
pub use member::placement::LogEnd;
#[doc(hidden)]
pub use member::received::{IncomingFile, ReceivedFiles};
pub use options::LogOptions;
pub use read_only::{ReadOnlyLog, open_read_only};
pub use reader::LogReader;
pub use recovery::folder::FolderKind;
pub use recovery::intact_entries::visit_intact_entries;
pub use recovery::salvage::{SalvageOptions, SalvageReport, SetAsideFile};
#[doc(hidden)]
pub use recovery::{intact_entries::announced_removal, salvage::PendingRepair};
pub use rewrite::redaction::Redactor;
pub use rewrite::repair::{DamagedSegment, LogRepair, RewrittenSegment};
pub use rewrite::restore::RestoredLog;
pub use scrub::repair::{DamagedRange, LocateBlock};
pub use scrub::scrubber::{ScrubStats, ScrubStep, Scrubber};
pub use space::available::LogSpace;
pub use watch::LogWatch;
pub use writer::LogWriter;

use disk::open_files::OpenFiles;
use encryption::probe::{check_all_decrypted, check_decrypted};
use format::file_names;

/// Opens the log in a folder, or creates one. Visits every committed entry in order, from the
/// first; an error that `visit` returns ends the opening and is returned.
///
/// Fails with STORAGE if the disk fails, another log has locked the folder, the folder has only
/// unrelated files or the remains of a log, or `options` forbid creating one; with CORRUPTION if
/// durable data is damaged or missing; and with VERSION_MISMATCH if a newer version has written to
/// the log.
pub fn open(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    visit: &mut dyn FnMut(&EntryView<'_>, EntryLocation) -> Result<(), Error>,
) -> Result<(LogWriter, LogReader), Error> {
    open_with(disk, options, &mut Visitor(visit), None)
}

/// The same for a database with checkpoints: `machine` restores the newest usable one and then
/// applies the entries after it. While the log is open, state machines from `database` apply the
/// complete segments once more to make new checkpoints.
pub fn open_database(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    machine: &mut dyn StateMachine,
    database: Arc<dyn Database>,
) -> Result<(LogWriter, LogReader), Error> {
    open_with(disk, options, machine, Some(database))
}

/// Checks whether [`open`] would find a log in the folder, whose files it may use, or may create
/// one there. Changes nothing, and a log may be open. STORAGE says what is wrong.
pub fn check_folder(disk: &dyn Disk, options: &LogOptions) -> Result<(), Error> {
    let (folder, listed) = (disk.description(), disk.list());
    recovery::folder::check(&folder, options, &listed)?;
    let listed = listed.unwrap_or_default();
    if recovery::folder::kind(&listed) == FolderKind::Remains {
        return recovery::folder::check_unused(&folder, &listed);
    }
    check_decrypted(disk)?;
    let is_used = |name: &&String| file_names::is_data(name) || *name == file_names::LOCK;
    for name in listed.iter().filter(is_used) {
        disk.open(name).map_err(|e| {
            let detail = format!("cannot open the file {name} in {folder}: {e}");
            Error::new(ErrorCode::Storage, detail)
        })?;
    }
    Ok(())
}

/// Whether a directory has files of a database, even a damaged, encrypted or unsealed one. It is
/// also true for a directory that cannot be listed, so that opening it reports the cause.
pub fn has_database_files(directory: &std::path::Path) -> bool {
    match FsDisk::new(directory).list() {
        Ok(names) => names.iter().any(|it| file_names::is_data(it) || file_names::is_migration(it)),
        Err(_) => directory.is_dir(),
    }
}

/// Reads all segments and, if damage keeps the log from opening, ends the log before it. This is
/// what a copy of a running database needs. Whatever the folder has after that end is kept in it
/// under other names, and reported. A log that is truncated gets a new id.
///
/// STORAGE if the folder has no log or the log is open; CORRUPTION if the log's beginning is lost,
/// or if it is a member's, whose end only another member or a backup can give back.
pub fn salvage(disk: Arc<dyn Disk>, options: SalvageOptions) -> Result<SalvageReport, Error> {
    salvage_with(disk, options, false)
}

/// Like [`salvage`], but gives the log a new id even if it is intact, as a copy needs that replaces
/// a later state of the log. INVALID_ARGUMENT for a member's log.
pub fn salvage_with_new_id(
    disk: Arc<dyn Disk>,
    options: SalvageOptions,
) -> Result<SalvageReport, Error> {
    salvage_with(disk, options, true)
}

/// Repairs the segments of a closed log from their parity files, and returns their numbers. Damage
/// that exceeds a parity file stays as it is. STORAGE if the folder has no log or the log is open.
#[doc(hidden)]
pub fn repair_from_parity(disk: Arc<dyn Disk>, dry_run: bool) -> Result<Vec<u64>, Error> {
    recovery::folder::list_existing(&*disk)?;
    check_all_decrypted(&*disk)?;
    let _lock = disk.lock().map_err(|e| errors::lock_failed(&disk.description(), &e))?;
    let listed = recovery::folder::list_existing(&*disk)?;
    // An interrupted truncation may have shortened a segment on purpose.
    if PendingRepair::check_absent(&*disk).is_err() {
        return Ok(Vec::new());
    }
    let disk = disk::packing::PackingDisk::new(disk);
    let mut repaired = Vec::new();
    for segment in listed.iter().filter_map(|name| file_names::parity_number(name)) {
        if scrub::parity_repair::repair(&disk, segment, dry_run)? {
            repaired.push(segment);
        }
    }
    repaired.sort_unstable();
    Ok(repaired)
}

fn salvage_with(
    disk: Arc<dyn Disk>,
    options: SalvageOptions,
    needs_new_id: bool,
) -> Result<SalvageReport, Error> {
    // First, because locking would create the folder.
    recovery::folder::list_existing(&*disk)?;
    check_all_decrypted(&*disk)?;
    let _lock = disk.lock().map_err(|e| errors::lock_failed(&disk.description(), &e))?;
    let listed = recovery::folder::list_existing(&*disk)?;
    let is_member = recovery::folder::has_vote(&listed);
    let member = is_member.then(|| member::vote_file::read(&*disk)).transpose()?;
    recovery::salvage::run(&disk, &listed, member.as_ref(), options, needs_new_id)
}

fn open_with(
    disk: Arc<dyn Disk>,
    options: LogOptions,
    machine: &mut dyn StateMachine,
    database: Option<Arc<dyn Database>>,
) -> Result<(LogWriter, LogReader), Error> {
    options.validate()?;
    let folder = disk.description();
    recovery::folder::check(&folder, &options, &disk.list())?;
    check_decrypted(&*disk)?;
    let lock = disk.lock().map_err(|e| errors::lock_failed(&folder, &e))?;
    let files = Arc::new(OpenFiles::new(disk));
    let recovered = recovery::recover(&files, &options, None, machine, database)?;
    let reader = LogReader::new(Arc::clone(&files), recovered.index.clone())
        .indexed_by(recovered.indexer.as_ref());
    Ok((LogWriter::new(files, options, lock, recovered)?, reader))
}

/// The name of a segment's file in the log's folder.
pub fn segment_file(segment: u64) -> String {
    file_names::segment(segment)
}

/// A state machine that only visits entries.
struct Visitor<'a>(&'a mut dyn FnMut(&EntryView<'_>, EntryLocation) -> Result<(), Error>);

impl StateMachine for Visitor<'_> {
    fn restore(&mut self, _checkpoint: &[u8]) -> Result<(), Error> {
        Err(Error::new(ErrorCode::Internal, "a visitor of the log cannot restore checkpoints"))
    }

    fn apply(&mut self, entry: &EntryView<'_>, location: EntryLocation) -> Result<(), Error> {
        (self.0)(entry, location)
    }

    fn encode(&self, _first_segment: u64) -> Vec<u8> {
        Vec::new()
    }

    fn drop_block_locations(&mut self, _upto_segment: u64) {}
}
