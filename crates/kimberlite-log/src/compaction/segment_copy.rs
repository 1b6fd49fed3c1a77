//! Validates a complete segment and copies it into a packed file, a few frames at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use super::edit::{self, InvalidBlock};
use super::plan::Plan;
use super::removals::StreamRemovals;
use crate::damage::SegmentDamage;
use crate::disk::atomic_write::unthrottled;
use crate::disk::packed_writer::{MAX_WRITE_BYTES, PackedWriter};
use crate::errors::storage;
use crate::format::entry::{EntryLocation, EntryView, block_headers};
use crate::format::footer::FooterId;
use crate::format::packed::PackedHeader;
use crate::format::padding::ALIGNMENT;
use crate::format::placement::RepeatCheck;
use crate::format::segment::{FRAME_BYTES, GroupFrame, SEGMENT_HEADER_BYTES, Seal};
use crate::format::sequencer::SequencerPosition;
use crate::index::footer_builder::FooterBuilder;
use crate::index::segment_index::{CommittedExtent, SegmentIndex};
use crate::known_damage::header_crc;
use crate::scan::FileWindow;

/// How much a step processes while the log is being written, unless a frame is longer.
const BUSY_STEP_BYTES: usize = 64 << 10;
/// How much is processed before the thread yields its core, for which a commit may be waiting.
const YIELD_BYTES: u64 = 16 << 10;
/// A longer yield has gone to another program. More of them would stall the copy on a busy machine.
const MAX_YIELD: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct SegmentCopy {
    index: Arc<SegmentIndex>,
    extent: CommittedExtent,
    window: FileWindow,
    pub position: u64,
    next_index: u64,
    sequencer: SequencerPosition,
    repeats: RepeatCheck,
    step_bytes: usize,
    /// The log's next index at the previous step.
    log_end: u64,
    /// Whether the current step still yields its core.
    yields: bool,
    writer: Option<PackedWriter>,
    /// The header of the original, if it is packed.
    old: Option<PackedHeader>,
    footer: Option<FooterBuilder>,
    /// Whether the plan has changed an entry so far.
    pub is_changed: bool,
    /// Whether it has read a block that was redacted or expired before.
    pub was_compacted: bool,
}

impl SegmentCopy {
    /// A copy that only reads.
    pub(super) fn inspect(index: &Arc<SegmentIndex>, segment: u64) -> Result<SegmentCopy, Error> {
        let extent = index.extent(segment).filter(|extent| extent.summary.is_some());
        let incomplete =
            || Error::new(ErrorCode::Internal, "an active segment was to be compacted");
        if let Some((start, (_, why))) = index.damage_record(segment).ranges.first_key_value() {
            return Err(SegmentDamage::new(segment, *start, why).error());
        }
        let extent = extent.ok_or_else(incomplete)?;
        Ok(SegmentCopy {
            index: index.clone(),
            extent,
            window: FileWindow::new(segment, index.reopen_segment(segment)?)?,
            position: SEGMENT_HEADER_BYTES,
            next_index: extent.header.first_index,
            sequencer: index.sequencer_before(segment),
            repeats: RepeatCheck::default(),
            step_bytes: 0,
            log_end: 0,
            yields: false,
            writer: None,
            old: None,
            footer: None,
            is_changed: false,
            was_compacted: false,
        })
    }

    /// A copy that replaces the segment. Without a plan, it only packs it. The copy is
    /// compressed if the segment is cold or was compressed.
    pub(super) fn rewrite(
        index: &Arc<SegmentIndex>,
        segment: u64,
        plan: Option<&Plan>,
    ) -> Result<SegmentCopy, Error> {
        let mut copy = SegmentCopy::inspect(index, segment)?;
        let (CommittedExtent { header, end, .. }, disk) = (copy.extent, index.files.packing());
        // If it is unreadable, the segment counts as stale and is compacted again.
        let old = disk.packed_header(segment).ok().flatten();
        let through = plan.map_or(old.map_or(0, |old| old.compacted_through), |plan| plan.position);
        let compresses = segment <= index.last_cold() || old.is_some_and(|old| old.is_compressed);
        let writer = PackedWriter::create(disk, header, end, through)
            .and_then(|writer| if compresses { writer.compressing() } else { Ok(writer) });
        (copy.writer, copy.old) = (Some(writer.map_err(|e| failed(segment, &e))?), old);
        let has_footer = plan.is_some() && segment <= index.indexed();
        copy.footer = has_footer.then(|| {
            let previous = index.stored_root(FooterId::of_segment(segment));
            let builder = index.footer_builder(segment).with_copies(index.has_copies());
            builder.compacted_through(through).replacing(previous)
        });
        Ok(copy)
    }

    /// Takes a step of a copy without a plan, which it starts if `copy` is `None`. That is `None`
    /// again once the segment is replaced, or after an error. Returns the bytes that it has read.
    pub(super) fn repack(
        index: &Arc<SegmentIndex>,
        segment: u64,
        copy: &mut Option<SegmentCopy>,
    ) -> Result<u64, Error> {
        let begin = || SegmentCopy::rewrite(index, segment, None);
        let mut current = copy.take().map_or_else(begin, Ok)?;
        let bytes = current.step(None)?;
        if !current.is_at_end() {
            *copy = Some(current);
        } else if index.files.packing().packed_header(segment).ok().flatten() == current.old {
            current.commit()?;
        } else {
            // The copy would claim removals that the new file may lack.
            let detail = format!("segment {segment} was replaced while it was rewritten");
            return Err(Error::new(ErrorCode::Storage, detail));
        }
        Ok(bytes)
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.position >= self.extent.end
    }

    /// Returns the number of bytes that it has read.
    pub(super) fn step(&mut self, plan: Option<&Plan>) -> Result<u64, Error> {
        let (start, mut content) = (self.position, Vec::new());
        let log_end = self.index.committed_next_index();
        let is_idle = std::mem::replace(&mut self.log_end, log_end) == log_end;
        let grown = MAX_WRITE_BYTES.min(self.step_bytes + self.step_bytes / 4);
        self.step_bytes = if is_idle { grown } else { 0 }.max(BUSY_STEP_BYTES);
        self.yields = !is_idle;
        if let Some(writer) = &mut self.writer {
            writer.write_bytes = self.step_bytes;
        }
        while self.position < start + self.step_bytes as u64 && !self.is_at_end() {
            self.copy_frame(plan, &mut content)?;
        }
        Ok(self.position - start)
    }

    fn copy_frame(&mut self, plan: Option<&Plan>, content: &mut Vec<u8>) -> Result<(), Error> {
        let found = self.window.next_frame(self.position, self.index.identity)?;
        let padding = found.map_or(0, |(start, _)| start - self.position);
        self.position += padding;
        let (start, frames_end) = (self.position + FRAME_BYTES, self.extent.frames_end());
        let is_seal = self.position == frames_end;
        let limit = if is_seal { self.extent.end } else { frames_end };
        let frame = found.map(|(_, frame)| frame);
        let frame = frame.filter(|frame| start + u64::from(frame.length) <= limit);
        let frame = frame.ok_or_else(|| self.damaged("a frame is damaged or missing"))?;
        // The whole segment is durable and committed, and these values take no space.
        let frame =
            GroupFrame { durable_upto: self.position, committed: self.next_index - 1, ..frame };
        let Some(stored) = self.window.bytes(start, frame.length.into())? else {
            return Err(self.damaged("the file is truncated"));
        };
        stored.clone_into(content);
        if is_seal && Seal::decode(content).is_none_or(|seal| seal.last_index != frame.committed) {
            return Err(self.damaged("its seal is damaged"));
        }
        let mut at = 0;
        while !is_seal && at < content.len() {
            at += self.edit_entry(plan, &mut content[at..], start + at as u64)?;
        }
        if let Some(writer) = &mut self.writer {
            let parts = [&[0; ALIGNMENT as usize][..padding as usize], &frame.encode(), content];
            let pushed = parts.into_iter().try_for_each(|part| writer.push(part));
            pushed.map_err(|e| failed(frame.segment, &e))?;
        }
        self.position = start + content.len() as u64;
        Ok(())
    }

    /// Edits the entry at the start of `bytes`, and returns its length.
    fn edit_entry(
        &mut self,
        plan: Option<&Plan>,
        bytes: &mut [u8],
        position: u64,
    ) -> Result<usize, Error> {
        let (segment, index) = (self.extent.header.segment, self.next_index);
        let parsed = EntryView::parse(bytes).ok().filter(|(it, _)| it.header().index == index);
        let (mut entry, len) = parsed.ok_or_else(|| self.damaged("an entry is damaged"))?;
        self.next_index += 1;
        if self.yields && position % YIELD_BYTES + len as u64 + FRAME_BYTES >= YIELD_BYTES {
            let before = Instant::now();
            std::thread::yield_now();
            self.yields = before.elapsed() < MAX_YIELD;
        }
        let is_void = !self.sequencer.admit_header(entry.header());
        for (_, block) in block_headers(entry.blocks()) {
            self.was_compacted |= plan.is_some() && block.is_compacted();
            if !is_void && self.repeats.is_repeat(&block) {
                return Err(self.damaged("a block occurs twice"));
            }
        }
        let Some(plan) = plan else { return Ok(len) };
        let edited = edit::apply(&entry, &|stream_id, offsets| match is_void {
            true => StreamRemovals { expired_below: u64::MAX, erased: Vec::new() },
            false => plan.find(stream_id, offsets),
        });
        if let Some(edited) = edited.map_err(|block| self.reject(position, &entry, block))? {
            bytes[..edited.len()].copy_from_slice(&edited);
            let invalid = |_| Error::new(ErrorCode::Internal, "a compacted entry is invalid");
            (entry, self.is_changed) = (EntryView::parse(bytes).map_err(invalid)?.0, true);
        }
        if let Some(footer) = &mut self.footer {
            let entry_len = entry.header().entry_len;
            footer.add(&entry, EntryLocation { index, segment, position, entry_len })?;
        }
        Ok(len)
    }

    /// Replaces the segment, its footer, run and parity file, unless the copy only reads.
    pub(super) fn commit(self) -> Result<(), Error> {
        let SegmentCopy { index, extent, writer, footer, .. } = self;
        let Some((mut writer, summary)) = writer.zip(extent.summary) else { return Ok(()) };
        let segment = extent.header.segment;
        writer.finish().map_err(|e| failed(segment, &e))?;
        let files = footer.map(|footer| footer.finish(&summary));
        let replaced = index.replace_segment(segment, files.as_ref(), || writer.commit());
        replaced.map_err(|e| failed(segment, &e))?;
        index.write_parity(segment, &mut unthrottled);
        Ok(())
    }

    fn damaged(&self, why: &str) -> Error {
        self.index.note_damage(SegmentDamage::new(self.extent.header.segment, self.position, why))
    }

    /// Records the block, because the scrub would otherwise consider it intact.
    fn reject(&self, position: u64, entry: &EntryView<'_>, block: InvalidBlock) -> Error {
        let crc = header_crc(&entry.bytes()[block.at..]);
        let mut known = self.index.known_damage();
        let record = known.segments.entry(self.extent.header.segment).or_default();
        record.rejected_blocks.extend(crc.map(|crc| (position + block.at as u64, crc)));
        drop(known);
        self.damaged(&block.error.detail)
    }
}

fn failed(segment: u64, error: &std::io::Error) -> Error {
    storage(format_args!("rewrite segment {segment}"), error)
}
