//! Opens a log: restores the newest checkpoint, applies what comes after it, and repairs the end of
//! the log, or creates a new log. It is called once for each opening of a log. What was durable
//! is never cut off: if a part of it is missing or damaged, opening the log for writing fails,
//! unless a checkpoint has the effects of that part.

mod checkpoint;
pub(crate) mod create;
mod evidence;
pub(crate) mod folder;
mod headers;
pub(crate) mod intact_entries;
mod member;
pub(crate) mod read_only;
mod replay;
pub(crate) mod reset;
pub(crate) mod salvage;
mod tail;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite_wire::Error;

use crate::damage::SegmentDamage;
use crate::disk::open_files::OpenFiles;
use crate::disk::{DiskFile, Preallocation};
use crate::errors::{WriteError, corruption, storage};
use crate::format::checkpoint::CheckpointHeader;
use crate::format::file_names;
use crate::format::segment::{LogIdentity, SEGMENT_HEADER_BYTES};
use crate::format::segment_summary::LogCursor;
use crate::format::vote::VoteRecord;
use crate::index::LogIndex;
use crate::index::segment_index::SegmentIndex;
use crate::index::segment_indexer::SegmentIndexer;
use crate::index::state_machine::{Database, StateMachine};
use crate::options::LogOptions;
use crate::scan::SegmentEnd;
use crate::space::PreparedFiles;
use crate::space::fill::is_blank;
use crate::space::repairs::{Repair, Repairs};
use crate::space::segment::WritableSegment;
use crate::uncommitted::UncommittedTail;
use checkpoint::RestoredCheckpoint;
use evidence::DurableExtent;
use replay::Replay;

/// A log that is ready to be written to.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub identity: LogIdentity,
    pub cursor: LogCursor,
    pub active: WritableSegment,
    pub tail: UncommittedTail,
    pub index: LogIndex,
    /// `None` without a database, or on a disk without preallocation.
    pub indexer: Option<Arc<SegmentIndexer>>,
    /// Whether the log ends with a shutdown frame.
    pub ends_cleanly: bool,
    pub prepared: PreparedFiles,
    pub is_new: bool,
}

/// Opens the log in a folder, or creates one. Without a `database`, the log ignores checkpoints and
/// writes neither these nor footers.
pub(crate) fn recover(
    files: &Arc<OpenFiles>,
    options: &LogOptions,
    member: Option<&VoteRecord>,
    machine: &mut dyn StateMachine,
    database: Option<Arc<dyn Database>>,
) -> Result<Recovered, Error> {
    let listed = files.disk().list().map_err(|e| storage("list the log directory", &e))?;
    if member.is_none() {
        // Once more, because the folder may have become a member's before it was locked.
        folder::check_alone(&files.disk().description(), &listed)?;
    }
    let recovery = Recovery::new(files, options, &listed, member);
    if recovery.numbers.is_empty() {
        let checkpoints = recovery.load_checkpoints(None);
        let extents = evidence::collect(files, &listed, None, &checkpoints, member);
        if let Some(damage) = extents.iter().find_map(|extent| extent.missing_segment(0)) {
            return Err(damage.without_segments(member.is_some(), !checkpoints.is_empty()));
        }
        folder::check_unused(&files.disk().description(), &listed)?;
        return create::create(files, options, database);
    }
    recovery.run(machine, database)
}

/// The indexer of a database, on a disk where it is useful.
fn segment_indexer(
    options: &LogOptions,
    index: &LogIndex,
    database: Option<Arc<dyn Database>>,
    missing_footers: Vec<u64>,
    last_checkpoint: u64,
) -> Option<Arc<SegmentIndexer>> {
    let (segments, segment_bytes) = (index.segments.clone(), options.segment_bytes);
    let preallocation = segments.files.disk().preallocation();
    let database = database.filter(|_| preallocation != Preallocation::None)?;
    let indexer =
        SegmentIndexer::new(segments, database, missing_footers, last_checkpoint, segment_bytes);
    Some(Arc::new(indexer))
}

/// The recovery of an existing log.
struct Recovery<'a> {
    files: &'a Arc<OpenFiles>,
    options: &'a LogOptions,
    listed: &'a [String],
    /// `None` for a single node.
    member: Option<&'a VoteRecord>,
    /// The numbers of the segment files.
    numbers: BTreeSet<u64>,
    /// Whether a member's entries are applied even if they are not marked as committed.
    includes_unconfirmed: bool,
    /// The indexes of the checkpoints that could not be used.
    rejected_checkpoints: RefCell<BTreeSet<u64>>,
}

/// A log as far as it can be read.
struct ReadableLog {
    identity: LogIdentity,
    cursor: LogCursor,
    tail: UncommittedTail,
    index: LogIndex,
    last: LastSegment,
    /// The index of the checkpoint that was restored; 0 for none.
    last_checkpoint: u64,
    missing_footers: Vec<u64>,
    /// Set if something proves that the log went on. Only a read-only recovery gets this far then.
    early_end: Option<SegmentDamage>,
}

/// The last segment with a header, in which writing continues.
struct LastSegment {
    number: u64,
    file: Arc<dyn DiskFile>,
    first_index: u64,
    end: SegmentEnd,
}

impl<'a> Recovery<'a> {
    fn new(
        files: &'a Arc<OpenFiles>,
        options: &'a LogOptions,
        listed: &'a [String],
        member: Option<&'a VoteRecord>,
    ) -> Recovery<'a> {
        let numbers = listed.iter().filter_map(|name| file_names::segment_number(name));
        let numbers = numbers.filter(|number| *number > 0).collect();
        Recovery {
            files,
            options,
            listed,
            member,
            numbers,
            includes_unconfirmed: false,
            rejected_checkpoints: RefCell::default(),
        }
    }

    fn run(
        &self,
        machine: &mut dyn StateMachine,
        database: Option<Arc<dyn Database>>,
    ) -> Result<Recovered, Error> {
        let log = self.read(machine, database.is_some())?;
        let ReadableLog { identity, cursor, tail, index, last, .. } = log;
        let ends_cleanly = last.end.ends_cleanly;
        self.remove_later_parity(index.segments.complete_count())?;
        let (active, prepared) = self.prepare_files(last, &identity)?;
        let (missing_footers, checkpoint) = (log.missing_footers, log.last_checkpoint);
        let indexer = segment_indexer(self.options, &index, database, missing_footers, checkpoint);
        Ok(Recovered {
            identity,
            cursor,
            active,
            tail,
            index,
            indexer,
            ends_cleanly,
            prepared,
            is_new: false,
        })
    }

    /// Restores a checkpoint and applies what follows it.
    fn read(
        &self,
        machine: &mut dyn StateMachine,
        uses_checkpoints: bool,
    ) -> Result<ReadableLog, Error> {
        let identity = self.identity()?;
        let checkpoints = self.load_checkpoints(Some(identity));
        let extents =
            evidence::collect(self.files, self.listed, Some(identity), &checkpoints, self.member);
        let highest = self.numbers.last().copied().unwrap_or(0);
        let missing = extents.iter().find_map(|extent| extent.missing_segment(highest));
        let missing = self.tolerate(missing)?;
        let checkpoint = match uses_checkpoints {
            true => self.restore_newest(checkpoints, machine)?,
            false => None,
        };
        let checkpoint = checkpoint.as_ref();
        let mut cursor = checkpoint.map_or(LogCursor::START, |restored| restored.header.cursor());
        let index = self.index(identity, checkpoint);
        let missing_footers = self.missing_footers(index.segments.indexed());
        let complete = index.segments.complete_count();
        let position = checkpoint.map_or(SEGMENT_HEADER_BYTES, |restored| restored.header.position);
        let mut tail = self.empty_tail(identity, (complete + 1, position), &extents)?;
        let (last, after_last) = self.last_with_header(&identity, complete + 1)?;
        if let (0, Some(damage)) = (last, &after_last) {
            return Err(damage.error());
        }
        let after_last = self.tolerate(after_last)?;
        let (mut last, within) = if last > complete {
            let mut replay = Replay {
                recovery: self,
                identity,
                index: &index.segments,
                uses_footers: uses_checkpoints,
                cursor: &mut cursor,
                tail: &mut tail,
                machine,
            };
            replay.run(position, last, &extents)?
        } else {
            (self.last_complete(last, &index.segments, checkpoint)?, None)
        };
        // If no frame follows the checkpoint, the frame before it is the last one.
        last.end.ends_cleanly |= checkpoint.is_some_and(|restored| {
            let CheckpointHeader { segment, position, .. } = restored.header;
            restored.follows_shutdown && (last.number, last.end.end) == (segment, position)
        });
        let at_end = || self.damage_at_end(&last, &cursor, &index.segments, &extents);
        let early_end = self.tolerate(within.or(after_last).or(missing).or_else(at_end))?;
        Ok(ReadableLog {
            identity,
            cursor,
            tail,
            index,
            last,
            last_checkpoint: checkpoint.map_or(0, |restored| restored.header.index),
            missing_footers,
            early_end,
        })
    }

    /// Fails on damage that ends the log early, unless the log is only read.
    fn tolerate(&self, damage: Option<SegmentDamage>) -> Result<Option<SegmentDamage>, Error> {
        match damage {
            Some(damage) if !self.files.disk().is_read_only() => {
                Err(damage.refusal(self.member.is_some()))
            }
            damage => Ok(damage),
        }
    }

    /// What other files, or the last seal, prove to be missing at the end of the log.
    fn damage_at_end(
        &self,
        last: &LastSegment,
        cursor: &LogCursor,
        index: &SegmentIndex,
        extents: &[DurableExtent],
    ) -> Option<SegmentDamage> {
        let LastSegment { number, end, .. } = last;
        let (last_index, complete) = (cursor.next_index - 1, index.complete_count());
        let (place, why) = match end.sealed {
            true => ((number + 1, 0), Some(headers::HEADER_DAMAGED)),
            false => ((*number, end.end), end.damage),
        };
        let missing_end =
            |extent: &DurableExtent| extent.missing_end(place, last_index, complete, why);
        let lacks_next =
            end.sealed && end.next_segment > 0 && !self.numbers.contains(&end.next_segment);
        extents.iter().find_map(missing_end).or_else(|| {
            let why = format!(
                "the file is missing, but the seal of segment {number} proves that it existed"
            );
            lacks_next.then(|| SegmentDamage::new(end.next_segment, 0, why))
        })
    }

    /// Makes the files ready for the writer, and repairs what needs it if there is space.
    fn prepare_files(
        &self,
        last: LastSegment,
        identity: &LogIdentity,
    ) -> Result<(WritableSegment, PreparedFiles), Error> {
        let mut repairs = Repairs::default();
        let unused = self.numbers.range(last.number + 1..);
        let active = self.repair_last(last, identity, &mut repairs)?;
        let next = unused.map(|number| self.repair_unused(*number, identity, &mut repairs));
        let next = next.collect::<Result<_, _>>()?;
        self.remove_unfinished();
        // A crash may have come right after a file was renamed, before its name was durable.
        repairs.push(Repair::SyncNames);
        match repairs.run(self.files.disk()) {
            Ok(()) => {}
            // Reading works on a full disk.
            Err(WriteError::DiskFull(error) | WriteError::CannotOverwrite(error)) => {
                tracing::warn!(%error, "the disk is full: the end of the log is repaired later");
            }
            Err(error) => return Err(error.into_error()),
        }
        let (spare, reserve) = (self.spare(), self.reserve());
        Ok((active, PreparedFiles { next, spare, reserve, repairs }))
    }

    fn open_listed(&self, name: &str) -> Option<Arc<dyn DiskFile>> {
        let is_listed = self.listed.iter().any(|listed| listed == name);
        is_listed.then(|| self.files.disk().open(name).ok()).flatten()
    }

    /// The spare, if it has only zeroes. A copy of a running database may have caught the file
    /// while it became a segment; its frames would pass for ours when it becomes that segment here.
    fn spare(&self) -> Option<Arc<dyn DiskFile>> {
        self.open_listed(file_names::SPARE).filter(|file| is_blank(&**file, 0).unwrap_or(false))
    }

    /// The reserve, if it is large enough; otherwise the writer creates a new one.
    fn reserve(&self) -> Option<Arc<dyn DiskFile>> {
        let file = self.open_listed(file_names::RESERVE)?;
        (file.len().ok()? >= self.options.reserve_bytes).then_some(file)
    }

    /// The index of the segments that the checkpoint knows.
    fn index(&self, identity: LogIdentity, checkpoint: Option<&RestoredCheckpoint>) -> LogIndex {
        let (complete, indexed) = checkpoint.map_or((Vec::new(), 0), |restored| {
            (restored.header.complete.clone(), restored.header.indexed_segments)
        });
        let (files, cache_bytes) = (self.files.clone(), self.options.index_cache_bytes);
        let mut segments =
            SegmentIndex::new(files, identity, cache_bytes, complete, indexed, self.listed);
        // An older checkpoint was not needed, and would be reported again at every start.
        let restored = checkpoint.map_or(0, |restored| restored.header.index);
        let rejected = self.rejected_checkpoints.borrow();
        segments.rejected_checkpoints = rejected.range(restored..).count() as u64;
        for damage in checkpoint.iter().flat_map(|restored| &restored.lost) {
            segments.note_damage(damage.clone());
        }
        LogIndex { segments: Arc::new(segments) }
    }

    fn missing_footers(&self, indexed: u64) -> Vec<u64> {
        let footers = self.listed.iter().filter_map(|name| file_names::footer_number(name));
        let existing: BTreeSet<u64> = footers.collect();
        (1..=indexed).filter(|number| !existing.contains(number)).collect()
    }

    /// Removes the parity files that a longer version of the log has left. They could reveal
    /// removed events, and a repair from one would replace the entries that are written now.
    fn remove_later_parity(&self, complete: u64) -> Result<(), Error> {
        let disk = self.files.disk();
        let is_later = |name: &&String| file_names::parity_number(name) > Some(complete);
        for name in self.listed.iter().filter(is_later) {
            let removed = disk.remove(name).and_then(|()| disk.sync_names());
            removed.map_err(|e| storage(format_args!("remove {name}"), &e))?;
        }
        Ok(())
    }

    /// Removes files that a crash has left half written, and merged footers.
    fn remove_unfinished(&self) {
        let is_unused =
            |name: &&String| file_names::is_unfinished(name) || file_names::is_merged_footer(name);
        for name in self.listed.iter().filter(is_unused) {
            // A file that stays is never read. The next start tries again.
            let _ = self.files.disk().remove(name);
        }
    }

    /// The last segment, if the checkpoint covers all of it and the next one was not begun.
    fn last_complete(
        &self,
        number: u64,
        index: &SegmentIndex,
        checkpoint: Option<&RestoredCheckpoint>,
    ) -> Result<LastSegment, Error> {
        let summary = index.summary(number);
        let summary = summary.ok_or_else(|| corruption(1, 0, "the log has no segment"))?;
        let end = SegmentEnd {
            end: summary.end,
            durable_upto: summary.end,
            sealed: true,
            next_segment: checkpoint.map_or(0, |restored| restored.next_segment),
            ends_cleanly: true,
            damage: None,
        };
        let file = self.open(number)?;
        Ok(LastSegment { number, file, first_index: summary.first_index, end })
    }

    fn open(&self, number: u64) -> Result<Arc<dyn DiskFile>, Error> {
        self.files.segment(number).map_err(|e| storage(format_args!("open segment {number}"), &e))
    }
}
