//! Builds footers and runs from complete segments, and replaces those that are damaged or outdated.

use std::hash::DefaultHasher;
use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::footer_builder::{FooterBuilder, SegmentFiles};
use super::footer_reader::FooterReader;
use super::segment_index::{CommittedEnd, SegmentIndex, lock};
use crate::damage::SegmentDamage;
use crate::disk::atomic_write::{Throttle, unthrottled, write_atomically};
use crate::disk::waits::wait_for_disk;
use crate::errors::storage;
use crate::format::entry::{EntryLocation, EntryView};
use crate::format::file_names;
use crate::format::footer::{FooterId, FooterRoot};
use crate::format::segment::SEGMENT_HEADER_BYTES;
use crate::format::segment_summary::LogCursor;
use crate::format::sequencer::SequencerPosition;
use crate::scan::{SegmentScanner, Visit};

/// How many files a lookup replaces before it gives up, besides three for each segment.
const MAX_REBUILDS: u64 = 64;
/// How much of a segment is read between two calls of the throttle.
pub(super) const SCAN_STEP_BYTES: u64 = 1 << 20;
/// How much of a segment is read before the thread yields its core: a commit takes less time than
/// the system lets a thread run.
const YIELD_BYTES: u64 = 16 << 10;
/// The most footers that are kept in memory because they could not be written.
const MAX_UNWRITTEN: usize = 4;

/// Why a lookup could not read the index.
#[derive(Debug)]
pub(crate) enum Unreadable {
    /// The footer is missing or damaged.
    Footer(FooterId),
    /// So is the run with this serial number.
    Run(u64),
    /// A failure that rebuilding would not fix.
    Io(io::Error),
}

pub(crate) type IndexResult<T> = Result<T, Unreadable>;

impl From<FooterId> for Unreadable {
    fn from(footer: FooterId) -> Unreadable {
        Unreadable::Footer(footer)
    }
}

impl From<io::Error> for Unreadable {
    fn from(error: io::Error) -> Unreadable {
        Unreadable::Io(error)
    }
}

impl SegmentIndex {
    /// Runs a lookup, and runs it again after rebuilding a damaged footer or discarding a damaged
    /// run.
    pub(super) fn with_rebuilds<T>(&self, lookup: impl Fn() -> IndexResult<T>) -> Result<T, Error> {
        let mut last = None;
        for _ in 0..MAX_REBUILDS + 3 * self.complete_count() {
            let failure = match lookup() {
                Ok(found) => return Ok(found),
                Err(failure) => failure,
            };
            let handled = wait_for_disk(|| match failure {
                // A footer that was written but cannot be read is kept in memory instead.
                Unreadable::Footer(id) => Ok(self.rebuild(id, last.replace(id) == Some(id))),
                Unreadable::Run(serial) => {
                    self.discard_run(serial);
                    Ok(Ok(()))
                }
                Unreadable::Io(error) => Err(error),
            });
            handled.map_err(|error| storage("read the index", &error))??;
        }
        let detail = "the index of the log's segments cannot be read, although it was rebuilt";
        Err(Error::new(ErrorCode::Storage, detail))
    }

    pub(crate) fn rebuild(&self, footer: FooterId, in_memory: bool) -> Result<(), Error> {
        let _one_at_a_time = lock(&self.rebuilding);
        self.forget_footer(footer);
        if !in_memory && self.is_intact(footer) {
            return Ok(());
        }
        if let Some(damage) = self.damage_of(footer.number) {
            // Every lookup that passes this footer would read the segment again, in vain.
            return Err(damage.error());
        }
        tracing::warn!(segment = footer.number, "rebuilding the footer of a segment");
        self.build_footer(footer, in_memory)
    }

    /// Replaces a segment's footer. The caller holds [`SegmentIndex::rebuilding`].
    pub(super) fn build_footer(&self, footer: FooterId, in_memory: bool) -> Result<(), Error> {
        let built = self.build(footer.number, None, &mut unthrottled, &mut |_, _| Ok(()))?;
        let Some(SegmentFiles { footer: bytes, .. }) = built else { return Ok(()) };
        let is_read_only = self.files.disk().is_read_only();
        if in_memory || is_read_only || !self.write_footer(footer, &bytes, &mut unthrottled) {
            let mut unwritten = lock(&self.unwritten);
            // A lookup may need all of them at once, and a read-only log has no other place.
            if unwritten.len() >= MAX_UNWRITTEN && !is_read_only {
                unwritten.clear();
            }
            unwritten.insert(footer.number, Arc::new(bytes));
        }
        Ok(())
    }

    /// Whether the footer exists and all of its parts are valid.
    pub(crate) fn is_intact(&self, footer: FooterId) -> bool {
        let read = |reader: &FooterReader<'_>| {
            reader.hash_content(&self.read_root(footer, reader)?, &mut DefaultHasher::new())
        };
        self.with_reader(footer, read).is_ok()
    }

    /// Whether the footer exists and has a valid root. Its other parts are checked when they are
    /// read.
    pub(super) fn has_root(&self, footer: FooterId) -> bool {
        self.stored_root(footer).is_some()
    }

    /// The footer's root, unless it is missing or damaged.
    pub(crate) fn stored_root(&self, footer: FooterId) -> Option<FooterRoot> {
        self.with_reader(footer, |reader| self.read_root(footer, reader)).ok()
    }

    /// Builds the footer and the run of a complete segment, and passes each entry to `visit` as
    /// well. The digests of a `previous` footer are reused. `None` if the throttle has stopped the
    /// work.
    pub(super) fn build(
        &self,
        segment: u64,
        previous: Option<FooterRoot>,
        throttle: Throttle<'_>,
        visit: Visit<'_>,
    ) -> Result<Option<SegmentFiles>, Error> {
        let mut builder = self.footer_builder(segment).replacing(previous);
        let completed = self.scan_segment(segment, throttle, &mut |view, location| {
            builder.add(view, location)?;
            visit(view, location)
        })?;
        if completed && builder.has_expired_blocks && segment > self.indexed() {
            lock(&self.unpacked).push_back(segment);
        }
        let summary = self.summary(segment).filter(|_| completed);
        Ok(summary.map(|summary| builder.finish(&summary)))
    }

    /// A builder for a segment as it is stored now, with the fields that are declared now.
    pub(crate) fn footer_builder(&self, segment: u64) -> FooterBuilder {
        FooterBuilder::new(self.identity, segment, self.sequencer_before(segment))
            .compacted_through(self.compacted_through(segment))
            .with_fields(self.fields())
            .with_copies(self.has_copies() && !self.are_copies_paused())
    }

    pub(crate) fn sequencer_before(&self, segment: u64) -> SequencerPosition {
        self.summary(segment - 1).map(|summary| summary.sequencer).unwrap_or_default()
    }

    /// Visits the entries of a complete segment. Fails with CORRUPTION if the segment has changed
    /// since it was completed. Returns `false` if the throttle has stopped the work.
    pub(super) fn scan_segment(
        &self,
        segment: u64,
        throttle: Throttle<'_>,
        visit: Visit<'_>,
    ) -> Result<bool, Error> {
        let Some(summary) = self.summary(segment) else { return Ok(false) };
        let file = self.segment_file(segment)?;
        let (mut next_yield, mut next_step, mut stopped) = (0, SCAN_STEP_BYTES, false);
        let mut visit = |view: &EntryView<'_>, location: EntryLocation| {
            if location.position >= next_yield {
                next_yield = location.position + YIELD_BYTES;
                std::thread::yield_now();
            }
            if location.position >= next_step {
                next_step = location.position + SCAN_STEP_BYTES;
                stopped = throttle().is_break();
            }
            if stopped {
                return Err(Error::new(ErrorCode::Closed, "the scan of a segment was stopped"));
            }
            visit(view, location)
        };
        let before = self.summary(segment - 1);
        let mut cursor = LogCursor {
            next_index: summary.first_index,
            last_timestamp_ns: before.map_or(0, |before| before.last_timestamp_ns),
            sequencer: self.sequencer_before(segment),
        };
        let (identity, cursor) = (self.identity, &mut cursor);
        let mut scanner = SegmentScanner { identity, cursor, visit: &mut visit };
        let end = scanner.scan(segment, &file, SEGMENT_HEADER_BYTES);
        if stopped {
            return Ok(false);
        }
        let end = end?;
        if !end.sealed || end.end != summary.end {
            let why = end.damage.unwrap_or("it no longer ends where it was sealed");
            return Err(self.note_damage(SegmentDamage::new(segment, end.end, why)));
        }
        Ok(true)
    }

    /// Visits the entries of the active segment up to its committed end, and returns the cursor
    /// there. `None` if one is void or unreadable.
    pub(super) fn scan_active(&self, end: CommittedEnd, visit: Visit<'_>) -> Option<LogCursor> {
        let before = self.summary(end.segment - 1);
        let start = LogCursor {
            next_index: before.map_or(0, |before| before.last_index) + 1,
            last_timestamp_ns: before.map_or(0, |before| before.last_timestamp_ns),
            sequencer: self.sequencer_before(end.segment),
        };
        let mut reached = start;
        let mut visit = |view: &EntryView<'_>, location: EntryLocation| {
            let header = view.header();
            if reached.sequencer.admit_header(header) || view.blocks().is_empty() {
                visit(view, location)?;
                (reached.next_index, reached.last_timestamp_ns) =
                    (header.index + 1, header.timestamp_ns);
            }
            // The writer may be changing what follows the end.
            match reached.next_index == header.index + 1 && reached.next_index < end.next_index {
                true => Ok(()),
                false => Err(Error::new(ErrorCode::Closed, "the scan of a segment was stopped")),
            }
        };
        let (identity, cursor) = (self.identity, &mut { start });
        let file = self.segment_file(end.segment).ok()?;
        let mut scanner = SegmentScanner { identity, cursor, visit: &mut visit };
        let _ = scanner.scan(end.segment, &file, SEGMENT_HEADER_BYTES);
        (reached.next_index == end.next_index).then_some(reached)
    }

    /// Writes a footer. Returns `false` if the throttle has stopped the work or the disk has
    /// failed, which is logged and does no harm.
    pub(crate) fn write_footer(
        &self,
        footer: FooterId,
        bytes: &[u8],
        throttle: Throttle<'_>,
    ) -> bool {
        let name = file_names::footer(footer.number);
        let written = write_atomically(self.files.disk(), &name, bytes, throttle);
        self.forget_footer(footer);
        match written {
            Ok(completed) => completed,
            Err(error) => {
                tracing::warn!(%error, file = name, "cannot write a footer; trying again later");
                false
            }
        }
    }

    /// Replaces a segment by calling `rename`. Its new footer and run come first, because they are
    /// valid for both files.
    pub(crate) fn replace_segment(
        &self,
        segment: u64,
        files: Option<&SegmentFiles>,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut runs, _rebuilding) = (self.lock_runs(), lock(&self.rebuilding));
        let (disk, id) = (self.files.disk(), FooterId::of_segment(segment));
        let replace_index = |SegmentFiles { footer, run }: &SegmentFiles| {
            write_atomically(disk, &file_names::footer(segment), footer, &mut unthrottled)?;
            lock(&self.unwritten).remove(&segment);
            self.forget_footer(id);
            self.replace_run(&mut runs, segment, run.as_deref())
        };
        let replaced =
            files.map_or(Ok(()), replace_index).and_then(|()| self.change_segment(segment, rename));
        self.forget_footer(id);
        replaced
    }
}
