//! Opens a log: restores the newest checkpoint, applies what comes after it, and repairs the end of
//! the log, or creates a new log. It is called once for each opening of a log. What was durable
//! is never cut off: if a part of it is missing or damaged, opening the log fails.

mod checkpoint;
mod create;
mod evidence;
pub(crate) mod folder;
mod member;
mod replay;
mod tail;

use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::open_files::OpenFiles;
use crate::disk::{DiskFile, Preallocation};
use crate::errors::{WriteError, corruption, storage};
use crate::format::file_names;
use crate::format::footer::{FooterId, MAX_LEVEL};
use crate::format::segment::{
    FORMAT_VERSION, LogIdentity, SEGMENT_HEADER_BYTES, SegmentHeader, SegmentHeaderError,
};
use crate::format::segment_summary::LogCursor;
use crate::format::vote::VoteRecord;
use crate::index::LogIndex;
use crate::index::segment_index::SegmentIndex;
use crate::index::segment_indexer::SegmentIndexer;
use crate::index::state_machine::{Database, StateMachine};
use crate::options::LogOptions;
use crate::scan::SegmentEnd;
use crate::space::PreparedFiles;
use crate::space::repairs::{Repair, Repairs};
use crate::space::segment::WritableSegment;
use crate::uncommitted::UncommittedTail;
use checkpoint::RestoredCheckpoint;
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

/// Opens the log in a folder, or creates one. `before` are the files from before the folder was
/// locked. Without a `database`, the log ignores checkpoints and writes neither these nor footers.
pub(crate) fn recover(
    files: &Arc<OpenFiles>,
    options: &LogOptions,
    before: &[String],
    member: Option<&VoteRecord>,
    machine: &mut dyn StateMachine,
    database: Option<Arc<dyn Database>>,
) -> Result<Recovered, Error> {
    let listed = files.disk().list().map_err(|e| storage("list the log's folder", &e))?;
    if member.is_none() {
        // Once more, because the folder may have become a member's before it was locked.
        folder::check_alone(&files.disk().description(), &listed)?;
    }
    let mut numbers: Vec<u64> =
        listed.iter().filter_map(|name| file_names::segment_number(name)).collect();
    numbers.sort_unstable();
    if numbers.is_empty() {
        let checkpoints = checkpoint::load_all(files, &listed, None);
        let extents = evidence::collect(files, &listed, None, &checkpoints, member);
        extents.iter().try_for_each(|extent| extent.check_segments(0))?;
        // Not an error, because a crash while the database was created leaves the same files.
        let traces = [file_names::RESERVE, file_names::LOCK];
        if let Some(file) = traces.into_iter().find(|name| before.iter().any(|b| b == name)) {
            tracing::warn!(
                file,
                "the folder has this file of an earlier database but no segment: starting an EMPTY \
                 database; if there was data, stop and restore the segment files"
            );
        }
        return create::create(files, options, database);
    }
    for (expected, number) in (1..).zip(&numbers) {
        if *number != expected {
            return Err(corruption(expected, 0, "the file is missing, but later segments exist"));
        }
    }
    let recovery =
        Recovery { files, options, listed: &listed, member, count: numbers.len() as u64 };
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
    /// The number of segment files.
    count: u64,
}

/// The last segment with a header, in which writing continues.
struct LastSegment {
    number: u64,
    file: Arc<dyn DiskFile>,
    first_index: u64,
    end: SegmentEnd,
}

impl Recovery<'_> {
    fn run(
        &self,
        machine: &mut dyn StateMachine,
        database: Option<Arc<dyn Database>>,
    ) -> Result<Recovered, Error> {
        let identity = self.identity()?;
        let checkpoints = checkpoint::load_all(self.files, self.listed, Some(identity));
        let extents =
            evidence::collect(self.files, self.listed, Some(identity), &checkpoints, self.member);
        extents.iter().try_for_each(|extent| extent.check_segments(self.count))?;
        let checkpoint = match &database {
            Some(_) => checkpoint::restore_newest(self.files, checkpoints, machine)?,
            None => None,
        };
        let checkpoint = checkpoint.as_ref();
        let mut cursor = checkpoint.map_or(LogCursor::START, |restored| restored.header.cursor());
        let last_checkpoint = checkpoint.map_or(0, |restored| restored.header.index);
        let index = self.index(identity, checkpoint);
        let missing_footers = self.missing_footers(index.segments.indexed());
        let complete = index.segments.complete_count();
        let position = checkpoint.map_or(SEGMENT_HEADER_BYTES, |restored| restored.header.position);
        let mut tail = self.empty_tail(identity, (complete + 1, position), &extents)?;
        let last = self.last_with_header(&identity, complete + 1)?;
        let last_segment = if last > complete {
            let mut replay = Replay {
                recovery: self,
                identity,
                index: &index.segments,
                writes_index: database.is_some(),
                cursor: &mut cursor,
                tail: &mut tail,
                machine,
            };
            replay.run(position, last, &extents)?
        } else {
            self.last_complete(last, &index.segments, checkpoint)?
        };
        let end = &last_segment.end;
        for extent in &extents {
            let complete = index.segments.complete_count();
            extent.check_end((last, end.end), cursor.next_index - 1, complete, end.damage)?;
        }
        if end.sealed && end.next_segment > self.count {
            let why = format!(
                "the file is missing, but the seal of segment {last} proves that it existed \
                 (copying the files of a running database has the same effect)"
            );
            return Err(corruption(end.next_segment, 0, why));
        }
        let ends_cleanly = end.ends_cleanly;
        let (active, prepared) = self.prepare_files(last_segment, &identity)?;
        let indexer =
            segment_indexer(self.options, &index, database, missing_footers, last_checkpoint);
        let is_new = false;
        Ok(Recovered {
            identity,
            cursor,
            active,
            tail,
            index,
            indexer,
            ends_cleanly,
            prepared,
            is_new,
        })
    }

    /// Makes the files ready for the writer, and repairs what needs it if there is space.
    fn prepare_files(
        &self,
        last: LastSegment,
        identity: &LogIdentity,
    ) -> Result<(WritableSegment, PreparedFiles), Error> {
        let mut repairs = Repairs::default();
        let unused = last.number + 1..=self.count;
        let active = self.repair_last(last, identity, &mut repairs)?;
        let next = unused.map(|number| self.repair_unused(number, identity, &mut repairs));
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
            Err(WriteError::Fatal(error)) => return Err(error),
        }
        let (spare, reserve) = (self.open_listed(file_names::SPARE), self.reserve());
        Ok((active, PreparedFiles { next, spare, reserve, repairs }))
    }

    fn open_listed(&self, name: &str) -> Option<Arc<dyn DiskFile>> {
        let is_listed = self.listed.iter().any(|listed| listed == name);
        is_listed.then(|| self.files.disk().open(name).ok()).flatten()
    }

    /// The reserve, if it is large enough; otherwise the writer creates a new one.
    fn reserve(&self) -> Option<Arc<dyn DiskFile>> {
        let file = self.open_listed(file_names::RESERVE)?;
        (file.len().ok()? >= self.options.reserve_bytes).then_some(file)
    }

    /// The index of the segments that the checkpoint knows.
    fn index(&self, identity: LogIdentity, checkpoint: Option<&RestoredCheckpoint>) -> LogIndex {
        let footers = self.listed.iter().filter_map(|name| file_names::footer_number(name));
        let footers = footers.map(|(level, number)| FooterId { level, number });
        let merged = footers.filter(|id| (1..=MAX_LEVEL).contains(&id.level)).collect();
        let (complete, indexed) = checkpoint.map_or((Vec::new(), 0), |restored| {
            (restored.header.complete.clone(), restored.header.indexed_segments)
        });
        let (files, cache_bytes) = (self.files.clone(), self.options.index_cache_bytes);
        let segments = SegmentIndex::new(files, identity, cache_bytes, complete, indexed, merged);
        LogIndex { segments: Arc::new(segments) }
    }

    fn missing_footers(&self, indexed: u64) -> Vec<u64> {
        let footers = self.listed.iter().filter_map(|name| file_names::footer_number(name));
        let existing: BTreeSet<u64> =
            footers.filter_map(|(level, number)| (level == 0).then_some(number)).collect();
        (1..=indexed).filter(|number| !existing.contains(number)).collect()
    }

    /// Removes files that a crash has left half written.
    fn remove_unfinished(&self) {
        for name in self.listed.iter().filter(|name| file_names::is_unfinished(name)) {
            // A file that stays does no harm, and the next start tries again.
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

    /// The log's identity, from the first segment, whose header was durable before the file had its
    /// name.
    fn identity(&self) -> Result<LogIdentity, Error> {
        match self.header(1)? {
            Ok(header) => Ok(header.identity),
            Err(e) => Err(header_error(1, e)),
        }
    }

    /// The last segment with a header; those before `from` are known to have one.
    fn last_with_header(&self, identity: &LogIdentity, from: u64) -> Result<u64, Error> {
        let mut last = from - 1;
        for number in from..=self.count {
            match self.header(number)? {
                Ok(header) => {
                    if header.identity != *identity || header.segment != number {
                        return Err(corruption(
                            number,
                            0,
                            "its header is for another segment or log",
                        ));
                    }
                    if last + 1 != number {
                        let why =
                            "its header is damaged, but a later segment proves that it was intact";
                        return Err(corruption(last + 1, 0, why));
                    }
                    last = number;
                }
                // Except in the first segment, this may be an unfinished write.
                Err(SegmentHeaderError::Damaged) if number > 1 => {}
                Err(e) => return Err(header_error(number, e)),
            }
        }
        Ok(last)
    }

    fn open(&self, number: u64) -> Result<Arc<dyn DiskFile>, Error> {
        self.files.segment(number).map_err(|e| storage(format_args!("open segment {number}"), &e))
    }

    fn header(&self, number: u64) -> Result<Result<SegmentHeader, SegmentHeaderError>, Error> {
        let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
        let read = self.open(number)?.read_at(0, &mut bytes);
        read.map_err(|e| storage(format_args!("read the header of segment {number}"), &e))?;
        Ok(SegmentHeader::decode(&bytes))
    }

    /// The first index of a segment. It must be the next one, or an earlier one if reading resumes
    /// in the middle of the segment.
    fn first_index(&self, number: u64, next_index: u64, from_start: bool) -> Result<u64, Error> {
        let header = self.header(number)?.map_err(|_| header_damaged(number))?;
        let first = header.first_index;
        if first == next_index || (!from_start && first < next_index) {
            return Ok(first);
        }
        let why = format!("it begins with entry {first}, but {next_index} is next");
        Err(corruption(number, 0, why))
    }
}

fn header_damaged(number: u64) -> Error {
    corruption(number, 0, "its header is damaged")
}

fn header_error(number: u64, error: SegmentHeaderError) -> Error {
    match error {
        SegmentHeaderError::Damaged => header_damaged(number),
        SegmentHeaderError::UnsupportedVersion(version) => {
            let detail = format!(
                "segment {number} has format {version}, but this version supports only format \
                 {FORMAT_VERSION}; open the log with the version that wrote it or a newer one"
            );
            Error::new(ErrorCode::VersionMismatch, detail)
        }
    }
}
