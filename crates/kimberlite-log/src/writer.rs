//! Appends groups of entries to the log, durably.

use std::borrow::Borrow;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::open_files::OpenFiles;
use crate::disk::{DiskFile, DiskLock};
use crate::errors::{WriteError, disk_full, in_doubt, is_disk_full, read_only, storage};
use crate::format::checkpoint::CheckpointHeader;
use crate::format::entry::{EntryDraft, EntryLocation};
use crate::format::file_names;
use crate::format::group::{self, GroupBuffer, GroupContext, GroupLayout};
use crate::format::segment::{
    FRAME_BYTES, GroupFrame, LogIdentity, SEAL_BYTES, SEGMENT_HEADER_BYTES, Seal, SegmentHeader,
};
use crate::format::segment_summary::{LogCursor, SegmentSummary};
use crate::index::LogIndex;
use crate::index::segment_index::CommittedEnd;
use crate::index::segment_indexer::SegmentIndexer;
use crate::index::state_machine::StateMachine;
use crate::last_removal;
use crate::lineage::{Ancestor, Lineage};
use crate::options::LogOptions;
use crate::recovery::Recovered;
use crate::space::SegmentAllocator;
use crate::space::fill::zero_fill;
use crate::space::repairs::{Repair, SegmentRange};
use crate::space::segment::WritableSegment;
use crate::uncommitted::UncommittedTail;

/// How often a busy log looks whether its folder is still there.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The term of a log without a cluster.
const TERM: u64 = 1;

/// Appends to the log. An open log has one writer; the thread that owns it commits. Dropping it
/// releases the folder as a crash would, without harm; [`LogWriter::close`] shuts down cleanly.
#[derive(Debug)]
pub struct LogWriter {
    identity: LogIdentity,
    pub(crate) lineage: Lineage,
    pub(crate) cursor: LogCursor,
    pub(crate) active: WritableSegment,
    pub(crate) tail: UncommittedTail,
    pub(crate) index: LogIndex,
    indexer: Option<Arc<SegmentIndexer>>,
    /// Whether the log ends with a shutdown frame.
    pub(crate) ends_cleanly: bool,
    buffer: GroupBuffer,
    failure: Option<Error>,
    /// The durable entries of the last group, if it was refused.
    durable_prefix: Vec<EntryLocation>,
    in_doubt: bool,
    is_new: bool,
    last_sync: Duration,
    /// The position that the file `.last-removal` is known to hold.
    announced_removal: Option<u64>,
    pub(crate) allocator: SegmentAllocator,
    /// When the active segment was last seen in the folder.
    seen: Instant,
    /// Declared after the allocator, whose thread must end before the folder is unlocked.
    lock: Box<dyn DiskLock>,
}

impl LogWriter {
    pub(crate) fn new(
        files: Arc<OpenFiles>,
        options: LogOptions,
        lock: Box<dyn DiskLock>,
        recovered: Recovered,
    ) -> Result<LogWriter, Error> {
        let Recovered { identity, cursor, active, tail, index, indexer, .. } = recovered;
        let Recovered { ends_cleanly, prepared, is_new, .. } = recovered;
        let lineage = Lineage::load(files.disk(), identity.log_id)?;
        let mut allocator =
            SegmentAllocator::new(files, options, &active, prepared, indexer.clone());
        if indexer.as_ref().is_some_and(|indexer| indexer.has_work()) {
            allocator.index_segments();
        }
        if let Err(e) = allocator.ensure_reserve().map_err(WriteError::into_error) {
            // The log may be opened only for reading. The next commit tries again and reports it.
            tracing::warn!(error = %e, "the log is opened without its reserve");
        }
        let writer = LogWriter {
            identity,
            lineage,
            cursor,
            active,
            tail,
            index,
            indexer,
            ends_cleanly,
            buffer: GroupBuffer::default(),
            failure: None,
            durable_prefix: Vec::new(),
            in_doubt: false,
            is_new,
            last_sync: Duration::ZERO,
            announced_removal: None,
            allocator,
            seen: Instant::now(),
            lock,
        };
        writer.publish_committed_end();
        Ok(writer)
    }

    /// Tells readers which bytes will never be written again.
    pub(crate) fn publish_committed_end(&self) {
        let (segment, position, next_index) = match self.tail.first() {
            Some(frame) => (frame.segment, frame.bytes.start, frame.before.next_index),
            None => (self.active.number, self.active.end, self.cursor.next_index),
        };
        self.index.segments.set_committed_end(CommittedEnd { segment, position, next_index });
    }

    /// Tells read-only processes the position of the newest committed removal, or 0. After a
    /// failure, the next call tries again; a full disk must not prevent removals.
    pub fn announce_removal(&mut self, position: u64) {
        if self.announced_removal != Some(position) {
            match last_removal::write(
                self.index.segments.files.disk(),
                self.identity.salt,
                position,
            ) {
                Ok(()) => self.announced_removal = Some(position),
                Err(error) => tracing::debug!(%error, "cannot write the file .last-removal"),
            }
        }
    }

    /// The log's id, which is random.
    pub fn log_id(&self) -> [u8; 16] {
        self.lineage.log_id
    }

    /// The logs whose history it continues after restores and truncations, oldest first.
    pub fn ancestors(&self) -> &[Ancestor] {
        &self.lineage.ancestors
    }

    /// Whether the log was created when it was opened.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The index of the next entry; the first is 1.
    pub fn next_index(&self) -> u64 {
        self.cursor.next_index
    }

    /// The timestamp of the last entry, in nanoseconds; 0 if there is none.
    pub fn last_timestamp_ns(&self) -> u64 {
        self.cursor.last_timestamp_ns
    }

    /// The write or sync error after which the log takes no more entries until it is opened again.
    pub fn failure(&self) -> Option<&Error> {
        self.failure.as_ref()
    }

    /// The space left in the active segment, in bytes.
    pub fn free_segment_bytes(&self) -> u64 {
        self.active.free_bytes()
    }

    /// How long the sync of the last group took.
    pub fn last_sync(&self) -> Duration {
        self.last_sync
    }

    /// Writes the entries as one group, makes them durable, and returns their locations, in order.
    /// This takes one write and one sync, and one more of each if a segment ends within the group.
    ///
    /// Fails with STORAGE if the disk fails. This is final: [`LogWriter::failure`] returns the
    /// error from then on, and the next opening may or may not find entries of this group. Also
    /// fails with STORAGE if the disk is full. Then a later call may succeed, and nothing was
    /// written except for [`LogWriter::durable_prefix`] and, rarely, a group that
    /// [`LogWriter::is_in_doubt`].
    pub fn commit(&mut self, entries: &[EntryDraft]) -> Result<Vec<EntryLocation>, Error> {
        self.commit_group(entries, false)
    }

    /// The same for audit and control entries, which may use the reserved space if the disk is
    /// full.
    pub fn commit_reserved(&mut self, entries: &[EntryDraft]) -> Result<Vec<EntryLocation>, Error> {
        self.commit_group(entries, true)
    }

    /// Completes the segment that holds a position, if necessary, so that it can be compacted. On
    /// a full disk, it also frees the writer's unused space. Fails like [`LogWriter::commit`].
    pub fn roll(&mut self, position: u64) -> Result<(), Error> {
        self.check_writable()?;
        let last = self.cursor.next_index - 1;
        if !(1..=last).contains(&position) {
            let detail = format!("position is {position}; it must be from 1 to {last}");
            return Err(Error::invalid(detail));
        }
        self.allocator.make_room(&mut self.active).map_err(|error| self.refuse(error))?;
        if self.index.segments.segment_to_search(position) <= self.index.segments.complete_count() {
            return Ok(());
        }
        let rolled = self.allocator.run_repairs().and_then(|()| self.skip_to_next_segment());
        rolled.map_err(|error| self.refuse(error))?;
        // The next header proves where the segment ended, even if its seal is lost.
        let written = self.write_header();
        self.publish_committed_end();
        self.allocator.index_segments();
        written.map_err(|error| self.refuse(error))
    }

    /// Seals the active segment although it has space left.
    pub(crate) fn skip_to_next_segment(&mut self) -> Result<(), WriteError> {
        if self.active.reserve.is_spent() {
            self.active.trim();
        }
        if self.allocator.queued_mut(0).is_none() {
            self.allocator.add_segment(0, false)?;
        }
        self.start_next_segment()
    }

    fn write_header(&mut self) -> Result<(), WriteError> {
        self.active.update_alignment();
        self.active.extend(0)?;
        let Some(header) = self.header_if_missing() else { return Ok(()) };
        if let Err(e) = write_and_sync(&self.active, 0, &[&header]) {
            return Err(self.undo(e, "begin a segment", 0..SEGMENT_HEADER_BYTES));
        }
        (self.active.end, self.ends_cleanly) = (SEGMENT_HEADER_BYTES, true);
        Ok(())
    }

    /// The first entries of the last group, if it was refused because the disk became full after
    /// they were durable. They are part of the log, and the next index follows them.
    pub fn durable_prefix(&self) -> &[EntryLocation] {
        &self.durable_prefix
    }

    /// Whether the last group was refused but may reappear if the process ends now, because the
    /// disk was too full even to undo the write. Once the next group is written, it no longer can.
    pub fn is_in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Whether nothing was written since the last clean shutdown.
    pub fn ends_cleanly(&self) -> bool {
        self.ends_cleanly
    }

    /// Marks a clean shutdown and releases the folder. Fails with the log's failure, if it has one.
    pub fn close(self) -> Result<(), Error> {
        self.close_with_checkpoint(None)
    }

    /// The same, and writes a checkpoint of a state machine that has applied every entry, so that
    /// the next start need not read the log. The checkpoint is optional, so it comes last and is
    /// abandoned after a second.
    pub fn close_with_checkpoint(
        mut self,
        machine: Option<&dyn StateMachine>,
    ) -> Result<(), Error> {
        // Comes before the thread is stopped, which may be in the middle of a long step.
        self.mark_clean_shutdown()?;
        self.allocator.stop();
        let is_durable = self.ends_cleanly || self.active.sealed || self.active.end == 0;
        let machine = machine.filter(|_| self.tail.is_empty());
        if let (Some(indexer), Some(machine), true) = (&self.indexer, machine, is_durable) {
            let header = self.checkpoint_header();
            let body = machine.encode(header.indexed_segments + 1);
            if let Err(error) = indexer.write_final_checkpoint(&header, &body) {
                tracing::warn!(%error, "no checkpoint at shutdown; the next start takes longer");
            }
            indexer.write_final_parity();
        }
        Ok(())
    }

    /// Writes the shutdown frame, which proves where the log ends. Everything else that closing
    /// does is optional. So is the frame itself on a full disk: the next start then reads the end
    /// of the log as after a crash.
    pub fn mark_clean_shutdown(&mut self) -> Result<(), Error> {
        if let Some(e) = &self.failure {
            return Err(e.clone());
        }
        match self.write_shutdown_frame() {
            Err(WriteError::Fatal(e)) => Err(e),
            Err(error) => {
                tracing::warn!(error = %error.into_error(), "closing the log without its shutdown frame");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    /// The header of a checkpoint at the end of the log.
    fn checkpoint_header(&self) -> CheckpointHeader {
        let WritableSegment { number, sealed, .. } = self.active;
        let (segment, position) = if sealed {
            (number + 1, SEGMENT_HEADER_BYTES)
        } else {
            (number, self.active.end.max(SEGMENT_HEADER_BYTES))
        };
        CheckpointHeader {
            identity: self.identity,
            index: self.cursor.next_index - 1,
            last_timestamp_ns: self.cursor.last_timestamp_ns,
            sequencer: self.cursor.sequencer,
            segment,
            position,
            indexed_segments: self.index.indexed_segments(),
            complete: self.index.segments.summaries(segment - 1),
        }
    }

    fn commit_group(
        &mut self,
        entries: &[EntryDraft],
        may_use_reserve: bool,
    ) -> Result<Vec<EntryLocation>, Error> {
        self.check_writable()?;
        let lens = group::validate(entries, self.cursor.last_timestamp_ns)?;
        self.wait_for_indexer();
        (self.durable_prefix, self.in_doubt) = (Vec::new(), false);
        let mut written = self.write_group(entries, &lens, may_use_reserve);
        let nothing_written = self.durable_prefix.is_empty() && !self.in_doubt;
        if may_use_reserve
            && nothing_written
            && matches!(written, Err(WriteError::CannotOverwrite(_)))
            && self.allocator.release_reserve()
        {
            written = self.write_group(entries, &lens, may_use_reserve);
        }
        self.publish_committed_end();
        written.map_err(|error| self.refuse(error))
    }

    pub(crate) fn wait_for_indexer(&self) {
        if let Some(indexer) = &self.indexer {
            indexer.wait_for_backlog(self.active.end);
        }
    }

    fn write_group(
        &mut self,
        entries: &[EntryDraft],
        lens: &[u32],
        may_use_reserve: bool,
    ) -> Result<Vec<EntryLocation>, WriteError> {
        self.allocator.run_repairs()?;
        let layouts = self.allocate(lens, may_use_reserve)?;
        let mut locations = Vec::with_capacity(entries.len());
        let written = layouts.iter().enumerate().try_for_each(|(number, layout)| {
            if number > 0 {
                self.start_next_segment()?;
            }
            if layout.entries().is_empty() {
                return Ok(());
            }
            let before = locations.len();
            let written = self.write_layout(entries, TERM, layout, &mut locations);
            written.inspect_err(|_| locations.truncate(before))
        });
        let group_bytes = lens.iter().map(|len| u64::from(*len)).sum();
        self.allocator.prepare_ahead(&self.active, group_bytes);
        if layouts.len() > 1 {
            self.allocator.index_segments();
        }
        match written {
            Ok(()) => Ok(locations),
            Err(error) => {
                self.durable_prefix = locations;
                Err(error)
            }
        }
    }

    /// Fails if the log has failed, or if the active segment is missing from the folder, because
    /// what is written to it would be lost with the process.
    pub(crate) fn check_writable(&mut self) -> Result<(), Error> {
        if let Some(e) = &self.failure {
            return Err(e.clone());
        }
        if self.index.segments.files.disk().is_read_only() {
            return Err(read_only());
        }
        if self.seen.elapsed() < LOOK_INTERVAL {
            return Ok(());
        }
        self.seen = Instant::now();
        let name = file_names::segment(self.active.number);
        if self.lock.has_file(&name) {
            return Ok(());
        }
        // A member exits after this error, and the others have its entries.
        let advice = match self.tail.is_member() {
            true => {
                "restart this member, which then recovers from the others; if no segment is left, \
                 start it with an empty data directory"
            }
            false => {
                "what was stored since then can be read until the process ends, so export it first"
            }
        };
        let detail = format!(
            "{name} is no longer in its directory: the file or the directory was removed, moved, \
             replaced or covered by a mount; {advice}"
        );
        Err(self.fail(Error::new(ErrorCode::Storage, detail).without_effect()))
    }

    /// Decides which entries go into which segment, and makes sure that these segments exist and
    /// are large enough. The first layout is for the active segment and may be empty.
    fn allocate(
        &mut self,
        lens: &[u32],
        may_use_reserve: bool,
    ) -> Result<Vec<GroupLayout>, WriteError> {
        if !may_use_reserve {
            self.allocator.ensure_reserve()?;
        }
        let mut layouts = Vec::with_capacity(1);
        let mut done = 0;
        while done < lens.len() {
            let segment = match layouts.len().checked_sub(1) {
                None => &mut self.active,
                Some(queued) => {
                    if self.allocator.queued_mut(queued).is_none() {
                        let frame_bytes = GroupLayout::least_bytes(lens[done]);
                        self.allocator.add_segment(frame_bytes, may_use_reserve)?;
                    }
                    // If the queue is still too short, the loop adds another segment.
                    let Some(segment) = self.allocator.queued_mut(queued) else { continue };
                    segment
                }
            };
            segment.update_alignment();
            let layout =
                GroupLayout::new(lens, done..lens.len(), segment.free_bytes(), segment.alignment);
            let upto = segment.sealed_end(layout.bytes());
            match if layout.bytes() == 0 { Ok(()) } else { segment.grow(upto) } {
                Ok(()) => {
                    done = layout.entries().end.max(done);
                    layouts.push(layout);
                }
                // The segment's size has shrunk, so the next round lays out fewer entries.
                Err(WriteError::DiskFull(_)) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(layouts)
    }

    /// Writes the frames of a layout to the active segment, and the segment's header if necessary.
    pub(crate) fn write_layout(
        &mut self,
        entries: &[impl Borrow<EntryDraft>],
        term: u64,
        layout: &GroupLayout,
        locations: &mut Vec<EntryLocation>,
    ) -> Result<(), WriteError> {
        let position = self.active.next_frame();
        let first_index = self.cursor.next_index;
        let context = GroupContext {
            segment: self.active.number,
            salt: self.identity.salt,
            position,
            durable_upto: self.active.durable_upto(),
            committed: self.committed(),
            term,
            first_index,
        };
        let header = self.header_if_missing();
        let head = header.as_ref().map_or(&[][..], |header| &header[..]);
        self.buffer.fill(head, entries, layout, &context, locations);
        let at = if header.is_some() { 0 } else { position };
        let written = write_and_sync(&self.active, at, &self.buffer.parts(entries));
        self.last_sync = match written {
            Ok(sync) => sync,
            Err(e) => {
                let what = format!("write a group at {at} of segment {}", context.segment);
                return Err(self.undo(e, &what, at..position + layout.bytes()));
            }
        };
        self.active.end = position + layout.bytes();
        self.ends_cleanly = false;
        let written = &entries[layout.entries()];
        for (entry, location) in written.iter().zip(&locations[locations.len() - written.len()..]) {
            let entry = entry.borrow();
            self.tail.add_entry(*location, self.cursor);
            self.cursor.advance(entry.kind, entry.epoch, entry.ordinal, entry.timestamp_ns);
        }
        Ok(())
    }

    /// The committed index that the next frame states.
    fn committed(&self) -> u64 {
        self.tail.committed().min(self.cursor.next_index - 1)
    }

    /// The header for the active segment with its padding, if it has none yet.
    fn header_if_missing(&mut self) -> Option<Vec<u8>> {
        (self.active.end == 0).then(|| {
            self.active.first_index = self.cursor.next_index;
            let header = SegmentHeader {
                identity: self.identity,
                segment: self.active.number,
                first_index: self.cursor.next_index,
            };
            let mut bytes = header.encode().to_vec();
            bytes.resize(self.active.next_frame() as usize, 0);
            bytes
        })
    }

    /// Undoes a failed write if the disk is full, so that the log can go on once there is space.
    fn undo(&mut self, failed: FailedStep, what: &str, range: Range<u64>) -> WriteError {
        if !is_disk_full(&failed.error) {
            return WriteError::Fatal(failed.into_error(what));
        }
        let file = self.active.file.clone();
        let head_bytes = (SEGMENT_HEADER_BYTES + FRAME_BYTES).max(self.active.alignment);
        let head = range.start..range.end.min(range.start + head_bytes);
        // A write stores its bytes in order, so if the first are missing, there are none. A failed
        // sync may have stored any of them.
        if failed.step == WRITE && reads_as_zero(&*file, &head) {
            return WriteError::CannotOverwrite(disk_full(what, &failed.error));
        }
        let part = SegmentRange { segment: self.active.number, file: file.clone(), range };
        self.allocator.repairs.push(Repair::Zero(part));
        // Recovery reads nothing of a group without its head.
        let zero_head = || zero_fill(&*file, head.start, head.end);
        let mut zeroed = zero_head();
        if zeroed.as_ref().is_err_and(is_disk_full) && self.allocator.release_reserve() {
            zeroed = zero_head();
        }
        match zeroed {
            Ok(()) => WriteError::CannotOverwrite(disk_full(what, &failed.error)),
            Err(e) if is_disk_full(&e) => {
                self.in_doubt = true;
                WriteError::CannotOverwrite(in_doubt(what, &failed.error))
            }
            Err(e) => {
                WriteError::Fatal(storage(format_args!("undo an unfinished attempt to {what}"), &e))
            }
        }
    }

    /// Seals the active segment, and goes on with the next one, which exists already.
    pub(crate) fn start_next_segment(&mut self) -> Result<(), WriteError> {
        if !self.active.sealed {
            self.seal()?;
        }
        match self.allocator.take_next() {
            Some(next) => {
                self.active = next;
                Ok(())
            }
            None => {
                let e = Error::new(ErrorCode::Internal, "the log has no next segment to write to");
                Err(WriteError::Fatal(e))
            }
        }
    }

    /// Writes the seal durably, before anything is written to the next segment.
    fn seal(&mut self) -> Result<(), WriteError> {
        self.active.update_alignment();
        let position = self.active.next_frame();
        let header = self.header_if_missing();
        let seal = Seal {
            segment: self.active.number,
            first_index: self.active.first_index,
            last_index: self.cursor.next_index - 1,
            last_timestamp_ns: self.cursor.last_timestamp_ns,
            next_segment: self.allocator.next_number(),
        };
        let seal = seal.encode(self.active.durable_upto(), self.committed(), self.identity.salt);
        let (at, parts): (u64, Vec<&[u8]>) = match &header {
            Some(header) => (0, vec![header, &seal]),
            None => (position, vec![&seal]),
        };
        if let Err(e) = write_and_sync(&self.active, at, &parts) {
            let what = format!("seal segment {}", self.active.number);
            let error = self.undo(e, &what, at..position + SEAL_BYTES);
            // A seal that reappears does no harm, because what it says is true.
            self.in_doubt = false;
            return Err(error);
        }
        self.active.end = position + SEAL_BYTES;
        self.active.sealed = true;
        let summary = self.cursor.summary(self.active.first_index, self.active.end);
        if !self.tail.add_seal(self.active.number, summary, self.cursor) {
            self.complete_segment(summary);
        }
        Ok(())
    }

    /// Hands a segment whose seal is final to the index.
    pub(crate) fn complete_segment(&self, summary: SegmentSummary) {
        self.index.segments.add_complete(summary);
        if let Some(indexer) = &self.indexer {
            indexer.update_backlog();
        }
    }

    /// Proves that the last group was durable: by an empty frame, or by the seal if there is no
    /// space for a frame.
    fn write_shutdown_frame(&mut self) -> Result<(), WriteError> {
        if self.ends_cleanly || self.active.sealed || self.active.end == 0 {
            return Ok(());
        }
        // The frame states that everything before it is durable.
        self.allocator.run_repairs()?;
        self.active.update_alignment();
        let end = self.active.next_frame();
        if self.active.free_bytes() < FRAME_BYTES || self.active.zeroed < end + FRAME_BYTES {
            return self.seal();
        }
        let frame = GroupFrame {
            segment: self.active.number,
            durable_upto: self.active.durable_upto(),
            committed: self.committed(),
            length: 0,
            salt: self.identity.salt,
        };
        if let Err(e) = write_and_sync(&self.active, end, &[&frame.encode()]) {
            return Err(self.undo(e, "write the shutdown frame", end..end + FRAME_BYTES));
        }
        self.active.end = end + FRAME_BYTES;
        self.ends_cleanly = true;
        self.publish_committed_end();
        Ok(())
    }

    /// The caller's error for a write that failed. Unless a later attempt may succeed, the log fails.
    pub(crate) fn refuse(&mut self, error: WriteError) -> Error {
        match error {
            WriteError::Fatal(e) => self.fail(e),
            temporary => temporary.into_error(),
        }
    }

    /// Records the failure, after which the log takes no more entries.
    pub(crate) fn fail(&mut self, mut e: Error) -> Error {
        e.detail += "; the database accepts no more changes until the server, or the program that \
                     opened the database, is restarted";
        tracing::error!(error = %e, "the log has failed and must be reopened");
        self.failure = Some(e.clone());
        e
    }
}

const WRITE: &str = "write";

/// Whether a range of a file is all zeroes or beyond the file's end.
fn reads_as_zero(file: &dyn DiskFile, range: &Range<u64>) -> bool {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    let read = file.read_sparse_at(range.start, &mut bytes);
    read.is_ok_and(|_| bytes.iter().all(|byte| *byte == 0))
}

/// The step of a durable write that failed, and the system's error.
struct FailedStep {
    step: &'static str,
    error: io::Error,
}

impl FailedStep {
    /// STORAGE: what was tried, the step and the cause.
    fn into_error(self, what: impl std::fmt::Display) -> Error {
        storage(format_args!("{what}: the {} failed", self.step), &self.error)
    }
}

/// Writes the parts at a position and makes them durable; returns how long the sync took.
fn write_and_sync(
    segment: &WritableSegment,
    position: u64,
    parts: &[&[u8]],
) -> Result<Duration, FailedStep> {
    let written = match parts {
        [whole] => segment.file.write_at(position, whole),
        parts => segment.file.write_parts_at(position, parts),
    };
    written.map_err(|error| FailedStep { step: WRITE, error })?;
    let started = Instant::now();
    let synced = segment.file.sync_data();
    synced.map_err(|error| FailedStep { step: "sync (fdatasync)", error })?;
    Ok(started.elapsed())
}
