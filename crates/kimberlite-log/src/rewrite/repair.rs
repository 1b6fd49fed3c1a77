//! Finds the damaged and missing segments of a closed log, and writes them again.

use std::sync::Arc;

use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::{Error, ErrorCode};

use super::remains::Remains;
use super::segment_file::{Framing, SegmentFile};
use crate::disk::packing::PackingDisk;
use crate::disk::{Disk, DiskFile, DiskLock};
use crate::encryption::probe::check_all_decrypted;
use crate::errors::{lock_failed, storage};
use crate::format::checkpoint::CheckpointHeader;
use crate::format::file_names;
use crate::format::footer::{FooterId, FooterRoot};
use crate::format::log_entry::LogEntry;
use crate::format::run::RunId;
use crate::format::segment::{LogIdentity, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format::segment_summary::LogCursor;
use crate::index::checkpoint_files;
use crate::index::footer_reader::{DamagedFooter, FooterReader};
use crate::lineage::{Ancestor, Lineage};
use crate::recovery::salvage::PendingRepair;
use crate::scan::{SegmentEnd, SegmentScanner};

/// Walks through the segments of a log, whose folder it keeps locked. The caller fetches the
/// entries of each segment that [`LogRepair::next_damaged`] names, from wherever it has a copy of
/// the log, and passes them to [`LogRepair::rewrite`].
///
/// The log changes only with [`LogRepair::finish`]. Replacing one segment removes the checkpoints
/// after it, and without them the log opens only if all other segments are whole.
#[derive(Debug)]
pub struct LogRepair {
    disk: PackingDisk,
    identity: LogIdentity,
    lineage: Lineage,
    is_member: bool,
    /// See [`RewrittenSegment::may_lack_entries`].
    is_end_lost: bool,
    /// The newest checkpoint from before the repair, which proves how long the log was.
    checkpoint: Option<CheckpointHeader>,
    /// The last segment that is known to have existed, and the last that was complete.
    last_segment: u64,
    last_complete: u64,
    /// The segment to look at next, and the end of the log before it.
    segment: u64,
    cursor: LogCursor,
    /// The segments that were written under a temporary name, with the entry before each.
    rewritten: Vec<(u64, u64)>,
    _lock: Box<dyn DiskLock>,
}

/// A segment that is damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedSegment {
    /// Its number.
    pub segment: u64,
    /// The index of its first entry.
    pub first_index: u64,
    /// The time of the entry before that, which tells this history of the log from others.
    pub previous_timestamp_ns: u64,
    /// What is wrong with it.
    pub why: String,
}

/// A segment that was written again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RewrittenSegment {
    /// The index of its last entry.
    pub last_index: u64,
    /// Whether its footer had digests, which the entries match.
    pub matches_digests: bool,
    /// Whether the end of the log was lost with it, so that it may have had more entries.
    pub may_lack_entries: bool,
}

impl LogRepair {
    /// Locks the folder of a single node or of a member. STORAGE if it is in use or has no log,
    /// CORRUPTION if nothing is left that says which log it is.
    pub fn open(disk: Arc<dyn Disk>) -> Result<LogRepair, Error> {
        let disk = PackingDisk::new(disk);
        let folder = disk.description();
        if !list(&disk)?.iter().any(|name| file_names::is_data(name)) {
            let detail = format!("there is no database in {folder}; check the path, or restore it");
            return Err(Error::new(ErrorCode::Storage, detail));
        }
        check_all_decrypted(&disk)?;
        PendingRepair::check_absent(&disk)?;
        let lock = disk.lock().map_err(|e| lock_failed(&folder, &e))?;
        let listed = list(&disk)?;
        let numbers = listed.iter().filter_map(|name| file_names::segment_number(name));
        let mut headers: Vec<SegmentHeader> = numbers.filter_map(|n| header(&disk, n)).collect();
        headers.sort_by_key(|header| header.segment);
        let indexes = checkpoint_files::indexes(&listed).into_iter().rev();
        let checkpoints = indexes.filter_map(|index| checkpoint_files::read(&disk, index));
        let mut checkpoints: Vec<CheckpointHeader> =
            checkpoints.filter_map(|bytes| Some(CheckpointHeader::decode(&bytes)?.0)).collect();
        let identity = headers.first().map(|header| header.identity);
        let identity = identity.or(checkpoints.first().map(|c| c.identity)).ok_or_else(|| {
            let detail = format!("{folder} has no intact segment or checkpoint; restore it");
            Error::new(ErrorCode::Corruption, detail)
        })?;
        checkpoints.retain(|checkpoint| checkpoint.identity == identity);
        let mut repair = LogRepair {
            is_member: listed.iter().any(|name| name == file_names::VOTE),
            last_segment: headers.last().map_or(1, |header| header.segment),
            checkpoint: checkpoints.into_iter().next(),
            lineage: Lineage::load(&disk, identity.log_id)?,
            is_end_lost: false,
            last_complete: 0,
            segment: 1,
            cursor: LogCursor::START,
            rewritten: Vec::new(),
            disk,
            identity,
            _lock: lock,
        };
        repair.find_extent(&listed);
        Ok(repair)
    }

    fn find_extent(&mut self, listed: &[String]) {
        let footers = listed.iter().filter_map(|name| file_names::footer_number(name));
        let indexed = footers.filter(|segment| self.footer(*segment).is_some()).max().unwrap_or(0);
        let (complete, begun) = self.checkpoint.as_ref().map_or((0, 0), |checkpoint| {
            let complete = checkpoint.complete.len() as u64;
            (complete, complete + u64::from(checkpoint.position > SEGMENT_HEADER_BYTES))
        });
        self.last_segment = self.last_segment.max(indexed).max(begun);
        self.last_complete = indexed.max(complete).max(self.last_segment - 1);
    }

    /// Whether the log is a cluster member's.
    pub fn is_member(&self) -> bool {
        self.is_member
    }

    /// The id of the log, which a copy must share.
    pub fn log_id(&self) -> [u8; 16] {
        self.lineage.log_id
    }

    /// The ids that these files had earlier. A copy with one can supply the entries that it shares.
    pub fn former_ids(&self) -> &[Ancestor] {
        let Lineage { file_id, ancestors, .. } = &self.lineage;
        let first = ancestors.iter().position(|ancestor| ancestor.log_id == *file_id);
        &ancestors[first.unwrap_or(ancestors.len())..]
    }

    /// Reads segments and checks every byte, up to the next one that is damaged or missing; `None`
    /// at the end of the log. Returns the same segment again until it is rewritten.
    pub fn next_damaged(&mut self) -> Result<Option<DamagedSegment>, Error> {
        while self.segment <= self.last_segment {
            let mut cursor = self.cursor;
            match self.check(&mut cursor) {
                Ok(end) => self.advance(cursor, end.next_segment),
                Err(Error { code: ErrorCode::Corruption, detail, .. }) => {
                    return Ok(Some(DamagedSegment {
                        segment: self.segment,
                        first_index: self.cursor.next_index,
                        previous_timestamp_ns: self.cursor.last_timestamp_ns,
                        why: detail,
                    }));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Goes on after a segment whose seal proves `next_segment`, or 0.
    fn advance(&mut self, cursor: LogCursor, next_segment: u64) {
        (self.segment, self.cursor) = (self.segment + 1, cursor);
        if next_segment == self.segment {
            self.last_segment = self.last_segment.max(next_segment);
        }
    }

    /// Scans the current segment. CORRUPTION says what is wrong with it.
    fn check(&self, cursor: &mut LogCursor) -> Result<SegmentEnd, Error> {
        let damaged = |why: &str| Error::new(ErrorCode::Corruption, why);
        let (segment, identity) = (self.segment, self.identity);
        let file = self.file()?.ok_or_else(|| damaged("the file is missing"))?;
        let expected = SegmentHeader { identity, segment, first_index: cursor.next_index };
        let has_header = header(&self.disk, segment) == Some(expected);
        let mut scanner = SegmentScanner { identity, cursor, visit: &mut |_, _| Ok(()) };
        let end = scanner.scan(segment, &file, SEGMENT_HEADER_BYTES).map_err(|e| match e.code {
            // A bad sector is damage, too.
            ErrorCode::Storage => damaged(&e.detail),
            _ => e,
        })?;
        if has_header && end.sealed {
            return Ok(end);
        }
        // Otherwise the end may be a write that never finished, which opening the log cuts off.
        let valid_upto = if has_header { end.end } else { 0 };
        let is_proven = segment <= self.last_complete
            || (segment == 1 && !has_header)
            || self.checkpoint_index().is_some_and(|index| index >= cursor.next_index)
            || Remains::of(&file, segment, identity.salt).durable_upto > valid_upto;
        match (is_proven, has_header) {
            (false, _) => Ok(end),
            (true, false) => Err(damaged("its header is damaged")),
            (true, true) => {
                let why = end.damage.unwrap_or("a part is missing");
                Err(damaged(&format!("at byte {}, {why}", end.end)))
            }
        }
    }

    /// Writes the damaged segment again, from what is intact in it and from `copy`: the committed
    /// entries that a copy of the log has from the segment's first on, up to and including one of a
    /// later segment if it has any.
    ///
    /// Fails if the two differ or do not match the footer's digests (CORRUPTION), or if
    /// both lack an entry that is known to have existed (OFFSET_OUT_OF_RANGE).
    pub fn rewrite(&mut self, copy: &[LogEntry]) -> Result<RewrittenSegment, Error> {
        let segment = self.segment;
        if self.next_damaged()?.is_none_or(|damaged| damaged.segment != segment) {
            return Err(Error::invalid(format!("segment {segment} is not damaged")));
        }
        let salt = self.identity.salt;
        let remains =
            self.file()?.map(|file| Remains::of(&file, segment, salt)).unwrap_or_default();
        let footer = self.footer(segment);
        let mut entries = self.merge(copy, &remains)?;
        let is_complete = segment <= self.last_complete || remains.seal.is_some();
        let mut matches_digests = false;
        let may_lack_entries = if is_complete {
            let copy_goes_on = copy.last().is_some_and(|entry| entry.segment > segment);
            self.check_complete(&entries, footer.as_ref(), &remains, copy_goes_on)?;
            matches_digests = footer.map_or(Ok(false), |it| self.check_digests(&it, &entries))?;
            if let Some(next) = copy.last().filter(|_| copy_goes_on && !matches_digests) {
                self.check_next_entry(next)?;
            }
            false
        } else {
            self.check_last(&mut entries, &remains)?
        };
        let committed = remains.committed.max(copy.last().map_or(0, |entry| entry.index));
        let framing = if self.is_member { Framing::Member { committed } } else { Framing::Alone };
        let cursor = self.write(&entries, framing, is_complete)?;
        self.advance(cursor, remains.seal.map_or(0, |seal| seal.next_segment));
        let last_index = cursor.next_index - 1;
        self.is_end_lost |= may_lack_entries;
        Ok(RewrittenSegment { last_index, matches_digests, may_lack_entries })
    }

    /// Checks that these are all entries of a complete segment.
    fn check_complete(
        &self,
        entries: &[LogEntry],
        footer: Option<&FooterRoot>,
        remains: &Remains,
        copy_goes_on: bool,
    ) -> Result<(), Error> {
        let last_index = self.cursor.next_index - 1 + entries.len() as u64;
        match self.known_last_index(footer, remains) {
            Some(known) if known == last_index => {}
            Some(known) if known < last_index || copy_goes_on => {
                return Err(self.other_history(known.min(last_index) + 1));
            }
            None if copy_goes_on => {}
            _ => return Err(self.missing_entry(last_index + 1)),
        }
        Ok(())
    }

    /// Without digests, only the entry after a segment shows that the histories have not parted
    /// within it. A member's may differ from the copy's until it is committed.
    fn check_next_entry(&self, next: &LogEntry) -> Result<(), Error> {
        let Ok(file) = self.disk.open(&file_names::segment(next.segment)) else { return Ok(()) };
        let remains = Remains::of(&file, next.segment, self.identity.salt);
        let is_final = !self.is_member || next.index <= remains.committed;
        match remains.entries.get(&next.index) {
            Some(kept) if is_final && !kept.is_copy_of(next) => {
                Err(self.other_history(self.cursor.next_index))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the log's last segment gets every entry that it is known to have had. Returns
    /// whether the end of its file is lost, so that it may have had more.
    fn check_last(&self, entries: &mut Vec<LogEntry>, remains: &Remains) -> Result<bool, Error> {
        let before = self.cursor.next_index - 1;
        let proven = remains.committed.max(self.checkpoint_index().unwrap_or(0));
        let least = proven.max(remains.last_index).max(before);
        if before + (entries.len() as u64) < least {
            return Err(self.missing_entry(before + entries.len() as u64 + 1));
        }
        let is_end_lost = remains.last_index < least;
        if self.is_member && is_end_lost {
            let detail = format!(
                "cannot repair segment {}: the end of this member's log is lost, including entries \
                 it acknowledged; replace the member",
                self.segment
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        if self.is_member {
            // Later entries may be of terms that its vote has not seen; the leader sends them.
            entries.truncate((least - before) as usize);
        }
        Ok(is_end_lost)
    }

    /// The segment's entries from the first on, as far as either side has each.
    fn merge(&self, copy: &[LogEntry], remains: &Remains) -> Result<Vec<LogEntry>, Error> {
        let mut entries = Vec::new();
        for (number, index) in (self.cursor.next_index..).enumerate() {
            let (copied, kept) = (copy.get(number), remains.entries.get(&index));
            let fits = |entry: &LogEntry| {
                entry.index == index
                    && entry.segment >= self.segment
                    && kept.is_none_or(|kept| kept.is_copy_of(entry))
            };
            match copied.or(kept) {
                Some(entry) if !fits(entry) => return Err(self.other_history(index)),
                Some(entry) if entry.segment == self.segment => {
                    // The local entry has the removals of this log.
                    entries.push(kept.unwrap_or(entry).clone());
                }
                _ => break,
            }
        }
        Ok(entries)
    }

    /// The last entry of the segment, if it was complete and anything still says where it ended.
    fn known_last_index(&self, footer: Option<&FooterRoot>, remains: &Remains) -> Option<u64> {
        let summaries = self.checkpoint.as_ref().map_or(&[][..], |c| &c.complete);
        let next = header(&self.disk, self.segment + 1).filter(|h| h.identity == self.identity);
        (footer.map(|footer| footer.last_index))
            .or(summaries.get(self.segment as usize - 1).map(|summary| summary.last_index))
            .or(remains.seal.map(|seal| seal.last_index))
            .or(next.map(|next| next.first_index.saturating_sub(1)))
    }

    /// Returns whether all entries could be compared, which compaction of either side prevents.
    fn check_digests(&self, footer: &FooterRoot, entries: &[LogEntry]) -> Result<bool, Error> {
        let (mut rest, mut bytes, mut is_complete) = (entries, Vec::new(), true);
        for digest in &footer.digests {
            let part;
            (part, rest) = rest.split_at(rest.partition_point(|e| e.index <= digest.last_index));
            if digest.sha256 == [0; 32] || part.iter().any(LogEntry::is_compacted) {
                is_complete = false;
                continue;
            }
            let mut sha256 = Sha256::new();
            for entry in part {
                bytes.clear();
                entry.encode(&mut bytes);
                sha256.update(&bytes[..entry.draft.entry_len() as usize]);
            }
            if sha256.finish() != digest.sha256 {
                return Err(self.other_history(part.first().map_or(0, |entry| entry.index)));
            }
        }
        match entries.last().filter(|last| last.draft.timestamp_ns != footer.last_timestamp_ns) {
            Some(last) => Err(self.other_history(last.index)),
            None => Ok(is_complete),
        }
    }

    fn missing_entry(&self, index: u64) -> Error {
        let detail = format!(
            "cannot repair segment {}: neither it nor the copy has entry {index}; repair from a \
             newer copy, or restore the backup into a new directory",
            self.segment
        );
        Error::new(ErrorCode::OffsetOutOfRange, detail)
    }

    fn other_history(&self, index: u64) -> Error {
        let detail = format!(
            "cannot repair segment {}: the copy's entries from {index} on differ from the \
             originals, so the copy has another history; repair from another copy",
            self.segment
        );
        Error::new(ErrorCode::Corruption, detail)
    }

    /// Writes the segment under a temporary name.
    fn write(
        &mut self,
        entries: &[LogEntry],
        framing: Framing,
        is_complete: bool,
    ) -> Result<LogCursor, Error> {
        self.rewritten.push((self.segment, self.cursor.next_index - 1));
        let (name, place) = (temporary_name(self.segment), (self.identity, self.segment));
        let mut file = SegmentFile::create(&self.disk, &name, place, self.cursor, framing)?;
        file.append(entries)?;
        let next_exists = self.segment < self.last_segment;
        let written = if is_complete { file.seal(next_exists)? } else { file.shut_down()? };
        written.sync_data().map_err(|e| storage(format_args!("sync {name}"), &e))?;
        Ok(file.cursor())
    }

    /// Puts the rewritten segments in place of the damaged ones, and releases the folder. If it is
    /// interrupted, another repair finds what is still damaged. INVALID_ARGUMENT if a damaged
    /// segment was not rewritten. A log that may lack entries gets a new id.
    pub fn finish(mut self) -> Result<(), Error> {
        if let Some(DamagedSegment { segment, .. }) = self.next_damaged()? {
            return Err(Error::invalid(format!("segment {segment} is still damaged")));
        }
        let (disk, failed) = (&self.disk, |e| storage("replace the damaged segments", &e));
        if self.is_end_lost {
            Lineage::branch(disk, self.identity.log_id, self.cursor.next_index - 1)?;
        }
        // These go first: beside the new segments, they would lead readers to the wrong bytes.
        for stale in list(disk)?.iter().filter(|name| self.holds_old_positions(name)) {
            disk.remove(stale).map_err(failed)?;
        }
        disk.sync_names().map_err(failed)?;
        for (segment, _) in &self.rewritten {
            let renamed = disk.rename(&temporary_name(*segment), &file_names::segment(*segment));
            renamed.and_then(|()| disk.sync_names()).map_err(failed)?;
        }
        Ok(())
    }

    /// Whether a file holds byte positions in a rewritten segment, which depend on its frames.
    fn holds_old_positions(&self, name: &str) -> bool {
        let covered = file_names::footer_number(name).or(file_names::parity_number(name));
        let covered = covered.map(|segment| segment..=segment);
        let covered = covered.or(file_names::run_id(name).map(RunId::segments));
        self.rewritten.iter().any(|(segment, entry_before)| {
            // A checkpoint at the entry before may lie after the segment, if that is empty.
            file_names::checkpoint_index(name).is_some_and(|index| index >= *entry_before)
                || covered.as_ref().is_some_and(|covered| covered.contains(segment))
        })
    }

    /// The last entry that the checkpoint proves, if that is in the current segment or before.
    fn checkpoint_index(&self) -> Option<u64> {
        self.checkpoint.as_ref().filter(|c| c.segment <= self.segment).map(|c| c.index)
    }

    fn file(&self) -> Result<Option<Arc<dyn DiskFile>>, Error> {
        match self.disk.open(&file_names::segment(self.segment)) {
            Ok(file) => Ok(Some(file)),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(storage(format_args!("open segment {}", self.segment), &e)),
        }
    }

    fn footer(&self, segment: u64) -> Option<FooterRoot> {
        let file = self.disk.open(&file_names::footer(segment)).ok()?;
        let read = |at: u64, buffer: &mut [u8]| file.read_at(at, buffer).map_err(|_| DamagedFooter);
        let root = FooterReader { read: &read }.root().ok()?;
        let is_ours = root.log_id == self.identity.log_id;
        (is_ours && root.id == FooterId::of_segment(segment)).then_some(root)
    }
}

impl Drop for LogRepair {
    fn drop(&mut self) {
        for (segment, _) in &self.rewritten {
            // The log ignores a file that stays.
            let _ = self.disk.remove(&temporary_name(*segment));
        }
    }
}

fn temporary_name(segment: u64) -> String {
    file_names::unfinished(&format!("{}{segment}", file_names::REPAIRED))
}

fn list(disk: &dyn Disk) -> Result<Vec<String>, Error> {
    disk.list().map_err(|e| storage(format_args!("list {}", disk.description()), &e))
}

/// The header of a segment, if it is intact and has the file's number.
fn header(disk: &dyn Disk, segment: u64) -> Option<SegmentHeader> {
    let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
    disk.open(&file_names::segment(segment)).ok()?.read_at(0, &mut bytes).ok()?;
    SegmentHeader::decode(&bytes).ok().filter(|header| header.segment == segment)
}
