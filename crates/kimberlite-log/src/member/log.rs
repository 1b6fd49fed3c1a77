//! What a member does with its log: vote, append, commit and cut.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Error, ErrorCode};

use super::cut::cut_after;
use super::install;
use super::vote_file::{self, VoteFile};
use crate::disk::Disk;
use crate::disk::open_files::OpenFiles;
use crate::encryption::probe::{check_all_decrypted, check_decrypted};
use crate::errors::{WriteError, lock_failed, storage};
use crate::format::entry::{EntryDraft, EntryKind, EntryLocation};
use crate::format::file_names;
use crate::format::group::{self, GroupLayout};
use crate::format::log_entry::LogEntry;
use crate::format::vote::{Vote, VoteRecord};
use crate::index::state_machine::{Database, StateMachine};
use crate::integrity::{IntegrityFile, LogIntegrity};
use crate::options::LogOptions;
use crate::reader::LogReader;
use crate::recovery;
use crate::recovery::folder::FolderKind;
use crate::space::available::LogSpace;
use crate::uncommitted::UncommittedTail;
use crate::writer::LogWriter;

/// How far the segment of an entry may lie beyond that of the one before. A single node leaves a
/// segment empty now and then; the bound keeps a wrong number from filling the disk with files.
const MAX_SEGMENT_STEP: u64 = 64;

impl FolderKind {
    /// Looks at the names of the files. STORAGE if no log could be opened there, and no member
    /// could join its cluster.
    pub fn of(disk: &dyn Disk, options: &LogOptions) -> Result<FolderKind, Error> {
        let listed = disk.list().unwrap_or_default();
        let kind = recovery::folder::kind(&listed);
        match kind {
            FolderKind::Member => check_decrypted(disk)?,
            FolderKind::Remains => {
                recovery::folder::check(&disk.description(), options, &Ok(listed))?;
                check_decrypted(disk)?;
            }
            FolderKind::Empty | FolderKind::Database => crate::check_folder(disk, options)?,
        }
        Ok(kind)
    }
}

/// Writes the log of a cluster's member. After [`MemberLog::failure`] it must be opened again, and
/// the call that failed may or may not have taken effect.
#[derive(Debug)]
pub struct MemberLog {
    vote_file: VoteFile,
    integrity: IntegrityFile,
    writer: LogWriter,
    /// Whether a full disk has taken the reserve.
    is_full: bool,
}

impl MemberLog {
    /// Makes a single node's log that of a new cluster's first member; both get random ids. Its
    /// entries count as committed, and only [`MemberLog::open`] opens the folder from now on.
    pub fn adopt(mut writer: LogWriter) -> Result<MemberLog, Error> {
        repair(&mut writer)?;
        let joined_at = writer.next_index() - 1;
        let record = new_member(writer.lineage.file_id, random()?, joined_at)?;
        let vote_file = VoteFile::create(writer.index.segments.files.disk(), record)?;
        let integrity = IntegrityFile::open(writer.index.segments.files.disk(), 0)?;
        writer.tail = UncommittedTail::after(joined_at);
        Ok(MemberLog { vote_file, integrity, writer, is_full: false })
    }

    /// Makes an empty folder that of a member of the database and cluster with these ids, with a
    /// new, random id and no entries. STORAGE unless the folder is empty.
    pub fn join(
        disk: &dyn Disk,
        options: &LogOptions,
        log_id: [u8; 16],
        cluster_id: [u8; 16],
    ) -> Result<(), Error> {
        let folder = disk.description();
        let check_empty = || match FolderKind::of(disk, options)? {
            FolderKind::Empty | FolderKind::Remains => Ok(()),
            FolderKind::Database | FolderKind::Member => {
                let detail =
                    format!("{folder} contains a database; only an empty directory can join");
                Err(Error::new(ErrorCode::Storage, detail))
            }
        };
        check_empty()?;
        let _lock = disk.lock().map_err(|e| lock_failed(&folder, &e))?;
        // Another process may have filled the folder before it was locked.
        check_empty()?;
        VoteFile::create(disk, new_member(log_id, cluster_id, 0)?).map(drop)
    }

    /// Opens a member's folder like [`crate::open_database`], but `machine` gets only the entries
    /// up to [`MemberLog::committed`]. STORAGE if the folder is not a member's.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: LogOptions,
        machine: &mut dyn StateMachine,
        database: Arc<dyn Database>,
    ) -> Result<(MemberLog, LogReader), Error> {
        options.validate()?;
        recovery::folder::check_member(&*disk)?;
        check_decrypted(&*disk)?;
        let lock = disk.lock().map_err(|e| lock_failed(&disk.description(), &e))?;
        let mut vote_file = VoteFile::open(&*disk)?;
        if IntegrityFile::open(&*disk, vote_file.record.vote.term)?.state.is_diverged {
            let detail = format!(
                "the log in {} contradicts its cluster's history, and may hold events that no other \
                 member has; move it away for inspection and start with an empty directory",
                disk.description()
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        install::finish(&*disk, &options, &mut vote_file)?;
        let files = Arc::new(OpenFiles::new(disk));
        let VoteRecord { log_id, joined_at, vote, .. } = vote_file.record;
        // Before its first vote, a member that joins has not been sent anything that it could lose.
        if joined_at == 0 && vote.term == 0 && files.disk().list().is_ok_and(|l| !has_data(&l)) {
            recovery::create::create_empty(&files, &options, log_id)?;
        }
        let member = Some(&vote_file.record);
        let recovered = recovery::recover(&files, &options, member, machine, Some(database))?;
        // Recovery may have recorded a loss.
        let mut integrity = IntegrityFile::open(files.disk(), vote.term)?;
        integrity.reconcile(vote.term, recovered.cursor.next_index - 1)?;
        let reader = LogReader::new(files.clone(), recovered.index.clone())
            .indexed_by(recovered.indexer.as_ref());
        let writer = LogWriter::new(files, options, lock, recovered)?;
        Ok((MemberLog { vote_file, integrity, writer, is_full: false }, reader))
    }

    /// Truncates the log at damage that prevents the member from starting, keeps the rest in
    /// `set-aside-*` files, and records the loss in [`MemberLog::integrity`]. Returns whether it
    /// found such damage. STORAGE if the directory is open or not a member's.
    pub fn truncate_at_damage(disk: Arc<dyn Disk>) -> Result<bool, Error> {
        recovery::folder::check_member(&*disk)?;
        check_all_decrypted(&*disk)?;
        let _lock = disk.lock().map_err(|e| lock_failed(&disk.description(), &e))?;
        let listed = disk.list().map_err(|e| storage("list the data directory", &e))?;
        recovery::salvage::run_for_member(&disk, &listed, &vote_file::read(&*disk)?)
    }

    /// Like [`MemberLog::truncate_at_damage`], but leaves an empty log, and only if the first
    /// segment is damaged and no checkpoint is usable. The member keeps its id and vote.
    pub fn reset(disk: Arc<dyn Disk>, options: &LogOptions) -> Result<bool, Error> {
        options.validate()?;
        recovery::folder::check_member(&*disk)?;
        check_all_decrypted(&*disk)?;
        let _lock = disk.lock().map_err(|e| lock_failed(&disk.description(), &e))?;
        let record = vote_file::read(&*disk)?;
        if !recovery::reset::set_aside(&disk, options, &record)? {
            return Ok(false);
        }
        // The founder's vote would otherwise prove that the new log lacks entries.
        VoteFile::create(&*disk, VoteRecord { joined_at: 0, ..record })?;
        recovery::create::create_empty(&OpenFiles::new(disk), options, record.log_id).map(|()| true)
    }

    /// Whether the log may have lost entries, or has diverged.
    pub fn integrity(&self) -> &LogIntegrity {
        &self.integrity.state
    }

    /// Replaces [`MemberLog::integrity`], durably. After a failure, the call can be repeated.
    pub fn save_integrity(&mut self, integrity: LogIntegrity) -> Result<(), Error> {
        self.integrity.save(integrity)
    }

    /// Returns the work that makes the record of the log's length survive a power failure, if the
    /// log has grown. Run it periodically on another thread.
    pub fn take_watermark_sync(&mut self) -> Option<Box<dyn FnOnce() + Send>> {
        self.integrity.take_sync()
    }

    /// The id of the member whose folder this is, which may be open. STORAGE for any other folder.
    pub fn read_member_id(disk: &dyn Disk) -> Result<u64, Error> {
        recovery::folder::check_member(disk)?;
        install::check_finished(disk)?;
        vote_file::read(disk).map(|record| record.member_id)
    }

    /// The member's id, which is never 0.
    pub fn member_id(&self) -> u64 {
        self.vote_file.record.member_id
    }

    /// The id that its cluster has got when it was founded.
    pub fn cluster_id(&self) -> [u8; 16] {
        self.vote_file.record.cluster_id
    }

    /// The database's id.
    pub fn log_id(&self) -> [u8; 16] {
        self.writer.log_id()
    }

    /// How many entries the log had when it became a member's.
    pub fn adopted_entries(&self) -> u64 {
        self.vote_file.record.joined_at
    }

    /// The timestamp of the last entry, in nanoseconds; 0 if there is none.
    pub fn last_timestamp_ns(&self) -> u64 {
        self.writer.last_timestamp_ns()
    }

    /// How long the last sync of entries took.
    pub fn last_sync(&self) -> Duration {
        self.writer.last_sync()
    }

    /// See [`LogWriter::announce_removal`].
    pub fn announce_removal(&mut self, position: u64) {
        self.writer.announce_removal(position);
    }

    /// Restores the reserve after a full disk. STORAGE while the disk has no room for it: the
    /// cluster must then log only what may use the reserve.
    pub fn check_room(&mut self) -> Result<(), Error> {
        let reserved = self.writer.allocator.ensure_reserve();
        self.is_full = reserved.is_err();
        reserved.map_err(|error| self.writer.refuse(error))
    }

    /// Measures how much it can store after its last entry.
    pub fn measure_space(&mut self) -> LogSpace {
        self.writer.allocator.measure(&self.writer.active)
    }

    /// The last vote that was saved.
    pub fn vote(&self) -> Vote {
        self.vote_file.record.vote
    }

    /// The index of the last durable entry; 0 without entries.
    pub fn last_index(&self) -> u64 {
        self.writer.next_index() - 1
    }

    /// The lowest segment that the next entry may name.
    pub fn open_segment(&self) -> u64 {
        let first_incomplete = self.writer.index.segments.complete_count() + 1;
        self.writer.tail.last_segment().unwrap_or(first_incomplete)
    }

    /// The last entry that is known to be committed. It may be an earlier one after a restart,
    /// because it reaches the disk only with later frames.
    pub fn committed(&self) -> u64 {
        self.writer.tail.committed()
    }

    /// The error after which the log takes no more changes.
    pub fn failure(&self) -> Option<&Error> {
        self.writer.failure()
    }

    /// Makes a vote durable. INVALID_ARGUMENT for one of an earlier term, and for a second
    /// candidate in one term, unless that one was elected instead of the first.
    pub fn save_vote(&mut self, vote: Vote) -> Result<(), Error> {
        self.writer.check_writable()?;
        let saved = self.vote();
        let (term, least) = (vote.term, saved.term);
        if term < least {
            return Err(Error::invalid(format!("term is {term}; it must be at least {least}")));
        }
        let may_change = saved.candidate == 0 || (vote.is_elected && !saved.is_elected);
        if term == least && vote.candidate != saved.candidate && !may_change {
            return Err(Error::invalid(format!(
                "candidate is {}, but the vote of term {term} went to {}",
                vote.candidate, saved.candidate
            )));
        }
        let mut result = self.vote_file.save(vote);
        // A copy-on-write file system needs free space even to overwrite.
        if result.is_err()
            && self.measure_space().bytes == 0
            && self.writer.allocator.release_reserve()
        {
            result = self.vote_file.save(vote);
        }
        result.map_err(|error| self.writer.fail(error))
    }

    /// Makes entries durable, with one sync for those of one term and segment, and returns their
    /// locations. INVALID_ARGUMENT unless indexes and segments continue the log; terms are for Raft
    /// to check. A full disk makes it release the reserve for the next attempt; the first entries
    /// may have been added all the same, and [`MemberLog::last_index`] says how many.
    pub fn append(&mut self, entries: &[LogEntry]) -> Result<Vec<EntryLocation>, Error> {
        self.writer.check_writable()?;
        self.check_continuation(entries)?;
        let drafts: Vec<&EntryDraft> = entries.iter().map(|entry| &*entry.draft).collect();
        let lens = group::validate(&drafts, self.writer.last_timestamp_ns())?;
        // A crash or a shutdown may have left a seal that the leader did not ask for.
        self.cut_after(self.last_index())?;
        self.writer.wait_for_indexer();
        let mut locations = Vec::with_capacity(entries.len());
        for run in entries.chunk_by(|a, b| (a.term, a.segment) == (b.term, b.segment)) {
            let (writer, numbers) =
                (&mut self.writer, locations.len()..locations.len() + run.len());
            let run_bytes = lens[numbers.clone()].iter().map(|len| u64::from(*len)).sum();
            let written = allocate(writer, run[0].segment, &lens, numbers).and_then(|layout| {
                writer.write_layout(&drafts, run[0].term, &layout, &mut locations)
            });
            if let Err(error) = written {
                if matches!(error, WriteError::DiskFull(_) | WriteError::CannotOverwrite(_)) {
                    // The cluster has decided on these entries, so the next attempt needs the space.
                    writer.allocator.release_reserve();
                    self.is_full = true;
                }
                return Err(writer.refuse(error));
            }
            // The next segment must not take the space that the reserve has given up.
            if !self.is_full {
                writer.allocator.prepare_ahead(&writer.active, run_bytes);
            }
        }
        self.integrity.raise(self.last_index());
        if drafts.iter().any(|draft| draft.kind == EntryKind::Membership) {
            // A member that forgets such an entry could take itself for the majority.
            self.integrity.take_sync().into_iter().for_each(|sync| sync());
        }
        Ok(locations)
    }

    fn check_continuation(&self, entries: &[LogEntry]) -> Result<(), Error> {
        let mut least = self.open_segment();
        for (&LogEntry { index, segment, .. }, next) in entries.iter().zip(self.last_index() + 1..)
        {
            if index != next {
                return Err(Error::invalid(format!(
                    "index is {index}, but entry {next} is expected"
                )));
            }
            let most = least + MAX_SEGMENT_STEP;
            if !(least..=most).contains(&segment) {
                return Err(Error::invalid(format!(
                    "the segment of entry {index} is {segment}; it must be from {least} to {most}"
                )));
            }
            least = segment;
        }
        Ok(())
    }

    /// Notes that the entries up to this one are committed. The database must have applied them,
    /// because their segments may be indexed from now on. INVALID_ARGUMENT beyond the last entry.
    pub fn commit_upto(&mut self, index: u64) -> Result<(), Error> {
        self.writer.check_writable()?;
        let last = self.last_index();
        if index > last {
            return Err(Error::invalid(format!("index is {index}, but the last entry is {last}")));
        }
        if index > self.committed() {
            // The next shutdown frame has something new to say.
            self.writer.ends_cleanly = false;
            for summary in self.writer.tail.commit(index) {
                self.writer.complete_segment(summary);
                self.writer.allocator.index_segments();
            }
            self.writer.publish_committed_end();
        }
        Ok(())
    }

    /// Stores the committed index, if it has grown since the last time. Without it, whoever reads the
    /// folder of an idle member lacks the last group.
    pub fn store_committed(&mut self) -> Result<(), Error> {
        self.writer.mark_clean_shutdown().map_err(|error| self.writer.fail(error))
    }

    /// Removes the entries after this one, durably. INVALID_ARGUMENT if one of them is committed.
    pub fn cut_after(&mut self, index: u64) -> Result<(), Error> {
        let committed = self.committed();
        if index < committed {
            return Err(Error::invalid(format!(
                "index is {index}, but entries up to {committed} are committed and cannot be \
                 truncated"
            )));
        }
        repair(&mut self.writer)?;
        self.integrity.lower(index).map_err(|error| self.writer.fail(error))?;
        cut_after(&mut self.writer, index).map_err(|error| self.writer.fail(error))
    }

    /// Marks a clean shutdown and releases the folder. If all entries are committed, it writes a
    /// checkpoint of `machine`, which must have applied them.
    pub fn close(mut self, machine: Option<&dyn StateMachine>) -> Result<(), Error> {
        self.integrity.take_sync().into_iter().for_each(|sync| sync());
        self.writer.close_with_checkpoint(machine)
    }
}

fn new_member(log_id: [u8; 16], cluster_id: [u8; 16], joined_at: u64) -> Result<VoteRecord, Error> {
    let member_id = u64::from_le_bytes(random()?).max(1);
    Ok(VoteRecord { log_id, cluster_id, member_id, joined_at, vote: Vote::default() })
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], Error> {
    let mut id = [0; BYTES];
    getrandom::fill(&mut id).map_err(|e| {
        Error::new(ErrorCode::Internal, format!("cannot generate a random id: {e}"))
    })?;
    Ok(id)
}

fn has_data(listed: &[String]) -> bool {
    listed.iter().any(|name| file_names::is_data(name))
}

/// Finishes what a full disk has left undone at the end of the log.
fn repair(writer: &mut LogWriter) -> Result<(), Error> {
    writer.check_writable()?;
    writer.allocator.run_repairs().map_err(|error| writer.refuse(error))
}

/// Makes a segment the active one, and lays out these entries in it.
fn allocate(
    writer: &mut LogWriter,
    segment: u64,
    lens: &[u32],
    entries: Range<usize>,
) -> Result<GroupLayout, WriteError> {
    while writer.active.number < segment {
        writer.skip_to_next_segment()?;
    }
    writer.active.update_alignment();
    let layout = GroupLayout::frame_each(lens, entries, writer.active.alignment);
    writer.active.extend(layout.bytes()).map(|()| layout)
}
