//! Ends a log before its damage, on request, so that it opens for writing again.
//!
//! A copy of a running database has everything that was acknowledged before the copy began, and
//! then pieces of what came later. Nothing tells it from a database that has lost durable data, or
//! from a copy that was interrupted, so only its owner may decide to go on without the rest.

use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::{LastSegment, ReadableLog, Recovery, folder};
use crate::damage::SegmentDamage;
use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::disk::open_files::OpenFiles;
use crate::disk::packing::PackingDisk;
use crate::disk::read_only::ReadOnlyDisk;
use crate::disk::replacement::remove_if_present;
use crate::disk::{Disk, DiskFile};
use crate::entries::Entries;
use crate::errors::{lock_failed, storage};
use crate::format::bytes::u64_at;
use crate::format::file_names::{self, REPAIRING, SET_ASIDE};
use crate::format::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format::segment_summary::LogCursor;
use crate::format::vote::VoteRecord;
use crate::index::state_machine::NoState;
use crate::integrity::IntegrityFile;
use crate::lineage::Lineage;
use crate::options::LogOptions;
use crate::scan::SegmentScanner;
use crate::space::fill::{is_blank, zero_fill};

/// The size of a segment that stands in for a missing one; the next ones grow as usual.
const BLANK_SEGMENT_BYTES: u64 = 4096;
/// How much of a file is copied at a time.
const COPY_BYTES: usize = 1 << 20;

/// What [`crate::salvage`] may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SalvageOptions {
    /// Only report what would be done.
    pub dry_run: bool,
    /// End the log at its first damage even if a checkpoint lets the database go on around it.
    pub at_first_damage: bool,
}

/// What [`crate::salvage`] has found and done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SalvageReport {
    /// The last entry that the log has now.
    pub last_index: u64,
    /// Its timestamp, in nanoseconds.
    pub last_timestamp_ns: u64,
    /// The damage before which the log was ended; `None` if nothing had to be changed.
    pub ended_at: Option<SegmentDamage>,
    /// The files that had something after that end.
    pub set_aside: Vec<SetAsideFile>,
    /// Damage that stays: the database opens, and reading these parts fails.
    pub remaining: Vec<SegmentDamage>,
}

/// A file that is kept unchanged in the folder, under a name that the log ignores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAsideFile {
    /// Its name before.
    pub name: String,
    /// Its name now.
    pub kept_as: String,
    /// How many of its first bytes stay part of the log, under the old name.
    pub used_bytes: u64,
}

/// The file `.repairing`, with which a truncating repair continues after an interruption.
#[derive(Clone, Copy, Debug)]
pub struct PendingRepair {
    /// The last entry that stays in the log.
    pub end: u64,
    /// Whether any run of the repair had this option.
    pub at_first_damage: bool,
    /// Set-aside files with lower numbers belong to earlier repairs.
    pub(super) first_number: u64,
}

impl PendingRepair {
    /// CORRUPTION if the directory has an unfinished repair.
    pub fn check_absent(disk: &dyn Disk) -> Result<(), Error> {
        let detail = "a repair is unfinished, so erasures and holds may be missing. Keep the \
                      set-aside files, and run `kimberlite repair DIRECTORY` again";
        let exists = disk.list().is_ok_and(|names| names.iter().any(|name| name == REPAIRING));
        if exists { Err(Error::new(ErrorCode::Corruption, detail)) } else { Ok(()) }
    }

    pub(super) fn load(disk: &dyn Disk) -> Result<Option<Self>, Error> {
        let (mut bytes, Err(_)) = ([0; 24], Self::check_absent(disk)) else { return Ok(None) };
        let read = disk.open_for_reading(REPAIRING).and_then(|file| file.read_at(0, &mut bytes));
        read.map_err(|e| storage("read the file .repairing", &e))?;
        let [end, flag, first_number] = [0, 8, 16].map(|at| u64_at(&bytes, at));
        Ok(Some(PendingRepair { end, at_first_damage: flag != 0, first_number }))
    }

    /// Records a repair, or updates the unfinished one.
    pub fn begin(disk: &dyn Disk, end: u64, at_first_damage: bool) -> Result<Self, Error> {
        let _lock = disk.lock().map_err(|e| lock_failed(&disk.description(), &e))?;
        let next = file_names::next_repair(&folder::list_existing(disk)?);
        let old = Self::load(disk)?.unwrap_or(Self { end, at_first_damage, first_number: next });
        let (end, first_number) = (end.min(old.end), next.min(old.first_number));
        let at_first_damage = at_first_damage || old.at_first_damage;
        let bytes = [end, at_first_damage.into(), first_number].map(u64::to_le_bytes).concat();
        let written = write_atomically(disk, REPAIRING, &bytes, &mut unthrottled);
        written.map_err(|e| storage("record the repair", &e))?;
        Ok(PendingRepair { end, at_first_damage, first_number })
    }

    /// Lets the database open again.
    pub fn finish(disk: &dyn Disk) -> Result<(), Error> {
        let removed = disk.remove(REPAIRING).and_then(|()| disk.sync_names());
        removed.map_err(|e| storage("finish the repair", &e))
    }
}

/// Checks every segment and, if the log would not open, ends it before the damage.
pub(crate) fn run(
    disk: &Arc<dyn Disk>,
    listed: &[String],
    member: Option<&VoteRecord>,
    options: SalvageOptions,
    needs_new_id: bool,
) -> Result<SalvageReport, Error> {
    if needs_new_id && member.is_some() {
        return Err(Error::invalid(
            "a cluster member's directory cannot get a new origin; back it up, restore the \
             backup, and start a new cluster from the result",
        ));
    }
    let files = Arc::new(OpenFiles::new(Arc::new(ReadOnlyDisk(disk.clone()))));
    let recovery = Recovery::new(&files, &LogOptions::DEFAULT, listed, member);
    let log = recovery.read_to_damage(&mut NoState, !options.at_first_damage)?;
    let mut report = SalvageReport {
        last_index: log.cursor.next_index - 1,
        last_timestamp_ns: log.cursor.last_timestamp_ns,
        ended_at: log.early_end.clone(),
        set_aside: Vec::new(),
        remaining: Vec::new(),
    };
    if let (Some(damage), Some(_)) = (&log.early_end, member) {
        return Err(damage.refusal(true));
    }
    for number in 1..=log.last.number {
        report.remaining.extend(recovery.check_segment(&log, number)?);
    }
    if (needs_new_id || log.early_end.is_some()) && !options.dry_run {
        Lineage::branch(&**disk, log.identity.log_id, report.last_index)?;
    } else if !needs_new_id {
        Lineage::load(&**disk, log.identity.log_id)?;
    }
    if log.early_end.is_some() {
        report.set_aside = recovery.files_after(&log)?;
        if !options.dry_run {
            end_log(disk, &log.last, &report.set_aside)?;
        }
    }
    Ok(report)
}

/// Truncates a member's log at the damage that prevents it from starting, and records the loss.
/// Returns whether it found such damage.
pub(crate) fn run_for_member(
    disk: &Arc<dyn Disk>,
    listed: &[String],
    member: &VoteRecord,
) -> Result<bool, Error> {
    let files = Arc::new(OpenFiles::new(Arc::new(ReadOnlyDisk(disk.clone()))));
    let (options, log) = (LogOptions::DEFAULT, read_member_log(&files, listed, member)?);
    // Other members may never have received the entries that a single node brought along.
    let Some(damage) = log.early_end.as_ref().filter(|_| log.cursor.next_index > member.joined_at)
    else {
        return Ok(false);
    };
    let mut integrity = IntegrityFile::open(&**disk, member.vote.term)?;
    if integrity.state.is_diverged {
        return Ok(false);
    }
    integrity.record_loss(member.vote.term, log.cursor.next_index)?;
    let set_aside = Recovery::new(&files, &options, listed, Some(member)).files_after(&log)?;
    let kept_as = Vec::from_iter(set_aside.iter().map(|file| &file.kept_as));
    tracing::error!(%damage, ?kept_as, "truncating the log to recover it from other members");
    end_log(disk, &log.last, &set_aside).map(|()| true)
}

/// Reads a member's log up to its damage, from the newest checkpoint that it can start with.
pub(super) fn read_member_log(
    files: &Arc<OpenFiles>,
    listed: &[String],
    member: &VoteRecord,
) -> Result<ReadableLog, Error> {
    let (options, mut usable) = (LogOptions::DEFAULT, listed.to_vec());
    loop {
        let recovery = Recovery::new(files, &options, &usable, Some(member));
        let log = recovery.read_to_damage(&mut NoState, true)?;
        // Raft continues from the checkpoint's last entry, which must therefore be readable.
        let index = log.last_checkpoint;
        let entry = Entries::new(&log.index.segments, index..index + 1);
        let is_readable = entry.is_ok_and(|mut entry| entry.all(|entry| entry.is_ok()));
        match usable.iter().position(|name| *name == file_names::checkpoint(index)) {
            Some(at) if !is_readable => usable.remove(at),
            _ => return Ok(log),
        };
    }
}

impl Recovery<'_> {
    /// The first damage in a segment, up to the end of the log.
    fn check_segment(
        &self,
        log: &ReadableLog,
        number: u64,
    ) -> Result<Option<SegmentDamage>, Error> {
        if !self.numbers.contains(&number) {
            return Ok(Some(SegmentDamage::missing(number)));
        }
        let (index, identity) = (&log.index.segments, log.identity);
        let mut cursor = index.summary(number - 1).map_or(LogCursor::START, |before| LogCursor {
            next_index: before.last_index + 1,
            last_timestamp_ns: before.last_timestamp_ns,
            sequencer: before.sequencer,
        });
        // The later segments of a member have no summaries, and were read just now.
        if number > index.complete_count() + 1 {
            return Ok(None);
        }
        let expected = SegmentHeader { identity, segment: number, first_index: cursor.next_index };
        if !self.header(number)?.is_ok_and(|header| header == expected) {
            return Ok(Some(SegmentDamage::new(number, 0, "its header is damaged")));
        }
        let mut scanner =
            SegmentScanner { identity, cursor: &mut cursor, visit: &mut |_, _| Ok(()) };
        let end = match scanner.scan(number, &self.open(number)?, SEGMENT_HEADER_BYTES) {
            Err(error) if error.code == ErrorCode::Corruption => {
                let why = "it has an entry or a seal that does not belong there";
                return Ok(Some(SegmentDamage::new(number, error.value, why)));
            }
            end => end?,
        };
        let is_whole = end.sealed || (number == log.last.number && end.end >= log.last.end.end);
        let why = end.damage.unwrap_or("a part is missing");
        Ok((!is_whole).then(|| SegmentDamage::new(number, end.end, why)))
    }

    /// The files that have or describe something after the end of the log. Segments come last,
    /// from the highest down, so that a repair which is interrupted leaves no new gap.
    fn files_after(&self, log: &ReadableLog) -> Result<Vec<SetAsideFile>, Error> {
        let LastSegment { number, file, end, .. } = &log.last;
        let complete = log.index.segments.complete_count();
        let next_frame =
            if end.sealed { (number + 1, SEGMENT_HEADER_BYTES) } else { (*number, end.end) };
        let is_later = |name: &&String| {
            file_names::footer_number(name).is_some_and(|segment| segment > complete)
                || file_names::run_id(name).is_some_and(|run| run.last > complete)
        };
        let mut names: Vec<String> = self.listed.iter().filter(is_later).cloned().collect();
        names.sort_unstable();
        let checkpoints = self.load_checkpoints(Some(log.identity));
        let later = checkpoints.into_iter().map(|stored| stored.header).filter(|header| {
            header.index >= log.cursor.next_index || (header.segment, header.position) > next_frame
        });
        names.extend(later.map(|header| header.file_name()));
        names.extend(self.numbers.range(number + 1..).rev().map(|n| file_names::segment(*n)));
        let mut names: Vec<(String, u64)> = names.into_iter().map(|name| (name, 0)).collect();
        let is_clean = is_blank(&**file, end.end);
        if !end.sealed
            && !is_clean.map_err(|e| storage(format_args!("read segment {number}"), &e))?
        {
            names.push((file_names::segment(*number), end.end));
        }
        let prefix = self.unused_prefix();
        let set_aside = |(name, used_bytes)| SetAsideFile {
            kept_as: format!("{prefix}{name}"),
            name,
            used_bytes,
        };
        Ok(names.into_iter().map(set_aside).collect())
    }

    /// The beginning of names that no earlier repair has used.
    pub(super) fn unused_prefix(&self) -> String {
        format!("{SET_ASIDE}{}-", file_names::next_repair(self.listed))
    }
}

/// Sets the files aside. Bytes are zeroed only after a copy of them is durable.
fn end_log(disk: &Arc<dyn Disk>, last: &LastSegment, files: &[SetAsideFile]) -> Result<(), Error> {
    let (disk, number) = (&PackingDisk::new(disk.clone()), last.number);
    let file = disk.open(&file_names::segment(number));
    let file = file.map_err(|e| storage(format_args!("open segment {number}"), &e))?;
    file.lock().map_err(|e| lock_failed(&disk.description(), &e))?;
    // Other removals may get the positions that it records.
    let reset = remove_if_present(disk, file_names::COMPACTED).and_then(|()| disk.sync_names());
    reset.map_err(|e| storage("reset the progress of compaction", &e))?;
    for SetAsideFile { name, kept_as, used_bytes } in files {
        let done = match used_bytes {
            0 => disk.rename(name, kept_as).and_then(|()| disk.sync_names()),
            _ => copy(&*file, disk, kept_as)
                .and_then(|()| zero_fill(&*file, *used_bytes, file.len()?)),
        };
        done.map_err(|e| storage(format_args!("set {name} aside as {kept_as}"), &e))?;
    }
    if last.end.sealed && last.end.next_segment > 0 {
        // The seal stays as it is, so that the segment equals its original and its backups.
        let created = disk.create(&file_names::segment(number + 1));
        let created = created.and_then(|next| zero_fill(&*next, 0, BLANK_SEGMENT_BYTES));
        let created = created.and_then(|()| disk.sync_names());
        created.map_err(|e| storage(format_args!("create segment {}", number + 1), &e))?;
    }
    Ok(())
}

fn copy(from: &dyn DiskFile, disk: &dyn Disk, name: &str) -> io::Result<()> {
    let to = disk.create(name)?;
    let (mut bytes, mut at) = (vec![0; COPY_BYTES], 0);
    loop {
        let count = from.read_sparse_at(at, &mut bytes)?;
        if count == 0 {
            return to.sync_data().and_then(|()| disk.sync_names());
        }
        to.write_at(at, &bytes[..count])?;
        at += count as u64;
    }
}
