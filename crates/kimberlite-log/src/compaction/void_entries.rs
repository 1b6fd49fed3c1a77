//! Rules out that a segment has void entries. They are not indexed, but may contain copies of
//! removed events.

use kimberlite_wire::Error;

use crate::format::bytes::padded;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryHeader, EntryKind, block_headers};
use crate::format::segment::{FRAME_BYTES, SEGMENT_HEADER_BYTES};
use crate::format::sequencer::SequencerPosition;
use crate::index::segment_index::{CommittedExtent, SegmentIndex};
use crate::scan::FileWindow;

/// Decides from the segment's summary: there are none if every entry has advanced the same epoch.
pub(super) fn are_possible(index: &SegmentIndex, segment: u64) -> bool {
    let before = index.sequencer_before(segment);
    index.summary(segment).is_some_and(|summary| {
        let entries = summary.last_index + 1 - summary.first_index;
        let after = summary.sequencer;
        after.epoch != before.epoch || after.ordinal.checked_sub(before.ordinal) != Some(entries)
    })
}

/// Decides from the entries' headers whether a void entry may have events. The segment may be
/// damaged.
pub(super) fn may_have_events(index: &SegmentIndex, segment: u64) -> bool {
    let Some(extent) = index.extent(segment) else { return true };
    are_possible(index, segment) && !matches!(all_take_effect(index, extent), Ok(true))
}

fn all_take_effect(index: &SegmentIndex, extent: CommittedExtent) -> Result<bool, Error> {
    let segment = extent.header.segment;
    let mut window = FileWindow::new(segment, index.reopen_segment(segment)?)?.tolerant();
    let mut walk = HeaderWalk {
        index,
        next_index: extent.header.first_index,
        sequencer: index.sequencer_before(segment),
        is_assumed: false,
    };
    let mut position = SEGMENT_HEADER_BYTES;
    while walk.next_index < extent.next_index {
        let start = window.skip_padding(position)?;
        let frame = window.frame(start, index.identity)?;
        let content = match frame {
            Some(frame) => window.bytes(start + FRAME_BYTES, frame.length.into())?,
            None => None,
        };
        match content.map_or(FrameCheck::Unreadable, |content| walk.add_frame(content)) {
            FrameCheck::Effective(len) => position = start + FRAME_BYTES + len,
            FrameCheck::MayBeVoid => return Ok(false),
            FrameCheck::Unreadable => {
                let bytes = start..extent.frames_end();
                let indexes = walk.next_index..extent.next_index;
                let found = window.resynchronize(bytes, indexes, index.identity)?;
                let (next_frame, next_index) = found.unwrap_or((extent.end, extent.next_index));
                walk.skip_to(next_index);
                position = next_frame;
            }
        }
    }
    Ok(extent.summary.is_some_and(|summary| summary.sequencer == walk.sequencer))
}

enum FrameCheck {
    /// All of its entries with events take effect. This is the length of its content.
    Effective(u64),
    MayBeVoid,
    Unreadable,
}

/// Follows the sequencer through a segment's entries.
struct HeaderWalk<'a> {
    index: &'a SegmentIndex,
    next_index: u64,
    sequencer: SequencerPosition,
    /// Whether `sequencer` counts unreadable entries. Ordinals have no gaps, so those all took
    /// effect if a later entry of the same epoch did, or if the segment ends as assumed.
    is_assumed: bool,
}

impl HeaderWalk<'_> {
    fn skip_to(&mut self, next_index: u64) {
        self.is_assumed |= next_index > self.next_index;
        self.sequencer.ordinal += next_index - self.next_index;
        self.next_index = next_index;
    }

    fn add_frame(&mut self, content: &[u8]) -> FrameCheck {
        let mut rest = content;
        while !rest.is_empty() {
            let header = EntryHeader::decode(rest).ok().filter(|it| it.index == self.next_index);
            let Some(header) = header else { return FrameCheck::Unreadable };
            let len = (padded(header.entry_len.into()) as usize).max(ENTRY_HEADER_BYTES);
            let Some(entry) = rest.split_off(..len) else { return FrameCheck::Unreadable };
            let takes_effect = self.sequencer.admit_header(&header);
            let hides_assumption = self.is_assumed && header.kind == EntryKind::Begin;
            if hides_assumption || (!takes_effect && header.block_count > 0) {
                return FrameCheck::MayBeVoid;
            }
            self.is_assumed = self.is_assumed && !self.is_indexed(&header, entry);
            self.next_index += 1;
        }
        FrameCheck::Effective(content.len() as u64)
    }

    /// Whether a footer lists the entry's first block, which proves that the entry took effect.
    fn is_indexed(&self, header: &EntryHeader, entry: &[u8]) -> bool {
        let blocks = entry.get(header.blocks_position()..).unwrap_or_default();
        block_headers(blocks).next().is_some_and(|(_, block)| {
            let page = self.index.page_of(block.stream_id, block.first_offset).ok().flatten();
            page.is_some_and(|page| page.blocks().iter().any(|it| it.index == header.index))
        })
    }
}
